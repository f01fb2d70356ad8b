// Loads the user's shared_preload_libraries.
//
// The agent names only this module on the command line, which overrides all configuration files.
// This part gives the parameter back to the files. So SHOW, ALTER SYSTEM, a reload and
// pending_restart work as without the module, and no copy of the user's list names its path.
#include "module.h"

#include "miscadmin.h"
#include "utils/guc.h"
#include "utils/guc_tables.h"

static const char parameter[] = "shared_preload_libraries";

struct config_generic* find_setting(const char* name) {
#if PG_VERSION_NUM >= 160000
  return find_option(name, false, true, ERROR);
#else
  struct config_generic** all = get_guc_variables();

  for (int at = GetNumConfigOptions(); at-- > 0;)
    if (strcmp(all[at]->name, name) == 0) return all[at];
  return NULL;
#endif
}

// The line that PostgreSQL would apply. NULL: the files have none.
static const ConfigVariable* last_line(ConfigVariable* lines) {
  const ConfigVariable* last = NULL;

  for (; lines != NULL; lines = lines->next)
    if (lines->name != NULL && pg_strcasecmp(lines->name, parameter) == 0) last = lines;
  return last;
}

static void take_value_from_files(struct config_generic* setting) {
  ConfigVariable* head = NULL;
  ConfigVariable* tail = NULL;
  const ConfigVariable* line;

  ParseConfigFile(ConfigFileName, true, NULL, 0, 0, ERROR, &head, &tail);
  ParseConfigFile(PG_AUTOCONF_FILENAME, false, NULL, 0, 0, ERROR, &head, &tail);
  line = last_line(head);

  // Not PGC_S_DEFAULT: from version 16 on, the parameter is in a list of those with another source.
  setting->source = setting->reset_source = PGC_S_DYNAMIC_DEFAULT;
  if (line == NULL) {
    SetConfigOption(parameter, "", PGC_POSTMASTER, PGC_S_DYNAMIC_DEFAULT);
  } else {
    SetConfigOption(parameter, line->value, PGC_POSTMASTER, PGC_S_FILE);
#if PG_VERSION_NUM >= 160000
    setting->sourcefile = guc_strdup(ERROR, line->filename);
#else
    setting->sourcefile = strdup(line->filename);
#endif
    setting->sourceline = line->sourceline;
  }
  FreeConfigVariables(head);
}

void load_configured_libraries(void) {
  struct config_generic* setting = find_setting(parameter);

  if (setting->source != PGC_S_ARGV) return;
  take_value_from_files(setting);

  // The outer call of this function still runs, with its own copy of the command line's value.
  process_shared_preload_libraries();
  process_shared_preload_libraries_in_progress = true;
#if PG_VERSION_NUM >= 150000
  process_shared_preload_libraries_done = false;
#endif
}
