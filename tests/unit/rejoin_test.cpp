// Tests whether a node follows its upstream, or needs pg_rewind or a copy first.
#include "rejoin_rows.hpp"

using namespace spilo;
using namespace spilo::rejoin_rows;

namespace {

const std::vector<RejoinRow> rows = {
    {"a clean former primary whose last record the new one had",
     [](RejoinFacts&) {},
     RejoinStep::follow},
    {"a replica whose upstream does not answer is started, and compared later",
     [](RejoinFacts& f) {
       as_standby(f, 0x2000);
       f.upstream_system_id = SystemId();
       f.upstream_timeline = TimelineId{};
       f.upstream_history.clear();
       f.upstream_problem = "no answer";
     },
     RejoinStep::follow},
    {"the new primary lacks the shutdown checkpoint",
     [](RejoinFacts& f) { f.upstream_history[0].end = Lsn{0x1000}; },
     RejoinStep::rewind},
    {"no leader has recorded the upstream's timeline",
     [](RejoinFacts& f) {
       f.upstream_history[0].end = Lsn{0x800};
       f.granted_timeline = TimelineId{1};
     },
     RejoinStep::refuse},
    {"a leader has recorded the upstream's timeline",
     [](RejoinFacts& f) {
       f.upstream_history[0].end = Lsn{0x800};
       f.granted_timeline = TimelineId{2};
     },
     RejoinStep::rewind},
    {"the new primary left earlier",
     [](RejoinFacts& f) { f.upstream_history[0].end = Lsn{0x800}; },
     RejoinStep::rewind},
    {"the new timeline began behind our end: not our successor",
     [](RejoinFacts& f) { f.upstream_history[0].end = Lsn{0x2000}; },
     RejoinStep::full_copy},
    {"the upstream's last common timeline is another one of that number",
     [](RejoinFacts& f) {
       f.upstream_history[0].end = Lsn{0x800};
       f.begun_twice = true;
     },
     RejoinStep::full_copy},
    {"a primary that crashed before the first checkpoint on its new timeline",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.local.min_recovery_timeline = TimelineId{2};
       f.local_history = f.upstream_history;
       f.local_wal_end = f.upstream_history[0].end;
       f.upstream_timeline = TimelineId{3};
     },
     RejoinStep::recover_first},
    {"without pg_rewind everything is copied",
     [](RejoinFacts& f) {
       f.upstream_history[0].end = Lsn{0x800};
       f.rewind_possible = false;
     },
     RejoinStep::full_copy},
    {"without pg_rewind and without leave to copy",
     [](RejoinFacts& f) {
       f.upstream_history[0].end = Lsn{0x800};
       f.rewind_possible = false;
       f.copy_allowed = false;
     },
     RejoinStep::refuse},
    {"an older copy of the upstream, on the same timeline",
     [](RejoinFacts& f) {
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.has_our_checkpoint = true;
     },
     RejoinStep::follow},
    {"a replica that was opened for writes once",
     [](RejoinFacts& f) {
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
     },
     RejoinStep::full_copy},
    {"the same, and it crashed then",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
     },
     RejoinStep::full_copy},
    {"the same, and the upstream has been promoted since",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.local_wal_end = Lsn{0x1078};
       f.upstream_history[0].end = Lsn{0x2000};
     },
     RejoinStep::full_copy},
    {"a base backup looks like a primary until it is started",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.is_backup = true;
     },
     RejoinStep::follow},
    {"a backup without WAL from before a failover follows the new timeline",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.upstream_history[0].end = Lsn{0x2000};
       f.is_backup = f.lacks_wal = true;
     },
     RejoinStep::follow},
    {"a backup without WAL from a history that the upstream lacks can't be rewound",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.upstream_history[0].end = Lsn{0x800};
       f.is_backup = f.lacks_wal = true;
     },
     RejoinStep::full_copy},
    {"a backup that is not consistent yet can't be rewound",
     [](RejoinFacts& f) {
       as_standby(f, 0x2000);
       f.local.state = "shut down in recovery";
       f.local.backup_start = Lsn{0x800};
     },
     RejoinStep::full_copy},
    {"a replica that receives, and can't replay it",
     [](RejoinFacts& f) {
       as_standby(f, 0x900);
       f.cannot_replay = true;
     },
     RejoinStep::full_copy},
    {"same timeline, but the upstream has lost WAL that we have",
     [](RejoinFacts& f) {
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.upstream_flush = Lsn{0x900};
     },
     RejoinStep::full_copy},
    {"same timeline, and a cascading upstream that is behind for a moment",
     [](RejoinFacts& f) {
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.upstream_flush = Lsn{0x900};
       f.upstream_in_recovery = true;
     },
     RejoinStep::follow},
    {"a replica is copied if its standby leader and the external server lack the end of its WAL",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000);
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.upstream_flush = Lsn{0x900};
       f.upstream_in_recovery = f.standby_cluster = f.external_lacks_end = true;
     },
     RejoinStep::full_copy},
    {"a standby keeps its data if the upstream is a standby on an older timeline",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 2);
       f.local.timeline = TimelineId{2};
       f.local_history = f.upstream_history;
       f.upstream_history.clear();
       f.upstream_timeline = TimelineId{1};
       f.upstream_in_recovery = true;
     },
     RejoinStep::follow},
    {"the leader of a standby cluster is followed even to an older timeline",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 2);
       f.local.timeline = TimelineId{2};
       f.local_history = f.upstream_history;
       f.upstream_history.clear();
       f.upstream_timeline = TimelineId{1};
       f.upstream_in_recovery = f.standby_cluster = true;
     },
     RejoinStep::recover_first},
    {"a standby keeps its data if the leader of its standby cluster has not reached its timeline",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 2);
       f.local.timeline = TimelineId{2};
       f.local_history = f.upstream_history;
       f.upstream_history.clear();
       f.upstream_timeline = TimelineId{1};
       f.upstream_flush = Lsn{0x900};
       f.upstream_in_recovery = f.standby_cluster = true;
     },
     RejoinStep::follow},
    {"a standby leader that ends where our timeline begins only lags, even after a loss of the "
     "store",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 2);
       f.local.timeline = TimelineId{2};
       f.local_history = f.upstream_history;
       f.upstream_history.clear();
       f.upstream_timeline = TimelineId{1};
       f.upstream_flush = f.local_history.back().end;
       f.upstream_in_recovery = f.standby_cluster = true;
       f.losses = {{TimelineId{1}, Lsn{0x800}}};
     },
     RejoinStep::follow},
    {"a standby without a checkpoint on a timeline that the upstream lacks is copied",
     [](RejoinFacts& f) {
       as_standby(f, 0x1050, 2);
       f.local.checkpoint = Lsn{0x800};
       f.local_history = {{TimelineId{1}, Lsn{0x1000}}};
       f.upstream_timeline = TimelineId{3};
       f.local.state = "shut down in recovery";
       f.rewind_needs_checkpoint = true;
     },
     RejoinStep::full_copy},
    {"the same standby is recovered first after a crash",
     [](RejoinFacts& f) {
       as_standby(f, 0x1050, 2);
       f.local.checkpoint = Lsn{0x800};
       f.local_history = {{TimelineId{1}, Lsn{0x1000}}};
       f.upstream_timeline = TimelineId{3};
       f.rewind_needs_checkpoint = true;
     },
     RejoinStep::recover_first},
    {"the same standby is copied from an external server that lacks little",
     [](RejoinFacts& f) {
       as_standby(f, 0x1050, 2);
       f.local.checkpoint = Lsn{0x800};
       f.local_history = {{TimelineId{1}, Lsn{0x1000}}};
       f.upstream_timeline = TimelineId{3};
       f.local.state = "shut down in recovery";
       f.rewind_needs_checkpoint = true;
       f.copy_allowed = false;
       f.copy_configured = true;
       f.removable = 0x1000;
     },
     RejoinStep::full_copy},
    {"the same standby is copied in all versions if its timeline has no WAL",
     [](RejoinFacts& f) {
       as_standby(f, 0x1000, 2);
       f.local.checkpoint = Lsn{0x800};
       f.local_history = {{TimelineId{1}, Lsn{0x1000}}};
       f.upstream_timeline = TimelineId{3};
       f.local.state = "shut down in recovery";
     },
     RejoinStep::full_copy},
    {"the same standby is rewound from PostgreSQL 16 on",
     [](RejoinFacts& f) {
       as_standby(f, 0x1050, 2);
       f.local.checkpoint = Lsn{0x800};
       f.local_history = {{TimelineId{1}, Lsn{0x1000}}};
       f.upstream_timeline = TimelineId{3};
       f.local.state = "shut down in recovery";
     },
     RejoinStep::rewind},
    {"a standby before the switch",
     [](RejoinFacts& f) { as_standby(f, 0x1078); },
     RejoinStep::follow},
    {"a standby behind the switch",
     [](RejoinFacts& f) {
       as_standby(f, 0x1080);
       f.local.state = "shut down in recovery";
     },
     RejoinStep::rewind},
    {"and one that has crashed there",
     [](RejoinFacts& f) { as_standby(f, 0x1080); },
     RejoinStep::recover_first},
    {"a standby that was shut down",
     [](RejoinFacts& f) {
       as_standby(f, 0x900);
       f.local.state = "shut down in recovery";
     },
     RejoinStep::follow},
    {"a standby without a minimum recovery point counts from its checkpoint",
     [](RejoinFacts& f) { as_standby(f, 0); },
     RejoinStep::follow},
    {"a crashed primary with an unknown end",
     [](RejoinFacts& f) { as_crashed(f); },
     RejoinStep::recover_first},
    {"a crashed primary that lost nothing",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.local_wal_end = Lsn{0x1078};
     },
     RejoinStep::follow},
    {"a crashed primary with WAL that nobody else has",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.local_wal_end = Lsn{0x1080};
     },
     RejoinStep::recover_first},
    {"the same without pg_rewind",
     [](RejoinFacts& f) {
       as_crashed(f);
       f.local_wal_end = Lsn{0x1080};
       f.rewind_possible = false;
     },
     RejoinStep::full_copy},
    {"both promoted to timeline 2, at different places",
     [](RejoinFacts& f) {
       f.local.timeline = TimelineId{2};
       f.local_history = {{TimelineId{1}, Lsn{0x700}}};
     },
     RejoinStep::full_copy},
    {"both were promoted to timeline 2, and the upstream has been promoted again",
     [](RejoinFacts& f) {
       f.local.timeline = TimelineId{2};
       f.local_history = {{TimelineId{1}, Lsn{0x700}}};
       f.upstream_timeline = TimelineId{3};
       f.upstream_history.push_back({TimelineId{2}, Lsn{0x4000}});
     },
     RejoinStep::rewind},
    {"we are on a later timeline than the upstream",
     [](RejoinFacts& f) {
       f.local.timeline = TimelineId{3};
       f.local_history = {{TimelineId{1}, Lsn{0x1078}}, {TimelineId{2}, Lsn{0xF00}}};
     },
     RejoinStep::rewind},
    {"two timelines behind, all in common",
     [](RejoinFacts& f) {
       f.upstream_timeline = TimelineId{3};
       f.upstream_history = {{TimelineId{1}, Lsn{0x1078}}, {TimelineId{2}, Lsn{0x4000}}};
     },
     RejoinStep::follow},
    {"a standby on timeline 2 without its history file",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 2);
       f.local.timeline = TimelineId{2};
     },
     RejoinStep::follow},
    {"the upstream was restored without the files of its first timelines",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 3);
       f.local.timeline = TimelineId{3};
       f.local_history = {{TimelineId{1}, Lsn{0x1078}}, {TimelineId{2}, Lsn{0x2000}}};
       f.upstream_timeline = TimelineId{4};
       f.upstream_history = {{TimelineId{3}, Lsn{0x3000}}};
     },
     RejoinStep::follow},
    {"the same, and it left before our end",
     [](RejoinFacts& f) {
       as_standby(f, 0x3008, 3);
       f.local.timeline = TimelineId{3};
       f.local_history = {{TimelineId{1}, Lsn{0x1078}}, {TimelineId{2}, Lsn{0x2000}}};
       f.upstream_timeline = TimelineId{4};
       f.upstream_history = {{TimelineId{3}, Lsn{0x3000}}};
     },
     RejoinStep::recover_first},
    {"it was we who were restored",
     [](RejoinFacts& f) {
       as_standby(f, 0x2800, 3);
       f.local.timeline = TimelineId{3};
       f.local_history = {{TimelineId{2}, Lsn{0x2000}}};
       f.upstream_timeline = TimelineId{4};
       f.upstream_history = {{TimelineId{1}, Lsn{0x1078}},
                             {TimelineId{2}, Lsn{0x2000}},
                             {TimelineId{3}, Lsn{0x3000}}};
     },
     RejoinStep::follow},
    {"a timeline of the same number that began elsewhere",
     [](RejoinFacts& f) {
       as_standby(f, 0x2800, 3);
       f.local.timeline = TimelineId{3};
       f.local_history = {{TimelineId{2}, Lsn{0x1F00}}};
       f.upstream_timeline = TimelineId{3};
       f.upstream_history = {{TimelineId{1}, Lsn{0x1078}}, {TimelineId{2}, Lsn{0x2000}}};
     },
     RejoinStep::full_copy},
    {"an upstream whose history file is empty, on our timeline",
     [](RejoinFacts& f) {
       as_standby(f, 0x2800, 2);
       f.local.timeline = TimelineId{2};
       f.local_history = {{TimelineId{1}, Lsn{0x1078}}};
       f.upstream_history.clear();
     },
     RejoinStep::follow},
    {"no common timeline",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 5);
       f.local.timeline = TimelineId{5};
     },
     RejoinStep::rewind},
    {"an external server that was restored from a backup",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000);
       f.removable = 0x1000;
     },
     RejoinStep::keep},
    {"a standby that is down replays its WAL before it is compared with an external server",
     [](RejoinFacts& f) {
       as_standby(f, 0x2000);
       f.removable = 0x1000;
       f.end_unknown = true;
     },
     RejoinStep::replay_first},
    {"a standby that is down, and whose control file shows no WAL that an external server lacks",
     [](RejoinFacts& f) {
       as_standby(f, 0x1078);
       f.removable = 0x1000;
       f.end_unknown = true;
     },
     RejoinStep::follow},
    {"the same, and its WAL goes on where the external server left",
     [](RejoinFacts& f) {
       as_standby(f, 0x1078);
       f.removable = 0x1000;
       f.end_unknown = f.surplus = true;
     },
     RejoinStep::replay_first},
    {"a standby whose WAL goes on where the new primary left, but not its control file",
     [](RejoinFacts& f) {
       as_standby(f, 0x900);
       f.local.state = "shut down in recovery";
       f.end_unknown = f.surplus = true;
     },
     RejoinStep::trim},
    {"the same after a crash with a gap in its WAL",
     [](RejoinFacts& f) {
       as_standby(f, 0x900);
       f.end_unknown = f.surplus = f.lacks_wal = true;
     },
     RejoinStep::full_copy},
    {"the same after a crash",
     [](RejoinFacts& f) {
       as_standby(f, 0x900);
       f.end_unknown = f.surplus = true;
     },
     RejoinStep::replay_first},
    {"the same, and the upstream has removed WAL that this node needs next",
     [](RejoinFacts& f) {
       as_standby(f, 0x900);
       f.surplus = f.wal_gone = true;
     },
     RejoinStep::full_copy},
    {"the same, and the store was lost on this timeline",
     [](RejoinFacts& f) {
       as_standby(f, 0x900);
       f.end_unknown = f.surplus = true;
       f.losses = {{TimelineId{1}, Lsn{0x1078}}};
     },
     RejoinStep::replay_first},
    {"a former leader whose WAL goes on, and that has no checkpoint on its own timeline",
     [](RejoinFacts& f) {
       as_standby(f, 0x2000, 2);
       f.local_history = f.upstream_history;
       f.upstream_history.push_back({TimelineId{2}, Lsn{0x3000}});
       f.upstream_timeline = TimelineId{3};
       f.end_unknown = f.surplus = true;
     },
     RejoinStep::replay_first},
    {"a former leader without a checkpoint on a timeline that the upstream lacks",
     [](RejoinFacts& f) {
       as_standby(f, 0x2010, 2);
       f.local_history = {{TimelineId{1}, Lsn{0x2000}}};
       f.upstream_timeline = TimelineId{3};
       f.end_unknown = true;
     },
     RejoinStep::replay_first},
    {"the same former leader is copied if its WAL has a gap",
     [](RejoinFacts& f) {
       as_standby(f, 0x2010, 2);
       f.local_history = {{TimelineId{1}, Lsn{0x2000}}};
       f.upstream_timeline = TimelineId{3};
       f.end_unknown = f.lacks_wal = true;
     },
     RejoinStep::full_copy},
    {"a standby that starts from a checkpoint which the new primary lacks",
     [](RejoinFacts& f) {
       as_standby(f, 0x1000);
       f.upstream_history[0].end = Lsn{0x1000};
       f.surplus = true;
     },
     RejoinStep::recover_first},
    {"another cluster",
     [](RejoinFacts& f) { f.upstream_system_id = SystemId("7000000000000000002"); },
     RejoinStep::refuse},
    {"an operator wants a copy, whatever is there",
     [](RejoinFacts& f) {
       f.upstream_system_id = SystemId("7000000000000000002");
       f.full_copy_wanted = true;
     },
     RejoinStep::full_copy},
    {"an interrupted pg_rewind",
     [](RejoinFacts& f) { f.unfinished_rewind = true; },
     RejoinStep::full_copy},
    {"an interrupted pg_rewind of another cluster's directory",
     [](RejoinFacts& f) {
       f.unfinished_rewind = true;
       f.upstream_system_id = SystemId("7000000000000000002");
     },
     RejoinStep::refuse},
};

}  // namespace

