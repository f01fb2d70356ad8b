#include "routing.hpp"

#include <doctest/doctest.h>

namespace router {
namespace {

using namespace std::chrono_literals;
using Part = Member::Part;
using Status = Observation::Status;

// A healthy cluster whose leader is a.
struct RoutedCluster {
  RoutedCluster() { decide(); }

  Routes decide(Duration later = 0s) { return routing.decide({a, b, c}, policy, now += later); }
  // For example "a holding, bc": the write route, and the read route.
  std::string routes(Duration later = 0s) {
    const auto text = [](const Route& route) {
      const char* phases[] = {"", " holding", " waiting", " failing"};
      std::string hosts;
      for (const auto& server : route.servers) hosts += server.host;
      return hosts + phases[static_cast<int>(route.phase)];
    };
    const auto decided = decide(later);
    return text(decided.write) + ", " + text(decided.read);
  }

  Server a{{{"a", 5432}, Part::leader}, {Status::primary, 1000}};
  Server b{{{"b", 5432}, Part::reader}, {Status::standby, 1000}};
  Server c{{{"c", 5432}, Part::reader}, {Status::standby, 1000}};
  Policy policy{.failover_timeout = 60s, .max_lag = 100};
  Routing routing;
  Time now{};
};

TEST_CASE_FIXTURE(RoutedCluster, "router: the routes tell fresh reads of the other servers") {
  policy.zone = b.member.zone = "here";
  CHECK(decide().spare == Endpoints{c.member.endpoint});
  a.seen.position = b.seen.position = 2000;
  CHECK(decide().spare.empty());
  CHECK(decide().lagging == Endpoints{c.member.endpoint});

  CHECK(!decide().is_standby_cluster);
  a.member.part = Part::standby_leader;
  a.seen.status = Status::standby;
  CHECK(decide().is_standby_cluster);
  c.seen.status = Status::resuming;
  CHECK(!decide().is_standby_cluster);
}

TEST_CASE_FIXTURE(RoutedCluster, "router: a switchover holds writes until the promotion") {
  CHECK(routes() == "a, bc");
  a.seen.status = Status::stopping;
  CHECK(routes() == "a holding, bc");

  a.seen.status = Status::unreachable;
  a.member.part = c.member.part = Part::none;
  b.member.part = Part::leader;
  CHECK(routes() == "b holding, bc");

  b.seen.status = Status::primary;
  CHECK(routes() == "b, b");
  c.member.part = Part::reader;
  CHECK(routes() == "b, c");
  CHECK((routing.deadline() == Time::max()));
}

TEST_CASE_FIXTURE(RoutedCluster, "router: a hold ends at its announced limit") {
  a.seen.status = Status::stopping;
  CHECK(decide().write.limit.count() == 30'000);
  a.seen.hold_limit = 600s;
  CHECK(routes(1s) == "a holding, bc");
  a.seen = {Status::unreachable};
  CHECK(routes(598s) == "a holding, bc");
  CHECK(routes(1s) == "a failing, bc");

  a.seen = {Status::stopping, 0, 3600s};
  CHECK(routes() == "a failing, bc");
  a.seen = {Status::primary};
  CHECK(routes() == "a, bc");
  a.seen = {Status::stopping};
  CHECK(routes() == "a holding, bc");
}

TEST_CASE_FIXTURE(RoutedCluster, "router: a new leader does not extend the wait") {
  a.seen.status = Status::unreachable;
  CHECK(routes() == "a waiting, bc");
  std::swap(a.member.part, b.member.part);
  CHECK(routes(59s) == "b waiting, bc");
  CHECK(routes(1s) == "b failing, bc");
}

TEST_CASE_FIXTURE(RoutedCluster, "router: a primary that has lost the lock gets no client") {
  std::swap(a.member.part, b.member.part);
  CHECK(routes() == "b waiting, bc");
  b.seen.status = Status::primary;
  CHECK(routes() == "b, c");
}

TEST_CASE_FIXTURE(RoutedCluster, "router: reads do not move to a leader whose lock was revoked") {
  a.member.lost_lock = true;
  b.member.part = c.member.part = Part::none;
  CHECK(routes() == "a, bc");

  // A primary that goes on without its lock leaves them behind.
  a.seen.position += 101;
  CHECK(routes() == "a, a");
}

TEST_CASE_FIXTURE(RoutedCluster, "router: a standby leader is served without a promotion") {
  a.member.part = Part::standby_leader;
  a.seen.status = Status::standby;
  CHECK(routes() == "a, bc");
}

TEST_CASE_FIXTURE(RoutedCluster, "router: a lagging replica returns at half the limit") {
  for (const auto& [lag, expected] :
       {std::pair(100, "a, bc"), {101, "a, c"}, {51, "a, c"}, {50, "a, bc"}}) {
    b.seen.position = 1000 - lag;
    CHECK(routes() == expected);
  }
}

TEST_CASE_FIXTURE(RoutedCluster, "router: a replica that lacks little WAL for long gets no reads") {
  policy.max_lag_time = 10s;
  CHECK(routes() == "a, bc");
  CHECK(routes(3600s) == "a, bc");  // an idle primary causes no lag

  a.seen.position = c.seen.position = 1001;
  CHECK(routes(1s) == "a, bc");
  a.seen.position = c.seen.position = 1002;
  CHECK(routes(4s) == "a, bc");
  CHECK(routes(6s) == "a, bc");
  CHECK(routes(1s) == "a, c");

  b.seen.position = 1001;
  CHECK(routes() == "a, c");
  b.seen.position = 1002;
  CHECK(routes() == "a, bc");
}

TEST_CASE_FIXTURE(RoutedCluster, "router: reads use the router's zone if a replica there serves") {
  a.member.zone = "x";
  b.member.zone = "y";
  CHECK(routes() == "a, bc");  // a router without a zone shares none with c
  policy.zone = "x";
  CHECK(routes() == "a, bc");
  policy.zone = "y";
  CHECK(routes() == "a, b");

  SUBCASE("it lags, and catches up") {
    b.seen.position = 0;
    CHECK(routes() == "a, c");
    b.seen.position = 1000;
    CHECK(routes() == "a, b");
  }
  SUBCASE("it is lost while there is no primary") {
    a.seen.status = Status::unreachable;
    c.member.part = Part::none;
    CHECK(routes() == "a waiting, b");
    b.seen.status = Status::unreachable;
    CHECK(routes() == "a waiting, c");
  }
}

TEST_CASE_FIXTURE(RoutedCluster, "router: reads fall back to the primary and share its hold") {
  b.seen.status = Status::stopping;
  c.seen.position = 0;
  CHECK(routes() == "a, a");
  a.seen.status = Status::stopping;
  CHECK(routes() == "a holding, a holding");
}

TEST_CASE_FIXTURE(RoutedCluster, "router: reads stay on one replica if PgBouncer can't use both") {
  SUBCASE("different ports") {
    c.member.endpoint.port = 5433;
  }
  SUBCASE("verified names") {
    policy.several_readers = false;
  }
  CHECK(routes() == "a, b");
  b.seen.status = Status::unreachable;
  CHECK(routes() == "a, c");
  b.seen.status = Status::standby;
  CHECK(routes() == "a, c");
}

TEST_CASE("router: the last leader stays until the store names another") {
  using List = std::vector<Member>;
  const Member leader{{"a", 1}, Part::leader}, lockless{{"a", 1}}, next{{"b", 1}, Part::leader};
  const Member kept{.endpoint = leader.endpoint, .part = Part::leader, .lost_lock = true};
  CHECK(keep_leader({leader}, {}) == List{kept});
  CHECK(keep_leader({leader}, {lockless}) == List{kept});
  CHECK(keep_leader({kept}, {leader}) == List{leader});
  CHECK(keep_leader({leader}, {lockless, next}) == List{lockless, next});
  CHECK(Routing().decide({}, {.failover_timeout = 1s}, {}).write.paused());
}

TEST_CASE("router: a member whose key has expired stays as departed until it returns") {
  using List = std::vector<Member>;
  const Member leader{{"a", 1}, Part::leader}, reader{{"b", 1}, Part::reader};
  const Member departed{reader.endpoint, Part::departed};
  CHECK(keep_departed({leader, reader}, {leader}) == List{leader, departed});
  CHECK(keep_departed({leader, departed}, {leader}) == List{leader, departed});
  CHECK(keep_departed({leader, departed}, {leader, reader}) == List{leader, reader});
}

TEST_CASE_FIXTURE(RoutedCluster, "router: a departed member gets no new reads") {
  b.member.part = Part::departed;
  CHECK(routes() == "a, c");
}

}  // namespace
}  // namespace router
