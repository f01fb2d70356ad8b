// Tests with three members of etcd. If one of them fails, the client must continue without an
// error.
#include <doctest/doctest.h>

#include "etcd/etcd_world.hpp"
#include "etcd/fake_etcd.hpp"
#include "support/host_names.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("unreachable and silent endpoints are found once, then avoided" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  FlakyProxy silent(w.io, etcd[0].port());
  silent.freeze();
  std::vector<net::Url> urls;
  urls.push_back(net::Url("127.0.0.1", free_port()));
  urls.push_back(net::Url("127.0.0.1", silent.port()));
  urls.push_back(etcd[0].url());
  for (const std::uint64_t seed :
       {1u, 2u, 3u, 4u, 5u, 6u}) {  // each endpoint is the first for some seed
    etcd::Options options;
    options.seed = seed;
    auto& store = w.store(urls, options);
    REQUIRE(w.put(store, "config", "1", 6s).has_value());
    // The client must now avoid the silent server. Each call to it would waste a part of the time
    // until the deadline.
    const auto began = w.clock.now();
    CHECK(w.read(store, 54s).has_value());
    CHECK(w.renew(store, 60s, 54s).has_value());
    CHECK(w.clock.now() - began < 15s);
  }
}

TEST_CASE("without the name service an agent can change to a member that it has not used before") {
  lookup_threads_ended = 0;
  EtcdWorld w;
  FakeEtcd etcd(w.io);
  FlakyProxy first(w.io, etcd.url().port());
  FlakyProxy second(w.io, etcd.url().port());
  FlakyProxy third(w.io, etcd.url().port());  // a new client asks a majority of the members
  auto& store = w.store({net::Url("first.example", first.port()),
                         net::Url("second.example", second.port()),
                         net::Url("third.example", third.port())});
  REQUIRE(w.read(store).has_value());
  REQUIRE(run_until(w.io, [] { return lookup_threads_ended >= 1; }, 30s));
  const SilentNames silence;
  for (auto* member : {&first, &second, &third})
    if (member->requests() > 0) member->freeze();
  const auto read = w.read(store, 15s);
  CHECK_MESSAGE(read.has_value(), read.error().text());
}

TEST_CASE("during an outage, the log has one warning for each endpoint") {
  EtcdWorld w;
  std::vector<net::Url> urls;
  for (int i = 0; i < 3; ++i) urls.push_back(net::Url("127.0.0.1", free_port()));
  auto& store = w.store(urls);
  for (int i = 0; i < 5; ++i) CHECK(w.read(store, 100ms).has_error());
  for (const auto& url : urls) {
    int warnings = 0;
    for (std::size_t at = 0; (at = w.log.find("WARNING etcd: ", at)) != w.log.npos; ++at)
      if (w.log.substr(at, w.log.find('\n', at) - at).find(url.origin() + " (") != w.log.npos)
        ++warnings;
    CHECK_MESSAGE(warnings == 1, w.log);
  }
}

TEST_CASE("if the leader is killed or frozen, the lease is kept and nothing is lost" * no_etcd) {
  EtcdCluster etcd(3);
  EtcdWorld w;
  std::size_t leader = leader_of(w, etcd);
  auto& store = w.store(etcd.urls());
  const auto lease = w.renew(store, 60s, 30s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  REQUIRE(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
  const auto version = w.read(store)->find("leader")->version;
  const auto seen = w.read(store)->index();
  CHECK(w.changed(store, seen, 50ms).error().is(errc::timed_out));

  SUBCASE("killed") {
    etcd[leader].process().end(SIGKILL);
  }
  SUBCASE("frozen") {
    etcd[leader].process().freeze();
  }
  const auto renewed = w.renew(store, 60s, 45s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->session == lease->session);
  CHECK(renewed->valid_until > lease->valid_until);
  const auto snapshot = w.read(store, 45s);
  REQUIRE_MESSAGE(snapshot.has_value(), snapshot.error().text());
  CHECK(snapshot->find("leader")->version == version);
  REQUIRE(w.put(store, "status", "1", 45s).has_value());
  const auto changed = w.changed(store, seen, 30s);
  CHECK_MESSAGE(changed.has_value(), changed.error().text());

  // The member that was frozen runs again, and its answers can be outdated. Renewals must still be
  // successful, and no write may be lost.
  etcd[leader].process().signal(SIGCONT);
  if (!etcd[leader].process().running()) etcd[leader].restart();
  for (int i = 0; i < 10; ++i) REQUIRE(w.renew(store, 60s, 30s).has_value());
  CHECK(w.read(store, 30s)->find("status")->value == "1");
}

TEST_CASE("without a quorum no answer has authority" * no_etcd) {
  EtcdCluster etcd(3);
  EtcdWorld w;
  auto& store = w.store(etcd.urls());
  REQUIRE(w.put(store, "config", "1", 30s).has_value());
  // The next lines leave only one member alive. First make sure that this member has the value and
  // serves clients, because it could not begin to serve them without a quorum.
  REQUIRE(w.read(w.store({etcd[2].url()}), 30s).has_value());
  etcd[0].process().end(SIGKILL);
  etcd[1].process().end(SIGKILL);
  const auto read = w.read(store, 2s);
  REQUIRE(read.has_error());
  CHECK_MESSAGE((read.error().is(errc::unavailable) || read.error().is(errc::timed_out)),
                read.error().text());
  const auto put = w.put(store, "config", "2", 2s);
  REQUIRE(put.has_error());
  CHECK_MESSAGE((put.error().is(errc::ambiguous) || put.error().is(errc::unavailable)),
                put.error().text());
  const auto renewed = w.renew(store, 5s, 2s);
  REQUIRE(renewed.has_error());
  CHECK_FALSE(renewed.error().is(errc::session_lost));
  // A local read still works on the remaining member. It is good enough to show the cluster to a
  // user.
  const auto local = w.read(store, 30s, dcs::Freshness::local_replica);
  REQUIRE_MESSAGE(local.has_value(), local.error().text());
  CHECK(local->find("config")->value == "1");
  // Such answers do not end the outage, so the log gets no second warning about the member.
  const auto logged = w.log.size();
  CHECK(w.changed(store, local->index(), 8s).has_error());
  CHECK_MESSAGE(w.log.find("WARNING", logged) == w.log.npos, w.log.substr(logged));
}
