// Rules for a leader whose data were replaced by older ones.
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// True if the present data are from a time when this node was a replica. Their timeline is then
// older than the one on which this node has led. A demoted site may have discarded that timeline.
bool was_set_back_to_replica(const Situation& s) {
  return s.is_replica() && s.outside == nullptr && !s.cluster->term.follows_outside &&
         s.node->timeline < s.mem.led_until.timeline;
}

// Returns a member that has more WAL than this leader of a standby cluster, which is to be
// promoted. The leader keeps the lock during `reinit`, and its new copy can be an old backup. A
// former standby leader can also return with WAL that the present one never got.
const Member* ahead_of_standby_leader(const Situation& s) {
  const auto& node = *s.node;
  if (s.standby != nullptr || !s.cluster->term.follows_outside) return nullptr;
  if (!s.is_replica() || !node.running() || node.last_lsn() == Lsn{}) return nullptr;
  // While our position advances, a member's key can be newer than our observation. Otherwise every
  // record that the member has replayed counts. Its received WAL can end inside a record.
  const bool at_end = !node.streaming && !node.replays_own_log;
  const auto has_more = [&](const Member& member) {
    if (!member.own_history.empty() || member.branched_early) return false;
    if (member.timeline < node.timeline ||
        data::lacks_kept_commits(s, member.name, member.timeline) ||
        data::is_given_up(s, member.name, member.timeline, member.xlog_location))
      return false;
    // A restored store may have forgotten a promotion of this site. This leader can then have a
    // higher position from the other site, and still lack the commits on the member's timeline.
    if (member.timeline > node.timeline && !s.cluster->term.own_history) return true;
    return node.end_of_wal_files() < s.within_lag_of(member.xlog_location) ||
           (at_end && node.last_lsn() < member.replay_lsn);
  };
  for (const auto& member : s.cluster->members)
    if (member.name != s.id.node && member.state == "running" && is_eligible(member.tags) &&
        has_more(member))
      return &member;
  return nullptr;
}

// Releases the lock because this node has led with newer data than it has now. If its server still
// runs in a directory that was moved away, the guard ends that server first.
bool give_lock_up(Plan& plan, const std::string& why) {
  if (!plan.f.guard_ready) return plan.say("waiting for the guard: {}", plan.f.guard_problem);
  data::note_older_data(plan.memory, why);
  release(plan, Release::key_only);
  return plan.say("giving the lock away: {}", why);
}

// Like give_lock_up(), but this node's data may still win the election.
bool leave_lock_to_election(Plan& plan, const std::string& why) {
  give_lock_up(plan, why);
  data::note_older_data(plan.memory, {});
  return true;
}

}  // namespace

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

// This rule does nothing during a pause, because an operator may replace the data on purpose.
bool older_data(Plan& plan) {
  const auto& node = *plan.node;
  auto& given_up_at = owned(plan.memory).behind_member_since;
  if (plan.standby != nullptr) given_up_at = TimePoint{};
  if (!plan.lock_mine && given_up_at == TimePoint::max()) given_up_at = plan.now;
  if (!plan.lock_mine || plan.paused || plan.f.task) return false;
  // An operator can choose these data: see waits_with_backup().
  if (node.down() && node.from_backup)
    return leave_lock_to_election(plan, "the data of this node are from a backup");
  // With older data, this leader would follow the external server, and the members with this site's
  // own commits would be rewound. A former primary would also start as a primary after
  // `promote-cluster`. The election compares the positions: see lags_behind().
  const bool risks_commits = plan.cluster->term.own_history || plan.is_primary();
  if (risks_commits && plan.lock_is_old() && !plan.busy(InFlight::acquire) &&
      data::may_lack_wal_of_site(plan))
    return leave_lock_to_election(plan,
                                  "the data of this node may lack WAL that other members have");
  if (const auto* member = ahead_of_standby_leader(plan)) {
    const auto& named = plan.request.candidate;
    if (node.replays_own_log && named == plan.id.node) return false;
    if (node.replays_own_log && named.empty())
      return plan.alert(
          "not promoting yet: this server still replays its own WAL, and {0} may have more. "
          "If the replay is held up: `spiloctl failover --candidate {0}`",
          member->name.str());
    // The rest of the archive may have more WAL than that member. The rule `promote` waits.
    if (named.empty() && data::restores_other_site(plan)) return false;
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
  const auto why = data::older_than_led(plan);
  if (why.empty()) {
    if (replica && (node.replays || node.replays_own_log))
      return plan.say(
          "not leading yet: this node's data may come from a backup, and PostgreSQL still replays "
          "its WAL");
    if (node.accepts_writes()) data::note_older_data(plan.memory, {});
    return false;
  }
  if (node.down() || replica) return give_lock_up(plan, why);
  data::note_older_data(plan.memory, why);
  stop_or_kill(plan, "it has led with newer data", true);
  return plan.say("stopping PostgreSQL: {}", why);
}

}  // namespace spilo::ha::rules
