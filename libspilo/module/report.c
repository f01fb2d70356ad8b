// Reports a session's state to the router. session.md has the format.
#include "module.h"

#include <poll.h>
#include <sys/ioctl.h>

#include "access/genam.h"
#include "access/table.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/indexing.h"
#include "catalog/namespace.h"
#include "catalog/pg_depend.h"
#include "catalog/pg_namespace.h"
#include "libpq/libpq.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "session.h"
#include "storage/ipc.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/guc.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/portal.h"
#include "utils/timestamp.h"

#define REPORT_MESSAGE '~'

// What the router has from this connection.
static struct {
  uint32 count;
  char risks, modes, replay_facts;
  int length_of_defaults;  // without the origin
  XLogRecPtr position;
  struct {
    char* value;
    int length;
  } parts[PART_RESTORED];
} reported;

static bool is_new(Part part, StringInfo value) {
  return value->len != reported.parts[part].length ||
         (value->len > 0 && memcmp(value->data, reported.parts[part].value, value->len) != 0);
}

// Adds the value unless the router has it already, and empties the value.
static void put_change(StringInfo report, Part part, StringInfo value) {
  if (is_new(part, value)) {
    put_entry(report, part, 0, value->data, value->len);
    if (reported.parts[part].value != NULL) pfree(reported.parts[part].value);
    reported.parts[part].value = MemoryContextAlloc(TopMemoryContext, value->len);
    reported.parts[part].length = value->len;
    memcpy(reported.parts[part].value, value->data, value->len);
  }
  resetStringInfo(value);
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

// The origin follows the defaults in one entry: the module of 0.5.0 ignores further bytes there, but
// it refuses an unknown kind of entry.
static void report_origin(StringInfo report, StringInfo value) {
  if (this_transaction.has_new_defaults)
    describe_defaults(value);
  else
    appendBinaryStringInfo(value, reported.parts[PART_DEFAULTS].value, reported.length_of_defaults);
  reported.length_of_defaults = value->len;
  pq_sendint64(value, start_of_run());
  pq_sendbyte(value, this_connection.has_changed_run);
  pq_sendint32(value, login_process_id());
  describe_sequence_values(value);
  put_change(report, PART_DEFAULTS, value);
}

// The parts that a transaction can change. Call it outside of a transaction.
static void report_changes(StringInfo report, StringInfo value) {
  static const char* in_settings;
  const char *in_locks, *in_channels = NULL, *obstacle;

  if (this_connection.has_held_cursor) {
    this_connection.has_held_cursor = !ThereAreNoReadyPortals();
    AtEOXact_HashTables(false);  // that function leaves its scan open
  }
  in_locks = describe_locks(value);
  put_change(report, PART_LOCKS, value);
  if (this_connection.has_listened) in_channels = describe_channels(value);
  put_change(report, PART_CHANNELS, value);
  if (settings_may_have_changed(true)) {
    in_settings = describe_settings(value, true);
    put_change(report, PART_SETTINGS, value);
  }
  if (this_transaction.has_changed_catalogs)
    this_connection.has_temporary_objects = find_temporary_objects();

  obstacle = this_connection.pinned_by               ? this_connection.pinned_by
             : this_connection.has_temporary_objects ? "temporary_objects"
             : this_connection.has_held_cursor       ? "held_cursor"
             : has_opted_out()                       ? "opted_out"
             : in_settings                           ? in_settings
             : in_locks                              ? in_locks
                                                     : in_channels;
  if (obstacle != NULL) {
    put_text(value, obstacle);
    put_text(value, this_connection.pinned_detail);
  }
  put_change(report, PART_OBSTACLE, value);

  if (IsTransactionState()) CommitTransactionCommand();
}

static void begin_report(StringInfo report) {
  initStringInfo(report);
  pq_sendint32(report, reported.count);
}

static bool has_new_risks(void) {
  return this_connection.risks != reported.risks || this_connection.modes != reported.modes;
}

static bool has_news(void) {
  return has_new_risks() || this_connection.replay_facts != reported.replay_facts ||
         statements_have_changed();
}

static void send_report(StringInfo report) {
  const char risks[] = {this_connection.risks, this_connection.modes, this_connection.replay_facts};
  if (has_new_risks() || this_connection.replay_facts != reported.replay_facts)
    put_entry(report, PART_RISKS, 0, risks, sizeof risks);
  reported.replay_facts = this_connection.replay_facts;
  reported.risks = this_connection.risks;
  reported.modes = this_connection.modes;
  report_statements(report);
  if (report->len > (int)sizeof reported.count) {
    reported.count++;
    send_message(REPORT_MESSAGE, report->data, report->len);
  }
  pfree(report->data);
}

// Sends what a rollback would not undo, before the client can see its effect.
static void report_in_request(void) {
  StringInfoData report, value;
  HOLD_INTERRUPTS();
  begin_report(&report);
  if (this_request.has_new_snapshot) {
    initStringInfo(&value);
    describe_position(&value, NULL);
    put_change(&report, PART_POSITION, &value);
    pfree(value.data);
    this_request.has_new_snapshot = false;
  }
  send_report(&report);
  RESUME_INTERRUPTS();
}

// Waits until the router's machine has the report: the effect could otherwise outlast it.
void announce_effects(bool marker_can_be_lost) {
  int unacknowledged;
  const bool is_hidden = !(this_connection.risks & HAS_EFFECTS) &&
                         (this_connection.risks & UNMARKED || marker_can_be_lost);
  this_request.has_effects = true;
  if (!is_hidden && !(this_connection.replay_facts & QUIET)) return;
  if (is_hidden) this_connection.risks |= HAS_EFFECTS;
  this_connection.replay_facts &= ~QUIET;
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

// A later write of this request pays for the announcement with a wait in announce_effects().
void announce_long_read(void) {
  if (this_connection.replay_facts & QUIET || this_connection.risks & UNMARKED ||
      this_request.has_effects || has_begun_write() || !this_connection.is_logged_in ||
      whereToSendOutput != DestRemote || proc_exit_inprogress)
    return;
  this_connection.replay_facts |= QUIET;
  report_in_request();
  pq_flush();
}

uint32 report_committing_state(void) {
  Oid temporary_schema, toast_schema;
  StringInfoData report, value;
  if (!this_transaction.is_dirty) return 0;

  GetTempNamespaceState(&temporary_schema, &toast_schema);
  if (this_transaction.listens_anew || this_connection.has_held_cursor || has_opted_out() ||
      (this_transaction.has_changed_catalogs && OidIsValid(temporary_schema)))
    unsettle_session();
  begin_report(&report);
  initStringInfo(&value);
  // The report of an earlier commit in this request must not stand. A SET LOCAL can hide a SET.
  if (this_transaction.sends_committing || this_transaction.has_set ||
      settings_may_have_changed(false)) {
    if (describe_settings(&value, !this_transaction.has_unreported_commit) != NULL)
      unsettle_session();
    else if ((this_transaction.sends_committing |= is_new(PART_SETTINGS, &value)))
      put_entry(&report, PART_COMMITTING, 0, value.data, value.len);
  }

  const uint32 before = reported.count;
  HOLD_INTERRUPTS();
  send_report(&report);
  RESUME_INTERRUPTS();
  return reported.count != before ? reported.count : 0;
}

uint32 report_before_message(void) {
  // The router can send a Parse or a Close again, so it needs no report of them for a verdict.
  const bool is_needed = has_new_risks() || this_request.has_prepared_in_sql;
  if (!has_news() && !this_request.has_new_snapshot) return 0;
  report_in_request();
  this_request.has_prepared_in_sql = false;
  return is_needed ? reported.count : 0;
}

static void update_risks(bool is_idle) {
  if (is_idle) {
    const bool is_unmarked = session_reports == REPORTS_FOR_READS || RecoveryInProgress();
    this_connection.risks = (is_unmarked ? UNMARKED : 0) | (this_connection.risks & HAS_EFFECTS);
  } else if (this_transaction.has_unreported_commit) {
    this_connection.risks |= UNSETTLED;
  }
  if (this_connection.own_commit != InvalidXLogRecPtr &&
      this_connection.own_commit <= acknowledged_position())
    this_connection.own_commit = InvalidXLogRecPtr;
  this_connection.risks = this_connection.own_commit != InvalidXLogRecPtr
                              ? this_connection.risks | UNCONFIRMED
                              : this_connection.risks & ~UNCONFIRMED;
}

// WAL is flushed and sent in pages. The end of a page can lie inside a record, which the next
// primary then discards, or in the empty rest of a segment.
static XLogRecPtr needed_position(void) {
  const XLogRecPtr acknowledged = acknowledged_position();
  return Max(acknowledged % XLOG_BLCKSZ != 0 ? acknowledged : reported.position,
             this_connection.last_commit);
}

void report_at_end_of_request(bool is_idle) {
  const bool looks = is_idle && this_transaction.is_dirty;
  const bool exits_on_error = ExitOnAnyError;
  MemoryContext context = CurrentMemoryContext;
  StringInfoData report, value;

  if (this_transaction.is_dirty) note_end_of_request();
  update_risks(is_idle);
  const XLogRecPtr position =
      this_connection.risks & UNMARKED ? InvalidXLogRecPtr : needed_position();
  const bool with_position =
      looks || this_connection.risks & UNMARKED || position != reported.position;
  const bool with_origin =
      is_idle && (this_transaction.has_new_defaults || this_transaction.has_new_values);
  if (!with_position && !with_origin && !has_news()) return;

  // No request is open that could take an error, and the router must not miss a report.
  ExitOnAnyError = true;
  HOLD_INTERRUPTS();
  begin_report(&report);
  initStringInfo(&value);
  if (reported.parts[PART_SERVER].length == 0) {
    pq_sendint64(&value, PgStartTime);
    pq_sendint64(&value, start_of_run());
    appendBinaryStringInfo(&value, this_connection.token, TOKEN_LENGTH);
    put_change(&report, PART_SERVER, &value);
  }
  if (with_position) {
    reported.position = position;
    describe_position(&value, this_connection.risks & UNMARKED ? NULL : &position);
    put_change(&report, PART_POSITION, &value);
  }
  if (this_request.verdict != NULL)
    put_entry(&report, PART_VERDICT, 0, this_request.verdict->data, this_request.verdict->len);
  if (this_request.restore_outcome != 0)
    put_entry(&report, PART_RESTORED, 0, &this_request.restore_outcome, 1);
  if (with_origin) report_origin(&report, &value);
  if (looks) report_changes(&report, &value);
  send_report(&report);
  MemoryContextSwitchTo(context);
  RESUME_INTERRUPTS();
  ExitOnAnyError = exits_on_error;
}
