// Reads the names of the other members from the agent's notes in the data directory. The agent
// replaces that file atomically: see src/pg/datadir/cluster_memory.cpp.
#include "module.h"

#include "lib/stringinfo.h"
#include "storage/fd.h"

bool read_members(List** names) {
  static const char key[] = "\"members\":[";
  *names = NIL;
  FILE* file = AllocateFile("spilo.cluster.json", "r");
  if (file == NULL) return false;
  StringInfoData text;
  initStringInfo(&text);
  for (int c = getc(file); c != EOF; c = getc(file)) appendStringInfoChar(&text, (char)c);
  FreeFile(file);

  const char* next = strstr(text.data, key);
  if (next == NULL) return false;
  for (next += strlen(key); *next == '"';) {
    StringInfoData name;
    initStringInfo(&name);
    for (++next; *next != '\0' && *next != '"'; ++next) {
      if (next[0] == '\\' && next[1] != '\0') ++next;
      appendStringInfoChar(&name, *next);
    }
    *names = lappend(*names, name.data);
    next += strncmp(next, "\",", 2) == 0 ? 2 : strlen(next);
  }
  return true;
}
