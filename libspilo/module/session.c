// Reports a session's state to the router before each ReadyForQuery, and restores such a state on a
// new connection. session.md has the format.
#include "module.h"

#include <limits.h>
#include <poll.h>
#include <sys/ioctl.h>

#include "access/genam.h"
#include "access/parallel.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_namespace.h"
#include "commands/async.h"
#include "executor/executor.h"
#include "libpq/libpq.h"
#include "libpq/pqformat.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "session.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/portal.h"
#include "utils/timestamp.h"

#define REPORT_MESSAGE '~'
#define RESTORE_PREFIX "--spilo restore 1 "

// What a crash would mean for the session now.
enum {
  UNSETTLED = 1,    // it has state that no report has shown, and that a rollback would keep
  UNCONFIRMED = 2,  // its last commit can be lost
  UNMARKED = 4,     // its commits have no markers
  HAS_EFFECTS = 8,  // it has had effects that no marker may show
};

int session_reports;
bool session_is_dirty = true;

static uint32 report_number;
static struct {
  char* value;
  int length;
} reported[PART_RESTORED];
static const char* pinned_by;
static char pinned_detail[NAMEDATALEN];
static bool has_listened, has_held_cursor, has_changed_catalogs, has_temporary_objects;
static bool has_new_defaults = true, may_restore = true;
static char restore_outcome;
static StringInfo verdict;  // for the next report
static bool has_prepared_in_sql;
static char risks, reported_risks;
static bool listens_anew, has_unreported_commit, sends_committing,
    has_set;                   // since the last idle report
static XLogRecPtr own_commit;  // invalid once it is acknowledged
static XLogRecPtr last_commit, reported_position;

void pin_session(const char* reason, const char* detail) {
  if (pinned_by != NULL) return;
  pinned_by = reason;
  strlcpy(pinned_detail, detail, sizeof pinned_detail);
  unsettle_session();
}

void unsettle_session(void) {
  session_is_dirty = true;
  risks |= UNSETTLED;
}

void need_catalogs(void) {
  if (!IsTransactionState()) StartTransactionCommand();
}

// All texts are in the server's encoding, so that client_encoding has no effect on them.
void put_text(StringInfo out, const char* text) {
  appendBinaryStringInfo(out, text, (int)strlen(text) + 1);
}

const char* get_text(StringInfo in) {
  const char* text = pq_getmsgrawstring(in);
  pg_verifymbstr(text, (int)strlen(text), false);
  return text;
}

void put_entry(StringInfo report, Part part, uint64 id, const char* value, int length) {
  pq_sendbyte(report, part);
  pq_sendint64(report, id);
  pq_sendint32(report, length);
  appendBinaryStringInfo(report, value, length);
}

static bool is_new(Part part, StringInfo value) {
  return value->len != reported[part].length ||
         (value->len > 0 && memcmp(value->data, reported[part].value, value->len) != 0);
}

// Adds the value unless the router has it already, and empties the value.
static void put_change(StringInfo report, Part part, StringInfo value) {
  if (is_new(part, value)) {
    put_entry(report, part, 0, value->data, value->len);
    if (reported[part].value != NULL) pfree(reported[part].value);
    reported[part].value = MemoryContextAlloc(TopMemoryContext, value->len);
    reported[part].length = value->len;
    memcpy(reported[part].value, value->data, value->len);
  }
  resetStringInfo(value);
}

static const char* describe_channels(StringInfo out) {
  LOCAL_FCINFO(call, 0);
  ReturnSetInfo result = {.type = T_ReturnSetInfo, .allowedModes = SFRM_ValuePerCall};
  FmgrInfo function;

  result.econtext = CreateStandaloneExprContext();
  fmgr_info(F_PG_LISTENING_CHANNELS, &function);
  InitFunctionCallInfoData(*call, &function, 0, InvalidOid, NULL, (Node*)&result);
  for (Datum name = FunctionCallInvoke(call); result.isDone != ExprEndResult;
       name = FunctionCallInvoke(call))
    put_text(out, TextDatumGetCString(name));
  FreeExprContext(result.econtext, true);

  if (out->len <= LARGEST_PART) return NULL;
  resetStringInfo(out);
  return "too_large";
}

static void restore_channels(StringInfo in) {
  PreventCommandDuringRecovery("LISTEN");
  has_listened = true;
  while (in->cursor < in->len) {
    const char* name = get_text(in);
    if (strlen(name) >= NAMEDATALEN) elog(ERROR, "the name of a channel is too long");
    Async_Listen(name);
  }
}

