// A session's prepared statements. A restored statement is only parsed, and marked as invalid. The
// server then analyses it at its next use, as after a change of its table: with the settings and the
// temporary tables of that use, and with an error if its columns differ from the reported ones.
#include "module.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "commands/prepare.h"
#include "executor/executor.h"
#include "libpq/pqformat.h"
#include "mb/pg_wchar.h"
#include "nodes/makefuncs.h"
#include "parser/analyze.h"
#include "session.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/syscache.h"

#if PG_VERSION_NUM < 150000
#define pg_analyze_and_rewrite_fixedparams pg_analyze_and_rewrite
#endif

// It lies in the memory of its statement, and ends with that memory.
typedef struct {
  dlist_node link;  // in `unreported`, while `length` is 0
  MemoryContextCallback on_drop;
  CachedPlanSource* source;
  Part part;
  uint64 id;
  const char* name;  // NULL for PART_PARSED
  int encoding;      // of the name
  bool from_sql, standard_strings;
  char* types;  // the end of its entry: parameters and columns
  int types_length;
  int length;  // of its entry
} Statement;

static dlist_head unreported = DLIST_STATIC_INIT(unreported);
static StringInfoData dropped;  // entries for the next report
static Statement* newest;       // valid from note_parse() to the ParseComplete
static uint64 last_id;
static Size reported_bytes;
static bool standard_strings_of_request;

static bool has_standard_strings(void) {
  return strcmp(GetConfigOption("standard_conforming_strings", false, false), "on") == 0;
}

// This sees each end of a statement: Close, DEALLOCATE, DISCARD, and the next unnamed statement.
static void on_drop(void* argument) {
  Statement* statement = argument;
  if (statement->length == 0) {
    dlist_delete(&statement->link);
    return;
  }
  reported_bytes -= statement->length;
  put_entry(&dropped, statement->part, statement->id, "", 0);
}

// pg_upgrade changes the OID of each collation that is not built in, and of each type that initdb
// has made, as in information_schema. `cache` is TYPEOID or COLLOID.
static bool needs_name(int cache, Oid oid) {
  return oid >= FirstGenbkiObjectId && (cache == COLLOID || oid < FirstNormalObjectId);
}

static void put_object(StringInfo out, int cache, Oid oid) {
  HeapTuple row;
  const char *schema = NULL, *name = "";

  pq_sendint32(out, oid);
  if (!needs_name(cache, oid)) return;
  // A failed transaction can still prepare its ROLLBACK.
  row = IsTransactionState() ? SearchSysCache1(cache, ObjectIdGetDatum(oid)) : NULL;
  if (row != NULL && cache == COLLOID) {
    schema = get_namespace_name(((Form_pg_collation)GETSTRUCT(row))->collnamespace);
    name = NameStr(((Form_pg_collation)GETSTRUCT(row))->collname);
  } else if (row != NULL) {
    schema = get_namespace_name(((Form_pg_type)GETSTRUCT(row))->typnamespace);
    name = NameStr(((Form_pg_type)GETSTRUCT(row))->typname);
  }
  put_text(out, schema == NULL ? "" : schema);
  put_text(out, name);
  if (row != NULL) ReleaseSysCache(row);
}

static Oid find_collation(Datum name, int encoding, Datum schema) {
  return GetSysCacheOid3(
      COLLNAMEENCNSP, Anum_pg_collation_oid, name, Int32GetDatum(encoding), schema);
}

// An object that has been renamed keeps its OID.
static Oid get_object(StringInfo in, int cache) {
  const Oid oid = pq_getmsgint(in, 4);
  NameData schema_name, object_name;
  Datum schema, name;
  Oid found;

  if (!needs_name(cache, oid)) return oid;
  namestrcpy(&schema_name, get_text(in));
  namestrcpy(&object_name, get_text(in));
  name = NameGetDatum(&object_name);
  schema = ObjectIdGetDatum(get_namespace_oid(NameStr(schema_name), true));
  if (cache == TYPEOID) {
    found = GetSysCacheOid2(TYPENAMENSP, Anum_pg_type_oid, name, schema);
  } else {
    found = find_collation(name, GetDatabaseEncoding(), schema);
    if (!OidIsValid(found)) found = find_collation(name, -1, schema);
  }
  return OidIsValid(found) ? found : oid;
}

