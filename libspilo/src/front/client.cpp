// The calls of spilo::Client that change the leader, the configuration or the version.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include "client_call.hpp"
#include "control/administer/maintenance.hpp"
#include "control/administer/major_upgrade.hpp"
#include "control/administer/patch_config.hpp"
#include "control/administer/refused_settings.hpp"
#include "control/handover/fit_candidate.hpp"
#include "control/handover/handover_checks.hpp"
#include "control/handover/lost_commits.hpp"
#include "control/handover/withdraw.hpp"
#include "control/plan/planner.hpp"
#include "model/codec.hpp"
#include "model/zones.hpp"

namespace spilo {

using front::call_cluster;
using front::ClientCall;

namespace {

// The time after its limit in which a handover looks for its request, and withdraws it if needed.
constexpr Duration to_settle_a_handover = std::chrono::seconds(5);

control::HandoverRequest checked_request(ClientCall& call,
                                         bool switchover,
                                         const std::string& candidate,
                                         const std::string& zone = {}) {
  const auto& view = call.picture.view;
  if (!zone.empty() && (!switchover || !candidate.empty()))
    throw control::Stop(control::Exit::usage,
                        "`site` applies only to a switchover without a candidate");
  control::require_no_upgrade(view);
  if (!switchover || !candidate.empty()) require_member(call, candidate);
  if (switchover) control::require_leader(call.cluster, view);
  control::HandoverRequest request{
      .switchover = switchover, .leader = control::holder(view), .candidate = candidate};
  if (candidate.empty()) control::examine_candidates(call.cluster, view, zone, request);
  control::check_candidate(call.cluster, view, request);
  return request;
}

control::HandoverRequest request_of(ClientCall& call,
                                    bool switchover,
                                    const std::string& candidate,
                                    const HandoverOptions& options) {
  if (!options.leader.empty())
    control::require_leader_is(call.cluster, call.picture.view, options.leader);
  auto request = checked_request(call, switchover, candidate, options.site);
  request.no_terminate = switchover && options.no_terminate;
  request.terminate = switchover && options.terminate;
  return request;
}

control::HandoverReport send_handover(ClientCall& call, control::HandoverRequest request) {
  request.limit = call.deadline - call.clock().now();
  call.require_time();
  call.end_at(call.deadline + to_settle_a_handover);
  return control::hand_over(call.cluster, call.picture, request);
}

Expected<std::string> change_leader(ClientCall& call,
                                    bool switchover,
                                    const std::string& candidate,
                                    const HandoverOptions& options) {
  const auto& view = call.picture.view;
  const auto request = request_of(call, switchover, candidate, options);
  if (!switchover && !options.accept_loss)
    if (const auto lost =
            control::commits_lost_by_failover(call.cluster, view, NodeName(candidate));
        !lost.empty())
      return Failure{Code::conflict,
                     lost + ". To fail over all the same, set accept_loss.",
                     Reason::data_loss};

  call.on_phase = options.on_phase;
  const auto report = send_handover(call, request);
  if (report.code != control::Exit::done) return front::failure_of(report);
  if (!report.leader.empty()) return report.leader;
  return Failure{Code::ambiguous,
                 report.text + ", but the store can't be read, so the promotion is not confirmed",
                 Reason::store_unavailable};
}

Expected<Plan> plan_handover(ClientCall& call,
                             bool switchover,
                             const std::string& candidate,
                             const HandoverOptions& options) {
  control::Planner planner(call.cluster, call.picture.view, control::patience_of(false, true, {}));
  planner.hand_over(request_of(call, switchover, candidate, options));
  call.require_time();
  return std::move(planner.plan);
}

Expected<void> change_pause(ClientCall& call, bool wanted) {
  if (control::is_paused(call.cluster, call.picture) != wanted)
    if (const auto refusal = control::write_pause(call.cluster, call.picture, wanted))
      return front::failure_of(*refusal);
  const auto behind = control::wait_for_members(call.cluster, call.picture.view, wanted);
  if (behind.empty()) return {};
  return Failure{Code::ambiguous,
                 fmt::format("the cluster is {}, but these members have not confirmed it: {}",
                             wanted ? "paused" : "resumed",
                             fmt::join(behind, ", ")),
                 Reason::unconfirmed};
}

std::vector<std::string> warnings_for(ClientCall& call,
                                      const json::Value& before,
                                      const json::Value& after,
                                      control::RefusedSettings& refused) {
  auto out = control::warnings_of_change(before, after);
  if (const auto config = parse_dynamic_config(after))
    out.push_back(vacant_zones(*config, call.picture.view));
  for (auto& one : control::overridden_changes(call.cluster, call.picture.view, before, after))
    out.push_back(std::move(one));
  out.append_range(refused.warnings());
  std::erase(out, std::string());
  return out;
}

Expected<std::vector<std::string>> change_config(ClientCall& call, const json::Value& patch) {
  const auto& before = control::require_config(call.cluster, call.picture);
  control::require_room(call.cluster, patch);  // merging many keys is slow
  json::Value after = before;
  json::merge_patch(after, patch);
  control::require_room(call.cluster, after);
  control::require_valid(before, after);
  control::RefusedSettings refused(call.cluster, call.picture.view, before, after);
  const auto refusal = control::patch_config(call.cluster, call.picture, patch);
  if (!refusal) return warnings_for(call, before, after, refused);
  return front::failure_of(
      control::refusal_of(control::exit_of_refusal(call, *refusal),
                          "a member has not accepted the change: " + control::brief(*refusal),
                          *refusal));
}

Expected<UpgradeResult> change_version(ClientCall& call,
                                       int to,
                                       bool only_check,
                                       const UpgradeOptions& options = {}) {
  control::MajorUpgrade upgrade(call.cluster, to);
  upgrade.patience = front::patience_of(options.work);
  upgrade.keep(options.keep);
  auto report = upgrade.run(call.picture.view, only_check);
  const auto& record = report.record;
  if (report.code == control::Exit::done)
    return UpgradeResult{control::notes_of(record),
                         control::replicas_of(record, true),
                         control::replicas_of(record, false),
                         control::outage_of(record)};
  for (const auto& problem : control::problems_of(record)) report.text += "\n" + problem;
  return front::failure_of(report);
}

}  // namespace

Expected<Client::Risks> Client::risks(const std::string& candidate, TimeLimit limit) const {
  return call_cluster(*impl_, limit, [&](ClientCall& call) -> Expected<Risks> {
    auto losses = control::losses_of(
        call.cluster, call.picture.view, checked_request(call, false, candidate));
    call.require_time();
    return Risks{std::move(losses.commits), std::move(losses.slots)};
  });
}

Expected<std::string> Client::switchover(const std::string& candidate,
                                         const HandoverOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return change_leader(call, true, candidate, options);
  });
}

