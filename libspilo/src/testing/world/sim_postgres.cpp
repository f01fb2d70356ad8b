#include "testing/world/sim_postgres.hpp"

#include <fmt/format.h>

#include <boost/asio/post.hpp>
#include <boost/asio/this_coro.hpp>
#include <utility>

#include "model/codec.hpp"

namespace spilo::testing {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Time limit of a step, such as a start or a full copy, if its task sets none. A step that takes
// longer is stuck.
constexpr Duration step_limit = seconds(60);

Duration limit_of(const ha::Task& task) {
  return task.timeout > Duration(0) ? task.timeout : step_limit;
}

// Marks a SimPostgres as busy while a task runs. The destructor ends this, even if the task fails
// or is cancelled.
class Busy {
 public:
  Busy(bool& busy, std::string& doing, std::string what) : busy_(busy), doing_(doing) {
    busy_ = true;
    doing_ = std::move(what);
  }
  ~Busy() {
    busy_ = false;
    doing_.clear();
  }
  Busy(const Busy&) = delete;
  Busy& operator=(const Busy&) = delete;

 private:
  bool& busy_;
  std::string& doing_;
};

// The answer of a server that is no primary to the question whether the server of `member` leads.
Result<bool> denies(const SimServer& server, const NodeName& member) {
  if (!server.running()) return Error(errc::unavailable, "its address refuses the connection");
  if (!server.in_recovery()) return Error(errc::conflict, "another cluster");
  if (server.upstream() == nullptr) return Error(errc::unsupported, "a standby without a slot");
  if (server.member() == member.str()) return false;
  return Error(errc::conflict, "the standby of " + server.member());
}

}  // namespace

SimPostgres::SimPostgres(SimWorld& world, NodeId node, SimServers& servers, SimServer& server)
    : world_(world),
      node_(node),
      servers_(servers),
      server_(server),
      rng_(world.rng().fork("postgres")) {}

SimPostgres::~SimPostgres() {
  server_.on_change({});
}

void SimPostgres::on_change(std::function<void()> wake) {
  server_.on_change(
      [this, wake = std::move(wake)] { boost::asio::post(world_.executor(node_), wake); });
}

Async<NodeView> SimPostgres::observe(TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  const auto began = world_.clock(node_).now();
  // The previous agent ended while it was creating a cluster in this directory. That cluster was
  // never in use, so remove it.
  if (!busy_ && server_.directory().being_created) server_.created(false);
  // The server's directory was moved away while this agent had the server under observation. So the
  // agent still knows the process, and ends it. An agent that starts later would not find it.
  if (!busy_ && watched_ && server_.out_of_sight()) server_.kill("its directory was moved away");
  watched_ = !server_.seen_down();
  auto answer = std::make_shared<SimAnswer<NodeView>>(world_, node_);
  const std::function<void()> look = [&server = server_, answer] {
    if (server.out_of_sight() || server.process() != NodeView::Process::hung)
      answer->set(server.view());
  };
  world_.after(server_.faults.answer_delay + rng_.between(milliseconds(1), milliseconds(15)), look);
  const auto how = co_await await_answer(answer, deadline);
  if (how == Waited::cancelled) co_return Error(errc::cancelled, "simulated PostgreSQL: observe");
  NodeView view = how == Waited::answered ? answer->take() : server_.view();
  if (how == Waited::timed_out && server_.faults.answer_delay > Duration{} && view.running())
    view.process = NodeView::Process::hung;
  if (how == Waited::timed_out && view.process == NodeView::Process::hung)
    view.problem = "no answer by the deadline";
  view.observed_at = began;
  co_return view;
}

void SimPostgres::configure(const DynamicConfig& config) {
  config_ = config;
  if (!config.synchronous_mode) no_sync_names_ = true;
}

Result<void> SimPostgres::kill_now() {
  if (!server_.out_of_sight()) server_.fence("by its agent");
  return {};
}

void SimPostgres::run_callback(std::string action, std::string role) {
  world_.trace(world_.name(node_), fmt::format("callback {} {}", action, role));
}

