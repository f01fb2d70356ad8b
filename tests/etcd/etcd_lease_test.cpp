// Tests how the store proves a renewal. A member without a quorum can still answer a renewal. So
// the store also sends a write that changes nothing, but needs a quorum. Only then it reports that
// the session is alive.
#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <optional>

#include "core/base64.hpp"
#include "etcd/etcd_world.hpp"
#include "etcd/fake_etcd.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

// A fake server that accepts every call, and a client that already has a session there.
struct LeaseWorld {
  LeaseWorld() {
    etcd.more = R"(,"ID":"7","TTL":"10","succeeded":true,"responses":[{"response_range":{"kvs":[)"
                R"({"create_revision":"100","mod_revision":"100","key":")" +
                base64("/service/batman/members/n1") + R"("}]}}])";
    etcd.on_request = [this](const std::string& line) {
      for (const auto* name : {"grant", "keepalive", "range", "deleterange", "txn"})
        if (line.find(std::string("/") + name + " ") != std::string::npos) {
          asked += (asked.empty() ? "" : " ") + std::string(name);
          if (answering) answering(name);
        }
    };
    REQUIRE(renew().has_value());
  }
  Result<dcs::Lease> renew(Duration limit = 5s) { return w.renew(store, 10s, limit); }
  Result<dcs::Committed> take(Duration limit = 5s) {
    dcs::Transaction change;
    change.require("leader", dcs::Condition::absent());
    change.put("leader", "n1", dcs::Binding::session);
    return run(w.io, store.commit(std::move(change), w.in(limit)));
  }
  Result<dcs::Committed> give() {
    dcs::Transaction change;
    change.require("leader", dcs::Condition::at(dcs::Version{100, 100}));
    change.erase("leader");
    return run(w.io, store.commit(std::move(change), w.in(5s)));
  }
  // Returns the calls that the server has received since the previous call of this function.
  std::string calls() { return std::exchange(asked, ""); }

  EtcdWorld w;
  FakeEtcd etcd{w.io};
  etcd::EtcdStore& store = w.store({etcd.url()});
  std::string asked;
  std::function<void(std::string_view)> answering;
};

}  // namespace

TEST_CASE("renewals are proven while a contended key is bound to the session") {
  LeaseWorld t;
  CHECK(t.calls() == "grant");
  // Only this node writes its own member key. As long as no other key is bound to the session, the
  // store need not prove that a quorum knows of the renewals.
  REQUIRE(t.w.put(t.store, "members/n1", "{}", 5s, dcs::Binding::session).has_value());
  REQUIRE(t.renew().has_value());
  CHECK(t.calls() == "txn keepalive");

  // The store has not yet proven that a quorum knows of the latest renewal. So it does this before
  // it takes the lock.
  REQUIRE(t.take().has_value());
  CHECK(t.calls() == "deleterange txn");
  REQUIRE(t.renew().has_value());
  CHECK(t.calls() == "keepalive deleterange");

  t.etcd.revision = 101;
  REQUIRE(t.give().has_value());
  REQUIRE(t.renew().has_value());
  CHECK(t.calls() == "txn keepalive");
  // A successful read does not prove the lease: a member that was frozen can answer it without a
  // quorum when it wakes up.
  REQUIRE(t.w.read(t.store).has_value());
  REQUIRE(t.take().has_value());
  CHECK(t.calls() == "range deleterange txn");
}

TEST_CASE("an etcd that was restored from a backup does not renew the lease of a lock") {
  LeaseWorld t;
  t.etcd.revision = 200;
  REQUIRE(t.take().has_value());
  t.etcd.revision = 150;  // it has the session, but not the lock
  const auto renewed = t.renew(1s);
  REQUIRE(renewed.has_error());
  CHECK_FALSE(renewed.error().is(errc::session_lost));
}

TEST_CASE("after an election between a renewal and its proof the store renews again at once") {
  LeaseWorld t;
  REQUIRE(t.take().has_value());
  t.calls();
  TimePoint elected{};
  t.answering = [&](std::string_view name) {
    if (name != "deleterange" || t.etcd.term == 6) return;
    t.etcd.term = 6;
    elected = t.w.clock.now();
  };
  const auto renewed = t.renew();
  REQUIRE_MESSAGE(renewed.has_value(), renewed.error().text());
  CHECK(t.calls() == "keepalive deleterange keepalive deleterange");
  // The lease must count from the renewal by the new leader, not from the one by the old leader.
  CHECK(renewed->valid_until >= elected + 10s);
}

