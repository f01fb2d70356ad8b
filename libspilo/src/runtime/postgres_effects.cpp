#include "postgres_effects.hpp"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

void PostgresEffects::perform(const ha::ObservePostgres&) {
  const auto loop_wait = ha::timing(machine.identity(), machine.facts()).loop_wait;
  // A server that has not answered in time may only be slow: on a busy machine, a new login can take
  // seconds. Give the next attempt more time, because it begins with a new login, too. It must end
  // within loop_wait: the rules do not end a hung server on the ground of an older observation.
  const auto& last = machine.facts().node;
  const bool hung = last && last->process == NodeView::Process::hung;
  start(observe_postgres(within(hung ? std::min<Duration>(loop_wait * 3 / 4, 5s)
                                     : std::clamp<Duration>(loop_wait / 3, 500ms, 2s))));
}
awaitable<void> PostgresEffects::observe_postgres(TimePoint deadline) {
  const auto began = ports.clock.now();
  auto view = co_await ports.postgres.observe(deadline);
  if (view.has_value()) {
    tell_problem(*view);
    post(ha::PostgresObserved{std::move(*view)});
    co_return;
  }
  // The observation was cancelled, or the PostgreSQL adapter has failed. Keep the last known state,
  // and add the problem to it.
  NodeView unknown = machine.facts().node.value_or(NodeView{});
  unknown.problem = view.error().text();
  unknown.observed_at = began;
  if (unknown.alive()) unknown.process = NodeView::Process::hung;
  post(ha::PostgresObserved{std::move(unknown)});
}

// Logs that the server runs but can't be queried, and that it answers again. A server that starts or
// stops also refuses connections for a moment. So the problem is logged only if it lasts for 3 s.
// Its text can change with each attempt, so another text is logged only after a minute.
void PostgresEffects::tell_problem(const NodeView& view) {
  if (view.data_dir == NodeView::DataDir::unusable || !view.alive()) return;
  const auto now = ports.clock.now();
  const bool running = view.running() || view.process == NodeView::Process::hung;
  if (!running || view.problem.empty()) {
    if (!told_problem_.empty()) logger.info("PostgreSQL answers again");
    told_problem_.clear();
    tell_problem_at_ = TimePoint{};
    return;
  }
  if (tell_problem_at_ == TimePoint{}) tell_problem_at_ = now + 3s;
  if (view.problem == told_problem_ || now < tell_problem_at_) return;
  logger.error("PostgreSQL runs, but its state can't be read: {}", view.problem);
  told_problem_ = view.problem;
  tell_problem_at_ = now + 1min;
}

void PostgresEffects::perform(const ha::AskLastPrimary& e) {
  start(ask_last_primary(e));
}
awaitable<void> PostgresEffects::ask_last_primary(ha::AskLastPrimary question) {
  auto answer = co_await ask_role(question);
  const auto may_lead = [](const ha::LastPrimaryAnswered& one) {
    return one.leads == true || !one.refusal.empty();
  };
  // The wait for a frozen server ends, so that server must not hide a primary at the other address.
  const bool frozen = answer.refusal == ha::LastPrimaryAnswered::frozen;
  if (question.followed && (frozen || !may_lead(answer))) {
    ha::AskLastPrimary upstream;
    upstream.patience = question.patience;
    auto other = co_await ask_role(upstream);
    if (may_lead(other)) answer = std::move(other);
  }
  if (question.after_pause) answer.after_pause = question.member;
  post(std::move(answer));
}
awaitable<ha::LastPrimaryAnswered> PostgresEffects::ask_role(ha::AskLastPrimary question) {
  const auto soon = within(question.patience);
  ha::LastPrimaryAnswered event;
  event.outside = question.outside;
  const auto there = co_await ports.postgres.listens(question.conn_url, soon);
  const bool can_tell = there.has_value() || !there.error().is(errc::unsupported);
  if (there.has_value() && !*there) {
    event.leads = false;
    event.instead = ha::LastPrimaryAnswered::refused;
  }
  if (!can_tell || (there.has_value() && *there)) {
    const Duration silence = question.silence > Duration{} ? question.silence : 2s;
    const auto deadline = question.outside ? within(5s) : can_tell ? within(silence) : soon;
    const auto answer =
        co_await ports.postgres.member_leads(question.member, question.conn_url, deadline);
    const auto error = answer.has_error() ? answer.error() : Error();
    if (answer.has_value()) {
      event.leads = *answer;
      // An adapter without listens() may also say "false" if no server runs there.
      if (!can_tell && !*answer) event.instead = "no primary answers";
    } else if (error.is(errc::conflict)) {
      event.instead = error.detail();
    } else if (error.is(errc::command_failed) || (can_tell && !error.is(errc::unsupported))) {
      event.refusal = error.is(errc::timed_out) ? ha::LastPrimaryAnswered::frozen : error.text();
    } else if (!error.is(errc::timed_out)) {
      event.leads = false;
      event.instead = error.detail();
    }
  }
  co_return event;
}

