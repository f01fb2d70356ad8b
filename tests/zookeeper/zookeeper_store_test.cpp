// Tests the store with one real ZooKeeper server: sessions that end, ACLs, a separate root path,
// server names. ZooKeeper's client library blocks at times, but the event loop must not be blocked.
#include <doctest/doctest.h>

#include <algorithm>

#include "zookeeper/zookeeper_world.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

bool mentions(const Error& error, std::string_view text) {
  return error.detail().find(text) != std::string::npos;
}

// Renews the session until the store reports that it is lost. Returns this error.
Error wait_for_loss(ZookeeperWorld& w, dcs::Store& store, Duration ttl) {
  const auto limit = w.in(60s);
  for (;;) {
    const auto renewed = w.renew(store, ttl, 2s);
    if (renewed.has_error() && renewed.error().is(errc::session_lost)) return renewed.error();
    if (w.clock.now() > limit) return Error(errc::timed_out, "the session lives on");
  }
}
// Each round returns how long the event loop was blocked. A busy machine delays the event loop in
// some rounds, but a blocking call does so in every round. So only the shortest time counts.
constexpr auto blocked = 300ms;
template <class Round>
std::chrono::milliseconds least_of_rounds(Round round) {
  auto least = round();
  for (int i = 1; i < 5 && least >= blocked; ++i) least = std::min(least, round());
  return least;
}
}  // namespace

