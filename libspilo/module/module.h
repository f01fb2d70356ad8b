// The parts of the server module, and the calls between them. See README.md.
#pragma once

#include "postgres.h"

#include <signal.h>

#include "access/xact.h"
#include "access/xlogdefs.h"
#include "executor/execdesc.h"
#include "fmgr.h"
#include "libpq/libpq.h"
#include "storage/lock.h"
#include "utils/guc.h"

static inline bool ends_transaction(XactEvent event) {
  return event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE || event == XACT_EVENT_ABORT;
}

// ---- libraries.c
// Loads the shared_preload_libraries of the configuration files.
extern void load_configured_libraries(void);
// NULL: the server has no such parameter.
extern struct config_generic* find_setting(const char* name);

// ---- digest.c
#define DIGEST_LENGTH 32
extern void compute_hmac(
    const void* key, size_t key_length, const char* text, size_t length, uint8* out);
extern char* digest_as_text(const uint8* digest);

// ---- audit.c
// Call this after the user's libraries have set their hooks, and before the module does.
extern void audit_init(void);
extern void audit_restored_setting(const char* name, const char* value);

// ---- client_rules.c
// What a router has signed about its client.
typedef struct RoutedClient {
  const char* router;   // its address
  bool is_checked;      // the router's role has spilo.checks_clients
  const char* address;  // empty: the client is on the router's machine
  const char* port;
  bool has_tls, has_certificate_of_role;
  const char* root_certificate;  // a digest; empty: the client has no certificate
} RoutedClient;
extern void client_rules_init(void);
extern void attach_client_rules(void);
// `port` has the client's address.
extern void check_routed_client(Port* port, const RoutedClient* client);

// ---- client.c
extern void client_init(void);
extern void take_routed_client(Port* port, int status);

// ---- wire.c
extern const PQcommMethods* previous_methods;
// Sends a message to the client, past the gate and the session's reports.
extern int send_message(char type, const char* body, size_t length);
// Returns a field of an error or a notice. Empty: the message lacks it.
extern const char* field_of(const char* body, size_t length, char name);

// ---- signals.c
// Puts a handler before that of the process, if it has one. A process sets its own after the fork.
typedef void (*SignalHandler)(int number, siginfo_t* info, void* context);
extern void intercept_signal(int number, SignalHandler handler, struct sigaction* previous);
extern void call_handler(const struct sigaction* of, int number, siginfo_t* info, void* context);

// ---- builtins.c
extern void wrap_builtin(PGFunction original, PGFunction wrapper);
// Calls a set-returning function without arguments. `use` gets at least its first two columns.
typedef void (*RowUse)(const Datum* columns, void* argument);
extern void for_each_row(Oid function, RowUse use, void* argument);

// ---- locks.c
#define ANY_MODE (~0)
extern bool holds_lock(const LOCKTAG* tag, LOCKMODE mode);
extern List* held_locks(LockTagType type, LOCKMASK modes);
// These two return OIDs, and none of a catalogue.
extern List* locked_relations(LOCKMASK modes);
extern List* locked_sequences(void);

// ---- confirmation.c
extern void attach_confirmation(void);
extern XLogRecPtr end_of_flushed_wal(void);
extern XLogRecPtr end_of_confirmed_wal(void);
// The end of the commits that the next primary must have.
extern XLogRecPtr acknowledged_position(void);
// False while the primary commits alone. A waiting statement sees a change, too.
extern bool commits_need_standbys(void);
// Whether each visible commit is known to be on the standbys. That is not so after any start.
extern bool commits_are_confirmed(void);
// Whether a crash or a stop may have interrupted a commit that no standby has confirmed since.
extern bool has_unconfirmed_commits(void);
// Call this before the wait of a commit, and again when its rows are visible.
extern void note_waiting_commit(bool waits);
// A commit is about to become visible without a confirmation. A signal handler may call the first
// function. The second one follows when the commit's WAL is flushed.
extern void begin_unconfirmed_commit(void);
extern void end_unconfirmed_commit(XLogRecPtr end);

// ---- disk_progress.c
extern void attach_disk_progress(void);
// For how long the calls have found a write of WAL that makes no progress, in nanoseconds.
extern int64 wait_of_flush(int64 now);

// ---- lease.c
// How long a confirmation of the standbys lets this server answer, in nanoseconds. A successor
// waits for as long: see times::answer_lease in src/ha/times.hpp.
#define LEASE_LENGTH INT64CONST(250000000)
#define NEVER (-LEASE_LENGTH)  // a time from which no lease lasts
extern void lease_init(void);
extern void attach_lease(void);
// Returns false unless the statement is the agent's `SET spilo.gate`.
extern bool runs_gate_command(const Node* statement);
// The clock of the lease. It goes on while the machine is suspended.
extern int64 lease_clock(void);
// Unlike the start time of the postmaster, this one changes in a restart after a crash.
extern int64 start_of_run(void);
// Whether the agent has recorded that no successor can be elected before the leader's lock expires.
extern bool gate_is_open(void);
// Returns the latest time at which this server is known to have had no successor. It asks the
// standbys again when half of the lease has passed.
extern int64 renew_lease(int64 now);
// Writes an empty record that the standbys will confirm, and returns its end.
extern XLogRecPtr write_probe(void);
// The WAL of any successor has grown after `time`, as the standbys have confirmed.
extern void note_confirmation(int64 time);
// The standbys have confirmed WAL that was written after the present request arrived.
extern void prove_request(int64 now);
extern bool is_request_proven(int64 now);
// Defines a parameter that only shows a state.
extern void define_status(const char* name, const char* about, char** unused, GucShowHook show);

