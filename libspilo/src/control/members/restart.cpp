#include "control/members/restart.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "control/base/member_request.hpp"
#include "control/inspect/phase_watch.hpp"
#include "control/members/next_logins.hpp"
#include "model/codec.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

Duration time_to_restart(const Caller& caller, const ClusterView& view, const RestartPlan& plan) {
  if (caller.compat()) return 24h;
  constexpr Duration to_stop = 90s;
  const auto* timeout = plan.body.find("timeout");
  const auto to_start = timeout != nullptr ? parse_duration(*timeout) : std::nullopt;
  const auto config = view.config.value_or(DynamicConfig());
  const auto of_primary = config.primary_response_timeout.value_or(Duration{});
  return to_stop + to_start.value_or(std::max(config.primary_start_timeout, of_primary));
}

// Returns nullopt if the plan does not wait for the answer, and the member has not refused at once.
std::optional<Result<Answer>> post_restart(Cluster& cluster,
                                           const ClusterView& view,
                                           const RestartPlan& plan,
                                           const Member& member,
                                           PhaseWatch* watch) {
  auto& caller = cluster.caller();
  auto body = plan.body;
  if (plan.spares != Spares::nothing)
    body.set(plan.spares == Spares::all ? "no_terminate" : "spare_ddl", true);
  auto pending = caller.start(cluster.call(member.api_url,
                                           "POST",
                                           "/restart",
                                           json::dump(body, json::Style::spaced),
                                           caller.in(time_to_restart(caller, view, plan)),
                                           member.name));
  while (!pending->done()) {
    caller.run_until([&] { return pending->done(); },
                     caller.in(plan.no_wait ? to_tell_its_name + 1s : 1s));
    if (watch != nullptr) watch->report_new(1s);
    if (!plan.no_wait || pending->done()) continue;

    // The member answers a restart only when it is complete. So see whether it answers anything.
    const auto alive = ask_member(cluster, member, "GET", "/patroni", {}, to_tell_its_name);
    if (pending->done()) break;
    if (alive.has_value()) return std::nullopt;
    return Result<Answer>(Error(errc::timed_out, "its daemon does not answer"));
  }
  return pending->get();
}

// Waits until the member's server runs, and its agent has no task. Returns false if the member is not
// on its way there, or if its task makes a restart needless.
bool await_settled_member(Cluster& cluster,
                          const ClusterView& view,
                          const Member& member,
                          PhaseWatch& watch,
                          TimePoint until) {
  // An old leader has no task for a moment, while it waits for the promotion of its successor.
  constexpr Duration between_tasks = 10s;
  auto& caller = cluster.caller();
  for (auto idle_until = caller.in(between_tasks);
       caller.clock().now() < std::min(until, idle_until);) {
    const auto status = status_of(cluster, member);
    const auto* own = status.find("spilo");  // absent on Patroni's nodes
    const auto state = status.get_string("state");
    if (own == nullptr || state == "restarting" || state == "creating replica") return false;
    // An order for a replica must not interrupt the writes on a new primary.
    if (!is_leader(member, view) && status.get_string("role") == "primary" && state == "running")
      return false;

    const bool works = own->find("task") != nullptr || own->get_bool("hands_over");
    if (works) idle_until = caller.in(between_tasks);
    if (!works && status.get_bool("pause")) return false;

    caller.run_until([] { return false; }, caller.in(100ms));
    watch.report_new(1s);
    if (!works && state == "running") return true;
  }
  return false;
}

// The refusals of a member that changes its role have no code of their own, and the member can have
// settled since. So a plain refusal counts only the second time.
std::optional<Result<Answer>> post_when_settled(Cluster& cluster,
                                                const ClusterView& view,
                                                const RestartPlan& plan,
                                                const Member& member,
                                                PhaseWatch& watch) {
  auto& caller = cluster.caller();
  // A request at the end of the time limit would turn a refusal into an unknown outcome.
  const TimePoint until = caller.in(time_to_restart(caller, view, plan)) - 1s;
  for (int refusals = 0;;) {
    auto answer = post_restart(cluster, view, plan, member, &watch);
    if (!answer || answer->has_error() || (*answer)->status != 503) return answer;

    const auto code = (*answer)->code;
    const bool may_pass =
        code == ReplyCode::busy || (code == ReplyCode::refused && refusals++ == 0);
    if (!may_pass || !await_settled_member(cluster, view, member, watch, until)) return answer;
  }
}

}  // namespace

