// A former leader must not lead after its data were replaced by older ones, from a backup or a
// snapshot of its disk. Another member might still have the newer log.
#include "plan.hpp"

namespace spilo::ha {
namespace {

// The end of the log with which this node last led, from memory or from the store. Zero: unknown.
LogPosition last_led(const Plan& plan) {
  const auto& cluster = *plan.cluster;
  const auto& seen = plan.mem.led_until;
  if (cluster.term.holder != plan.id.node) return seen;
  // Until `history` shows this node's promotion, the position in `status` is an earlier leader's.
  // No promotion begins timeline 1, so a primary on it has written `status` itself.
  const auto& history = cluster.history;
  const bool first = cluster.term.lsn == Lsn{} || plan.is_primary();
  // The name in `history` is outdated if the leader was renamed. But a primary on the last timeline
  // in `history` has written `status`, too.
  const bool on_last = plan.is_primary() && plan.node->timeline == cluster.timeline();
  const bool was_promoted = history && !history->empty()
                                ? history->back().new_leader == plan.id.node.str() || on_last
                                : plan.node->timeline == TimelineId{1} && first;
  LogPosition stored{std::max(cluster.newest_timeline(), TimelineId{1}), cluster.status.optime};
  // In failsafe mode this node has told its position only to the members. A stopped primary is
  // started without an election, so has_its_commits() does not check that position.
  std::map<NodeName, Lsn> told;
  plan.mem.unrecorded.raise(told, cluster.term.number);
  if (plan.node->down()) stored.lsn = std::max(stored.lsn, told[plan.id.node]);
  // After a restore of the store, a new grant can name a timeline that `history` lacks. The
  // position in `status` is then from an earlier timeline, and a failover may have lost that WAL.
  if (stored.timeline > std::max(cluster.timeline(), TimelineId{1})) stored.lsn = Lsn{};
  return was_promoted && is_older(seen, stored, false) ? stored : seen;
}

// Whether this node's data must be compared with last_led().
bool age_matters(const Plan& plan) {
  if (plan.restored || plan.mem.bootstrapped_here || plan.id.plant.no_age_check) return false;
  // The key `failsafe` also lists long-absent members, but exists only in failsafe mode.
  const bool has_others = !plan.mem.remembered.members.empty() ||
                          (plan.cluster->failsafe && plan.cluster->failsafe->size() > 1);
  return has_others && !plan.cluster->term.follows_outside && plan.standby == nullptr;
}

// True if the present data are from a time when this node was a replica. Their timeline is then
// older than the one on which this node has led. A demoted site may have discarded that timeline.
bool was_set_back_to_replica(const Plan& plan) {
  return plan.is_replica() && plan.outside == nullptr && !plan.cluster->term.follows_outside &&
         plan.node->timeline < plan.mem.led_until.timeline;
}

// True if a person has put a copy in place of the data with which this server led. The copy has all
// WAL that the agent has seen, but may lack the commits since then.
bool was_replaced_by_copy(const Plan& plan) {
  const auto& node = *plan.node;
  const auto& before = plan.mem.led_home;
  if (!node.down() || !plan.is_primary()) return false;
  return !before.empty() && !node.home.empty() && !same_data(before, node.home);
}

// Returns a member that has more WAL than this leader of a standby cluster, which is to be
// promoted. The leader keeps the lock during `reinit`, and its new copy can be an old backup. A
// former standby leader can also return with WAL that the present one never got.
const Member* ahead_of_standby_leader(const Plan& plan) {
  const auto& node = *plan.node;
  if (plan.standby != nullptr || !plan.cluster->term.follows_outside) return nullptr;
  if (!plan.is_replica() || !node.running() || node.last_lsn() == Lsn{}) return nullptr;
  // While our position advances, a member's key can be newer than our observation. Otherwise every
  // record that the member has replayed counts. Its received WAL can end inside a record.
  const bool at_end = !node.streaming && !node.replays_own_log;
  const auto has_more = [&](const Member& member) {
    if (!member.own_history.empty() || member.branched_early) return false;
    if (member.timeline < node.timeline || plan.lacks_kept_commits(member.name, member.timeline) ||
        plan.is_given_up(member.name, member.timeline, member.xlog_location))
      return false;
    // A restored store may have forgotten a promotion of this site. This leader can then have a
    // higher position from the other site, and still lack the commits on the member's timeline.
    if (member.timeline > node.timeline && !plan.cluster->term.own_history) return true;
    return node.end_of_wal_files() < plan.within_lag_of(member.xlog_location) ||
           (at_end && node.last_lsn() < member.replay_lsn);
  };
  for (const auto& member : plan.cluster->members)
    if (member.name != plan.id.node && member.state == "running" && !member.tags.nofailover &&
        has_more(member))
      return &member;
  return nullptr;
}

// Like give_lock_up(), but this node's data may still win the election.
bool leave_lock_to_election(Plan& plan, const std::string& why) {
  give_lock_up(plan, why);
  plan.mem.older_data.clear();
  return true;
}

}  // namespace

bool is_older(const LogPosition& end, const LogPosition& led, bool recovered) noexcept {
  // The log of a crashed server can end with an incomplete record, which recovery removes. So after
  // a crash a log that is up to 1 MB shorter does not count as older.
  const std::uint64_t part_of_record = recovered ? 1024 * 1024 : 0;
  return end.timeline < led.timeline ||
         (end.timeline == led.timeline && to_int(end.lsn) + part_of_record < to_int(led.lsn));
}

bool may_lack_wal_of_site(const Plan& plan) {
  const auto& node = *plan.node;
  // After a rewind to the other site's timeline, `status` still has a position in the removed WAL.
  if (node.timeline > plan.cluster->term.timeline) return false;
  if (!node.down() || node.from_backup || node.last_lsn() == Lsn{}) return false;
  return plan.cluster->term.follows_outside && !plan.restored &&
         !plan.mem.remembered.members.empty() && node.last_lsn() < plan.cluster->status.optime;
}

bool leader_may_have_missed_failover(const Plan& plan) {
  if (plan.standby == nullptr || plan.standby->host.empty() || !plan.leader_other) return false;
  const auto& node = *plan.node;
  // A person may have begun a timeline that this server has never streamed from the other site or
  // from a standby leader.
  if (node.timeline > node.remembered.streamed) return false;
  // In these cases this replica's timeline is not the other site's, or an operator has given it up.
  if (!plan.is_replica() || plan.mem.own_history ||
      plan.is_given_up(plan.id.node, node.timeline, node.last_lsn()))
    return false;
  const auto* leader = plan.leader_member();
  return leader == nullptr || leader->replication_state != "streaming";
}

bool restores_other_site(const Plan& plan) {
  const auto& node = *plan.node;
  return plan.cluster->term.follows_outside && node.makes_progress && !node.streaming &&
         !node.restore_command.empty();
}

bool replays_older_data(const Plan& plan) {
  const auto& node = *plan.node;
  const LogPosition end{node.timeline, node.end_of_wal_files()};
  return node.replays && age_matters(plan) && is_older(end, last_led(plan), true);
}

std::string older_than_led(const Plan& plan) {
  const auto& node = *plan.node;
  if (!age_matters(plan)) return {};
  // A primary that starts, hangs or refuses the agent's login does not tell its position. So it is
  // unknown yet whether its data are older.
  const bool untold = node.alive() && plan.is_primary() && !plan.server_answers();
  if (untold || node.replays_own_log || node.replays || node.last_lsn() == Lsn{}) return {};
  if (was_replaced_by_copy(plan))
    return "this node has led with other data than those that are in its data directory now";
  const auto led = last_led(plan);
  if (!is_older({node.timeline, node.last_lsn()}, led, !node.down())) return {};
  return fmt::format(
      "the data of this node end at {} of timeline {}, but it has led with WAL up to {} of "
      "timeline {}, so they come from a backup or a snapshot",
      spilo::to_text(node.last_lsn()),
      to_int(node.timeline),
      spilo::to_text(led.lsn),
      to_int(led.timeline));
}

// With archive_mode, an orderly stop begins a new WAL segment. The log then ends up to 16 MB later,
// and older data would no longer look older.
void stop_or_kill(Plan& plan, std::string why, bool older) {
  // The orderly stop of a server that does not answer may never end, and the replicas wait for it.
  const bool silent = !plan.node->running() && !plan.task_running(TaskKind::stop);
  // `status` lacks the WAL since the last heartbeat. So it does not prove that a server which was
  // started without the agent has the newest data.
  const bool behind =
      plan.cluster != nullptr && plan.node->last_lsn() < plan.cluster->status.optime;
  if (older || silent || plan.node->never_led || behind)
    plan.kill(std::move(why));
  else
    plan.start(Task{.kind = TaskKind::stop, .reason = std::move(why)});
}

bool give_lock_up(Plan& plan, const std::string& why) {
  if (!plan.f.guard_ready) return plan.say("waiting for the guard: {}", plan.f.guard_problem);
  plan.mem.older_data = why;
  if (plan.lock_view_current())
    plan.emit_once(InFlight::release, ReleaseLock{.held = *plan.cluster->leader});
  return plan.say("giving the lock away: {}", why);
}

// This rule does nothing during a pause, because an operator may replace the data on purpose.
bool older_data(Plan& plan) {
  const auto& node = *plan.node;
  auto& given_up_at = plan.mem.behind_member_since;
  if (plan.standby != nullptr) given_up_at = TimePoint{};
  if (!plan.lock_mine && given_up_at == TimePoint::max()) given_up_at = plan.now;
  if (!plan.lock_mine || plan.paused || plan.f.task) return false;
  // An operator can choose these data: see waits_with_backup().
  if (node.down() && node.from_backup)
    return leave_lock_to_election(plan, "the data of this node are from a backup");
  // With older data, this leader would follow the external server, and the members with this site's
  // own commits would be rewound. A former primary would also start as a primary after
  // `promote-cluster`. The election compares the positions: see race_behind().
  const bool risks_commits = plan.cluster->term.own_history || plan.is_primary();
  if (risks_commits && plan.lock_is_old() && !plan.busy(InFlight::acquire) &&
      may_lack_wal_of_site(plan))
    return leave_lock_to_election(plan,
                                  "the data of this node may lack WAL that other members have");
  if (const auto* member = ahead_of_standby_leader(plan)) {
    const auto& named = plan.request.candidate;
    if (node.replays_own_log && named == plan.id.node) return false;
    if (node.replays_own_log && named.empty())
      return plan.say(
          "not promoting yet: this server still replays its own WAL, and {0} may have more. "
          "If the replay is held up: `spiloctl failover --candidate {0}`",
          member->name.str());
    // The rest of the archive may have more WAL than that member. The rule `promote` waits.
    if (named.empty() && restores_other_site(plan)) return false;
    // That member may be unable to lead. So it gets only a limited time after the lock is free.
    if (given_up_at == TimePoint{}) given_up_at = TimePoint::max();
    if (given_up_at > plan.now - plan.t.retry_timeout) {
      if (given_up_at != TimePoint::max()) plan.wake_at(given_up_at + plan.t.retry_timeout);
      return leave_lock_to_election(plan, member->name.str() + " has more WAL than this server");
    }
  }
  const bool replica = was_set_back_to_replica(plan);
  if (!plan.is_primary() && !replica) return false;
  if (plan.busy(InFlight::acquire) || plan.busy(InFlight::release)) return false;
  const auto why = older_than_led(plan);
  if (why.empty()) {
    if (replica && (node.replays || node.replays_own_log))
      return plan.say(
          "not leading yet: this node's data may come from a backup, and PostgreSQL still replays "
          "its WAL");
    if (node.accepts_writes()) plan.mem.older_data.clear();
    return false;
  }
  if (node.down() || replica) return give_lock_up(plan, why);
  plan.mem.older_data = why;
  stop_or_kill(plan, "it has led with newer data", true);
  return plan.say("stopping PostgreSQL: {}", why);
}

}  // namespace spilo::ha