static bool find_temporary_objects(void) {
  Oid schema, toast_schema;
  ScanKeyData keys[2];
  Relation dependencies;
  SysScanDesc scan;
  bool found;

  GetTempNamespaceState(&schema, &toast_schema);
  if (!OidIsValid(schema)) return false;
  need_catalogs();
  ScanKeyInit(&keys[0],
              Anum_pg_depend_refclassid,
              BTEqualStrategyNumber,
              F_OIDEQ,
              ObjectIdGetDatum(NamespaceRelationId));
  ScanKeyInit(
      &keys[1], Anum_pg_depend_refobjid, BTEqualStrategyNumber, F_OIDEQ, ObjectIdGetDatum(schema));
  dependencies = table_open(DependRelationId, AccessShareLock);
  scan = systable_beginscan(dependencies, DependReferenceIndexId, true, NULL, 2, keys);
  found = HeapTupleIsValid(systable_getnext(scan));
  systable_endscan(scan);
  table_close(dependencies, AccessShareLock);
  return found;
}

static bool has_opted_out(void) {
  const char* value = GetConfigOption("spilo.move", true, false);
  bool moves;
  return value != NULL && parse_bool(value, &moves) && !moves;
}

// The parts that a transaction can change. Call it outside of a transaction.
static void report_changes(StringInfo report, StringInfo value) {
  static const char* in_settings;
  const char *in_locks, *in_channels = NULL, *obstacle;

  if (has_held_cursor) {
    has_held_cursor = !ThereAreNoReadyPortals();
    AtEOXact_HashTables(false);  // that function leaves its scan open
  }
  in_locks = describe_locks(value);
  put_change(report, PART_LOCKS, value);
  if (has_listened) in_channels = describe_channels(value);
  put_change(report, PART_CHANNELS, value);
  if (has_new_defaults) {
    describe_defaults(value);
    put_change(report, PART_DEFAULTS, value);
  }
  if (settings_may_have_changed(true)) {
    in_settings = describe_settings(value, true);
    put_change(report, PART_SETTINGS, value);
  }
  if (has_changed_catalogs) has_temporary_objects = find_temporary_objects();

  obstacle = pinned_by               ? pinned_by
             : has_temporary_objects ? "temporary_objects"
             : has_held_cursor       ? "held_cursor"
             : has_opted_out()       ? "opted_out"
             : in_settings           ? in_settings
             : in_locks              ? in_locks
                                     : in_channels;
  if (obstacle != NULL) {
    put_text(value, obstacle);
    put_text(value, pinned_detail);
  }
  put_change(report, PART_OBSTACLE, value);

  if (IsTransactionState()) CommitTransactionCommand();
  has_new_defaults = has_changed_catalogs = has_unreported_commit = false;
  // No hook sees the message Close for a cursor.
  session_is_dirty = has_held_cursor;
}

static void begin_report(StringInfo report) {
  initStringInfo(report);
  pq_sendint32(report, report_number);
}

static void send_report(StringInfo report) {
  if (risks != reported_risks) put_entry(report, PART_RISKS, 0, &risks, 1);
  reported_risks = risks;
  report_statements(report);
  if (report->len > (int)sizeof report_number) {
    report_number++;
    send_message(REPORT_MESSAGE, report->data, report->len);
  }
  pfree(report->data);
}

// Sends what a rollback would not undo, before the client can see its effect.
static void report_in_request(void) {
  StringInfoData report;
  HOLD_INTERRUPTS();
  begin_report(&report);
  send_report(&report);
  RESUME_INTERRUPTS();
}

// Waits until the router's machine has the report: the effect could otherwise outlast it.
void announce_effects(bool marker_can_be_lost) {
  int unacknowledged;
  if (risks & HAS_EFFECTS || !(risks & UNMARKED || marker_can_be_lost)) return;
  risks |= HAS_EFFECTS;
  report_in_request();
  pq_flush();
  HOLD_CANCEL_INTERRUPTS();
  while (MyProcPort->raddr.addr.ss_family != AF_UNIX &&
         ioctl(MyProcPort->sock, TIOCOUTQ, &unacknowledged) == 0 && unacknowledged > 0) {
    struct pollfd socket = {.fd = MyProcPort->sock};
    if (poll(&socket, 1, 1) > 0) ereport(FATAL, errmsg("connection to client lost"));
    CHECK_FOR_INTERRUPTS();
  }
  RESUME_CANCEL_INTERRUPTS();
  CHECK_FOR_INTERRUPTS();
}

