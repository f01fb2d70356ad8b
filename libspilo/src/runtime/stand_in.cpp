#include "stand_in.hpp"

#include <fmt/format.h>

#include <boost/asio/this_coro.hpp>

#include "ha/promise.hpp"
#include "model/codec.hpp"
#include "runtime/pause.hpp"

namespace spilo {

using namespace std::chrono_literals;

StandIn::StandIn(boost::asio::any_io_executor executor,
                 Clock& clock,
                 Postgres& postgres,
                 StatusBoard& board,
                 ha::Identity identity,
                 const std::optional<DynamicConfig>& last,
                 std::string upstream,
                 Logger logger)
    : clock_(clock),
      postgres_(postgres),
      board_(board),
      identity_(std::move(identity)),
      config_(last.value_or(DynamicConfig())),
      paused_(last && last->pause),
      upstream_(std::move(upstream)),
      logger_(std::move(logger)),
      wake_(std::move(executor)) {}

boost::asio::awaitable<void> StandIn::run() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  while (!ended_) {
    auto view = co_await postgres_.observe(clock_.now() + 2s);
    if (ended_) break;
    if (view.has_value()) {
      show(std::move(*view));
      end_without_lease();
      co_await start_replica();
    }
    if (ended_ || !co_await pause_until(clock_, clock_.now() + 1s, wake_)) break;
  }
}

void StandIn::end() {
  ended_ = true;
  wake_.notify();
}

boost::asio::awaitable<void> StandIn::refresh(Duration age, TimePoint deadline) {
  const auto oldest = clock_.now() - age;
  while (!ended_ && clock_.now() < deadline) {
    const auto status = board_.get();
    if (status->node && status->node->observed_at >= oldest) break;
    wake_.notify();
    if (!co_await sleep_until(clock_, clock_.now() + 5ms)) break;
  }
}

// Starts this node's stopped replica if its leader has asked for a promise. The leader's question
// shows that the members know the address of this machine, and that the cluster is not paused. A
// replica of any other server stays down until the store answers.
boost::asio::awaitable<void> StandIn::start_replica() {
  const auto status = board_.get();
  const auto& node = *status->node;
  if (!node.down() || node.role != NodeView::Role::replica || !node.problem.empty() ||
      clock_.now() < start_not_before_)
    co_return;
  for (const auto& question : promised()) {
    const auto leader = codec::parse_conn_url(question.conn_url);
    if (!leader || fmt::format("{}:{}", leader->host, leader->port) != node.upstream) continue;
    logger_.info(
        "starting PostgreSQL: {} leads without the store, and its commits may wait for this "
        "standby",
        question.leader.str());
    ha::Task task;
    task.kind = ha::TaskKind::rejoin;
    task.upstream.name = question.leader;
    task.upstream.conn_url = question.conn_url;
    task.unchanged = true;
    task.timeout = 10s;  // a server that takes longer goes on starting
    const auto started = co_await postgres_.perform(std::move(task));
    if (!ended_ && started.has_error()) logger_.warning("{}", started.error().text());
    start_not_before_ = clock_.now() + identity_.timing.loop_wait;
    break;
  }
}

// Ends a primary that a person or a service has started, for example at boot. No earlier agent has
// led with it. So there is no lease to wait for, and another node may lead.
void StandIn::end_without_lease() {
  if (paused_ || !board_.get()->node->never_led) return;
  logger_.error(
      "ending PostgreSQL: it was started or promoted without this agent, so it has no lease, and "
      "another node may lead. If a service of the system starts PostgreSQL, disable that service");
  const auto ended = postgres_.kill_now();
  if (ended.has_error()) logger_.error("{}", ended.error().text());
}

void StandIn::end_leaderless_primary(std::string_view store) {
  const auto view = board_.get()->node;
  if (!view || !view->alive() || view->role != NodeView::Role::primary) return;
  logger_.error(
      "ending PostgreSQL: it is a primary, no lease is known, and {} has not answered for a ttl",
      store);
  const auto ended = postgres_.kill_now();
  if (ended.has_error()) logger_.error("{}", ended.error().text());
}

void StandIn::show(NodeView view) {
  // A stopped server does not report its upstream, so use the last known one. Until the store
  // answers, the REST interface accepts requests for a promise only from the upstream's host.
  if (view.upstream.empty()) view.upstream = upstream_;
  ha::Facts facts;
  facts.now = clock_.now();
  facts.wall = clock_.wall_now();
  facts.node = std::move(view);
  auto status = std::make_shared<PublicStatus>();
  status->identity = identity_;
  status->state = ha::member_state(identity_, facts, {});
  status->role = ha::member_role(identity_, facts, {});
  status->node = std::move(facts.node);
  status->store_problem = store_problem_;
  status->read_failed = true;  // a leader must not end its server for this node: see makes_room()
  status->failsafe_active = !promised().empty();
  status->rule = "waiting-for-store";
  status->summary = "waiting for the store";
  status->alive_until = facts.now + 2 * identity_.timing.ttl;
  board_.publish(std::move(status));
}

std::pair<int, std::string> StandIn::hear_failsafe(const FailsafeQuestion& question) {
  if (!config_.failsafe_mode) return {502, "failsafe_mode is off"};
  const auto status = board_.get();
  if (!status->node) return {503, "this agent has just started and is checking PostgreSQL"};

  ha::Facts facts;
  facts.now = clock_.now();
  facts.node = status->node;
  const auto refusal = ha::promise_without_store(identity_, facts, config_, memory_, question);
  if (!refusal.empty()) return {500, refusal};

  auto& last = accepted_[question.leader];
  const auto before = std::exchange(last, question);
  last.request = 0;  // this class answers the question itself
  // A leader whose server hangs knows only the position of its last checkpoint.
  if (before.term == question.term && before.optime > question.optime) {
    last.optime = before.optime;
    last.padding = before.padding;
  }
  return {200, "Accepted"};
}

std::vector<ha::FailsafeHeard> StandIn::heard() const {
  std::vector<ha::FailsafeHeard> out;
  for (const auto& [leader, promise] : memory_.promises)
    out.push_back(ha::FailsafeHeard{accepted_.at(leader), clock_.now() >= promise.until});
  return out;
}

std::vector<FailsafeQuestion> StandIn::promised() const {
  std::vector<FailsafeQuestion> out;
  for (const auto& [leader, promise] : memory_.promises)
    if (clock_.now() < promise.until) out.push_back(accepted_.at(leader));
  return out;
}

}  // namespace spilo
