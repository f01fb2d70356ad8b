// The rules choose what a node does. They ask the owners, and keep only the state of their own
// procedures: an election, a handover, an operator's request.
#pragma once

#include "duties/duties.hpp"

namespace spilo::ha::rules {

inline constexpr Owner<RulesMemory> owned;

using data::Doubt;
using writers::Danger;
using RequestKind = OperatorRequest::Kind;

// Which routine conclusions of a rule the log shows while this rule applies.
enum class Logged { first, each };
// A rule. `apply` returns true if the rule decides, and then has set plan.summary. If it returns
// false, the next rule is tried.
struct RuleEntry {
  std::string_view name;
  std::string_view sentence;
  bool (*apply)(Plan&);
  Logged logged = Logged::first;
};

// The answer to an operator's request that is refused.
struct Refusal {
  int status;
  std::string text;
  std::optional<Reason> cause = {};
  ReplyCode code = ReplyCode::refused;
};

// ---- adopt.cpp
bool adopt_primary(Plan& plan);

// ---- bootstrap.cpp
// Writes this node's system identifier to `initialize`, once the store shows that this node has
// data. `data` describes these data in the summary. Returns true, like say().
bool write_system_id(Plan& plan, std::string_view data);
std::span<const RuleEntry> bootstrap_rules() noexcept;

// ---- copy_slots.cpp
bool copy_slots(Plan& plan);
// A new copy of the data has no logical slots, and pg_rewind removes them after a failover. That is
// no failure of the last attempt to copy them, so the next attempt need not wait.
void note_lost_copies(Update& u, const NodeView& view);
void note_copied_slots(Update& u, const FinishedTask& done);

// ---- crash.cpp
bool was_in_production(const NodeView& node);
std::span<const RuleEntry> crash_rules() noexcept;

// ---- election.cpp
// The members that have no key, but must be asked. The key of a member that does not reach the
// store expires, but `failsafe` still lists the member.
std::vector<Member> keyless_members(const Situation& s);
bool acquire_lock(Plan& plan);

// ---- exclusions.cpp
bool race_excluded(Plan& plan);

// ---- fence.cpp
bool revoke_lock(Plan& plan);
bool fence_standby(Plan& plan);
bool awaits_last_answers(Plan& plan);
// For the winner of an election, before it requests the lock.
bool fetch_missing_wal(Plan& plan, const Probes& probes);
bool end_abandoned_fetch(Plan& plan);
bool leave_old_primary(Plan& plan);

// ---- handover.cpp
bool handover_release(Plan& plan);
bool release_shut_down(Plan& plan);
// The lock is no longer ours, so the handover is complete.
void end_handover(Update& u);

// ---- head_start.cpp
// Whether this node still leaves the free lock to `rivals` members that have more WAL.
bool gives_head_start(Plan& plan, std::ptrdiff_t rivals);
// Call this while no member may be able to take the lock. That time does not count.
void restart_head_start(Plan& plan);

// ---- lock.cpp
std::span<const RuleEntry> lease_rules() noexcept;
std::span<const RuleEntry> stop_rules() noexcept;
std::span<const RuleEntry> lock_rules() noexcept;

// ---- older_data.cpp
// Kills the primary if `older` is true, if it was started without an agent, if it does not answer,
// or if its WAL ends before the position in `status`. Otherwise stops it in order.
void stop_or_kill(Plan& plan, std::string why, bool older = false);
bool older_data(Plan& plan);

// ---- operator.cpp
std::span<const RuleEntry> operator_rules() noexcept;

// ---- primary.cpp
std::span<const RuleEntry> primary_rules() noexcept;

// ---- race.cpp
// When this node could first compete for the free lock. In failsafe mode and in a pause, the lock
// has been free for much longer.
TimePoint election_began(Plan& plan);
// True for a while after a promotion of this node has failed, so that another node can take the
// lock first.
bool stands_back(Plan& plan);
std::span<const RuleEntry> race_rules() noexcept;
// Requests the free lock.
bool take_free_lock(Plan& plan, const Basis& basis, std::string why);

// ---- race_by_request.cpp
// Whether the lock has become free without the handover that a switchover requests: the leader has
// crashed, or another node has led since. Then `status` may lack the last commits, so the candidate
// must compare its WAL with that of the other members. The request stays in force, so that the next
// grant settles it.
bool lacks_handover(const Situation& s);
bool race_named(Plan& plan);
bool race_by_request(Plan& plan);

// ---- replica.cpp
std::span<const RuleEntry> replica_rules() noexcept;

// ---- requests.cpp
bool restart_matches(const Situation& s, const OperatorRequest& request);
// Whether an operator may reinitialize this node although it leads: it leads a standby cluster, and
// a new copy of the external server contains everything. With `force`, it may also lack commits.
bool copies_outside(const Situation& s, bool force);
bool forces_copy(const OperatorRequest& request);
std::optional<Refusal> refusal(const Situation& s, const OperatorRequest& request);
void serve_requests(Plan& plan);
// Notes the result of a reinitialization, unless it was cancelled for another one.
void note_reinitialization(Update& u, const FinishedTask& done);
// An operator's request is answered when its task ends. If no task runs or starts for it, this
// answers it now. Otherwise it would wait for ever.
void refuse_unserved(Plan& plan);

// ---- restored_lock.cpp
bool lock_of_before(Plan& plan);
bool lock_renamed(Plan& plan);
bool lock_imported(Plan& plan);
bool leader_of_before(Plan& plan);

// ---- site.cpp
// Whether this primary must first try to follow the external server in `standby_cluster`. If that
// has failed, it may hand over once the external server was asked and does not lead, or once the
// store says that this cluster goes on beside it: see note_going_on().
bool demotion_comes_first(const Situation& s);
// Whether a later rule tries again to follow the external server. So a rule that only reports a
// problem must not decide.
bool retries_demotion(const Situation& s);
bool demotion_refused(Plan& plan);
bool demote_cluster(Plan& plan);
bool note_standby(Plan& plan);
bool note_following(Plan& plan);
bool yield_to_outside(Plan& plan);

// ---- stalled.cpp
// How long a crashed primary may take to start again before another member should lead.
Duration recovery_limit(const Situation& s);
// The same for a primary that does not answer, and for a planned restart.
Duration response_limit(const Situation& s);
bool makes_room(Plan& plan);

// ---- switchover.cpp
// Whether a handover must wait, because this node has not both read and written the store just now.
// Without the store, a stopped primary can't release its lock, and the cluster has no primary.
bool waits_for_store(Plan& plan, const NodeName& candidate);
// Stops the server for a handover. If `named` is empty, any member with the whole log may lead.
void hand_over(Plan& plan, const NodeName& named, HoldMode hold = HoldMode::usual);
bool switchover(Plan& plan);
bool handover_failed(Plan& plan);

// ---- upgrade.cpp
bool upgrade_takes_node(Plan& plan);
bool upgrade_returns_node(Plan& plan);

}  // namespace spilo::ha::rules
