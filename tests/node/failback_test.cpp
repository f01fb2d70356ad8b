// When a leader fails back, and how it writes its request.
#include <doctest/doctest.h>
#include <fmt/format.h>

#include <boost/asio/co_spawn.hpp>
#include <boost/asio/detached.hpp>
#include <functional>

#include "model/codec.hpp"
#include "model/upgrade.hpp"
#include "node/failback/decision.hpp"
#include "node/failback/watch.hpp"
#include "runtime/call_set.hpp"
#include "testing/world/sim_dcs.hpp"

using namespace spilo;
using namespace std::chrono_literals;

namespace {

// n2 leads in zone b. n1 is in the preferred zone a, and n3 in zone c.
struct OutrankedLeader {
  OutrankedLeader() {
    status.identity.node = NodeName("n2");
    status.holds_lock = status.store_answers = true;
    status.token = 7;
    server.process = NodeView::Process::running;
    server.role = NodeView::Role::primary;
    config.preferred_sites = {"a"};
    config.failback_after = 30s;
    view.leader = LeaderKey{.holder = status.identity.node};
    view.status.optime = end;
    for (const auto& [name, zone] : {std::pair("n1", "a"), {"n2", "b"}, {"n3", "c"}}) {
      auto& member = view.members.emplace_back();
      member.name = NodeName(name);
      member.zone = zone;
      member.session = SessionId(name);
      member.state = "running";
      member.role = member.name == status.identity.node ? "primary" : "replica";
      if (member.role == "primary") continue;
      member.replication_state = "streaming";
      server.wal_senders.push_back(
          {.application_name = name, .state = "streaming", .flush_lsn = end, .replay_lsn = end});
    }
  }

  Member& member(int number) { return view.members.at(static_cast<std::size_t>(number - 1)); }
  WalSender& sender() { return server.wal_senders.front(); }
  void promote(const char* name, Duration ago = {}) {
    const auto at = wall - std::chrono::duration_cast<std::chrono::milliseconds>(ago);
    if (!view.history) view.history.emplace();
    view.history->push_back({.timestamp = codec::dump_wall_time(at), .new_leader = name});
  }
  // Returns the member that is due, or else the text.
  std::string after(std::chrono::seconds time) {
    now += time;
    wall += time;
    auto verdict = failback::decide(status, memory, now, wall);
    memory = verdict.memory;
    return verdict.due.empty() ? verdict.text : verdict.due.str();
  }

