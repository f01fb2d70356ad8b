// A session's settings, its custom parameters and its roles.
#include "module.h"

#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "session.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"

#if PG_VERSION_NUM >= 190000
#define AS_REAL(setting) (&(setting)->_real)
#else
#define AS_REAL(setting) ((struct config_real*)(setting))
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
    previous_assign_seed = AS_REAL(settings[at])->assign_hook;
    AS_REAL(settings[at])->assign_hook = assign_seed;
  }
}

#if PG_VERSION_NUM >= 160000
// all_settings() sorts here, and takes ten times as long as this comparison. The serialized state
// lacks the empty custom parameter that SET LOCAL leaves, but such a parameter takes memory for good.
bool settings_may_have_changed(void) {
  static char* before;
  static Size length_before;
  static MemoryContext memory;
  MemoryContextCounters counters = {0};
  Size head[3];
  Size length = EstimateGUCStateSpace();
  char* now;
  bool changed;

  if (memory == NULL) memory = GetMemoryChunkContext(find_option("spilo.reports", false, false, ERROR));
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
  if (before != NULL) pfree(before);
  before = now;
  length_before = length;
  return changed;
}
#else
bool settings_may_have_changed(void) {
  return true;
}
#endif

// A SECURITY DEFINER function can leave a value that the session's role may neither set nor read.
static bool login_may_set(const struct config_generic* setting) {
  if (setting->context == PGC_USERSET && (setting->flags & GUC_SUPERUSER_ONLY) == 0) return true;
#if PG_VERSION_NUM >= 150000
  if (setting->srole == GetAuthenticatedUserId()) return true;
#endif
  need_catalogs();
  return superuser_arg(GetAuthenticatedUserId());
}

static const char* value_of(struct config_generic* setting) {
  const char* value;
  // GetConfigOption() would round to six digits.
  if (setting->vartype == PGC_REAL) return psprintf("%.17g", *AS_REAL(setting)->variable);
  value = GetConfigOption(setting->name, false, false);
  return value == NULL ? "" : value;
}

const char* describe_settings(StringInfo out) {
  int count;
  struct config_generic** settings = all_settings(&count);
  const char* obstacle = NULL;

  pq_sendint32(out, GetSessionUserId());
  pq_sendint32(out, GetCurrentRoleId());
  for (int at = 0; at < count; at++) {
    struct config_generic* setting = settings[at];
    const char* value = "";
    const bool is_set = setting->source == PGC_S_SESSION;
    // After RESET or SET LOCAL, a custom parameter reads as '' instead of NULL.
    const bool is_left = setting->source == PGC_S_DEFAULT && setting->flags & GUC_CUSTOM_PLACEHOLDER;
    if (!is_set && !is_left) continue;
    // These are the roles, the seed, and the modes of the last transaction.
    if (setting->flags & GUC_NO_RESET_ALL && strchr(setting->name, '.') == NULL) continue;
    if (!login_may_set(setting)) {
      obstacle = "privileged_setting";
      continue;
    }

    if (is_set) value = value_of(setting);
    if (out->len + strlen(setting->name) + strlen(value) > LARGEST_PART) return "too_large";
    put_text(out, setting->name);
    pq_sendbyte(out, is_set);
    put_text(out, value);
  }
  return obstacle;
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
      SetConfigOption(name, value, context, PGC_S_SESSION);
    else  // This check creates the parameter, unless a library has reserved its prefix.
      set_config_option(name, NULL, context, PGC_S_SESSION, GUC_ACTION_SET, false, DEBUG5, false);
  }

  // The roles come last, because they may lack the right to make the settings above.
  if (session_user != GetSessionUserId())
    SetConfigOption(
        "session_authorization", GetUserNameFromId(session_user, false), context, PGC_S_SESSION);
  if (role != GetCurrentRoleId())
    SetConfigOption(
        "role", OidIsValid(role) ? GetUserNameFromId(role, false) : "none", context, PGC_S_SESSION);
}
