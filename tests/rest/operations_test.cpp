// Tests the requests of an operator, for example a switchover: the order of the checks, and that
// the answer comes as soon as the outcome is known.
#include "runtime/operations.hpp"

#include "sim_fixture.hpp"

using namespace spilo;
using namespace std::chrono_literals;
using spilo::test::SimFixture;

namespace {

OperationResult switchover(SimFixture& f, const char* from, const char* to, const char* when = "") {
  return f.run(f.operations.switchover(NodeName(from), NodeName(to), when, false));
}
OperationResult failover(SimFixture& f,
                         const char* to,
                         const char* from = "",
                         const char* when = "") {
  return f.run(f.operations.failover(NodeName(from), NodeName(to), when, NodeName()));
}

void refused(SimFixture& f, const OperationResult& outcome, int status, std::string_view text) {
  CHECK(outcome.status == status);
  CHECK(outcome.text.substr(0, text.size()) == text);
  CHECK(f.peek("failover") == "(absent)");  // no request was written
}

// Simulates a cluster that serves the request: the old leader releases the lock after 100 ms, and
// `winner` takes the lock 50 ms later.
void obey(SimFixture& f, std::string winner) {
  f.dcs.on_change([&f, winner, done = false](const Scope&) mutable {
    if (done || f.peek("failover").find("leader\"") == std::string::npos) return;
    done = true;
    f.world.after(100ms, [&f] { f.dcs.erase(f.scope, "leader"); });
    f.world.after(150ms, [&f, winner] { f.put("leader", winner); });
  });
}

}  // namespace

TEST_CASE("operations: switchover answers as soon as the new leader has the lock") {
  SimFixture f;
  obey(f, "n2");
  const auto outcome = switchover(f, "n1", "n2");
  CHECK(outcome.status == 200);
  CHECK(outcome.text == "Successfully switched over to \"n2\"");
  CHECK(outcome.leader == NodeName("n2"));
  CHECK(f.peek("failover") == R"({"leader":"n1","member":"n2"})");
  CHECK(f.took < 200ms);
  REQUIRE(outcome.phases.size() == 3);
  CHECK(outcome.phases[0].name == "requested");
  CHECK(outcome.phases[1].name == "lock released");
  CHECK(outcome.phases[2].name == "new leader n2");
  CHECK(outcome.phases[2].after >= 150ms);
}

TEST_CASE("operations: switchover to another node than the candidate") {
  SimFixture f;
  f.member("n3", "replica");
  obey(f, "n3");
  CHECK(switchover(f, "n1", "n2").text == R"(Switched over to "n3" instead of "n2")");
}

TEST_CASE("operations: switchover without a candidate only needs one good answer") {
  SimFixture f;
  f.member("n3", "replica");  // does not answer questions
  obey(f, "n2");
  CHECK(switchover(f, "n1", "").text == R"(Successfully switched over to "n2")");
  CHECK(f.took < 250ms);
}

TEST_CASE("operations: a request that the leader refuses fails at once, with the reason") {
  SimFixture f;
  f.dcs.on_change([&f, done = false](const Scope&) mutable {
    if (done || f.peek("failover").find("n1") == std::string::npos) return;
    done = true;
    f.world.after(20ms, [&f] {
      DecisionRecord record;
      record.rule = "switchover";
      record.sentence = "switchover: asking n2 whether it can lead";
      f.board.record(record);
      f.board.restate("switchover refused: n2 is 5 MB behind");
      f.put("failover", "{}");
    });
  });
  const auto outcome = switchover(f, "n1", "n2");
  CHECK(outcome.status == 503);
  CHECK(outcome.text == "Switchover failed");
  CHECK(outcome.reason == "switchover refused: n2 is 5 MB behind");
  CHECK(f.took < 100ms);
}

TEST_CASE("operations: the answer and the log have the reason of a cancelled handover") {
  SimFixture f;
  std::string log;
  Operations operations(f.store,
                        f.peers,
                        &f.board,
                        Logger(LogLevel::info, [&](LogLevel, auto text) { log += text; }));
  f.dcs.on_change([&f, done = false](const Scope&) mutable {
    if (done || f.peek("failover").find("n1") == std::string::npos) return;
    done = true;
    f.world.after(20ms, [&f] {
      DecisionRecord record;
      record.sequence = 1;
      record.rule = "switchover";
      record.sentence = "switchover: demoting myself, n2 can lead";
      f.board.record(record);
      record.sequence = 2;
      record.rule = "handover-failed";
      record.sentence = "switchover refused: PostgreSQL did not stop";
      f.board.record(record);
      f.put("failover", "{}");
    });
  });
  const auto outcome = f.run(operations.switchover(NodeName("n1"), NodeName("n2"), "", false));
  CHECK(outcome.text == "Switchover failed");
  CHECK(outcome.reason == "switchover refused: PostgreSQL did not stop");
  CHECK(log == "Switchover failed: switchover refused: PostgreSQL did not stop");
}

