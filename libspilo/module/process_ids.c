// Lets the process ID that a driver has from its login go on naming its session after a move.
#include "module.h"

#include "miscadmin.h"
#include "port/pg_bswap.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/shmem.h"
#include "utils/fmgroids.h"
#include "utils/fmgrprotos.h"

typedef struct {
  int32 at_login, now;  // 0: the process serves no moved session
} MovedId;

// By the number of the process. Each process writes only its own entry, with one store.
static volatile union {
  MovedId ids;
  uint64 whole;
}* moved_ids;
static MovedId own;
static bool lists_processes;  // in this transaction

Size size_of_process_ids(void) {
  return MaxConnections * sizeof *moved_ids;
}

void attach_process_ids(void) {
  bool found;
  moved_ids = ShmemInitStruct("spilo process ids", size_of_process_ids(), &found);
  for (int at = 0; !found && at < MaxConnections; at++) moved_ids[at].whole = 0;
}

static void publish(MovedId ids) {
  const ptrdiff_t at = MyProc - ProcGlobal->allProcs;
  typeof_unqual(*moved_ids) entry = {ids};
  if (at < MaxConnections) moved_ids[at].whole = entry.whole;
}

static void on_exit_of_process(int code, Datum unused) {
  publish((MovedId){});
}

int32 login_process_id(void) {
  return own.at_login != 0 ? own.at_login : MyProcPid;
}

void restore_process_id(int32 at_login) {
  if (own.now == 0) before_shmem_exit(on_exit_of_process, 0);
  own = (MovedId){at_login, MyProcPid};
  publish(own);
}

static int32 present_id(int32 id) {
  int32 found = BackendPidGetProc(id) != NULL ? id : 0;
  for (int at = 0; at < MaxConnections; at++) {
    const typeof_unqual(*moved_ids) entry = {.whole = moved_ids[at].whole};
    if (entry.ids.now == 0 || entry.ids.at_login != id || entry.ids.now == found) continue;
    if (found != 0)
      ereport(ERROR,
              errcode(ERRCODE_AMBIGUOUS_PARAMETER),
              errmsg("the process ID %d names more than one session", id),
              errdetail("A session had this ID before the router moved it to this server."),
              errhint("Select the session from pg_stat_activity in the same statement."));
    found = entry.ids.now;
  }
  return found != 0 ? found : id;
}

static Datum signal_session(PGFunction original, FunctionCallInfo fcinfo) {
  const Datum given = fcinfo->args[0].value;
  if (!lists_processes && !is_internal())
    fcinfo->args[0].value = Int32GetDatum(present_id(DatumGetInt32(given)));
  const Datum result = original(fcinfo);
  fcinfo->args[0].value = given;  // the executor sets a constant argument only once
  return result;
}

static Datum cancel_session(PG_FUNCTION_ARGS) {
  return signal_session(pg_cancel_backend, fcinfo);
}

static Datum terminate_session(PG_FUNCTION_ARGS) {
  return signal_session(pg_terminate_backend, fcinfo);
}

// An ID from one of these functions is that of a present process.
void process_ids_on_function(Oid function) {
  lists_processes |= function == F_PG_STAT_GET_ACTIVITY || function == F_PG_LOCK_STATUS ||
                     function == F_PG_BLOCKING_PIDS || function == F_PG_BACKEND_PID ||
                     function == F_PG_STAT_GET_BACKEND_PID ||
                     function == F_PG_GET_REPLICATION_SLOTS ||
                     function == F_PG_STAT_GET_PROGRESS_INFO;
}

void process_ids_on_transaction(XactEvent event) {
  if (ends_transaction(event)) lists_processes = false;
}

// The two IDs change places, so the client knows its own notifications, and no others, by its ID.
bool replaces_notification(const char* body, size_t length) {
  uint32 sender;
  memcpy(&sender, body, sizeof sender);
  const int32 id = (int32)pg_ntoh32(sender);
  if (own.now == 0 || (id != own.now && id != own.at_login)) return false;
  char* copy = memcpy(palloc(length), body, length);
  sender = pg_hton32(id == own.now ? own.at_login : own.now);
  send_message('A', memcpy(copy, &sender, sizeof sender), length);
  pfree(copy);
  return true;
}

void process_ids_init(void) {
  wrap_builtin(pg_cancel_backend, cancel_session);
  wrap_builtin(pg_terminate_backend, terminate_session);
}
