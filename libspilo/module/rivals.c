// Keeps a moved session from missing a notification, or from sharing its advisory lock, through a
// client that no router holds back: a direct connection, a job of pg_cron, or a subscription.
//
// A primary notes which databases have had a notification, and which locks were asked for. A restore
// fails if it finds its own among them, and a replay with row locks if its database has had any work.
// In a shutdown, no rival goes on once such a session leaves.
#include "module.h"

#include "access/xlog.h"
#include "catalog/pg_database.h"
#include "commands/async.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/shmem.h"
#include "utils/fmgrprotos.h"
#include "utils/guc.h"

#define WORDS 2048
#define LONGEST_LAST_WAIT INT64CONST(1000000000)

static struct Rivals {
  volatile bool server_stops, terminates_work;
  // A bit for each hash value. A collision closes a session without need.
  pg_atomic_uint32 uses[WORDS];
}* rivals;
static bool has_statement;  // in this transaction

static uint32 bit_of(const LOCKTAG* tag, LOCKMODE mode) {
  return hash_combine(hash_bytes((const unsigned char*)tag, sizeof *tag), mode) % (32 * WORDS);
}

static bool was_used(const LOCKTAG* tag, LOCKMODE mode) {
  const uint32 bit = bit_of(tag, mode);
  return (pg_atomic_read_u32(&rivals->uses[bit / 32]) >> bit % 32 & 1) != 0;
}

static void note_use(const LOCKTAG* tag, LOCKMODE mode) {
  if (was_used(tag, mode) || RecoveryInProgress()) return;
  const uint32 bit = bit_of(tag, mode);
  pg_atomic_fetch_or_u32(&rivals->uses[bit / 32], 1U << bit % 32);
}

static void end_if_server_stops(void) {
  if (rivals->server_stops && !am_walsender && !proc_exit_inprogress)
    ereport(FATAL,
            errcode(ERRCODE_ADMIN_SHUTDOWN),
            errmsg("terminating connection due to administrator command"));
}

// ---- advisory locks

static Datum take_lock(PGFunction original, LOCKMODE mode, FunctionCallInfo fcinfo) {
  LOCKTAG tag;
  if (PG_NARGS() == 1)
    SET_LOCKTAG_ADVISORY(
        tag, MyDatabaseId, (uint32)(PG_GETARG_INT64(0) >> 32), (uint32)PG_GETARG_INT64(0), 1);
  else
    SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, PG_GETARG_INT32(0), PG_GETARG_INT32(1), 2);
  note_use(&tag, mode);
  const Datum result = original(fcinfo);
  end_if_server_stops();
  return result;
}

