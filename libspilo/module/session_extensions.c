// What the module knows about the libraries of extensions. Each entry comes from reading the library's
// source for static variables, and for calls that reach files, processes or other servers.
#include "module.h"

#include "session.h"
#include "utils/guc.h"

// These keep nothing in a session but settings and caches, except for the functions below. The most
// used ones come first.
static const char known_libraries[] =
    "plpgsql citext hstore pgcrypto uuid-ossp pg_trgm vector postgis ltree btree_gist btree_gin "
    // the rest of contrib
    "_int adminpack amcheck autoinc bloom bool_plperl cube dblink dict_int dict_xsyn earthdistance "
    "file_fdw fuzzystrmatch hstore_plperl hstore_plpython3 insert_username isn jsonb_plperl "
    "jsonb_plpython3 lo ltree_plpython3 moddatetime old_snapshot pageinspect pg_buffercache "
    "pg_freespacemap pg_logicalinspect pg_prewarm pg_stat_statements pg_surgery pg_visibility "
    "pg_walinspect pgrowlocks pgstattuple pgxml postgres_fdw refint seg sepgsql sslinfo tablefunc "
    "tcn tsm_system_rows tsm_system_time unaccent "
    // other extensions
    "address_standardizer first_last_agg h3 h3_postgis hll ip4r jsquery libpgrouting periods "
    "pg_bigm pg_cron pg_rational pg_repack pg_sphere pg_squeeze pg_stat_kcache pg_uuidv7 "
    "pg_wait_sampling pgaudit pgmp pointcloud postgis_raster postgis_sfcgal postgis_topology "
    "prefix "
    "q3c roaringbitmap rum semver tdigest timescaledb unit";
// Their functions that leave state, by their names in C.
static const char stateful_functions[] =
    "dblink_connect accept_weak_input sepgsql_setcon hll_set_defaults hll_set_max_sparse "
    "hll_set_output_version set_sphere_output set_sphere_output_precision set_smoc_output_type "
    "pgmp_randinit_default pgmp_randinit_mt pgmp_randinit_lc_2exp pgmp_randinit_lc_2exp_size";
// Those of them whose volatile functions act outside the transaction, and single such functions.
static const char outside_libraries[] = "adminpack dblink pg_squeeze pg_surgery timescaledb";
static const char outside_functions[] =
    "pg_truncate_visibility_map autoprewarm_start_worker autoprewarm_dump_now";

static char* further_stateless;

// A file's name can go on with a version or a suffix.
static bool is_listed(const char* name, const char* list) {
  for (size_t length; *(list += strspn(list, ", ")) != '\0'; list += length) {
    length = strcspn(list, ", ");
    if (strncmp(name, list, length) == 0 && strchr("-.", name[length]) != NULL) return true;
  }
  return false;
}

bool may_keep_state(const char* library, const char* symbol) {
  return is_listed(symbol, stateful_functions) ||
         !(is_listed(library, known_libraries) || is_listed(library, further_stateless));
}

bool may_act_outside(const char* library, const char* symbol) {
  return !is_listed(library, known_libraries) || is_listed(library, outside_libraries) ||
         is_listed(symbol, outside_functions);
}

// Citus sends plain statements to other servers, and commits some of them only there.
bool sends_statements_elsewhere(void) {
  return GetConfigOption("citus.version", true, false) != NULL;
}

void extensions_init(void) {
  static char* shown;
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
  DefineCustomStringVariable("spilo.known_libraries",
                             "Shows the libraries whose use lets a session move without a setting.",
                             NULL,
                             &shown,
                             known_libraries,
                             PGC_INTERNAL,
                             GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE | GUC_NO_SHOW_ALL,
                             NULL,
                             NULL,
                             NULL);
}
