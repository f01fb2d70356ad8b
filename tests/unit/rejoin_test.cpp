#include "spilo/pg/rejoin.hpp"

#include <doctest/doctest.h>

#include <functional>

using namespace spilo;
using namespace spilo::pg;

namespace {

// A former primary on timeline 1, shut down in order: its last WAL record begins at 0x1000 and ends
// at 0x1078. The upstream is on timeline 2, which began at 0x1078.
RejoinFacts healthy() {
  RejoinFacts facts;
  facts.local.system_id = SystemId("7000000000000000001");
  facts.local.state = "shut down";
  facts.local.checkpoint = Lsn{0x1000};
  facts.local.timeline = TimelineId{1};
  facts.upstream_system_id = facts.local.system_id;
  facts.upstream_timeline = TimelineId{2};
  facts.upstream_flush = Lsn{0x9000};
  facts.upstream_history = {{TimelineId{1}, Lsn{0x1078}}};
  facts.rewind_possible = true;
  return facts;
}

struct RejoinRow {
  const char* name;
  std::function<void(RejoinFacts&)> change;
  RejoinStep step;
};

void as_standby(RejoinFacts& facts, std::uint64_t end, std::uint32_t timeline = 1) {
  facts.local.state = "in archive recovery";
  facts.local.min_recovery_point = Lsn{end};
  facts.local.min_recovery_timeline = TimelineId{timeline};
}
void as_crashed(RejoinFacts& facts) {
  facts.local.state = "in production";
}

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
    {"an external server after a failover that has lost little",
     [](RejoinFacts& f) {
       as_standby(f, 0x2000);
       f.removable = 0x1000;
     },
     RejoinStep::recover_first},
    {"an external server that went back to a snapshot from before its last failover",
     [](RejoinFacts& f) {
       as_standby(f, 0x9050, 2);
       f.local_history = {{TimelineId{1}, Lsn{0x9000}}};
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.upstream_flush = Lsn{0x2000};
       f.removable = 0x1000;
     },
     RejoinStep::keep},
    {"an external server that went back to a snapshot and has written past our WAL since",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000);
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.removable = 0x10000;
       f.copy_allowed = false;
       f.begun_twice = true;
     },
     RejoinStep::keep},
    {"an external server that went back to a snapshot of its disk",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000);
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.upstream_flush = Lsn{0x2000};
       f.removable = 0x10000;
     },
     RejoinStep::keep},
    {"a timeline that the upstream lacks, and the store has lost everything since",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 2);
       f.upstream_timeline = TimelineId{20};
       f.local_history = {{TimelineId{1}, Lsn{0x1000}}};
       f.losses = {{TimelineId{1}, Lsn{0x1078}}};
     },
     RejoinStep::keep},
    {"the same, and its leader has lost the store twice",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 2);
       f.upstream_timeline = TimelineId{40};
       f.upstream_history = {{TimelineId{1}, Lsn{0x1078}}, {TimelineId{20}, Lsn{0x8000}}};
       f.local_history = {{TimelineId{1}, Lsn{0x1000}}};
       f.losses = {{TimelineId{20}, Lsn{0x8000}}};
     },
     RejoinStep::keep},
    {"a timeline whose number a cluster from a backup has used again",
     [](RejoinFacts& f) {
       as_standby(f, 0x3000, 2);
       f.local_history = {{TimelineId{1}, Lsn{0x2000}}};
       f.losses = {{TimelineId{1}, Lsn{0x1078}}};
     },
     RejoinStep::keep},
    {"a timeline that a cluster from a cold backup has begun at the same position",
     [](RejoinFacts& f) {
       as_standby(f, 0xA000, 2);
       f.local_history = f.upstream_history;
       f.losses = {{TimelineId{1}, Lsn{0x1078}}};
       f.from_before_loss = true;
     },
     RejoinStep::keep},
    {"the same, after the upstream has passed the end of our WAL",
     [](RejoinFacts& f) {
       as_standby(f, 0x2000, 2);
       f.local_history = f.upstream_history;
       f.losses = {{TimelineId{1}, Lsn{0x1078}}};
       f.from_before_loss = f.was_member = true;
     },
     RejoinStep::keep},
    {"a new member of an adopted cluster follows, although its WAL can't be compared",
     [](RejoinFacts& f) {
       as_standby(f, 0x1000);
       f.losses = {{TimelineId{1}, Lsn{0x800}}};
       f.from_before_loss = true;
     },
     RejoinStep::follow},
    {"a backup has continued our timeline, and has passed the end of our WAL",
     [](RejoinFacts& f) {
       as_standby(f, 0x1000);
       f.losses = {{TimelineId{1}, Lsn{0x800}}};
       f.from_before_loss = f.was_member = true;
     },
     RejoinStep::keep},
    {"a backup has continued a timeline that this member has left after the time of the backup",
     [](RejoinFacts& f) {
       as_standby(f, 0x2000, 2);
       f.local.state = "shut down in recovery";
       f.local_history = f.upstream_history;
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.losses = {{TimelineId{1}, Lsn{0x800}}};
       f.from_before_loss = f.was_member = true;
     },
     RejoinStep::keep},
    {"a member of such a cluster whose WAL is gone",
     [](RejoinFacts& f) {
       as_standby(f, 0x2000, 2);
       f.local_history = f.upstream_history;
       f.losses = {{TimelineId{1}, Lsn{0x1078}}};
       f.wal_gone = true;
     },
     RejoinStep::full_copy},
    {"more log of the timeline on which the store was lost",
     [](RejoinFacts& f) {
       as_standby(f, 0x1080);
       f.losses = {{TimelineId{1}, Lsn{0x1078}}};
     },
     RejoinStep::keep},
    {"an old primary that had a successor before the loss",
     [](RejoinFacts& f) {
       f.upstream_history = {{TimelineId{1}, Lsn{0x800}}, {TimelineId{2}, Lsn{0x4000}}};
       f.upstream_timeline = TimelineId{20};
       f.losses = {{TimelineId{2}, Lsn{0x4000}}};
     },
     RejoinStep::rewind},
    {"a primary of the time after the loss",
     [](RejoinFacts& f) {
       f.upstream_history = {{TimelineId{1}, Lsn{0x800}}};
       f.losses = {{TimelineId{1}, Lsn{0x700}}};
     },
     RejoinStep::rewind},
    {"more log than the upstream has of the same timeline, and the store was lost on it",
     [](RejoinFacts& f) {
       f.upstream_timeline = TimelineId{1};
       f.upstream_history.clear();
       f.upstream_flush = Lsn{0x900};
       f.losses = {{TimelineId{1}, Lsn{0x700}}};
     },
     RejoinStep::keep},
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
  for (const auto& row : rows) {
    CAPTURE(row.name);
    auto facts = healthy();
    row.change(facts);
    const auto decision = decide_rejoin(facts);
    CAPTURE(decision.why);
    CHECK(to_text(decision.step) == to_text(row.step));
    CHECK_FALSE(decision.why.empty());
  }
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

TEST_CASE("the position up to which two logs of the same timelines must be equal") {
  auto facts = healthy();
  CHECK_FALSE(common_log(facts));  // timeline 1 did not begin with a promotion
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
