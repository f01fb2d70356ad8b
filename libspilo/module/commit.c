// Keeps a cancel request from ending the wait of a commit for its standbys. PostgreSQL would report
// that commit as a success, and a failover could lose it.
#include "module.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "utils/guc.h"

static struct sigaction previous_cancel, previous_terminate;

static volatile sig_atomic_t committing, cancelled, terminated;
static int64 commit_began;
static int running_utilities;  // DO, CALL and VACUUM go on after a commit
static TimestampTz cancelled_request;

// The agent ends a wait with a queued SIGINT when commits need no standby any more.
static void on_signal(int number, siginfo_t* info, void* context) {
  if (committing && number == SIGINT && info->si_code != SI_QUEUE) {
    cancelled = true;
    return;
  }

  call_handler(number == SIGINT ? &previous_cancel : &previous_terminate, number, info, context);

  // The rows become visible before commit_on_transaction() hears of the commit.
  if (committing && ProcDiePending && !terminated) {
    terminated = true;
    begin_unconfirmed_commit();
  }
}

static void begin_commit(void) {
  static bool intercepts;
  if (!intercepts) {
    intercept_signal(SIGINT, on_signal, &previous_cancel);
    intercept_signal(SIGTERM, on_signal, &previous_terminate);
    intercepts = true;
  }
  commit_began = lease_clock();
  committing = true;
}

// Returns whether a cancel request has arrived since begin_commit().
static bool end_commit(void) {
  committing = false;
  const bool was_cancelled = cancelled;
  if (terminated) end_unconfirmed_commit();
  cancelled = terminated = false;
  return was_cancelled;
}

// Ends the commit whose record ends at `end`. A cancel request takes effect if the statement goes
// on. Otherwise it must not become the error of a statement that has committed.
static void finish_commit(XLogRecPtr end) {
  if (end != InvalidXLogRecPtr && end <= end_of_confirmed_wal()) {
    note_confirmation(commit_began);
    prove_request(lease_clock());
  }
  if (!end_commit()) return;
  if (running_utilities > 0 || MyBackendType != B_BACKEND)
    raise(SIGINT);
  else
    cancelled_request = GetCurrentStatementStartTimestamp();
}

void defer_cancel(void) {
  if (QueryCancelPending) cancelled_request = GetCurrentStatementStartTimestamp();
  QueryCancelPending = false;
}

void resume_cancel(void) {
  if (cancelled_request == 0) return;
  if (cancelled_request == GetCurrentStatementStartTimestamp()) raise(SIGINT);
  cancelled_request = 0;
  CHECK_FOR_INTERRUPTS();
}

void commit_on_transaction(XactEvent event) {
  static XLogRecPtr previous_commit;
  if (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE) {
    // A transaction without an id waits for no standby, unless PREPARE gives it one.
    if (event == XACT_EVENT_PRE_COMMIT && GetTopTransactionIdIfAny() == InvalidTransactionId)
      return;
    previous_commit = XactLastCommitEnd;
    begin_commit();
    CHECK_FOR_INTERRUPTS();
  } else if (committing && (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE)) {
    finish_commit(XactLastCommitEnd != previous_commit ? XactLastCommitEnd : InvalidXLogRecPtr);
  } else if (committing && event == XACT_EVENT_ABORT) {
    end_commit();
  }
}

static bool ends_prepared_transaction(const Node* statement) {
  if (!IsA(statement, TransactionStmt)) return false;
  const TransactionStmtKind kind = ((const TransactionStmt*)statement)->kind;
  return kind == TRANS_STMT_COMMIT_PREPARED || kind == TRANS_STMT_ROLLBACK_PREPARED;
}

bool commit_before_utility(const Node* statement) {
  const bool commits = ends_prepared_transaction(statement);
  resume_cancel();
  if (commits) {
    begin_commit();
    CHECK_FOR_INTERRUPTS();
  }
  ++running_utilities;
  return commits;
}

void commit_after_utility(bool commits) {
  --running_utilities;
  if (commits) finish_commit(XactLastRecEnd);
}

void commit_after_failed_utility(void) {
  --running_utilities;
  end_commit();
}

bool await_standbys(XLogRecPtr end) {
  begin_commit();
  // PostgreSQL would take an earlier cancel request for the end of the wait.
  if (QueryCancelPending) cancelled = true;
  QueryCancelPending = false;
  HOLD_INTERRUPTS();
  SyncRepWaitForLSN(end, false);
  RESUME_INTERRUPTS();
  finish_commit(InvalidXLogRecPtr);
  return !ProcDiePending;
}

void secure_wal(XLogRecPtr end) {
  const int level = NewGUCNestLevel();
  set_config_option(
      "synchronous_commit", "on", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, ERROR, false);
  XLogFlush(end);
  const bool confirmed = await_standbys(end);
  AtEOXact_GUC(true, level);
  if (!confirmed) ereport(FATAL, errcode(ERRCODE_ADMIN_SHUTDOWN), errmsg("terminating connection"));
}

bool runs_utility(void) {
  return running_utilities > 0;
}
