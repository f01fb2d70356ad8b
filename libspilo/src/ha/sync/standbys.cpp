// Chooses the standbys that commits are to wait for.
#include "model/replication_defaults.hpp"
#include "model/zones.hpp"
#include "sync/sync.hpp"

namespace spilo::ha::sync {
namespace {

bool is_admitted(const Situation& s, const Member& member) {
  return may_be_synchronous(member.tags, s.config) && ZoneRule(s.config, s.id.zone).admits(member);
}

// Whether commits on this node can wait for `member` if it streams from here.
bool may_confirm(const Situation& s, const Member& member) {
  return member.name != s.id.node && member.state == "running" && is_admitted(s, member);
}

// Whether commits can wait for `member` although its server is still starting. A standby accepts no
// connections while a transaction with more than 64 subtransactions is open. In strict mode this
// transaction ends only when a standby confirms its commit.
bool may_confirm_early(const Situation& s, const Member& member) {
  const bool starts = member.state == "starting" || member.state == "restarting";
  return s.config.synchronous_mode_strict && starts && is_admitted(s, member);
}

// Whether `member` would be a new voter that `failsafe` does not list yet. Such a standby can't vote
// while the last leader is silent, so it would block the election of the others.
bool awaits_listing(const Situation& s, const Member& member) {
  if (!failsafe_is_kept(s) || member.api_url.empty() || member.imported()) return false;
  return !s.cluster->failsafe->contains(member.name) && !s.cluster->sync.names(member.name);
}

bool can_be_elected(const Standby& one) {
  return is_eligible(*one.member);
}

// The standbys of the preferred zones come first, and within each group those that can be elected.
void prefer_candidates(const Situation& s, std::vector<Standby>& standbys) {
  const ZoneRule zones(s.config, s.id.zone);
  std::ranges::stable_sort(standbys, std::ranges::greater(), [&](const Standby& one) {
    return std::pair(zones.prefers(*one.member), can_be_elected(one));
  });
}

// A member that should lead must become a voter, because a switchover needs one. Without a wish for
// a certain leader, failover_priority does not move the voters.
Preference wish_to_lead(const Situation& s, const Member& member) {
  if (s.config.preferred_sites.empty() && s.config.failback_after == Duration{}) return {};
  return preference_of(member, s.config);
}

// Returns the standbys of a server that refuses the agent's login. The agent can't list the
// server's connections. So it takes the members that report that they are streaming.
std::vector<Standby> standbys_untold(const Situation& s) {
  std::vector<Standby> out;
  for (const auto& member : s.cluster->members) {
    // A member that streams from another one can't confirm commits here.
    const bool from_us = member.tags.replicatefrom == s.id.node ||
                         server::source_of(*s.cluster, member.name, member.tags) == nullptr;
    if (may_confirm(s, member) && from_us && member.replication_state == "streaming")
      out.push_back({&member, nullptr});
  }
  prefer_candidates(s, out);
  return out;
}

// Whether this standby's position may end an incomplete record on the previous timeline. Replicas
// receive such a record from a standby leader, and stay connected during its promotion.
bool may_report_old_timeline(const Situation& s, const WalSender& sender) {
  if (s.node->history.empty()) return false;
  const auto began = s.node->history.back().switch_lsn;
  if (sender.flush_lsn <= began) return false;
  // The replay stops where such a record begins, even if the standby receives our later segments.
  // Any other standby replays the first record of our timeline without a delay.
  if (sender.replay_lsn == began) return true;
  return sender.replay_lsn < began && sender.flush_lsn <= s.cluster->term.lsn;
}

// Whether `member` reports WAL beyond the end of an earlier timeline. It connects without a rewind
// if a person has promoted this server during a pause. It counts as streaming while it receives the
// end of that timeline again, and would confirm our commits up to its own position.
bool has_diverged(const Situation& s, const Member& member, const WalSender& sender) {
  // The agent of a starting server reports a position only while the replay waits for WAL. Until
  // then the member's timeline may be outdated, which only delays the choice of this standby.
  const auto end = member.state == "running" ? member.xlog_location : sender.flush_lsn;
  return is_past_timeline_end(s.node->history, {member.timeline, end});
}

// Returns the members that stream from this node and can confirm its commits.
std::vector<Standby> confirming_standbys(const Situation& s) {
  std::vector<Standby> out;
  for (const auto& sender : s.node->wal_senders) {
    const auto member = std::ranges::find_if(s.cluster->members, [&](const Member& one) {
      return one.name != s.id.node && data::same_name(one.name, sender.application_name);
    });
    if (member == s.cluster->members.end()) continue;
    if (!may_confirm(s, *member) && !may_confirm_early(s, *member)) continue;
    if (sender.state != "streaming" || s.node->confirmed_by(sender) == Lsn{}) continue;
    if (sender.sync_state == "async" && may_report_old_timeline(s, sender)) continue;
    if (sender.sync_state == "async" && has_diverged(s, *member, sender)) continue;
    // Without quorum commit, PostgreSQL waits for the first connection with this name, even if it
    // is dead. So use the member's slowest connection.
    const auto twin = std::ranges::find(out, &*member, &Standby::member);
    if (twin == out.end() || s.config.quorum_mode)
      out.push_back({&*member, &sender});
    else if (s.node->confirmed_by(sender) < s.node->confirmed_by(*twin->sender))
      twin->sender = &sender;
  }
  // A standby that is ahead of this primary confirms commits without a copy, in strict mode too.
  for (const auto& sender : s.node->wal_senders)
    if (sender.ahead)
      std::erase_if(out, [&](const Standby& one) {
        return data::same_name(one.member->name, sender.application_name);
      });
  std::erase_if(out,
                [&](const Standby& one) { return s.mem.other_wal.contains(one.member->name); });
  return out;
}

}  // namespace

bool confirms_itself(const Situation& s, const Member& member) {
  // Patroni's nodes have no `home`. An agent that can't query its server reports no position.
  const bool disconnected = !member.home.empty() && member.xlog_location != Lsn{} &&
                            member.state == "running" && member.replication_state != "streaming";
  return !shares_name(s, member.name) && (!disconnected || s.cluster->sync.names(member.name));
}

std::vector<Standby> standbys_of(const Situation& s) {
  if (!s.node->problem.empty()) return standbys_untold(s);
  auto out = confirming_standbys(s);
  const auto keep = [&](auto good) {
    if (std::ranges::any_of(out, good))
      std::erase_if(out, [&](const Standby& one) { return !good(one); });
  };
  const auto is_certain = [&](const Standby& one) { return confirms_itself(s, *one.member); };
  keep(is_certain);
  // Without strict mode, leave out a standby if another server might confirm commits under its
  // name. In strict mode, a copy of a commit on an unknown server is better than none.
  if (!s.config.synchronous_mode_strict)
    std::erase_if(out, [&](const Standby& one) { return !is_certain(one); });
  keep([&](const Standby& one) { return !is_silent(s, *one.sender); });
  keep([&](const Standby& one) { return may_confirm(s, *one.member); });
  // If only the network between this node and its last standby fails, the standby's member key does
  // not expire. Treat such a standby like a lost machine.
  if (!s.config.synchronous_mode_strict)
    std::erase_if(out, [&](const Standby& one) { return silence(s, *one.sender) >= s.t.ttl; });
  if (const auto most = s.config.maximum_lag_on_syncnode; most > 0) {
    Lsn best{};
    for (const auto& one : out) best = std::max(best, s.node->confirmed_by(*one.sender));
    if (out.size() == 1) best = s.node->flushed;
    std::erase_if(out, [&](const Standby& one) {
      return to_int(s.node->confirmed_by(*one.sender)) + static_cast<std::uint64_t>(most) <
             to_int(best);
    });
  }
  // This filter is the last one, so that it never removes the only usable standby.
  keep([&](const Standby& one) { return !awaits_listing(s, *one.member); });
  // Standbys in the state "sync" come before those in "quorum" or "async", so that commits go on
  // waiting for the same standbys.
  const auto rank = [&](const Standby& one) {
    return std::tuple(one.member->tags.sync_priority,
                      -std::ssize(one.member->unfit),  // only a voter is elected
                      wish_to_lead(s, *one.member),
                      std::string_view(one.sender->sync_state),
                      s.node->confirmed_by(*one.sender));
  };
  std::ranges::stable_sort(out, std::ranges::greater(), rank);
  prefer_candidates(s, out);
  return out;
}

SyncNames wanted_names(const Situation& s, const std::vector<Standby>& standbys) {
  const auto most = static_cast<std::size_t>(std::max(s.config.synchronous_node_count, 1));
  const ZoneRule zones(s.config, s.id.zone);
  SyncNames out;
  for (const auto& one : standbys) {
    const bool enough = out.names.size() >= most;
    if (!enough || (s.config.quorum_mode && can_be_elected(one) && zones.prefers(*one.member)))
      out.names.insert(one.member->name);
  }
  if (out.names.empty()) return out;
  out.any = s.config.quorum_mode;
  out.count = out.any ? std::min(static_cast<int>(most), data::count_of(out.names))
                      : data::count_of(out.names);
  return out;
}

}  // namespace spilo::ha::sync
