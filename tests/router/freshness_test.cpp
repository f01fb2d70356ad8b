#include "proxy/freshness.hpp"

#include <doctest/doctest.h>

#include <random>

#include "settings.hpp"

namespace router::proxy {
namespace {

using namespace std::chrono_literals;

constexpr Time some_time = Time() + 1h;

Position wal_at(std::uint64_t lsn, std::uint32_t timeline = 1, std::uint32_t major = 18) {
  return {major, timeline, lsn};
}

// A read at `some_time`, of a session that has logged in a second before.
struct WaitingRead {
  Need need(const Position& replayed, Duration asked = 0s, bool is_standby = true) const {
    return need_of(read, Sighting{some_time + asked, is_standby, replayed}, is_leader, targets);
  }
  Read read{.since = some_time, .joined = some_time - 1s};
  Targets targets;
  bool is_leader = false;
};

TEST_CASE_FIXTURE(WaitingRead, "fresh reads: only a later question gives a target") {
  targets.add(some_time - 1ms, wal_at(100));
  targets.add(some_time, wal_at(110));
  CHECK(need(wal_at(500)) == Need{.lacks_target = true});

  targets.add(some_time + 1ms, wal_at(120));
  targets.add(some_time + 2ms, wal_at(130));
  CHECK(need(wal_at(119)) == Need{.awaited = 120});
  CHECK(need(wal_at(120)).is_met());

  read.since -= 2ms;
  CHECK(need(wal_at(100)).is_met());
}

TEST_CASE_FIXTURE(WaitingRead, "fresh reads: a position counts only in its history and its run") {
  targets.add(some_time + 1ms, wal_at(100, 2));
  CHECK(need(wal_at(900, 1)).is_behind());
  CHECK(need(wal_at(900, 3)).is_behind());
  CHECK(need(wal_at(900, 2, 17)).is_behind());
  CHECK(need(wal_at(900, 2), -1s).is_behind());
  CHECK(need(wal_at(900, 2), -999ms).is_met());

  targets.add(some_time + 2ms, wal_at(90, 3));
  CHECK(need(wal_at(90, 3)).is_met());
  CHECK(need(wal_at(100, 2)).is_met());
}

TEST_CASE_FIXTURE(WaitingRead, "fresh reads: only the leader's primary needs no target") {
  targets.add(some_time + 1ms, wal_at(100));
  CHECK(need(wal_at(900), 0s, false).is_behind());
  is_leader = true;
  CHECK(need(wal_at(50), 0s, false).is_met());
  CHECK(need(wal_at(50), -2s, false).is_behind());
  CHECK(need(wal_at(50)).is_behind());

  targets.add(some_time + 2ms, {});
  CHECK(need(wal_at(50)).is_met());
  read.since += 2ms;
  CHECK(need(wal_at(50)).lacks_target);
}

TEST_CASE("fresh reads: thinned targets are never too old, and hardly too young") {
  Targets targets;
  constexpr int count = 200'000;
  for (int at = 1; at <= count; ++at)
    targets.add(some_time + Duration(at), wal_at(static_cast<std::uint64_t>(at)));
  CHECK(targets.size() <= 1024);
  for (int at = 0; at < count; at += 97) {
    const auto found = static_cast<int>(targets.find(some_time + Duration(at), wal_at(1))->lsn);
    REQUIRE(found > at);
    REQUIRE(found - at <= 1 + (count - at) / 7);
  }
}

TEST_CASE("fresh reads: a short stall makes no replica late, and a relapse delays its return") {
  Lateness lateness;
  auto now = some_time;
  const auto pass = [&](Duration time, int missed_percent) {
    for (const auto end = now + time; now < end;)
      lateness.add(std::chrono::microseconds(50 * missed_percent), now += 5ms);
    return lateness.is_late();
  };
  CHECK(!pass(100ms, 100));
  CHECK(!pass(1s, 0));
  CHECK(!pass(1min, 20));
  CHECK(pass(150ms, 100));
  CHECK(pass(900ms, 0));
  CHECK(!pass(300ms, 0));
  CHECK(pass(150ms, 100));
  CHECK(pass(1900ms, 0));
  CHECK(!pass(1min, 0));
  CHECK(pass(150ms, 100));
  CHECK(!pass(1200ms, 0));
}

TEST_CASE("fresh reads: they go to a timely replica, then to a spare one, then to the primary") {
  const Endpoint a{"a", 1}, b{"b", 1}, c{"c", 1}, d{"d", 1};
  Routes routes{.write = {{a}, Phase::serving}, .read = {{b, c}, Phase::serving}, .spare = {d}};
  CHECK(timely_servers(routes, {}) == Endpoints{b, c});
  CHECK(timely_servers(routes, {b}) == Endpoints{c});
  CHECK(timely_servers(routes, {b, c}) == Endpoints{d});
  CHECK(timely_servers(routes, {b, c, d}) == Endpoints{a});
  routes.write.phase = Phase::holding;
  CHECK(timely_servers(routes, {b, c, d}) == Endpoints{b, c});
}

TEST_CASE("fresh reads: a request passes at once only if it can take no new snapshot") {
  Conversation conversation;
  const auto query = [](const char* sql) { return message('Q', zero_ended(sql)); };
  const auto passes = [&](const std::string& requests) {
    return takes_no_snapshot(requests, conversation, {});
  };
  CHECK(!passes(query("BEGIN")));
  conversation.from_server(*Framer().peek(message('Z', "T")));
  CHECK(passes(query("ROLLBACK")));
  CHECK(!passes(query("SELECT 1")));
  CHECK(!passes(query("COMMIT") + query("SELECT 1")));
  CHECK(!passes(query("COMMIT") + "Q"));

  conversation.reported["spilo.keeps_snapshot"] = "on";
  CHECK(passes(query("SELECT 1")));
  CHECK(!passes(query("COMMIT AND CHAIN; SELECT 1")));
  CHECK(!passes(query("ABORT") + query("SELECT 1")));
  CHECK(!passes(query("COMMIT; SELECT 1").substr(0, 9)));
  conversation.from_client(*Framer().peek(query("COMMIT")));
  CHECK(!passes(query("SELECT 1")));
}

TEST_CASE("fresh reads: the staleness of a router and of a session") {
  const auto of_router = [](const std::string& value) {
    return parse_settings({"router: {access: [host all all all md5]" + value + "}"},
                          {{"SPILO_ROUTER_PASSWORD", "x"}})
        .policy.max_staleness;
  };
  CHECK(of_router("") == 0s);
  CHECK(of_router(", max_staleness: 500ms") == 500ms);
  CHECK(of_router(", max_staleness: unlimited") == Duration::max());
  CHECK_THROWS_WITH(of_router(", max_staleness: -1"), doctest::Contains("max_staleness"));

  const auto of_session = [](const char* text) {
    return staleness_in({{"spilo.max_staleness_ms", text}}, 7s);
  };
  CHECK(staleness_in({}, 7s) == 7s);
  CHECK(of_session("") == 7s);
  CHECK(of_session("0") == 0s);
  CHECK(of_session("1500") == 1500ms);
  CHECK(of_session("-1") == Duration::max());
  CHECK(of_session("junk") == 0s);
}

TEST_CASE("fresh reads: only a whole answer is a position") {
  const std::string answer = "t 18 2 50331648";
  CHECK(sighting_in(answer, {})->position == wal_at(50331648, 2));
  CHECK(!sighting_in("f 18 2 1", {})->is_standby);
  for (const char* text : {"", "t", "t 18 2", "t 18 2 0", "t 0 2 1", "t 18 2 -1", "t 18 2 1 "})
    CHECK(!sighting_in(text, {}));

  std::mt19937 random(1);
  for (int round = 0; round < 20'000; ++round) {
    auto text = answer;
    text.replace(random() % text.size(), random() % 3, random() % 30, " 09tf-"[random() % 7]);
    if (const auto seen = sighting_in(text, {}))
      REQUIRE((seen->position.lsn != 0 && std::ranges::count(text, ' ') == 3));
  }
}

}  // namespace
}  // namespace router::proxy
