// Lists the locks of this process. pg_locks would stop all other sessions for a moment, so this file
// reads only the process's own lists.
#include "module.h"

#include "access/transam.h"
#include "catalog/pg_class.h"
#include "storage/proc.h"
#include "utils/lsyscache.h"

bool holds_lock(const LOCKTAG* tag, LOCKMODE mode) {
#if PG_VERSION_NUM >= 170000
  return LockHeldByMe(tag, mode, false);
#else
  return LockHeldByMe(tag, mode);
#endif
}

// Returns the session's PROCLOCKs of this type in the shared lock table, if they have one of the modes.
List* held_locks(LockTagType type, LOCKMASK modes) {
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
      if (((bits & 7) << 1 & modes) != 0 && MyProc->fpRelId[slot] >= FirstNormalObjectId)
        found = lappend_oid(found, MyProc->fpRelId[slot]);
  LWLockRelease(&MyProc->fpInfoLock);
  return found;
}

// Another session can move a lock from the fast path into the shared table, so the fast path comes
// first.
List* locked_relations(LOCKMASK modes) {
  List* found = fast_path_relations(modes);
  List* shared = held_locks(LOCKTAG_RELATION, modes);
  ListCell* cell;
  foreach (cell, shared) {
    const Oid relation = ((PROCLOCK*)lfirst(cell))->tag.myLock->tag.locktag_field2;
    if (relation >= FirstNormalObjectId) found = lappend_oid(found, relation);
  }
  list_free(shared);
  return found;
}

List* locked_sequences(void) {
  List* found = locked_relations(LOCKBIT_ON(RowExclusiveLock));
  ListCell* cell;
  foreach (cell, found)
    if (get_rel_relkind(lfirst_oid(cell)) != RELKIND_SEQUENCE)
      found = foreach_delete_current(found, cell);
  return found;
}
