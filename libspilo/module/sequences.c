// Keeps a failover from handing out a finished transaction's sequence value again.
//
// One WAL record of a sequence covers its next 32 values. A transaction that takes one of them writes
// nothing, so PostgreSQL lets it finish while that record is still on its way to the standbys.
#include "module.h"

#include "access/relation.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "utils/rel.h"

#define OID_OF_NEXTVAL 1574

static bool calls_nextval;
static XLogRecPtr shown_until;  // this WAL covers the values that the transaction has selected
static XLogRecPtr rolled_back_until;

static bool serves_client(void) {
  return MyBackendType == B_BACKEND && !is_internal() && !RecoveryInProgress();
}

static XLogRecPtr last_record_of(Oid oid) {
  Relation sequence = relation_open(oid, NoLock);
  XLogRecPtr end = InvalidXLogRecPtr;
  if (sequence->rd_rel->relpersistence == RELPERSISTENCE_PERMANENT) {
    const Buffer page = ReadBuffer(sequence, 0);
    LockBuffer(page, BUFFER_LOCK_SHARE);
    end = PageGetLSN(BufferGetPage(page));
    UnlockReleaseBuffer(page);
  }
  relation_close(sequence, NoLock);
  return end;
}

static void secure_before_commit(void) {
  XLogRecPtr end = InvalidXLogRecPtr;
  ListCell* cell;
  if (commit_will_wait() || !serves_client()) return;
  foreach (cell, locked_sequences()) {
    const XLogRecPtr last = last_record_of(lfirst_oid(cell));
    end = Max(end, last);
  }
  if (end <= end_of_confirmed_wal()) return;

  // postgres_fdw has committed a write already, so a cancel request must not become its error.
  const bool may_cancel = !has_begun_write();
  const bool is_secured = secure_like_commit(end, may_cancel ? THROW : IGNORE_CANCEL, NO_LIMIT);
  if (!may_cancel) defer_cancel();
  if (!is_secured) CHECK_FOR_INTERRUPTS();
}

void sequences_on_function(Oid function) {
  calls_nextval |= function == OID_OF_NEXTVAL;
}

// An application can keep such a value after a rollback, as Hibernate keeps its range of keys. An
// aborted transaction can't look at its sequences, so the end of the WAL stands for their records.
void sequences_after_query(const QueryDesc* query) {
  if (calls_nextval && query->operation == CMD_SELECT && serves_client())
    shown_until = GetXLogInsertRecPtr();
}

void sequences_on_transaction(XactEvent event) {
  if (event == XACT_EVENT_PRE_COMMIT) secure_before_commit();
  if (event == XACT_EVENT_ABORT) rolled_back_until = Max(rolled_back_until, shown_until);
  if (ends_transaction(event)) {
    calls_nextval = false;
    shown_until = InvalidXLogRecPtr;
  }
}

// The wait of a rollback comes when its locks are free, and before its answer leaves.
bool sequences_admit(char type) {
  if (rolled_back_until == InvalidXLogRecPtr || type != 'Z' || IsAbortedTransactionBlockState())
    return true;
  const bool is_safe =
      rolled_back_until <= acknowledged_position() || synchronous_commit == SYNCHRONOUS_COMMIT_OFF;
  rolled_back_until = InvalidXLogRecPtr;
  return is_safe || secure_like_commit(write_probe(), RETURN, NO_LIMIT) || !ProcDiePending;
}
