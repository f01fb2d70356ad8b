// Tests with one real etcd server: compaction, lost answers, limits, and a store that was wiped.
#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <filesystem>
#include <fstream>
#include <optional>

#include "etcd/etcd_world.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

TEST_CASE("a compaction ends a wait, and the next wait works" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  auto& store = w.store(etcd.urls());
  REQUIRE(w.put(store, "config", "1").has_value());
  const auto seen = index_of(w.read(store));
  for (int i = 0; i < 5; ++i) REQUIRE(w.put(store, "config", "again").has_value());
  const auto now = index_of(w.read(store));
  w.call(etcd[0].url(), "/v3/kv/compaction", R"({"revision":")" + std::to_string(now) + R"("})");
  const auto changed = w.changed(store, dcs::Index{seen}, 30s);
  REQUIRE_MESSAGE(changed.has_value(), changed.error().text());
  CHECK(changed->value > seen);
  CHECK(w.changed(store, dcs::Index{now}, 100ms).error().is(errc::timed_out));
  REQUIRE(w.put(store, "config", "2").has_value());
  CHECK(w.changed(store, dcs::Index{now}, 30s).has_value());
}

TEST_CASE("an open watch reports writes with their values, but no deletion" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  auto& store = w.store(etcd.urls());
  REQUIRE(w.renew(store, 600s).has_value());
  const dcs::Index first{index_of(w.read(store))};
  auto seen = first;
  const auto next_report = [&] {
    const auto changed = w.changed(store, seen, 30s);
    REQUIRE(changed.has_value());
    return store.reported_writes(std::exchange(seen, *changed), *changed);
  };
  REQUIRE(w.put(store, "config", "1").has_value());
  CHECK(next_report().empty());  // the watch is new

  REQUIRE(w.put(store, "members/n2", "a", 30s, dcs::Binding::session).has_value());
  const auto writes = next_report();
  const auto snapshot = w.read(store);
  REQUIRE(snapshot.has_value());
  CHECK(writes == std::vector{*snapshot->find("members/n2")});
  CHECK(store.reported_writes(first, seen).empty());

  REQUIRE(run(w.io, store.end_session(w.in(30s))).has_value());
  CHECK(next_report().empty());
}

TEST_CASE("an idle client costs one watch, and a renewal one call" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  auto& store = w.store(etcd.urls());
  REQUIRE(w.renew(store, 600s).has_value());
  REQUIRE(w.put(store, "config", "1").has_value());
  const dcs::Index seen{index_of(w.read(store))};
  // Wait until the number of calls no longer grows. The client first asks for the list of members
  // and opens the watch.
  int before = 0;
  REQUIRE(wait_until(
      [&] {
        const int last = std::exchange(before, w.calls(etcd[0].url()));
        return w.changed(store, seen, 500ms).error().is(errc::timed_out) && before == last;
      },
      60s));
  for (int i = 0; i < 20; ++i) CHECK(w.changed(store, seen, 50ms).error().is(errc::timed_out));
  CHECK(w.calls(etcd[0].url()) == before);
  for (int i = 0; i < 3; ++i) REQUIRE(w.renew(store, 600s).has_value());
  CHECK(w.calls(etcd[0].url()) == before + 3);
  // Renewals do not count as writes, so the revision is still the same.
  CHECK(w.read(store)->index() == seen);
}

TEST_CASE(
    "without an answer, reads time out, writes are ambiguous, and the lease counts from before "
    "sending" *
    no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  FlakyProxy proxy(w.io, etcd[0].port());
  std::vector<net::Url> urls(1, net::Url("127.0.0.1", proxy.port()));
  etcd::Options options;
  options.use_proxies = true;
  auto& store = w.store(urls, options);
  REQUIRE(w.renew(store, 30s).has_value());
  proxy.freeze_answers();
  CHECK(w.read(store, 1s).error().is(errc::timed_out));
  const auto lost = w.put(store, "config", "1", 1s);
  CHECK(lost.error().is(errc::ambiguous));
  CHECK(lost.error().detail().find("kv/txn") != std::string::npos);
  const auto unrenewed = w.renew(store, 30s, 1s);
  REQUIRE(unrenewed.has_error());
  CHECK_FALSE(is_certain(unrenewed.error()));
  proxy.thaw_answers();
  proxy.pass();
  CHECK(w.read(store)->find("config")->value == "1");  // the write was done

  proxy.delay_answers(700ms);
  const auto lease = w.renew(store, 30s);
  REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
  CHECK(lease->valid_until <= w.clock.now() + 30s - 700ms);
}

