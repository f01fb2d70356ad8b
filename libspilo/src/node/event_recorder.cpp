#include "event_recorder.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>
#include <random>

#include "config/node_options.hpp"
#include "model/keys.hpp"
#include "model/reply_code.hpp"
#include "parts.hpp"
#include "rest/body.hpp"
#include "rest/target.hpp"
#include "runtime/is_cancelled.hpp"

namespace spilo::node {

using namespace std::chrono_literals;
using boost::asio::awaitable;

namespace {

constexpr std::size_t unrecorded_events_max = 100;
constexpr std::size_t events_on_page = 20;
constexpr const char* agent_as_user = "the agent";

// The body of a request for /config can have secrets. The entries of the settings tell its effect.
std::string text_of_request(const rest::Request& request) {
  const rest::Target target(request.target());
  auto text = request.method() + " " + target.path();
  const auto body = json::parse(target.first_segment() == "config" ? "" : request.body());
  if (body.has_error()) return text;
  for (const char* key : {"leader",
                          "candidate",
                          "member",
                          "site",
                          "scheduled_at",
                          "schedule",
                          "force",
                          "to",
                          "check"})
    if (const auto* value = body->find(key)) text += fmt::format(" {}={}", key, json::dump(*value));
  return text;
}

const char* outcome_of_answer(const net::HttpResponse& answer) {
  if (answer.status() / 100 == 2) return "done";
  const auto code = parse_reply_code(answer.header(reply_code_header));
  if (code == ReplyCode::in_doubt || code == ReplyCode::in_progress) return "unknown";
  return code == ReplyCode::failed ? "failed" : "refused";
}

events::List list_among(const std::vector<dcs::Entry>& keys) {
  return events::list_in(dcs::Snapshot(keys, dcs::Index{}, true));
}

}  // namespace

EventRecorder::EventRecorder(boost::asio::any_io_executor executor,
                             Clock& clock,
                             const config::Config& file,
                             StatusBoard& board,
                             Logger logger,
                             std::shared_ptr<dcs::Store> store)
    : clock_(clock),
      file_(file),
      board_(board),
      logger_(std::move(logger)),
      store_(std::move(store)),
      woken_(std::move(executor)) {}

std::unique_ptr<dcs::Store> EventRecorder::tap() {
  auto tap = std::make_unique<events::Tap>(store_);
  tap->on_read = [this](const dcs::Snapshot& snapshot) { note_snapshot(snapshot); };
  tap->on_config_write = [this](events::ConfigWrite write) {
    const auto& self = file_.node->identity.node.str();
    enqueue({{.time = clock_.wall_now(), .user = agent_as_user, .node = self}, std::move(write)});
  };
  return tap;
}

// An election may wait for this read, so nothing is parsed here.
void EventRecorder::note_snapshot(const dcs::Snapshot& snapshot) {
  std::vector<dcs::Entry> now;
  for (const char* key : {keys::config, keys::events, keys::leader})
    if (const auto* entry = snapshot.find(key)) now.push_back(*entry);
  if (now == keys_ && logged_) return;
  keys_ = std::move(now);
  has_news_ = true;
  woken_.notify();
}

void EventRecorder::enqueue(Unrecorded one) {
  if (queue_.size() == unrecorded_events_max) log_unrecorded();
  if (queue_.size() >= unrecorded_events_max) queue_.pop_front();
  queue_.push_back(std::move(one));
  woken_.notify();
}

awaitable<net::HttpResponse> EventRecorder::handle(rest::Request request) {
  const auto& method = request.method();
  const rest::Target target(request.target());
  const bool reads = method == "GET" || method == "HEAD" || method == "OPTIONS";
  const bool is_routine =
      target.first_segment() == "failsafe" || target.first_segment() == "wakeup";
  if (!reads && !is_routine) return handle_change(std::move(request));
  if (method != "GET" || target.first_segment() != "events")
    return api_->handle(std::move(request));

  auto rows = json::Value::array();
  for (const auto& entry : list_among(keys_).by_time()) rows.push(events::entry_json(entry));
  return [](net::HttpResponse answer) -> awaitable<net::HttpResponse> {
    co_return answer;
  }(rest::json_reply(200, rows));
}

events::Entry EventRecorder::entry_of(const rest::Request& request) const {
  const auto told = json::parse(request.header(events::command_header));
  const auto client = told.has_value() ? events::parse_entry(*told) : events::Entry();
  events::Entry entry{.time = clock_.wall_now(),
                      .kind = "command",
                      .what = client.what.empty() ? text_of_request(request) : client.what,
                      .user = client.user,
                      .login = node::access_options(file_.restapi).user,
                      .address = request.peer(),
                      .node = file_.node->identity.node.str(),
                      .reason = client.reason,
                      .id = client.id};
  if (entry.user.empty()) entry.user = entry.login;
  if (entry.user.empty())
    if (const auto uid = request.local_user()) entry.user = fmt::format("uid {}", *uid);
  return events::tidy(std::move(entry));
}

awaitable<net::HttpResponse> EventRecorder::handle_change(rest::Request request) {
  auto entry = entry_of(request);
  auto seen = entry;
  seen.what = text_of_request(request);
  std::shared_ptr<char> may_claim;
  if (rest::Target(request.target()).first_segment() == "config") may_claim = config_requests_;
  auto answer = co_await api_->handle(std::move(request));

  const bool wrote = may_claim && claim_write(entry, answer);
  // Some tools send their configuration again and again.
  if (may_claim && !wrote && answer.status() == 200) co_return answer;
  const auto complete = [&answer](events::Entry& one) {
    one.id = fmt::format("{:08x}", std::random_device()());
    one.outcome = outcome_of_answer(answer);
  };
  // A client that gives an id records the outcome of its whole command.
  if (entry.id.empty()) complete(entry);
  // The client's words and its id can be false. So the request always gets an entry of its own.
  complete(seen);
  seen = events::tidy(std::move(seen));
  // A command repeats a refused request for some seconds, which must not push other entries out.
  auto refusal = seen.outcome == "refused" ? entry.id + seen.what : std::string();
  const bool repeats = !refusal.empty() && refusal == last_refusal_;
  last_refusal_ = std::move(refusal);
  const bool is_described = entry.what != seen.what;
  if (is_described) enqueue({std::move(entry)});
  if (!is_described || !repeats) enqueue({std::move(seen)});
  co_return answer;
}

// Requests can overlap. A successful one answers with the document that it has written.
bool EventRecorder::claim_write(const events::Entry& author, const net::HttpResponse& answer) {
  auto document = json::parse(answer.body());
  if (document.has_value()) document->erase("adjusted");
  const auto own = std::ranges::find_if(queue_, [&](const Unrecorded& one) {
    if (!one.write || one.entry.user != agent_as_user || one.entry.time < author.time) return false;
    if (answer.status() != 200) return !one.write->certain;
    return document.has_value() && *document == one.write->after;
  });
  if (own != queue_.end()) own->entry = author;
  return own != queue_.end();
}

void EventRecorder::log_refusal(const rest::Request& request, const net::HttpResponse& answer) {
  if (clock_.now() < next_refusal_line_) {
    ++unlogged_refusals_;
    return;
  }
  next_refusal_line_ = clock_.now() + 10s;
  const auto more = std::exchange(unlogged_refusals_, 0);
  logger_.warning(
      "REST interface: refused {} from {} with status {}{}",
      events::tidy({.what = request.method() + " " + rest::Target(request.target()).path()}).what,
      request.peer(),
      answer.status(),
      more == 0 ? "" : fmt::format(", and {} further requests since the last such line", more));
}

json::Value EventRecorder::public_entries() const {
  const auto entries = list_among(keys_).by_time();
  json::Array rows;
  for (auto one = entries.rbegin(); one != entries.rend() && rows.size() < events_on_page; ++one) {
    auto& row = rows.emplace_back();
    row.set("time", std::int64_t{one->time.time_since_epoch().count()}).set("kind", one->kind);
    row.set("text", events::change_text(*one)).set("outcome", one->outcome);
    // A user's reason is free text, and can name a person or a secret.
    row.set("reason", one->kind == "leader" ? one->reason : std::string());
  }
  return rows;
}

void EventRecorder::read_news() {
  if (const auto change = std::exchange(board_.takeover, std::nullopt))
    enqueue({{.time = change->time,
              .kind = "leader",
              .old_value = change->from.str(),
              .new_value = file_.node->identity.node.str(),
              .reason = change->cause}});
  if (!std::exchange(has_news_, false)) return;

  const dcs::Snapshot snapshot(keys_, dcs::Index{}, true);
  const auto list = events::list_in(snapshot);
  behind_ = snapshot.find(keys::config) != nullptr &&
            list != events::caught_up(snapshot, clock_.wall_now());

  std::set<std::size_t> present;
  for (const auto& entry : list.by_time()) {
    // A member that adds only its name and the client's address causes no second line.
    auto essence = entry;
    essence.login = essence.address = essence.node = std::string();
    const auto hash = std::hash<std::string>()(json::dump(events::entry_json(essence)));
    present.insert(hash);
    if (logged_ && !logged_->contains(hash)) logger_.info("event: {}", events::entry_line(entry));
  }
  logged_ = std::move(present);
}

bool EventRecorder::is_due() {
  const auto now = clock_.now();
  const auto status = board_.get();
  const auto& view = status->cluster;
  const auto* leader = view && view->leader ? view->member(view->leader->holder) : nullptr;
  const bool serves =
      leader != nullptr && (leader->role == "primary" || leader->role == "standby_leader");
  const auto wall = clock_.wall_now();
  if (!serves || (view->failover.requested() && view->failover.scheduled_at.value_or(wall) <= wall))
    unsettled_at_ = now;

  if (!waits_since_) waits_since_ = now;
  if (now < retry_at_ || config_requests_.use_count() > 1) return false;
  // Each write wakes all members, and on Kubernetes it competes with the lock.
  if (now < unsettled_at_ + 1s) return now >= *waits_since_ + 1min;
  // The author of a change records it first, then the leader. An older leader records nothing.
  return !queue_.empty() || now >= *waits_since_ + (status->holds_lock ? 2s : 8s);
}

awaitable<void> EventRecorder::record() {
  auto batch = std::exchange(queue_, std::deque<Unrecorded>());
  const auto change = [&batch](events::List& list) {
    for (const auto& one : batch) {
      if (one.write)
        list.claim(*one.write, one.entry);
      else
        list.add(one.entry);
    }
  };
  const auto stored = co_await events::update(*store_, clock_, change, clock_.now() + 5s);
  waits_since_.reset();
  if (stored.has_value()) {
    behind_ = false;
    co_return;
  }

  queue_.insert(queue_.begin(), batch.begin(), batch.end());
  retry_at_ = clock_.now() + 30s;
  log_unrecorded();
  logger_.debug("the events are not recorded yet: {}", stored.error().text());
}

void EventRecorder::log_unrecorded() {
  for (auto& one : queue_) {
    if (std::exchange(one.logged, true)) continue;
    events::List alone;
    if (one.write)
      alone.claim(*one.write, one.entry);
    else
      alone.add(one.entry);
    for (const auto& entry : alone.by_time())
      logger_.info("event, not yet in the store: {}", events::entry_line(entry));
  }
}

awaitable<void> EventRecorder::run() {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  const int subscription = board_.subscribe([this] {
    if (board_.takeover) woken_.notify();
  });
  for (bool goes_on = true; goes_on;) {
    read_news();
    if (queue_.empty() && !behind_) {
      waits_since_.reset();
      goes_on = co_await woken_.wait();
    } else if (is_due()) {
      co_await record();
    }
    const bool cancelled = co_await is_cancelled();
    if (cancelled || !goes_on) break;
    goes_on = co_await sleep_until(clock_, clock_.now() + 250ms);
  }
  board_.unsubscribe(subscription);
  log_unrecorded();
}

}  // namespace spilo::node
