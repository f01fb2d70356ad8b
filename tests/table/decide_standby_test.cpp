// Table tests of a node's decisions in a standby cluster: its leader follows an external server,
// and no node is promoted.
#include "standby_cases.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

namespace {

// `ago`: how long ago the leader's server was compared with the external server. It has followed
// the external server since then.
void compared(Case& c, Duration ago) {
  failed(c, {.kind = TaskKind::rejoin, .upstream = {.name = NodeName("10.9.9.9"), .remote = true}});
  c.facts.last_task->failure.reset();
  c.facts.last_task->finished = t0 - ago;
}

}  // namespace

TEST_CASE("decide: a standby cluster has a leader, and no primary") {
  check({
      {"the leader of a standby cluster goes on while it streams from the external server",
       i_lead_it,
       "standby-leader",
       {}},
      {"the leader of a standby cluster goes on without the store because it accepts no writes",
       [](Case& c) {
         i_lead_it(c);
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 - 1s;
       },
       "standby-leader",
       {}},
      {"the leader of a standby cluster does not write the old position of a server that still "
       "replays "
       "its own log",
       [](Case& c) {
         i_lead_it(c);
         c.node().replays_own_log = true;
         c.node().streaming = false;
         c.node().received = Lsn{};
         c.node().replayed = Lsn{600};
       },
       "standby-leader",
       {}},
      {"a replica that takes the lock of a standby cluster follows the external server",
       [](Case& c) {
         i_lead_it(c);
         c.node().upstream = "10.0.0.2:5432";
       },
       "follow",
       {"start-task follow upstream=10.9.9.9"}},
      {"the callback of a standby cluster's new leader reports the role standby_leader",
       [](Case& c) {
         i_lead_it(c);
         c.memory.last_callback_role = "replica";
       },
       "standby-leader",
       {"callback on_role_change standby_leader"}},
      {"the leader of a standby cluster that restores from an archive has no upstream",
       [](Case& c) {
         i_lead_it(c);
         standby(c, R"({"restore_command":"cp x"})");
         c.node().restore_command = "cp x";
       },
       "follow",
       {"start-task follow"}},
      {"the leader of a standby cluster that has not streamed for long is compared with the "
       "external server",
       [](Case& c) {
         i_lead_it(c);
         c.node().streaming = false;
         c.memory.not_streaming_since = t0 - 10s;
       },
       "rejoin",
       {"start-task rejoin upstream=10.9.9.9"}},
      {"the leader of a standby cluster tries its slot at the external server again after five "
       "minutes",
       [](Case& c) {
         i_lead_it(c);
         compared(c, 5min);
       },
       "follow",
       {"start-task follow upstream=10.9.9.9"}},
      {"the leader of a standby cluster tries its slot again although its last rejoin has failed",
       [](Case& c) {
         i_lead_it(c);
         compared(c, 5min);
         c.facts.last_task->failure = Error(errc::unavailable, "still restores from the archive");
         c.node().names_no_slot = true;
       },
       "follow",
       {"start-task follow upstream=10.9.9.9"}},
      {"the leader of a standby cluster does not try its slot at the external server again after "
       "four minutes",
       [](Case& c) {
         i_lead_it(c);
         compared(c, 4min);
       },
       "standby-leader",
       {}},
      {"the leader of a standby cluster that follows a standby looks for a primary after a while",
       [](Case& c) {
         i_lead_it(c);
         c.node().upstream_is_standby = true;
         c.memory.started_at = t0 - 5min;
       },
       "follow",
       {"start-task follow upstream=10.9.9.9"}},
      {"the leader of a standby cluster looks for a primary soon after a failover at the other "
       "site",
       [](Case& c) {
         i_lead_it(c);
         c.node().upstream_is_standby = true;
         compared(c, 5s);
       },
       "follow",
       {"start-task follow upstream=10.9.9.9"}},
      {"the leader of a standby cluster looks less often if the other site stays without a primary",
       [](Case& c) {
         i_lead_it(c);
         c.node().upstream_is_standby = true;
         c.memory.follows_standby_since = t0 - 30min;
         compared(c, 4min);
       },
       "standby-leader",
       {}},
      {"a leader that takes a standby cluster over from Patroni's nodes records that it follows an "
       "external server",
       [](Case& c) {
         i_lead_it(c);
         c.cluster().term.follows_outside = false;
         c.facts.known_members[NodeName("n2")].role = "standby_leader";
       },
       "note-standby",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"the replicas of a standby cluster follow its leader",
       [](Case& c) { standby(c); },
       "secondary",
       {}},
      {"the replica with the most WAL takes the free lock of a standby cluster on any timeline",
       [](Case& c) {
         standby(c);
         c.nobody_leads();
         c.cluster().term.follows_outside = true;
         c.cluster().term.timeline = TimelineId{7};
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3 follows-outside"}},
      {"a replica is not promoted in a cluster that a Patroni leader has just demoted",
       [](Case& c) {
         standby(c);
         c.nobody_leads();
         c.cluster().term.holder = NodeName();
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3 follows-outside"}},
      {"a replica takes the lock of a standby cluster at once in a store that has lost everything",
       [](Case& c) {
         c.nobody_leads();
         c.wiped();
         c.id.bootstrap_dcs.set("standby_cluster", json::Value::object().set("host", "10.9.9.9"));
         c.answered("n2", 900);
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=0 follows-outside"}},
      {"a switchover of a standby cluster only releases the lock",
       [](Case& c) {
         i_lead_it(c);
         c.request("n1", "n3");
         c.node().observed_at = c.memory.request_seen_at;
         c.answered("n3", 1000);
       },
       "switchover",
       {"release-lock "}},
      {"a switchover of a standby cluster first reads the store if the last read was a minute ago",
       [](Case& c) {
         i_lead_it(c);
         c.request("n1", "n3");
         c.node().observed_at = c.memory.request_seen_at;
         c.answered("n3", 1000);
         c.cluster().read_started = t0 - 1min;
       },
       "switchover",
       {"read-cluster"}},
      {"the candidate takes the lock that a running standby leader has released",
       [](Case& c) {
         standby(c);
         c.nobody_leads();
         c.request("n2", "n1");
         c.cluster().term.follows_outside = c.cluster().term.released = true;
         c.answered("n3", 2000);
       },
       "race-by-request",
       {"acquire-lock term=3 follows-outside"}},
      {"the candidate of a stopped standby leader leaves the lock to a member with more WAL",
       [](Case& c) {
         standby(c);
         c.nobody_leads();
         c.request("n2", "n1");
         c.cluster().term.follows_outside = c.cluster().term.released = true;
         c.cluster().members[1].state = "stopped";
         c.unreachable("n2");
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {}},
      {"the candidate leaves the lock to an earlier standby leader with more WAL",
       [](Case& c) {
         standby(c);
         c.nobody_leads();
         c.request("n3", "n1");
         c.cluster().term.follows_outside = true;
         c.unreachable("n2");
         c.answered("n3", 2000).home = "h3";
       },
       "acquire-lock",
       {}},
      {"a member that was named while a standby leader held the lock must not lag too much",
       [](Case& c) {
         standby(c);
         c.nobody_leads();
         c.request("", "n1");
         c.cluster().failover.led_by = NodeName("n2");
         c.cluster().term.follows_outside = true;
         c.cluster().status.optime = Lsn{5'000'000};
         c.unreachable("n2");
         c.answered("n3", 5'000'000);
       },
       "race-behind",
       {}},
      {"the leader of a standby cluster looks at its server again before it hands over",
       [](Case& c) {
         i_lead_it(c);
         c.request("n1", "n3");
         c.node().observed_at = c.memory.request_seen_at - 1ms;
         c.answered("n3", 1000);
       },
       "switchover",
       {"observe-postgres"}},
      {"the leader of a standby cluster does not hand over to a member that has not received "
       "everything",
       [](Case& c) {
         i_lead_it(c);
         c.request("n1", "n3");
         c.node().observed_at = c.memory.request_seen_at;
         c.answered("n3", 999);
       },
       "switchover",
       {}},
      {"the candidate of a standby cluster also needs the WAL that the leader has not replayed",
       [](Case& c) {
         i_lead_it(c);
         c.request("n1", "n3");
         c.node().observed_at = c.memory.request_seen_at;
         c.node().own_log_end = Lsn{2000};
         c.answered("n3", 1000);
       },
       "switchover",
       {}},
      {"the candidate of a standby cluster need not have replayed that WAL",
       [](Case& c) {
         i_lead_it(c);
         c.request("n1", "n3");
         c.node().observed_at = c.memory.request_seen_at;
         c.answered("n3", 1000).wal_end = c.node().own_log_end = Lsn{2000};
         c.node().streaming = false;
       },
       "switchover",
       {"release-lock "}},
      {"a standby leader that streams does not hand over to a member that can't stream yet",
       [](Case& c) {
         i_lead_it(c);
         c.request("n1", "n3");
         c.node().observed_at = c.memory.request_seen_at;
         c.answered("n3", 900).wal_end = Lsn{1000};
       },
       "switchover",
       {}},
      {"a switchover of a standby cluster is refused if its candidate does not catch up",
       [](Case& c) {
         i_lead_it(c);
         c.request("n1", "n3");
         c.memory.request_seen_at = t0 - 10s;
         c.answered("n3", 999);
       },
       "switchover",
       {"write failover={} fenced"}},
      {"the leader compares histories before it follows if the standby cluster had a primary of "
       "its own",
       [](Case& c) {
         i_lead_it(c);
         c.cluster().term.own_history = true;
         c.node().upstream.clear();
         c.node().streaming = false;
       },
       "follow",
       {"start-task rejoin upstream=10.9.9.9"}},
      {"the leader of a standby cluster with own commits waits while the external server is in "
       "recovery",
       [](Case& c) {
         i_lead_it(c);
         c.cluster().term.own_history = true;
         c.node().upstream.clear();
         c.node().streaming = false;
         ha::Upstream outside{.name = NodeName("10.9.9.9"),
                              .conn_url = c.config().standby_cluster->conninfo(),
                              .remote = true,
                              .slot = "site_b",
                              .own_history = true};
         c.facts.last_task =
             ha::FinishedTask{.id = ha::TaskId{3},
                              .task = {.kind = TaskKind::rejoin, .upstream = std::move(outside)},
                              .finished = t0 - 50ms};
         c.memory.last_callback_task = ha::TaskId{3};
       },
       "follow",
       {}},
      {"the leader of a standby cluster records that it has no own commits once it streams",
       [](Case& c) {
         i_lead_it(c);
         c.cluster().term.own_history = true;
       },
       "note-standby",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"the leader of a standby cluster removes `discard` once it streams",
       [](Case& c) {
         i_lead_it(c);
         standby(c, R"({"host":"10.9.9.9","discard":"1@0/384"})");
       },
       "standby-leader",
       {R"(write config={"standby_cluster":{"host":"10.9.9.9"},"failsafe_mode":true} fenced)"}},
      {"the leader of a standby cluster keeps `discard` while it has commits of its own",
       [](Case& c) {
         i_lead_it(c);
         standby(c, R"({"host":"10.9.9.9","discard":"1@0/384"})");
         c.cluster().term.own_history = true;
         c.node().upstream.clear();
         c.node().streaming = false;
       },
       "follow",
       {"start-task rejoin upstream=10.9.9.9"}},
      {"the leader reserves a timeline after standby_cluster was removed",
       [](Case& c) {
         i_lead_it(c);
         c.config() = DynamicConfig{};
       },
       "promote",
       {"acquire-lock rebind term=3 follows-outside", "sync-slots 2"}},
      {"the leader is promoted to the reserved timeline after standby_cluster was removed",
       [](Case& c) {
         i_lead_it(c);
         c.config() = DynamicConfig{};
         c.cluster().term.reserved = TimelineId{4};
       },
       "promote",
       {"start-task promote timeline-min=4", "sync-slots 2"}},
      {"the leader of a former standby cluster gets the rest of the external server's WAL first",
       [](Case& c) {
         i_lead_it(c);
         c.memory.outside = *c.config().standby_cluster;
         c.config() = DynamicConfig{};
         c.cluster().term.reserved = TimelineId{4};
       },
       "promote",
       {"start-task promote upstream=10.9.9.9 timeline-min=4", "sync-slots 2"}},
      {"before its promotion the leader of a standby cluster says that no standby is complete",
       [](Case& c) {
         i_lead_it(c);
         c.config() = DynamicConfig{};
         c.config().synchronous_mode = true;
         c.cluster().term.reserved = TimelineId{4};
       },
       "promote",
       {"acquire-lock rebind term=3 follows-outside "
        R"(sync={"leader":"n1","quorum":0,"sync_standby":null,)"
        R"("replayed":{"n1":1000}})",
        "sync-slots 2"}},
      {"the leader is promoted beyond all timelines in its history after standby_cluster was "
       "removed",
       [](Case& c) {
         i_lead_it(c);
         c.config() = DynamicConfig{};
         c.cluster().history->back().timeline = TimelineId{8};
         c.cluster().term.reserved = TimelineId{10};
       },
       "promote",
       {"start-task promote timeline-min=10", "sync-slots 2"}},
      {"a primary forgets that it went on beside an external server once no server is named",
       [](Case& c) {
         c.i_lead();
         c.cluster().term.beside = "10.9.9.9:5432";
       },
       "note-timeline",
       {"acquire-lock rebind term=3"}},
      {"a primary that led a standby cluster before records that it has its own timeline",
       [](Case& c) {
         c.i_lead();
         c.cluster().term.follows_outside = true;
       },
       "note-timeline",
       {"acquire-lock rebind term=3"}},
  });
}

// `standby_cluster` is set, but the primary goes on, for example because the external server lacks
// its commits.
TEST_CASE("decide: a new standby cluster is a copy of the external server") {
  const auto empty = [](Case& c) {
    c.nobody_leads();
    c.wiped();
    c.cluster().members.clear();
    c.facts.known_members.clear();
    c.node() = NodeView{};
    c.node().observed_at = t0 - 50ms;
    c.id.bootstrap_dcs.set("standby_cluster", json::Value::object().set("host", "10.9.9.9"));
    c.memory.last_callback_role.clear();
  };
  const auto claimed = [&](Case& c) {
    empty(c);
    c.cluster().initialize = "";
    c.cluster().initialize_session = SessionId("s1");
    c.memory.bootstrapped_here = true;
    c.memory.claim_session = SessionId("s1");
  };
  check({
      {"an empty node claims a new standby cluster before it copies the external server",
       empty,
       "claim-cluster",
       {"write initialize="}},
      {"the node that has claimed a standby cluster copies the external server",
       claimed,
       "bootstrap-standby",
       {"configure", "start-task clone upstream=10.9.9.9"}},
      {"an unfinished first copy of a standby cluster is repeated",
       [&](Case& c) {
         empty(c);
         c.node().data_dir = NodeView::DataDir::initialized;
         c.node().role = NodeView::Role::primary;
         c.node().system_id = SystemId("7000000000000000001");
         c.node().unfinished_first_copy = true;
       },
       "bootstrap-standby",
       {"configure", "start-task clone upstream=10.9.9.9"}},
      {"the creator of a standby cluster gives up its claim after a failed copy",
       [&](Case& c) {
         claimed(c);
         failed(c,
                {.kind = TaskKind::clone,
                 .upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true}});
       },
       "give-up-bootstrap",
       {"erase initialize"}},
      {"the creator of a standby cluster takes the lock once it has the copy",
       [&](Case& c) {
         const auto node = c.node();
         claimed(c);
         c.node() = node;
         c.node().observed_at = t0 - 50ms;
         c.node().slots.clear();
         c.memory.slots_planned = SlotPlan{};
         c.memory.last_callback_role = "replica";
       },
       "acquire-lock",
       {"acquire-lock term=0 follows-outside"}},
  });
}

// The external server was restored from a backup, and lacks commits of the standby cluster.
TEST_CASE("decide: a standby cluster keeps the commits that its external server has lost") {
  const auto kept = [](Case& c, Duration ago) {
    i_lead_it(c);
    c.node().upstream.clear();
    c.node().streaming = false;
    c.memory.own_history =
        ha::OwnHistory{.what = "lacks 3 transactions", .compared_at = t0 - ago, .outside = true};
    failed(c,
           {.kind = TaskKind::rejoin,
            .upstream = {.name = NodeName("10.9.9.9"),
                         .conn_url = c.config().standby_cluster->conninfo(),
                         .remote = true,
                         .slot = "site_b",
                         .own_history = true}});
    c.facts.last_task->failure = Error(errc::conflict, "lacks 3 transactions");
    c.facts.last_task->finished = t0 - ago;
  };
  check({
      {"the leader of a standby cluster records that it has commits of its own",
       [&](Case& c) { kept(c, 1s); },
       "note-standby",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"the leader of a standby cluster with own commits does not follow until an operator decides",
       [&](Case& c) {
         kept(c, 59s);
         c.cluster().term.own_history = true;
       },
       "follow",
       {}},
      {"the leader of a demoted site records a timeline that it has restored from an archive",
       [&](Case& c) {
         kept(c, 59s);
         c.cluster().term.own_history = true;
         c.cluster().term.timeline = TimelineId{1};
         c.cluster().term.lsn = Lsn{900};
         c.node().history = {HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{900}}};
       },
       "note-standby",
       {"acquire-lock rebind term=3 follows-outside"}},
      {"the leader of a standby cluster with own commits compares the histories every minute",
       [&](Case& c) {
         kept(c, 60s);
         c.cluster().term.own_history = true;
       },
       "follow",
       {"start-task rejoin upstream=10.9.9.9"}},
      {"a member that keeps commits from the external server can lead the standby cluster",
       [&](Case& c) {
         kept(c, 1s);
         c.nobody_leads();
         c.memory.last_callback_role = "replica";
         c.cluster().term.follows_outside = c.cluster().term.own_history = true;
         c.cluster().term.timeline = c.node().timeline;
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3 follows-outside"}},
  });
}

TEST_CASE("decide: a standby cluster's promotion leaves out what the external server begins next") {
  auto c = healthy();
  i_lead_it(c);
  c.config() = DynamicConfig{};
  c.node().timeline = TimelineId{2};
  c.cluster().term.reserved = TimelineId{3};
  std::uint32_t reserved = 0;
  for (const auto& effect : ha::decide(c.id, c.facts, c.memory).effects)
    if (const auto* lock = std::get_if<ha::AcquireLock>(&effect))
      reserved = to_int(lock->next.reserved);
  CHECK(reserved == 4);
}

TEST_CASE("decide: the only copy of a standby cluster is kept while it is rewound") {
  auto c = healthy();
  i_lead_it(c);
  c.node().streaming = false;
  c.memory.not_streaming_since = t0 - 10s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* rejoin = effect_of<ha::StartTask>(decision);
  REQUIRE(rejoin != nullptr);
  CHECK(rejoin->task.only_copy);
}

TEST_CASE("decide: a member of a standby cluster compares data from before a loss of the store") {
  const auto started_alone = [](Case& c, const char* origin) {
    standby(c);
    c.node().upstream.clear();
    c.node().streaming = false;
    c.cluster().losses = {{TimelineId{1}, Lsn{900}}};
    c.cluster().term.follows_outside = true;
    c.cluster().term.origin = "new";
    c.node().remembered.origin = c.memory.remembered.origin = origin;
  };
  check({
      {"a member with data from before the loss compares them before it connects",
       [&](Case& c) { started_alone(c, "old"); },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a member with data from after the loss connects at once",
       [&](Case& c) { started_alone(c, "new"); },
       "follow",
       {"start-task follow upstream=n2"}},
  });
}

TEST_CASE("decide: a replica does not race with a timeline that a demotion has discarded") {
  const auto refuses = [](std::uint32_t own, std::uint32_t followed, std::uint32_t highest) {
    auto c = healthy();
    c.nobody_leads();
    c.node().timeline = TimelineId{own};
    c.cluster().term.follows_outside = true;
    c.cluster().term.followed = TimelineId{followed};
    c.cluster().term.timeline = TimelineId{highest};
    c.cluster().history = {{HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{500}}}};
    return ha::decide(c.id, c.facts, c.memory).summary.find("has given up") != std::string::npos;
  };
  CHECK(refuses(3, 1, 3));        // this site was promoted for a test
  CHECK_FALSE(refuses(2, 1, 3));  // the other site has had a failover since
  CHECK(refuses(2, 3, 3));        // this site had a failover, and the other one was promoted
  CHECK_FALSE(refuses(3, 3, 3));
  CHECK_FALSE(refuses(1, 3, 3));  // this replica only lags
}

TEST_CASE("decide: a discarded timeline is recognised by the position at which it began") {
  const auto refuses = [](std::uint32_t followed, std::uint32_t highest, std::uint64_t began) {
    auto c = healthy();
    c.nobody_leads();
    c.node().timeline = TimelineId{3};
    c.node().history = {HistoryLine{.timeline = TimelineId{1}, .switch_lsn = Lsn{began}}};
    c.cluster().term.follows_outside = true;
    c.cluster().term.followed = TimelineId{followed};
    c.cluster().term.followed_began = Lsn{300};
    c.cluster().term.timeline = TimelineId{highest};
    return ha::decide(c.id, c.facts, c.memory).summary.find("has given up") != std::string::npos;
  };
  CHECK(refuses(3, 3, 200));  // the other site has reached the number of the test
  CHECK_FALSE(refuses(3, 3, 300));
  CHECK(refuses(2, 4, 200));        // the test included a failover
  CHECK_FALSE(refuses(2, 4, 400));  // the other site has had another failover
}

TEST_CASE("decide: a demoted site that has never streamed is promoted with the archive's WAL") {
  auto c = healthy();
  i_lead_it(c);
  c.memory.outside = *c.config().standby_cluster;
  c.config() = DynamicConfig{};
  c.cluster().term.reserved = TimelineId{4};
  c.cluster().term.own_history = true;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  ha::Task task;
  for (const auto& effect : decision.effects)
    if (const auto* start = std::get_if<ha::StartTask>(&effect)) task = start->task;
  CHECK(task.kind == TaskKind::promote);
  CHECK(task.upstream.remote);
  CHECK(task.upstream.conn_url.empty());
}
