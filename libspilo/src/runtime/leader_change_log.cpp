#include "leader_change_log.hpp"

#include <fmt/format.h>

#include <utility>

#include "ha/writers/silence.hpp"

namespace spilo {
namespace {

bool is_request_due(const ha::Facts& facts) {
  const auto& request = facts.cluster->failover;
  return request.requested() && request.scheduled_at.value_or(facts.wall) <= facts.wall;
}

std::string cause_of_change(const ha::Facts& facts, const ha::Memory& memory) {
  const auto& view = *facts.cluster;
  if (is_request_due(facts))
    return view.failover.leader.empty() ? "a failover was requested" : "a switchover was requested";
  if (!view.term.has_grant()) return "the old leader's lock is gone";  // as after a Patroni node
  if (view.term.released) return "the old leader released the lock";
  const auto fault = ha::writers::fault_of_last_leader(facts, memory);
  if (!fault) return "the old leader's lock expired or was revoked";
  return fmt::format("the old leader has failed: {}", ha::writers::to_text(*fault));
}

// A standby leader serves as soon as it has the lock.
bool serves_as_leader(const ha::Facts& facts) {
  return facts.cluster->term.follows_outside || (facts.node && facts.node->accepts_writes());
}

}  // namespace

std::optional<std::string> LeaderChangeLog::follow(const NodeName& self,
                                                   const ha::Facts& facts,
                                                   const ha::Memory& memory) {
  if (!facts.cluster) return std::nullopt;
  const auto& view = *facts.cluster;

  if (!view.leader) {
    if (!view.term.holder.empty() && view.term.holder != self) from_ = view.term.holder;
    if (!change_) change_ = Change{{}, "this node found the lock free", facts.now};
    change_->cause = cause_of_change(facts, memory);
    return std::nullopt;
  }

  if (view.leader->holder != self) {
    if (from_ != view.leader->holder || !is_request_due(facts)) change_.reset();
    from_ = view.leader->holder;
    if (!change_ && is_request_due(facts))
      change_ = Change{cause_of_change(facts, memory), "the request", facts.now};
    return std::nullopt;
  }

  if (!serves_as_leader(facts)) return std::nullopt;
  const auto from = std::exchange(from_, NodeName());
  const auto change = std::exchange(change_, std::nullopt);
  if (from.empty() || !change) return std::nullopt;
  last_ = {facts.wall, from, change->cause};
  return fmt::format(
      "the leader has changed from {} to {}, {:.3f} s after {}; cause: {} (token {})",
      from.str(),
      self.str(),
      in_seconds(facts.now - change->began),
      change->beginning,
      change->cause,
      view.leader->version.era);
}

}  // namespace spilo