TEST_CASE(
    "if the server ended a session, this is reported once, its keys are deleted, and a new one is "
    "opened" *
    no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  FlakyProxy proxy(w.io, ensemble[0].port());
  auto& store = w.store({ZookeeperWorld::at(proxy.port())});
  auto& other = w.store(ZookeeperWorld::servers(ensemble));
  const auto lease = w.renew(store, 3s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  REQUIRE(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
  const auto seen = w.read(other);
  REQUIRE(seen->find("leader")->owner == lease->session);
  // Simulate a network partition: the server gets no message for longer than the session timeout.
  proxy.refuse();
  const auto changed = w.changed(other, seen->index(), 60s);
  REQUIRE_MESSAGE(changed.has_value(), changed.error().text());
  CHECK(w.clock.now() >= lease->valid_until);
  CHECK(w.read(other)->find("leader") == nullptr);
  proxy.pass();
  const auto lost = wait_for_loss(w, store, 3s);
  CHECK_MESSAGE(lost.is(errc::session_lost), lost.text());
  CHECK(mentions(lost, lease->session.str()));
  CHECK(w.put(store, "leader", "n1", 30s, dcs::Binding::session).error().is(errc::session_lost));
  const auto again = w.renew(store, 3s);
  REQUIRE_MESSAGE(again.has_value(), again.error().text());
  CHECK(again->session != lease->session);
  CHECK(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
  CHECK(w.read(other)->find("leader")->owner == again->session);
}

// Otherwise a client that hears nothing in time would keep its lock from all others for ever.
TEST_CASE("a session whose lease has expired is extended only if answers arrive" * no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  FlakyProxy proxy(w.io, ensemble[0].port());
  auto& store = w.store({ZookeeperWorld::at(proxy.port())});
  auto& other = w.store(ZookeeperWorld::servers(ensemble));
  const auto lease = w.renew(store, 3s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  REQUIRE(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
  SUBCASE("they are lost") {
    proxy.freeze_answers();
  }
  SUBCASE("they come too late for a renewal") {
    proxy.delay_answers(1200ms);
  }
  const auto limit = w.in(30s);
  while (w.read(other)->find("leader") != nullptr) {
    REQUIRE(w.clock.now() < limit);
    CHECK(w.renew(store, 3s, 1s).has_error());
  }
  CHECK(w.clock.now() >= lease->valid_until);
  proxy.pass();
  proxy.thaw_answers();
  const auto lost = wait_for_loss(w, store, 3s);
  CHECK_MESSAGE(lost.is(errc::session_lost), lost.text());
  CHECK(w.renew(store, 3s).has_value());
}

// A follower tells the leader only twice a tick which sessions it has heard from. So a renewal that
// the server received late is not proven until half a tick later, however early it was sent.
TEST_CASE("a renewal that the server received late extends the lease only after half a tick" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  FlakyProxy proxy(w.io, ensemble[0].port());
  auto& store = w.store({ZookeeperWorld::at(proxy.port())});
  const Duration ttl = 10s;
  REQUIRE(w.renew(store, ttl).has_value());
  const auto late = w.clock.now();
  const auto delay = 2s;
  proxy.delay_answers(delay);
  REQUIRE(w.renew(store, ttl).has_value());
  proxy.pass();
  // The next renewal comes a third of the ttl after the late one.
  run_until(w.io, [&] { return w.clock.now() >= late + ttl / 3; }, 10s);
  const auto renewed = w.renew(store, ttl);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->valid_until >= late + ttl);
  CHECK(w.clock.now() >= late + delay + ttl / 4);
}

TEST_CASE("a renewal after a quarter of the ttl extends the lease from the previous renewal" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  auto& store = w.store(ZookeeperWorld::servers(ensemble));
  REQUIRE(w.renew(store, 8s).has_value());
  const auto previous = w.clock.now();
  REQUIRE(w.renew(store, 8s).has_value());
  const auto due = w.in(2s);
  run_until(w.io, [&] { return w.clock.now() >= due; }, 30s);
  const auto lease = w.renew(store, 8s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  CHECK(lease->valid_until >= previous + 8s);
}

// A server that has lost its data counts its changes from zero. It refuses clients that have
// already seen a higher number.
TEST_CASE("if a server comes back empty, the session is lost, and another one is opened" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  auto& store = w.store(ZookeeperWorld::servers(ensemble));
  auto& guest = w.store(ZookeeperWorld::servers(ensemble));  // has no session to lose
  const auto lease = w.renew(store, 5s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  for (int i = 0; i < 30; ++i)
    REQUIRE(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
  REQUIRE(w.read(guest)->find("leader") != nullptr);
  ensemble[0].restart_empty();
  const auto lost = wait_for_loss(w, store, 5s);
  CHECK_MESSAGE(lost.is(errc::session_lost), lost.text());
  CHECK(w.clock.now() >= lease->valid_until);
  const auto empty = w.read(guest, 60s);
  REQUIRE_MESSAGE(empty.has_value(), empty.error().text());
  CHECK(empty->find("leader") == nullptr);
  const auto again = w.renew(store, 5s);
  REQUIRE_MESSAGE(again.has_value(), again.error().text());
  CHECK(again->session != lease->session);
  const auto put = w.put(store, "leader", "n1", 30s, dcs::Binding::session);
  REQUIRE_MESSAGE(put.has_value(), put.error().text());
  CHECK(w.read(guest)->find("leader")->owner == again->session);
}

TEST_CASE("an outage shorter than the timeout causes no error, and no change is missed" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  FlakyProxy proxy(w.io, ensemble[0].port());
  auto& store = w.store({ZookeeperWorld::at(proxy.port())});
  auto& writer = w.store(ZookeeperWorld::servers(ensemble));
  const auto lease = w.renew(store, 30s);
  REQUIRE(lease.has_value());
  REQUIRE(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
  const auto seen = w.read(store);
  const auto version = seen->find("leader")->version;
  proxy.refuse();
  REQUIRE(w.put(writer, "failover", "{}").has_value());
  proxy.pass();
  const auto renewed = w.renew(store, 30s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->session == lease->session);
  const auto changed = w.changed(store, seen->index(), 30s);
  CHECK_MESSAGE(changed.has_value(), changed.error().text());
  const auto after = w.read(store);
  CHECK(after->find("failover") != nullptr);
  CHECK(after->find("leader")->version == version);
}

TEST_CASE("without a connection no write is queued: a failed one is never carried out later" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  FlakyProxy proxy(w.io, ensemble[0].port());
  auto& store = w.store({ZookeeperWorld::at(proxy.port())});
  REQUIRE(w.put(store, "config", "before").has_value());
  proxy.refuse();
  const auto refused = w.put(store, "config", "queued", 400ms);
  REQUIRE(refused.has_error());
  // The first write can fail with another error, because the connection is just breaking. At the
  // second write the client knows that it is not connected.
  const auto second = w.put(store, "config", "queued", 400ms);
  CHECK_MESSAGE(second.error().is(errc::unavailable), second.error().text());
  CHECK(mentions(second.error(), "127.0.0.1"));
  CHECK(w.read(store, 300ms).error().is(errc::unavailable));
  CHECK(w.renew(store, 2s, 300ms).error().is(errc::unavailable));
  proxy.pass();
  CHECK(w.read(store)->find("config")->value == "before");
  CHECK(w.put(store, "config", "after").has_value());
}

TEST_CASE(
    "the lease counts from before sending, and only from a renewal that the leader must know" *
    no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  FlakyProxy proxy(w.io, ensemble[0].port());
  auto& store = w.store({ZookeeperWorld::at(proxy.port())});
  constexpr Duration ttl = 5s;
  const auto start = w.clock.now();
  const auto first = w.renew(store, ttl);
  REQUIRE_MESSAGE(first.has_value(), first.error().text());
  CHECK(first->valid_until >= start + ttl);
  CHECK(first->valid_until <= w.in(ttl));
  // A second renewal right after the first must not extend the lease. A follower reports renewed
  // sessions to its leader only from time to time, so the leader may not know of the second renewal
  // yet.
  const auto hasty = w.renew(store, ttl);
  REQUIRE(hasty.has_value());
  const bool right_after = w.clock.now() < start + 500ms;  // a busy machine may be later
  CHECK((hasty->valid_until == first->valid_until || !right_after));
  proxy.delay_answers(400ms);
  auto late = w.renew(store, ttl);
  const auto limit = w.in(60s);
  while (late.has_value() && late->valid_until <= first->valid_until && w.clock.now() < limit)
    late = w.renew(store, ttl);
  REQUIRE(late.has_value());
  CHECK(late->valid_until > first->valid_until);
  const auto sent = w.clock.now() - 400ms;  // the request was sent then, or earlier
  CHECK(late->valid_until <= sent - ttl * 3 / 10 + ttl);
}

TEST_CASE("if the next server grants less, the lease becomes shorter" * no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  auto& store = w.store(ZookeeperWorld::servers(ensemble));
  const auto first = w.renew(store, 10s);
  REQUIRE(first.has_value());
  std::ofstream(ensemble.dir() / "zk1.cfg", std::ios::app) << "maxSessionTimeout=3000\n";
  ensemble[0].restart();
  const auto renewed = w.renew(store, 10s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->valid_until <= w.clock.now() + 3s);
  CHECK(renewed->session == first->session);
  // The following renewal opens another session, as after a change of the ttl.
  const auto replaced = w.renew(store, 10s);
  REQUIRE_MESSAGE(replaced.has_value(), replaced.error().text());
  CHECK(replaced->session != first->session);
  const auto kept = w.renew(store, 10s);
  REQUIRE_MESSAGE(kept.has_value(), kept.error().text());
  CHECK(kept->session == replaced->session);
}

TEST_CASE("a session is replaced if its timeout grows and shrinks again" * no_zookeeper) {
  ZookeeperEnsemble ensemble(1, "maxSessionTimeout=10000\n");
  ZookeeperWorld w;
  auto& store = w.store(ZookeeperWorld::servers(ensemble));
  const auto first = w.renew(store, 30s);
  REQUIRE(first.has_value());
  for (const int timeout : {30'000, 10'000}) {
    std::ofstream(ensemble.dir() / "zk1.cfg", std::ios::app)
        << "minSessionTimeout=" << timeout << "\nmaxSessionTimeout=" << timeout << "\n";
    ensemble[0].restart();
    const auto renewed = w.renew(store, 30s);
    REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
    REQUIRE(renewed->session == first->session);
  }
  const auto replaced = w.renew(store, 30s);
  REQUIRE_MESSAGE(replaced.has_value(), replaced.error().text());
  CHECK(replaced->session != first->session);
}

TEST_CASE("the lease uses the timeout that the server grants" * no_zookeeper) {
  ZookeeperEnsemble ensemble(1, "minSessionTimeout=3000\nmaxSessionTimeout=4000\n");
  ZookeeperWorld w;
  for (const auto& [asked, granted] : {std::pair{1s, 3s}, std::pair{60s, 4s}}) {
    auto& store = w.store(ZookeeperWorld::servers(ensemble));
    const auto start = w.clock.now();
    const auto lease = w.renew(store, asked);
    REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
    CHECK(lease->valid_until >= start + granted);
    CHECK(lease->valid_until <= w.in(granted));
  }
  CHECK(w.log.find("asked for a session timeout of 60000 ms, but got 4000 ms") !=
        std::string::npos);
  auto& store = w.store(ZookeeperWorld::servers(ensemble));
  CHECK(w.renew(store, 999ms).error().is(errc::invalid_argument));
}

TEST_CASE(
    "a session without renewals is ended by its store, even if the library still sends pings" *
    no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  auto& holder = w.store(ZookeeperWorld::servers(ensemble));
  auto& other = w.store(ZookeeperWorld::servers(ensemble));
  const auto lease = w.renew(holder, 4s);
  REQUIRE(lease.has_value());
  REQUIRE(w.put(holder, "leader", "n1", 30s, dcs::Binding::session).has_value());
  auto seen = w.read(other);
  while (seen->find("leader") != nullptr) {
    REQUIRE(w.clock.now() < lease->valid_until + 60s);
    // Reads by the client that holds the session must not keep the session alive.
    REQUIRE(w.read(holder).has_value());
    const auto changed = w.changed(other, seen->index(), 100ms);
    REQUIRE((changed.has_value() || changed.error().is(errc::timed_out)));
    seen = w.read(other);
    REQUIRE(seen.has_value());
  }
  CHECK(w.clock.now() >= lease->valid_until);
  CHECK(w.log.find("ending session " + lease->session.str() +
                   ", because it is no longer renewed") != std::string::npos);
  CHECK(w.renew(holder, 4s).error().is(errc::session_lost));
  CHECK(w.renew(holder, 4s).has_value());
}

TEST_CASE("a session without renewals expires if unanswered reads keep it from being closed" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  FlakyProxy proxy(w.io, ensemble[0].port());
  auto& holder = w.store({ZookeeperWorld::at(proxy.port())});
  auto& other = w.store(ZookeeperWorld::servers(ensemble));
  REQUIRE(w.put(other, "config", std::string(5000, 'x')).has_value());
  const auto lease = w.renew(holder, 4s);
  REQUIRE(lease.has_value());
  REQUIRE(w.put(holder, "leader", "n1", 30s, dcs::Binding::session).has_value());
  proxy.strand_answers_above(1500);
  while (w.read(other)->find("leader") != nullptr) {
    REQUIRE(w.clock.now() < lease->valid_until + 60s);
    CHECK(w.read(holder, 2s).has_error());
  }
  CHECK(w.clock.now() >= lease->valid_until);
  proxy.pass();
  proxy.drop_connections();
  CHECK(wait_for_loss(w, holder, 4s).is(errc::session_lost));
  CHECK(w.renew(holder, 4s).has_value());
}

TEST_CASE("ACLs: our credentials have access, others do not, and the error names the znode" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  zookeeper::Options ours;
  ours.auths.push_back(zookeeper::Auth{"digest", "spilo:secret"});
  // In an ACL, the password is base64(sha1("spilo:secret")).
  ours.acls.push_back(zookeeper::Acl{"digest", "spilo:b6KtlF4rUCQtLcz/MW3qoXWWip4="});
  auto& store = w.store(ZookeeperWorld::servers(ensemble), ours);
  REQUIRE(w.renew(store, 30s).has_value());
  const auto written = w.put(store, "config", "{}");
  REQUIRE_MESSAGE(written.has_value(), written.error().text());
  REQUIRE(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
  REQUIRE(w.put(store, "config", "{\"ttl\":20}").has_value());
  CHECK(w.read(store)->find("config")->value == "{\"ttl\":20}");

  zookeeper::Options wrong;
  wrong.auths.push_back(zookeeper::Auth{"digest", "spilo:guess"});
  for (const auto& options : {zookeeper::Options{}, wrong}) {
    auto& intruder = w.store(ZookeeperWorld::servers(ensemble), options);
    const auto read = w.read(intruder);
    CHECK_MESSAGE(read.error().is(errc::denied), read.error().text());
    CHECK(mentions(read.error(), "/service/batman"));
    CHECK(mentions(read.error(), "auth_data"));
    CHECK(w.put(intruder, "config", "mine").error().is(errc::denied));
    CHECK(w.put(intruder, "new", "mine").error().is(errc::denied));
    dcs::Transaction steal;
    steal.erase("leader");
    CHECK(run(w.io, intruder.commit(std::move(steal), w.in(30s))).error().is(errc::denied));
    CHECK(w.changed(intruder, dcs::Index{1'000'000}, 200ms).has_error());
  }
  CHECK(w.read(store)->find("config")->value == "{\"ttl\":20}");
  CHECK(w.log.find("secret") == std::string::npos);
  CHECK(w.log.find("guess") == std::string::npos);
}

TEST_CASE("credentials of a scheme that the server does not know are denied" * no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  zookeeper::Options options;
  options.auths.push_back(zookeeper::Auth{"no-such-scheme", "x"});
  auto& store = w.store(ZookeeperWorld::servers(ensemble), options);
  for (int i = 0; i < 2; ++i) {
    const auto read = w.read(store);
    REQUIRE(read.has_error());
    CHECK_MESSAGE(read.error().is(errc::denied), read.error().text());
  }
}

TEST_CASE("all keys lie below a configured root path, which is created on demand" * no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  auto& below = w.store(ZookeeperWorld::servers(ensemble), {}, "/apps/pg/");
  auto& root = w.store(ZookeeperWorld::servers(ensemble));
  const auto nothing = w.read(below);
  REQUIRE_MESSAGE(nothing.has_value(), nothing.error().text());
  CHECK(nothing->all().empty());
  // The scope does not exist yet. Its first key must wake a client that waits for changes.
  auto& writer = w.store(ZookeeperWorld::servers(ensemble), {}, "apps/pg");
  REQUIRE(w.put(writer, "members/n1", "{}").has_value());
  CHECK(w.changed(below, nothing->index(), 5s).has_value());
  const auto seen = w.read(below);
  REQUIRE(seen->all().size() == 1);
  CHECK(seen->find("members/n1") != nullptr);
  CHECK(w.read(root)->all().empty());
  CHECK(zookeeper::base_path("/apps/pg/", "service", Scope("batman")) == "/apps/pg/service/batman");
  CHECK(zookeeper::base_path("", "", Scope("batman")) == "/batman");
}

TEST_CASE("requests that every server would refuse are refused before they are sent" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  auto& store = w.store(ZookeeperWorld::servers(ensemble));
  const std::string half(600'000, 'v');
  dcs::Transaction large;
  large.put("a", half).put("b", half);
  const auto refused = run(w.io, store.commit(std::move(large), w.in(30s)));
  CHECK_MESSAGE(refused.error().is(errc::invalid_argument), refused.error().text());
  CHECK(mentions(refused.error(), "1040000"));
  for (const char* key : {"", "/a", "a/", "a//b", "a/../b", ".", "a\nb"}) {
    const auto bad = w.put(store, key, "x");
    REQUIRE(bad.has_error());
    CHECK_MESSAGE(bad.error().is(errc::invalid_argument), (key + bad.error().text()));
  }
  REQUIRE(w.put(store, "history", std::string(1'000'000, 'v')).has_value());
  CHECK(w.read(store)->find("history")->value.size() == 1'000'000);
  REQUIRE(w.put(store, "members/n1", "x").has_value());
  CHECK(w.put(store, "members/n1/under", "x").has_value());
}

TEST_CASE("names are resolved without blocking, and a name without an address gives an error" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  const auto port = ensemble[0].port();
  const auto longest = least_of_rounds([&] {
    const LoopWatch watch(w.io);
    auto& nowhere = w.store({zookeeper::Server{"no-such-host.invalid", port}});
    const auto read = w.read(nowhere, 2s);
    CHECK_MESSAGE(read.error().is(errc::unavailable), read.error().text());
    CHECK(mentions(read.error(), "no-such-host.invalid"));
    // If one server's name cannot be resolved, the client uses the others.
    auto& store = w.store(
        {zookeeper::Server{"no-such-host.invalid", port}, zookeeper::Server{"localhost", port}});
    const auto found = w.read(store);
    REQUIRE_MESSAGE(found.has_value(), found.error().text());
    return watch.longest();
  });
  CHECK_MESSAGE(longest < blocked, longest.count());
}

TEST_CASE("the event loop is not blocked by a frozen server, ended sessions or destroyed stores" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  const auto longest = least_of_rounds([&] {
    auto& store = w.store(ZookeeperWorld::servers(ensemble));
    auto& ending = w.store(ZookeeperWorld::servers(ensemble));
    REQUIRE(w.renew(store, 30s).has_value());
    REQUIRE(w.renew(ending, 30s).has_value());
    REQUIRE(w.put(ending, "leader", "n1", 30s, dcs::Binding::session).has_value());
    const LoopWatch watch(w.io);
    const auto fast = w.end_session(ending);
    REQUIRE_MESSAGE(fast.has_value(), fast.error().text());
    REQUIRE(w.renew(ending, 30s).has_value());
    ensemble[0].process().freeze();
    const auto ended = w.end_session(ending, 500ms);
    REQUIRE(ended.has_error());
    CHECK(is_certain(ended.error()));
    CHECK(w.renew(store, 30s, 1s).error().is(errc::ambiguous));
    CHECK(w.put(store, "config", "x", 500ms).has_error());
    // Destroy a store that cannot connect, because the server is frozen.
    auto& doomed = w.store(ZookeeperWorld::servers(ensemble));
    CHECK(w.read(doomed, 300ms).has_error());
    w.forget_last();
    const auto pause = watch.longest();
    ensemble[0].process().signal(SIGCONT);
    CHECK(w.renew(store, 30s).has_value());
    return pause;
  });
  // zookeeper_close() alone would have blocked the event loop for 1.5 s.
  CHECK_MESSAGE(longest < blocked, longest.count());
}

TEST_CASE("if a store is destroyed during operations, they end, and nothing is used afterwards" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  for (int round = 0; round < 20; ++round) {
    auto& store = w.store(ZookeeperWorld::servers(ensemble));
    if (round % 2 == 0) REQUIRE(w.renew(store, 30s).has_value());
    int ended = 0;
    const auto count = [&](std::exception_ptr failure, const auto&) {
      if (failure) std::rethrow_exception(failure);
      ++ended;
    };
    dcs::Transaction change;
    change.put("config", "x");
    boost::asio::co_spawn(w.io, store.read(dcs::Freshness::linearizable, w.in(30s)), count);
    boost::asio::co_spawn(w.io, store.commit(std::move(change), w.in(30s)), count);
    boost::asio::co_spawn(w.io, store.renew(2s, w.in(30s)), count);
    boost::asio::co_spawn(w.io, store.changed_since(dcs::Index{1000}, w.in(30s)), count);
    boost::asio::co_spawn(w.io, store.end_session(w.in(30s)), count);
    w.io.restart();
    for (int i = 0; i < round * 3; ++i) w.io.poll_one();
    w.forget_last();
    CHECK_MESSAGE(run_until(w.io, [&] { return ended == 5; }, 60s), round << ": " << ended);
  }
}

TEST_CASE(
    "Patroni's znodes can be read, its empty folders are not keys, and Patroni can read ours" *
    no_zookeeper) {
  ZookeeperEnsemble ensemble;
  ZookeeperWorld w;
  auto& store = w.store(ZookeeperWorld::servers(ensemble));
  // Create znodes as Patroni's client does: the folder `members` and the key `initialize`, both
  // with empty data.
  auto& maker = w.store(ZookeeperWorld::servers(ensemble), {}, "");
  REQUIRE(w.put(maker, "initialize", "").has_value());
  REQUIRE(w.put(maker, "members", "").has_value());
  auto seen = w.read(store);
  REQUIRE(seen.has_value());
  CHECK(seen->find("initialize") != nullptr);
  CHECK(seen->find("members") == nullptr);
  // A new member in the folder, which was empty, must wake a client that waits for changes.
  REQUIRE(w.put(maker, "members/n1", "{}").has_value());
  CHECK(w.changed(store, seen->index(), 5s).has_value());
  seen = w.read(store);
  CHECK(seen->all().size() == 2);
  CHECK(seen->find("members/n1") != nullptr);
}
