// The channels to which a session listens.
#include "module.h"

#include "commands/async.h"
#include "executor/executor.h"
#include "miscadmin.h"
#include "session.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"

const char* describe_channels(StringInfo out) {
  LOCAL_FCINFO(call, 0);
  ReturnSetInfo result = {.type = T_ReturnSetInfo, .allowedModes = SFRM_ValuePerCall};
  FmgrInfo function;

  result.econtext = CreateStandaloneExprContext();
  fmgr_info(F_PG_LISTENING_CHANNELS, &function);
  InitFunctionCallInfoData(*call, &function, 0, InvalidOid, NULL, (Node*)&result);
  for (Datum name = FunctionCallInvoke(call); result.isDone != ExprEndResult;
       name = FunctionCallInvoke(call))
    put_text(out, TextDatumGetCString(name));
  FreeExprContext(result.econtext, true);

  if (out->len <= LARGEST_PART) return NULL;
  resetStringInfo(out);
  return "too_large";
}

void restore_channels(StringInfo in) {
  PreventCommandDuringRecovery("LISTEN");
  this_connection.has_listened = true;
  while (in->cursor < in->len) {
    const char* name = get_text(in);
    if (strlen(name) >= NAMEDATALEN) elog(ERROR, "the name of a channel is too long");
    Async_Listen(name);
  }
}
