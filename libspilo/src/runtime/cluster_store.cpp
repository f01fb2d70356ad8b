#include "runtime/cluster_store.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "model/codec.hpp"
#include "model/keys.hpp"

namespace spilo {
namespace {

void require_lock(dcs::Transaction& transaction, const LeaderKey& held) {
  transaction.require(keys::leader, dcs::Condition::at(held.version));
}

// Returns the version that the key has after a successful commit. If the store does not report it,
// returns an Error, and the caller must read the key again.
Result<dcs::Version> written(const Result<dcs::Committed>& committed, const std::string& key) {
  if (!committed) return committed.error().in("writing " + key);
  if (const auto version = committed->version_of(key)) return *version;
  return Error(errc::ambiguous, "writing " + key + ": the store reported no version of it");
}

ClusterStatus parse_optime(const dcs::Snapshot& snapshot) {
  if (const auto* status = snapshot.find(keys::status)) return codec::parse_status(status->value);
  if (const auto* optime = snapshot.find(keys::optime)) return codec::parse_status(optime->value);
  return {};
}

std::optional<Member> member_in(const dcs::Entry& entry) {
  const std::string_view prefix = keys::members;
  if (!entry.key.starts_with(prefix) || entry.key.size() == prefix.size()) return {};
  auto member = codec::parse_member(NodeName(entry.key.substr(prefix.size())), entry.value);
  member.session = entry.owner;
  member.key_version = entry.version;
  return member;
}

void parse_members(const dcs::Snapshot& snapshot, ClusterView& out) {
  for (const auto& entry : snapshot.under(keys::members)) {
    auto member = member_in(entry);
    if (!member) continue;
    auto& list = member->left ? out.left : out.members;
    list.push_back(std::move(*member));
  }
  std::ranges::sort(out.members, {}, &Member::name);
}

}  // namespace

std::vector<Member> parse_member_writes(const std::vector<dcs::Entry>& writes) {
  std::vector<Member> members;
  for (const auto& entry : writes) {
    auto member = member_in(entry);
    if (!member) return {};
    members.push_back(std::move(*member));
  }
  return members;
}

ClusterView parse_cluster(const dcs::Snapshot& snapshot, TimePoint read_started) {
  ClusterView out;
  if (const auto* entry = snapshot.find(keys::initialize)) {
    out.initialize = entry->value;
    out.initialize_version = entry->version;
    out.initialize_session = entry->owner;
  }
  if (const auto* entry = snapshot.find(keys::leader))
    out.leader = LeaderKey{NodeName(entry->value), entry->version, entry->owner};
  parse_members(snapshot, out);
  if (const auto* entry = snapshot.find(keys::config)) {
    if (auto document = json::parse(entry->value)) {
      out.config = parse_dynamic_config(*document);
      if (!out.config) out.unusable_config = std::move(*document);
    }
    out.config_version = entry->version;
  }
  if (const auto* entry = snapshot.find(keys::failover)) {
    out.failover = codec::parse_failover(entry->value);
    out.failover.version = entry->version;
  }
  if (const auto* entry = snapshot.find(keys::sync)) {
    out.sync = codec::parse_sync(entry->value);
    out.sync.version = entry->version;
  }
  if (const auto* entry = snapshot.find(keys::history))
    out.history = codec::parse_history(entry->value);
  out.status = parse_optime(snapshot);
  if (const auto* entry = snapshot.find(keys::status)) out.status_version = entry->version;
  if (const auto* entry = snapshot.find(keys::failsafe)) {
    out.failsafe = codec::parse_failsafe(entry->value);
    out.failsafe_version = entry->version;
  }
  if (const auto* entry = snapshot.find(keys::term)) {
    out.term = codec::parse_term(entry->value);
    out.term.version = entry->version;
  }
  if (const auto* entry = snapshot.find(keys::losses))
    out.losses = codec::parse_losses(entry->value);
  if (const auto* entry = snapshot.find(keys::upgrade)) {
    if (auto document = json::parse(entry->value)) out.upgrade = std::move(*document);
    out.upgrade_version = entry->version;
  }
  out.index = snapshot.index();
  out.read_started = read_started;
  return out;
}

Async<ClusterView> ClusterStore::load(dcs::Freshness freshness, TimePoint deadline) {
  const auto started = clock_.now();  // taken before the read, because the data may be that old
  const auto snapshot = co_await store_.read(freshness, deadline);
  if (!snapshot) co_return snapshot.error().in("reading the cluster");
  auto view = parse_cluster(*snapshot, started);
  co_return view;
}

Async<ha::LockAcquired> ClusterStore::acquire_lock(NodeName self,
                                                   SessionId session,
                                                   ha::AcquireLock order,
                                                   TimePoint deadline) {
  ha::LockAcquired granted;
  auto& term = granted.term;
  term = std::move(order.next);
  term.number = std::max(order.term.number + 1, term.number);
  term.holder = self;
  dcs::Transaction transaction;
  transaction.require(keys::leader,
                      order.rebind ? dcs::Condition::at(*order.rebind) : dcs::Condition::absent());
  transaction.require(keys::term, at_or_absent(order.term.version));
  if (order.request != dcs::Version{})
    transaction.require(keys::failover, dcs::Condition::at(order.request));
  if (order.sync) transaction.require(keys::sync, at_or_absent(order.sync->version));
  transaction.put(keys::leader, self.str(), dcs::Binding::session);
  transaction.put(keys::term, codec::dump_term(term));
  if (order.sync) transaction.put(keys::sync, codec::dump_sync(*order.sync));
  if (order.losses) transaction.put(keys::losses, codec::dump_losses(*order.losses));
  if (!order.config.empty() || order.config_version != dcs::Version{})
    transaction.require(keys::config, at_or_absent(order.config_version));
  if (!order.config.empty()) transaction.put(keys::config, std::move(order.config));
  if (!order.status.empty()) {
    granted.paused = codec::parse_status(order.status).paused;
    transaction.require(keys::status, at_or_absent(order.status_version));
    transaction.put(keys::status, std::move(order.status));
  }
  const auto committed = co_await store_.commit(std::move(transaction), deadline);

  const auto lock = written(committed, keys::leader);
  if (!lock) co_return lock.error();
  const auto count = written(committed, keys::term);
  if (!count) co_return count.error();
  if (order.sync) {
    const auto sync = written(committed, keys::sync);
    if (!sync) co_return sync.error();
    granted.sync = std::move(order.sync);
    granted.sync->version = *sync;
  }
  term.version = *count;
  granted.leader.holder = std::move(self);
  granted.leader.version = *lock;
  granted.leader.session = std::move(session);
  co_return granted;
}

Async<void> ClusterStore::release_lock(ha::ReleaseLock order, TimePoint deadline) {
  dcs::Transaction transaction;
  require_lock(transaction, order.held);
  transaction.erase(keys::leader);
  // The other members have promised not to take the lock for some time. `released` tells them that
  // they need not wait for the end of that time.
  if (order.term && order.term->version != dcs::Version{}) {
    order.term->released = true;
    transaction.require(keys::term, dcs::Condition::at(order.term->version));
    transaction.put(keys::term, codec::dump_term(*order.term));
  }
  if (!order.status.empty()) transaction.put(keys::status, std::move(order.status));
  if (order.sync) {
    transaction.require(keys::sync, dcs::Condition::at(order.sync->version));
    transaction.put(keys::sync, codec::dump_sync(*order.sync));
  }
  const auto committed = co_await store_.commit(std::move(transaction), deadline);
  if (!committed) co_return committed.error().in("releasing the lock");
  co_return Result<void>();
}

Async<void> ClusterStore::publish_member(NodeName self, std::string value, TimePoint deadline) {
  const auto key = keys::member(self);
  dcs::Transaction transaction;
  transaction.put(key, std::move(value), dcs::Binding::session);
  const auto committed = co_await store_.commit(std::move(transaction), deadline);
  if (!committed) co_return committed.error().in("writing " + key);
  co_return Result<void>();
}

Async<dcs::Version> ClusterStore::write(std::string key,
                                        std::string value,
                                        std::optional<dcs::Version> at,
                                        std::optional<LeaderKey> fence,
                                        TimePoint deadline) {
  ha::WriteKey order{
      .key = std::move(key), .value = std::move(value), .at = at, .fence = std::move(fence)};
  return write(std::move(order), deadline);
}

Async<dcs::Version> ClusterStore::write(ha::WriteKey order, TimePoint deadline) {
  dcs::Transaction transaction;
  if (order.fence) require_lock(transaction, *order.fence);
  if (order.at) transaction.require(order.key, at_or_absent(*order.at));
  if (order.config_version != dcs::Version{})
    transaction.require(keys::config, dcs::Condition::at(order.config_version));
  const auto binding = order.session_bound ? dcs::Binding::session : dcs::Binding::permanent;
  transaction.put(order.key, std::move(order.value), binding);
  const auto committed = co_await store_.commit(std::move(transaction), deadline);
  co_return written(committed, order.key);
}

Async<void> ClusterStore::erase(std::string key, dcs::Version at, TimePoint deadline) {
  dcs::Transaction transaction;
  transaction.require(key, dcs::Condition::at(at));
  transaction.erase(key);
  const auto committed = co_await store_.commit(std::move(transaction), deadline);
  if (!committed) co_return committed.error().in("erasing " + key);
  co_return Result<void>();
}

Async<void> ClusterStore::erase_all(TimePoint deadline) {
  const auto snapshot = co_await store_.read(dcs::Freshness::linearizable, deadline);
  if (!snapshot) co_return snapshot.error().in("reading what is to be erased");
  // A cluster that keeps only some of its own keys could lose commits: without `sync`, any replica
  // could lead. So erase these keys together. All keys in one transaction might be too many.
  dcs::Transaction own;
  for (const auto& entry : snapshot->all())
    if (!entry.key.contains('/')) own.erase(entry.key);
  if (!own.changes().empty()) {
    const auto erased = co_await store_.commit(std::move(own), deadline);
    if (!erased) co_return erased.error().in("erasing the keys of the cluster");
  }
  for (const auto& entry : snapshot->all()) {
    if (!entry.key.contains('/')) continue;
    dcs::Transaction transaction;
    transaction.erase(entry.key);
    const auto committed = co_await store_.commit(std::move(transaction), deadline);
    if (!committed)
      co_return Error(
          errc::ambiguous,
          fmt::format(
              "the cluster is erased, but not {}: {}", entry.key, committed.error().text()));
  }
  co_return Result<void>();
}

}  // namespace spilo
