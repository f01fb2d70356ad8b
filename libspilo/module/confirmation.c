// Tells which WAL the standbys have confirmed, and whether a commit is visible that they may lack.
//
// A commit becomes visible without its confirmation if the server stops or crashes during the wait.
// A file in the data directory notes that, because the next start no longer shows it.
#include "module.h"

#include <fcntl.h>
#include <unistd.h>

#include "access/xlog.h"
#if PG_VERSION_NUM >= 150000
#include "access/xlogrecovery.h"
#endif
#include "catalog/pg_control.h"
#include "common/controldata_utils.h"
#include "common/file_perm.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "postmaster/interrupt.h"
#include "replication/syncrep.h"
#include "replication/walreceiver.h"
#include "replication/walsender_private.h"
#include "storage/fd.h"
#include "storage/lwlock.h"
#include "storage/pmsignal.h"
#include "storage/shmem.h"
#include "utils/guc.h"

// The agent creates this file, too: see src/pg/tasks/crash_recovery.cpp.
#define NOTE "spilo.unconfirmed"

// Writers are rare, and hold AddinShmemInitLock.
static struct Unconfirmed {
  volatile XLogRecPtr end;   // of the visible commits that no standby may have
  pg_atomic_uint32 ending;   // such commits whose end is not known yet
  pg_atomic_uint32 waiting;  // commits that wait for the standbys
  volatile bool is_noted;    // false: the server has only started, and no commit was interrupted
  TimeLineID timeline;       // of the server's own WAL at the start
}* unconfirmed;

XLogRecPtr end_of_flushed_wal(void) {
#if PG_VERSION_NUM >= 150000
  return GetFlushRecPtr(NULL);
#else
  return GetFlushRecPtr();
#endif
}

XLogRecPtr end_of_confirmed_wal(void) {
  return *(volatile XLogRecPtr*)&WalSndCtl->lsn[SYNC_REP_WAIT_FLUSH];
}

XLogRecPtr acknowledged_position(void) {
  return SyncRepStandbyNames[0] != '\0' ? end_of_confirmed_wal() : end_of_flushed_wal();
}

// Only the checkpointer's byte is current in the middle of a statement. Since the minor versions of
// May 2025, its first bit says that it is valid, and its second bit that commits wait.
static bool checkpointer_lets_commits_wait(void) {
  static const int first_with_bits[] = {21, 18, 13, 9, 5, 0};
  const int minor = atoi(GetConfigOption("server_version_num", false, false)) % 10000;
  const uint8 status = *(volatile uint8*)(WalSndCtl->lsn + NUM_SYNC_REP_WAIT_MODE);
  return status != (minor >= first_with_bits[Min(PG_VERSION_NUM / 10000, 18) - 13]);
}

bool commits_need_standbys(void) {
  return SyncRepStandbyNames[0] != '\0' &&
         (!ConfigReloadPending || checkpointer_lets_commits_wait());
}

static void write_note(void) {
  if (unconfirmed->is_noted) return;
  unconfirmed->is_noted = true;
  const int file = open(NOTE, O_WRONLY | O_CREAT, pg_file_create_mode);
  if (file < 0 || close(file) != 0 || fsync_fname_ext(".", true, false, LOG) != 0)
    ereport(LOG, errcode_for_file_access(), errmsg("could not create file \"%s\": %m", NOTE));
}

static void note_visible_commits(XLogRecPtr end, bool is_interrupted) {
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  unconfirmed->end = Max(unconfirmed->end, end);
  if (is_interrupted) write_note();
  LWLockRelease(AddinShmemInitLock);
}

void begin_unconfirmed_commit(void) {
  pg_atomic_fetch_add_u32(&unconfirmed->ending, 1);
}

void end_unconfirmed_commit(XLogRecPtr end) {
  if (end > end_of_confirmed_wal()) note_visible_commits(end_of_flushed_wal(), true);
  pg_atomic_fetch_sub_u32(&unconfirmed->ending, 1);
}

void note_waiting_commit(bool waits) {
  static bool is_counted;
  if (waits == is_counted || (!waits && ProcDiePending && !PostmasterIsAliveInternal())) return;
  is_counted = waits;
  pg_atomic_fetch_add_u32(&unconfirmed->waiting, waits ? 1 : -1);
}

// A waiting commit sees the end of the postmaster on a pipe. The cheap check needs a signal, which the
// kernel sends only after it has closed that pipe.
static bool is_postmaster_alive(void) {
  return pg_atomic_read_u32(&unconfirmed->waiting) > 0 ? PostmasterIsAliveInternal()
                                                       : PostmasterIsAlive();
}

// The end of the postmaster ends the wait of each commit, without a signal.
static bool commits_are_ending(void) {
  pg_read_barrier();
  const bool are_ending = pg_atomic_read_u32(&unconfirmed->ending) > 0 || !is_postmaster_alive();
  pg_read_barrier();
  return are_ending;
}

bool commits_are_confirmed(void) {
  // A start makes each commit in the WAL visible.
  if (unconfirmed->end == InvalidXLogRecPtr) {
    const XLogRecPtr recovered = GetXLogReplayRecPtr(NULL);
    note_visible_commits(recovered != InvalidXLogRecPtr ? recovered : end_of_flushed_wal(), false);
  }
  return !commits_are_ending() && unconfirmed->end <= end_of_confirmed_wal();
}

static void remove_note(void) {
  unconfirmed->is_noted = false;
  unlink(NOTE);
}

// A former primary may run as a standby. Another server has its commits once that server has sent it
// the same WAL, or a later timeline.
static bool has_commits_beyond_upstream(void) {
  TimeLineID timeline;
  if (!unconfirmed->is_noted) return false;
  const XLogRecPtr replayed = GetXLogReplayRecPtr(&timeline);
  // Before the first byte arrives, this position is the beginning of a segment.
  const XLogRecPtr received = GetWalRcvFlushRecPtr(NULL, NULL);
  if (timeline > unconfirmed->timeline ||
      (received % wal_segment_size != 0 && received >= replayed))
    remove_note();
  return unconfirmed->is_noted;
}

bool has_unconfirmed_commits(void) {
  if (RecoveryInProgress()) return has_commits_beyond_upstream();
  if (!commits_are_ending() && !unconfirmed->is_noted) return false;
  // A primary that commits alone needs no confirmation of its earlier commits either.
  const bool is_alone = !commits_need_standbys();
  if (!is_alone && !commits_are_confirmed()) return true;
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  if (is_alone || unconfirmed->end <= end_of_confirmed_wal()) remove_note();
  LWLockRelease(AddinShmemInitLock);
  return false;
}

void attach_confirmation(void) {
  bool found, is_intact;
  unconfirmed = ShmemInitStruct("spilo unconfirmed", sizeof *unconfirmed, &found);
  if (found) return;
  *unconfirmed = (struct Unconfirmed){};
  pg_atomic_init_u32(&unconfirmed->ending, 0);
  pg_atomic_init_u32(&unconfirmed->waiting, 0);

  // A base backup and a rewind copy the note and the control file of another server.
  if (access(BACKUP_LABEL_FILE, F_OK) == 0) {
    unlink(NOTE);
    return;
  }
  ControlFileData* control = get_controlfile(DataDir, &is_intact);
  if (control->state == DB_IN_PRODUCTION || control->state == DB_SHUTDOWNING ||
      access(NOTE, F_OK) == 0)
    write_note();
  unconfirmed->timeline = Max(control->checkPointCopy.ThisTimeLineID, control->minRecoveryPointTLI);
  pfree(control);
}
