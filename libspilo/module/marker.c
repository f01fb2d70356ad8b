// Writes a marker into the WAL before each commit of a router's session, and before the session acts
// outside its transaction. After a crash, verdict.c reads them. outcome.md has the design.
#include "module.h"

#include "access/parallel.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "executor/execdesc.h"
#include "libpq/libpq.h"
#include "miscadmin.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "session.h"
#include "storage/ipc.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"

// The next marker. Its tail has the last messages of the answer so far, if they show no data.
static Marker marker;
static size_t tail_length;
static uint32 tail_messages;
static bool must_flush;  // the router needs a message that the tail lacks

// The top-level statement that has run, but has not sent its CommandComplete yet.
static struct {
  MarkerKind kind;  // of a commit now
  QueryCompletion completion;
} ending;

static bool notifies;            // in this transaction
static Outside acts_outside;     // in this transaction
static bool has_outside_marker;  // in this request

void need_report_before_commit(uint32 count) {
  if (count == 0) return;
  marker.reports = count;
  must_flush = true;
}

void note_answer(char type, const char* body, size_t length) {
  if (type == 'N' || type == 'S' || type == 'A') return;
  if (type == 'C' || type == 's' || type == 'E' || type == 'Z') ending.kind = 0;
  if (type == 'E') return;

  const bool is_plain = type == 'C' || type == 'n' || type == 'I' || (type >= '1' && type <= '3');
  if (type == 'Z') {
    marker.request++;
    marker.sent = tail_length = tail_messages = 0;
    must_flush = has_outside_marker = false;
  } else if (is_plain && tail_length + 1 + length < sizeof marker.tail - LONGEST_TAG) {
    marker.tail[tail_length++] = type;
    if (length > 0) memcpy(marker.tail + tail_length, body, length);
    tail_length += length;
    tail_messages++;
  } else {
    marker.sent += tail_messages + 1;
    tail_length = tail_messages = 0;
    must_flush = true;
  }
}

// Writes the CommandComplete that will follow the commit, and returns its length.
static size_t predict_completion(char* out) {
  const CommandTag tag = ending.completion.commandTag;
  const char* format = !command_tag_display_rowcount(tag) ? "C%s"
                       : tag == CMDTAG_INSERT             ? "C%s 0 " UINT64_FORMAT
                                                          : "C%s " UINT64_FORMAT;
  return 1 +
         snprintf(out, LONGEST_TAG, format, GetCommandTagName(tag), ending.completion.nprocessed);
}

// The record does not count as a write of the transaction, so it changes no commit's wait.
static XLogRecPtr write_marker(MarkerKind kind, TransactionId xid, uint8 proof) {
  size_t length = 0;
  if (kind == MARKER_FINAL || kind == MARKER_EXECUTE) {
    length = tail_length + (ending.kind != 0 ? predict_completion(marker.tail + tail_length) : 0);
    if (must_flush) pq_flush();
    must_flush = false;
  }

  const XLogRecPtr end_of_transaction = XactLastRecEnd;
  memcpy(marker.token, this_connection.token, TOKEN_LENGTH);
  marker.kind = kind;
  marker.xid = xid;
  marker.proof = proof;
  XLogBeginInsert();
  XLogRegisterData((char*)&marker, offsetof(Marker, tail) + length);
  const XLogRecPtr end = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
  XactLastRecEnd = end_of_transaction;
  return end;
}

// Each effect passes here first. Returns false if the session writes no markers. Its router then knows
// that it may have effects.
static bool writes_markers(void) {
  if (IsParallelWorker() || proc_exit_inprogress || marker.request == 0) return false;
  forbid_replay();
  announce_effects(false);
  return session_reports != REPORTS_FOR_READS && !RecoveryInProgress();
}

// An operator needs a signal just when the standbys are absent, so its wait is short.
void mark_outside_action(Outside kind) {
  acts_outside = Max(acts_outside, kind);
  if (has_outside_marker || !writes_markers()) return;
  const XLogRecPtr end = write_marker(MARKER_OUTSIDE, InvalidTransactionId, 0);
  const int64 limit = kind == OUTSIDE_SIGNAL ? LEASE_LENGTH : NO_LIMIT;
  if (!secure_like_commit(end, THROW, limit)) CHECK_FOR_INTERRUPTS();
  announce_effects(end > end_of_confirmed_wal());
  has_outside_marker = true;
}

bool has_acted_outside(void) {
  return acts_outside != OUTSIDE_NOTHING;
}

void note_notify(void) {
  notifies = true;
}

