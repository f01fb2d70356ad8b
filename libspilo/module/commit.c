// Keeps a cancel request or a termination from ending the wait of a commit for its standbys.
// PostgreSQL would make that commit visible, and a failover could lose it.
#include "module.h"

#include <sys/socket.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "storage/proc.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"

static struct sigaction previous_cancel, previous_terminate;

static volatile sig_atomic_t committing, cancelled;
static volatile sig_atomic_t has_rows;    // the end of the wait makes a commit visible
static volatile sig_atomic_t outlasts;    // the commit goes on waiting after a termination
static volatile sig_atomic_t dismissed;   // such a termination has closed the client's connection
static volatile sig_atomic_t terminated;  // the wait ends without a confirmation
static int64 commit_began;
static int running_utilities;  // DO, CALL and VACUUM go on after a commit
static TimestampTz cancelled_request;

// The agent ends a wait with a queued SIGINT when commits need no standby any more. A shutdown
// ends it with the postmaster's SIGTERM.
static void on_signal(int number, siginfo_t* info, void* context) {
  if (committing && number == SIGINT && info->si_code != SI_QUEUE) {
    cancelled = true;
    return;
  }
  // A transaction that still waits for the lock of the notifications has not committed.
  if (committing && number == SIGTERM && outlasts && MyProc->waitLock == NULL &&
      info->si_pid != PostmasterPid) {
    const int error = errno;
    if (MyProcPort != NULL) shutdown(MyProcPort->sock, SHUT_RDWR);
    errno = error;
    dismissed = true;
    return;
  }

  call_handler(number == SIGINT ? &previous_cancel : &previous_terminate, number, info, context);

  // The rows become visible before commit_on_transaction() hears of the commit.
  if (committing && has_rows && ProcDiePending && !terminated) {
    terminated = true;
    begin_unconfirmed_commit();
  }
}

static void begin_commit(bool is_real) {
  static bool intercepts;
  if (!intercepts) {
    intercept_signal(SIGINT, on_signal, &previous_cancel);
    intercept_signal(SIGTERM, on_signal, &previous_terminate);
    intercepts = true;
  }
  commit_began = lease_clock();
  has_rows = is_real && SyncRepRequested();
  outlasts = has_rows && commits_need_standbys();
  note_waiting_commit(outlasts);
  committing = true;
}

// Returns whether a cancel request has arrived since begin_commit(). `end` is invalid if nothing has
// committed.
static bool end_commit(XLogRecPtr end) {
  committing = false;
  const bool was_cancelled = cancelled;
  if (terminated) end_unconfirmed_commit(end);
  note_waiting_commit(false);
  if (dismissed) {
    whereToSendOutput = DestNone;
    raise(SIGTERM);
  }
  cancelled = dismissed = terminated = false;
  return was_cancelled;
}

// Ends the commit whose record ends at `end`. A cancel request takes effect if the statement goes
// on. Otherwise it must not become the error of a statement that has committed.
static void finish_commit(XLogRecPtr end) {
  if (end != InvalidXLogRecPtr && end <= end_of_confirmed_wal()) {
    note_confirmation(commit_began);
    prove_request(lease_clock());
  }
  if (!end_commit(end)) return;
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
    begin_commit(true);
    CHECK_FOR_INTERRUPTS();
  } else if (committing && (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE)) {
    // The last record of a PREPARE begins at ProcLastRecPtr.
    if (event == XACT_EVENT_PREPARE && terminated)
      end_commit(ProcLastRecPtr + 1);
    else
      finish_commit(XactLastCommitEnd != previous_commit ? XactLastCommitEnd : InvalidXLogRecPtr);
  } else if (committing && event == XACT_EVENT_ABORT) {
    end_commit(InvalidXLogRecPtr);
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
    begin_commit(true);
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
  end_commit(InvalidXLogRecPtr);
}

bool await_standbys(XLogRecPtr end) {
  begin_commit(false);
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

bool commit_will_wait(void) {
  return XactLastRecEnd != InvalidXLogRecPtr && GetTopTransactionIdIfAny() != InvalidTransactionId;
}

bool runs_utility(void) {
  return running_utilities > 0;
}
