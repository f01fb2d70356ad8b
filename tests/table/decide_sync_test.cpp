// Table tests of a leader's decisions: which standbys commits wait for (synchronous_standby_names),
// and the key `sync`. The leader changes only one of the two at a time, and then waits for a new
// observation of the server and the store.
#include <doctest/doctest.h>

#include <algorithm>

#include "model/codec.hpp"
#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE("decide: a server that refuses our login does not tell what commits wait for") {
  // `names`: the server's last known synchronous_standby_names.
  const auto refuses = [](Case& c, const char* mode, const std::string& voters, const char* names) {
    leads(c, mode, voters, voters.size() > 1 ? 1 : 0, "");
    c.memory.sync_in_force = parse_sync_names(names);
    c.node().problem = "password authentication failed";
    c.node().flushed = Lsn{500};  // the position of the last checkpoint
  };
  const auto loses = [](Case& c, std::size_t member) {
    c.cluster().members[member].state = "crashed";
  };
  check({
      {"a leader does not change `sync` while its server refuses the login",
       [&](Case& c) { refuses(c, "on", "2", "n2"); },
       "keep-lock",
       {}},
      {"an agent that has just started does not change `sync` while its server refuses the login",
       [&](Case& c) { refuses(c, "on", "2", ""); },
       "keep-lock",
       {}},
      {"a leader whose server refuses the login removes a standby from `sync` once its agent is "
       "gone",
       [&](Case& c) {
         refuses(c, "on", "2", "n2");
         loses(c, 1);
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"a server refuses the login and its standby is gone: commits wait for a member that streams",
       [&](Case& c) {
         refuses(c, "on", "", "n2");
         loses(c, 1);
         c.cluster().members[2].replication_state = "streaming";
       },
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"a server refuses the login and its only standby is gone: commits wait for none",
       [&](Case& c) {
         refuses(c, "on", "", "n2");
         loses(c, 1);
       },
       "keep-lock",
       {"set-sync-names ''"}},
      {"an agent that has just started remembers the voters that it has removed",
       [&](Case& c) {
         refuses(c, "on", "2", "");
         loses(c, 1);
         c.say_failsafe_mode();
         c.memory = ha::decide(c.id, c.facts, c.memory).memory;
         c.cluster().sync.voters.clear();
       },
       "keep-lock",
       {"set-sync-names ''"}},
      {"a server refuses the login and one of two quorum standbys is gone: `sync` keeps both",
       [&](Case& c) {
         refuses(c, "quorum", "23", "ANY 1 (n2,n3)");
         loses(c, 1);
       },
       "keep-lock",
       {}},
  });
}

