// The calls of spilo::Client that visit each member: the rolling restart and the doctor.
#include "client_call.hpp"
#include "control/inspect/doctor.hpp"
#include "control/rolling/rolling_restart.hpp"

namespace spilo {

static_assert(static_cast<int>(Client::Finding::Level::not_checked) ==
              static_cast<int>(doctor::Level::not_checked));

namespace {

control::RollingRequest rolling_request(front::ClientCall& call,
                                        const RollingRestartOptions& options) {
  control::RollingRequest request{
      options.members, options.if_pending, options.if_older_than, {options.is_outdated}};
  request.patience = front::patience_of(options.work);
  if (options.renew)
    request.renewal.renew = [&](const std::string& member) -> control::Report {
      call.count_change();
      const auto renewed = options.renew(member);
      if (!renewed) return {control::Exit::failed, renewed.error().message};
      return {};
    };
  else
    for (const auto& name : options.members) front::require_member(call, name);
  return request;
}

}  // namespace

Expected<RollingRestartResult> Client::rolling_restart(const RollingRestartOptions& options) const {
  const auto roll = [&](front::ClientCall& call) -> Expected<RollingRestartResult> {
    call.on_phase = options.on_phase;
    auto report = control::restart_rolling(call.cluster, rolling_request(call, options));
    if (report.code != control::Exit::done) return front::failure_of(report);
    return RollingRestartResult{std::move(report.restarted), std::move(report.leader)};
  };
  return front::call_cluster(*impl_, options.limit, roll);
}

Expected<Plan> Client::plan_rolling_restart(const RollingRestartOptions& options) const {
  return front::call_cluster(*impl_, options.limit, [&](front::ClientCall& call) {
    auto plan = control::plan_rolling(call.cluster, rolling_request(call, options));
    call.require_time();
    return Expected(std::move(plan));
  });
}

Expected<std::vector<Client::Finding>> Client::doctor(TimeLimit limit) const {
  return front::call_cluster(*impl_, limit, [](front::ClientCall& call) {
    std::vector<Finding> out;
    for (const auto& one : control::examine(call.cluster, call.picture.view))
      out.push_back(
          {one.code, static_cast<Finding::Level>(one.level), one.member, one.problem, one.fix});
    return Expected(std::move(out));
  });
}

}  // namespace spilo