// Sends a statement or a signal to the server. If the server runs, the request takes effect, even
// if the caller no longer waits for the answer.
Async<void> SimPostgres::tell_server(std::function<void()> what,
                                     std::string name,
                                     TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  auto answer = std::make_shared<SimAnswer<Result<void>>>(world_, node_);
  const std::function<void()> tell = [&server = server_, answer, what] {
    if (server.process() != NodeView::Process::running || server.out_of_sight()) return;
    what();
    answer->set({});
  };
  world_.after(rng_.between(milliseconds(1), milliseconds(10)), tell);
  const auto how = co_await await_answer(answer, deadline);
  if (how == Waited::answered) co_return answer->take();
  co_return Error(how == Waited::cancelled ? errc::cancelled : errc::timed_out,
                  "simulated PostgreSQL: " + name);
}

Async<void> SimPostgres::sync_slots(SlotPlan plan, TimePoint deadline) {
  const std::function<void()> set = [&server = server_, plan] { server.set_slots(plan); };
  co_return co_await tell_server(set, "slots", deadline);
}

Async<void> SimPostgres::set_sync_names(SyncNames names, TimePoint deadline) {
  no_sync_names_ = false;
  const std::function<void()> set = [&server = server_, names] { server.set_sync_names(names); };
  co_return co_await tell_server(set, "synchronous_standby_names", deadline);
}

Async<void> SimPostgres::set_gate(bool open, TimePoint deadline) {
  const std::function<void()> set([&server = server_, open] { server.set_gate(open); });
  co_return co_await tell_server(set, "spilo.gate", deadline);
}

Async<bool> SimPostgres::listens(std::string conn_url, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  const auto address = codec::parse_conn_url(conn_url);
  const auto* other = address ? servers_.find(address->host) : nullptr;
  // Only the question about a member shows a refused connection: see denies().
  const auto answer =
      co_await member_leads(NodeName(server_.name()), std::move(conn_url), deadline);
  const auto error = answer.has_error() ? answer.error() : Error();
  if (error.is(errc::timed_out) && other != nullptr && other->refuses_to_tell(server_))
    co_return true;
  if (error.is(errc::timed_out) || error.is(errc::cancelled)) co_return error;
  co_return !error.is(errc::unavailable);
}

Async<bool> SimPostgres::leads(std::string conn_url, TimePoint deadline) {
  return member_leads(NodeName(), std::move(conn_url), deadline);
}

Async<bool> SimPostgres::member_leads(NodeName member, std::string conn_url, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  auto answer = std::make_shared<SimAnswer<Result<bool>>>(world_, node_);
  const auto address = codec::parse_conn_url(conn_url);
  const auto* other = address ? servers_.find(address->host) : server_.upstream();
  // For an external server, `conn_url` has the format of StandbyCluster::conninfo().
  constexpr std::string_view host = "host='";
  if (conn_url.starts_with(host))
    other =
        servers_.find(conn_url.substr(host.size(), conn_url.find('\'', host.size()) - host.size()));
  if (other != nullptr && !other->faults.address_of.empty())
    other = servers_.find(other->faults.address_of);
  const std::function<void()> ask = [&server = server_, other, answer, member] {
    if (other != nullptr && other->is_walled_off(server)) {
      answer->set(Error(errc::unavailable, "its address refuses the connection"));
      return;
    }
    if (other != nullptr && other->process() == NodeView::Process::hung) return;
    if (other != nullptr && other->refuses_to_tell(server)) {
      answer->set(Error(errc::command_failed, "simulated PostgreSQL: the connection is refused"));
      return;
    }
    const auto leads = other != nullptr ? other->tells_if_primary(server) : std::nullopt;
    if (leads) answer->set(*leads || member.empty() ? *leads : denies(*other, member));
  };
  world_.after(rng_.between(milliseconds(1), milliseconds(20)), ask);
  const auto how = co_await await_answer(answer, deadline);
  if (how == Waited::answered) co_return answer->take();
  co_return Error(how == Waited::cancelled ? errc::cancelled : errc::timed_out,
                  "simulated PostgreSQL: asking " + conn_url);
}

