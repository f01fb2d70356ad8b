// The parts of the server module, and the calls between them. See README.md.
#pragma once

#include "postgres.h"

#include <signal.h>

#include "access/xlogdefs.h"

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

// Each part installs its own hooks, and keeps and calls the previous ones. The postmaster calls
// these functions once.
extern void commit_init(void);
extern void subscription_init(void);
extern void lease_init(void);
extern void gate_init(void);
extern void session_init(void);

// ---- libraries.c
// Loads the shared_preload_libraries of the configuration files.
extern void load_configured_libraries(void);

// ---- module.c
// Sends a message to the client, past the gate and the session's reports.
extern int send_message(char type, const char* body, size_t length);
// Returns a field of an error or a notice. Empty: the message lacks it.
extern const char* field_of(const char* body, size_t length, char name);
// Puts a handler before that of the process, if it has one. A process sets its own after the fork.
typedef void (*SignalHandler)(int number, siginfo_t* info, void* context);
extern void intercept_signal(int number, SignalHandler handler, struct sigaction* previous);
extern void call_handler(const struct sigaction* of, int number, siginfo_t* info, void* context);

// ---- commit.c
// Waits as a commit does until the standbys have the WAL up to `end`. Returns false if the process
// was terminated meanwhile.
extern bool await_standbys(XLogRecPtr end);
// Leaves a pending cancel request to the next statement of this request, if there is one.
extern void defer_cancel(void);
// Raises the error of a cancel request that a wait for the standbys has deferred.
extern void resume_cancel(void);
// Flushes the WAL up to `end` and waits for the standbys, whatever synchronous_commit says.
extern void secure_wal(XLogRecPtr end);
extern bool runs_utility(void);

// ---- lease.c
// How long a confirmation of the standbys lets this server answer, in nanoseconds. A successor
// waits for as long: see times::answer_lease in src/ha/times.hpp.
#define LEASE_LENGTH INT64CONST(250000000)
#define NEVER (-LEASE_LENGTH)  // a time from which no lease lasts
// The clock of the lease. It goes on while the machine is suspended.
extern int64 lease_clock(void);
// Unlike the start time of the postmaster, this one changes in a restart after a crash.
extern int64 start_of_run(void);
extern XLogRecPtr end_of_flushed_wal(void);
extern XLogRecPtr end_of_confirmed_wal(void);
// Whether the agent has recorded that no successor can be elected before the leader's lock expires.
extern bool gate_is_open(void);
// Whether each visible commit is on the standbys.
extern bool commits_are_confirmed(void);
// Returns the latest time at which this server is known to have had no successor. It asks the
// standbys again when half of the lease has passed.
extern int64 renew_lease(int64 now);
// Writes an empty record that the standbys will confirm, and returns its end.
extern XLogRecPtr write_probe(void);
// The standbys have confirmed WAL that was written after `time`.
extern void note_confirmation(int64 time);
// A commit is about to become visible without a confirmation. A signal handler may call the first
// function. The second one follows when the commit's WAL is flushed.
extern void begin_unconfirmed_commit(void);
extern void end_unconfirmed_commit(void);

// ---- gate.c
// Returns whether the message may leave. It waits until that is known.
extern bool gate_admits(char type, const char* body, size_t length);
// The standbys have confirmed a commit of the present request.
extern void note_confirmed_request(void);

// ---- session.c
// Sees each message before it leaves, and may send a report first. Returns whether it is to leave.
extern bool session_admits(char type, const char* body, size_t length);
