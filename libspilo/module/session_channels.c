// The channels to which a session listens.
#include "module.h"

#include "commands/async.h"
#include "miscadmin.h"
#include "session.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"

static void put_channel(const Datum* columns, void* out) {
  put_text(out, TextDatumGetCString(columns[0]));
}

const char* describe_channels(StringInfo out) {
  need_catalogs();
  for_each_row(F_PG_LISTENING_CHANNELS, put_channel, out);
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
