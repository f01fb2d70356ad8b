// A store plug-in that keeps its records in a table of another PostgreSQL database. See README.md.
#define _POSIX_C_SOURCE 200809L
#include <libpq-fe.h>
#include <poll.h>
#include <spilo/store_plugin.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { SETTINGS_MAX = 64 };

typedef struct {
  char* names[SETTINGS_MAX + 1];  // for libpq
  char* values[SETTINGS_MAX + 1];
  PGconn* connection;  // null: not connected
  PGresult* server;    // its system identifier and its cluster_name
  PGresult* rows;      // of the last statement
  int listens, was_warned;
  int64_t deadline_ms;
} Store;

// Versions are random, so none returns after a restore or a failover.
static const char no_table[] =
    "the table is missing; run: CREATE TABLE spilo_records (name text PRIMARY KEY,"
    " data text NOT NULL, version text NOT NULL DEFAULT gen_random_uuid())";
static const char insert_record[] =
    "INSERT INTO spilo_records (name, data) VALUES ($1, $2) ON CONFLICT DO NOTHING"
    " RETURNING version, pg_notify('spilo_records', name)";
static const char update_record[] =
    "UPDATE spilo_records SET data = $2, version = DEFAULT WHERE name = $1 AND version = $3"
    " RETURNING version, pg_notify('spilo_records', name)";
static const char delete_record[] =
    "DELETE FROM spilo_records WHERE name = $1 AND version = $2"
    " RETURNING pg_notify('spilo_records', name)";
// The store's defaults must neither weaken a commit nor hide its warnings. The timeouts end the
// backends of clients that are gone: these could hold a row lock, or use up all connections.
static const char set_up_session[] =
    "SELECT (SELECT system_identifier FROM pg_control_system()), current_setting('cluster_name'),"
    " to_regclass('spilo_records') IS NULL, set_config('synchronous_commit', 'on', false),"
    " set_config('lock_timeout', '2s', false), set_config('tcp_user_timeout', '5s', false),"
    " set_config('tcp_keepalives_idle', '2', false),"
    " set_config('tcp_keepalives_interval', '1', false),"
    " set_config('client_min_messages', 'warning', false),"
    " set_config('default_transaction_isolation', 'read committed', false)";

static int64_t now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int is_ready(Store* store, short events) {
  struct pollfd socket = {PQsocket(store->connection), events, 0};
  const int64_t left = store->deadline_ms - now_ms();
  return left > 0 && poll(&socket, 1, (int)left) > 0;
}

static void disconnect(Store* store) {
  PQfinish(store->connection);
  store->connection = NULL;
  store->listens = 0;
}

// Without `text`, reports the error of the connection.
static int fail(spilo_store_call* call, Store* store, int result, const char* text) {
  if (text == NULL) text = PQerrorMessage(store->connection);
  call->set_error(call, *text != '\0' ? text : "the database has not answered in time");
  disconnect(store);
  return result;
}

// Runs one statement as a transaction of its own, exactly once.
static int run(
    spilo_store_call* call, Store* store, const char* sql, int count, const char* const* values) {
  PGconn* connection = store->connection;
  PQclear(store->rows);
  store->rows = NULL;
  store->was_warned = 0;
  if (!PQsendQueryParams(connection, sql, count, NULL, values, NULL, NULL, 0))
    return fail(call, store, SPILO_STORE_UNKNOWN, NULL);

  for (;;) {
    int unsent;
    while ((unsent = PQflush(connection)) != 0 || PQisBusy(connection))
      if (unsent < 0 || !is_ready(store, unsent ? POLLIN | POLLOUT : POLLIN) ||
          !PQconsumeInput(connection))
        return fail(call, store, SPILO_STORE_UNKNOWN, NULL);
    PGresult* result = PQgetResult(connection);
    if (result == NULL) break;
    PQclear(store->rows);  // the commit can fail after the statement has given its rows
    store->rows = result;
  }

  const ExecStatusType status = PQresultStatus(store->rows);
  if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK) return SPILO_STORE_OK;
  const char* code = PQresultErrorField(store->rows, PG_DIAG_SQLSTATE);
  const int is_denied = code != NULL && strcmp(code, "42501") == 0;
  return fail(call, store, is_denied ? SPILO_STORE_DENIED : SPILO_STORE_UNKNOWN, NULL);
}

