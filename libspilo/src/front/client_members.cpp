// The calls of spilo::Client that ask one member to do something.
#include "client_call.hpp"
#include "control/members/reinit.hpp"
#include "control/members/reload.hpp"
#include "control/members/remove_member.hpp"
#include "control/members/restart.hpp"
#include "control/plan/planner.hpp"

namespace spilo {

using front::call_cluster;
using front::ClientCall;

namespace {

control::RestartPlan restart_order(const RestartOptions& options) {
  control::RestartPlan plan;
  if (options.if_pending) plan.body.set("restart_pending", true);
  if (!options.if_older_than.empty()) plan.body.set("postgres_version", options.if_older_than);
  if (options.start_timeout.count() != 0)
    plan.body.set("timeout", std::int64_t{options.start_timeout.count()});
  return plan;
}

Expected<void> order_restart(ClientCall& call,
                             const std::string& member,
                             const RestartOptions& options,
                             std::optional<WallTime> at) {
  auto plan = restart_order(options);
  if (at) control::schedule_restart(plan, call.picture.view, *at);

  const auto& view = call.picture.view;
  const auto& target = require_member(call, member);
  // The member knows that a restart is pending only after it has loaded the latest configuration.
  if (options.if_pending && !at) control::needs_restart(call.cluster, target, view.config_version);

  call.on_phase = options.on_phase;
  control::SparedWork work(call.cluster, front::patience_of(options.work));
  return front::outcome_of(control::restart_member(call.cluster, view, plan, target, work));
}

Expected<void> copy_member(ClientCall& call, const Member& member, const ReinitOptions& options) {
  const auto before = control::before_copy(call.cluster, member);
  if (const auto refusal =
          control::order_copy(call.cluster, member, {options.force, options.from_leader}))
    return front::failure_of(*refusal);

  const auto tell = [&, start = call.clock().now()](const char* phase, const std::string& text) {
    const auto after = std::chrono::floor<std::chrono::milliseconds>(call.clock().now() - start);
    if (options.on_phase) options.on_phase({member.name.str(), phase, text, after});
  };
  tell("requested", "the member replaces its data with a new base backup");

  control::Report outcome;
  const control::CopyListener listener{
      .progress = [&](const auto&, const auto& task) { tell("copying", task); },
      .outcome = [&](const control::Report& report) { outcome = report; }};
  control::await_reinit(call.cluster, {before}, call.deadline - call.clock().now(), listener);
  return front::outcome_of(outcome);
}

}  // namespace

Expected<void> Client::restart(const std::string& member, TimeLimit limit) const {
  return restart(member, RestartOptions{.limit = limit});
}

Expected<void> Client::restart(const std::string& member, const RestartOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return order_restart(call, member, options, std::nullopt);
  });
}

Expected<Plan> Client::plan_restart(const std::string& member,
                                    const RestartOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    control::Planner planner(call.cluster, call.picture.view, front::patience_of(options.work));
    planner.restart(require_member(call, member), restart_order(options));
    call.require_time();
    return Expected(std::move(planner.plan));
  });
}

Expected<void> Client::schedule_restart(Time at,
                                        const std::string& member,
                                        const RestartOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return order_restart(call, member, options, std::chrono::ceil<WallTime::duration>(at));
  });
}

Expected<void> Client::flush_restart(const std::string& member, TimeLimit limit) const {
  return call_cluster(*impl_, limit, [&](ClientCall& call) {
    return front::outcome_of(control::flush_restart(call.cluster, require_member(call, member)));
  });
}

Expected<void> Client::reload(const std::string& member, TimeLimit limit) const {
  return call_cluster(*impl_, limit, [&](ClientCall& call) {
    return front::outcome_of(
        control::reload_member(call.cluster, call.picture.view, require_member(call, member)));
  });
}

Expected<void> Client::reinit(const std::string& member, const ReinitOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return copy_member(call, require_member(call, member), options);
  });
}

Expected<std::vector<std::string>> Client::remove_member(const std::string& member,
                                                         TimeLimit limit) const {
  return call_cluster(*impl_, limit, [&](ClientCall& call) -> Expected<std::vector<std::string>> {
    call.record->add_word(member);
    const auto report = control::remove_member(call.cluster, call.picture.view, member);
    if (report.code != control::Exit::done) return front::failure_of(report);
    return std::vector<std::string>(report.advice.empty() ? 0 : 1, report.advice);
  });
}

}  // namespace spilo
