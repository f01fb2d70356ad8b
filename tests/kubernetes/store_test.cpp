// What can happen only to a store in Kubernetes: a deleted object, its size limit, its watches.
#include "kubernetes/world.hpp"
#include "support/fixed_server.hpp"
#include "support/flaky_proxy.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// Starts changed_since() in the background. The result is set when the call has ended.
std::shared_ptr<std::optional<Result<dcs::Index>>> start_waiting(KubeWorld& w,
                                                                 dcs::Store& store,
                                                                 dcs::Index seen) {
  auto out = std::make_shared<std::optional<Result<dcs::Index>>>();
  boost::asio::co_spawn(w.io,
                        store.changed_since(seen, w.soon()),
                        [out](std::exception_ptr, Result<dcs::Index> index) { *out = index; });
  return out;
}

}  // namespace

TEST_CASE("kubernetes: a deleted lock object is no free lock, and the token still grows") {
  KubeWorld w;
  auto& holder = w.client();
  auto& rival = w.client();
  const auto lease = w.renew(holder, 5s);
  const auto first = w.lock(holder, "n1").value().version_of("leader");
  REQUIRE(w.value(rival, "leader") == "n1");
  w.server.ask("DELETE", w.path("-leader"));
  w.renew(rival, 1s);

  Result<dcs::Committed> taken;
  const auto takes = [&] {
    taken = Error(errc::unavailable);
    if (w.wait(rival.renew(1s, w.soon()))) taken = w.lock(rival, "n2");
    return taken.has_value();
  };
  REQUIRE(run_until(w.io, takes, 60s));
  CHECK(w.clock.now() >= lease.valid_until);
  CHECK(taken->version_of("leader")->era > first->era);
  CHECK(w.wait(holder.renew(5s, w.soon())).error().is(errc::session_lost));
  CHECK(w.log.find("which holds the lock, was deleted") != std::string::npos);
}

TEST_CASE("kubernetes: the holder takes a deleted lock back at once, with config and sync") {
  KubeWorld w;
  auto& holder = w.client();
  w.renew(holder);
  REQUIRE(w.lock(holder, "n1").has_value());
  REQUIRE(w.put(holder, "config", R"({"ttl":30})").has_value());
  REQUIRE(w.put(holder, "sync", R"({"leader":"n1","sync_standby":"n2"})").has_value());
  w.server.ask("DELETE", w.path("-leader"));
  CHECK(w.wait(holder.renew(5min, w.soon())).error().is(errc::session_lost));
  w.renew(holder);
  CHECK(w.lock(holder, "n1").has_value());
  CHECK(w.value(holder, "config") == R"({"ttl":30})");
  CHECK(w.value(holder, "sync") == R"({"leader":"n1","sync_standby":"n2"})");
}

TEST_CASE("kubernetes: after a lost answer the lock is ours, and the session goes on") {
  KubeWorld w;
  auto& rival = w.client();
  FlakyProxy proxy(w.io, w.server.port());
  w.options.access.server = net::Url("127.0.0.1", proxy.port(), true);
  auto& holder = w.client();
  w.renew(rival);
  const auto lease = w.renew(holder);
  proxy.cut_answers_after(0);
  CHECK(w.lock(holder, "n1").error().is(errc::ambiguous));
  CHECK(w.lock(rival, "n2").error().is(errc::conflict));
  proxy.pass();
  CHECK(w.renew(holder).session == lease.session);
  CHECK(w.read(holder).find("leader")->owner == lease.session);
}

TEST_CASE("kubernetes: after an outage a holder has a whole ttl to renew") {
  KubeWorld w;
  auto& holder = w.client();
  FlakyProxy proxy(w.io, w.server.port());
  w.options.access.server = net::Url("127.0.0.1", proxy.port(), true);
  auto& observer = w.client();
  const auto lease = w.renew(holder, 3s);
  REQUIRE(w.lock(holder, "n1").has_value());
  REQUIRE(w.value(observer, "leader") == "n1");
  const auto seen = w.clock.now();
  proxy.refuse();
  const auto away_for_long = [&] {
    CHECK(!w.wait(observer.read(dcs::Freshness::linearizable, w.soon())).has_value());
    return w.clock.now() > seen + 4s;
  };
  REQUIRE(run_until(w.io, away_for_long, 60s));
  proxy.pass();
  CHECK(w.value(observer, "leader") == "n1");
  CHECK(w.renew(holder).session == lease.session);
}