static void note_warning(void* store, const char* text) {
  (void)text;
  ((Store*)store)->was_warned = 1;
}

static int connect_to_primary(spilo_store_call* call, Store* store) {
  // Only the blocking call goes on to the next host after connect_timeout.
  store->connection =
      PQconnectdbParams((const char* const*)store->names, (const char* const*)store->values, 1);
  if (PQstatus(store->connection) != CONNECTION_OK)
    return fail(call, store, SPILO_STORE_UNAVAILABLE, NULL);
  PQsetNoticeProcessor(store->connection, note_warning, store);
  PQsetnonblocking(store->connection, 1);

  int result = run(call, store, set_up_session, 0, NULL);
  if (result != SPILO_STORE_OK) return result;
  PQclear(store->server);
  store->server = store->rows;
  store->rows = NULL;
  return SPILO_STORE_OK;
}

static int refuse_own_cluster(spilo_store_call* call, Store* store) {
  return fail(call,
              store,
              SPILO_STORE_INVALID,
              "the store's database is part of the cluster that it would manage, or has that "
              "cluster's name as its cluster_name; use a database on another server");
}

// Begins each call. After a failure, the call's own statement is certainly not sent.
static int prepare(spilo_store_call* call, Store* store, const char* name) {
  store->deadline_ms = now_ms() + call->limit_ms;
  // The server may have closed an idle connection, with a last message before that.
  for (int i = 0; i < 2 && store->connection != NULL; ++i)
    if (!PQconsumeInput(store->connection)) disconnect(store);
  const int is_new = store->connection == NULL;
  int result = is_new ? connect_to_primary(call, store) : SPILO_STORE_OK;

  if (result == SPILO_STORE_OK) {
    const char* slash = strrchr(name, '/');
    const char* scope = slash != NULL ? slash + 1 : name;
    if (*scope != '\0' && strcmp(scope, PQgetvalue(store->server, 0, 1)) == 0)
      return refuse_own_cluster(call, store);
    if (is_new && *PQgetvalue(store->server, 0, 2) == 't')
      return fail(call, store, SPILO_STORE_INVALID, no_table);
  }
  return result == SPILO_STORE_UNKNOWN ? SPILO_STORE_UNAVAILABLE : result;
}

static int store_get(spilo_store_call* call, void* handle, const char* name) {
  Store* store = handle;
  int result = prepare(call, store, name);
  if (result == SPILO_STORE_OK)
    result = run(call, store, "SELECT data, version FROM spilo_records WHERE name = $1", 1, &name);
  if (result != SPILO_STORE_OK) return result;
  if (PQntuples(store->rows) == 0) return SPILO_STORE_NOT_FOUND;

  call->set_data(call, PQgetvalue(store->rows, 0, 0), (size_t)PQgetlength(store->rows, 0, 0));
  call->set_version(call, PQgetvalue(store->rows, 0, 1));
  return SPILO_STORE_OK;
}

static int store_put(spilo_store_call* call,
                     void* handle,
                     const char* name,
                     const char* data,
                     size_t size,
                     const char* expected) {
  Store* store = handle;
  const char* values[] = {name, data, expected};
  char own_key[64];
  (void)size;
  int result = prepare(call, store, name);
  if (result != SPILO_STORE_OK) return result;
  // The key `initialize` has the system identifier of the managed cluster.
  snprintf(own_key, sizeof own_key, "\"%s\"", PQgetvalue(store->server, 0, 0));
  if (strstr(data, own_key) != NULL) return refuse_own_cluster(call, store);

  result = run(call, store, expected ? update_record : insert_record, expected ? 3 : 2, values);
  if (result != SPILO_STORE_OK) return result;
  // PostgreSQL reports success with a warning if its wait for a synchronous standby is cancelled.
  if (store->was_warned)
    return fail(
        call, store, SPILO_STORE_UNKNOWN, "the commit had a warning; see the database's log");
  if (PQntuples(store->rows) == 0) return SPILO_STORE_CONFLICT;
  call->set_version(call, PQgetvalue(store->rows, 0, 0));
  return SPILO_STORE_OK;
}

static int store_remove(spilo_store_call* call,
                        void* handle,
                        const char* name,
                        const char* expected) {
  Store* store = handle;
  const char* values[] = {name, expected};
  int result = prepare(call, store, name);
  if (result == SPILO_STORE_OK) result = run(call, store, delete_record, 2, values);
  return result == SPILO_STORE_OK && PQntuples(store->rows) == 0 ? SPILO_STORE_CONFLICT : result;
}

