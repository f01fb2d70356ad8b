// A session's settings, its custom parameters and its roles.
#include "module.h"

#include "access/xact.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "session.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"

#if PG_VERSION_NUM >= 190000
#define AS(type, setting) (&(setting)->_##type)
#else
#define AS(type, setting) ((struct config_##type*)(setting))
#endif

static GucRealAssignHook previous_assign_seed;

static struct config_generic** all_settings(int* count) {
#if PG_VERSION_NUM >= 160000
  return get_guc_variables(count);
#else
  *count = GetNumConfigOptions();
  return get_guc_variables();
#endif
}

// SET LOCAL and a function's SET clause change the seed for good, too.
static void assign_seed(double value, void* extra) {
  previous_assign_seed(value, extra);
  if (session_reports != 0) pin_session("random_seed", "");
}

void settings_init(void) {
  int count;
  struct config_generic** settings = all_settings(&count);
  for (int at = 0; at < count; at++) {
    if (strcmp(settings[at]->name, "seed") != 0) continue;
    previous_assign_seed = AS(real, settings[at])->assign_hook;
    AS(real, settings[at])->assign_hook = assign_seed;
  }
}

static bool is_public(const struct config_generic* setting) {
  return setting->context == PGC_USERSET && (setting->flags & GUC_SUPERUSER_ONLY) == 0;
}

// The roles, the seed, and the modes of the last transaction.
static bool is_special(const struct config_generic* setting) {
  return (setting->flags & GUC_NO_RESET_ALL) != 0 && strchr(setting->name, '.') == NULL;
}

// ALTER ROLE or ALTER DATABASE has given the default.
static bool has_login_default(const struct config_generic* setting) {
  return setting->reset_source >= PGC_S_GLOBAL && setting->reset_source <= PGC_S_DATABASE_USER;
}

static const char* or_empty(const char* text) {
  return text == NULL ? "" : text;
}

static const char* built_in_value(struct config_generic* setting) {
  switch (setting->vartype) {
    case PGC_BOOL:
      return AS(bool, setting)->boot_val ? "on" : "off";
    case PGC_INT:
      return psprintf("%d", AS(int, setting)->boot_val);
    case PGC_REAL:
      return psprintf("%g", AS(real, setting)->boot_val);
    case PGC_ENUM:
      return config_enum_lookup_by_value((void*)setting, AS(enum, setting)->boot_val);
    default:
      return or_empty(AS(string, setting)->boot_val);
  }
}

// ALTER ROLE and ALTER DATABASE change no running session, so they must not change a moved one. The
// values of the files serve to undo a default that has been added since the login.
void describe_defaults(StringInfo out) {
  int count;
  struct config_generic** settings = all_settings(&count);
  for (int at = 0; at < count; at++) {
    const struct config_generic* setting = settings[at];
    if (setting->reset_source == PGC_S_DEFAULT || setting->reset_source >= PGC_S_CLIENT) continue;
    if (!is_public(setting) || is_special(setting)) continue;
    put_text(out, setting->name);
    pq_sendbyte(out, has_login_default(setting));
    put_text(out, or_empty(GetConfigOptionResetString(setting->name)));
  }
  put_text(out, "");
}

static void set_default(const char* name, const char* value) {
  if (GetConfigOption(name, true, true) == NULL ||
      strcmp(or_empty(GetConfigOptionResetString(name)), value) != 0)
    SetConfigOption(name, value, PGC_USERSET, PGC_S_DATABASE_USER);
}

void restore_defaults(StringInfo in) {
  int count;
  struct config_generic** settings = all_settings(&count);
  List* present = NIL;
  ListCell* cell;

  for (int at = 0; at < count; at++)
    if (has_login_default(settings[at]) && is_public(settings[at]) && !is_special(settings[at]))
      present = lappend(present, settings[at]);
  for (const char* name = get_text(in); name[0] != '\0'; name = get_text(in)) {
    bool applies = pq_getmsgbyte(in) != 0;
    const char* value = get_text(in);
    foreach (cell, present) {
      if (pg_strcasecmp(((struct config_generic*)lfirst(cell))->name, name) != 0) continue;
      present = foreach_delete_current(present, cell);
      applies = true;
    }
    if (applies) set_default(name, value);
  }
  foreach (cell, present)
    set_default(((struct config_generic*)lfirst(cell))->name, built_in_value(lfirst(cell)));
}

#if PG_VERSION_NUM >= 160000
// all_settings() sorts here, and takes ten times as long as this comparison. The serialized state
// lacks the empty custom parameter that SET LOCAL leaves, but such a parameter takes memory for good.
bool settings_may_have_changed(bool remembers) {
  static char* before;
  static Size length_before;
  static MemoryContext memory;
  MemoryContextCounters counters = {0};
  Size head[3];
  Size length = EstimateGUCStateSpace();
  char* now;
  bool changed;

  if (memory == NULL)
    memory = GetMemoryChunkContext(find_option("spilo.reports", false, false, ERROR));
  memory->methods->stats(memory, NULL, NULL, &counters, false);
  head[0] = counters.totalspace - counters.freespace;
  head[1] = GetSessionUserId();
  head[2] = GetCurrentRoleId();

  now = MemoryContextAllocHuge(TopMemoryContext, sizeof head + length);
  memcpy(now, head, sizeof head);
  SerializeGUCState(length, now + sizeof head);
  memcpy(&length, now + sizeof head, sizeof length);
  length += sizeof head + sizeof length;

  changed = length != length_before || memcmp(now, before, length) != 0;
  if (!remembers) {
    pfree(now);
    return changed;
  }
  if (before != NULL) pfree(before);
  before = now;
  length_before = length;
  return changed;
}
#else
bool settings_may_have_changed(bool remembers) {
  return true;
}
#endif

