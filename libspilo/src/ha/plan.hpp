// A decision while it is being made: the facts, what follows from them, and the effects so far.
// Private to ha/.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <span>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "spilo/ha/machine.hpp"
#include "spilo/model/codec.hpp"

namespace spilo::ha {

using namespace std::chrono_literals;

struct Plan {
  Plan(const Identity& identity, const Facts& facts, const Memory& memory);

  const Identity& id;
  const Facts& f;
  Memory mem;
  const Timing t;
  // The length of a lease: the ttl, or less if the session was opened with a shorter one.
  const Duration lease_length;
  const TimePoint now;

  std::vector<Effect> effects;
  std::set<std::uint64_t> answered;  // requests that this decision replies to
  std::set<InFlight> sent;  // the kinds of effect that emit_once() has added to this decision
  TimePoint wake;
  std::string_view rule;
  bool needs_operator = false;  // see Outcome
  std::string summary;
  std::string_view conclusion;     // Decision::conclusion
  bool interim = false;            // Decision::interim
  bool withdraws_request = false;  // this node was named to lead, but is late or lags too much
  bool must_publish = false;       // publish() writes the member key even if it is unchanged

  // ---- what follows from the facts -----------------------------------------------------------
  const ClusterView* cluster;   // null: never read
  const NodeView* node;         // null: never observed
  const DynamicConfig local;    // the defaults with the local timing
  const DynamicConfig& config;  // the store's, else local
  // The external server that the cluster is configured to follow; null: none.
  const StandbyCluster* outside;
  // The external server, once the cluster follows it; null while the cluster has a primary of its
  // own.
  const StandbyCluster* standby;
  bool paused;
  // The switchover or failover request that applies now. In pause no scheduled request begins.
  const FailoverRequest& request;
  bool lock_mine;      // the leader key names us
  bool lock_held;      // the leader key is bound to our present session, which is valid now
  bool leader_other;   // the leader key names another node
  bool namesake;       // another node uses our name, as the lock or the member key shows
  bool unlocked;       // the store was read, and no node holds the lock
  bool restored;       // the store came back with old data, and the lock was not granted since
  bool synchronous;    // `sync` says which members have all acknowledged commits
  bool writable;       // the server is, or is being made, a primary
  bool leads_standby;  // we hold the lock of a standby cluster, and the server is a replica
  std::optional<TimePoint> deadline;  // guard_deadline

  // Each lease and each promise that exists now ends within this time. If an operator has shortened
  // the ttl, or the store was restored with a shorter one, a leader that does not reach the store
  // still uses the longer ttl.
  Duration longest_lease() const {
    const auto known = cluster == nullptr ? t.ttl : std::max(t.ttl, cluster->term.ttl);
    return restored ? std::max(known, mem.ttl_before_restore) : known;
  }
  // The ttl of Patroni's nodes: 30 s if the configuration has none, and at least 20 s.
  Duration patroni_ttl() const {
    const auto* stored = config.document.find("ttl");
    const bool is_set = stored != nullptr && !stored->is_null();
    return std::max<Duration>(t.ttl, std::chrono::seconds(is_set ? 20 : 30));
  }
  // A promise that an earlier run of this agent has given ends by this time. If the last leader
  // runs Patroni, `term` names no holder: see note_outdated_term().
  TimePoint forgotten_promises_end() const {
    const bool to_patroni = cluster != nullptr && cluster->term.holder.empty() &&
                            cluster->failsafe && failsafe_is_stored();
    return mem.started_at + std::max(longest_lease(), to_patroni ? patroni_ttl() : Duration{});
  }
  // Whether the configuration in the store says that failsafe mode is on. If the setting is
  // missing, libspilo takes it for on, and Patroni's nodes take it for off. They would then take
  // the lock of a leader that relies on promises.
  bool failsafe_is_stored() const {
    return config.failsafe_mode && config.document.find("failsafe_mode") != nullptr;
  }

  // Whether a pause has switched off the fencing. On the leader this happens a moment after the pause
  // has begun.
  bool unfenced() const { return paused && deadline == TimePoint{}; }

