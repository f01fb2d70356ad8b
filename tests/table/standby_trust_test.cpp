// Table tests of a leader's decisions: standbys whose confirmations of commits do not count,
// because their data were replaced, or because they do not answer.
#include <doctest/doctest.h>

#include <map>
#include <string>
#include <vector>

#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: a standby counts by its data, not by its name") {
  const auto replaced = [](Case& c, const char* name, const char* home) {
    c.cluster().sync.homes[NodeName(name)] = "old";
    for (auto& member : c.cluster().members)
      if (member.name == NodeName(name)) member.home = home;
  };
  check({
      {"a voter whose data were replaced leaves `sync`",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2");
         replaced(c, "n2", "new@boot");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"in strict mode a voter whose data were replaced leaves `sync` although commits wait for it "
       "alone",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.config().synchronous_mode_strict = true;
         replaced(c, "n2", "new@boot");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"an absent voter leaves `sync` if a member with other data has its name in another case",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.config().synchronous_mode_strict = true;
         c.cluster().sync.voters = {NodeName("N2")};
         c.cluster().sync.homes[NodeName("N2")] = "old";
         c.cluster().members[1].home = "new@boot";
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"`sync` gets the new name of a voter that was renamed only in case",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.cluster().sync.voters = {NodeName("N2")};
         c.cluster().sync.homes[NodeName("N2")] = "old";
         c.cluster().members[1].home = "old@boot";
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n2","homes":{"n2":"old"}} fenced)"}},
      {"a voter with the same data stays in `sync` after a reboot of its machine",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2");
         replaced(c, "n2", "old@next boot");
       },
       "keep-lock",
       {}},
      {"a voter whose data are older than before leaves `sync`",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2", 949).replay_lsn = Lsn{949};
         c.memory.status_written.replayed[NodeName("n2")] = Lsn{950};
       },
       "keep-lock",
       {"write status={\"optime\":1000,\"slots\":{\"n1\":1000,\"n2\":1000,\"n3\":1000},"
        "\"retain_slots\":[\"n1\",\"n2\",\"n3\"],\"replayed\":{\"n1\":950,\"n2\":950}} fenced",
        R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"`status` has the WAL that a voter has confirmed even if its replay lags",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2").replay_lsn = Lsn{500};
         c.memory.status_written.replayed[NodeName("n2")] = Lsn{950};
       },
       "keep-lock",
       {"write status={\"optime\":1000,\"slots\":{\"n1\":1000,\"n2\":1000,\"n3\":1000},"
        "\"retain_slots\":[\"n1\",\"n2\",\"n3\"],\"replayed\":{\"n1\":1000,\"n2\":1000}} fenced"}},
      {"a new leader keeps the position of a standby that does not stream yet",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.node().wal_senders.clear();
         c.memory.status_written = ClusterStatus{.replayed = {{NodeName("n2"), Lsn{950}}}};
         // The last leader had WAL that this node never got.
         c.cluster().status.replayed[NodeName("n2")] = Lsn{990};
       },
       "keep-lock",
       {"write status={\"optime\":1000,\"slots\":{\"n1\":1000,\"n2\":1000,\"n3\":1000},"
        "\"retain_slots\":[\"n1\",\"n2\",\"n3\"],\"replayed\":{\"n1\":950,\"n2\":950}} fenced",
        R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"a leader keeps its own position in `status` when it has no standby any more",
       [&](Case& c) {
         leads(c, "on", "", 0, "");
         c.node().wal_senders.clear();
         c.memory.status_written =
             ClusterStatus{.replayed = {{NodeName("n1"), Lsn{950}}, {NodeName("n2"), Lsn{950}}}};
       },
       "keep-lock",
       {"write status={\"optime\":1000,\"slots\":{\"n1\":1000,\"n2\":1000,\"n3\":1000},"
        "\"retain_slots\":[\"n1\",\"n2\",\"n3\"],\"replayed\":{\"n1\":950}} fenced"}},
      {"with quorum commit `sync` is emptied if the data of one of two voters were replaced",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         streams(c, "n2");
         streams(c, "n3");
         replaced(c, "n2", "new@boot");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"a leader asks a new standby itself because its WAL sender may belong to the server before",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         streams(c, "n2");
         c.cluster().members[1].home = "new@boot";
       },
       "keep-lock",
       {"probe n2"}},
      {"a standby that answers with too little WAL does not enter `sync`",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         streams(c, "n2");
         c.cluster().members[1].home = "new@boot";
         c.answered("n2", 899).home = "new@boot";
       },
       "keep-lock",
       {}},
      {"a standby whose answer is about other data does not enter `sync`",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         streams(c, "n2");
         c.cluster().members[1].home = "new@boot";
         c.answered("n2", 1000).home = "old@boot";
       },
       "keep-lock",
       {}},
      {"a standby enters `sync` together with the identifier of its data",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         streams(c, "n2");
         c.node().home = "mine@boot";
         c.cluster().members[1].home = "new@boot";
         c.answered("n2", 1000).home = "new@boot";
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n2",)"
        R"("homes":{"n1":"mine","n2":"new"}} fenced)"}},
      {"a standby whose member key shows all commits enters `sync` without a question",
       [&](Case& c) {
         leads(c, "on", "", 0, "n2");
         streams(c, "n2");
         c.cluster().members[1].home = "new@boot";
         c.cluster().members[1].xlog_location = Lsn{900};
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n2","homes":{"n2":"new"}} fenced)"}},
      {"a leader records the identifier of a voter's data once an upgraded voter tells it",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n2");
         c.cluster().members[1].home = "new@boot";
         c.cluster().members[1].xlog_location = Lsn{900};
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n2","homes":{"n2":"new"}} fenced)"}},
  });
}

