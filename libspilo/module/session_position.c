// The WAL that a session may have seen, and whether the next server has it.
#include "module.h"

#include "access/timeline.h"
#include "access/xlog.h"
#include "access/xlog_internal.h"
#if PG_VERSION_NUM >= 150000
#include "access/xlogrecovery.h"
#endif
#include "libpq/pqformat.h"
#include "session.h"

XLogRecPtr visible_position(TimeLineID* timeline, bool at_most) {
  XLogRecPtr position;
  if (RecoveryInProgress()) {
#if PG_VERSION_NUM >= 150000
    if (at_most) return GetCurrentReplayRecPtr(timeline);
#endif
    return GetXLogReplayRecPtr(timeline);
  }

#if PG_VERSION_NUM >= 150000
  *timeline = GetWALInsertionTimeLine();
#else
  *timeline = ThisTimeLineID;
#endif
  // On an empty page, this position lies behind the header, and a standby's position before it.
  position = GetXLogInsertRecPtr();
  if (at_most && position % XLOG_BLCKSZ <= SizeOfXLogLongPHD) position -= position % XLOG_BLCKSZ;
  return position;
}

void describe_position(StringInfo out, const XLogRecPtr* known) {
  TimeLineID timeline;
  const XLogRecPtr visible = visible_position(&timeline, true);
  pq_sendint32(out, PG_VERSION_NUM / 10000);
  pq_sendint32(out, timeline);
  pq_sendint64(out, known != NULL ? *known : visible);
}

bool has_replayed(StringInfo in) {
  const uint32 major = pq_getmsgint(in, 4);
  const TimeLineID timeline = pq_getmsgint(in, 4);
  const XLogRecPtr position = pq_getmsgint64(in);
  TimeLineID own_timeline;
  const XLogRecPtr own_position = visible_position(&own_timeline, false);
  ListCell* cell;

  // An upgrade keeps all commits. A rollback gives up those of the newer version.
  if (major != PG_VERSION_NUM / 10000) return major < PG_VERSION_NUM / 10000;
  if (timeline == own_timeline) return position <= own_position;
  foreach (cell, readTimeLineHistory(own_timeline)) {
    const TimeLineHistoryEntry* ancestor = lfirst(cell);
    if (ancestor->tli == timeline) return position <= ancestor->end;
  }
  return false;
}
