// Keeps a failover from handing out a finished transaction's sequence value again.
//
// One WAL record of a sequence covers its next 32 values. A transaction that takes one of them writes
// nothing, so PostgreSQL lets it finish while that record is still on its way to the standbys.
#include "module.h"

#include "access/relation.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "tcop/pquery.h"
#include "utils/rel.h"

#define OID_OF_NEXTVAL 1574

static bool calls_nextval, selects_nextval;  // in this transaction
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
  // A read of pg_sequences takes the same locks. An identity column calls no function.
  if (!(calls_nextval || has_begun_write()) || commit_will_wait() || !serves_client()) return;
  List* sequences = locked_sequences();
  foreach (cell, sequences) {
    const XLogRecPtr last = last_record_of(lfirst_oid(cell));
    end = Max(end, last);
  }
  list_free(sequences);
  if (end <= end_of_confirmed_wal()) return;

  // postgres_fdw has committed a write already, so a cancel request must not become its error.
  const bool may_cancel = !has_begun_write();
  const bool is_secured = secure_like_commit(end, may_cancel ? THROW : IGNORE_CANCEL, NO_LIMIT);
  if (!may_cancel) defer_cancel();
  if (!is_secured) CHECK_FOR_INTERRUPTS();
}

// An application can keep a selected value after a rollback, as Hibernate keeps its range of keys.
// The key of a row that was rolled back is of no use.
void sequences_on_function(Oid function) {
  if (function != OID_OF_NEXTVAL) return;
  const CommandTag command = ActivePortal != NULL ? ActivePortal->commandTag : CMDTAG_SELECT;
  calls_nextval = true;
  selects_nextval |=
      command == CMDTAG_SELECT || command == CMDTAG_EXECUTE || command == CMDTAG_CALL;
}

void sequences_on_transaction(XactEvent event) {
  if (event == XACT_EVENT_PRE_COMMIT) secure_before_commit();
  // An aborted transaction can't look at its sequences, so the end of the WAL stands for their records.
  if (event == XACT_EVENT_ABORT && selects_nextval && serves_client())
    rolled_back_until = GetXLogInsertRecPtr();
  if (ends_transaction(event)) calls_nextval = selects_nextval = false;
}

// The wait of a rollback comes when its locks are free, and before its answer leaves.
bool sequences_admit(char type, const char* body, size_t length) {
  // A cancelled statement must not wait again.
  if (type == 'E' && !IsTransactionBlock() && strcmp(field_of(body, length, 'C'), "57014") == 0)
    selects_nextval = false;
  if (rolled_back_until == InvalidXLogRecPtr || type != 'Z' || IsAbortedTransactionBlockState())
    return true;
  const bool is_safe =
      rolled_back_until <= acknowledged_position() || synchronous_commit == SYNCHRONOUS_COMMIT_OFF;
  rolled_back_until = InvalidXLogRecPtr;
  return is_safe || secure_like_commit(write_probe(), RETURN, NO_LIMIT) || !ProcDiePending;
}