// ---- session_position.c
// The end of the WAL whose commits a session sees. With `at_most`, it includes the record that a
// standby is replaying: such a commit is visible a moment before it counts as replayed.
extern XLogRecPtr visible_position(TimeLineID* timeline, bool at_most);

// ---- received_wal.c
// The end of the last whole record that a standby has. Invalid: it is unknown.
extern XLogRecPtr end_of_received_wal(TimeLineID timeline, XLogRecPtr replayed);

// ---- freshness.c
extern void freshness_init(void);
extern void attach_freshness(void);
extern void freshness_before_utility(const Node* statement);
extern void freshness_on_transaction(XactEvent event);
extern void note_two_phase_commit(void);

// ---- roles.c
extern void roles_init(void);
extern void note_role_change(void);
extern void roles_on_transaction(XactEvent event);
extern bool is_in_router_database(void);

// ---- staleness.c
extern void staleness_init(void);
// Call this before each ReadyForQuery of a read session.
extern void report_staleness(void);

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
// Whether the transaction has written, so that PostgreSQL makes its commit wait.
extern bool commit_will_wait(void);
extern bool runs_utility(void);
extern void commit_on_transaction(XactEvent event);
// Returns whether the statement is a commit itself. One of the next two calls must follow.
extern bool commit_before_utility(const Node* statement);
extern void commit_after_utility(bool commits);
extern void commit_after_failed_utility(void);

// ---- subscription.c
extern void watch_subscription(void);

// ---- gate.c
typedef enum Interrupts {
  THROW,         // a cancel request or a termination raises its error
  RETURN,        // both end the wait
  IGNORE_CANCEL  // only a termination ends it
} Interrupts;
#define NO_LIMIT PG_INT64_MAX
extern void gate_init(void);
// Whether the session is one of libspilo itself.
extern bool is_internal(void);
// Whether the transaction has begun a statement that can write.
extern bool has_begun_write(void);
// Flushes the WAL up to `end` and waits for the standbys, as far as synchronous_commit asks for that,
// and for at most `limit` nanoseconds. Returns false if an interrupt has ended the wait.
extern bool secure_like_commit(XLogRecPtr end, Interrupts interrupts, int64 limit);
// Returns whether the message may leave. It waits until that is known.
extern bool gate_admits(char type, const char* body, size_t length);
// Waits until this server may answer the session.
extern void await_gate(void);
extern void gate_before_query(const QueryDesc* query);
extern void gate_before_utility(Node* statement);
extern void gate_on_transaction(XactEvent event);

// ---- sequences.c
extern void sequences_on_function(Oid function);
extern void sequences_on_transaction(XactEvent event);
extern bool sequences_admit(char type, const char* body, size_t length);

// ---- rivals.c
extern void rivals_init(void);
extern void attach_rivals(void);
extern void rivals_on_statement(void);
extern void rivals_on_transaction(XactEvent event);
// A restore asks these two after it has taken its locks and channels.
extern bool has_lock_had_rival(void);
extern bool has_database_had_notification(void);
// Call this before each query but those of a replay.
extern void rivals_before_query(const QueryDesc* query);
// Whether a session may have written or locked a row of this database since the promotion or start.
extern bool has_database_had_work(void);
// In a shutdown: from now on, a commit or an advisory lock ends its session.
extern void stop_rivals(void);
extern bool are_rivals_stopped(void);
// Whether the agent has said that the next stop is meant to terminate the running work.
extern bool stop_terminates_work(void);
// Call this after stop_rivals(). Returns false if an open transaction may still notify.
extern bool deliver_last_notifications(void);

// ---- process_ids.c
extern void process_ids_init(void);
extern Size size_of_process_ids(void);
extern void attach_process_ids(void);
extern void process_ids_on_function(Oid function);
extern void process_ids_on_transaction(XactEvent event);
extern int32 login_process_id(void);
extern void restore_process_id(int32 at_login);
// Returns true if it has sent the notification itself, with another sender.
extern bool replaces_notification(const char* body, size_t length);

// ---- slot_copy.c
// A system cache whose catalog hardly ever changes. hooks.c has a callback for it.
#define QUIET_CACHE TSPARSEROID
extern void slot_copy_init(void);
extern void renew_horizons(void);
// Returns false unless the statement is the agent's `SET spilo.slot_copy`.
extern bool runs_slot_command(const Node* node);

// ---- members.c
// Gets the names of the other members. Returns false if no agent has noted them.
extern bool read_members(List** names);

// ---- backlog.c
extern void attach_backlog(void);
// Call this before the message is sent.
extern void backlog_on_stream_message(char type, const char* body, size_t length);

// ---- consumers.c
extern void consumers_init(void);
// The agent says so also on a standby, which has no synchronous_standby_names.
extern bool is_synchronous_mode(void);
// Each function waits until the consumer may get what follows.
extern void await_stream_message(char type, const char* body, size_t length);
extern void await_slot_snapshot(char type);
extern void await_sql_decoding(void);

// ---- wal_senders.c
extern void attach_wal_senders(void);
// Refuses a replication connection that would take the place of a member.
extern void admit_wal_sender(const char* application);

// ---- session.c; session.h has the rest
extern void session_init(void);

// ---- hooks.c
extern void install_hooks(void);
