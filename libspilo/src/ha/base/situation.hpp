// The three ways in which the code of ha/ gets at the state of a node:
//
//   Situation  reads the facts, the memory and what follows from them.
//   Inquiry    can also ask other servers, and say why this node waits (inquiry.hpp).
//   Plan       can also act (act/plan.hpp).
//
// Code reads through `f` and `mem`, and writes through `facts` and `memory` (owner.hpp).
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/owner.hpp"
#include "ha/machine.hpp"

namespace spilo::ha {

using namespace std::chrono_literals;

// The state of a node while an event is added to it. Each owner changes its own fields.
struct Update {
  Update(Identity& of, Facts& known, Memory& noted) noexcept
      : identity(of), facts(known), memory(noted), f(known), mem(noted) {}

  Identity& identity;
  const Writable<Facts> facts;
  const Writable<Memory> memory;
  const Identity& id = identity;
  const Facts& f;
  const Memory& mem;
  const TimePoint now = f.now;

  bool restored() const { return mem.restored_at != TimePoint{}; }
};

// The state of a node during a decision.
struct Situation {
  const Identity& id;
  const Facts& f;
  const Memory& mem;
  const Timing& t;
  // The length of a lease: the ttl, or less if the session was opened with a shorter one.
  Duration lease_length;
  TimePoint now;

  const ClusterView* cluster;   // null: never read
  const NodeView* node;         // null: never observed
  const DynamicConfig& config;  // the store's, else the defaults with the local timing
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
  std::optional<TimePoint> deadline;  // guard_deadline()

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
  // Whether a pause has switched off the fencing. On the leader this happens a moment after the
  // pause has begun.
  bool unfenced() const { return paused && deadline == TimePoint{}; }
  bool busy(InFlight kind) const { return f.in_flight.contains(kind); }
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
  // Whether `initialize` has a system identifier, and not only a creator's claim.
  bool cluster_is_recorded() const {
    return cluster->initialize && is_valid(SystemId(*cluster->initialize));
  }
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
  // True if the lock names this node, but was not granted to this run of the agent: see
  // Facts::lock_granted.
  bool lock_is_old() const {
    return lock_mine && cluster->leader->version != f.lock_granted && !id.plant.no_grant_check;
  }
  // True if the last read shows our lock, but only the members' promises still protect it.
  bool lock_on_promises() const { return lock_mine && !lock_held && now < mem.failsafe_until; }
  // Whether an operator has named this node in a failover, as opposed to a switchover.
  bool named_in_failover() const { return request.leader.empty() && request.candidate == id.node; }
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
  // True if the server runs as a primary, but its disk has not finished a write for a while, so no
  // commit ends. Reads from memory still work.
  bool disk_hangs() const {
    return node != nullptr && node->accepts_writes() && disk_has_waited(times::hung_disk);
  }
  bool disk_has_waited(Duration time) const {
    return mem.disk_waits_since != TimePoint{} && node->observed_at >= mem.disk_waits_since + time;
  }
  std::string disk_problem() const {
    return fmt::format("commits wait: the disk has not finished a write for {:.0f}s",
                       in_seconds(times::hung_disk));
  }
  std::uint64_t maximum_lag() const {
    return static_cast<std::uint64_t>(std::max<std::int64_t>(config.maximum_lag_on_failover, 0));
  }
  // The position maximum_lag_on_failover bytes before `end`, in any history. For a candidate, see
  // data::least_to_lead().
  Lsn within_lag_of(Lsn end) const {
    return Lsn{to_int(end) - std::min(to_int(end), maximum_lag())};
  }
  // Whether the next write to the store may be sent. It needs a read that began after the previous
  // write had ended. Without such a read, a write that failed would fail again.
  bool may_write_again() const { return cluster->read_started >= f.write_ended_at; }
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
};

}  // namespace spilo::ha