TEST_CASE("machine: a standby's new connection does not hide its dead one") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  streams(c, "n2", 950);
  streams(c, "n2", 1000);
  ha::Machine machine(c.id);
  look(machine, c, t0);
  look(machine, c, t0 + 5s);
  CHECK(machine.memory().confirmations.at("n2") == ha::Confirmation{Lsn{950}, t0});
}

TEST_CASE("decide: a leader whose standbys are silent") {
  const auto silent = [](Case& c, const char* name, Duration since) {
    streams(c, name, 950);
    c.memory.confirmations[name] = {.end = Lsn{950}, .since = t0 - since};
  };
  const auto reaches = [](Case& c, std::size_t member, std::vector<NodeName> others) {
    c.cluster().members[member].reaches = std::move(others);
  };
  const NodeName n1("n1"), n3("n3");
  check({
      {"commits wait for another standby if the synchronous one is silent",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         silent(c, "n2", 1min);
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"commits go on without the last standby if it has been silent for a ttl",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         silent(c, "n2", c.config().timing.ttl);
       },
       "unconfirmed",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"commits wait for the last standby until it has been silent for a ttl",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         silent(c, "n2", c.config().timing.ttl - 1s);
       },
       "unconfirmed",
       {}},
      {"in strict mode commits wait for the last standby although it is silent",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.config().synchronous_mode_strict = true;
         silent(c, "n2", 1min);
       },
       "unconfirmed",
       {}},
      {"in strict mode a silent standby does not replace one that still confirms commits",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.config().synchronous_mode_strict = true;
         c.cluster().members[1].tags.nosync = true;
         streams(c, "n2");
         silent(c, "n3", 1min);
       },
       "keep-lock",
       {}},
      {"with remote_apply commits wait for another standby if the synchronous one replays nothing",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.node().synchronous_commit = "remote_apply";
         streams(c, "n2").replay_lsn = Lsn{950};
         c.memory.confirmations["n2"] = {.end = Lsn{950}, .since = t0 - 1min};
         streams(c, "n3").replay_lsn = Lsn{1000};
       },
       "keep-lock",
       {"write status={\"optime\":1000,\"slots\":{\"n1\":1000,\"n2\":1000,\"n3\":1000},"
        "\"retain_slots\":[\"n1\",\"n2\",\"n3\"],\"replayed\":{\"n1\":1000,\"n2\":1000}} fenced",
        R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"with remote_apply an idle standby that has not reported its replay yet is not silent",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.node().synchronous_commit = "remote_apply";
         streams(c, "n2").replay_lsn = Lsn{950};
         c.memory.confirmations["n2"] = {.end = Lsn{950}, .since = t0 - 12s};
         streams(c, "n3").replay_lsn = Lsn{1000};
       },
       "keep-lock",
       {"write status={\"optime\":1000,\"slots\":{\"n1\":1000,\"n2\":1000,\"n3\":1000},"
        "\"retain_slots\":[\"n1\",\"n2\",\"n3\"],\"replayed\":{\"n1\":1000,\"n2\":1000}} fenced"}},
      {"a leader reports that no standby confirms its commits",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         silent(c, "n2", 5s);
         silent(c, "n3", 5s);
       },
       "unconfirmed",
       {}},
      {"in strict mode a leader reports that no standby has been connected for some time",
       [&](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.config().synchronous_mode_strict = true;
         c.memory.no_standby_since = t0 - 1min;
         c.memory.sync_alone = true;
       },
       "unconfirmed",
       {}},
      {"a leader reports that commits wait although they can wait for no server",
       [&](Case& c) {
         leads(c, "on", "", 0, "__patroni_strict_sync_replica_placeholder__");
         c.config().synchronous_mode_strict = true;
         c.memory.no_standby_since = t0 - 1min;
         c.memory.sync_alone = true;
       },
       "unconfirmed",
       {}},
      {"a leader reports no problem while its standbys have been silent for only a second",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         silent(c, "n2", 1s);
         silent(c, "n3", 1s);
       },
       "keep-lock",
       {}},
      {"a leader with silent standbys stops if they reach each other but not this node",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         silent(c, "n2", 5s);
         silent(c, "n3", 5s);
         reaches(c, 1, {n3});
       },
       "unconfirmed",
       {"start-task stop"}},
      {"a leader with silent standbys does not stop for one that has no guard",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         silent(c, "n2", 5s);
         silent(c, "n3", 5s);
         reaches(c, 1, {n3});
         c.cluster().members[1].unguarded = true;
       },
       "unconfirmed",
       {"set-sync-names 'ANY 1 (n3)'"}},
      {"a leader with silent standbys goes on if they reach this node",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         silent(c, "n2", 5s);
         silent(c, "n3", 5s);
         reaches(c, 1, {n1, n3});
       },
       "unconfirmed",
       {}},
      {"a leader with silent standbys does not stop again soon after no other node took over",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         silent(c, "n2", 5s);
         silent(c, "n3", 5s);
         reaches(c, 1, {n3});
         c.memory.unconfirmed_left_at = t0 - 1min;
       },
       "unconfirmed",
       {}},
      {"a leader that stopped for silent standbys releases the lock whatever they have received",
       [&](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         c.stopped();
         c.node().checkpoint_end = Lsn{1100};
         c.memory.handover =
             ha::Handover{.candidate = n3, .started = t0 - 300ms, .unconfirmed = true};
       },
       "handover-release",
       {"release-lock "}},
      {"a replica finds out which members it reaches if the leader's standbys are silent",
       [&](Case& c) {
         c.cluster().members[1].unconfirmed = true;
         c.facts.known_members[NodeName("n2")].unconfirmed = true;
       },
       "secondary",
       {"probe n2", "probe n3"}},
  });
  auto c = healthy();
  c.cluster().members[1].unconfirmed = true;
  c.unreachable("n2");
  c.answered("n3", 1000);
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.reaches == std::vector{n3});
  // The leader's agent answers, but its PostgreSQL can't be reached.
  c.answered("n2", 1000).in_recovery = false;
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.reaches == std::vector{NodeName("n2"), n3});
  c.memory.not_streaming_since = t0 - 1min;
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.reaches == std::vector{n3});
}

