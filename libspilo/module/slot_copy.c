// Loads a logical slot of the primary into a running standby. PostgreSQL itself loads such a slot
// only when it starts. src/pg/slots/slot_loader.cpp gives the commands.
#include "module.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "port/pg_crc32c.h"
#include "replication/slot.h"
#include "replication/walreceiver.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/sinval.h"
#include "storage/spin.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/syscache.h"

// The file `state` of a slot, as ReplicationSlotOnDisk in PostgreSQL's slot.c.
typedef struct SlotFile {
  uint32 magic;
  pg_crc32c checksum;  // of all that follows
  uint32 version;
  uint32 length;
  ReplicationSlotPersistentData data;
} SlotFile;

static ReplicationSlotPersistentData read_slot(const char* hex) {
  SlotFile file = {0};
  pg_crc32c sum;
  if (strlen(hex) == 2 * sizeof file) hex_decode(hex, 2 * sizeof file, (char*)&file);
  INIT_CRC32C(sum);
  COMP_CRC32C(
      sum, (char*)&file + offsetof(SlotFile, version), sizeof file - offsetof(SlotFile, version));
  FIN_CRC32C(sum);
  if (!EQ_CRC32C(sum, file.checksum) || file.data.database != MyDatabaseId ||
      file.data.persistency != RS_PERSISTENT)
    ereport(ERROR,
            errcode(ERRCODE_INVALID_PARAMETER_VALUE),
            errmsg("this is not the state of a permanent logical slot of this database"));
  return file.data;
}

static void create_temporary(const char* name) {
#if PG_VERSION_NUM >= 190000
  ReplicationSlotCreate(name, true, RS_TEMPORARY, false, false, false, false);
#elif PG_VERSION_NUM >= 170000
  ReplicationSlotCreate(name, true, RS_TEMPORARY, false, false, false);
#elif PG_VERSION_NUM >= 140000
  ReplicationSlotCreate(name, true, RS_TEMPORARY, false);
#else
  ReplicationSlotCreate(name, true, RS_TEMPORARY);
#endif
}

static void acquire(const char* name) {
#if PG_VERSION_NUM >= 180000
  ReplicationSlotAcquire(name, false, true);
#elif PG_VERSION_NUM >= 140000
  ReplicationSlotAcquire(name, false);
#else
  (void)ReplicationSlotAcquire(name, SAB_Block);
#endif
}

// Since version 14, a process remembers which rows no snapshot or slot needs any more. A loaded slot
// can need older rows, and the process would prune them after a promotion.
void renew_horizons(void) {
#if PG_VERSION_NUM >= 140000
  if (MyProc != NULL && IsUnderPostmaster) (void)GetOldestNonRemovableTransactionId(NULL);
#endif
}

static void fill(ReplicationSlot* slot, ReplicationSlotPersistentData data) {
  data.persistency = slot->data.persistency;
  SpinLockAcquire(&slot->mutex);
  slot->data = data;
  slot->effective_xmin = data.xmin;
  slot->effective_catalog_xmin = data.catalog_xmin;
  slot->candidate_catalog_xmin = InvalidTransactionId;
  slot->candidate_xmin_lsn = InvalidXLogRecPtr;
  slot->candidate_restart_valid = slot->candidate_restart_lsn = InvalidXLogRecPtr;
  SpinLockRelease(&slot->mutex);

  ReplicationSlotMarkDirty();
  ReplicationSlotSave();
  ReplicationSlotsComputeRequiredXmin(false);
  ReplicationSlotsComputeRequiredLSN();
  // Each process calls renew_horizons() before it next opens a catalog.
  const SharedInvalidationMessage message = {.cc = {.id = QUIET_CACHE, .hashValue = 1}};
  SendSharedInvalidMessages(&message, 1);

  // After SIGHUP the WAL receiver sends its feedback at once. Until then, only the primary's own
  // slot protects the catalog rows that this copy needs.
  const pid_t receiver = WalRcv->pid;
  if (receiver > 0) kill(receiver, SIGHUP);
}

// The commands are 'add STATE', 'replace STATE' and 'keep NAME'. An added slot is temporary until
// it is kept.
bool runs_slot_command(const Node* node) {
  const VariableSetStmt* statement = (const VariableSetStmt*)node;
  if (!IsA(node, VariableSetStmt) || statement->name == NULL ||
      strcmp(statement->name, "spilo.slot_copy") != 0)
    return false;

  const char* command = statement->kind == VAR_SET_VALUE && list_length(statement->args) == 1
                            ? ExtractSetVariableArgs((VariableSetStmt*)statement)
                            : "";
  const char* space = strchr(command, ' ');
  if (!superuser() || !RecoveryInProgress() || space == NULL)
    ereport(ERROR,
            errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
            errmsg("only the agent of a replica sets \"spilo.slot_copy\""));

  if (strncmp(command, "keep ", 5) == 0) {
    acquire(space + 1);
    if (MyReplicationSlot->data.persistency != RS_PERSISTENT) ReplicationSlotPersist();
  } else {
    const ReplicationSlotPersistentData data = read_slot(space + 1);
    (strncmp(command, "add ", 4) == 0 ? create_temporary : acquire)(NameStr(data.name));
    fill(MyReplicationSlot, data);
  }
  ReplicationSlotRelease();
  return true;
}

void slot_copy_init(void) {
  static char* unused;
  DefineCustomStringVariable("spilo.slot_copy",
                             "Lets the agent of libspilo copy a logical slot to this standby.",
                             NULL,
                             &unused,
                             "",
                             PGC_INTERNAL,
                             GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
                             NULL,
                             NULL,
                             NULL);
}