// This can't wait for the report, which may have no transaction.
static void note_types(Statement* statement) {
  const CachedPlanSource* source = statement->source;
  TupleDesc columns = source->resultDesc;
  StringInfoData out;

  initStringInfo(&out);
  pq_sendint32(&out, source->num_params);
  for (int at = 0; at < source->num_params; at++)
    put_object(&out, TYPEOID, source->param_types[at]);
  pq_sendbyte(&out, columns != NULL);
  for (int at = 0; columns != NULL && at < columns->natts; at++) {
    const FormData_pg_attribute* column = TupleDescAttr(columns, at);
    put_text(&out, NameStr(column->attname));
    put_object(&out, TYPEOID, column->atttypid);
    pq_sendint32(&out, column->atttypmod);
    put_object(&out, COLLOID, column->attcollation);
  }

  statement->types = memcpy(MemoryContextAlloc(source->context, out.len), out.data, out.len);
  statement->types_length = out.len;
  pfree(out.data);
}

static Statement* follow(CachedPlanSource* source, const char* name, bool from_sql) {
  Statement* statement = MemoryContextAllocZero(source->context, sizeof *statement);
  if (dropped.data == NULL) {
    MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);
    initStringInfo(&dropped);
    MemoryContextSwitchTo(context);
  }

  statement->source = source;
  statement->part = name == NULL ? PART_PARSED : PART_PREPARED;
  statement->id = ++last_id;
  statement->name = name == NULL ? NULL : MemoryContextStrdup(source->context, name);
  statement->encoding = name == NULL ? pg_get_client_encoding() : GetDatabaseEncoding();
  statement->from_sql = from_sql;
  // The setting has no effect on a text without a backslash.
  statement->standard_strings =
      strchr(source->query_string, '\\') == NULL || has_standard_strings();
  note_types(statement);

  statement->on_drop.func = on_drop;
  statement->on_drop.arg = statement;
  MemoryContextRegisterResetCallback(source->context, &statement->on_drop);
  dlist_push_tail(&unreported, &statement->link);
  return statement;
}

// No hook sees a Parse. But its statement is the last one in the list of saved plans, and a plan that
// has just been saved points to the head of that list.
static CachedPlanSource* last_parsed(void) {
  static dlist_node* head;
  if (head == NULL) {
    CachedPlanSource* probe = CreateCachedPlan(NULL, "", CMDTAG_UNKNOWN);
    probe->is_complete = true;
    SaveCachedPlan(probe);
    head = probe->node.next;
    DropCachedPlan(probe);
  }
  return dlist_container(CachedPlanSource, node, head->prev);
}

void note_parse(void) {
  newest = follow(last_parsed(), NULL, false);
}

void note_prepare(const char* name) {
  CachedPlanSource* source = FetchPreparedStatement(name, true)->plansource;
  follow(source, name, true);
  // The text may have been parsed before this change, or after it.
  if (strchr(source->query_string, '\\') && has_standard_strings() != standard_strings_of_request)
    pin_session("statement", "");
}

void note_end_of_request(void) {
  standard_strings_of_request = has_standard_strings();
}

bool statements_have_changed(void) {
  return dropped.len > 0 || !dlist_is_empty(&unreported);
}

static void describe(const Statement* statement, StringInfo out) {
  const CachedPlanSource* source = statement->source;

  if (statement->name != NULL) put_text(out, statement->name);
  put_text(out, source->query_string);
  pq_sendbyte(out, statement->encoding);
  pq_sendbyte(out, statement->from_sql);
  pq_sendbyte(out, statement->standard_strings);
  pq_sendint32(out, statement->from_sql ? source->raw_parse_tree->stmt_location : 0);
  appendBinaryStringInfo(out, statement->types, statement->types_length);
}

void report_statements(StringInfo report) {
  StringInfoData value;
  if (!statements_have_changed()) return;
  appendBinaryStringInfo(report, dropped.data, dropped.len);
  resetStringInfo(&dropped);

  initStringInfo(&value);
  while (!dlist_is_empty(&unreported)) {
    Statement* statement = dlist_container(Statement, link, dlist_pop_head_node(&unreported));
    resetStringInfo(&value);
    // A single byte stands for a statement beyond the limit.
    if (reported_bytes + strlen(statement->source->query_string) > LARGEST_PART)
      pq_sendbyte(&value, 0);
    else
      describe(statement, &value);
    put_entry(report, statement->part, statement->id, value.data, value.len);
    reported_bytes += statement->length = value.len;
  }
}

static List* parse(const char* text, bool standard_strings) {
  int level;
  List* statements;
  if (standard_strings == has_standard_strings()) return pg_parse_query(text);

  level = NewGUCNestLevel();
  set_config_option("standard_conforming_strings",
                    standard_strings ? "on" : "off",
                    PGC_USERSET,
                    PGC_S_SESSION,
                    GUC_ACTION_SAVE,
                    true,
                    ERROR,
                    false);
  statements = pg_parse_query(text);
  AtEOXact_GUC(true, level);
  return statements;
}

