// Passes the statements, functions and transactions of a router's session to the other files.
#include "module.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "catalog/objectaccess.h"
#include "catalog/pg_class.h"
#include "commands/defrem.h"
#include "executor/executor.h"
#include "session.h"
#include "tcop/pquery.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"

static ProcessUtility_hook_type previous_utility;
static ExecutorStart_hook_type previous_start;
static ExecutorFinish_hook_type previous_finish;
static object_access_hook_type previous_access;
static bool is_two_phase;  // the last utility statement

// These commands reach a file, a program or another server.
static bool acts_outside(const Node* statement) {
  const CopyStmt* copy = (const CopyStmt*)statement;
  if (IsA(statement, CopyStmt) && (copy->is_program || !copy->is_from))
    return copy->filename != NULL;
  if (IsA(statement, CopyStmt))
    return get_rel_relkind(RangeVarGetRelid(copy->relation, NoLock, true)) == RELKIND_FOREIGN_TABLE;
  return IsA(statement, AlterSystemStmt) || IsA(statement, CreateSubscriptionStmt) ||
         IsA(statement, AlterSubscriptionStmt) || IsA(statement, DropSubscriptionStmt);
}

static void before_utility(Node* statement) {
  ListCell* cell;
  is_two_phase = IsA(statement, TransactionStmt) && ((TransactionStmt*)statement)->gid != NULL;
  if (IsA(statement, TransactionStmt)) return;
  note_utility(statement);
  if (IsA(statement, NotifyStmt)) note_notify();
  if (acts_outside(statement)) mark_outside_action();
  if (!IsA(statement, DoStmt)) return;
  foreach (cell, ((DoStmt*)statement)->args)
    if (strcmp(lfirst_node(DefElem, cell)->defname, "language") == 0)
      note_inline_code(defGetString(lfirst(cell)));
}

static void process_utility(UTILITY_PARAMETERS) {
  const NodeTag tag = nodeTag(plan->utilityStmt);  // the command can free its own statement
  MarkerKind kind = 0;
  if (session_reports != 0) {
    check_utility_for_loss(plan->utilityStmt, text);
    mark_statement();
    before_utility(plan->utilityStmt);
    // The NOTIFY of a rule runs at the top level, too, but another statement sets the tag.
    if (context == PROCESS_UTILITY_TOPLEVEL && plan->canSetTag && !runs_utility() &&
        ActivePortal != NULL)
      kind = mark_utility(plan, text);
  }
  (previous_utility ? previous_utility : standard_ProcessUtility)(UTILITY_ARGUMENTS);
  if (session_reports == 0) return;
  if (tag == T_LoadStmt) pin_session("loaded_library", "");
  if (tag == T_PrepareStmt) note_prepare(((PrepareStmt*)plan->utilityStmt)->name);
  if (tag == T_CopyStmt || tag == T_TruncateStmt) mark_statement();
  if (kind != 0) note_end_of_utility(kind, completion);
}

static void on_start(QueryDesc* query, int flags) {
  if (session_reports != 0) refuse_if_lost();
  (previous_start ? previous_start : standard_ExecutorStart)(query, flags);
  if (session_reports != 0) mark_statement();
}

// A row can have found its way into a foreign partition. postgres_fdw commits it only later.
static void on_finish(QueryDesc* query) {
  (previous_finish ? previous_finish : standard_ExecutorFinish)(query);
  if (session_reports == 0) return;
  mark_statement();
  note_end_of_query(query);
}

static void on_access(ObjectAccessType access, Oid catalog, Oid object, int part, void* argument) {
  if (previous_access) previous_access(access, catalog, object, part, argument);
  if (session_reports == 0) return;
  if (access == OAT_FUNCTION_EXECUTE) {
    refuse_if_lost();
    note_function(object);
  }
  if (access == OAT_POST_CREATE || access == OAT_DROP) note_catalog_change();
}

static void on_transaction(XactEvent event, void* argument) {
  static bool has_written;
  if (session_reports == 0) return;
  if (event == XACT_EVENT_PRE_COMMIT || event == XACT_EVENT_PRE_PREPARE) {
    refuse_if_lost();
    if (uses_unlogged_table()) pin_session("unlogged_table", "");
    has_written = XactLastRecEnd != InvalidXLogRecPtr && GetTopTransactionIdIfAny() != 0;
    mark_commit(event == XACT_EVENT_PRE_PREPARE);
  } else if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE) {
    // The last record of this process is that of a two-phase command.
    note_commit(is_two_phase ? ProcLastRecPtr + 1 : has_written ? XactLastCommitEnd : 0);
    is_two_phase = false;
    note_end_of_transaction();
  } else if (event == XACT_EVENT_ABORT) {
    is_two_phase = false;
    note_end_of_transaction();
  }
}

void session_hooks_init(void) {
  previous_utility = ProcessUtility_hook;
  ProcessUtility_hook = process_utility;
  previous_start = ExecutorStart_hook;
  ExecutorStart_hook = on_start;
  previous_finish = ExecutorFinish_hook;
  ExecutorFinish_hook = on_finish;
  previous_access = object_access_hook;
  object_access_hook = on_access;
  RegisterXactCallback(on_transaction, NULL);
}