TEST_CASE("decide: a replica does not report a leader with slow answers as unreachable") {
  const NodeName n2("n2");
  const NodeName n3("n3");
  auto c = healthy();
  const auto reaches = [&] { return ha::decide(c.id, c.facts, c.memory).memory.reaches; };
  c.cluster().members[1].unconfirmed = true;
  c.memory.last_leader = n2;
  c.answered("n3", 1000);
  c.facts.asked[n2] = t0 - 300ms;
  CHECK(reaches().empty());
  c.unreachable("n2", t0 - 1min);
  CHECK(reaches().empty());
  c.unreachable("n2", t0 - 2300ms);
  CHECK(reaches() == std::vector{n3});
  c.answered("n2", 1000, t0 - 2300ms).in_recovery = false;
  CHECK(reaches() == std::vector{n2, n3});
}

TEST_CASE("machine: a standby that confirms nothing for a while is silent") {
  const auto since = [](const char* synchronous_commit, std::uint64_t replayed) {
    auto c = healthy();
    leads(c, "on", "2", 0, "n2");
    c.node().synchronous_commit = synchronous_commit;
    auto& sender = streams(c, "n2", 1000);
    sender.replay_lsn = Lsn{900};
    ha::Machine machine(c.id);
    machine.step(t0, {}, ha::PostgresObserved{c.node()});
    sender.replay_lsn = Lsn{replayed};
    machine.step(t0 + 1s, {}, ha::PostgresObserved{c.node()});
    return machine.memory().confirmations.at("n2").since;
  };
  CHECK(since("remote_apply", 900) == t0);
  CHECK(since("remote_apply", 901) == t0 + 1s);
  CHECK(since("on", 900) == t0 + 1s);
}