void report_committing_state(void) {
  Oid temporary_schema, toast_schema;
  StringInfoData report, value;
  if (!session_is_dirty) return;

  GetTempNamespaceState(&temporary_schema, &toast_schema);
  if (listens_anew || has_held_cursor || has_opted_out() ||
      (has_changed_catalogs && OidIsValid(temporary_schema)))
    unsettle_session();
  begin_report(&report);
  initStringInfo(&value);
  // The report of an earlier commit in this request must not stand. A SET LOCAL can hide a SET.
  if (sends_committing || has_set || settings_may_have_changed(false)) {
    if (describe_settings(&value, !has_unreported_commit) != NULL)
      unsettle_session();
    else if ((sends_committing |= is_new(PART_SETTINGS, &value)))
      put_entry(&report, PART_COMMITTING, 0, value.data, value.len);
  }

  const uint32 before = report_number;
  HOLD_INTERRUPTS();
  send_report(&report);
  RESUME_INTERRUPTS();
  if (report_number != before) need_report_before_commit(report_number);
}

static void update_risks(bool is_idle) {
  if (is_idle) {
    const bool is_unmarked = session_reports == REPORTS_FOR_READS || RecoveryInProgress();
    risks = (is_unmarked ? UNMARKED : 0) | (risks & HAS_EFFECTS);
    listens_anew = has_unreported_commit = sends_committing = has_set = false;
  }
  if (has_unreported_commit) risks |= UNSETTLED;
  if (own_commit != InvalidXLogRecPtr && own_commit <= acknowledged_position())
    own_commit = InvalidXLogRecPtr;
  risks = own_commit != InvalidXLogRecPtr ? risks | UNCONFIRMED : risks & ~UNCONFIRMED;
}

// WAL is flushed and sent in pages. The end of a page can lie inside a record, which the next
// primary then discards, or in the empty rest of a segment.
static XLogRecPtr needed_position(void) {
  const XLogRecPtr acknowledged = acknowledged_position();
  return Max(acknowledged % XLOG_BLCKSZ != 0 ? acknowledged : reported_position, last_commit);
}

static void report_at_end_of_request(void) {
  const bool is_idle = !IsTransactionOrTransactionBlock();
  const bool looks = is_idle && session_is_dirty;
  const bool exits_on_error = ExitOnAnyError;
  MemoryContext context = CurrentMemoryContext;
  StringInfoData report, value;

  if (session_is_dirty) note_end_of_request();
  update_risks(is_idle);
  const XLogRecPtr position = risks & UNMARKED ? InvalidXLogRecPtr : needed_position();
  const bool with_position = looks || (risks & UNMARKED ? is_idle : position != reported_position);
  if (!with_position && risks == reported_risks && !statements_have_changed()) return;

  // No request is open that could take an error, and the router must not miss a report.
  ExitOnAnyError = true;
  HOLD_INTERRUPTS();
  begin_report(&report);
  initStringInfo(&value);
  if (reported[PART_SERVER].length == 0) {
    pq_sendint64(&value, PgStartTime);
    pq_sendint64(&value, start_of_run());
    appendBinaryStringInfo(&value, session_token(), TOKEN_LENGTH);
    put_change(&report, PART_SERVER, &value);
    prepare_last_word();
  }
  if (with_position) {
    reported_position = position;
    describe_position(&value, risks & UNMARKED ? NULL : &position);
    put_change(&report, PART_POSITION, &value);
  }
  if (verdict != NULL) put_entry(&report, PART_VERDICT, 0, verdict->data, verdict->len);
  if (restore_outcome != 0) put_entry(&report, PART_RESTORED, 0, &restore_outcome, 1);
  if (verdict != NULL) pfree(verdict->data);
  verdict = NULL;
  restore_outcome = 0;
  if (looks) report_changes(&report, &value);
  send_report(&report);
  MemoryContextSwitchTo(context);
  RESUME_INTERRUPTS();
  ExitOnAnyError = exits_on_error;
}

static void give_verdict(StringInfo question) {
  static StringInfoData found;
  MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);
  initStringInfo(&found);
  MemoryContextSwitchTo(context);
  describe_verdict(question, &found);
  verdict = &found;
}

