// Decides what a node does. Machine collects all events as facts, and the pure function decide()
// derives effects from the facts. An effect is something that the node does, such as a write to the
// store. No I/O, no clock, no threads.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ha/effect.hpp"
#include "ha/event.hpp"
#include "ha/facts.hpp"
#include "ha/outcome.hpp"

namespace spilo::ha {

struct Decision {
  std::vector<Effect> effects;
  Memory memory;
  TimePoint wake_at{};  // decide again at this time at the latest
  // The name of the rule that made this decision, such as "lease-expiring". The name of a rule
  // never changes, so that users can search for it.
  std::string_view rule;
  // What the node does and why: one sentence with the values that the decision is based on.
  std::string summary;
  // Whether `outcome` is Outcome::needs_operator.
  bool needs_operator = false;
  // Some rules apply for a long time, and come to several conclusions meanwhile. For these rules
  // this is `summary` without its values. It is empty while such a rule only repeats its questions.
  std::string_view conclusion;
  // True while the node waits briefly for a member to repeat its last answer. The log omits such a
  // decision.
  bool interim = false;
  Outcome outcome = Outcome::routine;
  bool operator==(const Decision&) const = default;
};

// A pure function: equal arguments give equal results. The decision comes from the first rule that
// applies. src/ha/decide.cpp has the order of the rules.
Decision decide(const Identity& identity, const Facts& facts, const Memory& memory);

// Whether the facts show that we hold the lock: the leader key has our name and is bound to our
// current session, and this session is valid now.
bool holds_lock(const Identity& identity, const Facts& facts) noexcept;
// Until this time no other node can lead. It is the end of our lease or, in failsafe mode, the end
// of the time for which the members have promised not to take the lock. Zero if this node has
// neither a lease nor promises.
TimePoint safe_until(const Identity& identity, const Facts& facts, const Memory& memory) noexcept;
// Whether this primary leads without the lock. Its leader key has expired during an outage of the
// store, but all members have promised not to take the lock, and no other node was granted it. The
// store answers again, but does not give the lock back yet, for example because etcd's database is
// full.
bool leads_on_promises(const Identity& identity, const Facts& facts, const Memory& memory) noexcept;
// The time at which the guard process must kill the server. This is earlier than safe_until(),
// because clocks differ and a kill takes time.
// Zero: the server needs no deadline.
// std::nullopt: the facts do not suffice for a new deadline, so the guard keeps the present one.
// For example, an agent that has just restarted and finds a writable server does not know yet
// whether it holds the lock.
std::optional<TimePoint> guard_deadline(const Identity& identity,
                                        const Facts& facts,
                                        const Memory& memory) noexcept;
// An upper limit for the guard's deadline while a running primary binds the lock to a new session.
// With a shorter ttl, the new session can end before the old one, but after the write only the new
// session protects the lock. So the guard gets this limit before the write: afterwards it could be
// too late, because the answer might be lost or the agent might die. std::nullopt: no limit is
// needed.
std::optional<TimePoint> guard_limit(const Identity& identity, const Facts& facts) noexcept;
// Whether more than our member key depends on the store session. This is so if the node has the
// lock or the claim on `initialize`, if it has just requested one of them, or if its server might
// be a primary.
bool needs_session(const Identity& identity, const Facts& facts, const Memory& memory) noexcept;
// Whether our session keeps a lock that this node can't use: its server is not a primary, and its
// last read of the store has failed. Renewals can succeed while reads fail, for example if the
// network drops large packets. They would keep the lock from all other nodes.
bool blocks_lock(const Identity& identity, const Facts& facts) noexcept;

// What the data directory must store about the cluster now. Null if the stored data need no change.
// Until this agent has read the cluster from the store, the data directory keeps what the agent's
// previous run stored.
const ClusterMemory* memory_to_store(const Facts& facts, const Memory& memory) noexcept;
// The state and the role that this node publishes in its member key. States are "running",
// "creating replica" and so on. Roles are "primary", "replica", "demoted" and so on.
std::string member_state(const Identity& identity, const Facts& facts, const Memory& memory);
std::string member_role(const Identity& identity, const Facts& facts, const Memory& memory);
// What this node tells the other members together with the WAL position in `facts.node`.
Ballot ballot(const Facts& facts, const Memory& memory) noexcept;
// As Member::disk_problem. Empty: no commit waits for a disk that hangs.
std::string disk_problem(const Identity& identity, const Facts& facts, const Memory& memory);
// The address at which other nodes reach this node's server. If the port or the listen addresses
// are changed in the configuration, the old address stays valid until the server has been
// restarted.
std::string conn_url(const Identity& identity, const Facts& facts);
// The result of name_in_use(): whether another agent might be using this node's name.
struct NameInUse {
  std::string why;  // why the name is in use; empty: it is free, unless an agent answers at api_url
  std::string api_url;  // where to ask for the agent that may use the name; empty: do not ask
  bool only_answer_counts = false;  // the address never expires, so silence there means nothing
};
// Called when an agent starts, before it writes anything to the store. The store may have keys with
// our name from another agent: an earlier one with other data, or one on another machine. The
// PostgreSQL server of that agent might still accept writes. So while the name is in use, this
// agent does not start its work. `home` is NodeView::home, which identifies our data directory.
NameInUse name_in_use(const Identity& identity,
                      const ClusterView& cluster,
                      const std::string& home);
// Whether this answer to `GET /patroni` comes from an agent with the name `name`. With a `scope`,
// the answer must show that the agent belongs to this cluster.
bool is_agent_named(const NodeName& name, std::string_view body, const Scope& scope = {});
// The timing that applies now (ttl, loop_wait and so on): from the cluster's configuration in the
// store or, without one, from this node's own.
const Timing& timing(const Identity& identity, const StoreFacts& facts) noexcept;

// Keeps the facts of one node: step() adds an event to them, and then calls decide().
class Machine {
 public:
  explicit Machine(Identity identity) : identity_(std::move(identity)) {}
  Decision step(TimePoint now, WallTime wall, Event event);
  const Identity& identity() const noexcept { return identity_; }
  const Facts& facts() const noexcept { return facts_; }
  const Memory& memory() const noexcept { return memory_; }

 private:
  void mark_started(const std::vector<Effect>& effects);

  Identity identity_;
  Facts facts_;
  Memory memory_;
};

// Rules are tried in order. The first rule that applies makes the decision.
struct NamedRule {
  std::string_view name;
  std::string_view sentence;
};
// All rules, in the order in which they are tried. If no rule decides, the decision has the name
// "waiting". `spiloctl rules` prints this list.
std::span<const NamedRule> all_rules() noexcept;

}  // namespace spilo::ha
