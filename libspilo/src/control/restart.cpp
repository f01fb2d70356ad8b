#include "control/restart.hpp"

#include <fmt/format.h>

#include "control/member_request.hpp"
#include "control/phase_watch.hpp"
#include "spilo/model/codec.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

Duration time_to_restart(const Caller& caller, const ClusterView& view, const RestartPlan& plan) {
  if (caller.compat()) return 24h;
  constexpr Duration to_stop = 90s;
  const auto* timeout = plan.body.find("timeout");
  const auto to_start = timeout != nullptr ? parse_duration(*timeout) : std::nullopt;
  return to_stop +
         to_start.value_or(view.config ? view.config->primary_start_timeout : Duration(300s));
}

}  // namespace

Report restart_member(Cluster& cluster,
                      const ClusterView& view,
                      const RestartPlan& plan,
                      const Member& member) {
  auto& caller = cluster.caller();
  if (plan.scheduled && plan.replaces_schedule && !member.scheduled_restart.is_null()) {
    const auto deleted = ask_member(cluster, member, "DELETE", "/restart", {}, 10s);
    if (deleted.has_error()) return unanswered("flush", member, deleted.error());
  }
  PhaseWatch watch(cluster, {member}, PhaseWatch::Shows::everything);
  const bool follows = !caller.compat() && !plan.scheduled && !plan.no_wait;
  if (follows) watch.begin();
  const TimePoint start = caller.clock().now();
  auto pending = caller.start(cluster.call(member.api_url,
                                           "POST",
                                           "/restart",
                                           json::dump(plan.body, json::Style::spaced),
                                           caller.in(time_to_restart(caller, view, plan)),
                                           member.name));
  while (!pending->done()) {
    caller.run_until([&] { return pending->done(); },
                     caller.in(plan.no_wait ? to_tell_its_name + 1s : 1s));
    if (follows) watch.report_new(1s);
    if (plan.no_wait && !pending->done()) {
      // The member answers a restart only when it is complete. So see whether it answers anything.
      const auto alive = ask_member(cluster, member, "GET", "/patroni", {}, to_tell_its_name);
      if (pending->done()) break;
      if (alive.has_error())
        return unanswered("restart", member, Error(errc::timed_out, "its daemon does not answer"));
      return {Exit::done,
              fmt::format("Requested: restart on member {}; it goes on without this program",
                          member.name.str())};
    }
  }
  const auto answer = pending->get();
  if (answer.has_error()) return unanswered("restart", member, answer.error());
  if (answer->status == 409)
    return {caller.refused(),
            fmt::format("Failed: another restart is already scheduled on member {}",
                        member.name.str())};
  if (!answer->ok()) return declined(caller, "restart", member, *answer);
  auto text = fmt::format("Success: restart {}on member {}",
                          answer->status == 202 ? "scheduled " : "",
                          member.name.str());
  if (follows) text += fmt::format("\nIt took {:.3f} s.", in_seconds(caller.clock().now() - start));
  return {Exit::done, std::move(text)};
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