TEST_CASE("a renewal without a quorum does not count, and does not end the session") {
  LeaseWorld t;
  bool replaced = false;
  SUBCASE("the proof is refused") {
    replaced = false;
  }
  SUBCASE("a leader that was replaced goes on renewing") {
    replaced = true;
  }
  const auto misbehave = [&] {
    t.answering = [&t, replaced](std::string_view name) {
      if (replaced) {
        t.etcd.term = name == "keepalive" ? 5 : 6;
      } else {
        t.etcd.status = name == "deleterange" ? 503 : 200;
      }
    };
  };
  const auto recover = [&] {
    t.answering = {};
    t.etcd.term = 6;
    t.etcd.status = 200;
  };

  // If the store can't prove its latest renewal, it does not even try to take the lock. The error
  // must say that nothing was written.
  REQUIRE(t.renew().has_value());
  misbehave();
  t.calls();
  const auto refused = t.take(300ms);
  REQUIRE(refused.has_error());
  CHECK_MESSAGE(refused.error().is(errc::unavailable), refused.error().text());
  CHECK(t.calls().find("txn") == std::string::npos);
  recover();
  REQUIRE(t.take().has_value());

  misbehave();
  const auto renewed = t.renew(300ms);
  REQUIRE(renewed.has_error());
  CHECK_FALSE(renewed.error().is(errc::session_lost));
  recover();
  CHECK(t.renew()->session == SessionId("7"));
}

// A client that gets no answers must lose its lock. If its renewals kept the session alive, no
// other client could ever take the lock.
TEST_CASE("a session whose lease has expired is renewed only if answers arrive") {
  EtcdWorld w;
  FakeEtcd etcd{w.io};
  etcd.more = R"(,"ID":"7","TTL":"1")";
  auto& store = w.store({etcd.url()});
  const auto lease = w.renew(store, 2s);
  REQUIRE(lease.has_value());
  const auto renewals = [&] {
    return std::ranges::count_if(
        etcd.requests, [](const auto& line) { return line.find("keepalive") != line.npos; });
  };
  REQUIRE(run_until(w.io, [&] { return w.clock.now() >= lease->valid_until; }, 30s));
  etcd.held = {"POST"};
  const auto unheard = w.renew(store, 2s, 1s);
  REQUIRE(unheard.has_error());
  CHECK_MESSAGE(unheard.error().is(errc::unavailable), unheard.error().text());
  CHECK(renewals() == 0);
  // etcd answers this request in time. Its answers to the renewal and to the request that proves it
  // would come too late.
  boost::asio::steady_timer late(w.io, 450ms);
  late.async_wait([&](auto) { etcd.let_go(); });
  CHECK(w.renew(store, 2s, 1s).has_error());
  CHECK(renewals() == 0);
  REQUIRE(run_until(w.io, [&] { return etcd.held.empty(); }, 30s));
  const auto heard = w.renew(store, 2s);
  REQUIRE_MESSAGE(heard.has_value(), heard.error().text());
  CHECK(heard->session == lease->session);
  CHECK(renewals() == 1);
}

TEST_CASE("if a write of the lock got no answer, the lock may be ours") {
  LeaseWorld t;
  t.answering = [&](std::string_view name) { t.etcd.status = name == "txn" ? 503 : 200; };
  const auto unknown = t.take();
  REQUIRE(unknown.has_error());
  CHECK(unknown.error().is(errc::ambiguous));
  t.calls();
  REQUIRE(t.renew().has_value());
  CHECK(t.calls() == "keepalive deleterange");
}

TEST_CASE(
    "if one server did not answer the end of a session, the outcome is unknown, whatever the next "
    "one says") {
  EtcdWorld w;
  FakeEtcd etcd{w.io};
  etcd.more = R"(,"ID":"7","TTL":"10")";
  auto& store = w.store({etcd.url(), net::Url("127.0.0.1", free_port())});
  REQUIRE(w.renew(store, 10s).has_value());
  etcd.held = {"revoke"};
  const auto ended = run(w.io, store.end_session(w.in(1s)));
  REQUIRE(ended.has_error());
  CHECK_MESSAGE(ended.error().is(errc::ambiguous), ended.error().text());
  etcd.held.clear();
  const auto renewed = w.renew(store, 10s);
  REQUIRE(renewed.has_error());
  CHECK_MESSAGE(renewed.error().is(errc::session_lost), renewed.error().text());
}

TEST_CASE("a renewal that is answered after the request to end the session promises nothing") {
  LeaseWorld t;
  t.etcd.held = {"keepalive", "revoke"};
  std::optional<Result<dcs::Lease>> renewed;
  boost::asio::co_spawn(
      t.w.io, t.store.renew(10s, t.w.in(30s)), [&](std::exception_ptr, Result<dcs::Lease> result) {
        renewed = std::move(result);
      });
  const auto ended = run(t.w.io, t.store.end_session(t.w.in(300ms)));
  REQUIRE(ended.has_error());
  CHECK(!renewed);
  t.etcd.let_go();
  REQUIRE(run_until(t.w.io, [&] { return renewed.has_value(); }, 30s));
  REQUIRE(renewed->has_error());
  CHECK_MESSAGE(renewed->error().is(errc::ambiguous), renewed->error().text());
}
