// What a session's own locks show: its advisory locks, and the tables that a transaction has used.
// pg_locks would stop all other sessions for a moment, so this file reads only the session's lists.
#include "module.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_class.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "session.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

#define ANY_MODE (~0)
#define MOST_LOCKS 1000
#define OID_OF_PG_ADVISORY_LOCK 2880

// Returns the session's PROCLOCKs of this type in the shared lock table, if they have one of the modes.
static List* held_locks(LockTagType type, LOCKMASK modes) {
  List* found = NIL;
  for (int partition = 0; partition < NUM_LOCK_PARTITIONS; partition++) {
    // Before version 16 the list is a SHM_QUEUE, which has the same two pointers.
    const dlist_node* head = (dlist_node*)&MyProc->myProcLocks[partition];
    if (head->next == head || head->next == NULL) continue;
    LWLockAcquire(LockHashPartitionLockByIndex(partition), LW_SHARED);
    for (const dlist_node* link = head->next; link != head; link = link->next) {
      PROCLOCK* held = (PROCLOCK*)((char*)link - offsetof(PROCLOCK, procLink));
      if ((held->holdMask & modes) != 0 && held->tag.myLock->tag.locktag_type == type)
        found = lappend(found, held);
    }
    LWLockRelease(LockHashPartitionLockByIndex(partition));
  }
  return found;
}

static List* fast_path_relations(LOCKMASK modes) {
#if PG_VERSION_NUM >= 180000
  const uint64* groups = MyProc->fpLockBits;
  const int count = FastPathLockGroupsPerBackend;
#else
  const uint64* groups = &MyProc->fpLockBits;
  const int count = 1;
#endif
  List* found = NIL;
  LWLockAcquire(&MyProc->fpInfoLock, LW_SHARED);
  // A group has 16 slots, with a bit for each of the first three modes.
  for (int group = 0; group < count; group++)
    for (uint64 bits = groups[group], slot = group * 16; bits != 0; bits >>= 3, slot++)
      if (((bits & 7) << 1 & modes) != 0) found = lappend_oid(found, MyProc->fpRelId[slot]);
  LWLockRelease(&MyProc->fpInfoLock);
  return found;
}

static bool is_unlogged(Form_pg_class relation) {
  return relation->relpersistence == RELPERSISTENCE_UNLOGGED;
}

static bool is_foreign(Form_pg_class relation) {
  return relation->relkind == RELKIND_FOREIGN_TABLE;
}

static bool passes(Oid relation, bool (*test)(Form_pg_class)) {
  if (relation < FirstNormalObjectId) return false;
  HeapTuple row = SearchSysCache1(RELOID, ObjectIdGetDatum(relation));
  if (!HeapTupleIsValid(row)) return false;
  const bool result = test((Form_pg_class)GETSTRUCT(row));
  ReleaseSysCache(row);
  return result;
}

// Locks show each way to a table, such as COPY, a trigger or a partition. Another session can move a
// lock from the fast path into the shared table, so the fast path comes first.
static bool has_locked(bool (*test)(Form_pg_class), LOCKMASK modes) {
  List* fast = fast_path_relations(modes);
  List* shared = held_locks(LOCKTAG_RELATION, modes);
  ListCell* cell;
  bool found = false;
  foreach (cell, fast) found = found || passes(lfirst_oid(cell), test);
  foreach (cell, shared)
    found = found || passes(((PROCLOCK*)lfirst(cell))->tag.myLock->tag.locktag_field2, test);
  list_free(fast);
  list_free(shared);
  return found;
}

bool uses_unlogged_table(void) {
  return has_locked(is_unlogged, ANY_MODE);
}

bool writes_foreign_table(void) {
  return has_locked(is_foreign, LOCKBIT_ON(RowExclusiveLock) | LOCKBIT_ON(AccessExclusiveLock));
}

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

  LockReleaseSession(USER_LOCKMETHOD);  // a login trigger may have taken some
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
