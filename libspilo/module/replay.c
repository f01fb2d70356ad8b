// Tells the router whether it may replay the open transaction after a crash, and keeps a replay free
// of effects until the router has compared its answers. outcome.md has the design.
#include "module.h"

#include "access/xact.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "nodes/plannodes.h"
#include "session.h"
#include "utils/guc.h"

static bool is_allowed;

// What is left of a replay: whole requests, and then the Execute messages of an open batch.
static uint32 requests, executes;
static bool replays;

bool is_replaying(void) {
  return replays;
}

void expect_replay(StringInfo in) {
  requests = pq_getmsgint(in, 4);
  executes = pq_getmsgint(in, 4);
  this_request.expects_replay = true;
  // The router lets new work wait for a moment from this answer on, so the replay must be able to run.
  await_gate();
}

// An ERROR could be caught, or be followed by further requests that commit. The client can get this
// message, too, and needs its SQLSTATE. So the router recognizes it by the name of the constraint.
static void end_replay(const char* cause) {
  ereport(FATAL,
          errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
          errmsg("the transaction was lost with its server, and can't be replayed: %s", cause),
          err_generic_string(PG_DIAG_CONSTRAINT_NAME, "spilo.replay"),
          errhidestmt(true),
          errhidecontext(true));
}

void forbid_replay(void) {
  this_transaction.replay_facts |= NO_REPLAY;
  if (replays) end_replay("it would commit, or do something else that must not happen twice");
}

void examine_command_for_replay(const Node* statement) {
  const VariableSetStmt* set = (const VariableSetStmt*)statement;
  // Another export can have the name of a lost snapshot.
  if (IsA(statement, LockStmt) || (IsA(statement, VariableSetStmt) && set->kind == VAR_SET_MULTI &&
                                   strcmp(set->name, "TRANSACTION SNAPSHOT") == 0))
    forbid_replay();
}

// The check of a foreign key locks a row, too, but no client relies on that lock.
void examine_plan_for_replay(const PlannedStmt* plan) {
  ListCell* cell;
  foreach (cell, plan->rowMarks)
    if (lfirst_node(PlanRowMark, cell)->strength != LCS_NONE && !InNoForceRLSOperation())
      this_transaction.replay_facts |= ROW_LOCKS;
}

static void count_replayed_answer(char type) {
  if (this_transaction.replay_facts & ROW_LOCKS && has_database_had_work())
    end_replay("another client may have had its row locks");
  if (type == 'Z' && requests > 0)
    requests--;
  else if (type == 'Z')
    executes = 0;
  else if (requests == 0 && (type == 'C' || type == 'I' || type == 's'))
    executes--;
  replays = requests > 0 || executes > 0;
}

void replay_before_message(char type) {
  char* facts = &this_connection.replay_facts;
  const bool is_open = IsTransactionBlock();
  if (is_open && MyXactFlags & XACT_FLAGS_ACCESSEDTEMPNAMESPACE) forbid_replay();
  if (replays) count_replayed_answer(type);
  if (is_open) *facts |= this_transaction.replay_facts | (is_allowed ? 0 : NO_REPLAY);
  if (type != 'Z') return;

  replays |= this_request.expects_replay && (requests > 0 || executes > 0);
  *facts = is_open ? *facts & ~QUIET : KNOWS_REPLAY;
  if (is_open && XactReadOnly && !(this_connection.risks & UNMARKED)) *facts |= QUIET;
}

void replay_init(void) {
  DefineCustomBoolVariable("spilo.replay",
                           "Lets spilo-router replay an open transaction after a crash.",
                           NULL,
                           &is_allowed,
                           true,
                           PGC_USERSET,
                           GUC_NOT_IN_SAMPLE,
                           NULL,
                           NULL,
                           NULL);
}