Async<Duration> SimPostgres::ask_leader(std::string conn_url, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  const auto address = codec::parse_conn_url(conn_url);
  const auto* leader = address && servers_.shows_stalls ? servers_.find(address->host) : nullptr;
  if (leader == nullptr) co_return Error(errc::unsupported);

  auto answer = std::make_shared<SimAnswer<Result<Duration>>>(world_, node_);
  const std::function<void()> ask = [&server = server_, leader, answer] {
    const auto is_primary = leader->tells_if_primary(server);
    if (leader->is_walled_off(server) || (is_primary && !leader->running()))
      answer->set(Error(errc::unavailable, "its address refuses the connection"));
    else if (is_primary)
      answer->set(leader->flush_wait());
  };
  world_.after(milliseconds(2), ask);
  const auto how = co_await await_answer(answer, deadline);
  if (how == Waited::answered) co_return answer->take();
  co_return Error(how == Waited::cancelled ? errc::cancelled : errc::timed_out);
}

Async<void> SimPostgres::test_disk(TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  if (!server_.faults.disk_hangs) co_return Result<void>{};
  co_await sleep_until(world_.clock(node_), deadline);
  co_return Error(errc::timed_out);
}

Async<void> SimPostgres::step(Step begin, Duration limit, std::string what) {
  doing_ = what;
  auto answer = std::make_shared<SimAnswer<Result<void>>>(world_, node_);
  begin(answer);
  const auto deadline = world_.clock(node_).now() + limit;
  const auto how = co_await await_answer(answer, deadline);
  if (how == Waited::answered) co_return answer->take();
  co_return Error(how == Waited::cancelled ? errc::cancelled : errc::timed_out,
                  fmt::format("simulated PostgreSQL of {}: {}", server_.name(), what));
}

Async<void> SimPostgres::perform(ha::Task task) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  if (busy_)
    world_.violation(fmt::format(
        "{} is told to {} while it does: {}", server_.name(), ha::to_text(task.kind), doing_));
  const Busy busy(busy_, doing_, std::string(ha::to_text(task.kind)));
  world_.trace(
      server_.name(),
      fmt::format(
          "task {} of {}: {}", ha::to_text(task.kind), task.upstream.name.str(), task.reason));
  auto result = co_await perform_unguarded(task);
  if (result.has_value() && server_.running() && !server_.out_of_sight() &&
      !config_.document.is_null())
    server_.keep_config(config_.document);
  world_.trace(server_.name(),
               fmt::format("task {} ends: {}",
                           ha::to_text(task.kind),
                           result.has_value() ? "done" : result.error().text()));
  co_return result;
}

Async<void> SimPostgres::perform_unguarded(ha::Task task) {
  if (server_.faults.volume_missing)
    co_return Error(errc::unavailable, "simulated PostgreSQL: the volume is not mounted");
  if (task.fences != 0) {
    const Step begin = [this, grant = task.fences](SimServer::Done done) {
      server_.fence_standby(grant, done);
    };
    auto fenced = co_await step(begin, seconds(5), "fence");
    auto* source = upstream(task);
    if (fenced.has_error() || source == nullptr) co_return fenced;

    const Step fetch = [this, source, end = task.fetches_until](SimServer::Done done) {
      server_.fetch_wal(*source, end, done);
    };
    auto fetched = co_await step(fetch, seconds(1), "fetch");
    if (fetched.has_error() && fetched.error().is(errc::cancelled)) co_return fetched;
    co_return co_await step(begin, seconds(5), "fence");
  }
  switch (task.kind) {
    case ha::TaskKind::bootstrap: {
      if (task.sync_names.count > 0) server_.set_sync_names(task.sync_names);
      auto made = co_await bootstrap();
      if (server_.directory().being_created) server_.created(made.has_value());
      co_return made;
    }
    case ha::TaskKind::clone:
      co_return co_await copy(task);
    case ha::TaskKind::start:
      co_return co_await start(task);
    case ha::TaskKind::stop:
      co_return co_await stop(task);
    case ha::TaskKind::restart:
      co_return co_await restart(task);
    case ha::TaskKind::rejoin:
      co_return co_await rejoin(task);
    case ha::TaskKind::follow: {
      if (!task.unchanged) server_.follow(upstream(task));
      co_return Result<void>();
    }
    case ha::TaskKind::promote: {
      server_.set_sync_names(task.sync_names);
      const auto allowed = may_write("promote");
      if (!allowed.has_value()) co_return allowed.error();
      const Step begin = [this, floor = task.timeline_min](SimServer::Done done) {
        server_.promote(floor, std::move(done));
      };
      // As with a real server, the time limit does not apply while the replay goes on.
      auto promoted = co_await step(begin, limit_of(task) + server_.replay_left(), "promote");
      // PostgreSQL can't cancel a promotion. If the server was not killed, it might become a
      // primary later, when another node leads.
      if (promoted.has_error()) server_.kill("its promotion did not end well");
      co_return promoted;
    }
    case ha::TaskKind::reload:
      if (std::exchange(no_sync_names_, false) && server_.view().sync_names.count > 0)
        server_.set_sync_names({});
      co_return Result<void>();
  }
  co_return Error(errc::unsupported, "simulated PostgreSQL: unknown task");
}

