#include "control/handover/withdraw.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "control/base/member_request.hpp"
#include "model/keys.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

// Whether the leader stops its server, or has stopped it, to hand the lock over.
bool hands_over(Cluster& cluster, const ClusterView& view) {
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  if (leader == nullptr) return false;
  const auto status = status_of(cluster, *leader);
  const auto* own = status.find("spilo");  // absent on Patroni's nodes
  return own != nullptr && own->get_bool("hands_over");
}

// Whether the request in `before` can have taken effect, although it has been deleted since. A
// handover that has begun does not need the request.
bool may_have_begun(Cluster& cluster, const ClusterView& before) {
  const auto& request = before.failover;
  const auto& old_leader = request.leader.empty() ? request.led_by : request.leader;
  if (!old_leader.empty() && holder(before) != old_leader.str()) return true;
  if (before.leader && holder(before) == request.candidate.str()) return true;
  // Ask the leader before reading the store: it reports a handover only while it has the lock.
  if (hands_over(cluster, before)) return true;
  const auto now = cluster.caller().wait(cluster.read(cluster.caller().in(5s)));
  return now.has_error() || holder(now->view) != holder(before);
}

Report report_deletion(Cluster& cluster, const ClusterView& before) {
  auto& caller = cluster.caller();
  const auto& at = before.failover.scheduled_at;
  const bool due = !at || *at <= caller.clock().wall_now();
  if (due && !caller.compat() && may_have_begun(cluster, before)) {
    return {
        Exit::unknown,
        "The request was deleted, but the change of the leader may already have begun. Check with "
        "`spiloctl list` which member leads."};
  }
  return {Exit::done,
          at ? "Success: scheduled switchover deleted" : "Success: the request was deleted"};
}

}  // namespace

std::optional<Report> nothing_to_withdraw(Cluster& cluster, const ClusterView& view) {
  auto& caller = cluster.caller();
  const bool scheduled = view.failover.scheduled_at.has_value();
  if (!view.failover.requested() || (!scheduled && caller.compat())) {
    if (!caller.compat()) require_members(cluster, view);  // the name may be wrong
    return Report{Exit::done, "No pending scheduled switchover"};
  }
  if (!scheduled && hands_over(cluster, view)) {
    return Report{
        caller.refused(),
        fmt::format(
            "Failed: {} already hands over, and this can't be withdrawn any more. `spiloctl list` "
            "shows the new leader in a moment.",
            view.leader->holder.str()),
        {},
        Reason::too_late};
  }
  return std::nullopt;
}

Report withdraw_handover(Cluster& cluster, const ClusterView& view) {
  auto& caller = cluster.caller();
  const bool scheduled = view.failover.scheduled_at.has_value();
  // A node deletes only a scheduled request. Delete any other one in the store.
  std::vector<Member> members = scheduled ? view.members : std::vector<Member>();
  std::stable_partition(members.begin(), members.end(), [&](const Member& member) {
    return is_leader(member, view);
  });
  bool in_doubt = false;  // a member that did not answer may have deleted it
  for (const auto& member : members) {
    const auto answer = ask_member(cluster, member, "DELETE", "/switchover", {}, 10s);
    const bool lacks_store = answer.has_value() && answer->status == 503;
    in_doubt = in_doubt || lacks_store || (answer.has_error() && !is_certain(answer.error()));
    if (answer.has_error() || lacks_store) continue;
    if (answer->ok() || (answer->status == 404 && in_doubt)) return report_deletion(cluster, view);
    return declined(caller, "flush scheduled switchover", member, *answer);
  }
  // No member could delete the request, so delete it in the store. This fails if the request has changed
  // since it was read.
  const auto cleared = caller.wait(cluster.store().write(
      keys::failover, "{}", view.failover.version, std::nullopt, caller.in(10s)));
  if (cleared.has_error())
    throw Stop(is_certain(cleared.error()) && !in_doubt ? Exit::error : Exit::unknown,
               fmt::format("{}he request could not be deleted from {}: {}",
                           scheduled ? "No node answers, and t" : "T",
                           cluster.where(),
                           cleared.error().text()),
               cleared.error());
  return report_deletion(cluster, view);
}

}  // namespace spilo::control
