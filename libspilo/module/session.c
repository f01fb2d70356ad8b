// Passes the messages, statements and transactions of a router's session to the other files.
#include "module.h"

#include <limits.h>

#include "access/parallel.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/objectaccess.h"
#include "commands/defrem.h"
#include "executor/executor.h"
#include "session.h"
#include "tcop/pquery.h"
#include "tcop/utility.h"
#include "utils/guc.h"

#define COST_OF_LONG_READ 10000  // in the planner's units; about a tenth of a second

static bool is_two_phase;  // the last utility statement

// These commands reach a file, a program or another server.
static bool acts_outside(const Node* statement) {
  const CopyStmt* copy = (const CopyStmt*)statement;
  if (IsA(statement, CopyStmt))
    return copy->filename != NULL && (copy->is_program || !copy->is_from);
  return IsA(statement, AlterSystemStmt) || IsA(statement, CreateSubscriptionStmt) ||
         IsA(statement, AlterSubscriptionStmt) || IsA(statement, DropSubscriptionStmt);
}

// A read session must not go back behind a result, so its position is reported before that result.
static void note_snapshot(void) {
  this_request.has_new_snapshot = (this_connection.risks & UNMARKED) != 0;
}

static bool discards_sequences(const Node* statement) {
  const DiscardStmt* discard = (const DiscardStmt*)statement;
  return IsA(statement, DiscardStmt) &&
         (discard->target == DISCARD_ALL || discard->target == DISCARD_SEQUENCES);
}

static void note_utility(const Node* statement) {
  if (discards_sequences(statement)) forget_sequence_values();
  this_transaction.is_dirty = true;
  if (IsA(statement, VariableSetStmt)) this_transaction.has_set = true;
  if (IsA(statement, ListenStmt))
    this_connection.has_listened = this_transaction.listens_anew = true;
  if (IsA(statement, DeallocateStmt) || IsA(statement, PrepareStmt))
    this_request.has_prepared_in_sql = true;
  if (IsA(statement, DeclareCursorStmt) &&
      ((const DeclareCursorStmt*)statement)->options & CURSOR_OPT_HOLD)
    this_connection.has_held_cursor = true;
}

static void examine_utility(Node* statement) {
  ListCell* cell;
  is_two_phase = IsA(statement, TransactionStmt) && ((TransactionStmt*)statement)->gid != NULL;
  if (IsA(statement, TransactionStmt)) return;
  note_snapshot();
  note_utility(statement);
  if (IsA(statement, NotifyStmt)) note_notify();
  if (acts_outside(statement)) mark_outside_action(OUTSIDE_WORK);
  examine_tables_of_command(statement);
  examine_command_for_replay(statement);
  if (!IsA(statement, DoStmt)) return;
  foreach (cell, ((DoStmt*)statement)->args)
    if (strcmp(lfirst_node(DefElem, cell)->defname, "language") == 0)
      note_inline_code(defGetString(lfirst(cell)));
}

MarkerKind session_before_utility(const PlannedStmt* plan, const char* text, bool is_top_level) {
  check_utility_for_loss(plan->utilityStmt, text);
  mark_statement();
  examine_utility(plan->utilityStmt);
  // The NOTIFY of a rule runs at the top level, too, but another statement sets the tag.
  const bool sets_tag = is_top_level && plan->canSetTag && !runs_utility() && ActivePortal != NULL;
  return sets_tag ? mark_utility(plan, text) : 0;
}

void session_after_utility(const PlannedStmt* plan,
                           NodeTag tag,
                           MarkerKind kind,
                           const QueryCompletion* completion) {
  if (tag == T_LoadStmt) pin_session("loaded_library", "");
  if (tag == T_PrepareStmt) note_prepare(((PrepareStmt*)plan->utilityStmt)->name);
  if (tag == T_CopyStmt) examine_copied_rows((const CopyStmt*)plan->utilityStmt);
  if (kind != 0) note_end_of_utility(kind, completion);
}

void session_before_query(const QueryDesc* query) {
  note_snapshot();
  mark_statement();
  examine_planned_tables(query->plannedstmt);
  examine_plan_for_replay(query->plannedstmt);
  if (query->plannedstmt->planTree->total_cost >= COST_OF_LONG_READ) announce_long_read();
}

void session_after_query(const QueryDesc* query) {
  examine_routed_rows(query->estate);
  note_end_of_query(query);
}