// A SECURITY DEFINER function can leave a value that the session's role may neither set nor read.
static bool login_may_set(const struct config_generic* setting) {
  if (is_public(setting)) return true;
#if PG_VERSION_NUM >= 150000
  if (setting->srole == GetAuthenticatedUserId()) return true;
#endif
  need_catalogs();
  return superuser_arg(GetAuthenticatedUserId());
}

// GetConfigOption() would round a real number to six digits.
static const char* value_of(struct config_generic* setting, const union config_var_val* masked) {
  if (setting->vartype == PGC_REAL)
    return psprintf("%.17g", masked ? masked->realval : *AS(real, setting)->variable);
  if (masked == NULL) return or_empty(GetConfigOption(setting->name, false, false));
  if (setting->vartype == PGC_BOOL) return masked->boolval ? "on" : "off";
  if (setting->vartype == PGC_INT) return psprintf("%d", masked->intval);
  if (setting->vartype == PGC_STRING) return or_empty(masked->stringval);
  return config_enum_lookup_by_value((void*)setting, masked->enumval);
}

// Returns the value that a SET LOCAL masks, if there is one, and sets its source.
static const union config_var_val* masked_value(struct config_generic* setting, GucSource* source) {
  const GucStack* stack = setting->stack;
  *source = setting->source;
  if (stack == NULL || stack->state == GUC_SET) return NULL;
  *source = stack->state == GUC_SET_LOCAL ? PGC_S_SESSION : stack->source;
  return stack->state == GUC_SET_LOCAL ? &stack->masked.val : &stack->prior.val;
}

static bool is_role(const struct config_generic* setting) {
  return strcmp(setting->name, "role") == 0 || strcmp(setting->name, "session_authorization") == 0;
}

// Returns false if only the end of the transaction will show the roles.
static bool describe_roles(struct config_generic** settings,
                           int count,
                           bool is_first,
                           StringInfo out) {
  static Oid session_user, role;  // outside the transaction
  bool are_set = !is_first, are_local = false;
  for (int at = 0; at < count && IsTransactionState(); at++) {
    if (settings[at]->stack == NULL || !is_role(settings[at])) continue;
    are_set |= settings[at]->stack->state != GUC_LOCAL;
    are_local |= settings[at]->stack->state != GUC_SET;
  }
  if (!IsTransactionState()) {
    session_user = GetSessionUserId();
    role = GetCurrentRoleId();
  }
  pq_sendint32(out, are_local ? session_user : GetSessionUserId());
  pq_sendint32(out, are_local ? role : GetCurrentRoleId());
  return !(are_set && are_local);
}

const char* describe_settings(StringInfo out, bool is_first) {
  int count;
  struct config_generic** settings = all_settings(&count);
  const char* obstacle =
      describe_roles(settings, count, is_first, out) ? NULL : "privileged_setting";

  for (int at = 0; at < count; at++) {
    struct config_generic* setting = settings[at];
    const char* value = "";
    GucSource source;
    const union config_var_val* masked = masked_value(setting, &source);
    const bool is_set = source == PGC_S_SESSION;
    // After RESET or SET LOCAL, a custom parameter reads as '' instead of NULL.
    const bool is_left = source == PGC_S_DEFAULT && setting->flags & GUC_CUSTOM_PLACEHOLDER;
    if ((!is_set && !is_left) || is_special(setting)) continue;
    if (!login_may_set(setting)) {
      obstacle = "privileged_setting";
      continue;
    }

    if (is_set) value = value_of(setting, masked);
    if (out->len + strlen(setting->name) + strlen(value) > LARGEST_PART) return "too_large";
    put_text(out, setting->name);
    pq_sendbyte(out, is_set);
    put_text(out, value);
  }
  return obstacle;
}

// The audit comes first, because the setting itself can switch it off.
static void restore_setting(const char* name, const char* value, GucContext context) {
  audit_restored_setting(name, value);
  SetConfigOption(name, value, context, PGC_S_SESSION);
}

void restore_settings(StringInfo in) {
  const Oid session_user = pq_getmsgint(in, 4), role = pq_getmsgint(in, 4);
  const GucContext context = superuser_arg(GetAuthenticatedUserId()) ? PGC_SUSET : PGC_USERSET;

  ResetAllOptions();  // a login trigger may have set some
  while (in->cursor < in->len) {
    const char* name = get_text(in);
    const bool is_set = pq_getmsgbyte(in) != 0;
    const char* value = get_text(in);
    if (is_set)
      restore_setting(name, value, context);
    else  // This check creates the parameter, unless a library has reserved its prefix.
      set_config_option(name, NULL, context, PGC_S_SESSION, GUC_ACTION_SET, false, DEBUG5, false);
  }

  // The roles come last, because they may lack the right to make the settings above.
  if (session_user != GetSessionUserId())
    restore_setting("session_authorization", GetUserNameFromId(session_user, false), context);
  if (role != GetCurrentRoleId())
    restore_setting("role", OidIsValid(role) ? GetUserNameFromId(role, false) : "none", context);
}
