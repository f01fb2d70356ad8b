#include "testing/checkers/checkers.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "model/codec.hpp"
#include "model/keys.hpp"
#include "runtime/cluster_store.hpp"
#include "testing/world/sim_peers.hpp"

namespace spilo::testing {

bool Truth::overslept(const std::string& server) const {
  constexpr Duration may_answer = std::chrono::milliseconds(200);
  const auto found = sleepers.find(server);
  if (found == sleepers.end()) return false;
  const auto& [lease_ends, woke_up] = found->second;
  return lease_ends <= woke_up.value_or(world.now()) &&
         (!woke_up || world.now() < *woke_up + may_answer);
}

// ---- SplitBrainChecker --------------------------------------------------------------------------

// True if this server is allowed to stay writable beside a new primary. Nothing can end it in time,
// because its machine is suspended or the cluster is paused.
bool SplitBrainChecker::may_live_on(const std::string& server) const {
  return truth_.overslept(server) || truth_.unfenced.contains(server);
}

void SplitBrainChecker::became_writable(SimServer& server) {
  for (const auto& [name, period] : writable_)
    if (truth_.promises_hold() && !may_live_on(name) && !truth_.overslept(server.name()))
      truth_.world.violation(
          fmt::format("split brain: {} becomes writable while {} still is", server.name(), name));
  writable_[server.name()] = server.period();
  if (truth_.overslept(server.name())) return;  // promoted before its suspension; ends soon
  if (truth_.lost_its_lease(server.name())) return;
  newest_period_ = server.period();
  newest_ = server.name();
}

void SplitBrainChecker::no_longer_writable(SimServer& server) {
  writable_.erase(server.name());
}

void SplitBrainChecker::acknowledged(SimServer& server, std::uint64_t row) {
  if (!truth_.promises_hold() || may_live_on(server.name())) return;
  if (server.period() < newest_period_)
    truth_.world.violation(
        fmt::format("split brain: {} acknowledges row {} after {} became writable",
                    server.name(),
                    row,
                    newest_));
  const auto holder = truth_.holder();
  if (!holder.empty() && holder != server.name() && !truth_.lock_is_old())
    truth_.world.violation(
        fmt::format("past its lease: {} acknowledges row {} while {} holds the lock",
                    server.name(),
                    row,
                    holder));
}

// ---- StaleReadChecker ---------------------------------------------------------------------------

void StaleReadChecker::acknowledged(SimServer& server, std::uint64_t row) {
  for (const auto* old : truth_.servers->all()) {
    if (!old->answers() || old->period() >= server.period()) continue;
    // Without the gate, only the guard ends the answers of a server.
    const auto& name = old->name();
    if (!old->is_gated() && (truth_.overslept(name) || truth_.orphans.contains(name))) continue;
    truth_.world.violation(fmt::format(
        "stale read: {} answers after {} has acknowledged row {}", name, server.name(), row));
  }
}

// ---- TokenChecker -------------------------------------------------------------------------------

void TokenChecker::became_writable(SimServer& server) {
  if (truth_.overslept(server.name()) || truth_.lost_its_lease(server.name())) return;
  newest_period_ = server.period();
  newest_ = server.name();
}

void TokenChecker::store_changed(const SimServer* holder) {
  if (!truth_.dcs.peek(truth_.scope, keys::term)) newest_period_ = 0;
  const auto name = holder != nullptr ? holder->name() : std::string();
  if (name == last_holder_) return;
  last_holder_ = name;
  // If the leader key is older than the last change, a backup of the store names an earlier leader.
  // That is no new grant.
  const auto lock = truth_.dcs.peek(truth_.scope, keys::leader);
  if (lock && lock->version.count < truth_.dcs.snapshot(truth_.scope).index().value) return;
  if (holder != nullptr && holder->writable() && holder->period() < newest_period_)
    truth_.world.violation(fmt::format(
        "token: {} is granted the lock for its old primary, but {} has led since", name, newest_));
}

// ---- PositionChecker ----------------------------------------------------------------------------

void PositionChecker::store_changed() {
  const auto lock = truth_.dcs.peek(truth_.scope, keys::leader);
  const auto status = truth_.dcs.peek(truth_.scope, keys::status);
  const auto version = status ? status->version : spilo::dcs::Version{};
  const auto position = status ? codec::parse_status(status->value).optime : Lsn{};
  // The store shows a backup if the version of `status` goes back, or if `status` has changed, but is
  // not the latest change.
  const bool latest = version.count >= truth_.dcs.snapshot(truth_.scope).index().value;
  const bool restored = version.count < status_.count || (version != status_ && !latest);
  const bool damaged = status && !json::parse(status->value);
  if (!lock || lock->version != lock_ || truth_.lock_is_old() || restored || damaged) {
    lock_ = lock ? lock->version : spilo::dcs::Version{};
    position_ = Lsn{};
    inherited_ = position;
  } else if (status && version != status_) {
    if (position < position_)
      truth_.world.violation(fmt::format("position: {} leads, and `status` goes back from {} to {}",
                                         lock->value,
                                         to_text(position_),
                                         to_text(position)));
    // Before its promotion, a leader repeats the last leader's position when it records a pause. A
    // candidate that an operator has named can have less WAL than that.
    if (position_ != Lsn{} || position != inherited_) position_ = position;
  }
  status_ = version;
}

// ---- PromotionChecker ---------------------------------------------------------------------------

void PromotionChecker::promotion_began(SimServer& server) {
  if (truth_.store_was_emptied && server.data().being_created) truth_.break_promises();
  if (!truth_.promises_hold()) return;
  // During a pause, an operator is allowed to restart a primary, with or without the lock.
  if (server.down() && truth_.unfenced.contains(server.name())) return;
  const auto view = parse_cluster(truth_.dcs.snapshot(truth_.scope), TimePoint{});
  // Do not check a cluster whose creation is not complete, because it has no lock yet.
  if (!view.initialize || !is_valid(SystemId(*view.initialize))) return;
  if (SystemId(*view.initialize) != server.data().system_id)
    truth_.world.violation(
        fmt::format("foreign data: {} with system identifier {} is to lead cluster {}",
                    server.name(),
                    server.data().system_id.str(),
                    *view.initialize));
  const bool granted = view.leader && !truth_.lock_is_old();
  const auto holder = view.leader ? truth_.holder() : std::string("nobody");
  const bool on_promises = !granted && (failsafe_.lives_on_promises(server.name()) ||
                                        truth_.leads_without_key(server.name()));
  if (holder != server.name() && !on_promises)
    truth_.world.violation(
        fmt::format("promotion without the lock: {} while {} holds it", server.name(), holder));
  const auto seen = view.newest_timeline();
  // An operator is allowed to promote a server on an older timeline. It might be the only one left.
  const NodeName member(server.member());
  const bool by_hand = view.failover.leader.empty() && view.failover.candidate == member;
  // An operator can request a failover to a member that is not listed in `failsafe`. With this
  // request the operator declares that the last leader is gone, which might be wrong. So for a
  // while, do not check whether the members keep their promises to that leader.
  if (by_hand && view.failsafe && !view.failsafe->contains(member)) truth_.break_promises();
  // A synchronous standby is allowed to lead without the newest timeline if no commit on that
  // timeline was acknowledged. SyncCommitChecker reports a server that lacks an acknowledged
  // commit.
  const bool synchronous = view.sync.leader == member;
  if (server.data().timeline() < seen && !by_hand && !synchronous)
    truth_.world.violation(
        fmt::format("older timeline: {} is to lead from timeline {}, but the store has seen {}",
                    server.name(),
                    to_int(server.data().timeline()),
                    to_int(seen)));
  if (by_hand && server.data().timeline() < seen) check_newer_copy(server, view);
}

// Checks a candidate that an operator has named and that is on an older timeline. This candidate
// must not lead if it knows of a newer copy of the data.
void PromotionChecker::check_newer_copy(const SimServer& server, const ClusterView& view) {
  const bool counts = view.config && view.config->check_timeline && !view.config->standby_cluster;
  if (!counts || truth_.store_was_emptied || !view.losses.empty()) return;
  for (const auto* other : truth_.servers->all()) {
    const auto* member = view.member(NodeName(other->member()));
    if (member == nullptr || !truth_.book->answered(server.name(), other->name())) continue;
    const auto newer = other->directory().timeline();
    const bool published = member->timeline == newer && member->state != "creating replica";
    if (published && newer > server.data().timeline())
      truth_.world.violation(
          fmt::format("newer copy: an operator's candidate, {}, is to lead from timeline {}, but "
                      "{} has told it of its newer timeline {}",
                      server.name(),
                      to_int(server.data().timeline()),
                      other->name(),
                      to_int(newer)));
  }
}

// ---- LostCommitChecker --------------------------------------------------------------------------

void LostCommitChecker::acknowledged(SimServer&, std::uint64_t row) {
  acknowledged_.push_back(row);
  last_ = truth_.world.now();
  // With `none_may_be_lost`, a commit is acknowledged only when all servers have this commit and
  // all earlier ones. So the data that the servers use now are complete. If a server's directory
  // was replaced while the server was running, the new directory is not in use yet and can still
  // lack commits.
  for (const auto* server : truth_.servers->all()) older_.erase(server->data().copy);
}

void LostCommitChecker::data_replaced(SimServer& server) {
  older_.insert(server.directory().copy);
}

void LostCommitChecker::promotion_began(SimServer& server) {
  // If the server is down, this is a restart of the primary, and not an election.
  if (server.running()) {
    elected_.insert(server.name());
  } else {
    elected_.erase(server.name());
  }
}

std::uint64_t LostCommitChecker::forget_missing(const SimServer& server, std::uint64_t& example) {
  std::set<std::uint64_t> there;
  for (const auto& record : server.data().wal)
    if (record.row != 0) there.insert(record.row);
  const auto missing = std::erase_if(acknowledged_, [&](std::uint64_t row) {
    if (there.contains(row)) return false;
    example = row;
    return true;
  });
  lost_ += missing;
  return missing;
}

void LostCommitChecker::expect_all(const SimServer& primary) {
  std::uint64_t example = 0;
  const auto missing = forget_missing(primary, example);
  if (missing > 0 && none_may_be_lost_)
    truth_.world.violation(
        fmt::format("lost commits: {} leads without {} acknowledged rows, row {} among them",
                    primary.name(),
                    missing,
                    example));
  expect_all_ = true;
}

void LostCommitChecker::became_writable(SimServer& server) {
  std::uint64_t example = 0;
  const auto missing = forget_missing(server, example);
  // If the agent's memory, the disk and the store are all lost, the node creates a different
  // cluster. That cluster can't have the old commits.
  const bool another = truth_.store_was_emptied && server.data().being_created;
  const auto known = std::exchange(truth_.known_when_lost, {});
  if (missing > 0 && !another) check_newest(server, example, known);
  const bool lags = elected_.contains(server.name()) && older_.contains(server.data().copy);
  const bool has_all = none_may_be_lost_ && !lags;
  if (missing > 0 && !another && (has_all || expect_all_))
    truth_.world.violation(fmt::format(
        "lost commits: {} became the primary without {} acknowledged rows, row {} among them ({})",
        server.name(),
        missing,
        example,
        has_all ? "every commit waited for all standbys" : "in a switchover"));
  expect_all_ = false;
}

void LostCommitChecker::check_newest(const SimServer& server,
                                     std::uint64_t missing,
                                     const Truth::KnownMembers& known) {
  const auto members = known.find(server.data().copy);
  if (members == known.end() || truth_.named.contains(server.member())) return;
  // When the simulated cluster begins to follow an external server, it discards its own commits.
  const auto term = truth_.dcs.peek(truth_.scope, keys::term);
  if (term && codec::parse_term(term->value).follows_outside) return;
  for (const auto* other : truth_.servers->all())
    if (members->second.contains(NodeName(other->name())) && other->data().has_row(missing))
      truth_.world.violation(
          fmt::format("store lost: {} became the primary without row {}, which {} has",
                      server.name(),
                      missing,
                      other->name()));
}

// ---- SyncCommitChecker --------------------------------------------------------------------------

namespace {

bool can_write_sync(const ha::Machine& machine) {
  const auto& facts = machine.facts();
  return facts.store_answers && facts.read_failed_at == TimePoint{} &&
         ha::holds_lock(machine.identity(), facts) && facts.failed_writes.empty() &&
         !facts.in_flight.contains(ha::InFlight::sync);
}

}  // namespace

bool SyncCommitChecker::stranger_is_new(const SimServer& primary) {
  constexpr Duration unnoticed_max = std::chrono::seconds(3);
  const auto* stranger = truth_.stranger;
  const bool follows =
      stranger != nullptr && stranger->running() && stranger->upstream() == &primary;
  const bool streams = follows && stranger->streaming();
  const auto period = streams ? primary.period() : 0;
  // The primary's agent gets some time to notice the external server that streams under a member's
  // name. As long as the agent is down or frozen, this time does not begin.
  const auto* agent = truth_.book->find(primary.name());
  const bool has_agent = agent != nullptr && !truth_.world.paused(agent->node) &&
                         !truth_.orphans.contains(primary.name());
  if (std::exchange(stranger_at_, period) != period || !has_agent)
    stranger_since_ = truth_.world.now();
  // If the external server uses the slot of a member that is away, the agent can't notice it: there
  // is no member to compare it with. Its first reply can already confirm commits that it lacks: see
  // SimServer::greet().
  return (follows && truth_.stranger_has_slot) ||
         (streams && truth_.world.now() < stranger_since_ + unnoticed_max);
}

void SyncCommitChecker::configured(bool synchronous) {
  synchronous_ = synchronous;
  if (!synchronous) rows_.clear();
}

void SyncCommitChecker::acknowledged(SimServer& server, std::uint64_t row) {
  if (stranger_is_new(server) || !synchronous_) return;
  const auto entry = truth_.dcs.peek(truth_.scope, keys::sync);
  if (entry && codec::parse_sync(entry->value).leader.str() == server.member()) rows_.insert(row);
}

void SyncCommitChecker::after_step(NodeId node, const ha::Machine& machine) {
  // A shared name breaks an assumption. So the leader needs a working store to correct `sync`.
  if (truth_.stranger != nullptr && truth_.stranger->upstream() != nullptr &&
      truth_.stranger->upstream()->name() == truth_.world.name(node) && !can_write_sync(machine))
    stranger_since_ = truth_.world.now();
  auto& cold = truth_.cold_restore;
  if (!cold || cold->granted) return;
  const auto& name = truth_.world.name(node);
  const auto now = truth_.world.now();
  const auto& facts = machine.facts();
  const auto key = truth_.dcs.peek(truth_.scope, keys::member(machine.identity().node));
  if (!cold->witnessed && cold->witnesses.contains(name) && facts.cluster && key &&
      key->owner == facts.session && !machine.memory().published.home.empty())
    cold->witnessed = now;
  if (truth_.holder() != name || truth_.lock_is_old()) return;
  cold->granted = now;
}

// True if the store was restored while no agent ran, and this server may lead without the commits
// since the backup. Its notes are not newer than the backup, and no witness has reached the store
// before the grant.
bool SyncCommitChecker::cannot_know_of_restore(const SimServer& server) const {
  constexpr Duration report_takes = std::chrono::seconds(1);
  const auto& cold = truth_.cold_restore;
  if (!cold || !cold->granted || cold->witnesses.contains(server.name())) return false;
  return !cold->witnessed || *cold->witnessed + report_takes >= *cold->granted;
}

void SyncCommitChecker::became_writable(SimServer& server) {
  const bool unknowing = cannot_know_of_restore(server);
  truth_.cold_restore.reset();
  std::set<std::uint64_t> missing = rows_;
  for (const auto& record : server.data().wal) missing.erase(record.row);
  if (missing.empty()) return;
  const bool excused = truth_.named.contains(server.member()) || !truth_.promises_hold() ||
                       truth_.store_was_emptied || unknowing;
  if (!excused)
    truth_.world.violation(
        fmt::format("synchronous: {} became the primary without {} rows that clients were told of, "
                    "row {} among them",
                    server.name(),
                    missing.size(),
                    *missing.begin()));
  for (const auto row : missing) rows_.erase(row);
}

// ---- DivergenceChecker --------------------------------------------------------------------------

void DivergenceChecker::diverged_unnoticed(SimServer& standby, SimServer& upstream) {
  if (!told_.emplace(standby.name(), upstream.name()).second) return;
  truth_.world.violation(
      fmt::format("silent divergence: {} at {} on timeline {} follows {}, whose log of the same "
                  "timeline differs",
                  standby.name(),
                  to_text(standby.data().end()),
                  to_int(standby.data().timeline()),
                  upstream.name()));
}

// ---- LeaseChecker -------------------------------------------------------------------------------

void LeaseChecker::after_step(NodeId node, const ha::Machine& machine, const SimGuard& guard) {
  // Remember the latest end of the failsafe promises. The other members keep a promise even if this
  // node no longer needs it.
  auto& promised = promised_[node];
  promised = std::max(promised, machine.memory().failsafe_until);
  if (!truth_.promises_hold()) return;
  const auto& facts = machine.facts();
  if (facts.session.empty()) return;
  const auto expires = truth_.dcs.session_expires(facts.session);
  // The session is gone. Either it has expired at the right time, or the store has ended it too
  // early. The second case was already recorded as a broken promise.
  if (!expires) return;
  const auto& clock = truth_.world.clock(node);
  const auto believed = clock.to_world(facts.session_valid_until);
  if (believed > *expires + allowance_)
    truth_.world.violation(fmt::format("lease: {} believes session {} until {} us after its end",
                                       truth_.world.name(node),
                                       facts.session.str(),
                                       (believed - *expires).count() / 1000));
  const auto deadline = guard.deadline();
  const auto& name = truth_.world.name(node);
  // The lock can still be bound to the session of the previous agent process.
  const auto lock = truth_.dcs.peek(truth_.scope, keys::leader);
  const bool ours = lock && truth_.holder() == name;
  if (!guard.server_lives() || (ours && lock->owner == facts.session)) truth_.orphans.erase(name);
  if (truth_.orphans.contains(name)) return;
  // If the store was emptied or restored, or the leader key was deleted, the store does not show the
  // lease that the guard counts on. There is nothing to compare the guard's deadline with.
  if ((!lock && truth_.store_was_emptied) || truth_.lock_is_old() || truth_.leads_without_key(name))
    return;
  const auto bound = ours ? truth_.dcs.session_expires(lock->owner) : expires;
  if (!bound || !guard.server_lives() || truth_.unfenced.contains(name)) return;
  if (deadline == TimePoint{} || promised >= deadline || promised > facts.session_valid_until)
    return;
  const auto ends = clock.to_world(deadline) + guard.kill_max;
  if (ends > *bound + allowance_ && machine.memory().reclaim_until < deadline)
    truth_.world.violation(
        fmt::format("guard: the server of {} may live {} us longer than session {}",
                    name,
                    (ends - *bound).count() / 1000,
                    ours ? lock->owner.str() : facts.session.str()));
}

// ---- FailsafeChecker ----------------------------------------------------------------------------

void FailsafeChecker::agent_started(const NodeName& node) {
  auto& belief = beliefs_[node];
  belief =
      Belief{.member = belief.member.empty() ? node : belief.member, .started = truth_.world.now()};
}

void FailsafeChecker::after_step(NodeId node, const ha::Machine& machine) {
  const auto& memory = machine.memory();
  const auto& clock = truth_.world.clock(node);
  auto& mine = beliefs_[NodeName(truth_.world.name(node))];
  mine.member = machine.identity().node;
  mine.promised.clear();
  for (const auto& [leader, promise] : memory.promises)
    mine.promised[leader] = clock.to_world(promise.until);
  const bool news = clock.to_world(memory.failsafe_until) != mine.lives_until;
  mine.lives_until = clock.to_world(memory.failsafe_until);
  if (!news || mine.lives_until <= truth_.world.now() || !machine.facts().cluster ||
      !machine.facts().cluster->failsafe)
    return;
  const auto& ttl = ha::timing(machine.identity(), machine.facts()).ttl;
  for (const auto& [name, url] : *machine.facts().cluster->failsafe) {
    if (name == machine.identity().node) continue;
    // Another machine might have taken over this member's name since the key `failsafe` was
    // written. So look at the promises of all machines with this name.
    TimePoint until{};
    for (const auto& [at, other] : beliefs_) {
      if (other.member != name) continue;
      const auto promise = other.promised.find(machine.identity().node);
      if (promise != other.promised.end()) until = std::max(until, promise->second);
      until = std::max(until, other.started + ttl);
    }
    if (until + allowance_ < mine.lives_until)
      truth_.world.violation(
          fmt::format("failsafe: {} relies on the promise of {} for {} us longer than was promised",
                      machine.identity().node.str(),
                      name.str(),
                      (mine.lives_until - until).count() / 1000));
  }
}

bool FailsafeChecker::lives_on_promises(const std::string& name) const {
  const auto found = beliefs_.find(NodeName(name));
  return found != beliefs_.end() && truth_.world.now() < found->second.lives_until;
}

// ---- RequestChecker -----------------------------------------------------------------------------

std::uint64_t RequestChecker::asked(NodeId node) {
  requests_.push_back({node, 0, false});
  return requests_.size() - 1;
}

void RequestChecker::answered(std::uint64_t request, int status) {
  auto& one = requests_.at(request);
  ++answered_;
  if (++one.answers > 1)
    truth_.world.violation(
        fmt::format("request {} was answered {} times, now with {}", request, one.answers, status));
}

void RequestChecker::agent_ended(NodeId node) {
  for (auto& one : requests_)
    if (one.node == node && one.answers == 0) one.void_ = true;
}

std::size_t RequestChecker::open() const noexcept {
  return static_cast<std::size_t>(std::ranges::count_if(
      requests_, [](const Request& one) { return one.answers == 0 && !one.void_; }));
}

void RequestChecker::check_all_answered() {
  for (std::size_t i = 0; i < requests_.size(); ++i)
    if (requests_[i].answers == 0 && !requests_[i].void_)
      truth_.world.violation(fmt::format(
          "request {} to {} was never answered", i, truth_.world.name(requests_[i].node)));
}

}  // namespace spilo::testing