TEST_CASE("machine: a replica has time to connect after it has begun to follow a new leader") {
  auto c = healthy();
  c.node().upstream = "10.0.0.3:5432";
  c.node().streaming = false;
  ha::Machine machine(c.id);
  look(machine, c, t0);
  REQUIRE(machine.facts().task);
  REQUIRE(machine.facts().task->task.kind == ha::TaskKind::follow);
  CHECK(machine.memory().not_streaming_since == t0);
  machine.step(t0 + 10s, {}, ha::TaskDone{machine.facts().task->id, {}});
  CHECK(machine.memory().not_streaming_since == TimePoint{});
}

TEST_CASE("decide: while commits wait, the leader tells that the store takes no other standby") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  c.memory.no_standby_since = t0 - 1min;
  c.facts.failed_writes[ha::InFlight::sync].in_a_row = 3;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "unconfirmed");
  CHECK(decision.summary.find("while writes to the store fail") != std::string::npos);
  c.memory.sync_asked = parse_sync_names("n3");
  c.memory.sync_names_failed = true;
  CHECK(ha::decide(c.id, c.facts, c.memory).summary.find("PostgreSQL keeps") != std::string::npos);
}

TEST_CASE("decide: commits wait again for a voter that can't be removed from `sync`") {
  const auto sets_names = [](const ha::Decision& decision) {
    return effect_of<ha::SetSyncNames>(decision) != nullptr;
  };
  auto c = healthy();
  leads(c, "on", "2", 0, "");
  c.facts.failed_writes[ha::InFlight::sync].in_a_row = 1;
  CHECK(!sets_names(ha::decide(c.id, c.facts, c.memory)));  // n2 is lost
  streams(c, "n2");
  const auto first = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(sets_names(first));
  CHECK(to_text(effect_of<ha::SetSyncNames>(first)->names) == "n2");

  // The voter may lack the commits in between. So it still leaves `sync`.
  SUBCASE("PostgreSQL has taken the names") {
    c.node().sync_names = parse_sync_names("n2");
  }
  SUBCASE("PostgreSQL ignores the names") {
    c.facts.in_flight.insert(ha::InFlight::sync_names);
  }
  const auto next = texts(ha::decide(c.id, c.facts, first.memory));
  CHECK(std::ranges::count(
            next, R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)") == 1);
}

TEST_CASE("decide: a leader tells that its server ignores the standbys that the agent has set") {
  auto c = healthy();
  leads(c, "on", "", 0, "");
  streams(c, "n2");
  c.memory.sync_asked = parse_sync_names("n2");
  const auto problem = [&] { return ha::decide(c.id, c.facts, c.memory).memory.sync_problem; };
  CHECK(problem().empty());
  c.memory.sync_names_failed = true;
  CHECK(problem().starts_with("PostgreSQL keeps synchronous_standby_names = ''"));
  CHECK(ha::decide(c.id, c.facts, c.memory).summary == problem());
  c.node().sync_names = c.memory.sync_asked;
  CHECK(problem().empty());
}

TEST_CASE("decide: a leader without WAL senders tells that its commits are not protected") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  c.node().pending_restart_reason = *json::parse(R"({"max_wal_senders":{"old_value":"0"}})");
  const auto problem = ha::decide(c.id, c.facts, c.memory).memory.sync_problem;
  CHECK(problem.starts_with("commits wait for no standby"));
}