// The text of a PREPARE is the client's whole message, of which nothing else may run again. Versions
// differ in whether a statement's location includes the space before it.
static RawStmt* prepared_at(List* statements, int location) {
  ListCell* cell;
  foreach (cell, statements) {
    RawStmt* raw = lfirst(cell);
    if (raw->stmt_len > 0 && raw->stmt_location + raw->stmt_len <= location) continue;
    if (!IsA(raw->stmt, PrepareStmt)) break;
    raw->stmt = ((PrepareStmt*)raw->stmt)->query;
    return raw;
  }
  elog(ERROR, "the text of a prepared statement has no PREPARE");
  return NULL;
}

static TupleDesc get_columns(StringInfo in) {
  List* targets = NIL;
  if (pq_getmsgbyte(in) == 0) return NULL;
  while (in->cursor < in->len && list_length(targets) < MaxTupleAttributeNumber) {
    char* name = pstrdup(get_text(in));
    const Oid type = get_object(in, TYPEOID);
    const int32 modifier = (int32)pq_getmsgint(in, 4);
    const Oid collation = get_object(in, COLLOID);
    // If the type has been dropped, only the use of this statement fails.
    const bool exists = SearchSysCacheExists1(TYPEOID, ObjectIdGetDatum(type));
    Var* column = makeVar(1, 1, exists ? type : UNKNOWNOID, modifier, collation, 0);
    targets =
        lappend(targets, makeTargetEntry((Expr*)column, list_length(targets) + 1, name, false));
  }
  return ExecTypeFromTL(targets);
}

// Turns an empty statement into this one.
static void fill(CachedPlanSource* source, const char* text, RawStmt* raw, StringInfo in) {
  const uint32 count = pq_getmsgint(in, 4);
  Oid* types = MemoryContextAlloc(source->context, count * sizeof(Oid));
  List* queries = NIL;
  TupleDesc columns;
  MemoryContext context;

  for (uint32 at = 0; at < count; at++) types[at] = get_object(in, TYPEOID);
  columns = get_columns(in);
  // The server never analyses such a statement again, and so never checks its columns. Those of FETCH
  // and EXECUTE depend on other objects, and only describe the statement.
  if (raw == NULL) {
    columns = NULL;
  } else if (!analyze_requires_snapshot(raw)) {
    queries = pg_analyze_and_rewrite_fixedparams(copyObjectImpl(raw), text, types, count, NULL);
    if (!IsA(raw->stmt, FetchStmt) && !IsA(raw->stmt, ExecuteStmt))
      columns = UtilityTupleDescriptor(linitial_node(Query, queries)->utilityStmt);
  }

  context = MemoryContextSwitchTo(source->context);
  source->raw_parse_tree = copyObjectImpl(raw);
  source->query_string = pstrdup(text);
  source->commandTag = raw == NULL ? CMDTAG_UNKNOWN : CreateCommandTag(raw->stmt);
  source->param_types = types;
  source->num_params = (int)count;
  source->resultDesc = columns == NULL ? NULL : CreateTupleDescCopy(columns);
  source->query_list = copyObjectImpl(queries);
  source->is_valid = raw == NULL || queries != NIL;
  MemoryContextSetIdentifier(source->context, source->query_string);
  MemoryContextSwitchTo(context);
}

void restore_statement(StringInfo in) {
  const char* name = pq_getmsgrawstring(in);
  const char* text = get_text(in);
  const int encoding = pq_getmsgbyte(in);
  const bool from_sql = pq_getmsgbyte(in) != 0, standard_strings = pq_getmsgbyte(in) != 0;
  const int location = (int)pq_getmsgint(in, 4);
  List* statements = parse(text, standard_strings);
  RawStmt* raw = statements == NIL ? NULL : linitial(statements);
  CachedPlanSource* source;

  if (from_sql) raw = prepared_at(statements, location);
  if (!PG_VALID_ENCODING(encoding)) elog(ERROR, "a prepared statement has an unknown encoding");
  // Only a Parse can make the unnamed statement, so the message of the restore becomes it.
  if (name[0] == '\0') {
    fill(newest->source, text, raw, in);
    newest->standard_strings = standard_strings;
    note_types(newest);
    return;
  }

  name = pg_any_to_server(name, (int)strlen(name), encoding);
  source = CreateCachedPlan(NULL, "", CMDTAG_UNKNOWN);
  CompleteCachedPlan(source, NIL, NULL, NULL, 0, NULL, NULL, CURSOR_OPT_PARALLEL_OK, true);
  fill(source, text, raw, in);
  StorePreparedStatement(name, source, from_sql);
  follow(source, name, from_sql)->standard_strings = standard_strings;
}
