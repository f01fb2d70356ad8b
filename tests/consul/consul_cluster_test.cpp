// Tests with several Consul servers: some are dead or no longer answer, and the leader is killed or
// frozen.
#include <doctest/doctest.h>

#include "consul/consul_world.hpp"
#include "net/server_choice.hpp"
#include "support/fixed_server.hpp"
#include "support/host_names.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("if some addresses are dead, another server is asked" * no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  std::vector<net::Url> urls;
  urls.emplace_back("127.0.0.1", free_port());
  urls.push_back(consul[0].url());
  urls.emplace_back("127.0.0.1", free_port());
  for (std::uint64_t seed = 0; seed < 6; ++seed) {
    consul::Options options;
    options.seed = seed;
    auto& store = w.store(urls, options);
    const auto lease = w.renew(store, 60s);
    REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
    const auto key = "members/n" + std::to_string(seed);
    REQUIRE(w.put(store, key, "m", 30s, dcs::Binding::session).has_value());
    const auto seen = w.read(store);
    REQUIRE(seen.has_value());
    CHECK(w.changed(store, seen->index(), 30ms).error().is(errc::timed_out));
    CHECK(w.changed(store, dcs::Index{}, 30s).has_value());
  }
  CHECK(w.log.find("going on with " + consul[0].url().origin()) != std::string::npos);
}

TEST_CASE("if a server no longer answers, a read uses another one, and the waiter follows" *
          no_consul) {
  ConsulCluster consul;
  ConsulWorld w;
  FlakyProxy silent(w.io, consul[0].port());
  FlakyProxy other(w.io, consul[0].port());
  std::vector<net::Url> urls;
  urls.emplace_back("127.0.0.1", silent.port());
  urls.emplace_back("127.0.0.1", other.port());
  // Choose a seed for which the client begins with the first server of its list.
  consul::Options options;
  for (; net::ServerChoice("", urls, options.seed, {}).current() != 0;) ++options.seed;
  auto& store = w.store(urls, options);
  auto& writer = w.store(consul.urls());
  REQUIRE(w.put(store, "config", "1").has_value());
  const auto seen = w.read(store);
  REQUIRE(seen.has_value());
  CHECK(other.connections() == 0);
  const auto waiter = w.wait(store, seen->index(), 30s);
  CHECK_FALSE(w.ends(waiter, 50ms));
  silent.freeze();
  const auto read = w.read(store, 6s);
  REQUIRE_MESSAGE(read.has_value(), read.error().text());
  REQUIRE(w.put(writer, "config", "2").has_value());
  REQUIRE(w.ends(waiter, 30s));
  CHECK_MESSAGE(waiter->result.has_value(), waiter->result.error().text());
}

TEST_CASE(
    "after the death of the leader no renewed session ends early, and every other one expires" *
    no_consul) {
  ConsulCluster consul(3);
  ConsulWorld w;
  auto& store = w.store(consul.urls());
  auto& silent = w.store(consul.urls());
  auto& rival = w.store(consul.urls());
  constexpr Duration ttl = 3s;
  const auto held = w.renew(store, ttl);
  REQUIRE(held.has_value());
  REQUIRE(w.take(store, "n1").has_value());
  REQUIRE(w.renew(rival, 300s).has_value());
  const auto gone = w.renew(silent, ttl);
  REQUIRE(gone.has_value());
  REQUIRE(w.put(silent, "members/n3", "m", 30s, dcs::Binding::session).has_value());

  consul[consul.leader()].process().end(SIGKILL);
  const auto renewed = w.renew(store, ttl, 60s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->session == held->session);
  CHECK(w.take(rival, "n2").error().is(errc::conflict));
  auto last = *renewed;
  TimePoint freed{};
  while (freed == TimePoint{} && w.clock.now() < gone->valid_until + 60s) {
    if (w.clock.now() > last.valid_until - ttl * 2 / 3) {
      const auto next = w.renew(store, ttl);
      REQUIRE_MESSAGE(next.has_value(), next.error().text());
      last = *next;
    }
    const auto snapshot = w.read(rival);
    REQUIRE(snapshot.has_value());
    CHECK(snapshot->find("leader") != nullptr);
    if (snapshot->find("members/n3") == nullptr) freed = w.clock.now();
    run_until(w.io, [] { return false; }, 20ms);
  }
  REQUIRE(freed != TimePoint{});
  CHECK(freed >= gone->valid_until);
  MESSAGE("freed ",
          std::chrono::duration<double>(freed - (gone->valid_until - ttl)).count(),
          " s after the renewal, ttl 3 s");
}