TEST_CASE("kubernetes: large values are refused while the lock still has room") {
  KubeWorld w;
  auto& store = w.client();
  REQUIRE(w.put(store, "config", std::string(110'000, 'c')).has_value());
  REQUIRE(w.put(store, "history", std::string(100'000, 'h')).has_value());
  const auto refused = w.put(store, "more", std::string(10'000, 'm'));
  REQUIRE(refused.error().is(errc::invalid_argument));
  CHECK(refused.error().detail().find("256 KiB") != std::string::npos);
  CHECK(w.value(store, "more") == "(none)");
  // Another program writes more than the lock object can take over.
  w.annotate("-config", fmt::format(R"({{"config":"{}"}})", std::string(150'000, 'x')));
  w.renew(store);
  CHECK(w.lock(store, "n1").has_value());
  CHECK(w.put(store, "members/n1", std::string(3'000, 'm')).has_value());
  CHECK(w.value(store, "config").size() == 110'000);
  CHECK(w.put(store, "history", "[]").has_value());
}

TEST_CASE("kubernetes: values that are not UTF-8 are kept") {
  KubeWorld w;
  REQUIRE(w.put(w.client(), "config", "\xFF\xFE").has_value());
  CHECK(w.value(w.client(), "config") == "\xFF\xFE");
}

TEST_CASE("kubernetes: the watch reports writes with their values, but no other change") {
  KubeWorld w;
  auto& writer = w.client();
  auto& store = w.client();
  w.renew(writer);
  const auto first = w.read(store).index();
  auto seen = first;
  const auto next_report = [&] {
    const auto changed = w.wait(store.changed_since(seen, w.soon())).value();
    return store.reported_writes(std::exchange(seen, changed), changed);
  };
  REQUIRE(w.put(writer, "members/n1", "a", dcs::Binding::session).has_value());
  CHECK(next_report().empty());  // there is no earlier report

  REQUIRE(w.put(writer, "members/n2", "b").has_value());
  const auto writes = next_report();
  const auto snapshot = w.read(writer);
  CHECK(writes == std::vector{*snapshot.find("members/n2")});
  CHECK(store.reported_writes(first, seen).empty());

  // The read makes one report of a deletion and a write.
  REQUIRE(w.wait(writer.end_session(w.soon())).has_value());
  REQUIRE(w.put(writer, "members/n2", "c").has_value());
  w.read(store);
  CHECK(next_report().empty());

  w.annotate("-leader", R"({"leader":"patroni"})");
  CHECK(next_report().empty());
}

TEST_CASE("kubernetes: a change is noticed although the watch has fallen silent") {
  KubeWorld w;
  auto& writer = w.client();
  FlakyProxy proxy(w.io, w.server.port());
  w.options.access.server = net::Url("127.0.0.1", proxy.port(), true);
  auto& waiter = w.client();
  w.renew(writer, 6s);
  REQUIRE(w.put(writer, "a", "0").has_value());
  auto woken = start_waiting(w, waiter, w.read(waiter).index());
  REQUIRE(run_until(w.io, [&] { return proxy.connections() >= 2; }, 60s));
  REQUIRE(w.put(writer, "a", "1").has_value());
  REQUIRE(run_until(w.io, [&] { return woken->has_value(); }, 60s));

  // The watch stays open between the calls. From now on it gets nothing, and is not closed.
  const auto seen = w.read(waiter).index();
  proxy.strand("");
  REQUIRE(w.put(writer, "a", "2").has_value());
  woken = start_waiting(w, waiter, seen);
  REQUIRE(run_until(w.io, [&] { return woken->has_value(); }, 60s));
  CHECK((*woken)->value() > seen);
}

TEST_CASE("kubernetes: status 500 leaves a write in doubt") {
  KubeWorld w;
  auto& store = w.client();
  // The server asks a webhook about each change of this cluster, at a port without a listener.
  w.server.ask(
      "POST",
      "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
      fmt::format(R"({{"metadata":{{"name":"away"}},"webhooks":[{{"name":"away.spilo.test",)"
                  R"("clientConfig":{{"url":"https://127.0.0.1:{}"}},"sideEffects":"None",)"
                  R"("admissionReviewVersions":["v1"],)"
                  R"("objectSelector":{{"matchLabels":{{"cluster-name":"{}"}}}},)"
                  R"("rules":[{{"apiGroups":[""],"apiVersions":["v1"],"operations":["*"],)"
                  R"("resources":["configmaps"]}}]}}]}})",
                  free_port(),
                  w.options.scope.str()));
  Result<dcs::Committed> done;
  const auto fails = [&] { return (done = w.put(store, "a", "1")).has_error(); };
  REQUIRE(run_until(w.io, fails, 60s));
  CHECK(done.error().is(errc::ambiguous));
  CHECK(done.error().detail().find("status 500") != std::string::npos);
}

// A real server sends the statuses below only under load, or after minutes.
TEST_CASE("kubernetes: status 429 is repeated after Retry-After") {
  KubeWorld w;
  FixedServer busy(w.io, "HTTP/1.1 429 Busy\r\nRetry-After: 2\r\nContent-Length: 0\r\n\r\n");
  FlakyProxy counter(w.io, busy.port());
  w.options.access.server = net::Url("127.0.0.1", counter.port());
  const auto asked = w.clock.now();
  const auto refused = w.wait(w.client().renew(30s, asked + 5s));
  CHECK(is_certain(refused.error()));
  CHECK(counter.connections() >= 2);
  CHECK(counter.connections() <= 3);
  CHECK(w.clock.now() >= asked + 2s);
}

TEST_CASE("kubernetes: a watch that ends with status 410 is opened again after a new list") {
  KubeWorld w;
  // The one line is both a list with the lock object and the event with which a watch ends.
  const auto line = fmt::format(
      R"({{"type":"ERROR","object":{{"code":410}},"items":[{{"metadata":{{"name":"{}-leader"}}}}]}})"
      "\n",
      w.options.scope.str());
  FixedServer gone(
      w.io, fmt::format("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{}", line.size(), line));
  FlakyProxy counter(w.io, gone.port());
  w.options.access.server = net::Url("127.0.0.1", counter.port());
  auto& store = w.client();
  CHECK(w.wait(store.changed_since({}, w.clock.now() + 3s)).error().is(errc::timed_out));
  CHECK(counter.connections() >= 4);
  CHECK(counter.connections() <= 40);
}
