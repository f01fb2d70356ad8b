// Holds back the answers of a primary that may have been replaced, or whose answer could rest on a
// commit that no standby has.
#include "module.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/guc.h"

// How long an answer waits for the confirmation of commits that a crash or a stop has made visible.
#define LONGEST_DOUBT (10 * INT64CONST(1000000000))
#define DOUBT "this server may have commits that no standby has confirmed"
#define DOUBT_HINT                                                                           \
  "Start the other members. To read or dump this copy anyway, connect to the node with the " \
  "option "                                                                                  \
  "\"-c spilo.internal=on\", as in PGOPTIONS."

static bool internal;   // a session of libspilo itself
static bool writes;     // the transaction has begun a statement that can write
static bool runs;       // a statement has begun, and has no CommandComplete yet
static bool discarded;  // an answer was dropped, so no later one may follow

static bool serves_client(void) {
  return MyBackendType == B_BACKEND && !internal && whereToSendOutput == DestRemote &&
         IsNormalProcessingMode();
}

static bool is_gated(void) {
  return SyncRepStandbyNames[0] != '\0' && serves_client() && !RecoveryInProgress();
}

static void pause_after(int64 waited) {
  const long milliseconds = Min(waited / 10000000, 20);
  if (milliseconds == 0) {
    pg_usleep(100);
    return;
  }
  const int events = WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH;
  (void)WaitLatch(MyLatch, events, milliseconds, PG_WAIT_EXTENSION);
  ResetLatch(MyLatch);
}

// Returns false if an interrupt ends a wait.
static bool goes_on_waiting(Interrupts interrupts) {
  if (interrupts == THROW) CHECK_FOR_INTERRUPTS();
  return !ProcDiePending && !(QueryCancelPending && interrupts == RETURN);
}

bool secure_like_commit(XLogRecPtr end, Interrupts interrupts, int64 limit) {
  if (synchronous_commit == SYNCHRONOUS_COMMIT_OFF) return true;
  XLogFlush(end);
  if (!SyncRepRequested()) return true;
  const int64 began = lease_clock();
  for (int64 waited = 0; waited < limit && end > end_of_confirmed_wal() && commits_need_standbys();
       waited = lease_clock() - began) {
    if (!goes_on_waiting(interrupts)) return false;
    pause_after(waited);
  }
  return true;
}

// The CommandComplete that follows a commit shows nothing new, so it needs only the lease.
static bool is_in_doubt(Interrupts interrupts) {
  return interrupts != IGNORE_CANCEL && has_unconfirmed_commits();
}

static void refuse_in_doubt(void) {
  ereport(ERROR, errcode(ERRCODE_CANNOT_CONNECT_NOW), errmsg(DOUBT), errhint(DOUBT_HINT));
}

static bool is_free(Interrupts interrupts) {
  return gate_is_open() && !is_in_doubt(interrupts);
}

// Waits until the server may answer. Returns false if an interrupt or LONGEST_DOUBT has ended the wait.
static bool await_lease(Interrupts interrupts) {
  if (is_free(interrupts)) return true;
  const int64 began = lease_clock();
  if (is_request_proven(began)) return true;

  for (int64 now = began; !is_free(interrupts); now = lease_clock()) {
    const int64 proven = renew_lease(now);
    if (now < proven + LEASE_LENGTH) break;
    if (proven >= began) {
      prove_request(now);
      break;
    }
    if (!goes_on_waiting(interrupts)) return false;
    if (now - began >= LONGEST_DOUBT && is_in_doubt(interrupts)) {
      if (interrupts != THROW) return false;
      refuse_in_doubt();
    }
    pause_after(now - began);
  }
  return true;
}

// Class 57 has the cancellations, and the warnings about the end of the server.
static bool tells_of_data(const char* error, size_t length) {
  const char* severity = field_of(error, length, 'V');
  return strncmp(field_of(error, length, 'C'), "57", 2) != 0 && strcmp(severity, "FATAL") != 0 &&
         strcmp(severity, "PANIC") != 0;
}

// A write that changes nothing has no commit that waits. But it can have met a row that no standby
// has: its client may be repeating a commit that was terminated.
static bool await_rows_of_write(void) {
  return !writes || commits_are_confirmed() || await_standbys(write_probe());
}

static bool admits_error(void) {
  static const char cancelled[] =
      "SERROR\0VERROR\0C57014\0Mcanceling statement due to user request\0";
  static const char doubted[] = "SERROR\0VERROR\0C57P03\0M" DOUBT "\0H" DOUBT_HINT "\0";
  // The abort that follows begins with the same two calls. A wait must not hold such a lock.
  LWLockReleaseAll();
  XLogResetInsertion();
  if (await_lease(RETURN)) return await_rows_of_write();
  if (ProcDiePending) return false;
  if (QueryCancelPending)
    send_message('E', cancelled, sizeof cancelled);
  else
    send_message('E', doubted, sizeof doubted);
  QueryCancelPending = false;
  return false;
}

