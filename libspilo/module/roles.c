// Tells a router whether its list of roles may have changed, at a cost that does not grow with the
// number of roles. README.md has the setting.
//
// PostgreSQL invalidates the caches of each session after a commit that has changed a role or a
// membership. That includes two-phase commits, and the replay on a standby.
#include "module.h"

#include "catalog/pg_authid.h"
#include "catalog/pg_db_role_setting.h"
#include "commands/dbcommands.h"
#include "miscadmin.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"

static uint64 changes;

void note_role_change(void) {
  changes++;
}

// The first call needs a transaction.
bool is_in_router_database(void) {
  static bool is_known, is_so;
  if (!is_known && OidIsValid(MyDatabaseId)) {
    const char* name = get_database_name(MyDatabaseId);
    is_so = name != NULL && strcmp(name, "spilo_router") == 0;
    is_known = true;
  }
  return is_so;
}

// The list also depends on the settings of the roles, and on the tables and functions in the routers'
// database. No shared cache has these.
void roles_on_transaction(XactEvent event) {
  if (event != XACT_EVENT_PRE_COMMIT && event != XACT_EVENT_PRE_PREPARE) return;
  if (!TransactionIdIsValid(GetTopTransactionIdIfAny())) return;
  LOCKTAG settings;
  SET_LOCKTAG_RELATION(settings, InvalidOid, DbRoleSettingRelationId);
  if (holds_lock(&settings, RowExclusiveLock) || is_in_router_database())
    CacheInvalidateCatalog(AuthIdRelationId);
}

static const char* show_changes(void) {
  static char text[24];
  snprintf(text, sizeof text, UINT64_FORMAT, changes);
  return text;
}

void roles_init(void) {
  static char* unused;
  define_status("spilo.role_changes",
                "Shows a number that grows in this session after each change of a role.",
                &unused,
                show_changes);
}