  bool busy(InFlight kind) const { return f.in_flight.contains(kind); }
  // Like busy(), but an effect of this decision counts, too.
  bool expects(InFlight kind) const { return busy(kind) || sent.contains(kind); }
  // Whether an effect of this kind can begin now: no other one is on its way, and the store has not
  // just failed one.
  bool may_send(InFlight kind) const {
    const auto failed = f.failed_writes.find(kind);
    return !expects(kind) && (failed == f.failed_writes.end() || now >= failed->second.not_before);
  }
  bool task_running(TaskKind kind) const { return f.task && f.task->task.kind == kind; }
  // The last task, if it was of this kind; otherwise null.
  const FinishedTask* last_task(TaskKind kind) const {
    return f.last_task && f.last_task->task.kind == kind ? &*f.last_task : nullptr;
  }
  // The last task, if it was of this kind and has failed; otherwise null.
  const FinishedTask* failed_task(TaskKind kind) const {
    return f.last_task && f.last_task->failure ? last_task(kind) : nullptr;
  }
  bool is_primary() const { return node->role == NodeView::Role::primary; }
  bool is_replica() const { return node->role == NodeView::Role::replica; }
  bool is_initialized() const { return node->data_dir == NodeView::DataDir::initialized; }
  // Whether the server runs and answers the agent's queries.
  bool server_answers() const { return node->running() && node->problem.empty(); }
  bool leads_as_primary() const { return lock_held && node->accepts_writes(); }
  // Whether `sync` names this node as a synchronous standby.
  bool is_voter() const { return synchronous && cluster->sync.names(id.node); }
  // Whether the store answers both renewals and reads. If it answers renewals only, it might have
  // lost its keys.
  bool store_speaks() const { return f.store_answers && f.read_failed_at == TimePoint{}; }
  const Member* leader_member() const {
    return cluster != nullptr && cluster->leader ? cluster->member(cluster->leader->holder)
                                                 : nullptr;
  }
  // True if no leader has written anything to the store yet: the cluster is new to the store, or
  // the store was emptied.
  bool store_is_blank() const;
  // For a store without a configuration: whether the cluster was paused when this node last saw it.
  bool paused_when_last_seen() const;
  // True if the lock names this node, but was not granted to this run of the agent: see
  // Facts::lock_granted.
  bool lock_is_old() const {
    return lock_mine && cluster->leader->version != f.lock_granted && !id.plant.no_grant_check;
  }
  // Whether a server that this agent can't find may still accept writes under the lock of the agent's
  // previous run. For example, the server belongs to another user. That lock must expire, not be released.
  bool may_miss_server() const {
    return node->data_dir == NodeView::DataDir::unusable && lock_is_old() &&
           cluster->leader->session != f.session;
  }
  // True if the last read shows that our leader key has expired, and this node leads on promises.
  bool leads_without_key() const { return leads_on_promises(id, f, mem); }
  // Returns a leader to which this node has promised not to take the lock. Null: no promise applies.
  const NodeName* promised_leader() const;
  // True if the last read shows our lock, but only the members' promises still protect it.
  bool lock_on_promises() const { return lock_mine && !lock_held && now < mem.failsafe_until; }
  // True if this server leads under a grant that the store has forgotten, and no other node can
  // lead yet.
  bool outlives_grant() const;
  // The highest timeline on which a primary has run, as far as the store and the member keys tell.
  TimelineId cluster_timeline() const;
  // True if the store has no record of the promotion that began `timeline`. Each grant of the lock
  // stores the number of the new timeline before the promotion. So a missing number means that the
  // store was restored from a backup. A node that has read none of the lost grants has no other
  // sign of this.
  bool is_forgotten(TimelineId timeline) const;
  // Whether this replica has missed the promotion of its site, and has followed the external server to
  // a newer timeline.
  bool has_outside_timeline() const;
  // Whether the last upstream of this server was an external server, even in an earlier run of the agent.
  bool last_followed_outside() const;
  // The newest timeline that a leader has begun or may begin. Zero if the store has no complete
  // record of the promotions.
  TimelineId recorded_timeline() const;
  // Like recorded_timeline(), but ignores the timelines from before a loss of the store.
  TimelineId granted_timeline() const;
  Plan(const Plan&) = delete;
  Plan& operator=(const Plan&) = delete;
  // Whether a member on an older timeline counts as having older data, and must not lead. This is
  // always so in synchronous mode, because `sync` describes only one history. It is also so after
  // the store was restored or has lost everything: log positions alone do not show then which data
  // are the newest. In all other cases `check_timeline` decides. In a standby cluster timelines
  // never count, because they come from the external server.
  bool timelines_count() const {
    const bool lost = cluster != nullptr && (store_is_blank() || !cluster->losses.empty());
    return (config.check_timeline || synchronous || restored || lost) && standby == nullptr &&
           !id.plant.no_timeline_check;
  }
  // Whether an operator has named this node in a failover, as opposed to a switchover.
  bool named_in_failover() const { return request.leader.empty() && request.candidate == id.node; }
  bool on_old_timeline() const;
  bool timeline_too_old() const;  // this node must not lead with its timeline
  // Whether this server is a primary that has shut down, and whose log has every commit that it
  // acknowledged.
  bool log_is_complete() const;
  // Whether the last leader released the lock after an orderly stop, and this replica has the
  // leader's whole log. The replica then has every commit, whatever `sync` says.
  bool has_whole_log() const;
  // Whether the last leader's server has answered as a primary after the release of the lock. A person has
  // then started it again, so the release does not tell where its log ends.
  bool wrote_after_release() const {
    const auto at = f.last_primary_affirmed_at;
    return unlocked && cluster->term.released && at != TimePoint{} && at >= mem.unlocked_since;
  }
  // Whether this server's timeline has the number of the cluster's timeline, but began at another
  // position. A person can begin such a timeline while the agent is stopped. WAL positions of the
  // two timelines can't be compared.
  bool on_other_branch() const;
  // Whether this node was elected last, and has not been promoted since. `sync` then names this node as
  // the leader, not as a voter, and no commit was added.
  bool has_unused_grant() const;
  // Whether every acknowledged commit waited for this server, according to `sync`. If so, timelines
  // that this server lacks have no acknowledged commits.
  bool confirmed_every_commit() const;
  // Whether this replica can win, or has just won, an election with quorum commit. The votes then show
  // whether a newer timeline has acknowledged commits: a voter with such a commit gives no vote.
  bool relies_on_votes() const;
  // Whether this replica is on a timeline that its own last promotion has begun, but not completed.
  // No client could write there.
  bool promotion_unfinished() const;
  // True if our server was stopped to follow the external server, and nothing else has happened
  // since.
  bool stopped_to_follow() const;
  bool streams_from_outside() const;
  // Returns the position at which `timeline` began on the server of `member`. 0: unknown.
  Lsn timeline_began(const NodeName& member, TimelineId timeline) const;
  // These two judge the WAL of `member`, which ends at `end` on `timeline`: see site_timelines.hpp.
  bool is_given_up(const NodeName& member, TimelineId timeline, Lsn end) const;
  bool is_missed_by_leader(const NodeName& member, TimelineId timeline, Lsn end) const;
  // Whether this server's timeline branches off the standby leader's timeline too early: more than
  // maximum_lag_on_failover bytes before that leader's position.
  // This server's data may then be from an external server that was restored.
  bool branched_early() const;
  // The external server of this standby cluster lacks commits of this node.
  bool keeps_from_outside() const;
  // The external server has just answered that it leads, while this cluster has no primary.
  bool yields_to_outside() const;
  // True if the store says that this cluster keeps a primary of its own, although an external
  // server is configured. Then the cluster begins to follow that server only when the running
  // primary is demoted.
  bool goes_on_beside() const;
  // Whether the leader is about to hand the lock over, perhaps to this node. If this replica were
  // stopped now, it could not receive the end of the leader's log, and no node could lead.
  bool may_lead_next() const {
    return leader_other && request.requested() && !id.tags.nofailover &&
           (request.candidate.empty() || request.candidate == id.node);
  }
  // An operator asked to restart a server that is down. Then it is started, even in pause.
  bool starts_by_request() const {
    return mem.serving && mem.serving->kind == OperatorRequest::Kind::restart;
  }
  // Whether this node leads a standby cluster that is to be promoted after the pause.
  bool promotes_after_pause() const {
    return paused && lock_held && outside == nullptr && cluster->term.follows_outside &&
           request.candidate.empty();
  }
  // The server's role, in the words that callbacks get and that the filter `role` of a restart
  // request uses.
  std::string_view server_role() const {
    return node->role == NodeView::Role::primary ? "primary"
           : leads_standby                       ? "standby_leader"
                                                 : "replica";
  }
  // The timeline number that is reserved with our next grant of the lock. Our promotion begins this
  // timeline.
  TimelineId timeline_to_reserve() const;
  // True if the key `term` was lost while this cluster followed an external server. The next grant
  // must record that again, even if `standby_cluster` has been removed since.
  bool lost_standby_term() const;
  // Whether a server that is down may start as a primary, or a replica may be promoted. This
  // requires that the lock is certainly ours for long enough, and that a guard is running.
  bool may_open_for_writes() const;
  // True if the server runs as a primary, but its disk has not finished a write for a while, so no
  // commit ends. Reads from memory still work.
  bool disk_hangs() const {
    return node != nullptr && node->accepts_writes() && mem.disk_waits_since != TimePoint{} &&
           node->observed_at >= mem.disk_waits_since + times::hung_disk;
  }
  std::string disk_problem() const {
    return fmt::format("commits wait: the disk has not finished a write for {:.0f}s",
                       in_seconds(times::hung_disk));
  }
  // Notes that this primary ends because its lease was not renewed.
  void note_lost_lease();
  // True if this primary has lost its lease twice within ten minutes. Its network fails again and
  // again, or its machine stands still.
  bool loses_leases() const;
  // True if no guard could be started, although the agent has tried each second for a while.
  bool guard_missing() const;
  // A primary without a guard asks the replicas in rounds whether one of them can take over.
  // Returns the start of the current round.
  TimePoint unguarded_round() const;
  // If the leader's log ends at `end`, a candidate must have reached the returned position. It lies
  // maximum_lag_on_failover bytes before `end`.
  Lsn within_lag_of(Lsn end) const;
  // Whether the next write to the store may be sent. It needs a read that began after the previous
  // write had ended. Without such a read, a write that failed would fail again.
  bool may_write_again() const { return cluster->read_started >= f.write_ended_at; }
  // True if this node is a standby that is about to stop or restart. It then publishes that no
  // commit should wait for it.
  bool leaves_sync() const {
    return mem.leaving_sync_since != TimePoint{} &&
           (f.stop_requested || task_running(TaskKind::restart) ||
            now < mem.leaving_sync_since + times::leave_sync(t.loop_wait));
  }
  // True if another program has started our server with a configuration file of its own. Until its
  // next restart, the server does not read what the agent writes, for example
  // synchronous_standby_names or primary_conninfo.
  bool has_other_file() const {
    return node->running() && node->pending_restart_reason.find("config_file") != nullptr;
  }
  // Whether the lock was read after its latest change. Only then may this node try to take the
  // lock.
  bool lock_view_current() const {
    return cluster != nullptr && cluster->read_started >= f.lock_changed_at;
  }

