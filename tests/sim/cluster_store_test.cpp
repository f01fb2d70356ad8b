#include "runtime/cluster_store.hpp"

#include <doctest/doctest.h>

#include "model/codec.hpp"
#include "model/keys.hpp"
#include "support/run_simulated.hpp"
#include "testing/world/sim_dcs.hpp"

using namespace spilo;
using namespace spilo::testing;
using namespace std::chrono_literals;

namespace {

struct Fixture {
  template <class T>
  Result<T> run(NodeId node, Async<T> op) {
    return test::run_simulated(world, node, std::move(op));
  }
  TimePoint soon() { return world.now() + 5s; }
  SessionId open(NodeId node, SimStore& store, Duration ttl = 30s) {
    const auto lease = run(node, store.renew(ttl, soon()));
    REQUIRE(lease.has_value());
    return lease->session;
  }
  ClusterView load() {
    const auto view = run(n1, one.load(dcs::Freshness::linearizable, soon()));
    REQUIRE(view.has_value());
    return *view;
  }
  Result<ha::LockAcquired> acquire(NodeId node,
                                   ClusterStore& cluster,
                                   const char* name,
                                   const SessionId& session,
                                   ha::AcquireLock order) {
    return run(node, cluster.acquire_lock(NodeName(name), session, order, soon()));
  }

  SimWorld world{11};
  NodeId n1 = world.add_node("n1"), n2 = world.add_node("n2");
  SimDcs dcs{world};
  Scope scope{"batman"};
  SimStore store1{dcs, n1, scope}, store2{dcs, n2, scope};
  ClusterStore one{store1, world.clock(n1)}, two{store2, world.clock(n2)};
};

// A store that does not permit the deletion of one key.
class RefusingStore final : public dcs::Store {
 public:
  RefusingStore(dcs::Store& store, std::string refused)
      : store_(store), refused_(std::move(refused)) {}
  dcs::Limits limits() const noexcept override { return store_.limits(); }
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override {
    return store_.read(freshness, deadline);
  }
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override {
    for (const auto& change : transaction.changes())
      if (change.key == refused_) co_return Error(errc::denied, refused_);
    co_return co_await store_.commit(std::move(transaction), deadline);
  }
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override {
    return store_.renew(ttl, deadline);
  }
  Async<void> end_session(TimePoint deadline) override { return store_.end_session(deadline); }
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline) override {
    return store_.changed_since(seen, deadline);
  }

 private:
  dcs::Store& store_;
  std::string refused_;
};

}  // namespace

TEST_CASE("cluster store: a removal that is refused leaves the cluster's own keys complete") {
  Fixture f;
  for (const char* key : {"config", "leader", "members/n1", "sync", "term"})
    f.dcs.put(f.scope, key, "{}");
  const auto erase_without = [&](const char* refused) {
    RefusingStore store(f.store1, refused);
    ClusterStore cluster(store, f.world.clock(f.n1));
    return f.run(f.n1, cluster.erase_all(f.soon()));
  };
  CHECK(is_certain(erase_without("term").error()));
  CHECK(f.dcs.snapshot(f.scope).all().size() == 5);
  CHECK_FALSE(is_certain(erase_without("members/n1").error()));
  CHECK(f.dcs.snapshot(f.scope).all().size() == 1);
  CHECK(erase_without("").has_value());
}

TEST_CASE("cluster store: the lock and its term are taken in one step, once") {
  Fixture f;
  const auto s1 = f.open(f.n1, f.store1);
  const auto s2 = f.open(f.n2, f.store2);
  ha::AcquireLock order;
  order.next.timeline = TimelineId{3};
  const auto granted = f.acquire(f.n1, f.one, "n1", s1, order);
  REQUIRE(granted.has_value());
  CHECK(granted->leader.holder == NodeName("n1"));
  CHECK(granted->leader.session == s1);
  CHECK(granted->term.number == 1);
  CHECK(f.dcs.peek(f.scope, "leader")->value == "n1");
  CHECK(f.dcs.peek(f.scope, "leader")->owner == s1);
  CHECK(f.dcs.peek(f.scope, "term")->value == R"({"number":1,"holder":"n1","timeline":3})");

  const auto view = f.load();
  CHECK(view.leader == granted->leader);
  CHECK(view.term == granted->term);
  CHECK(f.acquire(f.n2, f.two, "n2", s2, order).error().is(errc::conflict));
}