  static constexpr Lsn end{100'000'000};
  static constexpr Lsn far_behind{90'000'000};
  PublicStatus status;
  NodeView& server = status.node.emplace();
  ClusterView& view = status.cluster.emplace();
  DynamicConfig& config = view.config.emplace();
  failback::Memory memory;
  TimePoint now{1h};
  WallTime wall{std::chrono::days(20'000)};
};

struct FailbackRow {
  const char* sentence;
  std::function<void(OutrankedLeader&)> change;
  std::string expected = {};
};

}  // namespace

TEST_CASE("failback: which member is due after the wait, or what prevents it") {
  using C = OutrankedLeader;
  const std::string waits = "failback to n1 waits: ";
  const LogicalSlot slot{.name = "cdc", .database = "app", .plugin = "pgoutput"};
  const auto synchronous = [](C& c, const char* voter) {
    c.config.synchronous_mode = true;
    c.view.sync.leader = NodeName("n2");
    c.view.sync.voters = {NodeName(voter)};
  };
  const FailbackRow rows[] = {
      {"a healthy member of a preferred zone", [](C&) {}, "n1"},
      {"it is off", [](C& c) { c.config.failback_after = {}; }},
      {"this node does not lead", [](C& c) { c.status.holds_lock = false; }},
      {"no zone is preferred", [](C& c) { c.config.preferred_sites = {}; }},
      {"the leader is in that zone", [](C& c) { c.member(2).zone = "a"; }},
      {"the leader's zone comes first", [](C& c) { c.config.preferred_sites = {"b", "a"}; }},
      {"the member must not lead", [](C& c) { c.member(1).tags.nofailover = true; }},
      {"the first zone wins", [](C& c) { c.config.preferred_sites = {"c", "a"}; }, "n3"},
      {"the zone goes before the priority",
       [](C& c) { c.member(3).tags.failover_priority = 9; },
       "n1"},
      {"a priority needs no zones",
       [](C& c) {
         c.config.preferred_sites = {};
         c.member(3).tags.failover_priority = 2;
       },
       "n3"},
      {"the second zone stands in for the first",
       [](C& c) {
         c.config.preferred_sites = {"a", "c"};
         c.member(1).state = "start failed";
       },
       "n3"},
      {"pause", [](C& c) { c.config.pause = true; }, waits + "the cluster is paused"},
      {"standby cluster",
       [](C& c) { c.config.standby_cluster.emplace(); },
       waits + "this is a standby cluster"},
      {"no store", [](C& c) { c.status.store_answers = false; }, waits + "the store"},
      {"the agent stops", [](C& c) { c.status.stopping = true; }, waits + "the leader's"},
      {"not promoted yet",
       [](C& c) { c.server.role = NodeView::Role::replica; },
       waits + "the leader's"},
      {"an operator's request",
       [](C& c) { c.view.failover.candidate = NodeName("n3"); },
       waits + "a switchover is in progress"},
      {"an operator's schedule",
       [](C& c) { c.view.failover = {.leader = NodeName("n2"), .scheduled_at = c.wall + 9h}; },
       waits + "a switchover is scheduled"},
      {"a major upgrade",
       [](C& c) {
         upgrade::Record record;
         record.id = "1";
         record.to = 17;
         record.steps.push_back({upgrade::Phase::check, c.wall});
         c.view.upgrade = *json::parse(upgrade::dump_record(record));
       },
       waits + "a major upgrade"},
      {"another member restarts",
       [](C& c) { c.member(3).state = "restarting"; },
       waits + "n3 is in the state 'restarting'"},
      {"another member catches up",
       [](C& c) { c.server.wal_senders.back().state = "catchup"; },
       waits + "n3 is catching up"},
      {"another member stays broken", [](C& c) { c.member(3).state = "start failed"; }, "n1"},
      {"a base backup",
       [](C& c) { c.server.wal_senders.push_back({.state = "backup"}); },
       waits + "a base backup"},
      {"a slot that the replicas do not copy",
       [&](C& c) { c.server.logical_slots = {slot}; },
       waits + "a switchover would lose the logical slot cdc"},
      {"an unlisted slot that the replicas copy",
       [&](C& c) { c.view.status.unlisted_slots = c.server.logical_slots = {slot}; },
       "n1"},
      {"a listed slot",
       [&](C& c) { c.config.logical_slots = c.server.logical_slots = {slot}; },
       "n1"},
      {"a listed slot without use_slots",
       [&](C& c) {
         c.config.logical_slots = c.server.logical_slots = {slot};
         c.config.use_slots = false;
       },
       waits + "a switchover would lose"},
      {"no stream", [](C& c) { c.member(1).replication_state = ""; }, waits + "n1 does not stream"},
      {"unfit", [](C& c) { c.member(1).unfit = {"postgis"}; }, waits + "n1 is unfit: postgis"},
      {"no guard", [](C& c) { c.member(1).unguarded = true; }, waits + "n1 has no working guard"},
      {"a low disk", [](C& c) { c.member(1).disk_low = true; }, waits + "n1 is low on disk"},
      {"lag", [](C& c) { c.sender().flush_lsn = C::far_behind; }, waits + "n1 lags"},
      {"the rest of a WAL segment is no lag",
       [](C& c) {
         c.sender().flush_lsn = C::far_behind;
         c.view.status.padding = {{C::far_behind, C::end}};
       },
       "n1"},
      {"a late replay",
       [](C& c) { c.sender().replay_lsn = C::far_behind; },
       waits + "n1 has not replayed"},
      {"a cascade",
       [](C& c) {
         c.server.wal_senders.clear();
         c.member(1).xlog_location = c.member(1).replay_lsn = C::end;
       },
       "n1"},
      {"a voter", [&](C& c) { synchronous(c, "n1"); }, "n1"},
      {"no voter", [&](C& c) { synchronous(c, "n3"); }, waits + "n1 is not a synchronous standby"},
  };
  for (const auto& row : rows) {
    SUBCASE(row.sentence) {
      C c;
      row.change(c);
      CHECK(c.after(0s).size() != 2);
      const auto found = c.after(30s);
      CHECK_MESSAGE((row.expected.empty() ? found.empty() : found.starts_with(row.expected)),
                    found);
    }
  }
}

TEST_CASE("failback: a disturbance restarts the wait") {
  using C = OutrankedLeader;
  const FailbackRow rows[] = {
      {"the member lags", [](C& c) { c.sender().flush_lsn = C::far_behind; }},
      {"its agent is another one", [](C& c) { c.member(1).session = SessionId("new"); }},
      {"its stream breaks", [](C& c) { c.server.wal_senders.erase(c.server.wal_senders.begin()); }},
      {"another member crashes", [](C& c) { c.member(3).state = "crashed"; }},
      {"another member is lost", [](C& c) { c.view.members.pop_back(); }},
      {"the primary restarts", [](C& c) { c.server.start_time = "later"; }},
      {"a pause", [](C& c) { c.config.pause = true; }},
      {"this node loses the lock", [](C& c) { c.status.holds_lock = false; }},
  };
  for (const auto& row : rows) {
    SUBCASE(row.sentence) {
      C c;
      c.after(0s);
      CHECK(c.after(29s) == "failback to n1 in 1 s, if it stays healthy");
      C disturbed;
      row.change(disturbed);
      c.memory = failback::decide(disturbed.status, c.memory, c.now, c.wall).memory;
      CHECK(c.after(1s) == "failback to n1 in 30 s, if it stays healthy");
      CHECK(c.after(30s) == "n1");
    }
  }
}

TEST_CASE_FIXTURE(OutrankedLeader, "failback: it waits for a machine that reboots") {
  const auto rebooted = view.members.back();
  view.left = {rebooted};
  view.members.pop_back();
  after(0s);
  view.left.clear();
  CHECK(after(299s) == "failback to n1 waits: n3 was shut down, and has 5 minutes to return");

  SUBCASE("it returns") {
    view.members.push_back(rebooted);
    after(0s);
  }
  SUBCASE("it was removed") {
    after(1s);
  }
  CHECK(after(29s) != "n1");
  CHECK(after(1s) == "n1");
}

TEST_CASE("failback: the brake") {
  struct Brake {
    std::vector<std::pair<const char*, Duration>> promotions;  // how long ago
    int attempts;
    Duration wait;
    Duration setting = 30s;
  };
  const Brake rows[] = {
      {{}, 0, 30s},
      {{}, 0, 10s, 1s},  // at least a ttl
      {{{"n2", 1min}}, 0, 30s},
      {{{"n3", 2h}, {"n2", 1h}}, 0, 60s},
      {{{"n3", 25h}, {"n2", 1h}}, 0, 30s},
      {{{"n2", 3h}, {"n1", 2h}, {"n2", 1h}}, 0, 120s},
      {{{"n3", 1h}, {"n2", -1min}}, 0, 60s},  // the last leader's clock was ahead
      {{{"n1", 100s}, {"n2", 10s}}, 0, 240s},
      {{{"n3", 100s}, {"n2", 10s}}, 0, 60s},
      {{}, 1, 60s},
      {{{"n3", 2h}, {"n2", 1h}}, 2, 240s},
      {{}, 1000, 24h},
      {{}, 3, 48h, 48h},
  };
  for (const auto& row : rows) {
    CAPTURE(&row - rows);
    OutrankedLeader c;
    c.config.failback_after = row.setting;
    for (const auto& [name, ago] : row.promotions) c.promote(name, ago);
    CHECK(failback::wait_for(NodeName("n1"), c.view, row.attempts, c.wall) / 1s == row.wait / 1s);
  }
}

TEST_CASE_FIXTURE(OutrankedLeader, "failback: an attempt counts until another node is a primary") {
  after(0s);
  memory.note_attempt();
  const std::string usual = "failback to n1 in 30 s, if it stays healthy";
  const std::string doubled =
      "failback to n1 in 60 s, if it stays healthy. Refused attempts have extended the wait to 60 "
      "s";
  CHECK(after(30s) == doubled);

  const auto lend_lock = [&](const char* role) {
    OutrankedLeader other;
    other.status.holds_lock = false;
    other.view.leader->holder = NodeName("n1");
    other.member(1).role = role;
    memory = failback::decide(other.status, memory, now, wall).memory;
  };
  SUBCASE("the promotion fails") {
    lend_lock("promoted");
    CHECK(after(1s) == doubled);
  }
  SUBCASE("the promotion succeeds") {
    lend_lock("primary");
    CHECK(after(1s) == usual);
  }
  SUBCASE("the operator changes the setting") {
    config.failback_after = 31s;
    after(0s);
    CHECK(after(1s) == usual);
  }
}

TEST_CASE("failback: a member that crashes every minute gets at most one in a day") {
  for (const int setting : {1, 10, 20, 40, 55, 300})
    for (const bool leads_first : {false, true}) {
      CAPTURE(setting);
      CAPTURE(leads_first);
      OutrankedLeader c;
      c.config.failback_after = std::chrono::seconds(setting);
      c.status.holds_lock = !leads_first;
      int failbacks = 0;
      for (int second = 0; second < 23 * 3600; second += second < 600 ? 1 : 20) {
        const bool crashes = second % 60 == 0;
        c.member(1).state = crashes ? "crashed" : "running";
        if (crashes && !std::exchange(c.status.holds_lock, true)) c.promote("n2");
        if (c.after(second <= 600 ? 1s : 20s) != "n1") continue;
        ++failbacks;
        c.promote("n1");
        c.status.holds_lock = false;
      }
      CHECK(failbacks == (setting < 60 ? 1 : 0));
    }
}

TEST_CASE_FIXTURE(OutrankedLeader, "failback: the request in the store") {
  testing::SimWorld world(1);
  const auto machine = world.add_node("n2");
  const Scope scope("demo");
  testing::SimDcs dcs(world);
  testing::SimStore store(dcs, machine, scope);
  ClusterStore keys(store, world.clock(machine));
  dcs.link(machine).latency_min = dcs.link(machine).latency_max = 100ms;
  dcs.put(scope, "leader", "n2");
  dcs.put(scope, "config", R"({"failback_after":30,"preferred_sites":["a"]})");

  // Member keys need a session.
  const auto prepare = [&]() -> boost::asio::awaitable<void> {
    const auto deadline = world.clock(machine).now() + 9s;
    const auto session = co_await store.renew(1h, deadline);
    REQUIRE(session.has_value());
    for (const auto& one : view.members) {
      const auto done = co_await keys.publish_member(one.name, codec::dump_member(one), deadline);
      REQUIRE(done.has_value());
    }
  };
  boost::asio::co_spawn(world.executor(machine), prepare(), boost::asio::detached);
  world.run_for(10s);

  StatusBoard board;
  const auto calls_of_node = std::make_shared<CallSet>(
      world.executor(machine),
      [](const std::exception_ptr&) { FAIL_CHECK("the watch threw"); },
      [] {});
  calls_of_node->start(failback::watch(board, keys, Logger()));
  const auto read_store = [&] { view = parse_cluster(dcs.snapshot(scope), TimePoint()); };
  const auto beat = [&](Duration time) {
    board.publish(std::make_shared<PublicStatus>(status));
    world.run_for(time);
  };
  const auto stored = [&] { return parse_cluster(dcs.snapshot(scope), TimePoint()).failover; };
  world.run_for(1s);
  read_store();
  const auto calls = dcs.requests();
  beat(30s);
  CHECK(board.get()->failback == "failback to n1 in 30 s, if it stays healthy");
  CHECK(dcs.requests() == calls);

  SUBCASE("it spares transactions, and `why` names its origin") {
    beat(1s);
    CHECK(stored().leader.str() == "n2");
    CHECK(stored().candidate.str() == "n1");
    CHECK(stored().no_terminate);
    read_store();
    beat(1s);
    beat(1s);
    REQUIRE(board.records().size() == 1);
    CHECK(board.records().back().rule == "failback");
  }
  SUBCASE("an operator's request between the read and the write stays") {
    beat(150ms);
    dcs.put(scope, "failover", R"({"leader":"n2","member":"n3"})");
    world.run_for(1s);
    CHECK(dcs.requests() != calls);
    CHECK(stored().candidate.str() == "n3");
  }
  SUBCASE("a pause that the agent has not seen yet") {
    dcs.put(scope, "config", R"({"failback_after":30,"preferred_sites":["a"],"pause":true})");
    beat(1s);
    CHECK_FALSE(stored().requested());
  }
  SUBCASE("switched off, it neither publishes nor calls the store") {
    view.config->failback_after = {};
    const auto published = std::make_shared<PublicStatus>(status);
    board.publish(published);
    world.run_for(1h);
    CHECK(board.get() == published);
    CHECK(dcs.requests() == calls);
  }
  calls_of_node->cancel_all();
  world.run_for(1s);
  CHECK(calls_of_node->idle());
  world.crash(machine);
}