Expected<std::string> Client::failover(const std::string& candidate,
                                       const HandoverOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return change_leader(call, false, candidate, options);
  });
}

Expected<Plan> Client::plan_switchover(const std::string& candidate,
                                       const HandoverOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return plan_handover(call, true, candidate, options);
  });
}

Expected<Plan> Client::plan_failover(const std::string& candidate,
                                     const HandoverOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    return plan_handover(call, false, candidate, options);
  });
}

Expected<void> Client::schedule_switchover(Time at,
                                           const std::string& candidate,
                                           const HandoverOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    auto request = request_of(call, true, candidate, options);
    request.at = std::chrono::ceil<WallTime::duration>(at);
    control::check_time(call, call.picture.view, *request.at, codec::dump_wall_time(*request.at));
    return front::outcome_of(send_handover(call, request));
  });
}

Expected<void> Client::flush_switchover(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) {
    const auto end = control::nothing_to_withdraw(call.cluster, call.picture.view);
    return front::outcome_of(end ? *end
                                 : control::withdraw_handover(call.cluster, call.picture.view));
  });
}

Expected<void> Client::pause(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) { return change_pause(call, true); });
}

Expected<void> Client::resume(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) { return change_pause(call, false); });
}

Expected<std::string> Client::config(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) {
    return Expected(json::dump(control::require_config(call.cluster, call.picture)));
  });
}

Expected<std::vector<std::string>> Client::patch_config(const std::string& patch,
                                                        TimeLimit limit) const {
  const auto parsed = json::parse(patch);
  if (parsed.has_error() || !parsed->is_object())
    return Failure{Code::invalid_argument, R"(a patch must be a JSON object, such as {"ttl": 20})"};
  return call_cluster(
      *impl_, limit, [&](ClientCall& call) { return change_config(call, *parsed); });
}

Expected<std::vector<std::string>> Client::replace_config(const std::string& config,
                                                          TimeLimit limit) const {
  const auto after = json::parse(config);
  if (after.has_error() || !after->is_object())
    return Failure{Code::invalid_argument,
                   R"(a configuration must be a JSON object, such as {"ttl": 20})"};

  return call_cluster(*impl_, limit, [&](ClientCall& call) {
    const auto nothing = json::Value::object();
    control::require_room(call.cluster, *after);
    control::require_valid(nothing, *after);
    const auto& old = call.picture.view.config;
    const auto& before = old ? old->document : nothing;
    control::RefusedSettings refused(call.cluster, call.picture.view, before, *after);
    control::replace_config(call.cluster, call.picture, *after);
    return Expected(warnings_for(call, before, *after, refused));
  });
}

Expected<std::vector<std::string>> Client::check_upgrade(int to, TimeLimit limit) const {
  auto checked =
      call_cluster(*impl_, limit, [&](ClientCall& call) { return change_version(call, to, true); });
  if (!checked) return checked.error();
  return std::move(checked->notes);
}

Expected<UpgradeResult> Client::upgrade(int to, const UpgradeOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    call.on_phase = options.on_phase;
    return change_version(call, to, false, options);
  });
}

Expected<void> Client::abort_upgrade(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) {
    return front::outcome_of(control::abort_upgrade(call.cluster, call.picture.view));
  });
}

Expected<void> Client::rollback_upgrade(const RollbackOptions& options) const {
  return call_cluster(*impl_, options.limit, [&](ClientCall& call) {
    call.on_phase = options.on_phase;
    call.cluster.store();  // throws Stop without a store
    const auto& view = call.picture.view;
    if (const auto loss = control::loss_of_rollback(view); !loss.empty() && !options.accept_loss)
      throw control::Stop(
          control::Exit::refused, Reason::data_loss, loss + " To agree, set accept_loss.");
    control::MajorUpgrade order(call.cluster, upgrade::parse_record(view.upgrade).to);
    return front::outcome_of(order.roll_back(view));
  });
}

Expected<void> Client::finalize_upgrade(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) {
    return front::outcome_of(control::finalize_upgrade(call.cluster));
  });
}

}  // namespace spilo
