// A session's advisory locks.
#include "module.h"

#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "session.h"
#include "storage/lock.h"
#include "utils/builtins.h"

#define MOST_LOCKS 1000
#define OID_OF_PG_ADVISORY_LOCK 2880

// Only the session's private table has the count, and taking the lock again returns its entry.
static int64 times_held(const LOCKTAG* tag, LOCKMODE mode) {
  LOCALLOCK* entry;
  int64 count;
#if PG_VERSION_NUM >= 180000
  LockAcquireExtended(tag, mode, true, true, true, &entry, false);
#else
  LockAcquireExtended(tag, mode, true, true, true, &entry);
#endif
  count = entry->nLocks - 1;
  LockRelease(tag, mode, true);
  return count;
}

const char* describe_locks(StringInfo out) {
  static const LOCKMODE modes[] = {ShareLock, ExclusiveLock};
  List* locks = held_locks(LOCKTAG_ADVISORY, ANY_MODE);
  ListCell* cell;

  if (list_length(locks) > MOST_LOCKS) return "too_large";
  foreach (cell, locks) {
    const PROCLOCK* held = lfirst(cell);
    const LOCKTAG tag = held->tag.myLock->tag;
    for (size_t at = 0; at < lengthof(modes); at++) {
      if ((held->holdMask & LOCKBIT_ON(modes[at])) == 0) continue;
      pq_sendint32(out, tag.locktag_field2);
      pq_sendint32(out, tag.locktag_field3);
      pq_sendint16(out, tag.locktag_field4);
      pq_sendbyte(out, modes[at] == ShareLock);
      pq_sendint64(out, times_held(&tag, modes[at]));
    }
  }
  return NULL;
}

void restore_locks(StringInfo in) {
  if (!DatumGetBool(DirectFunctionCall2(has_function_privilege_id,
                                        ObjectIdGetDatum(OID_OF_PG_ADVISORY_LOCK),
                                        CStringGetTextDatum("EXECUTE"))))
    ereport(ERROR,
            errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
            errmsg("permission denied for function pg_advisory_lock"));

  this_connection.has_locked = true;
  while (in->cursor < in->len) {
    const uint32 high = pq_getmsgint(in, 4), low = pq_getmsgint(in, 4), form = pq_getmsgint(in, 2);
    const LOCKMODE mode = pq_getmsgbyte(in) != 0 ? ShareLock : ExclusiveLock;
    LOCKTAG tag;
    SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, high, low, form);
    for (int64 count = pq_getmsgint64(in); count > 0; count--) {
      CHECK_FOR_INTERRUPTS();
      if (LockAcquire(&tag, mode, true, true) == LOCKACQUIRE_NOT_AVAIL)
        ereport(ERROR,
                errcode(ERRCODE_LOCK_NOT_AVAILABLE),
                errmsg("another session has taken an advisory lock of the moved session"));
    }
  }
}