TEST_CASE("rejoin: follow, rewind or copy") {
  check_steps(rows);
}

TEST_CASE("rejoin: the part of our WAL that the archive must not get") {
  auto facts = healthy();
  CHECK_FALSE(decide_rejoin(facts).parted);
  facts.upstream_history[0].end = Lsn{0x800};
  auto parted = decide_rejoin(facts).parted;
  REQUIRE(parted);
  CHECK(parted->timeline == TimelineId{1});
  CHECK(parted->at == Lsn{0x800});
  // The end of our WAL is not known yet.
  as_crashed(facts);
  parted = decide_rejoin(facts).parted;
  REQUIRE(parted);
  CHECK(parted->at == Lsn{0x800});
  // Our whole timeline has only its number in common with the upstream's.
  facts.begun_twice = true;
  parted = decide_rejoin(facts).parted;
  REQUIRE(parted);
  CHECK(parted->timeline == TimelineId{1});
  CHECK(parted->at == Lsn{});
}

TEST_CASE("a copy for missing WAL knows which of our own WAL the archive may get") {
  auto facts = healthy();
  as_standby(facts, 0x1078);
  facts.wal_gone = true;
  const auto decision = decide_rejoin(facts);
  CHECK(decision.step == RejoinStep::full_copy);
  REQUIRE(decision.parted);
  CHECK(decision.parted->at == Lsn{0x1078});
}