void schedule_restart(RestartPlan& plan, const ClusterView& view, WallTime at) {
  if (view.config && view.config->pause)
    throw Stop(Exit::error, Reason::paused, "Can't schedule restart in the paused state");
  plan.body.set("schedule", codec::dump_wall_time(at));
  plan.scheduled = true;
}

Report flush_restart(Cluster& cluster, const Member& member) {
  // The store shows a new schedule with a delay. So also ask a member that seems to have none.
  const bool shown = !member.scheduled_restart.is_null();
  const auto answer = ask_member(cluster, member, "DELETE", "/restart", {}, shown ? 10s : 3s);
  if (!shown && (answer.has_error() || (answer->status != 200 && answer->status != 421)))
    return {Exit::done, "No scheduled restart for member " + member.name.str()};

  if (answer.has_error()) return unanswered("flush scheduled restart", member, answer.error());
  if (answer->status != 200 && answer->status != 404)
    return declined(cluster.caller(), "flush scheduled restart", member, *answer);
  return {Exit::done, "Success: flush scheduled restart for member " + member.name.str()};
}

Report restart_member(Cluster& cluster,
                      const ClusterView& view,
                      const RestartPlan& plan,
                      const Member& member) {
  auto& caller = cluster.caller();
  if (plan.scheduled && plan.replaces_schedule && !member.scheduled_restart.is_null()) {
    const auto deleted = ask_member(cluster, member, "DELETE", "/restart", {}, 10s);
    if (deleted.has_error()) return unanswered("flush", member, deleted.error());
  }
  if (!plan.scheduled && !caller.compat())
    if (const auto lost = logins_lost_by_restart(cluster, view, member); !lost.empty())
      return {Exit::refused,
              fmt::format("{} was not restarted: {}.", member.name.str(), lost),
              {},
              Reason::login_mismatch};

  PhaseWatch watch(cluster, {member}, PhaseWatch::Shows::everything);
  const bool follows = !caller.compat() && !plan.scheduled && !plan.no_wait;
  if (follows) watch.begin();
  const TimePoint start = caller.clock().now();
  const auto outcome = follows ? post_when_settled(cluster, view, plan, member, watch)
                               : post_restart(cluster, view, plan, member, nullptr);
  if (!outcome)
    return {Exit::done,
            fmt::format("Requested: restart on member {}; it goes on without this program",
                        member.name.str())};

  const auto& answer = *outcome;
  if (answer.has_error()) return unanswered("restart", member, answer.error());
  if (answer->status == 409)
    return {
        caller.refused(),
        fmt::format("Failed: another restart is already scheduled on member {}", member.name.str()),
        {},
        Reason::already_scheduled};
  if (!answer->ok()) return declined(caller, "restart", member, *answer);
  auto text = fmt::format("Success: restart {}on member {}",
                          answer->status == 202 ? "scheduled " : "",
                          member.name.str());
  if (follows) text += fmt::format("\nIt took {:.3f} s.", in_seconds(caller.clock().now() - start));
  return {Exit::done, std::move(text)};
}

Report restart_member(Cluster& cluster,
                      const ClusterView& view,
                      RestartPlan plan,
                      const Member& member,
                      SparedWork& work) {
  const auto restart = [&] {
    plan.spares = work.for_agent();
    return restart_member(cluster, view, plan, member);
  };
  if (!plan.scheduled) return work.around(member, restart);
  work.schedule(member);
  return restart();
}

bool needs_restart(Cluster& cluster, const Member& member, dcs::Version config) {
  auto& caller = cluster.caller();
  const auto wanted = codec::dump_version(config);
  const TimePoint until = caller.in(5s);
  for (;;) {
    const auto status = status_of(cluster, member);
    const auto* own = status.find("spilo");  // absent on Patroni's nodes
    const auto loaded = own != nullptr ? own->get_string("config_loaded") : std::string();
    if (config == dcs::Version{} || loaded.empty() || loaded == wanted ||
        caller.clock().now() >= until)
      return status.get_bool("pending_restart");
    caller.run_until([] { return false; }, caller.in(100ms));
  }
}

}  // namespace spilo::control