SimServer* SimPostgres::upstream(const ha::Task& task) const {
  if (task.upstream.name.empty()) return nullptr;
  const auto address = codec::parse_conn_url(task.upstream.conn_url);
  auto* found = servers_.find(address ? address->host : task.upstream.name.str());
  // An old member key can have this machine's address. A server gets no WAL from itself.
  return found == &server_ ? nullptr : found;
}

Async<void> SimPostgres::bootstrap() {
  // The system identifier is unique even if two nodes create a cluster at the same time. So a
  // checker can tell the two clusters apart.
  const auto id = fmt::format("70000{:015}", world_.rng().below(1'000'000'000));
  const Step init = [this, &id](SimServer::Done done) { server_.init(done, id); };
  auto made = co_await step(init, step_limit, "initdb");
  if (!made.has_value()) co_return made;
  co_return co_await launch_primary(step_limit, "first start");
}

Result<void> SimPostgres::may_write(std::string_view what) const {
  if (world_.clock(node_).now() < may_write_until_) return {};
  return Error(
      errc::session_lost,
      fmt::format("simulated PostgreSQL of {}: {}: the lease has expired", server_.name(), what));
}

Async<void> SimPostgres::launch_primary(Duration limit, std::string what) {
  const auto allowed = may_write(what);
  if (!allowed.has_value()) co_return allowed.error();
  const Step launch = [this](SimServer::Done done) { server_.launch(true, std::move(done)); };
  co_return co_await step(launch, limit, std::move(what));
}

Async<void> SimPostgres::launch_standby(ha::Task task) {
  server_.follow(upstream(task));
  server_.set_sync_names({});
  const Step launch = [this](SimServer::Done done) { server_.launch(false, std::move(done)); };
  co_return co_await step(launch, limit_of(task), "start as standby");
}

Async<void> SimPostgres::copy(ha::Task task) {
  auto* source = upstream(task);
  if (source == nullptr)
    co_return Error(errc::invalid_argument, "simulated PostgreSQL: a clone without an upstream");
  if (!server_.seen_down()) {
    ha::Task stopping;
    stopping.mode = ha::StopMode::fast;
    auto stopped = co_await stop(stopping);
    if (!stopped.has_value()) co_return stopped;
  }
  const Step begin = [this, source](SimServer::Done done) { server_.copy_from(*source, done); };
  auto copied = co_await step(begin, step_limit, "full copy");
  if (!copied.has_value()) co_return copied;
  co_return co_await launch_standby(task);
}

Async<void> SimPostgres::start(ha::Task task) {
  const bool recovers = task.as_primary || task.recovers_backup;
  if (recovers && server_.down() && server_.data().from_backup) server_.recover_backup();
  if (!task.as_primary) co_return co_await launch_standby(task);
  server_.follow(nullptr);
  server_.set_sync_names(task.sync_names);
  co_return co_await launch_primary(limit_of(task), "start as primary");
}

Async<void> SimPostgres::stop(ha::Task task) {
  const auto* outside = upstream(task);
  if (task.upstream.remote && (outside == nullptr || !outside->running() ||
                               outside->data().system_id != server_.data().system_id))
    co_return Error(
        errc::unavailable,
        "simulated PostgreSQL: not stopped, " + task.upstream.name.str() + " can't be followed");
  if (task.checkpoint_first && server_.running()) {
    const Step begin = [this](SimServer::Done done) { server_.checkpoint(std::move(done)); };
    // An error of this checkpoint does not matter, because the shutdown writes another one.
    (void)co_await step(begin, seconds(5), "checkpoint before the stop");
  }
  const Step begin = [this, mode = task.mode](SimServer::Done done) {
    server_.stop(mode, std::move(done));
  };
  co_return co_await step(begin, limit_of(task), "stop");
}

Async<void> SimPostgres::restart(ha::Task task) {
  const bool was_primary = !server_.in_recovery();
  ha::Task stopping = task;
  stopping.checkpoint_first = false;
  stopping.mode = ha::StopMode::fast;
  stopping.timeout = Duration{};  // the task's timeout is for the start
  auto stopped = co_await stop(stopping);
  if (!stopped.has_value() && stopped.error().is(errc::timed_out) && !was_primary) {
    stopping.mode = ha::StopMode::immediate;
    stopped = co_await stop(stopping);
  }
  if (!stopped.has_value()) co_return stopped;
  server_.set_sync_names(task.sync_names);
  if (was_primary) co_return co_await launch_primary(limit_of(task), "start again");
  const Step launch = [this](SimServer::Done done) { server_.launch(false, std::move(done)); };
  co_return co_await step(launch, limit_of(task), "start again");
}

Async<void> SimPostgres::rejoin(ha::Task task) {
  auto* source = upstream(task);
  if (source == nullptr)
    co_return Error(errc::invalid_argument, "simulated PostgreSQL: a rejoin without an upstream");
  if (server_.running() && !server_.out_of_sight() && server_.in_recovery() && !task.force &&
      !server_.follows(*source) && server_.can_follow(*source) &&
      !server_.may_be_newer_than(*source, task.losses)) {
    server_.follow(source);
    co_return Result<void>();
  }
  const bool whole = !task.force && !server_.directory().torn && server_.directory().initialized;
  // See decide_rejoin(): the data of a standby that is behind do not replace ours. A replica whose
  // upstream does not answer keeps its data, too.
  const auto& ours = server_.directory();
  const auto& theirs = source->data();
  const bool older =
      std::pair(theirs.timeline(), theirs.end()) < std::pair(ours.timeline(), ours.end());
  const bool behind =
      source->running() && source->in_recovery() && !config_.standby_cluster && older;
  if (whole && (behind || (ours.standby && !source->running()))) {
    if (task.synchronous) task.upstream = {};  // the histories are compared later
    if (server_.down()) co_return co_await launch_standby(task);
    co_return Error(errc::unavailable,
                    "simulated PostgreSQL: " + source->name() + " does not answer, or is behind");
  }
  // See rejoin_facts(): a former primary needs the answer of its upstream.
  if (whole && !source->running())
    co_return Error(errc::unavailable,
                    "simulated PostgreSQL: " + source->name() + " does not answer");
  if (whole && server_.may_be_newer_than(*source, task.losses)) {
    ha::Task alone;
    alone.timeout = task.timeout;
    server_.follow(nullptr);
    if (server_.down()) {
      auto started = co_await launch_standby(alone);
      if (!started.has_value()) co_return started;
    }
    co_return Error(errc::conflict, "simulated PostgreSQL: data of another history");
  }
  if (!server_.seen_down()) {
    ha::Task stopping;
    stopping.mode = ha::StopMode::fast;
    stopping.timeout = seconds(20);
    auto stopped = co_await stop(stopping);
    if (!stopped.has_value()) {
      stopping.mode = ha::StopMode::immediate;
      stopped = co_await stop(stopping);
      if (!stopped.has_value()) co_return stopped;
    }
  }
  if (whole) {
    if (server_.can_follow(*source)) co_return co_await launch_standby(task);
    const Step begin = [this, source, keep = task.only_copy](SimServer::Done done) {
      server_.rewind_from(*source, done, keep);
    };
    auto rewound = co_await step(begin, step_limit, "pg_rewind");
    if (rewound.has_value()) co_return co_await launch_standby(task);
    if (rewound.error().is(errc::cancelled)) co_return rewound;
    world_.trace(server_.name(), "rejoin: " + rewound.error().text() + "; now a full copy");
  }
  co_return co_await copy(task);
}

}  // namespace spilo::testing