TEST_CASE("operations: a handover that has begun goes on although the request is deleted") {
  SimFixture f;
  const auto publish = [&f](bool hands_over) {
    auto status = std::make_shared<PublicStatus>();
    status->hands_over = hands_over;
    f.board.publish(status);
  };
  f.dcs.on_change([&f, publish, done = false](const Scope&) mutable {
    if (done || f.peek("failover").find("n1") == std::string::npos) return;
    done = true;
    publish(true);
    f.world.after(20ms, [&f] { f.put("failover", "{}"); });
    f.world.after(100ms, [&f] { f.dcs.erase(f.scope, "leader"); });
    f.world.after(150ms, [&f] { f.put("leader", "n2"); });
  });
  CHECK(switchover(f, "n1", "n2").text == R"(Successfully switched over to "n2")");

  f.put("failover", R"({"leader":"n1","scheduled_at":"2001-05-06T07:08:09+00:00"})");
  CHECK(f.run(f.operations.cancel_switchover()).status == 409);
  publish(false);
  CHECK(f.run(f.operations.cancel_switchover()).status == 200);
}

TEST_CASE("operations: another request replaces ours") {
  SimFixture f;
  f.dcs.on_change([&f, done = false](const Scope&) mutable {
    if (done || f.peek("failover").find("n2") == std::string::npos) return;
    done = true;
    f.world.after(20ms, [&f] { f.put("failover", R"({"leader":"n1","member":"n3"})"); });
  });
  const auto outcome = switchover(f, "n1", "n2");
  CHECK(outcome.text == "Switchover failed");
  CHECK(outcome.reason == "another request has replaced it");
}

TEST_CASE("operations: no node reacts to the request") {
  SimFixture f;
  const auto outcome = switchover(f, "n1", "n2");
  CHECK(outcome.status == 503);
  CHECK(outcome.text ==
        "Switchover status unknown after 20 seconds; operation may still be in progress");
  CHECK(f.took >= 20s);
  CHECK(f.took < 21s);
  // The operation does not poll the store, but waits for a notification. It reads only every five
  // seconds, in case the connection has died unnoticed.
  CHECK(f.dcs.requests().at("read") <= 8);
}

TEST_CASE("operations: the store fails while we wait") {
  SimFixture f;
  f.dcs.on_change([&f, done = false](const Scope&) mutable {
    if (done || f.peek("failover").find("n2") == std::string::npos) return;
    done = true;
    f.world.after(50ms, [&f] { f.dcs.set_down(testing::SimDcs::Down::refusing); });
    f.world.after(3s, [&f] { f.dcs.set_down(testing::SimDcs::Down::no); });
    f.world.after(4s, [&f] { f.put("leader", "n2"); });
  });
  CHECK(switchover(f, "n1", "n2").status == 200);
  CHECK(f.took >= 4s);
  CHECK(f.took < 4500ms);
}

TEST_CASE("operations: a failover needs no leader") {
  SimFixture f;
  SUBCASE("the candidate runs") {}
  SUBCASE("the candidate is down until an operator chooses its backup") {
    PeerStatus restored;
    SUBCASE("it has a backup") {
      restored.from_backup = true;
    }
    SUBCASE("it has run without standby.signal") {
      restored.starts_if_named = true;
    }
    f.peers.answers["n2"] = restored;
  }
  f.dcs.erase(f.scope, "leader");
  f.dcs.on_change([&f, done = false](const Scope&) mutable {
    if (done || f.peek("failover") != R"({"member":"n2"})") return;
    done = true;
    f.world.after(30ms, [&f] { f.put("leader", "n2"); });
  });
  CHECK(failover(f, "n2").text == R"(Successfully failed over to "n2")");
}

