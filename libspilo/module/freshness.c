// Answers a router's questions for fresh reads: which WAL a read needs, and which WAL a standby has.
// README.md has the commands.
#include "module.h"

#include "access/xlog.h"
#include "miscadmin.h"
#include "port/atomics.h"
#include "storage/shmem.h"
#include "storage/spin.h"
#include "utils/guc.h"

#define ONE_SECOND INT64CONST(1000000000)
#define LONGEST_WAIT (ONE_SECOND / 200)  // of one question for the replay
#define LEAST_LATE_SECONDS 10

// The routers' waits for the replay. Bit N of a mask stands for N seconds before `second`.
typedef struct Waits {
  int64 second;
  int balance;  // in that second: the waits that have expired, less the others
  uint64 asked, late;
} Waits;

static struct Freshness {
  pg_atomic_uint64 last_commit;  // the end of its record
  volatile bool covers_start;    // `last_commit` includes the WAL of earlier runs
  slock_t lock;                  // for `waits`
  Waits waits;
}* shared;

// PostgreSQL calls a show hook for each row of pg_settings, too. So only SHOW itself does the work.
static char answer[64];

static void raise_last_commit(XLogRecPtr end) {
  uint64 known = pg_atomic_read_u64(&shared->last_commit);
  while (known < end && !pg_atomic_compare_exchange_u64(&shared->last_commit, &known, end))
    continue;
}

// This event comes before the answer to the client, and before the notifications.
void freshness_on_transaction(XactEvent event) {
  if (event == XACT_EVENT_COMMIT && TransactionIdIsValid(GetTopTransactionIdIfAny()))
    raise_last_commit(XactLastCommitEnd);
}

void note_two_phase_commit(void) {
  raise_last_commit(XactLastRecEnd);
}

// The WAL senders send an asynchronous commit only after its flush.
static XLogRecPtr flush_commits(void) {
  if (!shared->covers_start) {
    raise_last_commit(write_probe());
    pg_memory_barrier();
    shared->covers_start = true;
  }
  pg_memory_barrier();
  const XLogRecPtr end = pg_atomic_read_u64(&shared->last_commit);
  XLogFlush(end);
  return end;
}

static void advance_to(Waits* waits, int64 second) {
  const int64 passed = second - waits->second;
  if (passed <= 0) return;
  *waits = passed >= 64 ? (Waits){.second = second}
                        : (Waits){second, 0, waits->asked << passed, waits->late << passed};
}

static void count_wait(bool has_expired) {
  const int64 second = lease_clock() / ONE_SECOND;
  Waits* waits = &shared->waits;
  SpinLockAcquire(&shared->lock);
  advance_to(waits, second);
  waits->balance += has_expired ? 1 : -1;
  waits->asked |= 1;
  waits->late = (waits->late & ~UINT64CONST(1)) | (waits->balance > 0);
  SpinLockRelease(&shared->lock);
}

// A standby has no event for its replay before PostgreSQL 19.
static void await_replay(void) {
  const char* text = GetConfigOption("spilo.awaited_position", true, false);
  const XLogRecPtr awaited = text != NULL ? strtoull(text, NULL, 10) : InvalidXLogRecPtr;
  if (awaited == InvalidXLogRecPtr) return;

  TimeLineID timeline;
  const int64 deadline = lease_clock() + LONGEST_WAIT;
  bool is_behind;
  while ((is_behind = visible_position(&timeline, false) < awaited) && lease_clock() < deadline) {
    CHECK_FOR_INTERRUPTS();
    pg_usleep(40);
  }
  if (is_in_router_database()) count_wait(is_behind);
}

void freshness_before_utility(const Node* statement) {
  if (!IsA(statement, VariableShowStmt)) return;
  const char* name = ((const VariableShowStmt*)statement)->name;
  const bool asks_received = strcmp(name, "spilo.received_position") == 0;
  if (!asks_received && strcmp(name, "spilo.position") != 0) return;

  if (!asks_received && RecoveryInProgress()) await_replay();
  TimeLineID timeline;
  const bool was_standby = RecoveryInProgress();
  XLogRecPtr position = visible_position(&timeline, false);
  if (!was_standby)
    position = flush_commits();
  else if (asks_received)
    position = end_of_received_wal(timeline, position);
  // The position is unknown if a promotion has come in between.
  if (was_standby != RecoveryInProgress()) position = InvalidXLogRecPtr;
  snprintf(answer,
           sizeof answer,
           "%c %d %u " UINT64_FORMAT,
           was_standby ? 't' : 'f',
           PG_VERSION_NUM / 10000,
           timeline,
           position);
}

static const char* show_answer(void) {
  return answer;
}

static const char* show_lateness(void) {
  if (shared == NULL || !RecoveryInProgress()) return "off";
  SpinLockAcquire(&shared->lock);
  Waits waits = shared->waits;
  SpinLockRelease(&shared->lock);
  advance_to(&waits, lease_clock() / ONE_SECOND);
  const int late = __builtin_popcountll(waits.late);
  return late >= LEAST_LATE_SECONDS && 2 * late > __builtin_popcountll(waits.asked) ? "on" : "off";
}

void attach_freshness(void) {
  bool found;
  shared = ShmemInitStruct("spilo freshness", sizeof *shared, &found);
  if (found) return;
  *shared = (struct Freshness){};
  pg_atomic_init_u64(&shared->last_commit, InvalidXLogRecPtr);
  SpinLockInit(&shared->lock);
}

void freshness_init(void) {
  static char *position, *received, *lateness;
  define_status(
      "spilo.position", "Shows the WAL position for fresh reads.", &position, show_answer);
  define_status("spilo.received_position",
                "Shows the end of the last whole WAL record that a standby has.",
                &received,
                show_answer);
  define_status("spilo.late_for_reads",
                "Shows whether routers have mostly found this standby late in the last minute.",
                &lateness,
                show_lateness);
}