TEST_CASE("decide: a leader that relies on promises tells that commits wait") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  c.memory.no_standby_since = t0 - 1min;
  c.facts.store_answers = false;
  c.facts.session_valid_until = t0 - 1s;
  c.memory.failsafe_until = t0 + 8s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.rule == "unconfirmed");
  CHECK(decision.summary.starts_with("commits wait"));
  CHECK_FALSE(decision.memory.handover.has_value());
  c.cluster().leader.reset();
  c.memory.unlocked_since = t0 - 30s;
  const auto without_key = ha::decide(c.id, c.facts, c.memory);
  CHECK(without_key.summary.find("; commits wait") != std::string::npos);
  c.memory.no_standby_since = t0;
  CHECK(ha::decide(c.id, c.facts, c.memory).conclusion !=
        without_key.conclusion);  // so it is logged
}

TEST_CASE(
    "decide: a leader with the lock tells that commits wait for a standby that is connected") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  streams(c, "n2");
  streams(c, "n3");
  std::string_view wanted = "commits wait: n2 confirmed nothing";
  SUBCASE("the standby is silent") {
    auto& last = c.memory.confirmations["n2"];
    last.end = c.node().confirmed_by(c.node().wal_senders.front());
    last.since = t0 - 1min;
  }
  SUBCASE("the agent can't log in") {
    c.node().problem = "password authentication failed";
    wanted = "commits may wait";
  }
  SUBCASE("the agent can't log in, and commits wait for a standby that is no voter yet") {
    c.node().problem = "password authentication failed";
    c.cluster().sync.voters.clear();
    c.memory.sync_in_force = c.node().sync_names;
    wanted = "commits may wait";
  }
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK_MESSAGE(decision.summary.starts_with(wanted), decision.summary);
  CHECK_FALSE(decision.conclusion.empty());  // so it is logged
}

TEST_CASE("decide: a leader that relies on promises tells that one of two standbys is missing") {
  auto c = healthy();
  leads(c, "on", "23", 0, "2 (n2,n3)");
  streams(c, "n2");
  c.memory.too_few_standbys_since = t0 - 1min;
  c.facts.store_answers = false;
  c.facts.session_valid_until = t0 - 1s;
  c.memory.failsafe_until = t0 + 8s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK_MESSAGE(decision.summary.starts_with("leading without the store; commits wait"),
                decision.summary);
}

TEST_CASE("machine: a replica that advances with WAL from an archive need not stream") {
  auto c = healthy();
  c.node().streaming = false;
  c.node().replays = true;
  c.node().received = Lsn{100};
  c.node().replayed = Lsn{500};
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::PostgresObserved{c.node()});
  c.node().replayed = Lsn{600};
  machine.step(t0 + 1s, {}, ha::PostgresObserved{c.node()});
  CHECK(machine.memory().not_streaming_since == TimePoint{});
  machine.step(t0 + 2s, {}, ha::PostgresObserved{c.node()});
  CHECK(machine.memory().not_streaming_since == t0 + 2s);
}