#define FOUR_FORMS(use, name)                                     \
  use(name##_int8, ExclusiveLock) use(name##_int4, ExclusiveLock) \
      use(name##_shared_int8, ShareLock) use(name##_shared_int4, ShareLock)
#define LOCK_FUNCTIONS(use)              \
  FOUR_FORMS(use, pg_advisory_lock)      \
  FOUR_FORMS(use, pg_advisory_xact_lock) \
  FOUR_FORMS(use, pg_try_advisory_lock) FOUR_FORMS(use, pg_try_advisory_xact_lock)
#define DEFINE_WRAPPER(name, mode)                \
  static Datum wrapped_##name(PG_FUNCTION_ARGS) { \
    return take_lock(name, mode, fcinfo);         \
  }
#define INSTALL_WRAPPER(name, mode) wrap_builtin(name, wrapped_##name);

LOCK_FUNCTIONS(DEFINE_WRAPPER)

bool has_lock_had_rival(void) {
  ListCell* cell;
  foreach (cell, held_locks(LOCKTAG_ADVISORY, ANY_MODE)) {
    const PROCLOCK* held = lfirst(cell);
    const LOCKTAG* tag = &held->tag.myLock->tag;
    if (was_used(tag, ExclusiveLock) ||
        (held->holdMask & LOCKBIT_ON(ExclusiveLock) && was_used(tag, ShareLock)))
      return true;
  }
  return false;
}

// ---- notifications

// A transaction holds this lock from the queueing of its notifications until after its commit.
static LOCKTAG queue_lock(Oid database) {
  LOCKTAG tag;
  SET_LOCKTAG_OBJECT(tag, database, DatabaseRelationId, InvalidOid, 0);
  return tag;
}

static void note_notifications(void) {
  const LOCKTAG lock = queue_lock(InvalidOid), own = queue_lock(MyDatabaseId);
  if (holds_lock(&lock, AccessExclusiveLock)) note_use(&own, NoLock);
}

// The lock keeps each further notification back until the commit at which this session listens.
bool has_database_had_notification(void) {
  const LOCKTAG lock = queue_lock(InvalidOid), own = queue_lock(MyDatabaseId);
  LockAcquire(&lock, AccessShareLock, false, false);
  return was_used(&own, NoLock);
}

static VirtualTransactionId* open_transactions(int* count) {
  return GetCurrentVirtualXIDs(InvalidTransactionId, false, false, PROC_IS_AUTOVACUUM, count);
}

static bool is_open(VirtualTransactionId transaction) {
  int count;
  VirtualTransactionId* open = open_transactions(&count);
  while (count > 0 && !VirtualTransactionIdEquals(open[count - 1], transaction)) count--;
  pfree(open);
  return count > 0;
}

bool deliver_last_notifications(void) {
  int count;
  const int64 deadline = lease_clock() + LONGEST_LAST_WAIT;
  const VirtualTransactionId* open = open_transactions(&count);
  for (int at = 0; at < count; at++) {
    while (is_open(open[at])) {
      if (lease_clock() > deadline) return false;
      pg_usleep(500);
    }
  }

  MemoryContext context = CurrentMemoryContext;
  notifyInterruptPending = true;
  ProcessNotifyInterrupt(true);
  MemoryContextSwitchTo(context);
  return true;
}

// ---- row locks

static void note_work(void) {
  static bool is_noted;
  if (is_noted || RecoveryInProgress()) return;
  const LOCKTAG own = queue_lock(MyDatabaseId);
  note_use(&own, RowExclusiveLock);
  is_noted = true;
}

bool has_database_had_work(void) {
  const LOCKTAG own = queue_lock(MyDatabaseId);
  return was_used(&own, RowExclusiveLock);
}

// ---- the steps of hooks

void rivals_before_query(const QueryDesc* query) {
  const PlannedStmt* plan = query->plannedstmt;
  if (query->operation != CMD_SELECT || plan->hasModifyingCTE || plan->rowMarks != NIL) note_work();
}

void stop_rivals(void) {
  rivals->server_stops = true;
  pg_memory_barrier();
}

bool are_rivals_stopped(void) {
  return rivals->server_stops;
}

bool stop_terminates_work(void) {
  return rivals->terminates_work;
}

void rivals_on_statement(void) {
  has_statement = true;
}

// A transaction without a statement and without an id can't notify. A listener reads the queue in one.
void rivals_on_transaction(XactEvent event) {
  const bool has_id = GetTopTransactionIdIfAny() != InvalidTransactionId;
  if (event == XACT_EVENT_PRE_COMMIT && (has_statement || has_id)) end_if_server_stops();
  // A subscription or a command such as TRUNCATE changes rows without a query.
  if (event == XACT_EVENT_PRE_COMMIT && has_id && !is_internal() &&
      MyBackendType != B_AUTOVAC_WORKER)
    note_work();
  if (event == XACT_EVENT_COMMIT && has_id) note_notifications();
  if (ends_transaction(event)) has_statement = false;
}

void attach_rivals(void) {
  bool found;
  rivals = ShmemInitStruct("spilo rivals", sizeof *rivals, &found);
  if (found) return;
  rivals->server_stops = rivals->terminates_work = false;
  for (int at = 0; at < WORDS; at++) pg_atomic_init_u32(&rivals->uses[at], 0);
}

static void on_terminate_work(bool value, void* unused) {
  if (value && rivals != NULL) rivals->terminates_work = true;
}

void rivals_init(void) {
  static bool terminate_work;
  DefineCustomBoolVariable("spilo.terminate_work",
                           "Keeps the routers from repeating the work that the next stop ends.",
                           NULL,
                           &terminate_work,
                           false,
                           PGC_SUSET,
                           GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE | GUC_NO_SHOW_ALL,
                           NULL,
                           on_terminate_work,
                           NULL);
  LOCK_FUNCTIONS(INSTALL_WRAPPER)
}
