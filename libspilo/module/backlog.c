// Renews the lease while the standbys receive a backlog of WAL, behind which a probe would wait.
//
// The winner of an election is a member, and takes the lock LEASE_LENGTH after its WAL has last
// grown. So if the WAL of each member has grown since the time S, no successor commits before
// S + LEASE_LENGTH. The synchronous standbys alone prove nothing: the winner may be another member,
// which has got the same WAL earlier.
#include "module.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "libpq/libpq-be.h"
#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "replication/syncrep.h"
#include "replication/walsender.h"
#include "replication/walsender_private.h"
#include "storage/shmem.h"
#include "storage/spin.h"
#include "utils/memutils.h"

#define MOST_STANDBYS 64
#define MOST_MARKS 64
#define MARK_INTERVAL (LEASE_LENGTH / 25)
// A message with WAL begins with 'w', its position, the end of the server's WAL, and a time.
#define HEADER_LENGTH 25
// The kernel would queue megabytes, which take longer than a lease on a slow link.
#define MOST_UNSENT_BYTES (256 * 1024)

typedef struct Standby {
  NameData name;
  int64 grown_after;
} Standby;

static struct Standbys {
  slock_t lock;
  Standby all[MOST_STANDBYS];
}* standbys;

// The standby of this WAL sender had no WAL beyond `position` at `time`.
typedef struct Mark {
  int64 time;
  XLogRecPtr position;
} Mark;

static struct {
  XLogRecPtr next;  // the end of the last message
  // The end of the server's WAL when the stream began. The standby can have any earlier WAL from
  // an archive, which it does not read while it streams.
  XLogRecPtr floor;
  Mark marks[MOST_MARKS];  // a ring of those that the standby has not passed yet
  uint64 passed, made;
} stream;

// Returns the entry with this name, or else the oldest one. The caller holds the lock.
static Standby* entry_for(const NameData* name) {
  Standby* oldest = standbys->all;
  for (Standby* one = standbys->all; one < standbys->all + MOST_STANDBYS; ++one) {
    if (strcmp(NameStr(one->name), NameStr(*name)) == 0) return one;
    if (one->grown_after < oldest->grown_after) oldest = one;
  }
  return oldest;
}

static NameData name_of(const char* text) {
  NameData name;
  strlcpy(NameStr(name), text, sizeof name);
  return name;
}

static void note_growth(int64 time) {
  const NameData name = name_of(application_name);
  SpinLockAcquire(&standbys->lock);
  *entry_for(&name) = (Standby){name, time};
  SpinLockRelease(&standbys->lock);
}

static int64 growth_of(const char* member) {
  const NameData name = name_of(member);
  SpinLockAcquire(&standbys->lock);
  const Standby found = *entry_for(&name);
  SpinLockRelease(&standbys->lock);
  return strcmp(NameStr(found.name), NameStr(name)) == 0 ? found.grown_after : NEVER;
}

// The agent's notes can lack a new voter for a moment.
static List* with_synchronous_standbys(List* names) {
  char* name = SyncRepConfig->member_names;
  for (int i = 0; i < SyncRepConfig->nmembers; ++i, name += strlen(name) + 1)
    names = lappend(names, name);
  return names;
}

// Returns a time after which the WAL of each member has grown.
static int64 growth_of_members(void) {
  const MemoryContext scratch =
      AllocSetContextCreate(CurrentMemoryContext, "spilo members", ALLOCSET_SMALL_SIZES);
  const MemoryContext outer = MemoryContextSwitchTo(scratch);
  List* members;
  int64 earliest = read_members(&members) ? PG_INT64_MAX : NEVER;
  members = with_synchronous_standbys(members);
  for (int i = 0; i < list_length(members); ++i) {
    const int64 grown_after = growth_of(list_nth(members, i));
    earliest = Min(earliest, grown_after);
  }
  MemoryContextSwitchTo(outer);
  MemoryContextDelete(scratch);
  return earliest;
}

static void begin_stream(void) {
  stream.floor = end_of_flushed_wal();
  stream.passed = stream.made = 0;
  const int bytes = MOST_UNSENT_BYTES;
  setsockopt(MyProcPort->sock, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
}

// Drops the marks that the standby has passed. Returns false if there is none.
static bool collect_marks(void) {
  const Mark* last = NULL;
  while (stream.passed < stream.made &&
         stream.marks[stream.passed % MOST_MARKS].position < MyWalSnd->flush)
    last = &stream.marks[stream.passed++ % MOST_MARKS];
  if (last != NULL) note_growth(last->time);
  return last != NULL;
}

static void add_mark(XLogRecPtr position) {
  const int64 now = lease_clock();
  const bool is_due =
      stream.made == 0 || now >= stream.marks[(stream.made - 1) % MOST_MARKS].time + MARK_INTERVAL;
  if (is_due && stream.made - stream.passed < MOST_MARKS)
    stream.marks[stream.made++ % MOST_MARKS] = (Mark){now, Max(position, stream.floor)};
}

static XLogRecPtr position_at(const char* bytes) {
  uint64 position;
  memcpy(&position, bytes, sizeof position);
  return pg_ntoh64(position);
}

void backlog_on_stream_message(char type, const char* body, size_t length) {
  if (type != 'd' || length <= HEADER_LENGTH || body[0] != 'w') return;
  if (am_db_walsender || am_cascading_walsender || SyncRepConfig == NULL) return;

  const XLogRecPtr start = position_at(body + 1);
  if (start != stream.next) begin_stream();
  stream.next = start + length - HEADER_LENGTH;
  const bool has_backlog = position_at(body + 9) > stream.next;
  if (collect_marks() && has_backlog) note_confirmation(growth_of_members());
  add_mark(start);
}

void attach_backlog(void) {
  bool found;
  standbys = ShmemInitStruct("spilo backlog", sizeof *standbys, &found);
  if (found) return;
  SpinLockInit(&standbys->lock);
  for (int i = 0; i < MOST_STANDBYS; ++i) standbys->all[i] = (Standby){.grown_after = NEVER};
}
