// A former leader must not lead after its data were replaced by older ones, from a backup or a
// snapshot of its disk. Another member might still have the newer log.
#include "data/parts.hpp"

namespace spilo::ha::data {
namespace {

// The end of the log with which this node last led, from memory or from the store. Zero: unknown.
LogPosition last_led(const Situation& s) {
  const auto& cluster = *s.cluster;
  const auto& seen = s.mem.led_until;
  if (cluster.term.holder != s.id.node || promotion_unrecorded(cluster)) return seen;
  // Until `history` shows this node's promotion, the position in `status` is an earlier leader's.
  // No promotion begins timeline 1, so a primary on it has written `status` itself.
  const auto& history = cluster.history;
  const bool first = cluster.term.lsn == Lsn{} || s.is_primary();
  // The name in `history` is outdated if the leader was renamed. But a primary on the last timeline
  // in `history` has written `status`, too.
  const bool on_last = s.is_primary() && s.node->timeline == cluster.timeline();
  const bool was_promoted = history && !history->empty()
                                ? history->back().new_leader == s.id.node.str() || on_last
                                : s.node->timeline == TimelineId{1} && first;
  LogPosition stored{std::max(cluster.newest_timeline(), TimelineId{1}), cluster.status.optime};
  // After a restore of the store, a new grant can name a timeline that `history` lacks. The
  // position in `status` is then from an earlier timeline, and a failover may have lost that WAL.
  if (stored.timeline > std::max(cluster.timeline(), TimelineId{1})) stored.lsn = Lsn{};
  return was_promoted && is_older(seen, stored, false) ? stored : seen;
}

// Whether this node's data must be compared with last_led().
bool age_matters(const Situation& s) {
  if (s.restored || s.mem.bootstrapped_here || s.id.plant.no_age_check) return false;
  // The key `failsafe` also lists long-absent members, but exists only in failsafe mode.
  const bool has_others =
      !s.mem.remembered.members.empty() || (s.cluster->failsafe && s.cluster->failsafe->size() > 1);
  return has_others && !s.cluster->term.follows_outside && s.standby == nullptr;
}

// True if a person has put a copy in place of the data with which this server led. The copy has all
// WAL that the agent has seen, but may lack the commits since then.
bool was_replaced_by_copy(const Situation& s) {
  const auto& node = *s.node;
  const auto& before = s.mem.led_home;
  if (!node.down() || !s.is_primary()) return false;
  return !before.empty() && !node.home.empty() && !same_data(before, node.home);
}

}  // namespace

bool may_lack_wal_of_site(const Situation& s) {
  const auto& node = *s.node;
  // After a rewind to the other site's timeline, `status` still has a position in the removed WAL.
  if (node.timeline > s.cluster->term.timeline) return false;
  if (!node.down() || node.from_backup || node.last_lsn() == Lsn{}) return false;
  return s.cluster->term.follows_outside && !s.restored && !s.mem.remembered.members.empty() &&
         node.last_lsn() < s.cluster->status.optime;
}

bool leader_may_have_missed_failover(const Situation& s) {
  if (s.standby == nullptr || s.standby->host.empty() || !s.leader_other) return false;
  const auto& node = *s.node;
  // A person may have begun a timeline that this server has never streamed from the other site or
  // from a standby leader.
  if (node.timeline > node.remembered.streamed) return false;
  // In these cases this replica's timeline is not the other site's, or an operator has given it up.
  if (!s.is_replica() || s.mem.own_history ||
      is_given_up(s, s.id.node, node.timeline, node.last_lsn()))
    return false;
  const auto* leader = s.leader_member();
  return leader == nullptr || leader->replication_state != "streaming";
}

bool restores_other_site(const Situation& s) {
  const auto& node = *s.node;
  return s.cluster->term.follows_outside && node.makes_progress && !node.streaming &&
         !node.restore_command.empty();
}

bool replays_older_data(const Situation& s) {
  const auto& node = *s.node;
  const LogPosition end{node.timeline, node.end_of_wal_files()};
  return node.replays && age_matters(s) && is_older(end, last_led(s), true);
}

std::string older_than_led(const Situation& s) {
  const auto& node = *s.node;
  if (!age_matters(s)) return {};
  // A primary that starts, hangs or refuses the agent's login does not tell its position. So it is
  // unknown yet whether its data are older.
  const bool untold = node.alive() && s.is_primary() && !s.server_answers();
  if (untold || node.replays_own_log || node.replays || node.last_lsn() == Lsn{}) return {};
  if (was_replaced_by_copy(s))
    return "this node has led with other data than those that are in its data directory now";
  const auto led = last_led(s);
  if (!is_older({node.timeline, node.last_lsn()}, led, !node.down())) return {};
  return fmt::format(
      "the data of this node end at {} of timeline {}, but it has led with WAL up to {} of "
      "timeline {}, so they come from a backup or a snapshot",
      spilo::to_text(node.last_lsn()),
      to_int(node.timeline),
      spilo::to_text(led.lsn),
      to_int(led.timeline));
}

}  // namespace spilo::ha::data
