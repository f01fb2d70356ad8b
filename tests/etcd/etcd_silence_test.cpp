// Calls that get no answer, because a member is silent or etcd elects another leader.
#include <doctest/doctest.h>

#include <boost/asio/co_spawn.hpp>
#include <optional>

#include "answer_times.hpp"
#include "etcd/etcd_world.hpp"
#include "etcd/fake_etcd.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

constexpr Duration long_deadline = 55s;
// The tests end before a member's share of this deadline.
constexpr Duration far_deadline = 1h;

// Three members with the timings of spilo-setup, and a client with a lock at each of them.
class SilenceWorld {
 public:
  SilenceWorld() {
    for (std::size_t i = 0; i < 3; ++i) {
      auto& store = w.store({etcd[i].url()});
      clients.push_back(&store);
      const auto lease = w.renew(store, 120s);
      REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
      sessions.push_back(lease->session);

      dcs::Transaction lock;
      lock.require(fmt::format("lock{}", i), dcs::Condition::absent());
      lock.put(fmt::format("lock{}", i), "", dcs::Binding::session);
      REQUIRE(run(w.io, store.commit(std::move(lock), w.in(30s))).has_value());
    }
    seen = w.read(*clients[0])->index();
    // This reads the list of members, and opens the watch.
    for (auto* store : clients) (void)w.changed(*store, seen, 1s);
    leader = leader_of(w, etcd);
  }

  // Freezes a member, and makes this call with each client at the same time.
  template <class Call, class Check>
  void freeze_and_call(std::size_t member, Call call, Check check) {
    etcd[member].process().freeze();
    std::size_t ended = 0;
    for (std::size_t i = 0; i < 3; ++i)
      boost::asio::co_spawn(w.io, call(*clients[i]), [&, i](std::exception_ptr, auto result) {
        check(i, result);
        ++ended;
      });
    REQUIRE(run_until(w.io, [&] { return ended == 3; }, 60s));
  }

  EtcdCluster etcd{3, {"--election-timeout=250", "--heartbeat-interval=50", "--pre-vote"}};
  EtcdWorld w;
  std::vector<etcd::EtcdStore*> clients;
  std::vector<SessionId> sessions;
  dcs::Index seen;
  std::size_t leader = 0;
};

std::ptrdiff_t requests_for(const FakeEtcd& server, std::string_view path) {
  return std::ranges::count_if(server.requests,
                               [&](const auto& line) { return line.find(path) != line.npos; });
}

// A client of two fake members. It uses `first`, and has a session.
struct TwoMembers {
  TwoMembers() {
    first.more = second.more = R"(,"ID":"7","TTL":"60","succeeded":true)";
    second.status = 503;
    REQUIRE(w.renew(store, 60s).has_value());
    second.status = 200;
  }
  EtcdWorld w;
  FakeEtcd first{w.io};
  FakeEtcd second{w.io};
  etcd::EtcdStore& store = w.store({first.url(), second.url()});
};

}  // namespace

TEST_CASE("renewals and watches do not wait for a frozen member" * no_etcd) {
  SilenceWorld t;
  auto frozen = t.leader;
  SUBCASE("the leader") {}
  SUBCASE("a follower") {
    frozen = (t.leader + 1) % 3;
  }
  t.freeze_and_call(
      frozen,
      [&](auto& store) { return store.renew(120s, t.w.in(far_deadline)); },
      [&](std::size_t i, const Result<dcs::Lease>& lease) {
        CHECK_MESSAGE((lease.has_value() && lease->session == t.sessions[i]), t.w.log);
      });

  REQUIRE(t.w.put(*t.clients[frozen], "status", "1").has_value());
  for (auto* store : t.clients) CHECK(t.w.changed(*store, t.seen, 30s).has_value());
  const auto leases =
      json::parse(t.w.call(t.etcd[(frozen + 1) % 3].url(), "/v3/lease/leases", "{}"));
  CHECK(leases->find("leases")->as_array()->size() == 3);
}

TEST_CASE("reads do not wait for a frozen leader, also those of a new client" * no_etcd) {
  SilenceWorld t;
  auto urls = t.etcd.urls();
  SUBCASE("old clients") {}
  SUBCASE("new clients") {
    for (auto*& store : t.clients) {
      store = &t.w.store(urls);
      std::rotate(urls.begin(), urls.begin() + 1, urls.end());
    }
  }
  t.freeze_and_call(
      t.leader,
      [&](auto& store) { return store.read(dcs::Freshness::linearizable, t.w.in(far_deadline)); },
      [&](std::size_t, const Result<dcs::Snapshot>& snapshot) { CHECK(snapshot.has_value()); });
}