TEST_CASE("cluster store: a lost lock can be taken back only if no other node has led since") {
  Fixture f;
  const auto s1 = f.open(f.n1, f.store1);
  const auto s2 = f.open(f.n2, f.store2);
  const auto first = f.acquire(f.n1, f.one, "n1", s1, ha::AcquireLock());
  REQUIRE(first.has_value());
  ha::ReleaseLock release;
  release.held = first->leader;
  REQUIRE(f.run(f.n1, f.one.release_lock(release, f.soon())).has_value());

  ha::AcquireLock next;
  next.term = first->term;
  const auto second = f.acquire(f.n2, f.two, "n2", s2, next);
  REQUIRE(second.has_value());
  CHECK(second->term.number == 2);
  ha::ReleaseLock away;
  away.held = second->leader;
  REQUIRE(f.run(f.n2, f.two.release_lock(away, f.soon())).has_value());
  // The lock is free again, but n2 has led meanwhile. So n1 must not take the lock with the term
  // that it read before.
  CHECK(f.acquire(f.n1, f.one, "n1", s1, next).error().is(errc::conflict));
}

TEST_CASE("cluster store: a restarted leader rebinds its own key, and only that one") {
  Fixture f;
  const auto old_session = f.open(f.n1, f.store1);
  const auto first = f.acquire(f.n1, f.one, "n1", old_session, ha::AcquireLock());
  REQUIRE(first.has_value());
  SimStore restarted(f.dcs, f.n1, f.scope);
  ClusterStore again(restarted, f.world.clock(f.n1));
  const auto session = f.open(f.n1, restarted);
  ha::AcquireLock order;
  order.rebind = first->leader.version;
  order.term = first->term;
  const auto rebound = f.acquire(f.n1, again, "n1", session, order);
  REQUIRE(rebound.has_value());
  CHECK(f.dcs.peek(f.scope, "leader")->owner == session);
  CHECK(f.acquire(f.n1, again, "n1", session, order).error().is(errc::conflict));
}

TEST_CASE("cluster store: release writes the end of the WAL, and never frees another node's lock") {
  Fixture f;
  const auto s1 = f.open(f.n1, f.store1);
  const auto s2 = f.open(f.n2, f.store2);
  const auto first = f.acquire(f.n1, f.one, "n1", s1, ha::AcquireLock());
  REQUIRE(first.has_value());
  ha::ReleaseLock order;
  order.held = first->leader;
  order.status = R"({"optime":77})";
  REQUIRE(f.run(f.n1, f.one.release_lock(order, f.soon())).has_value());
  CHECK_FALSE(f.dcs.peek(f.scope, "leader").has_value());
  CHECK(f.load().status.optime == Lsn{77});

  ha::AcquireLock take;
  take.term = first->term;
  REQUIRE(f.acquire(f.n2, f.two, "n2", s2, take).has_value());
  order.status = R"({"optime":1})";
  CHECK(f.run(f.n1, f.one.release_lock(order, f.soon())).error().is(errc::conflict));
  CHECK(f.load().status.optime == Lsn{77});
  CHECK(f.load().leader->holder == NodeName("n2"));
}

TEST_CASE("cluster store: writes obey versions and the fence") {
  Fixture f;
  const auto s1 = f.open(f.n1, f.store1);
  const auto lock = f.acquire(f.n1, f.one, "n1", s1, ha::AcquireLock());
  REQUIRE(lock.has_value());
  const auto write =
      [&](std::string value, std::optional<dcs::Version> at, std::optional<LeaderKey> fence) {
        return f.run(f.n1, f.one.write(keys::config, std::move(value), at, fence, f.soon()));
      };
  const auto created = write(R"({"ttl":30})", dcs::Version{}, {});
  REQUIRE(created.has_value());
  CHECK(write("{}", dcs::Version{}, {}).error().is(errc::conflict));
  const auto changed = write(R"({"ttl":20})", *created, lock->leader);
  REQUIRE(changed.has_value());
  CHECK(write("{}", *created, {}).error().is(errc::conflict));
  CHECK(f.load().config_version == *changed);
  CHECK(write(R"({"ttl":40})", {}, {}).has_value());

  auto stale = lock->leader;
  stale.version.count += 1;
  CHECK(write("{}", {}, stale).error().is(errc::conflict));
  CHECK(f.load().config->timing.ttl == 40s);
  CHECK(f.run(f.n1, f.one.erase(keys::config, *changed, f.soon())).error().is(errc::conflict));
  CHECK(f.run(f.n1, f.one.erase(keys::config, f.load().config_version, f.soon())).has_value());
  CHECK(f.load().config_version == dcs::Version{});
}