TEST_CASE("decide: commits wait for one standby, which then may lead") {
  check({
      {"a new leader first writes that no standby has all commits",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         c.cluster().sync = {};
         streams(c, "n2");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"a new leader removes the standbys of an earlier leader from `sync`",
       [](Case& c) {
         leads(c, "on", "3", 0, "");
         c.cluster().sync.leader = NodeName("n2");
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"a restarted agent writes `sync` again so that no older write can follow",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.memory.sync_written = {};
         streams(c, "n2");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n2"} fenced)"}},
      {"a restarted agent empties `sync` if commits wait for another standby than the store names",
       [](Case& c) {
         leads(c, "on", "2", 0, "n3");
         c.memory.sync_written = {};
         streams(c, "n2");
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"commits wait for the standby with the most WAL",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         streams(c, "n2", 950);
         streams(c, "n3");
       },
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"with remote_apply commits wait for the standby that has replayed the most",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         c.node().synchronous_commit = "remote_apply";
         streams(c, "n2", 1000).replay_lsn = Lsn{500};
         streams(c, "n3", 950).replay_lsn = Lsn{950};
       },
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"commits can wait for a standby with the tags `nosync: false` and `sync_priority: 0`",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         streams(c, "n3");
         c.cluster().members[2].tags =
             parse_tags(json::Value::object().set("nosync", false).set("sync_priority", 0));
       },
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"commits can wait for a standby that streams from here while its other source is down",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         streams(c, "n3");
         c.cluster().members[1].state = "crashed";
         c.cluster().members[2].tags.replicatefrom = NodeName("n2");
       },
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"commits wait for a standby that streams from here although its other source lags",
       [](Case& c) {
         leads(c, "on", "3", 0, "n3");
         c.config().maximum_lag_on_syncnode = 100;
         streams(c, "n2", 500);
         streams(c, "n3");
         c.cluster().members[2].tags.replicatefrom = NodeName("n2");
       },
       "keep-lock",
       {}},
      {"commits do not wait for a standby that is tagged nosync or still catches up",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         streams(c, "n2").state = "catchup";
         streams(c, "n3");
         c.cluster().members[2].tags.nosync = true;
       },
       "keep-lock",
       {}},
      {"a standby enters `sync` once it has the commits that did not wait for it",
       [](Case& c) {
         leads(c, "on", "", 0, "n2");
         streams(c, "N2");
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n2"} fenced)"}},
      {"a standby does not enter `sync` while it lacks commits that did not wait for it",
       [](Case& c) {
         leads(c, "on", "", 0, "n2");
         streams(c, "n2", 899);
       },
       "keep-lock",
       {}},
      {"a synchronous standby stays in `sync` although another standby has more WAL",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n3");
         streams(c, "n2", 800);
       },
       "keep-lock",
       {}},
      {"a standby that is gone leaves `sync` before commits go on without it",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"a standby that may still connect again stays in `sync` after a promotion",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.facts.last_task = ha::FinishedTask{
             .id = ha::TaskId{6}, .task = {.kind = ha::TaskKind::promote}, .finished = t0 - 1s};
         c.memory.last_callback_task = ha::TaskId{6};
         streams(c, "n3");
       },
       "keep-lock",
       {}},
      {"a standby that may still connect again stays in `sync` after PostgreSQL has restarted",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.node().just_opened = true;
         streams(c, "n3");
       },
       "keep-lock",
       {}},
      {"before another standby replaces one that still confirms commits they wait for both",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.cluster().members[1].tags.nosync = true;
         streams(c, "n2");
         streams(c, "n3");
       },
       "keep-lock",
       {"set-sync-names '2 (n2,n3)'"}},
      {"a standby with a guard replaces one that has none",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.cluster().members[1].unguarded = true;
         streams(c, "n2");
         streams(c, "n3");
       },
       "keep-lock",
       {"set-sync-names '2 (n2,n3)'"}},
      {"a new standby enters `sync` in place of the old one once it has all commits",
       [](Case& c) {
         leads(c, "on", "2", 0, "2 (n2,n3)");
         c.cluster().members[1].tags.nosync = true;
         streams(c, "n2");
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n3"} fenced)"}},
      {"the old standby stays in `sync` while the new one lacks commits",
       [](Case& c) {
         leads(c, "on", "2", 0, "2 (n2,n3)");
         c.cluster().members[1].tags.nosync = true;
         streams(c, "n2");
         streams(c, "n3", 899);
       },
       "keep-lock",
       {}},
      {"commits go on without a standby that has left `sync`",
       [](Case& c) { leads(c, "on", "", 0, "n2"); },
       "keep-lock",
       {"set-sync-names ''"}},
      {"the other one of two synchronous standbys stays in `sync` when one is gone",
       [](Case& c) {
         leads(c, "on", "23", 0, "2 (n2,n3)");
         c.config().synchronous_node_count = 2;
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n3"} fenced)"}},
      {"in strict mode commits wait until there is a standby",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         c.config().synchronous_mode_strict = true;
       },
       "keep-lock",
       {"warn No active replication connections from Patroni members and synchronous_mode_strict "
        "is "
        "requested. Commits will be delayed.",
        "set-sync-names '__patroni_strict_sync_replica_placeholder__'"}},
      {"in strict mode commits wait for a synchronous standby that is gone",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.config().synchronous_mode_strict = true;
       },
       "keep-lock",
       {"warn No active replication connections from Patroni members and synchronous_mode_strict "
        "is "
        "requested. Commits will be delayed."}},
      {"in strict mode commits wait for a starting standby if there is no other one",
       [](Case& c) {
         leads(c, "on", "", 0, "__patroni_strict_sync_replica_placeholder__");
         c.config().synchronous_mode_strict = true;
         c.cluster().members[1].state = "starting";
         streams(c, "n2");
       },
       "keep-lock",
       {"set-sync-names 'n2'"}},
      {"in strict mode commits wait for a restarting standby if there is no other one",
       [](Case& c) {
         leads(c, "on", "", 0, "__patroni_strict_sync_replica_placeholder__");
         c.config().synchronous_mode_strict = true;
         c.cluster().members[1].state = "restarting";
         streams(c, "n2");
       },
       "keep-lock",
       {"set-sync-names 'n2'"}},
      {"in strict mode a running standby comes before a starting one",
       [](Case& c) {
         leads(c, "on", "", 0, "__patroni_strict_sync_replica_placeholder__");
         c.config().synchronous_mode_strict = true;
         c.cluster().members[1].state = "starting";
         streams(c, "n2");
         streams(c, "n3", 950);
       },
       "keep-lock",
       {"set-sync-names 'n3'"}},
      {"without strict mode commits do not wait for a starting standby",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         c.cluster().members[1].state = "starting";
         streams(c, "n2");
       },
       "keep-lock",
       {}},
      {"in strict mode a leader warns only once that commits wait",
       [](Case& c) {
         leads(c, "on", "2", 0, "n2");
         c.config().synchronous_mode_strict = true;
         c.memory.sync_alone = true;
       },
       "keep-lock",
       {}},
      {"a leader empties `sync` if commits do not wait on its server",
       [](Case& c) {
         leads(c, "on", "2", 0, "");
         streams(c, "n2");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)"}},
      {"a leader sets synchronous_standby_names again if the result of the last attempt is unknown",
       [](Case& c) {
         leads(c, "on", "", 0, "n2");
         c.memory.sync_names_unsure = true;
         streams(c, "n2");
       },
       "keep-lock",
       {"set-sync-names 'n2'"}},
      {"a crashed primary starts with the synchronous standbys that were in force",
       [](Case& c) {
         leads(c, "on", "", 0, "");
         c.memory.sync_in_force = parse_sync_names("n2");
         c.crashed();
       },
       "restart-in-place",
       {"start-task start as-primary sync-names=n2"}},
      {"a crashed primary starts with the synchronous standbys that `sync` names",
       [](Case& c) {
         leads(c, "on", "2", 0, "");
         c.crashed();
       },
       "restart-in-place",
       {"start-task start as-primary sync-names=n2"}},
  });
}