TEST_CASE("commits do not wait for a frozen member" * no_etcd) {
  SilenceWorld t;
  auto frozen = t.leader;
  SUBCASE("the leader") {}
  SUBCASE("a follower") {
    frozen = (t.leader + 1) % 3;
  }
  int count = 0;
  t.freeze_and_call(
      frozen,
      [&](auto& store) {
        dcs::Transaction change;
        change.put(fmt::format("key{}", count++), "");
        return store.commit(std::move(change), t.w.in(far_deadline));
      },
      [&](std::size_t, const Result<dcs::Committed>& done) {
        CHECK((done.has_value() || done.error().is(errc::ambiguous)));
      });
}

TEST_CASE("a swallowed commit ends early as ambiguous, and is not repeated") {
  TwoMembers t;
  SUBCASE("its member is silent") {
    t.first.held = {"txn", "range"};
  }
  SUBCASE("etcd has elected another leader") {
    t.first.held = {"txn"};
    t.first.term = t.second.term = 6;
  }
  dcs::Transaction change;
  change.erase("status");
  std::optional<Result<dcs::Committed>> done;
  boost::asio::co_spawn(t.w.io,
                        t.store.commit(std::move(change), t.w.in(far_deadline)),
                        [&](std::exception_ptr, Result<dcs::Committed> result) { done = result; });
  REQUIRE(run_until(t.w.io, [&] { return done.has_value(); }, 60s));
  CHECK((done->has_error() && done->error().is(errc::ambiguous)));
  CHECK(requests_for(t.first, "txn") == 1);
  CHECK(requests_for(t.second, "txn") == 0);
}

TEST_CASE("a lease counts from the attempt that was answered") {
  TwoMembers t;
  t.first.held = t.second.held = {"keepalive"};
  TimePoint repeated{};
  t.second.on_request = [&](const std::string& line) {
    if (line.find("keepalive") != line.npos && repeated == TimePoint{}) repeated = t.w.clock.now();
  };
  std::optional<Result<dcs::Lease>> lease;
  boost::asio::co_spawn(t.w.io,
                        t.store.renew(60s, t.w.in(long_deadline)),
                        [&](std::exception_ptr, Result<dcs::Lease> result) { lease = result; });
  REQUIRE(run_until(t.w.io, [&] { return requests_for(t.second, "keepalive") >= 2; }, 20s));

  // The answer to the first attempt comes after several repeats.
  t.first.let_go();
  REQUIRE(run_until(t.w.io, [&] { return lease.has_value(); }, 20s));
  REQUIRE(lease->has_value());
  CHECK((*lease)->valid_until < repeated + 60s);
  CHECK(requests_for(t.first, "grant") == 1);
}

TEST_CASE("a stale member or a stranger does not win against a slow member") {
  TwoMembers t;
  SUBCASE("an older term") {
    t.second.term = 4;
  }
  SUBCASE("an older revision") {
    t.second.revision = 99;
  }
  SUBCASE("another cluster") {
    t.second.cluster = "2";
  }
  t.first.revision = 101;
  t.first.held = {"range"};
  t.second.requests.clear();
  t.second.on_request = [&](const std::string&) {
    if (requests_for(t.second, "range") == 3) t.first.let_go();
  };
  CHECK(index_of(t.w.read(t.store, long_deadline)) == 101);
  CHECK(requests_for(t.second, "range") >= 3);
}

TEST_CASE("a slow commit or grant is awaited while its member answers reads") {
  TwoMembers t;
  t.first.held = {"txn", "grant"};
  t.first.requests.clear();
  t.first.on_request = [&](const std::string&) {
    if (requests_for(t.first, "range") == 3) t.first.let_go();
  };
  t.second.requests.clear();
  SUBCASE("commit") {
    dcs::Transaction change;
    change.erase("status");
    CHECK(run(t.w.io, t.store.commit(std::move(change), t.w.in(long_deadline))).has_value());
  }
  SUBCASE("grant") {
    CHECK(t.w.renew(t.store, 30s, long_deadline).has_value());
  }
  CHECK(requests_for(t.first, "range") >= 3);
  CHECK(requests_for(t.first, "txn") + requests_for(t.first, "grant") == 1);
  CHECK(requests_for(t.second, "txn") + requests_for(t.second, "grant") == 0);
}

TEST_CASE("repeats follow the usual answer time, and become rare during an outage") {
  etcd::AnswerTimes times;
  CHECK(times.patience() == 100ms);
  times.answered(5s, true);
  CHECK(times.patience() == 100ms);
  for (int i = 0; i < 10; ++i) times.answered(400ms, true);
  CHECK(times.patience() > 800ms);
  for (int i = 0; i < 10; ++i) times.answered(2ms, true);
  CHECK(times.patience() == 100ms);

  const TimePoint lost = TimePoint{} + 1h;
  CHECK(times.overdue(lost, lost + 700ms) == 100ms);
  times.answered(2ms, false);
  CHECK(times.overdue(lost + 1min, lost + 1min + 100ms) == 1s);
  times.answered(2ms, true);
  CHECK(times.overdue(lost + 2min, lost + 2min + 100ms) == 100ms);
}
