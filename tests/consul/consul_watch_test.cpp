// Tests of the wait for a change. The request for it stays open for minutes, so it does not show
// whether the server still answers. When other calls notice a silent server and change to another
// one, the wait must follow.
#include <doctest/doctest.h>

#include "consul/consul_world.hpp"
#include "net/server_choice.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// One Consul server behind two proxies. `store` first uses the first proxy. `writer` is a second
// client, and uses no proxy.
struct TwoAddresses {
  ConsulCluster consul;
  ConsulWorld w;
  FlakyProxy first{w.io, consul[0].port()};
  FlakyProxy second{w.io, consul[0].port()};
  dcs::Store& writer = w.store(consul.urls());
  dcs::Store& store = begin_at_first();

  dcs::Store& begin_at_first() {
    std::vector<net::Url> urls;
    urls.emplace_back("127.0.0.1", first.port());
    urls.emplace_back("127.0.0.1", second.port());
    consul::Options options;
    for (; net::ServerChoice("", urls, options.seed, {}).current() != 0;) ++options.seed;
    return w.store(urls, options);
  }
  // Starts to wait for the next change that `writer` makes.
  std::shared_ptr<ConsulWorld::Waiter> wait_for_writer() {
    REQUIRE(w.put(writer, "config", "1", 30s).has_value());
    const auto seen = w.read(store, 30s);
    REQUIRE(seen.has_value());
    const auto asked = first.requests();
    auto waiter = w.wait(store, seen->index(), 1h);
    REQUIRE(run_until(w.io, [&] { return first.requests() > asked; }, 30s));
    return waiter;
  }
  void check_told(const std::shared_ptr<ConsulWorld::Waiter>& waiter) {
    REQUIRE_FALSE(waiter->ended);
    REQUIRE(w.put(writer, "config", "2", 30s).has_value());
    REQUIRE(w.ends(waiter, 30s));
    CHECK_MESSAGE(waiter->result.has_value(), waiter->result.error().text());
  }
};
}  // namespace

TEST_CASE("if a server no longer answers, the next renewal moves the waiter to another one" *
          no_consul) {
  TwoAddresses t;
  REQUIRE(t.w.renew(t.store, 120s, 30s).has_value());
  const auto waiter = t.wait_for_writer();
  t.first.freeze();
  const auto renewed = t.w.renew(t.store, 120s, 10s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  t.check_told(waiter);
}

// A proxy can do this when it has lost the server behind one of its connections.
TEST_CASE("if only the request of the wait is never answered, it is sent again after a ttl" *
          no_consul) {
  TwoAddresses t;
  REQUIRE(t.w.renew(t.store, 2s, 30s).has_value());
  const auto seen = t.w.read(t.store, 30s);
  REQUIRE(seen.has_value());
  t.first.drop_connections();  // so the wait gets a connection of its own
  const auto waiter = t.w.wait(t.store, seen->index(), 1h);
  const auto asked = t.first.requests();
  REQUIRE(run_until(t.w.io, [&] { return t.first.requests() > asked; }, 30s));
  t.first.strand("keys&index=");
  t.check_told(waiter);
}

// Consul keeps an abandoned query open until its wait ends, and limits the connections of a client.
TEST_CASE("after a failed call, a client without a session sends short queries" * no_consul) {
  TwoAddresses t;
  const auto waiter = t.wait_for_writer();
  t.first.freeze();
  REQUIRE(t.w.read(t.store, 10s).has_value());
  // The second address receives this read, a request for the current index, and two blocking queries.
  CHECK(run_until(t.w.io, [&] { return t.second.requests() >= 4; }, 30s));
  t.check_told(waiter);
}

TEST_CASE("if a late answer moves the calls back to a server, the waiter follows" * no_consul) {
  TwoAddresses t;
  const auto waiter = t.wait_for_writer();
  t.first.freeze_answers();
  bool answered = false;
  const auto asked = t.first.requests();
  boost::asio::co_spawn(t.w.io,
                        t.store.read(dcs::Freshness::linearizable, t.w.in(120s)),
                        [&](std::exception_ptr failure, Result<dcs::Snapshot> result) {
                          if (failure) std::rethrow_exception(failure);
                          answered = result.has_value();
                        });
  REQUIRE(run_until(t.w.io, [&] { return t.first.requests() > asked; }, 30s));
  // This read has a shorter deadline than the one above. So it gives up the first address sooner
  // and changes to the second. All later calls of the client follow.
  const auto read = t.w.read(t.store, 10s);
  REQUIRE_MESSAGE(read.has_value(), read.error().text());
  // The second address receives this read, and two requests of the wait: one for the current index,
  // and one for the next change.
  REQUIRE(run_until(t.w.io, [&] { return t.second.requests() >= 3; }, 30s));
  REQUIRE_FALSE(answered);
  t.first.thaw_answers();
  REQUIRE(run_until(t.w.io, [&] { return answered; }, 30s));
  t.second.freeze();
  t.check_told(waiter);
}
