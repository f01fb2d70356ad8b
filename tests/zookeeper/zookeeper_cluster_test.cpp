// Tests an ensemble of three servers. The failure of one server must not become an error of the
// store.
#include <doctest/doctest.h>

#include "zookeeper/zookeeper_world.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// The index of the member to which the store is connected, according to the store's latest log
// line.
std::size_t server_of(const ZookeeperWorld& w, ZookeeperEnsemble& ensemble) {
  const std::string_view said = "connected to 127.0.0.1:";
  const auto at = w.log.rfind(said);
  for (std::size_t i = 0; at != std::string::npos && i < ensemble.size(); ++i)
    if (w.log.substr(at + said.size()).starts_with(fmt::format("{},", ensemble[i].port())))
      return i;
  return ensemble.size();
}
}  // namespace

TEST_CASE(
    "three servers: without a quorum neither a follower nor the leader renews a session, a silent "
    "server is left, and a lost quorum is noticed" *
    no_zookeeper) {
  // An election can take ten seconds. So the servers must allow sessions that last longer.
  ZookeeperEnsemble ensemble(3, "maxSessionTimeout=60000\n");
  ZookeeperWorld w;

  {  // The server that we are connected to stops: another one continues the session.
    std::vector<zookeeper::Server> servers = ZookeeperWorld::servers(ensemble);
    auto& store = w.store(servers);
    const auto lease = w.renew(store, 30s);
    REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
    REQUIRE(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
    const auto connected = server_of(w, ensemble);
    REQUIRE(connected < 3);
    ensemble[connected].process().freeze();
    // Renew as the agent of a leader does: with several attempts before the lease expires.
    const auto limit = w.in(25s);
    auto renewed = w.renew(store, 30s, 3s);
    while (renewed.has_error() && w.clock.now() < limit) renewed = w.renew(store, 30s, 3s);
    REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
    CHECK(renewed->session == lease->session);
    const auto seen = w.read(store);
    REQUIRE_MESSAGE(seen.has_value(), seen.error().text());
    REQUIRE(seen->find("leader") != nullptr);
    CHECK(seen->find("leader")->owner == lease->session);
    CHECK(server_of(w, ensemble) != connected);
    ensemble[connected].process().signal(SIGCONT);
    const auto ended = w.end_session(store, 30s);
    REQUIRE_MESSAGE(ended.has_value(), ended.error().text());
  }

  // A follower that has lost its leader still answers pings and reads for a while. The store must
  // not take these answers for a renewal of its session.
  {
    // An election might still be in progress, so wait until all members agree on their roles.
    std::size_t leader = 3;
    REQUIRE(wait_until(
        [&] {
          leader = ensemble.leader();
          for (std::size_t i = 0; i < 3; ++i)
            if (ensemble[i].mode() != (i == leader ? "leader" : "follower")) return false;
          return true;
        },
        60s));
    const auto follower = (leader + 1) % 3;
    auto& store = w.store({ZookeeperWorld::at(ensemble[follower].port())});
    const auto ready = w.renew(store, 30s);
    REQUIRE_MESSAGE(ready.has_value(), ready.error().text());
    REQUIRE(w.put(store, "config", "{}").has_value());
    ensemble[leader].process().freeze();
    const auto renewed = w.renew(store, 30s, 800ms);
    const auto fresh = w.read(store, 500ms);
    // On a busy machine, another member may have become the leader just before the freeze. Then the
    // two running members have a quorum, and the renewal is valid.
    const bool another_leads =
        ensemble[follower].mode() == "leader" || ensemble[(leader + 2) % 3].mode() == "leader";
    CHECK_MESSAGE((renewed.has_error() || another_leads), "a renewal without the leader");
    CHECK_MESSAGE((fresh.has_error() || another_leads), "a linearizable read without the leader");
    ensemble[leader].process().signal(SIGCONT);
    // Another member may have become the leader meanwhile. Then connections break, and the first
    // write can fail. So try again.
    CHECK(wait_until([&] { return w.put(store, "config", "again", 15s).has_value(); }, 60s));
  }

  // A leader that has lost its followers still answers a `sync` until it notices the loss. By then
  // the followers may have elected another leader, which would not know of the renewal. So the
  // store must not count this renewal.
  {
    const auto leader = ensemble.leader();
    REQUIRE(leader < 3);
    auto& store = w.store({ZookeeperWorld::at(ensemble[leader].port())});
    const auto ready = w.renew(store, 30s);
    REQUIRE_MESSAGE(ready.has_value(), ready.error().text());
    for (const std::size_t next : {1, 2}) ensemble[(leader + next) % 3].process().freeze();
    CHECK_MESSAGE(w.renew(store, 30s, 800ms).has_error(), "a renewal without the followers");
    for (const std::size_t next : {1, 2}) ensemble[(leader + next) % 3].process().signal(SIGCONT);
  }

  auto& store = w.store(ZookeeperWorld::servers(ensemble));
  REQUIRE(w.put(store, "config", "1").has_value());
  const auto last = ensemble.leader();
  ensemble[last].process().end(SIGKILL);
  ensemble[(last + 1) % 3].process().end(SIGKILL);
  const auto read = w.read(store, 1500ms);
  REQUIRE(read.has_error());
  CHECK_MESSAGE((read.error().is(errc::unavailable) || read.error().is(errc::timed_out)),
                read.error().text());
  const auto put = w.put(store, "config", "2", 1500ms);
  REQUIRE(put.has_error());
  CHECK_MESSAGE((put.error().is(errc::ambiguous) || put.error().is(errc::unavailable)),
                put.error().text());
  const auto renewed = w.renew(store, 5s, 1s);
  REQUIRE(renewed.has_error());
  CHECK_FALSE(renewed.error().is(errc::session_lost));
}

TEST_CASE("a server that has left the ensemble is not used until it has joined again" *
          no_zookeeper) {
  ZookeeperEnsemble ensemble(3);
  ZookeeperWorld w;
  auto& running = w.store({ZookeeperWorld::at(ensemble[0].port())});
  REQUIRE(w.put(running, "config", "1").has_value());
  ensemble[0].restart_as(false);

  // The C client chooses a server at random. So start stores until one has met the standalone server.
  const auto all = ZookeeperWorld::servers(ensemble);
  auto& witness = w.store({all[1], all[2]});
  REQUIRE(wait_until([&] { return w.put(witness, "config", "2", 15s).has_value(); }, 60s));
  REQUIRE(wait_until(
      [&] {
        const auto seen = w.read(w.store(all));
        w.forget_last();
        REQUIRE_MESSAGE(seen.has_value(), seen.error().text());
        REQUIRE(seen->find("config") != nullptr);
        REQUIRE(seen->find("config")->value == "2");
        return w.log.find("runs standalone") != std::string::npos;
      },
      60s));

  // This store has seen the ensemble, and reaches only the standalone server now.
  CHECK(wait_until(
      [&] {
        const auto put = w.put(running, "config", "3", 2s);
        REQUIRE(put.has_error());
        return put.error().text().find("has left the ensemble") != std::string::npos;
      },
      60s));

  ensemble[0].restart_as(true);
  // The server has logged sessions of its own, and ZooKeeper may not notice that its log differs.
  ensemble[0].restart_empty();
  CHECK(wait_until([&] { return w.put(running, "config", "4", 15s).has_value(); }, 60s));
}