TEST_CASE("without a server, calls are unavailable at the deadline, and there are few attempts" *
          no_etcd) {
  EtcdWorld w;
  FlakyProxy proxy(w.io, free_port());  // accepts, then closes, because no server is behind it
  auto& store = w.store(std::vector<net::Url>(1, net::Url("127.0.0.1", proxy.port())));
  const auto began = w.clock.now();
  const auto waited = w.changed(store, dcs::Index{5}, 2s);
  CHECK(waited.error().is(errc::timed_out));
  CHECK(w.clock.now() - began >= 2s);
  CHECK(w.put(store, "config", "1", 1s).error().is(errc::unavailable));  // never sent
  CHECK(w.read(store, 1s).error().is(errc::unavailable));
  CHECK(w.renew(store, 5s, 1s).error().is(errc::unavailable));
  CHECK(proxy.connections() <= 50);
}

TEST_CASE("a restart shorter than the deadline causes no error, and no change is missed" *
          no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  auto& store = w.store(etcd.urls());
  auto& writer = w.store(etcd.urls());
  const auto first = w.renew(store, 60s);
  REQUIRE(first.has_value());
  REQUIRE(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
  const dcs::Index seen{index_of(w.read(store))};
  CHECK(w.changed(store, seen, 20ms).error().is(errc::timed_out));
  etcd[0].process().end(SIGKILL);
  etcd[0].process().start();
  const auto renewed = w.renew(store, 60s, 30s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->session == first->session);
  REQUIRE(w.put(writer, "failover", "{}").has_value());
  const auto changed = w.changed(store, seen, 30s);
  REQUIRE_MESSAGE(changed.has_value(), changed.error().text());
  CHECK(w.read(store)->find("leader")->owner == first->session);
}

TEST_CASE("a wiped store is ignored while our lease is valid, then accepted with a warning" *
          no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  auto& store = w.store(etcd.urls());
  // The lease must last longer than the restart of the server, even on a busy machine.
  const auto lease = w.renew(store, 10s);
  REQUIRE(lease.has_value());
  for (int i = 0; i < 5; ++i) REQUIRE(w.put(store, "config", "1").has_value());
  etcd[0].process().end(SIGKILL);
  std::filesystem::remove_all(etcd.dir() / "m0.etcd");
  etcd[0].process().start();
  REQUIRE(etcd[0].wait_ready());
  auto result = w.read(store, lease->valid_until - w.clock.now() - 300ms);
  CHECK(result.error().is(errc::unavailable));
  result = w.read(store, 30s);
  REQUIRE_MESSAGE(result.has_value(), result.error().text());
  CHECK(result->all().empty());
  CHECK(w.log.find("replaced or restored") != std::string::npos);
  CHECK(w.renew(store, 30s).error().is(errc::session_lost));
  CHECK(w.renew(store, 30s).has_value());
  CHECK(w.put(store, "leader", "n1", 30s, dcs::Binding::session).has_value());
}

TEST_CASE("waits survive auto-compaction, also while the watch is not read" * no_etcd) {
  EtcdCluster etcd(1, {"--auto-compaction-mode", "periodic", "--auto-compaction-retention", "1s"});
  EtcdWorld w;
  auto& reader = w.store(etcd.urls());
  auto& writer = w.store(etcd.urls());
  const std::string large(50'000, 'v');
  const auto compacted = [&] {
    const auto log = etcd[0].process().log();
    std::size_t times = 0;
    for (auto at = log.find("finished scheduled compaction"); at != std::string::npos;
         at = log.find("finished scheduled compaction", at + 1))
      ++times;
    return times;
  };
  REQUIRE(w.put(writer, "config", large).has_value());
  const dcs::Index old{index_of(w.read(reader))};
  dcs::Index seen = old;
  CHECK(w.changed(reader, seen, 50ms).error().is(errc::timed_out));
  // Write several megabytes and wait for several compactions before the client reads from its
  // watch.
  const auto limit = w.clock.now() + 180s;
  int writes = 0;
  while (compacted() < 3 || writes < 200) {
    REQUIRE(w.clock.now() < limit);
    REQUIRE(w.put(writer, "config", large + std::to_string(++writes)).has_value());
  }
  // Each wait returns immediately, because its change has already happened.
  const auto last = std::to_string(writes);
  for (int rounds = 0;; ++rounds) {
    REQUIRE(rounds < 300);
    const auto changed = w.changed(reader, seen, 30s);
    REQUIRE_MESSAGE(changed.has_value(), changed.error().text());
    const auto now = w.read(reader);
    REQUIRE(now.has_value());
    seen = now->index();
    if (now->find("config")->value.ends_with("v" + last)) break;
  }
  // Events that the watch has already received can end some more waits. After that, no further
  // change must be reported.
  bool quiet = false;
  for (int rounds = 0; rounds < 300 && !quiet; ++rounds)
    quiet = w.changed(reader, seen, 100ms).error().is(errc::timed_out);
  CHECK(quiet);
  // Another client asks for changes since a revision that was compacted long ago.
  auto& late = w.store(etcd.urls());
  const auto changed = w.changed(late, old, 30s);
  REQUIRE_MESSAGE(changed.has_value(), changed.error().text());
  CHECK(changed->value > old.value);
}

TEST_CASE("a late waiter is woken even if there are more changes than fit into a line" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  auto& writer = w.store(etcd.urls());
  REQUIRE(w.put(writer, "config", "first").has_value());
  const dcs::Index old{index_of(w.read(writer))};
  const std::string large(1'300'000, 'v');
  for (int i = 0; i < 12; ++i)
    REQUIRE(w.put(writer, "config", large + std::to_string(i)).has_value());
  auto& late = w.store(etcd.urls());
  const auto changed = w.changed(late, old, 30s);
  REQUIRE_MESSAGE(changed.has_value(), changed.error().text());
  const dcs::Index now{index_of(w.read(late))};
  CHECK(w.changed(late, now, 200ms).error().is(errc::timed_out));
  REQUIRE(w.put(writer, "config", "last").has_value());
  CHECK(w.changed(late, now, 30s).has_value());
}

TEST_CASE(
    "a value that is too large and a full disk give one clear error each, and the lease is kept" *
    no_etcd) {
  EtcdCluster etcd(1, {"--quota-backend-bytes", "20000000"});
  EtcdWorld w;
  auto& store = w.store(etcd.urls());
  const auto lease = w.renew(store, 60s);
  REQUIRE(lease.has_value());
  const auto limits = store.limits();
  const std::string largest(limits.value_bytes_max, 'x');
  const auto fits = w.put(store, "config", largest);
  REQUIRE_MESSAGE(fits.has_value(), fits.error().text());
  CHECK(w.read(store)->find("config")->value == largest);
  const auto above = w.put(store, "config", largest + "x");
  REQUIRE(above.has_error());
  CHECK(above.error().is(errc::invalid_argument));
  CHECK_MESSAGE(above.error().detail().find("1400001 bytes") != std::string::npos,
                above.error().text());
  // Each of these values is small enough, but both together are too large for one request. The
  // store itself must report this, because the answer of etcd would not show the reason.
  dcs::Transaction two;
  two.put("config", largest).put("history", largest);
  const auto together = run(w.io, store.commit(std::move(two), w.in(5s)));
  REQUIRE(together.has_error());
  CHECK_MESSAGE(together.error().is(errc::invalid_argument), together.error().text());
  CHECK_MESSAGE(together.error().detail().find("2800000 bytes") != std::string::npos,
                together.error().text());

  Result<dcs::Committed> put = w.put(store, "status", "0");
  for (int i = 0; i < 100 && put.has_value(); ++i) put = w.put(store, "config", largest, 5s);
  REQUIRE(put.has_error());
  // The first write above the limit is carried out, but gets the same error as the later ones. So
  // its outcome is unknown.
  CHECK_MESSAGE(put.error().is(errc::ambiguous), put.error().text());
  CHECK_MESSAGE(put.error().detail().find("database space exceeded") != std::string::npos,
                put.error().text());
  const auto renewed = w.renew(store, 60s);
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(renewed->session == lease->session);
  CHECK(w.read(store).has_value());
}

TEST_CASE("the cost of a hundred idle agents in one process on one member" * no_etcd) {
  EtcdCluster etcd;
  EtcdWorld w;
  constexpr std::size_t agents = 100;
  std::vector<dcs::Store*> stores;
  std::vector<dcs::Index> seen;
  std::size_t waiting = 0;
  for (std::size_t i = 0; i < agents; ++i) {
    etcd::Options options;
    options.seed = i;
    stores.push_back(&w.store(etcd.urls(), options));
    const auto lease = w.renew(*stores.back(), 600s);
    REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
    seen.push_back(dcs::Index{index_of(w.read(*stores.back()))});
  }
  const auto wait_for = [&](std::size_t i, Duration time) {
    ++waiting;
    boost::asio::co_spawn(w.io,
                          stores[i]->changed_since(seen[i], w.in(time)),
                          [&](std::exception_ptr failure, Result<dcs::Index> changed) {
                            if (failure) std::rethrow_exception(failure);
                            CHECK(changed.error().is(errc::timed_out));
                            --waiting;
                          });
  };
  // During the first wait, the clients open their watches and read the list of members. Only the
  // later waits are measured.
  for (std::size_t i = 0; i < agents; ++i) wait_for(i, 3s);
  REQUIRE(run_until(w.io, [&] { return waiting == 0; }, 60s));
  const auto cpu = [] {
    timespec time{};
    ::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time);
    return static_cast<double>(time.tv_sec) * 1e3 + static_cast<double>(time.tv_nsec) / 1e6;
  };
  // On a busy machine some watches open late, and each wake-up costs more. So one good round out of
  // five is enough. Agents that poll would fail in every round.
  int calls = 0;
  double cpu_a_minute = 0;
  for (int round = 0; round == 0 || (round < 5 && (calls > 0 || cpu_a_minute >= 10)); ++round) {
    const int calls_before = w.calls(etcd[0].url());
    const double cpu_before = cpu();
    for (std::size_t i = 0; i < agents; ++i) wait_for(i, 3s);
    REQUIRE(run_until(w.io, [&] { return waiting == 0; }, 60s));
    cpu_a_minute = (cpu() - cpu_before) / agents * 60 / 3;
    calls = w.calls(etcd[0].url()) - calls_before;
    // The measured time includes the loop of this test, run_until(), which wakes up a hundred times
    // a second.
    std::printf(
        "100 idle agents: %.2f ms CPU an agent and minute, %d calls in 3 s\n", cpu_a_minute, calls);
  }
  CHECK(calls == 0);
  CHECK(cpu_a_minute < 10);
  // Now there is a change, which every agent must see. After that, every agent must be able to
  // renew.
  std::size_t woken = 0;
  for (std::size_t i = 0; i < agents; ++i)
    boost::asio::co_spawn(w.io,
                          stores[i]->changed_since(seen[i], w.in(60s)),
                          [&](std::exception_ptr failure, Result<dcs::Index> changed) {
                            if (failure) std::rethrow_exception(failure);
                            woken += changed.has_value() ? 1 : 0;
                          });
  REQUIRE(w.put(*stores[0], "config", "1").has_value());
  CHECK(run_until(w.io, [&] { return woken == agents; }, 60s));
  std::size_t renewed = 0;
  for (auto* store : stores)
    boost::asio::co_spawn(w.io,
                          store->renew(60s, w.in(30s)),
                          [&](std::exception_ptr failure, Result<dcs::Lease> lease) {
                            if (failure) std::rethrow_exception(failure);
                            CHECK_MESSAGE(lease.has_value(), lease.error().text());
                            ++renewed;
                          });
  CHECK(run_until(w.io, [&] { return renewed == agents; }, 60s));
}

TEST_CASE("a wait for a revision that this history has not reached returns at once" * no_etcd) {
  // A client can have a revision that is too high if all members were replaced by empty ones: the
  // new cluster counts from 1 again.
  EtcdCluster etcd;
  EtcdWorld w;
  auto& store = w.store(etcd.urls());
  const auto now = index_of(w.read(store));
  const auto changed = w.changed(store, dcs::Index{now + 1'000'000}, 30s);
  CHECK_MESSAGE(changed.has_value(), changed.error().text());
}

TEST_CASE("a watch that stays open but reports nothing is opened again" * no_etcd) {
  std::optional<Result<dcs::Index>> changed;
  EtcdCluster etcd;
  EtcdWorld w;
  FlakyProxy proxy(w.io, etcd[0].port());
  etcd::Options options;
  options.use_proxies = true;
  auto& store = w.store({net::Url("127.0.0.1", proxy.port())}, options);
  REQUIRE(w.renew(store, 30s).has_value());
  const dcs::Index seen{index_of(w.read(store))};
  CHECK(w.changed(store, seen, 500ms).error().is(errc::timed_out));  // opens the watch
  proxy.strand("/v3/watch");
  REQUIRE(w.put(w.store(etcd.urls()), "config", "1").has_value());
  boost::asio::co_spawn(w.io,
                        store.changed_since(seen, w.in(60s)),
                        [&](std::exception_ptr failure, Result<dcs::Index> result) {
                          if (failure) std::rethrow_exception(failure);
                          changed = std::move(result);
                        });
  for (int i = 0; i < 2; ++i) REQUIRE(w.renew(store, 30s).has_value());
  REQUIRE(run_until(w.io, [&] { return changed.has_value(); }, 30s));
  CHECK_MESSAGE(changed->has_value(), changed->error().text());
}