void session_on_access(ObjectAccessType access, Oid object) {
  if (access == OAT_FUNCTION_EXECUTE) {
    refuse_if_lost();
    note_function(object);
  }
  if (access == OAT_POST_CREATE || access == OAT_DROP)
    this_transaction.is_dirty = this_transaction.has_changed_catalogs = true;
}

// `end` is invalid if the transaction has written no WAL.
static void note_commit(XLogRecPtr end) {
  this_connection.own_commit = Max(this_connection.own_commit, end);
  this_connection.last_commit = Max(this_connection.last_commit, end);
  this_transaction.has_unreported_commit |= this_transaction.is_dirty;
}

void session_on_transaction(XactEvent event) {
  static bool has_written;
  if (this_request.has_own_transaction) return;
  if (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE) {
    refuse_if_lost();
    finish_restore();
    examine_locked_tables();
    note_sequence_values();
    has_written = commit_will_wait();
    mark_commit(event == XACT_EVENT_PRE_PREPARE);
  } else if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE) {
    // The last record of this process is that of a two-phase command.
    note_commit(is_two_phase ? ProcLastRecPtr + 1 : has_written ? XactLastCommitEnd : 0);
    is_two_phase = false;
    note_end_of_transaction();
  } else if (event == XACT_EVENT_ABORT) {
    doubt_sequence_values();
    is_two_phase = false;
    note_end_of_transaction();
  }
}

static void finish_login(void) {
  if (!pg_strong_random(this_connection.token, TOKEN_LENGTH))
    elog(FATAL, "could not generate the token of a session");
  prepare_last_word();
  if (sends_statements_elsewhere()) this_connection.risks |= HAS_EFFECTS;
  this_connection.is_logged_in = true;
}

// An error resets the modes, so a failed transaction keeps the last ones, unless it is a new one.
static void note_open_transaction(void) {
  static TimestampTz began;
  if (IsTransactionState() || !this_connection.is_logged_in)
    this_connection.modes = modes_of_transaction();
  else if (IsAbortedTransactionBlockState() && began != GetCurrentTransactionStartTimestamp())
    this_connection.modes = 0;
  began = GetCurrentTransactionStartTimestamp();
  this_connection.risks &= ~ACTED_OUTSIDE;
  if (has_acted_outside()) this_connection.risks |= ACTED_OUTSIDE;
}

static void finish_request(void) {
  const bool is_idle = !IsTransactionOrTransactionBlock();
  note_open_transaction();
  if (!this_connection.is_logged_in) finish_login();
  report_at_end_of_request(is_idle);
  reset_request();
  if (is_idle) reset_transaction();
}

bool session_admits(char type, const char* body, size_t length) {
  if (IsParallelWorker()) return true;
  // PostgreSQL has given up the wait of a commit. It still queues the CommandComplete, and relies
  // on never sending it. But the last word sends all that is queued.
  if (whereToSendOutput != DestRemote) return false;
  if (type == '1') {
    note_parse();
    if (this_connection.may_restore) restore_if_asked();
  } else if (type == 'C' || type == 'E') {
    this_connection.may_restore = false;
  }
  if (type == 'E' && this_connection.is_logged_in &&
      strcmp(field_of(body, length, 'V'), "FATAL") == 0)
    say_last_word();

  const bool is_replaced = replaces_message_of_loss(type, body, length);
  if (type != 'D' && type != 'd' && type != 'E' && type != 'N') replay_before_message(type);
  if (type == 'Z')
    finish_request();
  else if (type != 'E' && type != 'N')
    need_report_before_commit(report_before_message());
  note_answer(type, body, length);
  return !is_replaced && !(type == 'A' && replaces_notification(body, length));
}

// A value in a file would send reports to clients that do not know them.
static bool is_from_startup_packet(int* value, void** extra, GucSource source) {
  return *value == 0 || source == PGC_S_CLIENT;
}

void session_init(void) {
  DefineCustomIntVariable("spilo.reports",
                          "Makes the server report the session's state to spilo-router.",
                          NULL,
                          &session_reports,
                          0,
                          0,
                          INT_MAX,
                          PGC_BACKEND,
                          GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
                          is_from_startup_packet,
                          NULL,
                          NULL);
  settings_init();
  replay_init();
  functions_init();
  extensions_init();
  sequence_values_init();
}
