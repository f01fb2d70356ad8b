// Tests how a node joins an upstream that was restored, or that leads after a loss of the store.
#include "rejoin_rows.hpp"

using namespace spilo;
using namespace spilo::rejoin_rows;

TEST_CASE("rejoin: an upstream that may lack our data") {
  check_steps({
      {"an external server after a failover that has lost little",
       [](RejoinFacts& f) {
         as_standby(f, 0x2000);
         f.removable = 0x1000;
       },
       RejoinStep::recover_first},
      {"an external standby that has missed the last failover of its site",
       [](RejoinFacts& f) {
         as_standby(f, 0x3000, 2);
         f.local.timeline = TimelineId{2};
         f.local_history = f.upstream_history;
         f.upstream_history.clear();
         f.upstream_timeline = TimelineId{1};
         f.upstream_flush = Lsn{0x4000};
         f.upstream_in_recovery = f.standby_cluster = true;
         f.removable = 0x10000;
       },
       RejoinStep::follow},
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
      {"more WAL on a timeline that began where a restored store granted the lock",
       [](RejoinFacts& f) {
         f.local.timeline = TimelineId{2};
         f.local_history = f.upstream_history;
         as_standby(f, 0x9000, 2);
         f.upstream_flush = Lsn{0x2000};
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
      {"a copy without notes may be newer than a backup on which pg_resetwal has run",
       [](RejoinFacts& f) {
         as_standby(f, 0x1000);
         f.losses = {{TimelineId{1}, Lsn{}}};
         f.from_before_loss = true;
       },
       RejoinStep::keep},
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
  });
}