static int store_list(spilo_store_call* call, void* handle, const char* prefix) {
  Store* store = handle;
  const char* sql = "SELECT name FROM spilo_records WHERE starts_with(name, $1)";
  int result = prepare(call, store, "");
  if (result == SPILO_STORE_OK) result = run(call, store, sql, 1, &prefix);
  for (int row = 0; result == SPILO_STORE_OK && row < PQntuples(store->rows); ++row)
    call->add_name(call, PQgetvalue(store->rows, row, 0));
  return result;
}

static int was_notified(Store* store, const char* name) {
  int found = 0;
  for (PGnotify* one; (one = PQnotifies(store->connection)) != NULL; PQfreemem(one))
    found |= strcmp(one->extra, name) == 0;
  return found;
}

static int store_wait(spilo_store_call* call, void* handle, const char* name, const char* version) {
  Store* store = handle;
  int result = prepare(call, store, name);
  if (result == SPILO_STORE_OK && !store->listens)
    result = run(call, store, "LISTEN spilo_records", 0, NULL);
  if (result != SPILO_STORE_OK) return result;
  store->listens = 1;

  was_notified(store, name);  // the next statement sees these changes
  result = run(call, store, "SELECT version FROM spilo_records WHERE name = $1", 1, &name);
  if (result != SPILO_STORE_OK) return result;
  const char* current = PQntuples(store->rows) > 0 ? PQgetvalue(store->rows, 0, 0) : "";
  if (strcmp(current, version != NULL ? version : "") != 0) return SPILO_STORE_OK;

  while (!was_notified(store, name) && is_ready(store, POLLIN))
    if (!PQconsumeInput(store->connection)) return fail(call, store, SPILO_STORE_UNAVAILABLE, NULL);
  return SPILO_STORE_OK;
}

static void store_close(void* handle) {
  Store* store = handle;
  disconnect(store);
  PQclear(store->server);
  PQclear(store->rows);
  for (int i = 0; i < SETTINGS_MAX; ++i) {
    free(store->names[i]);
    free(store->values[i]);
  }
  free(store);
}

static int add_setting(Store* store, const char* name, const char* value) {
  int i = 0;
  while (store->names[i] != NULL) ++i;
  if (i == SETTINGS_MAX) return 0;
  store->names[i] = strdup(name);
  store->values[i] = strdup(value);
  return store->names[i] != NULL && store->values[i] != NULL;
}

// The settings are libpq's connection parameters. A later one replaces an earlier one.
static int store_open(spilo_store_call* call,
                      const char* const* names,
                      const char* const* values,
                      void** handle) {
  Store* store = calloc(1, sizeof *store);
  int ok = store != NULL && add_setting(store, "connect_timeout", "2") &&
           add_setting(store, "fallback_application_name", "spilo pgstore");
  char text[4096], error[256] = "the settings are too many or too long, or the memory is full";
  for (int i = 0; ok && names[i] != NULL; ++i) {
    const char* url = strcmp(names[i], "url") == 0 ? strstr(values[i], "://") : NULL;
    const int size =
        snprintf(text, sizeof text, url ? "postgresql%s" : "%s=", url ? url : names[i]);
    PQconninfoOption* known = PQconninfoParse(text, NULL);  // its message could show a password
    if (!known) snprintf(error, sizeof error, "libpq does not accept `%s`; correct it", names[i]);
    ok = known && size < (int)sizeof text &&
         add_setting(store, url ? "dbname" : names[i], url ? text : values[i]);
    PQconninfoFree(known);
  }
  if (ok && add_setting(store, "target_session_attrs", "read-write") &&
      add_setting(store, "client_encoding", "UTF8")) {
    *handle = store;
    return SPILO_STORE_OK;
  }
  if (store != NULL) store_close(store);
  call->set_error(call, error);
  return SPILO_STORE_INVALID;
}

const spilo_store_plugin* spilo_store_entry(void) {
  static const spilo_store_plugin plugin = {SPILO_STORE_INTERFACE,
                                            sizeof plugin,
                                            store_open,
                                            store_close,
                                            store_get,
                                            store_put,
                                            store_remove,
                                            store_list,
                                            store_wait};
  return &plugin;
}
