// Installs each hook of PostgreSQL once, and lists the steps of each hook in their order. No other
// file installs a hook.
#include "module.h"

#include "executor/executor.h"
#include "fmgr.h"
#include "libpq/auth.h"
#include "miscadmin.h"
#include "replication/walsender.h"
#include "session.h"
#include "storage/ipc.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
#include "tcop/utility.h"
#include "utils/inval.h"
#include "utils/syscache.h"

// The parameters of ProcessUtility_hook, and the same as arguments.
#if PG_VERSION_NUM >= 140000
#define READ_ONLY_TREE(type) type read_only_tree,
#else
#define READ_ONLY_TREE(type)
#endif
#define UTILITY_PARAMETERS                                                                 \
  PlannedStmt *plan, const char *text, READ_ONLY_TREE(bool) ProcessUtilityContext context, \
      ParamListInfo parameters, QueryEnvironment *environment, DestReceiver *receiver,     \
      QueryCompletion *completion
#define UTILITY_ARGUMENTS \
  plan, text, READ_ONLY_TREE() context, parameters, environment, receiver, completion

static struct {
  void (*request)(void);
  shmem_startup_hook_type startup;
  ProcessUtility_hook_type utility;
  ExecutorStart_hook_type start;
  ExecutorFinish_hook_type finish;
  object_access_hook_type access;
  needs_fmgr_hook_type lookup;
  fmgr_hook_type call;
  ClientAuthentication_hook_type login;
} previous;
static PQcommMethods methods;

// The structs of a fixed size come from the reserve that PostgreSQL keeps for such uses.
static void on_request(void) {
  if (previous.request) previous.request();
  RequestAddinShmemSpace(size_of_process_ids());
}

static void on_startup(void) {
  if (previous.startup) previous.startup();
  LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
  attach_confirmation();
  attach_disk_progress();
  attach_lease();
  attach_backlog();
  attach_freshness();
  attach_rivals();
  attach_process_ids();
  attach_wal_senders();
  attach_client_rules();
  LWLockRelease(AddinShmemInitLock);
}

// The gate comes first: the session must not report or count a message that the gate discards.
static int on_message(char type, const char* body, size_t length) {
  if (!gate_admits(type, body, length) || !sequences_admit(type, body, length)) return 0;
  if (session_reports == REPORTS_FOR_READS && type == 'Z') report_staleness();
  if (session_reports != 0 && !session_admits(type, body, length)) return 0;
  return send_message(type, body, length);
}

// Only WAL senders use this method, for their streams.
static void on_stream_message(char type, const char* body, size_t length) {
  await_stream_message(type, body, length);
  backlog_on_stream_message(type, body, length);
  previous_methods->putmessage_noblock(type, body, length);
}

static int on_sender_message(char type, const char* body, size_t length) {
  await_slot_snapshot(type);
  return on_message(type, body, length);
}

// The client's name comes first, so that the user's libraries see it, too.
static void on_login(Port* port, int status) {
  take_routed_client(port, status);
  if (previous.login) previous.login(port, status);
  if (!am_walsender || status != STATUS_OK) return;
  admit_wal_sender(port->application_name);
  if (am_db_walsender) methods.putmessage = on_sender_message;
}

#if PG_VERSION_NUM < 190000
typedef int CacheNumber;
#else
typedef SysCacheIdentifier CacheNumber;
#endif

// The cause is a reset of all caches, which has the hash 0, or a loaded slot.
static void on_cache_reset(Datum unused, CacheNumber cache, uint32 hash) {
  renew_horizons();
  if (hash == 0) await_sql_decoding();
}

static void on_role_change(Datum unused, CacheNumber cache, uint32 hash) {
  note_role_change();
}

static void run_utility(UTILITY_PARAMETERS) {
  const bool commits = commit_before_utility(plan->utilityStmt);
  PG_TRY();
  {
    (previous.utility ? previous.utility : standard_ProcessUtility)(UTILITY_ARGUMENTS);
  }
  PG_CATCH();
  {
    commit_after_failed_utility();
    PG_RE_THROW();
  }
  PG_END_TRY();
  if (commits) note_two_phase_commit();
  commit_after_utility(commits);
}