void mark_commit(bool prepares) {
  const TransactionId xid = prepares ? GetTopTransactionId() : GetTopTransactionIdIfAny();
  if ((!TransactionIdIsValid(xid) && !notifies) || !writes_markers()) return;
  // The marker of a mere NOTIFY can be lost if the session does not wait for standbys.
  if (!TransactionIdIsValid(xid) && !SyncRepRequested()) {
    announce_effects(true);
    return;
  }

  // Without a statement, a Sync or a FunctionCall commits.
  const MarkerKind kind = runs_utility()               ? MARKER_PARTIAL
                          : debug_query_string == NULL ? MARKER_FINAL
                          : ending.kind != 0           ? ending.kind
                                                       : MARKER_PARTIAL;
  if (kind != MARKER_PARTIAL) need_report_before_commit(report_committing_state());
  const XLogRecPtr end = write_marker(kind, xid, prepares ? XLOG_XACT_PREPARE : XLOG_XACT_COMMIT);
  // The commit of a mere NOTIFY holds a lock of the whole server, so the wait comes before it.
  if (!TransactionIdIsValid(xid)) secure_wal(end);
}

void note_end_of_transaction(void) {
  notifies = false;
  acts_outside = OUTSIDE_NOTHING;
}

// A function that a transaction has prepared once can run in each of its later requests.
void mark_statement(void) {
  if (has_acted_outside() && IsTransactionState()) mark_outside_action(acts_outside);
}

// A simple query commits after its last statement, and only then sends the CommandComplete.
void note_end_of_query(const QueryDesc* query) {
  if (query->sourceText != debug_query_string || runs_utility() || !query->plannedstmt->canSetTag)
    return;
  const CommandTag tag = query->operation == CMD_SELECT   ? CMDTAG_SELECT
                         : query->operation == CMD_INSERT ? CMDTAG_INSERT
                         : query->operation == CMD_UPDATE ? CMDTAG_UPDATE
                         : query->operation == CMD_DELETE ? CMDTAG_DELETE
                                                          : GetCommandTagEnum("MERGE");
  ending.kind = MARKER_FINAL;
  SetQueryCompletion(&ending.completion, tag, query->estate->es_processed);
}

typedef struct {
  const char* name;
  TransactionId xid;
} Prepared;

static void compare_prepared(const Datum* columns, void* argument) {
  Prepared* wanted = argument;
  if (strcmp(TextDatumGetCString(columns[1]), wanted->name) == 0)
    wanted->xid = DatumGetTransactionId(columns[0]);
}

static TransactionId prepared_transaction(const char* name) {
  Prepared wanted = {.name = name};
  for_each_row(F_PG_PREPARED_XACT, compare_prepared, &wanted);
  return wanted.xid;
}

static MarkerKind kind_after(const PlannedStmt* plan, const char* text) {
  const TransactionStmt* statement = (const TransactionStmt*)plan->utilityStmt;
  if (IsA(statement, TransactionStmt) && statement->chain) return MARKER_PARTIAL;
  // The portal of a simple query is invisible.
  if (ActivePortal->visible) return MARKER_EXECUTE;
  if (plan->stmt_len == 0) return MARKER_FINAL;
  const char* rest = text + plan->stmt_location + plan->stmt_len;
  return rest[strspn(rest, "; \t\r\n")] == '\0' ? MARKER_FINAL : MARKER_PARTIAL;
}

MarkerKind mark_utility(const PlannedStmt* plan, const char* text) {
  const MarkerKind kind = kind_after(plan, text);
  const TransactionStmt* statement = (const TransactionStmt*)plan->utilityStmt;
  if (!IsA(statement, TransactionStmt) || IsTransactionBlock()) return kind;
  const bool commits = statement->kind == TRANS_STMT_COMMIT_PREPARED;
  if (!commits && statement->kind != TRANS_STMT_ROLLBACK_PREPARED) return kind;
  if (!writes_markers()) return kind;

  // These two commands write their record themselves. A name that is unknown now can be there then.
  const TransactionId xid = prepared_transaction(statement->gid);
  note_end_of_utility(kind, NULL);
  write_marker(TransactionIdIsValid(xid) ? kind : MARKER_PARTIAL,
               xid,
               commits ? XLOG_XACT_COMMIT_PREPARED : XLOG_XACT_ABORT_PREPARED);
  return kind;
}

void note_end_of_utility(MarkerKind kind, const QueryCompletion* completion) {
  ending.kind = kind;
  if (completion != NULL && completion->commandTag != CMDTAG_UNKNOWN)
    CopyQueryCompletion(&ending.completion, completion);
  else
    SetQueryCompletion(&ending.completion, ActivePortal->commandTag, 0);
}