TEST_CASE("a renewal by a leader that was frozen and replaced does not count" * no_consul) {
  ConsulCluster consul(3);
  ConsulWorld w;
  for (int round = 0; round < 2; ++round) {
    const auto old = consul.leader();
    // This client only knows the server that will be frozen.
    auto& store = w.store(std::vector<net::Url>(1, consul[old].url()));
    std::vector<net::Url> others;
    for (std::size_t i = 0; i < consul.size(); ++i)
      if (i != old) others.push_back(consul[i].url());
    auto& rival = w.store(others);
    const auto lease = w.renew(store, 2s);
    REQUIRE(lease.has_value());
    REQUIRE(w.take(store, "n1").has_value());
    consul[old].process().freeze();
    // For a while, a follower can still forward calls to the old leader, which does not answer. So
    // try again.
    REQUIRE_MESSAGE(run_until(
                        w.io, [&] { return w.renew(rival, 300s, 5s).has_value(); }, 60s),
                    "no new leader");
    // The session expires at the new leader, so the rival can take the key.
    REQUIRE(run_until(w.io, [&] { return w.take(rival, "n2", 2s).has_value(); }, 60s));
    CHECK(w.clock.now() > lease->valid_until);
    std::optional<Result<dcs::Lease>> answer;
    boost::asio::co_spawn(w.io,
                          store.renew(2s, w.in(8s)),
                          [&](std::exception_ptr failure, Result<dcs::Lease> result) {
                            if (failure) std::rethrow_exception(failure);
                            answer = std::move(result);
                          });
    run_until(
        w.io, [] { return false; }, 50ms);  // the renewal is under way when the server wakes up
    consul[old].process().signal(SIGCONT);
    REQUIRE(run_until(w.io, [&] { return answer.has_value(); }, 60s));
    REQUIRE_MESSAGE(answer->has_error(), "a renewal counted although the session had ended");
    CHECK_MESSAGE((answer->error().is(errc::session_lost) || !is_certain(answer->error()) ||
                   answer->error().is(errc::unavailable)),
                  answer->error().text());
    CHECK(w.read(rival)->find("leader")->value == "n2");
    REQUIRE(run(w.io, rival.end_session(w.in(30s))).has_value());
    REQUIRE(consul[old].wait_ready());
  }
}

// A leader whose disk hangs stays in this state without a limit.
TEST_CASE("a leader without a quorum does not extend a lease beyond two ttls" * no_consul) {
  ConsulCluster consul(3);
  ConsulWorld w;
  const auto leader = consul.leader();
  auto& store = w.store(std::vector<net::Url>(1, consul[leader].url()));
  const auto lease = w.renew(store, 8s);
  REQUIRE(lease.has_value());
  run_until(w.io, [&] { return w.clock.now() > lease->valid_until - 700ms; }, 30s);
  for (std::size_t i = 0; i < consul.size(); ++i)
    if (i != leader) consul[i].process().freeze();
  CHECK(w.renew(store, 8s, 2s).has_error());
  for (std::size_t i = 0; i < consul.size(); ++i)
    if (i != leader) consul[i].process().signal(SIGCONT);
}

TEST_CASE("without the name service an agent can change to a server that it has not used before") {
  lookup_threads_ended = 0;
  ConsulWorld w;
  const std::string no_keys =
      "HTTP/1.1 404 X\r\nX-Consul-Index: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
  FixedServer first(w.io, no_keys);
  FixedServer second(w.io, no_keys);
  auto& store =
      w.store({net::Url("first.example", first.port()), net::Url("second.example", second.port())});
  REQUIRE(w.read(store).has_value());
  REQUIRE(run_until(w.io, [] { return lookup_threads_ended >= 1; }, 30s));
  const SilentNames silence;
  SUBCASE("") {
    first.close();
  }
  SUBCASE("") {
    second.close();
  }
  const auto read = w.read(store, 10s);
  CHECK_MESSAGE(read.has_value(), read.error().text());
}
