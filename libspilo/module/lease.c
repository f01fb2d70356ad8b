// What the processes of a primary know together: until when no successor can have committed.
//
// A standby confirms WAL only before its fence, and an elected standby has all confirmed WAL. It
// takes the lock LEASE_LENGTH after its WAL has last grown, at the earliest. So WAL that was written
// at the time S, and is confirmed, proves that no successor commits before S + LEASE_LENGTH.
#include "module.h"

#include <time.h>

#include "access/xact.h"
#include "access/xlog.h"
#include "access/xloginsert.h"
#include "catalog/pg_control.h"
#include "miscadmin.h"
#include "storage/shmem.h"
#include "storage/spin.h"
#include "utils/guc.h"
#include "utils/timestamp.h"

// An empty WAL record that asks the standbys for a confirmation.
typedef struct Probe {
  int64 time;      // before the record was written
  XLogRecPtr end;  // invalid: there is no probe
  int64 flushed;   // when the standbys could have got it
} Probe;

// Writers hold `lock`. A reader of one volatile field needs no lock on a 64-bit CPU.
typedef struct Lease {
  slock_t lock;
  int64 born;  // when the server has started, or restarted after a crash
  volatile bool open;
  int64 command;          // the number of the agent's latest command
  volatile int64 proven;  // the latest S
  volatile int64 asked;   // when a process has last begun to write a probe
  Probe oldest, newest;   // of the probes without a confirmation
} Lease;

static Lease* lease;
// A confirmation that took longer than the lease still proves that the server had no successor
// when the request arrived. So that request may answer for one further lease.
static TimestampTz proven_request;
static int64 proven_request_until;

int64 lease_clock(void) {
  struct timespec now;
  clock_gettime(CLOCK_BOOTTIME, &now);
  return now.tv_sec * INT64CONST(1000000000) + now.tv_nsec;
}

int64 start_of_run(void) {
  return lease->born;
}

bool gate_is_open(void) {
  return lease->open;
}

void note_confirmation(int64 time) {
  // Most commits leave the shared state alone.
  if (time < lease->proven + LEASE_LENGTH / 100) return;
  SpinLockAcquire(&lease->lock);
  lease->proven = Max(lease->proven, time);
  SpinLockRelease(&lease->lock);
}

void prove_request(int64 now) {
  proven_request = GetCurrentStatementStartTimestamp();
  proven_request_until = now + LEASE_LENGTH;
}

bool is_request_proven(int64 now) {
  return proven_request == GetCurrentStatementStartTimestamp() && now < proven_request_until &&
         commits_are_confirmed();
}

// The record causes neither a checkpoint nor a switch for archive_timeout. It does not count as a
// write of the present transaction.
XLogRecPtr write_probe(void) {
  const XLogRecPtr end_of_transaction = XactLastRecEnd;
  XLogBeginInsert();
  XLogSetRecordFlags(XLOG_MARK_UNIMPORTANT);
  const XLogRecPtr end = XLogInsert(RM_XLOG_ID, XLOG_NOOP);
  XactLastRecEnd = end_of_transaction;
  XLogFlush(end);
  return end;
}

// Collects the confirmed probes. Returns the oldest one that is left.
static Probe collect_probes(void) {
  const XLogRecPtr confirmed = end_of_confirmed_wal();
  SpinLockAcquire(&lease->lock);
  while (lease->oldest.end != InvalidXLogRecPtr && lease->oldest.end <= confirmed) {
    lease->proven = Max(lease->proven, lease->oldest.time);
    lease->oldest = lease->newest;
    lease->newest.end = InvalidXLogRecPtr;
  }
  const Probe oldest = lease->oldest;
  SpinLockRelease(&lease->lock);
  return oldest;
}

static void ask_standbys(int64 now) {
  SpinLockAcquire(&lease->lock);
  const bool due = now >= lease->asked + LEASE_LENGTH / 2;
  if (due) lease->asked = now;
  SpinLockRelease(&lease->lock);
  if (!due) return;

  const XLogRecPtr end = write_probe();
  const Probe probe = {now, end, lease_clock()};
  SpinLockAcquire(&lease->lock);
  *(lease->oldest.end == InvalidXLogRecPtr ? &lease->oldest : &lease->newest) = probe;
  SpinLockRelease(&lease->lock);
}

int64 renew_lease(int64 now) {
  if (now < lease->proven + LEASE_LENGTH / 2 && commits_are_confirmed()) return lease->proven;
  collect_probes();
  const bool confirmed = commits_are_confirmed();
  if (!confirmed || now >= lease->proven + LEASE_LENGTH / 2) ask_standbys(now);
  return confirmed ? lease->proven : NEVER;
}

// Carries out `SET spilo.gate = 'open NUMBER'` or 'closed NUMBER' for the whole server. A command
// that was delayed can't undo one with a higher number.
static void set_gate(const VariableSetStmt* statement) {
  char state[8];
  long number;
  const char* value = statement->kind == VAR_SET_VALUE && list_length(statement->args) == 1
                          ? ExtractSetVariableArgs((VariableSetStmt*)statement)
                          : "";
  if (!superuser() || sscanf(value, "%7s %ld", state, &number) != 2)
    ereport(ERROR,
            errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
            errmsg("only the agent of libspilo sets \"spilo.gate\""));

  const bool open = strcmp(state, "open") == 0;
  SpinLockAcquire(&lease->lock);
  if (number > lease->command || !open) lease->open = open;
  lease->command = Max(lease->command, number);
  SpinLockRelease(&lease->lock);
}

bool runs_gate_command(const Node* statement) {
  const VariableSetStmt* set = (const VariableSetStmt*)statement;
  if (!IsA(set, VariableSetStmt) || set->name == NULL || strcmp(set->name, "spilo.gate") != 0)
    return false;
  set_gate(set);
  return true;
}

static const char* show_gate(void) {
  return lease != NULL && lease->open ? "open" : "closed";
}

static const char* in_milliseconds(int64 time) {
  static char text[24];
  snprintf(text, sizeof text, INT64_FORMAT, Max(time, 0) / 1000000);
  return text;
}

// A wait for this server's own disk does not count: the standbys must be able to replace it then.
static const char* show_gate_wait(void) {
  if (lease == NULL) return "0";
  const int64 now = lease_clock();
  const int64 until = now - wait_of_flush(now);
  const Probe oldest = collect_probes();
  if (oldest.end == InvalidXLogRecPtr) return "0";
  return in_milliseconds(until - Max(oldest.flushed, lease->proven));
}

static const char* show_flush_wait(void) {
  return in_milliseconds(wait_of_flush(lease_clock()));
}

void define_status(const char* name, const char* about, char** unused, GucShowHook show) {
  const int flags = GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE | GUC_NO_SHOW_ALL;
  DefineCustomStringVariable(name, about, NULL, unused, "", PGC_INTERNAL, flags, NULL, NULL, show);
}

void attach_lease(void) {
  bool found;
  lease = ShmemInitStruct("spilo lease", sizeof(Lease), &found);
  if (!found) {
    *lease = (Lease){.born = GetCurrentTimestamp(), .proven = NEVER, .asked = NEVER};
    SpinLockInit(&lease->lock);
  }
}

void lease_init(void) {
  static char *gate, *wait, *flush;
  define_status("spilo.gate", "Shows whether answers need the standbys.", &gate, show_gate);
  define_status(
      "spilo.gate_wait", "Shows how long the standbys are overdue, in ms.", &wait, show_gate_wait);
  define_status("spilo.flush_wait",
                "Shows how long a write of WAL has hung, in ms.",
                &flush,
                show_flush_wait);
}
