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
  SIGNALS,
  ACTS_OUTSIDE,
  FORBIDS_REPLAY,
  SLEEPS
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
    {"pg_cancel_backend", SIGNALS},
    {"pg_create_restore_point", ACTS_OUTSIDE},
    {"pg_drop_replication_slot", ACTS_OUTSIDE},
    {"pg_logical_emit_message", ACTS_OUTSIDE},
    {"pg_logical_slot_get", ACTS_OUTSIDE},
    {"pg_promote", ACTS_OUTSIDE},
    {"pg_replication_origin_advance", ACTS_OUTSIDE},
    {"pg_replication_slot_advance", ACTS_OUTSIDE},
    {"pg_stop_backup", ACTS_OUTSIDE},
    {"pg_terminate_backend", SIGNALS},
    {"pg_advisory_xact_lock", FORBIDS_REPLAY},
    {"pg_try_advisory_xact_lock", FORBIDS_REPLAY},
    {"pg_export_snapshot", FORBIDS_REPLAY},
    // A replay would set the sequence back behind the values that others have taken since.
    {"setval", FORBIDS_REPLAY},
    {"pg_sleep", SLEEPS},
};

static char effects[FirstNormalObjectId];

static char effect_of(const char* symbol) {
  for (size_t row = 0; row < lengthof(notable_builtins); row++) {
    const char* prefix = notable_builtins[row].prefix;
    if (strncmp(symbol, prefix, strlen(prefix)) == 0) return notable_builtins[row].effect;
  }
  return HARMLESS;
}

static void note_effect(char effect, Oid function) {
  if (effect == HARMLESS) return;
  if (effect == FORBIDS_REPLAY || effect == TAKES_LOCK) forbid_replay();
  if (effect == SLEEPS) announce_long_read();
  if (effect == FORBIDS_REPLAY || effect == SLEEPS) return;
  this_transaction.is_dirty = true;
  if (effect == SETS) this_transaction.has_set = true;
  if (effect == TAKES_LOCK) {
    this_connection.has_locked = true;
    unsettle_session();
  }
  if (effect == NOTIFIES) note_notify();
  if (effect == SIGNALS) mark_outside_action(OUTSIDE_SIGNAL);
  if (effect == ACTS_OUTSIDE || effect == BINDS_TO_SERVER) mark_outside_action(OUTSIDE_WORK);
  if (effect == SETS_SEED) pin_session("random_seed", "");
  if (effect == BINDS_TO_SERVER) pin_session("extension_state", get_func_name(function));
}

// The executor calls this when it prepares an expression, at least once in each transaction.
void note_function(Oid function) {
  note_effect(function < FirstNormalObjectId ? effects[function] : CHANGES_STATE, function);
}

static void note_language(Oid oid, bool is_volatile) {
  HeapTuple row = SearchSysCache1(LANGOID, ObjectIdGetDatum(oid));
  if (!HeapTupleIsValid(row)) return;
  const FormData_pg_language language = *(Form_pg_language)GETSTRUCT(row);
  ReleaseSysCache(row);
  if (may_keep_state(NameStr(language.lanname), ""))
    pin_session("extension_state", NameStr(language.lanname));
  if (is_volatile && !language.lanpltrusted) mark_outside_action(OUTSIDE_WORK);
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
  return is_null ? "" : TextDatumGetCString(value);
}

// A function can keep state although it says IMMUTABLE, as hll_set_defaults() does.
static void note_library(HeapTuple row, bool is_volatile) {
  const char *path = text_in(row, Anum_pg_proc_probin), *slash = strrchr(path, '/');
  const char *library = slash == NULL ? path : slash + 1,
             *symbol = text_in(row, Anum_pg_proc_prosrc);
  if (may_keep_state(library, symbol))
    pin_session("extension_state", may_keep_state(library, "") ? library : symbol);
  if (is_volatile && may_act_outside(library, symbol)) mark_outside_action(OUTSIDE_WORK);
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
  if (function->prolang == INTERNALlanguageId)
    note_effect(effect_of(text_in(row, Anum_pg_proc_prosrc)), oid);
  else if (function->prolang == ClanguageId && !is_support_function(function))
    note_library(row, is_volatile);
  else if (function->prolang != ClanguageId && function->prolang != SQLlanguageId)
    note_language(function->prolang, is_volatile);
  ReleaseSysCache(row);
}

void functions_init(void) {
  for (int at = 0; at < fmgr_nbuiltins; at++)
    effects[fmgr_builtins[at].foid] = effect_of(fmgr_builtins[at].funcName);
}