TEST_CASE("decide: quorum commit") {
  check({
      {"with quorum commit a commit waits for any one of the standbys",
       [](Case& c) {
         leads(c, "quorum", "", 0, "");
         streams(c, "n2");
         streams(c, "n3");
       },
       "keep-lock",
       {"set-sync-names 'ANY 1 (n2,n3)'"}},
      {"with quorum commit no standby enters `sync` before one of them has all commits",
       [](Case& c) {
         leads(c, "quorum", "", 0, "ANY 1 (n2,n3)");
         streams(c, "n2", 800);
         streams(c, "n3", 800);
       },
       "keep-lock",
       {}},
      {"with quorum commit all standbys enter `sync` once one of them has all commits",
       [](Case& c) {
         leads(c, "quorum", "", 0, "ANY 1 (n2,n3)");
         streams(c, "n2");
         streams(c, "n3", 800);
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3"} fenced)"}},
      {"with quorum commit a leader raises the number of votes before it lowers the number of "
       "confirmations",
       [](Case& c) {
         leads(c, "quorum", "23", 0, "ANY 2 (n2,n3)");
         streams(c, "n2");
         streams(c, "n3");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3"} fenced)"}},
      {"with quorum commit a commit waits for the remaining standby when the other one is gone",
       [](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         streams(c, "n2");
       },
       "keep-lock",
       {"set-sync-names 'ANY 1 (n2)'"}},
      {"before a handover the leader records that a candidate with all commits needs no votes",
       [](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2,n3)");
         c.stopped();
         c.node().checkpoint_end = Lsn{1000};
         c.memory.handover = ha::Handover{.candidate = NodeName("n2"), .started = t0};
         c.answered("n2", 1000);
         c.answered("n3", 900);
       },
       "handover-release",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n2"} fenced)"}},
      {"with quorum commit the only standby that commits wait for needs no votes",
       [](Case& c) {
         leads(c, "quorum", "23", 1, "ANY 1 (n2)");
         streams(c, "n2");
       },
       "keep-lock",
       {R"(write sync={"leader":"n1","quorum":0,"sync_standby":"n2"} fenced)"}},
  });
}

