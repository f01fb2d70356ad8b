// Finds the tables that matter to a move or a verdict: unlogged ones, which a new run of the server
// may have emptied, and foreign ones. The work for a statement grows only with its own tables.
#include "module.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_inherits.h"
#include "foreign/foreign.h"
#include "session.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/rel.h"
#include "utils/syscache.h"

static bool is_unlogged(Oid relation) {
  if (relation < FirstNormalObjectId) return false;
  HeapTuple row = SearchSysCache1(RELOID, ObjectIdGetDatum(relation));
  if (!HeapTupleIsValid(row)) return false;
  const bool result = ((Form_pg_class)GETSTRUCT(row))->relpersistence == RELPERSISTENCE_UNLOGGED;
  ReleaseSysCache(row);
  return result;
}

static bool was_created_here(Oid oid) {
  static List* created;
  if (list_member_oid(created, oid)) return true;
  Relation relation = RelationIdGetRelation(oid);
  if (relation == NULL) return true;  // it was just dropped, and the command will say so
  const bool is_new = relation->rd_createSubid != InvalidSubTransactionId;
  RelationClose(relation);
  if (!is_new) return false;
  MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);
  created = lappend_oid(created, oid);
  MemoryContextSwitchTo(context);
  return true;
}

// A broken connection would have told the client that its unlogged tables may be empty.
static void refuse_if_emptied(Oid relation) {
  if (!this_connection.has_changed_run || !is_unlogged(relation) || was_created_here(relation))
    return;
  ereport(FATAL,
          errcode(ERRCODE_ADMIN_SHUTDOWN),
          errmsg("terminating connection because a crash or a change of the primary may have "
                 "emptied the unlogged relation \"%s\"",
                 get_rel_name(relation)),
          errhint("Connect again, and reload its data if necessary."));
}

// Locks show each way to a table, such as a partition, a sequence or a command.
void examine_locked_tables(void) {
  List* relations = locked_relations(ANY_MODE);
  ListCell* cell;
  foreach (cell, relations) {
    if (!is_unlogged(lfirst_oid(cell))) continue;
    refuse_if_emptied(lfirst_oid(cell));
    pin_session("unlogged_table", "");
  }
  list_free(relations);
}

// file_fdw has this option.
static bool runs_program(Oid foreign_table) {
  ListCell* cell;
  foreach (cell, GetForeignTable(foreign_table)->options)
    if (strcmp(lfirst_node(DefElem, cell)->defname, "program") == 0) return true;
  return false;
}

void examine_planned_tables(const PlannedStmt* plan) {
  ListCell* cell;
  foreach (cell, plan->rtable) {
    const RangeTblEntry* table = lfirst(cell);
    if (table->rtekind != RTE_RELATION) continue;
    refuse_if_emptied(table->relid);
    if (table->relkind == RELKIND_FOREIGN_TABLE &&
        (table->rellockmode == RowExclusiveLock || runs_program(table->relid)))
      mark_outside_action(OUTSIDE_WORK);
  }
}

// A row can have found its way into a foreign partition. postgres_fdw commits it only later.
void examine_routed_rows(const EState* state) {
  ListCell* cell;
  foreach (cell, state->es_tuple_routing_result_relations)
    if (((ResultRelInfo*)lfirst(cell))->ri_FdwRoutine != NULL) mark_outside_action(OUTSIDE_WORK);
}

static void mark_if_any_is_foreign(List* relations) {
  ListCell* cell;
  foreach (cell, relations)
    if (get_rel_relkind(lfirst_oid(cell)) == RELKIND_FOREIGN_TABLE)
      mark_outside_action(OUTSIDE_WORK);
  list_free(relations);
}

void examine_tables_of_command(const Node* statement) {
  const CopyStmt* copy = (const CopyStmt*)statement;
  ListCell* cell;
  if (IsA(statement, CopyStmt) && copy->relation != NULL) {
    const Oid table = RangeVarGetRelid(copy->relation, NoLock, true);
    refuse_if_emptied(table);
    if (copy->is_from) mark_if_any_is_foreign(list_make1_oid(table));
  }
  if (!IsA(statement, TruncateStmt)) return;
  foreach (cell, ((const TruncateStmt*)statement)->relations) {
    const RangeVar* name = lfirst(cell);
    const Oid table = RangeVarGetRelid(name, NoLock, true);
    if (OidIsValid(table))
      mark_if_any_is_foreign(name->inh ? find_all_inheritors(table, NoLock, NULL)
                                       : list_make1_oid(table));
  }
}

// No hook sees the partitions of a COPY, so only the locks show them.
void examine_copied_rows(const CopyStmt* copy) {
  if (this_connection.knows_foreign_wrapper && copy->is_from &&
      get_rel_relkind(RangeVarGetRelid(copy->relation, NoLock, true)) == RELKIND_PARTITIONED_TABLE)
    mark_if_any_is_foreign(locked_relations(LOCKBIT_ON(RowExclusiveLock)));
}