TEST_CASE("cluster store: keys that are bound to the session end with it") {
  Fixture f;
  f.open(f.n1, f.store1, 10s);
  REQUIRE(f.run(f.n1, f.one.publish_member(NodeName("n1"), "{}", f.soon())).has_value());
  ha::WriteKey claim;
  claim.key = keys::initialize;
  claim.at = dcs::Version{};
  claim.session_bound = true;
  REQUIRE(f.run(f.n1, f.one.write(claim, f.soon())).has_value());
  CHECK(f.load().members.size() == 1);
  CHECK(f.load().initialize == "");
  f.world.run_for(11s);
  CHECK(f.load().members.empty());
  CHECK_FALSE(f.load().initialize.has_value());
}

TEST_CASE("cluster store: a write without an answer is ambiguous, whatever the store did") {
  Fixture f;
  const auto s1 = f.open(f.n1, f.store1);
  f.dcs.link(f.n1).lose_answer_permille = 1000;
  const auto lost = f.acquire(f.n1, f.one, "n1", s1, ha::AcquireLock());
  REQUIRE(lost.has_error());
  CHECK(lost.error().is(errc::ambiguous));
  f.dcs.heal_links();
  CHECK(f.load().leader->holder == NodeName("n1"));
  f.dcs.set_down(SimDcs::Down::refusing);
  const auto refused = f.run(f.n1, f.one.write("status", "{}", {}, {}, f.soon()));
  CHECK(refused.error().is(errc::unavailable));
  CHECK(refused.error().detail().starts_with("writing status: "));
}

TEST_CASE("cluster store: all keys of a cluster are read, and can be erased") {
  Fixture f;
  const std::pair<const char*, const char*> content[] = {
      {"initialize", "7268616322854375442"},
      {"leader", "n1"},
      {"members/n2", R"({"state":"running","role":"replica"})"},
      {"members/n1", R"({"state":"running","role":"primary"})"},
      {"config", R"({"ttl":30,"loop_wait":10,"retry_timeout":10})"},
      {"failover", R"({"leader":"n1","member":"n2"})"},
      {"sync", R"({"leader":"n1","quorum":0,"sync_standby":"n2"})"},
      {"history", R"([[1,10,"x"]])"},
      {"optime/leader", "55"},
      {"failsafe", R"({"n1":"http://n1:8008/patroni"})"},
      {"term", R"({"number":4,"holder":"n1","timeline":2})"},
      {"foreign", "\xff"},
  };
  for (const auto& [key, value] : content) f.dcs.put(f.scope, key, value);
  const auto before = f.world.now();
  auto view = f.load();
  CHECK(view.initialize == "7268616322854375442");
  CHECK(view.leader->holder == NodeName("n1"));
  CHECK(view.leader->session.empty());
  REQUIRE(view.members.size() == 2);
  CHECK(view.members[0].name == NodeName("n1"));
  CHECK(view.member(NodeName("n2"))->role == "replica");
  CHECK(view.member(NodeName("n3")) == nullptr);
  CHECK(view.config->timing.ttl == 30s);
  CHECK(view.failover.candidate == NodeName("n2"));
  CHECK(view.failover.version == f.dcs.peek(f.scope, "failover")->version);
  CHECK(view.sync.voters == std::vector{NodeName("n2")});
  CHECK(view.timeline() == TimelineId{2});
  CHECK(view.status.optime == Lsn{55});
  CHECK(view.failsafe->size() == 1);
  CHECK(view.term.number == 4);
  CHECK(view.read_started == before);
  f.dcs.put(f.scope, "status", R"({"optime":66})");
  f.dcs.put(f.scope, "config", "{broken");
  view = f.load();
  CHECK(view.status.optime == Lsn{66});
  CHECK_FALSE(view.config.has_value());
  CHECK(view.config_version != dcs::Version{});

  REQUIRE(f.run(f.n1, f.one.erase_all(f.soon())).has_value());
  CHECK(f.dcs.snapshot(f.scope).all().empty());
}

TEST_CASE("cluster store: a grant can require a configuration without writing it") {
  Fixture f;
  const auto s1 = f.open(f.n1, f.store1);
  ha::AcquireLock order;
  f.dcs.put(f.scope, "config", R"({"ttl":30})");
  order.config_version = f.load().config_version;
  f.dcs.put(f.scope, "config", R"({"ttl":20})");
  CHECK(f.acquire(f.n1, f.one, "n1", s1, order).error().is(errc::conflict));
  order.config_version = f.load().config_version;
  CHECK(f.acquire(f.n1, f.one, "n1", s1, order).has_value());
  CHECK(f.load().config_version == order.config_version);
}