// Any client can send such a message. So a restore trusts no byte, and has only the rights of the
// session's role. Returns false, and changes nothing, if the server lacks WAL that the session saw.
static bool restore(StringInfo in) {
  while (in->cursor < in->len) {
    const int part = pq_getmsgbyte(in);
    StringInfoData value = {0};
    pq_getmsgint64(in);
    value.len = (int)pq_getmsgint(in, 4);
    value.data = palloc(value.len + (Size)1);
    pq_copymsgbytes(in, value.data, value.len);
    value.data[value.len] = '\0';

    if (part == PART_POSITION) {
      if (!has_replayed(&value)) return false;
    } else if (part == PART_LOCKS) {
      restore_locks(&value);
    } else if (part == PART_DEFAULTS) {
      restore_defaults(&value);
    } else if (part == PART_SETTINGS) {
      restore_settings(&value);
    } else if (part == PART_CHANNELS) {
      restore_channels(&value);
    } else if (part == PART_PARSED || part == PART_PREPARED) {
      restore_statement(&value);
    } else if (part == PART_VERDICT) {
      give_verdict(&value);
    } else {
      elog(ERROR, "the session's state has a part of the unknown kind %d", part);
    }
  }
  return true;
}

// The router sends the state as the text of a Parse, in a comment. So no statement runs, and the
// message can become the session's unnamed statement.
static void restore_if_asked(void) {
  char* digits = unconstify(char*, debug_query_string);
  StringInfoData in = {0};

  may_restore = false;
  if (digits == NULL || strncmp(digits, RESTORE_PREFIX, strlen(RESTORE_PREFIX)) != 0) return;
  digits += strlen(RESTORE_PREFIX);
  in.data = palloc(strlen(digits) / 2 + 1);
  in.len = (int)hex_decode(digits, strlen(digits), in.data);
  // The settings can be secret, so neither the log nor pg_stat_activity gets them.
  digits[0] = '\0';
  pgstat_report_activity(STATE_RUNNING, debug_query_string);

  session_is_dirty = has_new_defaults = true;
  restore_outcome = restore(&in) ? 'd' : 'b';
  may_restore = restore_outcome == 'b' || verdict != NULL;
}

bool session_admits(char type, const char* body, size_t length) {
  if (session_reports == 0 || IsParallelWorker()) return true;
  // PostgreSQL has given up the wait of a commit. It still queues the CommandComplete, and relies
  // on never sending it. But the last word sends all that is queued.
  if (whereToSendOutput != DestRemote) return false;
  if (type == '1') {
    note_parse();
    if (may_restore) restore_if_asked();
  } else if (type == 'C' || type == 'E') {
    may_restore = false;
  }
  if (type == 'E' && report_number > 0 && strcmp(field_of(body, length, 'V'), "FATAL") == 0)
    say_last_word();

  const bool is_replaced = replaces_message_of_loss(type, body, length);
  if (type == 'Z') {
    report_at_end_of_request();
  } else if (type != 'E' && type != 'N' && (risks != reported_risks || statements_have_changed())) {
    // The router can send a Parse or a Close again, so it needs no report of them for a verdict.
    const bool is_needed = risks != reported_risks || has_prepared_in_sql;
    report_in_request();
    if (is_needed) need_report_before_commit(report_number);
    has_prepared_in_sql = false;
  }
  note_answer(type, body, length);
  return !is_replaced;
}

void note_utility(const Node* statement) {
  session_is_dirty = true;
  if (IsA(statement, VariableSetStmt)) note_setting();
  if (IsA(statement, ListenStmt)) has_listened = listens_anew = true;
  if (IsA(statement, DeallocateStmt) || IsA(statement, PrepareStmt)) has_prepared_in_sql = true;
  if (IsA(statement, DeclareCursorStmt))
    has_held_cursor |= (((const DeclareCursorStmt*)statement)->options & CURSOR_OPT_HOLD) != 0;
}

void note_setting(void) {
  has_set = true;
}

void note_catalog_change(void) {
  session_is_dirty = has_changed_catalogs = true;
}

void note_commit(XLogRecPtr end) {
  own_commit = Max(own_commit, end);
  last_commit = Max(last_commit, end);
  has_unreported_commit |= session_is_dirty;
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
  functions_init();
  session_hooks_init();
}