namespace {
// Whether a task has ended only because the server still starts, or still replays its WAL.
bool only_waits_for_replay(const Error& failure, const std::optional<NodeView>& node) {
  if (!node || !(failure.is(errc::timed_out) || failure.is(errc::unavailable))) return false;
  if (node->process == NodeView::Process::starting) return !node->waits_for_primary;
  return node->running() && node->replays && node->makes_progress;
}
}  // namespace

void PostgresEffects::perform(const ha::StartTask& e) {
  task_id_ = e.id;
  const auto& facts = machine.facts();
  const bool demotes = e.task.kind == ha::TaskKind::stop && !facts.stop_requested && facts.node &&
                       facts.node->accepts_writes();
  if (demotes) logger.info("Demoting self ({})", e.task.checkpoint_first ? "graceful" : "offline");

  // The sentence of a rule announces each task, except a reload, which a duty starts.
  const auto cause = e.task.reason.empty() ? "" : ", because " + e.task.reason;
  if (e.task.kind == ha::TaskKind::reload)
    logger.info("Reloading PostgreSQL configuration{}", cause);
  logger.debug("{}{}", ha::to_text(ha::Effect(e)), cause);
  task_call_ = start(run_task(e.id, e.task));
}
awaitable<void> PostgresEffects::run_task(ha::TaskId id, ha::Task task) {
  const auto began = ports.clock.now();
  const auto kind = task.kind;
  auto result = co_await ports.postgres.perform(std::move(task));
  std::optional<Error> failure;
  if (result.has_error()) failure = result.error();
  const auto took = in_seconds(ports.clock.now() - began);
  if (failure && failure->is(errc::cancelled)) {
    logger.info("{} ended after {:.3f}s: {}", ha::to_text(kind), took, failure->text());
  } else if (failure && only_waits_for_replay(*failure, machine.facts().node)) {
    logger.info("{} is not complete after {:.3f}s: {}", ha::to_text(kind), took, failure->detail());
  } else if (failure) {
    logger.error("{} failed after {:.3f}s: {}", ha::to_text(kind), took, failure->text());
  } else {
    const auto level = ports.clock.now() - began >= noticeable ? LogLevel::info : LogLevel::debug;
    logger.log(level, "{} done in {:.3f}s", ha::to_text(kind), took);
    if (kind == ha::TaskKind::promote)
      logger.info("promoted self to leader by acquiring session lock");
  }
  post(ha::TaskDone{id, std::move(failure)});
}
void PostgresEffects::perform(const ha::CancelTask& e) {
  if (e.id == task_id_) calls->cancel(task_call_);
}

void PostgresEffects::perform(const ha::KillServer& e) {
  logger.error("Demoting self (immediate), ending PostgreSQL at once: {}", e.why);
  const auto result = ports.postgres.kill_now();
  if (result.has_error()) logger.error("could not end PostgreSQL: {}", result.error().text());
  post(ha::PostgresChanged{});
}

void PostgresEffects::perform(const ha::Configure& e) {
  ports.postgres.configure(e.config);
}

void PostgresEffects::perform(const ha::SyncSlots& e) {
  start(sync_slots(e.plan, within(patience())));
}
awaitable<void> PostgresEffects::sync_slots(SlotPlan plan, TimePoint deadline) {
  const auto began = ports.clock.now();
  auto result = co_await ports.postgres.sync_slots(std::move(plan), deadline);

  // A task may have stopped the server meanwhile. The next attempt shows whether a problem remains.
  const auto& facts = machine.facts();
  const bool interrupted = facts.task || (facts.last_task && facts.last_task->finished > began);
  const auto level = interrupted ? LogLevel::info : LogLevel::warning;
  if (result.has_error()) logger.log(level, "replication slots: {}", result.error().text());
  post(ha::SlotsSynced{});
}

void PostgresEffects::perform(const ha::SetSyncNames& e) {
  start(set_sync_names(e.names, within(patience())));
}
awaitable<void> PostgresEffects::set_sync_names(SyncNames names, TimePoint deadline) {
  const auto text = to_text(names);
  auto result = co_await ports.postgres.set_sync_names(std::move(names), deadline);
  if (result.has_error()) logger.warning("synchronous_standby_names: {}", result.error().text());
  if (result.has_value()) logger.info("Assigning synchronous_standby_names to {}", text);
  post(ha::SyncNamesSet{result.has_value()});
}

void PostgresEffects::perform(const ha::SetGate& e) {
  start(set_gate(e.open, within(patience())));
}
awaitable<void> PostgresEffects::set_gate(bool open, TimePoint deadline) {
  const auto result = co_await ports.postgres.set_gate(open, deadline);
  if (result.has_error()) logger.debug("spilo.gate: {}", result.error().text());
  post(ha::GateSet{result.has_value() && !open});
}

void PostgresEffects::perform(const ha::RunCallback& e) {
  ports.postgres.run_callback(e.action, e.role);
}

}  // namespace spilo
