// Tells for how long a write has made no progress. The standbys replace such a primary: see
// src/runtime/stall_detector.hpp. Nothing here touches the disk.
#include "module.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "access/xlog.h"
#include "access/xlog_internal.h"
#include "pgstat.h"
#include "storage/lwlock.h"
#include "storage/proc.h"
#include "storage/shmem.h"
#include "storage/spin.h"
#if PG_VERSION_NUM >= 140000
#include "utils/wait_event.h"
#endif

typedef struct Progress {
  XLogRecPtr written, flushed;
  unsigned long device_writes;
} Progress;

static struct Disk {
  dev_t device;  // of the WAL
  slock_t lock;
  Progress seen;
  int64 since;  // the first question that has seen this progress during a write; 0: none
}* disk;

// One flush can take seconds on a busy device, which still completes other writes. Returns 0 for a
// file system without a block device.
static unsigned long count_device_writes(void) {
  char text[256] = "";
  unsigned long writes = 0;
  snprintf(
      text, sizeof text, "/sys/dev/block/%u:%u/stat", major(disk->device), minor(disk->device));
  const int file = open(text, O_RDONLY | O_CLOEXEC);
  if (file < 0) return 0;
  const ssize_t length = read(file, text, sizeof text - 1);
  close(file);
  text[Max(length, 0)] = '\0';
  return sscanf(text, "%*u %*u %*u %*u %lu", &writes) == 1 ? writes : 0;
}

static bool is_writing_wal(void) {
  if (!LWLockConditionalAcquire(WALWriteLock, LW_SHARED)) return true;
  LWLockRelease(WALWriteLock);
  return false;
}

// All writers of a table can wait behind the process that extends it, and then none writes WAL.
static bool is_extending_table(void) {
  for (uint32 i = 0; i < ProcGlobal->allProcCount; ++i)
    if (*(volatile uint32*)&ProcGlobal->allProcs[i].wait_event_info == WAIT_EVENT_DATA_FILE_EXTEND)
      return true;
  return false;
}

int64 wait_of_flush(int64 now) {
  if (disk == NULL || RecoveryInProgress()) return 0;
  const bool writes_wal = is_writing_wal();
  const unsigned long device_writes =
      writes_wal || is_extending_table() ? count_device_writes() : 0;
  // Only the device shows the progress of a table, which may need no WAL.
  const bool writes = writes_wal || device_writes != 0;
  const Progress progress = {GetXLogWriteRecPtr(), end_of_flushed_wal(), device_writes};

  SpinLockAcquire(&disk->lock);
  if (!writes || disk->since == 0 || memcmp(&progress, &disk->seen, sizeof progress) != 0)
    disk->since = writes ? now : 0;
  disk->seen = progress;
  const int64 waited = writes ? now - disk->since : 0;
  SpinLockRelease(&disk->lock);
  return Max(waited, 0);
}

void attach_disk_progress(void) {
  bool found;
  disk = ShmemInitStruct("spilo disk", sizeof *disk, &found);
  if (found) return;
  struct stat wal;
  *disk = (struct Disk){.device = stat(XLOGDIR, &wal) == 0 ? wal.st_dev : 0};
  SpinLockInit(&disk->lock);
}