TEST_CASE("operations: a failover request says who led") {
  SimFixture f;
  std::string request;
  f.dcs.on_change([&f, &request](const Scope&) {
    if (!request.empty() || f.peek("failover").find("n2") == std::string::npos) return;
    request = f.peek("failover");
    f.world.after(30ms, [&f] { f.put("leader", "n2"); });
  });
  CHECK(failover(f, "n2").ok());
  CHECK(request == R"({"member":"n2","led_by":"n1"})");
}

TEST_CASE("operations: a failover is refused if the leader that the operator saw is gone") {
  SimFixture f;
  f.dcs.erase(f.scope, "leader");
  refused(f,
          f.run(f.operations.failover({}, NodeName("n2"), "", NodeName("n1"))),
          412,
          "n1 no longer leads: check the cluster, and repeat the request");
}

TEST_CASE("operations: checks of the arguments, in order") {
  SimFixture f;
  refused(f, failover(f, ""), 400, "Failover could be performed only to a specific candidate");
  refused(
      f, switchover(f, "", "n2"), 400, "Switchover could be performed only from a specific leader");
  refused(f, failover(f, "n2", "", "2030-01-01T00:00:00Z"), 400, "Failover can't be scheduled");
  refused(f, switchover(f, "n1", "n1"), 400, "Switchover target and source are the same");
  refused(f, failover(f, "n1", "n1"), 400, "Switchover target and source are the same");
  refused(f, switchover(f, "n2", "n1"), 412, "leader name does not match");
  refused(f, switchover(f, "n1", "n9"), 412, "candidate does not exists");
  refused(f, failover(f, "n1"), 412, "n1 is the leader already");
  refused(f,
          switchover(f, "n1", "n2", "2030-01-01 00:00"),
          400,
          "Timezone information is mandatory for the scheduled switchover");
  refused(f,
          switchover(f, "n1", "n2", "2001-01-01T00:00Z"),
          422,
          "Cannot schedule switchover in the past");
  refused(f, switchover(f, "n1", "n2", "tomorrow"), 422, "Unable to parse scheduled timestamp");
  refused(f,
          switchover(f, "n1", "n2", "Tue, 01 Jan 2030 00:00:00"),
          400,
          "Timezone information is mandatory for the scheduled switchover");
}

TEST_CASE("operations: paused") {
  SimFixture f;
  f.put("config", R"({"ttl":10,"loop_wait":2,"retry_timeout":4,"pause":true})");
  refused(f,
          switchover(f, "n1", "n2", "2030-01-01T00:00Z"),
          400,
          "Can't schedule switchover in the paused state");
  refused(f,
          switchover(f, "n1", ""),
          400,
          "Switchover is possible only to a specific candidate in a paused state");
  obey(f, "n2");
  CHECK(switchover(f, "n1", "n2").ok());
}

TEST_CASE("operations: no member can lead") {
  SimFixture f;
  PeerStatus excluded;
  excluded.reachable = true;
  excluded.nofailover = true;
  f.peers.answers["n2"] = excluded;
  f.member("n3", "replica");
  const auto outcome = switchover(f, "n1", "");
  refused(f, outcome, 412, "switchover is not possible: no good candidates have been found");
  CHECK(outcome.text.ends_with("been found"));
  CHECK(outcome.reason == "n2: tagged nofailover; n3: not reachable, timed out");
  refused(
      f, failover(f, "n2"), 412, "failover is not possible: no good candidates have been found");
  excluded.nofailover = false;
  excluded.watchdog_failed = true;
  f.peers.answers["n2"] = excluded;
  CHECK(failover(f, "n2").reason == "n2: its guard or its watchdog does not work (see its log)");
  f.dcs.erase(f.scope, "members/n2");
  f.dcs.erase(f.scope, "members/n3");
  refused(f,
          switchover(f, "n1", ""),
          412,
          "switchover is not possible: cluster does not have members except leader");
}

TEST_CASE("operations: synchronous mode") {
  SimFixture f;
  f.put("config", R"({"synchronous_mode":true})");
  f.put("sync", R"({"leader":"n1","quorum":0,"sync_standby":null})");
  refused(f, switchover(f, "n1", ""), 412, "switchover is not possible: can not find sync_standby");
  refused(f, switchover(f, "n1", "n2"), 412, "candidate name does not match with sync_standby");
  f.put("sync", R"({"leader":"n1","quorum":0,"sync_standby":"n2"})");
  obey(f, "n2");
  CHECK(switchover(f, "n1", "n2").ok());
}