TEST_CASE("decide: a standby's old name leaves failsafe although it differs only in case") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  (*c.cluster().failsafe)[NodeName("N2")] = "http://10.0.0.2:8008/patroni";
  c.unreachable("N2");
  CHECK(std::ranges::any_of(texts(ha::decide(c.id, c.facts, c.memory)), [](const auto& text) {
    return text.starts_with("write failsafe=") && text.find("N2") == std::string::npos;
  }));
}

TEST_CASE("decide: a further standby becomes a voter only when failsafe lists it") {
  auto c = healthy();
  leads(c, "quorum", "2", 0, "ANY 1 (n2)");
  streams(c, "n2");
  streams(c, "n3");
  c.say_failsafe_mode();
  const auto writes_sync = [&] {
    return std::ranges::any_of(texts(ha::decide(c.id, c.facts, c.memory)),
                               [](const auto& text) { return text.starts_with("write sync="); });
  };
  CHECK(writes_sync());
  c.cluster().failsafe->erase(NodeName("n3"));
  CHECK_FALSE(writes_sync());
}

TEST_CASE("decide: a standby that failsafe does not list replaces a voter that lags too much") {
  auto c = healthy();
  leads(c, "on", "", 0, "n2");
  c.config().maximum_lag_on_syncnode = 100;
  streams(c, "n2", 500);
  streams(c, "n3");
  c.say_failsafe_mode();
  c.cluster().failsafe->erase(NodeName("n3"));
  CHECK(std::ranges::contains(texts(ha::decide(c.id, c.facts, c.memory)), "set-sync-names 'n3'"));
}

TEST_CASE("decide: a standby that commits wait for stays in failsafe while it is away") {
  auto c = healthy();
  leads(c, "on", "2", 0, "n2");
  std::erase_if(c.cluster().members, [](const Member& one) { return one.name.str() == "n2"; });
  c.facts.peers[NodeName("n2")].node = NodeName("n2");
  c.facts.peers[NodeName("n2")].asked_at = t0 - 1s;  // without an answer
  const auto writes_failsafe = [&] {
    return std::ranges::any_of(texts(ha::decide(c.id, c.facts, c.memory)), [](const auto& text) {
      return text.starts_with("write failsafe=");
    });
  };
  CHECK_FALSE(writes_failsafe());  // n2 must stay listed, or it could not lead if n1 is lost
  c.cluster().sync.voters = {NodeName("n3")};
  CHECK(writes_failsafe());
}