TEST_CASE("machine: a new leader knows how far the last leader and its standbys had got") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().sync.leader = NodeName("n2");
  c.node().received = c.node().replayed = Lsn{900};
  const auto positions_after = [&](std::uint64_t optime, std::uint64_t replayed) {
    ha::Machine machine(c.id);
    machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
    c.cluster().status.optime = Lsn{optime};
    c.cluster().status.replayed[NodeName("n3")] = Lsn{replayed};
    machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
    const LeaderKey lock{c.id.node, {60, 60}, SessionId("s1")};
    machine.step(t0, WallTime{}, ha::LockAcquired{.leader = lock, .term = c.cluster().term});
    return machine.memory().status_written.replayed;
  };
  using Positions = std::map<NodeName, Lsn>;
  CHECK(positions_after(800, 700) ==
        Positions{{NodeName("n2"), Lsn{800}}, {NodeName("n3"), Lsn{700}}});
  // This node never got the end of that log. So the others will drop it, too.
  CHECK(positions_after(1000, 950) ==
        Positions{{NodeName("n2"), Lsn{900}}, {NodeName("n3"), Lsn{900}}});
}

TEST_CASE("facts: a standby that a person has chosen must first get the earlier commits") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  ha::Machine machine(c.id);
  c.node().observed_at = t0;
  c.node().flushed = Lsn{900};
  machine.step(t0, {}, ha::PostgresObserved{c.node()});
  REQUIRE(machine.memory().sync_floor == Lsn{900});
  c.node().observed_at = t0 + 1s;
  c.node().flushed = Lsn{1000};
  c.node().sync_names = parse_sync_names("n3");
  machine.step(t0 + 1s, {}, ha::PostgresObserved{c.node()});
  CHECK(machine.memory().sync_floor == Lsn{1000});
}

TEST_CASE("facts: a new standby must pass the position of a standby that was ahead") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  ha::Machine machine(c.id);
  const auto floor_at = [&](TimePoint now) {
    c.node().observed_at = now;
    machine.step(now, {}, ha::PostgresObserved{c.node()});
    return machine.memory().sync_floor;
  };
  c.node().flushed = Lsn{900};
  streams(c, "n2", 5000).ahead = true;
  CHECK(floor_at(t0) == Lsn{900});  // commits do not wait for this standby
  c.node().wal_senders.back().sync_priority = 1;
  CHECK(floor_at(t0 + 1s) == Lsn{5000});
  c.node().wal_senders.clear();
  c.node().sync_names = parse_sync_names("n3");
  CHECK(floor_at(t0 + 2s) == Lsn{5000});
  // PostgreSQL forgets the position when it stops.
  c.node().process = NodeView::Process::stopped;
  floor_at(t0 + 3s);
  c.node().process = NodeView::Process::running;
  CHECK(floor_at(t0 + 4s) == Lsn{900});
}

TEST_CASE("facts: a replica reloads if a person has emptied its synchronous_standby_names") {
  auto c = healthy();
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::PostgresObserved{c.node()});
  REQUIRE_FALSE(machine.memory().reload_due);
  c.node().sync_names_emptied = true;
  machine.step(t0 + 1s, {}, ha::PostgresObserved{c.node()});
  CHECK(machine.memory().reload_due);
}

TEST_CASE("decide: the leader reports commits that wait for a person's standby names") {
  auto c = healthy();
  c.i_lead();
  c.say_failsafe_mode();
  SUBCASE("a name") {
    c.node().sync_names_text = "standby1";
  }
  SUBCASE("any standby") {
    c.node().sync_names_text = "*";
  }
  c.node().sync_names = parse_sync_names(c.node().sync_names_text);
  c.memory.no_standby_since = t0 - 1min;
  const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
  CHECK_MESSAGE(summary.starts_with("commits wait: too few standbys match"), summary);
}

TEST_CASE("decide: the leader reports commits that wait for one of two standbys") {
  auto c = healthy();
  leads(c, "on", "23", 0, "2 (n2,n3)");
  c.config().synchronous_mode_strict = true;
  streams(c, "n2");
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.sync_problem.empty());
  c.memory.too_few_standbys_since = t0 - 1min;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.summary.starts_with("commits wait: too few"));
  CHECK_FALSE(decision.memory.unconfirmed);
}
