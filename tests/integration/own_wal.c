// An extension with WAL records of its own, as some index and table methods have.
#include "postgres.h"

#include "access/xlog_internal.h"
#include "access/xloginsert.h"
#include "fmgr.h"

PG_MODULE_MAGIC;

static const char* identify(uint8 info) {
  return "NOTE";
}

// An error during the replay describes the record.
static void describe(StringInfo out, XLogReaderState* record) {}

static void replay(XLogReaderState* record) {}

PGDLLEXPORT void _PG_init(void);
void _PG_init(void) {
  static RmgrData manager = {
      .rm_name = "own_wal", .rm_redo = replay, .rm_desc = describe, .rm_identify = identify};

  RegisterCustomRmgr(RM_EXPERIMENTAL_ID, &manager);
}

PG_FUNCTION_INFO_V1(own_record);
Datum own_record(PG_FUNCTION_ARGS) {
  static char text[] = "note";

  XLogBeginInsert();
  XLogRegisterData(text, sizeof text);
  XLogInsert(RM_EXPERIMENTAL_ID, 0);
  PG_RETURN_VOID();
}
