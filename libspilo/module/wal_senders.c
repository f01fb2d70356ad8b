// Keeps WAL senders for the members. Without them no standby streams, and all commits wait.
#include "module.h"

#include "miscadmin.h"
#include "replication/walsender.h"
#include "storage/ipc.h"
#include "storage/shmem.h"
#include "storage/spin.h"

// A base backup for a new member needs two WAL senders.
#define SPARE_SENDERS 2
// The list must fit into PostgreSQL's reserve of shared memory.
#define MOST_CLIENTS 2048

// The WAL senders of all other clients, the oldest first.
typedef struct Clients {
  slock_t lock;
  int count;
  int pids[MOST_CLIENTS];
} Clients;

static Clients* clients;

// The caller holds the lock.
static void forget(int pid) {
  int kept = 0;
  for (int i = 0; i < clients->count; ++i)
    if (clients->pids[i] != pid) clients->pids[kept++] = clients->pids[i];
  clients->count = kept;
}

static void leave(int code, Datum unused) {
  SpinLockAcquire(&clients->lock);
  forget(MyProcPid);
  SpinLockRelease(&clients->lock);
}

// An agent has one of the first two names, and a standby has the name of its member.
static bool belongs_to_member(const char* application, const List* members) {
  if (application == NULL) return false;
  if (strcmp(application, "libspilo") == 0 || strncmp(application, "agent/", 6) == 0) return true;
  for (int i = 0; i < list_length(members) && !am_db_walsender; ++i)
    if (strncmp(application, list_nth(members, i), NAMEDATALEN - 1) == 0) return true;
  return false;
}

// The clients can have more than their share if the cluster has grown since they connected.
static void end_surplus(int limit) {
  for (;;) {
    SpinLockAcquire(&clients->lock);
    const int newest = clients->count > limit ? clients->pids[--clients->count] : 0;
    SpinLockRelease(&clients->lock);
    if (newest == 0) return;
    ereport(LOG,
            errmsg("terminating WAL sender %d, because the members of the cluster need its place",
                   newest),
            errhint("Increase max_wal_senders."));
    kill(newest, SIGTERM);
  }
}

void admit_wal_sender(const char* application) {
  List* members;
  if (!read_members(&members)) return;
  const int rest = Max(max_wal_senders - list_length(members), 0);
  const int limit = Min(rest - Min(SPARE_SENDERS, rest / 3), MOST_CLIENTS);
  if (belongs_to_member(application, members)) {
    end_surplus(limit);
    return;
  }

  on_shmem_exit(leave, 0);
  SpinLockAcquire(&clients->lock);
  const bool fits = clients->count < limit;
  if (fits) clients->pids[clients->count++] = MyProcPid;
  SpinLockRelease(&clients->lock);
  if (!fits)
    ereport(
        FATAL,
        errcode(ERRCODE_TOO_MANY_CONNECTIONS),
        errmsg("remaining WAL senders are reserved for the members of the cluster"),
        errdetail("Other clients can have %d of the %d WAL senders.", limit, max_wal_senders),
        errhint(
            "Increase max_wal_senders with \"spiloctl edit-config\", and restart the members."));
}

void attach_wal_senders(void) {
  bool found;
  clients = ShmemInitStruct("spilo WAL senders", sizeof(Clients), &found);
  if (!found) {
    SpinLockInit(&clients->lock);
    clients->count = 0;
  }
}
