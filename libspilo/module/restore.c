// Restores a session's state on a new connection, and passes on the router's question for a verdict.
#include "module.h"

#include "catalog/namespace.h"
#include "commands/async.h"
#include "commands/prepare.h"
#include "commands/sequence.h"
#include "libpq/pqformat.h"
#include "pgstat.h"
#include "session.h"
#include "tcop/tcopprot.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/portal.h"
#include "utils/snapmgr.h"

#define RESTORE_PREFIX "--spilo restore 1 "

static void give_verdict(StringInfo question) {
  static StringInfoData found;
  MemoryContext context = MemoryContextSwitchTo(TopMemoryContext);
  initStringInfo(&found);
  MemoryContextSwitchTo(context);
  describe_verdict(question, &found);
  this_request.verdict = &found;
}

// A login trigger has run again, and the client must not take its state for the session's own.
// restore_settings() does the rest of a DISCARD ALL.
static void discard_state_of_login(void) {
  Oid schema, toast_schema;
  PortalHashTableDeleteAll();
  DropAllPreparedStatements();
  Async_UnlistenAll();
  LockReleaseSession(USER_LOCKMETHOD);
  ResetSequenceCaches();
  forget_sequence_values();
  GetTempNamespaceState(&schema, &toast_schema);
  if (!OidIsValid(schema)) return;
  PushActiveSnapshot(GetTransactionSnapshot());
  ResetTempTableNamespace();
  PopActiveSnapshot();
}

// Returns whether the session comes from this run of the server. The router can lack the last report
// of a session that was interrupted, so only an idle one gets its sequence values back.
static bool restore_origin(StringInfo in, bool was_idle) {
  if (in->cursor == in->len) return false;
  const bool is_same_run = pq_getmsgint64(in) == start_of_run();
  this_connection.has_changed_run = pq_getmsgbyte(in) != 0 || !is_same_run;
  restore_process_id((int32)pq_getmsgint(in, 4));
  if (was_idle) restore_sequence_values(in);
  return is_same_run;
}

static void refuse_overtaken(void) {
  ereport(
      ERROR,
      errcode(ERRCODE_OBJECT_IN_USE),
      errmsg(
          "another client has notified, or has asked for an advisory lock of the moved session"));
}

// The check takes a lock of the whole server, so a client must not be able to delay its commit then.
void finish_restore(void) {
  if (!this_transaction.restores_listener) return;
  this_transaction.restores_listener = false;
  if (has_database_had_notification()) refuse_overtaken();
}

// Any client can send such a message. So a restore trusts no byte, and has only the rights of the
// session's role. Returns false, and changes nothing, if the server lacks WAL that the session saw.
static bool restore(StringInfo in) {
  bool was_idle = true, has_state = false, is_same_run = false, listens = false;
  while (in->cursor < in->len) {
    const int part = pq_getmsgbyte(in);
    StringInfoData value = {0};
    const int64 number = pq_getmsgint64(in);
    value.len = (int)pq_getmsgint(in, 4);
    value.data = palloc(value.len + (Size)1);
    pq_copymsgbytes(in, value.data, value.len);
    value.data[value.len] = '\0';

    if (part != PART_POSITION && part != PART_VERDICT && !has_state) {
      discard_state_of_login();
      has_state = this_connection.has_changed_run = true;
    }
    if (part == PART_POSITION) {
      was_idle = number == 1;
      if (!has_replayed(&value)) return false;
    } else if (part == PART_LOCKS) {
      restore_locks(&value);
    } else if (part == PART_DEFAULTS) {
      restore_defaults(&value);
      is_same_run = restore_origin(&value, was_idle);
    } else if (part == PART_SETTINGS) {
      restore_settings(&value);
    } else if (part == PART_CHANNELS) {
      restore_channels(&value);
      listens = true;
    } else if (part == PART_PARSED || part == PART_PREPARED) {
      restore_statement(&value);
    } else if (part == PART_VERDICT) {
      give_verdict(&value);
    } else if (part == PART_REPLAY) {
      expect_replay(&value);
    } else {
      elog(ERROR, "the session's state has a part of the unknown kind %d", part);
    }
  }
  if (has_state && !is_same_run && has_lock_had_rival()) refuse_overtaken();
  this_transaction.restores_listener = listens && !is_same_run;
  return true;
}

// The router sends the state as the text of a Parse, in a comment. So no statement runs, and the
// message can become the session's unnamed statement.
void restore_if_asked(void) {
  char* digits = unconstify(char*, debug_query_string);
  StringInfoData in = {0};

  this_connection.may_restore = false;
  if (digits == NULL || strncmp(digits, RESTORE_PREFIX, strlen(RESTORE_PREFIX)) != 0) return;
  digits += strlen(RESTORE_PREFIX);
  in.data = palloc(strlen(digits) / 2 + 1);
  in.len = (int)hex_decode(digits, strlen(digits), in.data);
  // The settings can be secret, so neither the log nor pg_stat_activity gets them.
  digits[0] = '\0';
  pgstat_report_activity(STATE_RUNNING, debug_query_string);

  this_transaction.is_dirty = this_transaction.has_new_defaults = true;
  this_request.restore_outcome = restore(&in) ? 'd' : 'b';
  this_connection.may_restore = this_request.restore_outcome == 'b' || this_request.verdict != NULL;
}
