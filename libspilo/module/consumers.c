// Lets the consumer of a logical slot get only what a failover keeps: the WAL that the standbys
// have confirmed, through a slot that they have copied. See README.md.
#include "module.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "libpq/libpq.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "port/pg_bswap.h"
#include "postmaster/interrupt.h"
#include "replication/slot.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/fd.h"
#include "storage/latch.h"
#include "utils/guc.h"
#include "utils/memutils.h"
#include "utils/pidfile.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

#define COPY_PATIENCE_SECONDS 30
#define ONE_MS INT64CONST(1000000)  // on the clock of the lease
#define KEEPALIVE_INTERVAL (500 * ONE_MS)

static bool hold_consumers;
static NameData released_slot;  // the stream of this WAL sender has had its first data

typedef struct Wait {
  bool streams;  // the consumer expects keepalive messages
  int64 began;   // zero: the wait has not paused yet
  int64 kept_alive;
} Wait;

static bool is_consumer(void) {
  return MyReplicationSlot != NULL && SlotIsLogical(MyReplicationSlot) && !IsBinaryUpgrade &&
         !RecoveryInProgress() &&
         strcmp(GetConfigOption("spilo.internal", false, false), "on") != 0;
}

bool is_synchronous_mode(void) {
  return hold_consumers;
}

static bool needs_standbys(void) {
  return hold_consumers && SyncRepStandbyNames[0] != '\0';
}

// A stop sends no SIGTERM to a WAL sender, and PostgreSQL's own flag is private.
static bool server_stops(void) {
  char line[MAXPGPATH + 2];
  bool stops = false;
  FILE* file = AllocateFile("postmaster.pid", "r");
  if (file == NULL) return false;
  while (!stops && fgets(line, sizeof line, file) != NULL)
    stops = strncmp(line, PM_STATUS_STOPPING, strlen(PM_STATUS_STOPPING)) == 0;
  FreeFile(file);
  return stops;
}

// The position must be one that the consumer may confirm. One reply waits in the socket, so that
// wal_sender_timeout does not end the connection after the wait.
static void send_keepalive(bool wants_reply) {
  const XLogRecPtr sent = MyWalSnd->sentPtr;
  const XLogRecPtr confirmed = needs_standbys() ? end_of_confirmed_wal() : sent;
  // The end of a page can lie inside a record, which the next primary discards.
  const XLogRecPtr safe = sent <= confirmed              ? sent
                          : confirmed % XLOG_BLCKSZ != 0 ? confirmed
                                                         : MyReplicationSlot->data.confirmed_flush;
  StringInfoData message;
  initStringInfo(&message);
  pq_sendbyte(&message, 'k');
  pq_sendint64(&message, safe);
  pq_sendint64(&message, GetCurrentTimestamp());
  pq_sendbyte(&message, wants_reply);
  previous_methods->putmessage_noblock('d', message.data, message.len);
  pfree(message.data);
}

static void look_after_stream(Wait* wait, int64 now) {
  if (now >= wait->kept_alive + KEEPALIVE_INTERVAL) {
    if (server_stops())
      ereport(FATAL,
              errcode(ERRCODE_ADMIN_SHUTDOWN),
              errmsg("terminating logical replication, because the server stops"),
              errdetail("The consumer was waiting for the standbys."));
    const bool first = wait->kept_alive == wait->began;
    if (first || !pq_is_send_pending()) send_keepalive(first);
    wait->kept_alive = now;
  }
  // A failure sets ClientConnectionLost.
  (void)pq_flush_if_writable();
}

static void pause_in(Wait* wait) {
  const int64 now = lease_clock();
  if (wait->began == 0) wait->began = wait->kept_alive = now;
  if (wait->streams) look_after_stream(wait, now);

  const long milliseconds = Min((now - wait->began) / (10 * ONE_MS), 20);
  if (milliseconds == 0) {
    pg_usleep(100);
  } else {
    const int events = WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH;
    ResetLatch(MyLatch);
    (void)WaitLatch(MyLatch, events, milliseconds, PG_WAIT_EXTENSION);
    // The caller may have needed the event that was reset.
    SetLatch(MyLatch);
  }

  CHECK_FOR_INTERRUPTS();
  if (!ConfigReloadPending) return;
  ConfigReloadPending = false;
  ProcessConfigFile(PGC_SIGHUP);
  if (wait->streams) SyncRepInitConfig();
}

static void await_position(XLogRecPtr end, bool streams) {
  Wait wait = {.streams = streams};
  while (end > end_of_confirmed_wal() && needs_standbys()) pause_in(&wait);
}