static bool admits_completion(const char* tag) {
  // After the commit, an error would tell the client that its statement had no effect. After COMMIT
  // AND CHAIN the next transaction has begun already.
  const bool committed = !IsTransactionState() || strcmp(tag, "COMMIT") == 0;
  if (!await_lease(committed ? IGNORE_CANCEL : THROW)) return false;
  if (committed) defer_cancel();
  return commit_will_wait() || await_rows_of_write();
}

static bool admits(char type, const char* body, size_t length) {
  // The rows wait in PostgreSQL's buffer of 8 kB, so one look at the clock serves several of them.
  static size_t unchecked_bytes;
  const bool follows_row = unchecked_bytes > 0;
  unchecked_bytes = type == 'D' || type == 'd' ? unchecked_bytes + length + 1 : 0;
  if (follows_row && unchecked_bytes > 0 && unchecked_bytes < 4096) return true;
  unchecked_bytes = Min(unchecked_bytes, 1);

  switch (type) {
    case 'D':  // DataRow
    case 'd':  // CopyData
    case 'T':  // RowDescription
    case 't':  // ParameterDescription
    case 'V':  // FunctionCallResponse
      return !is_gated() || await_lease(THROW);
    case 'C':  // CommandComplete
      return !is_gated() || admits_completion(body);
    case 'E':  // ErrorResponse. Outside a transaction it tells nothing about the data.
      return !is_gated() || !IsTransactionState() || !tells_of_data(body, length) || admits_error();
    case 'N':  // NoticeResponse. PostgreSQL's own notices can come while it holds locks.
      return !is_gated() || InterruptHoldoffCount > 0 || CritSectionCount > 0 ||
             !tells_of_data(body, length) || await_lease(RETURN);
    default:
      return true;
  }
}

bool gate_admits(char type, const char* body, size_t length) {
  if (discarded) return false;
  if (type == 'C' || type == 'E' || type == 'Z') runs = false;
  if (type == 'Z' && (length == 0 || body[0] != 'T')) writes = false;
  if (admits(type, body, length)) return true;
  // A ReadyForQuery without the answer could pass for a success. PostgreSQL closes the connection
  // in the same way when it terminates the wait of a commit.
  discarded = ProcDiePending;
  return false;
}

// A former primary that runs as a standby has no lease, but it can have the same commits.
static void await_upstream(void) {
  if (!is_synchronous_mode() || !serves_client()) return;
  for (int64 began = 0; RecoveryInProgress() && has_unconfirmed_commits();) {
    CHECK_FOR_INTERRUPTS();
    const int64 now = lease_clock();
    if (began == 0) began = now;
    if (now - began >= LONGEST_DOUBT) refuse_in_doubt();
    pause_after(now - began);
  }
}

// A statement waits before it begins, too. It then changes nothing on a replaced primary, and
// statement_timeout can end the wait.
static void begin_statement(bool can_write) {
  runs = true;
  writes = writes || can_write;
  if (InterruptHoldoffCount > 0) return;
  // The agent's regular questions remove a note whose commits are confirmed by now.
  if (internal) has_unconfirmed_commits();
  await_upstream();
  await_gate();
}

// A simple query commits before its CommandComplete. This is the last moment for a cancel request,
// but not after a write: postgres_fdw has committed that already.
void gate_on_transaction(XactEvent event) {
  if (event != XACT_EVENT_PRE_COMMIT || !runs || writes) return;
  if (GetTopTransactionIdIfAny() == InvalidTransactionId) begin_statement(false);
}

void gate_before_query(const QueryDesc* query) {
  begin_statement(query->operation != CMD_SELECT || query->plannedstmt->hasModifyingCTE);
}

void gate_before_utility(Node* statement) {
  // Count two-phase commands as writes, so that their errors also wait for the standbys.
  if (IsA(statement, TransactionStmt))
    writes = writes || ((const TransactionStmt*)statement)->gid != NULL;
  else if (is_gated() || (serves_client() && RecoveryInProgress()))
    begin_statement(GetCommandLogLevel(statement) <= LOGSTMT_MOD);
}

void await_gate(void) {
  if (is_gated()) await_lease(THROW);
}

bool is_internal(void) {
  return internal;
}

bool has_begun_write(void) {
  return writes;
}

static bool check_internal(bool* value, void** extra, GucSource source) {
  return !*value || source == PGC_S_CLIENT;
}

void gate_init(void) {
  DefineCustomBoolVariable("spilo.internal",
                           "Lets a session of libspilo get answers without the standbys.",
                           NULL,
                           &internal,
                           false,
                           PGC_BACKEND,
                           GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE | GUC_NO_SHOW_ALL,
                           check_internal,
                           NULL,
                           NULL);
}