  // ---- building the decision ------------------------------------------------------------------
  void emit(Effect effect) { effects.push_back(std::move(effect)); }
  // Whether this server is on a later timeline than that of the last grant, and has that earlier
  // timeline up to `position` and up to the position of the grant.
  bool has_left_timeline_after(Lsn position) const;
  // Whether this server keeps commits that the external server lacks, and `member` is on a newer
  // timeline without them. Such a member has restored the other site's WAL from an archive.
  bool lacks_kept_commits(const NodeName& member, TimelineId timeline) const;
  // Emits the effect if may_send() permits this.
  void emit_once(InFlight kind, Effect effect);
  void wake_at(TimePoint at) {
    if (at > now) wake = std::min(wake, at);
  }
  // Whether `end` is still to come. If so, the next decision is made then at the latest.
  bool waits_until(TimePoint end) {
    wake_at(end);
    return now < end;
  }
  void observe() { emit_once(InFlight::observe, ObservePostgres{}); }
  void read_store() { emit_once(InFlight::read_cluster, ReadCluster{}); }
  // Whether a failed task must wait before its next attempt. If so, the next decision is made when
  // the wait is over. If the task failed while another node had the lock, and the lock is free now,
  // there is no wait, because the task might be successful now.
  bool backing_off() {
    if (unlocked && f.last_task && f.last_task->finished < mem.unlocked_since) return false;
    wake_at(mem.attempt_not_before);
    return now < mem.attempt_not_before;
  }
  void reply(std::uint64_t to, int status, std::string text) {
    answered.insert(to);
    emit(Reply{.request = to, .status = status, .text = std::move(text)});
  }
  void start(Task task);
  // True if a task runs, or this decision starts one.
  bool task_expected() const {
    return f.task || std::ranges::any_of(effects, [](const Effect& effect) {
             return std::holds_alternative<StartTask>(effect);
           });
  }
  // Ends the server at once, and also the running task unless `ends_task` is false.
  void kill(std::string why, bool ends_task = true);
  // Requests the lock, and reserves the timeline number of our next promotion. `rebind`: the
  // version of the leader key, if we hold the lock already and only bind it to our present session.
  // `wanted`: the version of the operator's request that the grant fulfils; zero: no request.
  // `beside`: sets Term::beside. Without it, the grant keeps the value of that field.
  void take_lock(std::optional<dcs::Version> rebind = {},
                 dcs::Version wanted = {},
                 bool beside = false);
  // Returns the value that `sync` had before our grant, if the grant never led to a promotion. No
  // commit was added under such a grant, so the standbys in that value are still complete.
  std::optional<SyncState> sync_to_restore() const;
  // Releases the lock, unless a release is on its way, or might have taken effect.
  void release(std::string status = {});
  template <class... Args>
  bool say(fmt::format_string<Args...> text, Args&&... args) {
    const fmt::string_view pattern = text;
    conclusion = {pattern.data(), pattern.size()};
    summary = fmt::format(text, std::forward<Args>(args)...);
    return true;
  }
  // Like say(), for a question that a rule repeats in each round of an election.
  template <class... Args>
  bool ask(fmt::format_string<Args...> text, Args&&... args) {
    say(text, std::forward<Args>(args)...);
    conclusion = {};
    return true;
  }
};

inline bool runs_as_primary(const PeerStatus& peer) noexcept {
  return peer.reachable && !peer.in_recovery;
}
// Sets `since` to the time at which a state was first seen, or to zero while it does not last.
inline void note_since(TimePoint& since, bool lasts, TimePoint now) noexcept {
  if (!lasts || since == TimePoint{}) since = lasts ? now : TimePoint{};
}
// Returns the last leader of this cluster. Empty: the store names none, and this node has seen none.
const NodeName& last_leader(const ClusterView& cluster, const LockMemory& memory) noexcept;
// Whether the agent of `member` has a key that shows no pause.
bool has_resumed(const ClusterView& cluster, const NodeName& member);

// Whether `position` is after the point at which `history` has left the timeline of that position.
bool is_past_timeline_end(const std::vector<HistoryLine>& history, const LogPosition& position);
// Returns the position at which `history` leaves the timelines up to `timeline`. 0: it does not.
Lsn left_at(const std::vector<HistoryLine>& history, TimelineId timeline) noexcept;

// The ttl, or less if the store has granted less.
Duration length_of_lease(const Identity& identity, const Facts& facts) noexcept;
// How long before the end of the lease the guard must end the server. This time allows for clocks
// that run at different rates, and for the duration of a hard stop. The server must also have ended
// before a watchdog device resets the machine.
Duration lease_margin(const Identity& identity, const Facts& facts) noexcept;
// lease_margin() covers the clock difference only for leases of up to a minute. Returns the rest for a
// longer lease or promise, which must be shortened by this time. So after a change of the ttl, the
// clock difference of a long lease does not use up a short one.
Duration long_lease_margin(Duration length) noexcept;
// For a `config` that is not from the store. Switches synchronous mode on if `sync` exists, because
// leaders write this key only in that mode. Returns true if it has changed `config`.
bool take_mode_from(const SyncState& sync, DynamicConfig& config) noexcept;

// Asks all members in `who` for their state. An earlier answer counts if its question was sent at
// `since` or later.
struct Probes {
  std::vector<const PeerStatus*> answers;  // also of unreachable members that were asked in time
  NodeName waiting_for;                    // a member that might still answer; empty: none
  // False also for a member that was asked, but whose question has no result yet.
  bool has_answer_of(const NodeName& member) const;
};
Probes probe(Plan& plan, const std::vector<const Member*>& who, TimePoint since);
// Returns the known members that have an api_url, without this node.
std::vector<const Member*> other_members(const Plan& plan);
// Returns the timeline of `peer`'s data. If the server there is down or starting, the agent's
// answer does not tell the timeline, so it is taken from the member key. Zero: the agent does not
// answer, or its data are not complete.
TimelineId timeline_of_data(const Plan& plan, const PeerStatus& peer);

// Returns why `peer` can't take over from this node; empty if it can. It must be reachable, in
// recovery and not excluded. It must not be on an older timeline, and must have the log up to
// `required`.
std::string cannot_lead(const Plan& plan, const PeerStatus& peer, Lsn required);
// Asks the members that might take over from this node, or only the member `only`. Finds the one
// with the most WAL among those that qualify.
struct Candidates {
  const PeerStatus* best = nullptr;
  NodeName waiting_for;
  std::string problems;  // why the others do not qualify
};
Candidates find_candidate(Plan& plan, const NodeName& only, Lsn required, TimePoint since);
// Repeats the question to each member that has answered, or only to the member `only`. The time from
// one question to the next is at least `pace`.
void ask_again(Plan& plan, const NodeName& only, Duration pace);

// Asks the external server whether it leads.
void ask_outside(Plan& plan);

// Returns the value of `status` for the release of the lock when our server is down, has shut down
// or is a replica. It has the end of the log.
ClusterStatus status_after(const Plan& plan);
void release_with_status(Plan& plan);  // releases the lock, and writes that value

// Returns how far the reader of each replication slot on the leader has got, by slot name. Under
// the slot name of the leader itself, returns the position from which the leader would need WAL as
// a replica.
std::map<std::string, Lsn> slot_positions(const Plan& plan);
// Returns the next value of ClusterStatus::lost_slots.
std::map<std::string, TimelineId> lost_slots(const Plan& plan);
// Returns the logical slots of which this replica has no copy. It gets them when it starts.
std::vector<std::string> slots_to_copy(const Plan& plan);
// Whether `node` keeps copies of the logical slots while it is a replica.
bool keeps_copies(const Plan& plan, const NodeName& node, const Tags& tags);

// Replaces the value that was read from one of the leader's keys. Does nothing if a write after the
// same read has already been tried.
void write(Plan& plan, InFlight kind, const char* key, std::string value, dcs::Version at);

// ---- synchronous replication (keep_sync.cpp) ----
// Whether `task` ends with a server that accepts writes.
bool opens_for_writes(const Task& task) noexcept;
// Called on the leader (standby_trust.cpp): finds synchronous standbys that do not confirm commits,
// and members whose names other servers use, too.
void watch_standbys(Plan& plan);
// Asks whether a person has promoted a member during the last pause. It also asks while another rule
// delays the election, because a server that stops in that time may have accepted writes.
void ask_servers_of_pause(Plan& plan);
// Called on the leader, also while the store does not answer: keeps commits waiting for the standbys
// themselves while `sync` names a standby whose name another server uses.
void outvote_strangers(Plan& plan);
// Whether another server streams under the name of `member`, and might confirm commits in its
// place.
bool shares_name(const Plan& plan, const NodeName& member);
// For how long the standby has confirmed nothing, although it had WAL to confirm.
Duration silence(const Plan& plan, const WalSender& sender);
// Whether the standby is silent for so long that another one should take its place.
bool is_silent(const Plan& plan, const WalSender& sender);
// Called on the other members. If no standby confirms the leader's commits, this node publishes
// which members it can reach.
void tell_reached(Plan& plan);
// Sets the standbys that commits wait for. If the last attempt was for the same standbys, waits for
// half a second after it.
void set_names(Plan& plan, SyncNames names);
// The value of `sync` that is written with our grant of the lock.
SyncState sync_after_us(const Plan& plan);
// The standbys that commits wait for when this node has just become the primary.
SyncNames first_sync_names(const Plan& plan);
// Called on a node that recognises a restored store: notes this in `sync`, for the nodes that can't
// recognise it.
void tell_restored(Plan& plan);
// Called on a replica that is about to stop or restart. True while commits might still wait for it.
bool leave_sync(Plan& plan);

// ---- the data and the WAL positions of the voters (voter_data.cpp) ----
// Fills `homes` and `replayed` of `next`, for this node and for the voters.
void describe_voters(const Plan& plan, SyncState& next);
// Gives this node and the last leader a position that both logs reach. They may have had none as voters.
void add_common_position(const Plan& plan, SyncState& next);
// False if `node` might lack acknowledged commits. Always true without synchronous mode. Also true
// if `quorum` in `sync` is above 0, because then the race asks the voters.
bool has_all_commits(const Plan& plan, const NodeName& node);
// NodeView::end_of_wal_files() with its timeline. Timeline 0: unknown.
LogPosition end_of_own_files(const Plan& plan);
// Whether `node`, whose log ends at `end`, still has every commit that it has confirmed. Its data
// might have been replaced since, or might have gone back to an older state.
bool has_its_commits(const Plan& plan,
                     const NodeName& node,
                     const std::string& home,
                     const LogPosition& end);

// ---- data that were replaced by older ones (older_data.cpp) ----
// Whether the standby leader may be on a timeline that the other site has left. This replica can then
// have the last copy of that site's later commits.
bool leader_may_have_missed_failover(const Plan& plan);
// Whether a log that ends at `end` lacks a part of an earlier log that ended at `led`. `recovered`:
// crash recovery might have removed an incomplete record from the end of the earlier log.
bool is_older(const LogPosition& end, const LogPosition& led, bool recovered) noexcept;
// Returns why the present data can't be those with which this node last led. Empty: they might be
// the same.
std::string older_than_led(const Plan& plan);
// Whether this standby still replays, and so far lacks WAL with which this node has led.
// older_than_led() has no result during a replay.
bool replays_older_data(const Plan& plan);
// Whether the files of this stopped server end before the last position of its standby cluster. The
// files of a standby can have more WAL than they show.
bool may_lack_wal_of_site(const Plan& plan);
// Whether this server still gets the other site's WAL from an archive.
bool restores_other_site(const Plan& plan);
// Releases the lock because this node has led with newer data than it has now. If its server still
// runs in a directory that was moved away, the guard ends that server first.
bool give_lock_up(Plan& plan, const std::string& why);

// ---- data that appear after the agent's start (late_data.cpp) ----
// Passes the configuration to the Postgres port. Call this before a rule can start the server.
void configure_late_data(Plan& plan);

// ---- the warnings in this node's member key (member_warnings.cpp) ----
// The value of Member::configuration_problem.
std::string member_warnings(const Plan& plan);

// ---- the address of this node's server (own_address.cpp) ----
// Keeps Facts::server_url up to date.
void note_server_url(const Identity& identity, Facts& facts);

// ---- a store that has lost all its data (store_loss.cpp) ----
// Collects what the data directory keeps about the cluster.
void remember_cluster(Plan& plan);
// Whether this node's data have never followed a leader of this cluster since they came into the data
// directory. They may be from a backup, and lack any number of commits.
bool may_be_backup(const Plan& plan);
// Whether the recovery of a backup has begun this server's timeline before the last leader's last
// recorded WAL position. These data lack commits, although their timeline has a higher number.
bool is_outdated_backup(const Plan& plan);
// Whether the answer shows how new the member's data are. True also for a backup that was not
// recovered yet. Such a member waits for a leader, so the other members need not wait for it.
bool told_its_data(const PeerStatus& peer);
// Returns the members that might have the newest data: they had data when this node last saw the
// cluster, and have not answered a question since `since`. Empty: all have answered.
std::string members_to_hear(Plan& plan, TimePoint since);
// A restored store has forgotten which standbys had every commit. Only the member with the
// longest log certainly has them all. To find that member, every member must answer, even one
// whose key has expired.
bool must_hear_all(const Plan& plan);
// Whether another member might have newer data: members_to_hear() names one, or a member is on a
// newer timeline than this server.
bool others_may_have_more(Plan& plan, TimePoint since);
// Whether this server's history may have parted from the cluster's before the store lost everything.
// Then this server may have data that the leaders since then lack.
bool parted_before_loss(const Plan& plan);
// Returns `losses`. If the store was restored and the leader may not have known this, adds the end of
// the leader's log when it took the lock.
std::vector<LogPosition> losses_before_leader(const Plan& plan);
// Called on a node that keeps commits which the leader lacks: writes those positions to the store,
// so that an operator may name this node.
void tell_losses(Plan& plan);
// The value of `losses` that is written with our grant of the lock; nothing: the key stays as it
// is.
std::optional<std::vector<LogPosition>> losses_with_our_grant(const Plan& plan);

// Whether this node's data are from before a loss or a restore of the store, and have not followed a
// leader since. Only the leader can show whether such data belong to its history.
bool needs_leader_to_compare(const Plan& plan);
// Whether a restored store has forgotten this node's history, and the leader may have another one.
bool may_differ_after_restore(const Plan& plan);

// The server that a replica on this node follows: the member in its tag replicatefrom if that
// runs, else the leader. The leader of a standby cluster follows the external server.
Upstream upstream_of(const Plan& plan);
// The member that the replica `node` with these tags follows instead of the leader. Null: its tag
// replicatefrom names no member, or the server of that member is down or is copied anew, perhaps for
// hours. A member that keeps data that the leader lacks is no source either.
const Member* source_of(const ClusterView& cluster, const NodeName& node, const Tags& tags);
// Members can follow each other in a circle by their tags replicatefrom. Then the first of them by
// name follows the leader, so that all of them get WAL. Returns whether `node` is that member.
bool opens_circle(const ClusterView& cluster, const NodeName& node, const Tags& tags);
void tell_circle(Plan& plan);  // warns once if this node is that member
// A replica that has not streamed for this long is checked for diverged data. A shorter pause is
// normal: a new leader must first finish its recovery, and a WAL receiver reconnects only every
// five seconds.
inline constexpr Duration streaming_patience = 6s;
// Whether the server of this replica is configured to follow `upstream`.
bool follows(const Plan& plan, const Upstream& upstream);
// Whether this server accepts no connections before it gets WAL, and can't get any. Either no node
// leads, and this server can be promoted, or it does not follow the leader, or can't follow it.
bool waits_in_vain(Plan& plan);
// Whether this server has replayed WAL of its timeline that the leader's history lacks. False in a standby cluster.
bool has_passed_timeline_end(const Plan& plan);
// Returns the member of this cluster whose address the configuration gives as the external server;
// null: none.
const Member* member_as_outside(const Plan& plan);
Upstream remote_of(const StandbyCluster& standby);
Upstream leader_of(const Plan& plan);  // another node; empty if there is none, or it has no address
// The address to which the server of `leader` has moved while that node could not tell the store.
// Empty: it has not moved.
std::string moved_address(const Plan& plan, const NodeName& leader);
// In synchronous mode, asks the leader whether it runs as a primary. Its member key can't show this
// while the store takes no writes, and commits may wait for this standby.
bool answers_as_primary(Plan& plan, const Member& leader);
bool has_data(const Member& member);               // according to its member key
const Member* member_with_data(const Plan& plan);  // another member that has reported data, or null
// Writes this node's system identifier to `initialize`, once the store shows that this node has data.
// `data` describes these data in the summary. Returns true, like Plan::say().
bool write_system_id(Plan& plan, std::string_view data);
// Whether a task of this kind ends with a start of the server.
bool starts_server(TaskKind kind) noexcept;
// Whether this task creates the cluster that this node has claimed.
bool creates_cluster(const Task& task) noexcept;
// The member from which an empty node copies its data: a replica with the tag clonefrom that has
// everything that the leader has, else the leader.
struct CopySource {
  Upstream upstream;
  NodeName waiting_for;  // a replica that is asked first; empty: none
};
CopySource copy_source(Plan& plan);

// Whether the node goes on by itself after a decision. If an operator must act, the log shows the
// decision as an error.
// `varies`: the log shows each new conclusion of the rule, not only its first one.
enum class Outcome { routine, varies, needs_operator };
// A rule. `apply` returns true if the rule decides, and then has set plan.summary. If it returns
// false, the next rule is tried.
struct RuleEntry {
  std::string_view name;
  std::string_view sentence;
  bool (*apply)(Plan&);
  Outcome outcome = Outcome::routine;
};
std::span<const RuleEntry> lease_rules() noexcept;
std::span<const RuleEntry> stop_rules() noexcept;
std::span<const RuleEntry> lock_rules() noexcept;
std::span<const RuleEntry> operator_rules() noexcept;
std::span<const RuleEntry> bootstrap_rules() noexcept;
std::span<const RuleEntry> crash_rules() noexcept;
// Rules for a server that hangs, starts or has shut down. They also apply while a task runs.
bool makes_room(Plan& plan);
bool release_shut_down(Plan& plan);
bool handover_release(Plan& plan);  // a rule in crash_rules()
std::span<const RuleEntry> primary_rules() noexcept;
std::span<const RuleEntry> race_rules() noexcept;
// Rules in lock_rules() that other files define. They handle a lock from a backup of the store, a lock
// that a person has edited, and data that were replaced by older ones.
bool lock_of_before(Plan& plan);
bool older_data(Plan& plan);
bool lock_imported(Plan& plan);
bool leader_of_before(Plan& plan);
bool lock_renamed(Plan& plan);
// A rule in lock_rules(), and two conditions that it shares with the rules for the lease.
bool adopt_primary(Plan& plan);
bool role_is_assumed(const Plan& plan);
bool was_paused(const Plan& plan);
// Kills the primary if `older` is true, if it was started without an agent, if it does not answer, or
// if its WAL ends before the position in `status`. Otherwise stops it in order.
void stop_or_kill(Plan& plan, std::string why, bool older = false);
std::span<const RuleEntry> replica_rules() noexcept;

// Duties: what a node does in each decision, whichever rule decides.
void gather(Plan& plan);           // reads, observations, the guard process
void answer_failsafe(Plan& plan);  // promises to a leader without a store
void ask_failsafe(Plan& plan);     // asks for promises, as a leader without a store
void serve_requests(Plan& plan);   // refuses and answers operators' requests
void call_back(Plan& plan);        // the operators' scripts
void keep_slots(Plan& plan);       // replication slots
void keep_sync(Plan& plan);        // synchronous replication
void remember_slots(Plan& plan);   // as the leader: how long the slots of absent members are kept
void publish(Plan& plan);          // our member key
void keep_books(Plan& plan);  // status, history, failsafe, config, initialize: the leader's keys
// Whether the server's state is about to change. The leader does not record such a state.
bool is_transient(const Plan& plan);
// The parts of keep_books() that write the key `status`.
void keep_status(Plan& plan);
bool note_pause(Plan& plan);
// Whether `received` may lie inside a record. PostgreSQL splits a record only at the end of a page.
bool may_end_in_record(Lsn received) noexcept;
// The end of the last complete record that this standby has reported to our server. Zero: no report.
Lsn reported_position(const Plan& plan, const NodeName& standby);
// Notes the standbys' positions for the next request for a failsafe promise.
void note_unrecorded(Plan& plan);
// Writes these positions to `status` together with a grant. The members forget them at that grant, and
// its holder can be lost before its first heartbeat.
void record_positions(const Plan& plan, AcquireLock& order);

}  // namespace spilo::ha