TEST_CASE("operations: a switchover is scheduled and deleted") {
  SimFixture f;
  CHECK(f.run(f.operations.cancel_switchover()).status == 404);
  const auto planned = switchover(f, "n1", "n2", "2100-05-06T07:08:09+02:00");
  CHECK(planned.status == 202);
  CHECK(planned.text == "Switchover scheduled");
  CHECK(f.peek("failover") ==
        R"({"leader":"n1","member":"n2","scheduled_at":"2100-05-06T05:08:09+00:00"})");
  CHECK(f.run(f.operations.cancel_switchover()).text == "scheduled switchover deleted");
  CHECK(f.peek("failover") == "{}");
}

TEST_CASE("operations: the store does not answer") {
  SimFixture f;
  f.dcs.set_down(testing::SimDcs::Down::refusing);
  const auto outcome = switchover(f, "n1", "n2");
  CHECK(outcome.status == 503);
  CHECK(outcome.text.find("switchover was not requested: the store does not answer") == 0);
  CHECK(f.run(f.operations.pause(false)).status == 503);
}

TEST_CASE("operations: the outcome of a write without an answer is read from the store") {
  SimFixture f;
  obey(f, "n2");
  // The store carries out the write, but the connection breaks before the answer arrives.
  f.dcs.on_change([&f, done = false](const Scope&) mutable {
    if (done || f.peek("failover").find("n2") == std::string::npos) return;
    done = true;
    f.dcs.link(f.n1).cut = true;
    f.world.after(6s, [&f] { f.dcs.heal_links(); });
    f.world.after(6s, [&f] { f.put("leader", "n2"); });
  });
  const auto outcome = switchover(f, "n1", "n2");
  CHECK(outcome.text == R"(Successfully switched over to "n2")");
}

