// The entry of the server module.
#include "module.h"

#include "fmgr.h"
#include "miscadmin.h"
#include "utils/guc.h"

PG_MODULE_MAGIC;

PGDLLEXPORT void _PG_init(void);

static int version = 1;

void _PG_init(void) {
  if (!process_shared_preload_libraries_in_progress)
    ereport(ERROR,
            errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
            errmsg("the module of libspilo must be loaded by shared_preload_libraries"));

  // The user's libraries come first: some refuse to load after a module that has set a hook.
  load_configured_libraries();

  DefineCustomIntVariable("spilo.module",
                          "Shows the version of libspilo's server module.",
                          NULL,
                          &version,
                          version,
                          version,
                          version,
                          PGC_INTERNAL,
                          GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
                          NULL,
                          NULL,
                          NULL);
  audit_init();
  client_init();
  client_rules_init();
  lease_init();
  gate_init();
  freshness_init();
  staleness_init();
  roles_init();
  rivals_init();
  process_ids_init();
  slot_copy_init();
  consumers_init();
  session_init();
  install_hooks();
}
