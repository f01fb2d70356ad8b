// Tests with fake servers whose answers the client must not believe: they are outdated, or come
// from another cluster.
#include <doctest/doctest.h>

#include <boost/asio/bind_cancellation_slot.hpp>

#include "etcd/etcd_world.hpp"
#include "etcd/fake_etcd.hpp"
#include "runtime/with_deadline.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;

namespace {

const std::string lease = R"(,"ID":"7","TTL":"10")";

}  // namespace

TEST_CASE("a member with an older term, an older revision or another cluster is not used") {
  EtcdWorld w;
  FakeEtcd one(w.io);
  FakeEtcd two(w.io);
  auto& store = w.store({one.url(), two.url()});
  one.more = two.more = lease;
  REQUIRE(w.renew(store, 30s).has_value());  // with a lease the store accepts no other cluster
  one.more = two.more = "";
  REQUIRE(w.read(store).has_value());

  // In both cases the client must skip the outdated server and use the answer of the other one. The
  // two cases differ in which server is asked first.
  FakeEtcd* stale = &one;
  FakeEtcd* good = &two;
  SUBCASE("") {}
  SUBCASE("the other way round") {
    std::swap(stale, good);
  }
  good->revision = 200;
  good->term = 6;
  stale->status = 503;
  REQUIRE(w.read(store)->index().value == 200);
  stale->status = 200;
  good->status = 503;
  const auto refused_for = [&](const char* why) {
    const auto refused = w.read(store, 1s);
    REQUIRE(refused.has_error());
    CHECK(refused.error().is(errc::unavailable));
    CHECK_MESSAGE(w.log.find(why) != std::string::npos, w.log);
  };
  refused_for("stale: its term 5 is before 6");
  stale->term = 6;
  refused_for("stale: its revision 100 is before 200");
  CHECK(w.read(store, 1s).error().detail().find("restart this agent") != std::string::npos);
  stale->revision = 300;
  stale->cluster = "2";
  refused_for("it belongs to cluster 2, not to 1");
  good->status = 200;
  CHECK(w.read(store)->index().value == 200);

  // A renewal by an outdated member does not count, but it does not mean that the session is lost,
  // either.
  stale->more = good->more = lease;
  good->status = 503;
  const auto renewed = w.renew(store, 10s, 1s);
  REQUIRE(renewed.has_error());
  CHECK_FALSE(renewed.error().is(errc::session_lost));
  // A member of another cluster has carried out this commit. So the outcome in our own cluster is
  // unknown.
  stale->more = R"(,"succeeded":true)";
  const auto put = w.put(store, "status", "x", 1s);
  REQUIRE(put.has_error());
  CHECK(put.error().is(errc::ambiguous));
}

// A proxy, or a name with several addresses, can lead to a member that was wrongly set up as a
// cluster of its own. Its answers come again and again, with answers of our cluster in between.
TEST_CASE("a strange member behind a proxy does not replace our cluster") {
  EtcdWorld w;
  FakeEtcd proxy(w.io);
  auto& store = w.store({proxy.url()});
  proxy.more = R"(,"ID":"7","TTL":"2")";
  REQUIRE(w.renew(store, 2s).has_value());
  for (int i = 0; i < 2; ++i) {
    proxy.cluster = "2";
    CHECK(w.renew(store, 2s, 200ms).has_error());
    proxy.cluster = "1";
    const auto lease = w.renew(store, 2s);
    REQUIRE_MESSAGE(lease.has_value(), lease.error().text());
    run_until(w.io, [&] { return w.clock.now() > lease->valid_until; }, 10s);
  }
  CHECK(w.log.find("replaced or restored") == std::string::npos);
}

TEST_CASE("the only endpoint does not replace our cluster while a learned member is silent") {
  EtcdWorld w;
  FakeEtcd local(w.io);
  FakeEtcd other(w.io);
  auto& store = w.store({local.url()});
  local.more =
      R"(,"members":[{"ID":"2","name":"b","clientURLs":[")" + other.url().origin() + R"("]}])";
  REQUIRE(w.read(store).has_value());
  (void)w.changed(store, dcs::Index{100}, 500ms);  // reads the list of members
  REQUIRE_FALSE(other.requests.empty());
  local.cluster = "2";
  other.status = 503;
  CHECK(w.read(store, 1s).has_error());
  CHECK(w.log.find("replaced or restored") == std::string::npos);
}