TEST_CASE("decide: a service has restarted PostgreSQL with a configuration file of its own") {
  const auto restarted = [](Case& c, const char* mode) {
    leads(c, mode, "2", 0, "");
    streams(c, "n2");
    c.node().pending_restart_reason = json::Value::object().set("config_file", "a to b");
  };
  const std::string no_voters =
      R"(write sync={"leader":"n1","quorum":0,"sync_standby":null} fenced)";
  check({
      {"a leader whose commits should wait for a standby is restarted",
       [&](Case& c) { restarted(c, "on"); },
       "other-file",
       {"start-task restart sync-names=n2", no_voters}},
      {"after a failed restart the next attempt waits",
       [&](Case& c) {
         restarted(c, "on");
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.kind = ha::TaskKind::restart},
                                              .started = t0 - 1s,
                                              .finished = t0 - 200ms,
                                              .failure = Error(errc::unavailable)};
       },
       "keep-lock",
       {no_voters}},
      {"after a restart that the service has won the next attempt waits",
       [&](Case& c) {
         restarted(c, "on");
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{6},
                                              .task = {.kind = ha::TaskKind::restart},
                                              .started = t0 - 1s,
                                              .finished = t0 - 200ms,
                                              .failure = {}};
       },
       "keep-lock",
       {"callback on_restart primary", no_voters}},
      {"in pause the leader is not restarted",
       [&](Case& c) {
         restarted(c, "on");
         c.config().pause = true;
         c.cluster().status.paused = c.memory.status_written.paused = c.id.node;
       },
       "keep-lock",
       {no_voters}},
      {"without synchronous mode the leader is not restarted",
       [&](Case& c) {
         restarted(c, "off");
         c.cluster().sync = {};
       },
       "keep-lock",
       {}},
      {"a replica that can't read its new upstream is restarted",
       [](Case& c) {
         c.node().upstream.clear();
         c.node().pending_restart_reason = json::Value::object().set("config_file", "a to b");
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
  });
}

TEST_CASE("decide: commits keep waiting for a standby whose member key the store has forgotten") {
  auto c = healthy();
  leads(c, "on", "", 0, "n2");
  streams(c, "n2");
  c.say_failsafe_mode();
  c.facts.lock_changed_at = t0 - 2s;
  const auto changes_names = [&c] {
    return effect_of<ha::SetSyncNames>(ha::decide(c.id, c.facts, c.memory)) != nullptr;
  };
  c.cluster().members[1].state = "stopped";
  c.cluster().members[1].replication_state.clear();
  CHECK_FALSE(changes_names());
  c.cluster().members.resize(1);
  CHECK_FALSE(changes_names());
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.sync_floor_due);
  SUBCASE("for at most a ttl") {
    c.facts.lock_changed_at = t0 - 60s;
  }
  SUBCASE("only while enough standbys of a quorum stream") {
    leads(c, "quorum", "", 0, "ANY 1 (n2,n3)");
    c.say_failsafe_mode();
    c.facts.lock_changed_at = t0 - 2s;
    CHECK_FALSE(changes_names());
    c.node().sync_names.count = 2;
  }
  SUBCASE("only while the standby streams") {
    c.node().wal_senders.clear();
  }
  CHECK(changes_names());
}

TEST_CASE("decide: `sync` is written with the position of each standby") {
  auto c = healthy();
  SUBCASE("the standby is new") {
    leads(c, "on", "", 0, "n2");
    streams(c, "n2", 990).replay_lsn = Lsn{950};
  }
  SUBCASE("a restarted agent can't log in") {
    leads(c, "on", "2", 0, "");
    c.cluster().sync.replayed[NodeName("n2")] = Lsn{990};
    c.cluster().members[1].state = "stopped";
    c.memory.sync_written = dcs::Version{};
    c.node().problem = "too many clients";
    c.node().flushed = Lsn{500};
  }
  c.say_failsafe_mode();
  SyncState written;
  for (const auto& effect : ha::decide(c.id, c.facts, c.memory).effects)
    if (const auto* order = std::get_if<ha::WriteKey>(&effect);
        order != nullptr && order->kind == ha::InFlight::sync)
      written = codec::parse_sync(order->value);
  CHECK(written.replayed == std::map<NodeName, Lsn>{{NodeName("n2"), Lsn{990}}});
}
