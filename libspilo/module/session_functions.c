// Tells from the functions that a session runs whether its state may have changed, whether it may
// have state that no report can show, and whether it acts outside its transaction.
#include "module.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/proclang.h"
#include "session.h"
#include "utils/builtins.h"
#include "utils/fmgrtab.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

enum {
  HARMLESS,
  CHANGES_STATE,
  SETS,
  TAKES_LOCK,
  SETS_SEED,
  BINDS_TO_SERVER,
  NOTIFIES,
  ACTS_OUTSIDE
};

// The beginnings of names in C.
static const struct {
  const char* prefix;
  char effect;
} notable_builtins[] = {
    {"set_config_by_name", SETS},
    {"pg_advisory_lock", TAKES_LOCK},
    {"pg_advisory_unlock", CHANGES_STATE},
    {"pg_try_advisory_lock", TAKES_LOCK},
    {"setseed", SETS_SEED},
    {"pg_backup_start", BINDS_TO_SERVER},
    {"pg_start_backup", BINDS_TO_SERVER},
    {"pg_replication_origin_session_setup", BINDS_TO_SERVER},
    // The slot can be temporary.
    {"pg_create_logical_replication_slot", BINDS_TO_SERVER},
    {"pg_create_physical_replication_slot", BINDS_TO_SERVER},
    {"pg_copy_logical_replication_slot", BINDS_TO_SERVER},
    {"pg_copy_physical_replication_slot", BINDS_TO_SERVER},
    {"pg_notify", NOTIFIES},
    {"be_lo_export", ACTS_OUTSIDE},
    {"pg_backup_stop", ACTS_OUTSIDE},
    {"pg_cancel_backend", ACTS_OUTSIDE},
    {"pg_create_restore_point", ACTS_OUTSIDE},
    {"pg_drop_replication_slot", ACTS_OUTSIDE},
    {"pg_logical_emit_message", ACTS_OUTSIDE},
    {"pg_logical_slot_get", ACTS_OUTSIDE},
    {"pg_promote", ACTS_OUTSIDE},
    {"pg_replication_origin_advance", ACTS_OUTSIDE},
    {"pg_replication_slot_advance", ACTS_OUTSIDE},
    {"pg_stop_backup", ACTS_OUTSIDE},
    {"pg_terminate_backend", ACTS_OUTSIDE},
};

// Libraries with volatile functions that keep nothing in a session but settings.
static const char* const known_stateless =
    "plpgsql adminpack amcheck autoinc dblink file_fdw insert_username lo moddatetime pageinspect "
    "pg_buffercache pg_cron pg_freespacemap pg_prewarm pg_stat_statements pg_surgery pg_trgm "
    "pg_visibility pg_walinspect pgaudit pgcrypto pgrowlocks pgstattuple postgis postgres_fdw "
    "refint "
    "sslinfo tablefunc tcn uuid-ossp";
// Those of them that act outside the transaction.
static const char* const known_to_act_outside = "adminpack dblink pg_surgery";

static char* further_stateless;
static char effects[FirstNormalObjectId];

// A file's name can go on with a version or a suffix.
static bool is_listed(const char* name, const char* list) {
  for (size_t length; *(list += strspn(list, ", ")) != '\0'; list += length) {
    length = strcspn(list, ", ");
    if (strncmp(name, list, length) == 0 && strchr("-.", name[length]) != NULL) return true;
  }
  return false;
}

static bool is_stateless(const char* name) {
  return is_listed(name, known_stateless) || is_listed(name, further_stateless);
}

static void note_library(const char* name) {
  if (!is_stateless(name)) pin_session("extension_state", name);
  if (!is_listed(name, known_stateless) || is_listed(name, known_to_act_outside))
    mark_outside_action();
}

static void note_language(Oid oid, bool is_volatile) {
  HeapTuple row = SearchSysCache1(LANGOID, ObjectIdGetDatum(oid));
  if (!HeapTupleIsValid(row)) return;
  const FormData_pg_language language = *(Form_pg_language)GETSTRUCT(row);
  ReleaseSysCache(row);
  if (!is_stateless(NameStr(language.lanname)))
    pin_session("extension_state", NameStr(language.lanname));
  if (is_volatile && !language.lanpltrusted) mark_outside_action();
}

void note_inline_code(const char* language) {
  note_language(get_language_oid(language, true), true);
}

// The server calls such a function for an index, a language or the like. Many are declared volatile.
static bool is_support_function(Form_pg_proc function) {
  const Oid result = function->prorettype;
  for (int at = 0; at < function->pronargs; at++)
    if (function->proargtypes.values[at] == INTERNALOID) return true;
  return result == LANGUAGE_HANDLEROID || result == FDW_HANDLEROID;
}

static const char* text_in(HeapTuple row, AttrNumber column) {
  bool is_null;
  const Datum value = SysCacheGetAttr(PROCOID, row, column, &is_null);
  return is_null ? "internal" : TextDatumGetCString(value);
}

void examine_function(Oid oid) {
  HeapTuple row;
  Form_pg_proc function;

  if (session_reports == 0 || oid < FirstNormalObjectId) return;
  this_transaction.is_dirty = true;
  row = SearchSysCache1(PROCOID, ObjectIdGetDatum(oid));
  if (!HeapTupleIsValid(row)) return;
  function = (Form_pg_proc)GETSTRUCT(row);

  const bool is_volatile = function->provolatile == PROVOLATILE_VOLATILE;
  if (function->prorettype == FDW_HANDLEROID) this_connection.knows_foreign_wrapper = true;
  if (function->prolang != ClanguageId && function->prolang != INTERNALlanguageId) {
    if (function->prolang != SQLlanguageId) note_language(function->prolang, is_volatile);
  } else if (is_volatile && !is_support_function(function)) {
    const char* path = text_in(row, Anum_pg_proc_probin);
    const char* slash = strrchr(path, '/');
    note_library(slash == NULL ? path : slash + 1);
    if (strcmp(text_in(row, Anum_pg_proc_prosrc), "dblink_connect") == 0)
      pin_session("extension_state", "dblink_connect");
  }
  ReleaseSysCache(row);
}

// The executor calls this when it prepares an expression, at least once in each transaction.
void note_function(Oid function) {
  const char effect = function < FirstNormalObjectId ? effects[function] : CHANGES_STATE;
  if (effect == HARMLESS) return;
  this_transaction.is_dirty = true;
  if (effect == SETS) this_transaction.has_set = true;
  if (effect == TAKES_LOCK) unsettle_session();
  if (effect == NOTIFIES) note_notify();
  if (effect == ACTS_OUTSIDE || effect == BINDS_TO_SERVER) mark_outside_action();
  if (effect == SETS_SEED) pin_session("random_seed", "");
  if (effect == BINDS_TO_SERVER) pin_session("extension_state", get_func_name(function));
}

void functions_init(void) {
  DefineCustomStringVariable("spilo.stateless_libraries",
                             "Lists libraries and languages whose use lets a session still move.",
                             NULL,
                             &further_stateless,
                             "",
                             PGC_SUSET,
                             GUC_NOT_IN_SAMPLE,
                             NULL,
                             NULL,
                             NULL);
  for (int at = 0; at < fmgr_nbuiltins; at++) {
    for (size_t row = 0; row < lengthof(notable_builtins); row++) {
      const char* prefix = notable_builtins[row].prefix;
      if (strncmp(fmgr_builtins[at].funcName, prefix, strlen(prefix)) == 0)
        effects[fmgr_builtins[at].foid] = notable_builtins[row].effect;
    }
  }
}