TEST_CASE("a member that has dropped all other members is not used") {
  EtcdWorld w;
  FakeEtcd local(w.io);
  FakeEtcd other(w.io);
  auto& store = w.store({local.url(), other.url()});
  const std::string member = R"({"clientURLs":[")" + local.url().origin() + R"("]})";
  local.more = other.more = fmt::format(R"(,"members":[{0},{0},{0}])", member);
  REQUIRE(w.read(store).has_value());
  (void)w.changed(store, dcs::Index{100}, 500ms);  // reads the list of members
  other.status = 503;
  local.term = 6;
  REQUIRE(w.read(store).has_value());  // an ordinary election
  local.term = 7;
  local.more = fmt::format(R"(,"members":[{}])", member);
  CHECK(w.read(store, 1s).has_error());
  CHECK(w.log.find("--force-new-cluster") != std::string::npos);
  local.more = fmt::format(R"(,"members":[{0},{0}])", member);  // after `member add`
  CHECK(w.read(store, 1s).has_error());
  other.status = 200;
  other.term = 6;
  CHECK(w.read(store).has_value());  // the term of the refused member does not count
}

TEST_CASE("a member that has joined a forced member is not used") {
  EtcdWorld w;
  FakeEtcd forced(w.io);
  FakeEtcd added(w.io);
  auto& store = w.store({forced.url(), added.url()});
  const auto list_of = [&](std::initializer_list<int> ids) {
    std::string list;
    for (const int id : ids)
      list += fmt::format(R"({}{{"ID":"{}","clientURLs":["{}"]}})",
                          list.empty() ? "" : ",",
                          id,
                          forced.url().origin());
    return R"(,"members":[)" + list + "]";
  };
  forced.more = added.more = list_of({11, 12, 13});
  REQUIRE(w.read(store).has_value());
  (void)w.changed(store, dcs::Index{100}, 500ms);  // reads the list of members
  added.status = 503;
  forced.term = 7;
  forced.more = list_of({11});
  CHECK(w.read(store, 1s).has_error());
  forced.status = 503;
  added.status = 200;
  added.term = 8;
  added.more = list_of({11, 14});
  CHECK(w.read(store, 1s).has_error());
}

TEST_CASE("a new client uses the cluster to which most endpoints belong") {
  for (std::size_t strange = 0; strange < 3; ++strange) {
    EtcdWorld w;
    FakeEtcd one(w.io);
    FakeEtcd two(w.io);
    FakeEtcd three(w.io);
    FakeEtcd* const all[] = {&one, &two, &three};
    all[strange]->cluster = "2";
    all[strange]->revision = 1;
    CHECK(w.read(w.store({one.url(), two.url(), three.url()}))->index().value == 100);
  }
}

TEST_CASE("a commit is repeated only if it was certainly not done") {
  EtcdWorld w;
  FakeEtcd one(w.io);
  FakeEtcd two(w.io);
  auto& store = w.store({one.url(), two.url()});
  const auto commits = [&] {
    int sum = 0;
    for (const auto* server : {&one, &two})
      for (const auto& request : server->requests)
        sum += request.find("/kv/txn") != std::string::npos;
    return sum;
  };
  // The client sends commits only to members that have already answered a request that needs a
  // quorum. So let each server answer a read first.
  two.status = 503;
  REQUIRE(w.read(store).has_value());
  std::swap(one.status, two.status);
  REQUIRE(w.read(store).has_value());
  one.status = two.status = 503;
  one.more = two.more = R"(,"error":"etcdserver: leader changed","code":14)";
  CHECK(w.put(store, "status", "x", 1s).error().is(errc::ambiguous));
  CHECK(commits() == 1);
  one.more = two.more = R"(,"error":"something new","code":2)";
  CHECK(w.put(store, "status", "x", 1s).error().is(errc::ambiguous));
  CHECK(commits() == 2);
  one.more = two.more = R"(,"error":"etcdserver: mvcc: database space exceeded","code":8)";
  CHECK(w.put(store, "status", "x", 1s).error().is(errc::ambiguous));
  CHECK(commits() == 3);
  one.more = two.more = R"(,"error":"etcdserver: not capable","code":9)";
  CHECK(w.put(store, "status", "x", 1s).error().is(errc::unavailable));
  CHECK(commits() > 5);
}

