// The blocking calls of spilo::Client. Each call runs the code of spiloctl with an event loop and
// connections of its own, so calls share nothing that can change.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <stdexcept>
#include <type_traits>

#include "client_impl.hpp"
#include "control/handover_checks.hpp"
#include "control/lost_commits.hpp"
#include "control/maintenance.hpp"
#include "control/major_upgrade.hpp"
#include "control/patch_config.hpp"
#include "control/restart.hpp"
#include "worker.hpp"

namespace spilo {
namespace {

// The time after its limit in which a handover looks for its request, and withdraws it if needed.
constexpr Duration to_settle_a_handover = std::chrono::seconds(5);

// One call, with the cluster as it was at the beginning of the call.
class ClientCall final : public control::Caller {
 public:
  ClientCall(const control::Settings& settings, TimeLimit limit)
      : Caller(false), deadline(in(front::span_of(limit))), cluster(*this, settings, {}) {
    end_at(deadline);
    picture = cluster.require(wait(cluster.read(deadline)));
  }

  // A check that had no time to ask the members proves nothing, so call this after the checks.
  void require_time() const {
    if (clock().now() >= deadline)
      throw control::Stop(control::Exit::error,
                          "the time limit has passed before the members could be asked; nothing "
                          "was changed",
                          Error(errc::timed_out));
  }

  void say(std::string_view) override {}
  void announce(std::string_view) override {}
  void note(std::string_view) override {}
  void phase(const control::Decision& decision, WallTime start) override {
    if (!on_phase) return;
    on_phase(
        {decision.node, std::string(decision.phase()), decision.sentence, decision.time - start});
  }

  const TimePoint deadline;
  control::Cluster cluster;
  control::Picture picture;
  Client::State state;
  std::function<void(const HandoverPhase&)> on_phase;
};

// `settings` is a copy, so the client can be destroyed while the call runs.
template <class Work>
std::invoke_result_t<Work, ClientCall&> call_cluster(control::Settings settings,
                                                     TimeLimit limit,
                                                     Work work) try {
  std::optional<ClientCall> call;
  try {
    call.emplace(settings, limit);
  } catch (const std::runtime_error& error) {
    return front::no_resources(error);
  }
  auto state = front::state_of(call->picture.view, settings.store.scope, call->cluster.where());
  if (!state) return state.error();
  call->state = std::move(*state);
  return work(*call);
} catch (const control::Stop& stop) {
  return front::failure_of(stop);
}

const Member& require_member(const ClientCall& call, const std::string& name) {
  if (const auto* member = call.picture.view.member(NodeName(name))) return *member;
  throw control::Stop(control::Exit::error,
                      fmt::format("cluster {} has no member '{}'; its members are: {}",
                                  call.cluster.name(),
                                  name,
                                  control::names_of(call.picture.view.members)),
                      Error(errc::not_found));
}

control::HandoverRequest checked_request(ClientCall& call,
                                         bool switchover,
                                         const std::string& candidate) {
  const auto& view = call.picture.view;
  control::require_no_upgrade(view);
  if (!switchover || !candidate.empty()) require_member(call, candidate);
  if (switchover) control::require_leader(call.cluster, view);
  control::HandoverRequest request{
      .switchover = switchover, .leader = control::holder(view), .candidate = candidate};
  control::check_candidate(call.cluster, view, request);
  return request;
}

Expected<std::string> change_leader(ClientCall& call,
                                    bool switchover,
                                    const std::string& candidate,
                                    const HandoverOptions& options) {
  const auto& view = call.picture.view;
  if (!options.leader.empty()) control::require_leader_is(call.cluster, view, options.leader);
  auto request = checked_request(call, switchover, candidate);
  if (!switchover && !options.accept_loss)
    if (const auto lost =
            control::commits_lost_by_failover(call.cluster, view, NodeName(candidate));
        !lost.empty())
      return Failure{Code::conflict, lost + ". To fail over all the same, set accept_loss."};
  request.limit = call.deadline - call.clock().now();
  call.require_time();
  call.end_at(call.deadline + to_settle_a_handover);
  call.on_phase = options.on_phase;
  const auto report = control::hand_over(call.cluster, call.picture, request);
  if (report.code != control::Exit::done) return front::failure_of(report);
  if (!report.leader.empty()) return report.leader;
  return Failure{Code::ambiguous,
                 report.text + ", but the store can't be read, so the promotion is not confirmed"};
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
                             fmt::join(behind, ", "))};
}