TEST_CASE("timeline 1 is compared with an external server that is a primary on it") {
  auto facts = healthy();
  as_standby(facts, 0x3000);
  facts.upstream_timeline = TimelineId{1};
  facts.upstream_history.clear();
  CHECK_FALSE(common_log(facts));
  facts.removable = 0x1000;
  REQUIRE(common_log(facts));
  CHECK(common_log(facts)->at == Lsn{0x3000});
}

TEST_CASE("timeline 1 is compared with an external server that has left it after our end") {
  auto facts = healthy();
  as_standby(facts, 0x3000);
  facts.upstream_timeline = TimelineId{2};
  facts.upstream_history = {{TimelineId{1}, Lsn{0x4000}}};
  CHECK_FALSE(common_log(facts));
  facts.removable = 0x1000;
  REQUIRE(common_log(facts));
  CHECK(common_log(facts)->at == Lsn{0x3000});
}

TEST_CASE(
    "timeline 1 of a former primary is compared, even if the upstream has left it at our end") {
  auto facts = healthy();
  REQUIRE(common_log(facts));
  CHECK(common_log(facts)->at == Lsn{0x1078});
  facts.begun_twice = true;
  CHECK(decide_rejoin(facts).step == RejoinStep::full_copy);
}

TEST_CASE("the position up to which two logs of the same timelines must be equal") {
  auto facts = healthy();
  facts.local.timeline = TimelineId{2};
  facts.local_history = {{TimelineId{1}, Lsn{0x800}}};
  facts.upstream_history = facts.local_history;
  REQUIRE(common_log(facts));
  CHECK(common_log(facts)->timeline == TimelineId{2});
  CHECK(common_log(facts)->at == Lsn{0x1078});  // the end of our log
  facts.upstream_flush = Lsn{0x900};
  CHECK(common_log(facts)->at == Lsn{0x900});
  // After pg_rewind or a copy, the WAL is incomplete until the server has received the missing
  // part.
  facts.is_backup = true;
  CHECK_FALSE(common_log(facts));
  facts.is_backup = false;
  facts.local.backup_start = Lsn{0x100};
  CHECK_FALSE(common_log(facts));
}
