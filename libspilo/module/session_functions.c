// Tells from the functions that a session runs whether its state may have changed, and whether it
// may have state that no report can show.
#include "module.h"

#include "access/htup_details.h"
#include "access/transam.h"
#include "catalog/pg_language.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "session.h"
#include "utils/builtins.h"
#include "utils/fmgrtab.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"

enum { HARMLESS, CHANGES_STATE, SETS_SEED, BINDS_TO_SERVER };

// The beginnings of names in C.
static const struct {
  const char* prefix;
  char effect;
} notable_builtins[] = {
    {"set_config_by_name", CHANGES_STATE},
    {"pg_advisory_lock", CHANGES_STATE},
    {"pg_advisory_unlock", CHANGES_STATE},
    {"pg_try_advisory_lock", CHANGES_STATE},
    {"setseed", SETS_SEED},
    {"pg_backup_start", BINDS_TO_SERVER},
    {"pg_start_backup", BINDS_TO_SERVER},
    {"pg_replication_origin_session_setup", BINDS_TO_SERVER},
    // The slot can be temporary.
    {"pg_create_logical_replication_slot", BINDS_TO_SERVER},
    {"pg_create_physical_replication_slot", BINDS_TO_SERVER},
    {"pg_copy_logical_replication_slot", BINDS_TO_SERVER},
    {"pg_copy_physical_replication_slot", BINDS_TO_SERVER},
};

// Libraries with volatile functions that keep nothing in a session but settings.
static const char* const known_stateless =
    "plpgsql adminpack amcheck autoinc dblink file_fdw insert_username lo moddatetime pageinspect "
    "pg_buffercache pg_cron pg_freespacemap pg_prewarm pg_stat_statements pg_surgery pg_trgm "
    "pg_visibility pg_walinspect pgaudit pgcrypto pgrowlocks pgstattuple postgis postgres_fdw "
    "refint "
    "sslinfo tablefunc tcn uuid-ossp";

static char* further_stateless;
static char effects[FirstNormalObjectId];
static needs_fmgr_hook_type previous_needs_hook;
static fmgr_hook_type previous_hook;

// A file's name can go on with a version or a suffix.
static bool is_listed(const char* name, const char* list) {
  for (size_t length; *(list += strspn(list, ", ")) != '\0'; list += length) {
    length = strcspn(list, ", ");
    if (strncmp(name, list, length) == 0 && strchr("-.", name[length]) != NULL) return true;
  }
  return false;
}

void note_language(const char* name) {
  if (!is_listed(name, known_stateless) && !is_listed(name, further_stateless))
    pin_session("extension_state", name);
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

static void examine(Oid oid) {
  HeapTuple row;
  Form_pg_proc function;

  if (session_reports == 0 || oid < FirstNormalObjectId) return;
  session_is_dirty = true;
  if (session_is_pinned()) return;
  row = SearchSysCache1(PROCOID, ObjectIdGetDatum(oid));
  if (!HeapTupleIsValid(row)) return;
  function = (Form_pg_proc)GETSTRUCT(row);

  if (function->prolang != ClanguageId && function->prolang != INTERNALlanguageId) {
    if (function->prolang != SQLlanguageId) {
      char* language = get_language_name(function->prolang, false);
      note_language(language);
      pfree(language);
    }
  } else if (function->provolatile == PROVOLATILE_VOLATILE && !is_support_function(function)) {
    const char* path = text_in(row, Anum_pg_proc_probin);
    const char* slash = strrchr(path, '/');
    note_language(slash == NULL ? path : slash + 1);
    if (strcmp(text_in(row, Anum_pg_proc_prosrc), "dblink_connect") == 0)
      pin_session("extension_state", "dblink_connect");
  }
  ReleaseSysCache(row);
}

// The executor calls this when it prepares an expression, at least once in each transaction.
void note_function(Oid function) {
  const char effect = function < FirstNormalObjectId ? effects[function] : CHANGES_STATE;
  if (effect != HARMLESS) session_is_dirty = true;
  if (effect == SETS_SEED) pin_session("random_seed", "");
  if (effect == BINDS_TO_SERVER) pin_session("extension_state", get_func_name(function));
}

// Unlike note_function(), this also sees triggers and the functions of types.
static bool needs_hook(Oid function) {
  examine(function);
  return previous_needs_hook != NULL && previous_needs_hook(function);
}

// For a function with SECURITY DEFINER or a SET clause, the server calls only this hook.
static void on_call(FmgrHookEventType event, FmgrInfo* function, Datum* argument) {
  if (event == FHET_START) examine(function->fn_oid);
  if (previous_hook) previous_hook(event, function, argument);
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

  previous_needs_hook = needs_fmgr_hook;
  needs_fmgr_hook = needs_hook;
  previous_hook = fmgr_hook;
  fmgr_hook = on_call;
}
