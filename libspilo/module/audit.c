// Shows log_statement and libraries such as pgaudit the settings and roles that a restore sets.
#include "module.h"

#include "nodes/makefuncs.h"
#include "tcop/tcopprot.h"
#include "tcop/utility.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

static ProcessUtility_hook_type hook_of_libraries;

void audit_init(void) {
  hook_of_libraries = ProcessUtility_hook;
}

// The libraries get the text with a SET that changes nothing: SET itself would quote a list again.
static void show_to_libraries(const char* text) {
  VariableSetStmt* statement = makeNode(VariableSetStmt);
  statement->kind = VAR_SET_MULTI;
  statement->name = pstrdup("SESSION CHARACTERISTICS");
  PlannedStmt* plan = makeNode(PlannedStmt);
  plan->commandType = CMD_UTILITY;
  plan->utilityStmt = (Node*)statement;
  plan->stmt_len = (int)strlen(text);
  hook_of_libraries(plan,
                    text,
#if PG_VERSION_NUM >= 140000
                    false,
#endif
                    PROCESS_UTILITY_QUERY,
                    NULL,
                    NULL,
                    None_Receiver,
                    NULL);
}

void audit_restored_setting(const char* name, const char* value) {
  if (hook_of_libraries == NULL && log_statement != LOGSTMT_ALL) return;
  // pgaudit ends its record of a statement with this context.
  const MemoryContext own =
      AllocSetContextCreate(CurrentMemoryContext, "audit", ALLOCSET_SMALL_SIZES);
  const MemoryContext outer = MemoryContextSwitchTo(own);

  // A custom parameter can have a secret that the client has never put into a statement's text.
  const char* shown = strchr(name, '.') != NULL ? "<not logged>" : quote_literal_cstr(value);
  const char* text = psprintf("SET %s TO %s /* restored by the router */", name, shown);
  if (log_statement == LOGSTMT_ALL)
    ereport(LOG_SERVER_ONLY, errmsg("statement: %s", text), errhidestmt(true));
  if (hook_of_libraries != NULL) show_to_libraries(text);

  MemoryContextSwitchTo(outer);
  MemoryContextDelete(own);
}