Expected<std::vector<std::string>> change_config(ClientCall& call, const json::Value& patch) {
  const auto& before = control::require_config(call.cluster, call.picture);
  control::require_room(call.cluster, patch);  // merging many keys is slow
  json::Value after = before;
  json::merge_patch(after, patch);
  control::require_room(call.cluster, after);
  control::require_valid(before, after);
  const auto refusal = control::patch_config(call.cluster, call.picture, patch);
  if (!refusal) return control::warnings_of_change(before, after);
  return front::failure_of(
      control::refusal_of(control::exit_of_refusal(call, *refusal),
                          "a member has not accepted the change: " + control::brief(*refusal),
                          *refusal));
}

Expected<UpgradeResult> change_version(ClientCall& call, int to, bool only_check) {
  auto report = control::MajorUpgrade(call.cluster, to).run(call.picture.view, only_check);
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

Expected<Client::State> Client::state(TimeLimit limit) const {
  return call_cluster(
      impl_->settings, limit, [](ClientCall& call) { return Expected(std::move(call.state)); });
}

Expected<std::vector<Client::Member>> Client::members(TimeLimit limit) const {
  auto now = state(limit);
  if (!now) return now.error();
  return std::move(now->members);
}

Expected<Client::Member> Client::leader(TimeLimit limit) const {
  const auto now = state(limit);
  if (!now) return now.error();
  const auto found = std::ranges::find(now->members, now->leader, &Member::name);
  if (found != now->members.end()) return *found;
  return Failure{Code::not_found, "no member leads; `spiloctl why` shows the reason"};
}

Expected<Client::Risks> Client::risks(const std::string& candidate, TimeLimit limit) const {
  return call_cluster(impl_->settings, limit, [&](ClientCall& call) -> Expected<Risks> {
    auto losses = control::losses_of(
        call.cluster, call.picture.view, checked_request(call, false, candidate));
    call.require_time();
    return Risks{std::move(losses.commits), std::move(losses.slots)};
  });
}

Expected<std::string> Client::switchover(const std::string& candidate,
                                         const HandoverOptions& options) const {
  return call_cluster(impl_->settings, options.limit, [&](ClientCall& call) {
    return change_leader(call, true, candidate, options);
  });
}

Expected<std::string> Client::failover(const std::string& candidate,
                                       const HandoverOptions& options) const {
  return call_cluster(impl_->settings, options.limit, [&](ClientCall& call) {
    return change_leader(call, false, candidate, options);
  });
}

Expected<void> Client::restart(const std::string& member, TimeLimit limit) const {
  return call_cluster(impl_->settings, limit, [&](ClientCall& call) -> Expected<void> {
    const auto report = control::restart_member(
        call.cluster, call.picture.view, control::RestartPlan(), require_member(call, member));
    if (report.code != control::Exit::done) return front::failure_of(report);
    return {};
  });
}

Expected<void> Client::pause(TimeLimit limit) const {
  return call_cluster(
      impl_->settings, limit, [](ClientCall& call) { return change_pause(call, true); });
}

Expected<void> Client::resume(TimeLimit limit) const {
  return call_cluster(
      impl_->settings, limit, [](ClientCall& call) { return change_pause(call, false); });
}

Expected<std::string> Client::config(TimeLimit limit) const {
  return call_cluster(impl_->settings, limit, [](ClientCall& call) {
    return Expected(json::dump(control::require_config(call.cluster, call.picture)));
  });
}

Expected<std::vector<std::string>> Client::patch_config(const std::string& patch,
                                                        TimeLimit limit) const {
  const auto parsed = json::parse(patch);
  if (parsed.has_error() || !parsed->is_object())
    return Failure{Code::invalid_argument, R"(a patch must be a JSON object, such as {"ttl": 20})"};
  return call_cluster(
      impl_->settings, limit, [&](ClientCall& call) { return change_config(call, *parsed); });
}

Expected<std::vector<std::string>> Client::check_upgrade(int to, TimeLimit limit) const {
  auto checked = call_cluster(
      impl_->settings, limit, [&](ClientCall& call) { return change_version(call, to, true); });
  if (!checked) return checked.error();
  return std::move(checked->notes);
}

Expected<UpgradeResult> Client::upgrade(int to, const UpgradeOptions& options) const {
  return call_cluster(impl_->settings, options.limit, [&](ClientCall& call) {
    call.on_phase = options.on_phase;
    return change_version(call, to, false);
  });
}

Expected<void> Client::abort_upgrade(TimeLimit limit) const {
  return call_cluster(impl_->settings, limit, [](ClientCall& call) -> Expected<void> {
    const auto report = control::abort_upgrade(call.cluster, call.picture.view);
    if (report.code != control::Exit::done) return front::failure_of(report);
    return {};
  });
}

}  // namespace spilo