TEST_CASE("operations: configuration") {
  SimFixture f;
  auto out = f.run(f.operations.patch_config(*json::parse(R"({"ttl":20,"pause":null})")));
  CHECK(out.status == 200);
  CHECK(f.peek("config") == R"({"ttl":20,"loop_wait":2,"retry_timeout":4})");
  CHECK(json::dump(out.document) == f.peek("config"));

  SUBCASE("every violation is named and nothing is written") {
    const auto before = f.dcs.revision();
    out = f.run(f.operations.patch_config(
        *json::parse(R"({"ttl":"x","maximum_lag_on_failover":"much","loop_wait":[]})")));
    CHECK(out.status == 422);
    CHECK(out.violations.size() >= 3);
    for (const char* name : {"ttl", "maximum_lag_on_failover", "loop_wait"})
      CHECK(out.text.find(name) != std::string::npos);
    CHECK(f.dcs.revision() == before);
    CHECK(f.run(f.operations.replace_config(*json::parse(R"({"ttl":"x"})"))).status == 422);
    CHECK(f.dcs.revision() == before);
  }
  SUBCASE("what Patroni would adjust is written as it is, and the outcome says what is used") {
    out = f.run(f.operations.patch_config(*json::parse(R"({"ttl":9,"slots":{"barman":null}})")));
    CHECK(out.status == 200);
    CHECK(f.peek("config") ==
          R"({"ttl":9,"loop_wait":2,"retry_timeout":4,"slots":{"barman":null}})");
    REQUIRE(out.violations.size() == 1);
    CHECK(out.violations[0].message.starts_with("ttl 9, loop_wait 1 and retry_timeout 4 are used"));
    out = f.run(f.operations.patch_config(*json::parse(R"({"pause":true})")));
    CHECK(out.violations.empty());  // a later change does not report it again
  }
  SUBCASE("what was wrong before does not stand in the way") {
    f.put("config", R"({"ttl":10,"loop_wait":10,"retry_timeout":10})");  // set by Patroni
    CHECK(f.run(f.operations.patch_config(*json::parse(R"({"pause":true})"))).status == 200);
    CHECK(f.run(f.operations.patch_config(*json::parse(R"({"ttl":"x"})"))).status == 422);
  }
  SUBCASE("a configuration that is too large for the store is refused with the limit") {
    const auto with = [](const char* key, std::size_t bytes) {
      return json::Value::object().set(key, std::string(bytes, 'x'));
    };
    CHECK(f.run(f.operations.patch_config(with("first", 600'000))).status == 200);
    const auto before = f.dcs.revision();
    for (const auto& refused : {f.run(f.operations.patch_config(with("second", 600'000))),
                                f.run(f.operations.replace_config(with("all", 2'000'000)))}) {
      CHECK(refused.status == 422);
      CHECK(refused.text.find("the limit of this store is 1048576") != std::string::npos);
    }
    CHECK(f.dcs.revision() == before);
  }
  SUBCASE("no change is no write") {
    const auto before = f.dcs.revision();
    CHECK(f.run(f.operations.patch_config(*json::parse(R"({"ttl":"20"})"))).status == 200);
    CHECK(f.run(f.operations.replace_config(
                    *json::parse(R"({"ttl":20,"loop_wait":2,"retry_timeout":4})")))
              .status == 200);
    CHECK(f.dcs.revision() == before);
  }
  SUBCASE("another client writes first") {
    f.dcs.link(f.n1).latency_min = f.dcs.link(f.n1).latency_max = 20ms;
    f.world.after(50ms, [&f] { f.put("config", R"({"ttl":30})"); });
    out = f.run(f.operations.patch_config(*json::parse(R"({"loop_wait":3})")));
    CHECK(out.status == 200);
    CHECK(f.peek("config") == R"({"ttl":30,"loop_wait":3})");
  }
  SUBCASE("no configuration at all") {
    f.dcs.erase(f.scope, "config");
    CHECK(f.run(f.operations.patch_config(*json::parse(R"({"ttl":25})"))).status == 503);
    CHECK(f.run(f.operations.replace_config(*json::parse(R"({"ttl":30})"))).status == 200);
    CHECK(f.peek("config") == R"({"ttl":30})");
  }
}

TEST_CASE("operations: pause waits until all members have confirmed it") {
  SimFixture f;
  CHECK(f.run(f.operations.resume(true)).text == "Cluster is not paused");
  f.world.after(100ms, [&f] { f.member("n1", "primary", true); });
  f.world.after(300ms, [&f] { f.member("n2", "replica", true); });
  auto out = f.run(f.operations.pause(true));
  CHECK(out.status == 200);
  CHECK(out.text == "cluster management is paused");
  CHECK(f.took >= 290ms);
  CHECK(f.took < 350ms);
  CHECK(f.run(f.operations.pause(true)).status == 409);
  f.world.after(100ms, [&f] { f.member("n1", "primary", false); });
  out = f.run(f.operations.resume(true));
  CHECK(out.status == 202);
  CHECK(out.text == "cluster management is resumed; not yet recognized by n2");
}

TEST_CASE("operations: pause waits for a leader that does not reach the store") {
  SimFixture f;
  f.dcs.erase(f.scope, "leader");
  f.dcs.erase(f.scope, "members/n1");
  f.put("term", R"({"number":3,"holder":"n1"})");
  f.put("failsafe", R"({"n1":"http://n1:8008/patroni","n2":"http://n2:8008/patroni"})");
  f.world.after(100ms, [&f] { f.member("n2", "replica", true); });
  const auto out = f.run(f.operations.pause(true));
  CHECK(out.status == 202);
  CHECK(out.text == "cluster management is paused; not yet recognized by n1");
}

namespace {

// After a write, it reports a change and refuses each read, both without waiting.
struct HastyStore final : dcs::Store {
  explicit HastyStore(dcs::Store& store) : real(store) {}
  dcs::Limits limits() const noexcept override { return real.limits(); }
  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline) override {
    if (!written) co_return co_await real.read(freshness, deadline);
    ++refusals;
    co_return Error(errc::unavailable, "not connected");
  }
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline) override {
    written = true;
    return real.commit(std::move(transaction), deadline);
  }
  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline) override {
    return real.renew(ttl, deadline);
  }
  Async<void> end_session(TimePoint deadline) override { return real.end_session(deadline); }
  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint) override {
    if (refusals >= limit) co_return Error(errc::cancelled, "an endless loop");
    co_return dcs::Index{seen.value + 1};
  }
  static constexpr int limit = 1000;
  dcs::Store& real;
  bool written = false;
  int refusals = 0;
};

}  // namespace

TEST_CASE("operations: a store that reports changes and refuses reads causes no busy loop") {
  SimFixture f;
  HastyStore hasty(f.sim_store);
  ClusterStore store(hasty, f.world.clock(f.n1));
  Operations operations(store, f.peers, &f.board);
  SUBCASE("switchover") {
    CHECK(f.run(operations.switchover(NodeName("n1"), NodeName("n2"), "", false)).status == 503);
  }
  SUBCASE("pause") {
    CHECK(f.run(operations.pause(true)).status == 202);
  }
  CHECK(hasty.refusals > 0);
  CHECK(hasty.refusals < HastyStore::limit);
}