// Waits for the record that the WAL sender is decoding, which is the commit if it sends a whole
// transaction. Only the beginning of that record is known. A standby's position is the end of a
// record, unless it is the end of a page.
static void await_decoded_record(void) {
  static XLogRecPtr cleared;   // the standbys have each record that begins before this position
  static XLogRecPtr boundary;  // a recent beginning of a record
  const XLogRecPtr begin = MyWalSnd->sentPtr;
  if (begin < cleared || !needs_standbys()) return;

  // During a bulk load, the standbys' position is seldom the end of a record.
  if (boundary <= begin) boundary = GetXLogInsertRecPtr();
  const XLogRecPtr flushed = end_of_flushed_wal();
  for (Wait wait = {.streams = true}; needs_standbys(); pause_in(&wait)) {
    const XLogRecPtr confirmed = end_of_confirmed_wal();
    if (confirmed % XLOG_BLCKSZ != 0)
      cleared = confirmed;
    else if (confirmed >= boundary)
      cleared = boundary;
    else if (confirmed >= flushed)
      cleared = begin + 1;
    if (begin < cleared) return;
  }
}

// The agent copies no temporary slot, and none for the first copy of a subscription's table.
static bool gets_copies(const ReplicationSlot* slot) {
  const char* name = NameStr(slot->data.name);
  int length = 0;
  List* members;
  (void)sscanf(name, "pg_%*[0-9]_sync_%*[0-9]_%*[0-9]%n", &length);
  return slot->data.persistency == RS_PERSISTENT && name[length] != '\0' &&
         read_members(&members) && members != NIL;
}

// Creates the file if it is missing. Returns the time of its creation, or zero.
static time_t touch(const char* path) {
  struct stat info = {0};
  const int file = OpenTransientFile(path, O_WRONLY | O_CREAT);
  if (file < 0) return 0;
  (void)fstat(file, &info);
  CloseTransientFile(file);
  return info.st_mtime;
}

// The time counts from the first attempt, because a consumer with a timeout tries again.
static void await_copies(bool streams) {
  const char* name = NameStr(MyReplicationSlot->data.name);
  char released[MAXPGPATH], awaited[MAXPGPATH];
  snprintf(released, sizeof released, "pg_replslot/%s/spilo.released", name);
  snprintf(awaited, sizeof awaited, "pg_replslot/%s/spilo.awaited", name);
  if (access(released, F_OK) == 0 || !gets_copies(MyReplicationSlot)) return;

  const time_t since = touch(awaited);
  for (Wait wait = {.streams = streams}; labs(time(NULL) - since) < COPY_PATIENCE_SECONDS;) {
    pause_in(&wait);
    if (access(released, F_OK) == 0) return;
  }
  ereport(
      WARNING,
      errmsg("a failover can lose logical slot \"%s\"", name),
      errdetail("The replicas have not copied the slot within %d seconds.", COPY_PATIENCE_SECONDS),
      errhint("\"spiloctl doctor\" names each replica that has no copy."));
  (void)touch(released);
}

void await_stream_message(char type, const char* body, size_t length) {
  uint64 position;
  if (type != 'd' || length <= sizeof position || MyReplicationSlot == NULL ||
      !SlotIsLogical(MyReplicationSlot))
    return;

  if (body[0] == 'w') {
    if (strcmp(NameStr(released_slot), NameStr(MyReplicationSlot->data.name)) != 0) {
      if (is_consumer()) await_copies(true);
      released_slot = MyReplicationSlot->data.name;
    }
    if (!RecoveryInProgress()) await_decoded_record();
  } else if (body[0] == 'k' && !RecoveryInProgress()) {
    // A consumer resumes at the position of a keepalive message, too.
    memcpy(&position, body + 1, sizeof position);
    await_position(pg_ntoh64(position), true);
  }
}

// The snapshot of a new slot shows each commit before the slot's position.
void await_slot_snapshot(char type) {
  if (type != 'D' || !is_consumer()) return;
  released_slot = (NameData){0};
  await_position(MyReplicationSlot->data.confirmed_flush, false);
}

// The SQL functions have no hook. But they reset the caches when they have chosen the end of their
// WAL, and before they consume a change. So an error in this wait loses nothing. They reset the
// caches again while they decode, and after an error.
void await_sql_decoding(void) {
  if (MyReplicationSlot == NULL || MyReplicationSlot->data.confirmed_flush == InvalidXLogRecPtr)
    return;
  const bool runs_sql =
      am_walsender ? MyWalSnd->state == WALSNDSTATE_STARTUP : MyBackendType == B_BACKEND;
  if (!runs_sql || !IsTransactionState() || HistoricSnapshotActive() ||
      CurrentMemoryContext == ErrorContext || InterruptHoldoffCount > 0 || !is_consumer())
    return;

  XLogRecPtr end = end_of_flushed_wal();
  // The functions read a record to its end, even if only its first pages are flushed yet.
  if (end % XLOG_BLCKSZ == 0 && needs_standbys()) end = write_probe();
  await_copies(false);
  await_position(end, false);
}

void consumers_init(void) {
  DefineCustomBoolVariable("spilo.hold_consumers",
                           "Lets logical consumers get only the WAL that the standbys have.",
                           NULL,
                           &hold_consumers,
                           false,
                           PGC_SIGHUP,
                           GUC_NOT_IN_SAMPLE,
                           NULL,
                           NULL,
                           NULL);
}