TEST_CASE("servers that are too old, or not etcd, are refused") {
  EtcdWorld w;
  FakeEtcd server(w.io);
  server.version = R"({"etcdserver":"3.2.32"})";
  const auto old = w.read(w.store({server.url()}), 1s);
  CHECK(old.error().is(errc::unsupported));
  CHECK(old.error().detail().find("3.2 is too old") != std::string::npos);
  server.version = R"({"etcdserver":"3.3.27"})";
  CHECK(w.read(w.store({server.url()})).has_value());
  CHECK(server.requests.back().starts_with("POST /v3beta/kv/range"));
  server.version = "<html>It works!</html>";
  const auto other = w.put(w.store({server.url()}), "status", "x", 1s);
  CHECK(other.error().is(errc::unavailable));
  CHECK(other.error().detail().find("is this an etcd server?") != std::string::npos);
  CHECK(w.read(w.store({}), 1s).error().is(errc::invalid_argument));
}

TEST_CASE("a request for a watch is repeated if it gets no answer") {
  EtcdWorld w;
  FakeEtcd hung(w.io);
  etcd::Options options;
  options.use_proxies = true;
  auto& store = w.store({hung.url()}, options);
  REQUIRE(w.read(store).has_value());
  hung.held.push_back("/watch");
  int watches = 0;
  hung.on_request = [&](const std::string& line) {
    if (line.find("/watch") != std::string::npos) ++watches;
  };
  // An agent waits for a change for an hour.
  auto change = store.changed_since(dcs::Index{100}, w.in(1h));
  CHECK(run(w.io, with_deadline(w.clock, w.in(15s), std::move(change))).has_error());
  CHECK(watches >= 2);
}

TEST_CASE("a watch follows the calls to another member, also while it opens") {
  EtcdWorld w;
  FakeEtcd one(w.io);
  FakeEtcd two(w.io);
  etcd::Options options;
  options.use_proxies = true;
  auto& store = w.store({one.url(), two.url()}, options);
  REQUIRE(w.read(store).has_value());
  for (auto* member : {&one, &two}) {
    member->opens_watches = true;
    member->held.emplace_back("/watch");
  }
  const auto is_watched = [](const FakeEtcd& member) {
    return std::ranges::any_of(member.requests,
                               [](const auto& line) { return line.find("/watch") != line.npos; });
  };
  bool ended = false;
  boost::asio::cancellation_signal stop;
  boost::asio::co_spawn(w.io,
                        store.changed_since(dcs::Index{100}, w.in(1h)),
                        boost::asio::bind_cancellation_slot(
                            stop.slot(), [&](const std::exception_ptr&, const Result<dcs::Index>&) {
                              ended = true;
                            }));
  const auto has_asked = [&] { return is_watched(one) || is_watched(two); };
  REQUIRE(run_until(w.io, has_asked, 30s));
  auto& first = is_watched(one) ? one : two;
  const auto& second = is_watched(one) ? two : one;

  first.status = 503;
  REQUIRE(w.read(store).has_value());
  first.let_go();
  const auto has_moved = [&] { return is_watched(second); };
  CHECK(run_until(w.io, has_moved, 15s));

  stop.emit(boost::asio::cancellation_type::terminal);
  const auto has_ended = [&] { return ended; };
  REQUIRE(run_until(w.io, has_ended, 30s));
}

TEST_CASE("a renewal shows a change if the watch does not open") {
  std::optional<Result<dcs::Index>> changed;
  EtcdWorld w;
  FakeEtcd proxy(w.io);
  etcd::Options options;
  options.use_proxies = true;
  auto& store = w.store({proxy.url()}, options);
  proxy.more = lease;
  proxy.held.push_back("/watch");
  REQUIRE(w.renew(store, 10s).has_value());
  boost::asio::co_spawn(w.io,
                        store.changed_since(dcs::Index{100}, w.in(20s)),
                        [&](std::exception_ptr failure, Result<dcs::Index> result) {
                          if (failure) std::rethrow_exception(failure);
                          changed = std::move(result);
                        });
  proxy.revision = 101;
  REQUIRE(w.renew(store, 10s).has_value());
  const auto has_returned = [&] { return changed.has_value(); };
  REQUIRE(run_until(w.io, has_returned, 30s));
  REQUIRE(changed->has_value());
  CHECK((*changed)->value == 101);
  CHECK_MESSAGE(w.log.find("can't open a watch") != std::string::npos, w.log);
}