// The session's steps enclose run_utility(), so runs_utility() tells them of an outer statement.
static void on_utility(UTILITY_PARAMETERS) {
  const NodeTag tag = nodeTag(plan->utilityStmt);  // the command can free its own statement
  MarkerKind kind = 0;
  if (session_reports != 0)
    kind = session_before_utility(plan, text, context == PROCESS_UTILITY_TOPLEVEL);
  rivals_on_statement();
  gate_before_utility(plan->utilityStmt);
  freshness_before_utility(plan->utilityStmt);
  if (!runs_gate_command(plan->utilityStmt) && !runs_slot_command(plan->utilityStmt))
    run_utility(UTILITY_ARGUMENTS);
  if (session_reports != 0) session_after_utility(plan, tag, kind, completion);
}

// The session's step comes before the executor's, in which a foreign table can start a program.
static void on_start(QueryDesc* query, int flags) {
  if (session_reports != 0) refuse_if_lost();
  rivals_on_statement();
  gate_before_query(query);
  resume_cancel();
  if (!is_replaying()) rivals_before_query(query);
  if (session_reports != 0) session_before_query(query);
  (previous.start ? previous.start : standard_ExecutorStart)(query, flags);
}

static void on_finish(QueryDesc* query) {
  (previous.finish ? previous.finish : standard_ExecutorFinish)(query);
  if (session_reports != 0) session_after_query(query);
}

// The steps that can refuse a commit come before the session writes its marker. The commit's step
// comes last: from then on, a cancel request can't end a wait.
static void on_transaction(XactEvent event, void* unused) {
  freshness_on_transaction(event);
  roles_on_transaction(event);
  rivals_on_transaction(event);
  sequences_on_transaction(event);
  gate_on_transaction(event);
  process_ids_on_transaction(event);
  if (session_reports != 0) session_on_transaction(event);
  watch_subscription();
  commit_on_transaction(event);
}

static void on_access(ObjectAccessType access, Oid catalog, Oid object, int part, void* argument) {
  if (previous.access) previous.access(access, catalog, object, part, argument);
  if (access == OAT_FUNCTION_EXECUTE) {
    rivals_on_statement();
    sequences_on_function(object);
    process_ids_on_function(object);
  }
  if (session_reports != 0) session_on_access(access, object);
}

// Unlike on_access(), this hook also sees triggers and the functions of types.
static bool on_lookup(Oid function) {
  examine_function(function);
  return previous.lookup != NULL && previous.lookup(function);
}

// For a function with SECURITY DEFINER or a SET clause, the server calls only this hook.
static void on_call(FmgrHookEventType event, FmgrInfo* function, Datum* argument) {
  if (event == FHET_START) examine_function(function->fn_oid);
  if (previous.call) previous.call(event, function, argument);
}

#define INSTALL(hook, name) (previous.name = hook, hook = on_##name)

void install_hooks(void) {
#if PG_VERSION_NUM >= 150000
  INSTALL(shmem_request_hook, request);
#else
  on_request();
#endif
  INSTALL(shmem_startup_hook, startup);
  INSTALL(ProcessUtility_hook, utility);
  INSTALL(ExecutorStart_hook, start);
  INSTALL(ExecutorFinish_hook, finish);
  INSTALL(object_access_hook, access);
  INSTALL(needs_fmgr_hook, lookup);
  INSTALL(fmgr_hook, call);
  INSTALL(ClientAuthentication_hook, login);
  RegisterXactCallback(on_transaction, NULL);
  CacheRegisterSyscacheCallback(QUIET_CACHE, on_cache_reset, 0);
  CacheRegisterSyscacheCallback(AUTHOID, on_role_change, 0);
  CacheRegisterSyscacheCallback(AUTHMEMROLEMEM, on_role_change, 0);

  previous_methods = PqCommMethods;
  methods = *previous_methods;
  methods.putmessage = on_message;
  methods.putmessage_noblock = on_stream_message;
  PqCommMethods = &methods;
}
