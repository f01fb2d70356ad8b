/// \file
/// The C interface (C99) to spilo::Client, spilo::Agent and spilo::LeaderElection. These
/// classes describe each call in full. Link `spilo::c`, or use `pkg-config spilo-c`, or load
/// `libspilo.so.1`. The library has all stores.
///
/// **Errors.** A function with a parameter `error` returns a #spilo_code. After a failure `*error`
/// is a sentence (null if the memory is full), and each other output is null or 0. After a success
/// `*error` is null. Pass null for an output that you do not need, except for a handle or a state.
/// spilo_error_reason() tells the cause to a program.
///
/// **Pointers.** Each `char**` output gives you a text: free it with spilo_free(). A handle or a
/// state is yours until you close or free it. The library copies your texts, and never frees or
/// reads your `context`. The arguments of a callback are valid until it returns. A null handle or a
/// missing text gives #SPILO_INVALID_ARGUMENT, or 0. Closing or freeing null does nothing.
///
/// **Threads.** Any thread can call any function, and so can a callback. Callbacks of one handle
/// come one at a time on a thread of the library, and must return normally. Close a handle once,
/// while no other thread of yours uses it; a callback can close its own handle. Closing waits for a
/// callback that runs on another thread, and no callback begins afterwards. Then you can free the
/// `context`. A child of `fork()` must not use the parent's handles.
///
/// **Signals.** A callback runs with the signal mask of the thread that has passed it to the library.
///
/// **Time.** `limit_ms` is the longest wait in milliseconds; see spilo::TimeLimit. A date, such as
/// `at_ms`, is in milliseconds since 1970-01-01 00:00 UTC.
///
/// **Later releases** add functions, numbers and flags, and members at the end of a struct. So only
/// the library allocates a struct, and a list has pointers to structs.
#ifndef SPILO_SPILO_H
#define SPILO_SPILO_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/// The result of a call. The failures are those of spilo::Code.
enum spilo_code {
  SPILO_OK = 0,                 ///< Success.
  SPILO_NOT_FOUND = 1,          ///< The file, cluster or member does not exist.
  SPILO_CONFLICT = 2,           ///< A condition did not hold. Nothing was done.
  SPILO_SESSION_LOST = 3,       ///< The lease has expired, and the lock with it.
  SPILO_UNAVAILABLE = 4,        ///< A server could not be reached. Nothing was done.
  SPILO_AMBIGUOUS = 5,          ///< The work may have been done. Also after a lack of memory.
  SPILO_TIMED_OUT = 6,          ///< The time limit has passed.
  SPILO_CANCELLED = 7,          ///< The object was stopped, closed or cancelled.
  SPILO_DENIED = 8,             ///< Authentication or authorisation has failed.
  SPILO_PROTOCOL = 9,           ///< A server's answer cannot be understood.
  SPILO_INVALID_ARGUMENT = 10,  ///< The call or the configuration is wrong.
  SPILO_UNSUPPORTED = 11,       ///< The store cannot do that.
  SPILO_COMMAND_FAILED = 12     ///< The work has begun and has failed.
};

/// The version of the loaded library: 1.2.3 is 10203.
int spilo_version(void);
/// Frees a text that the library has given to you.
void spilo_free(char* text);
/// The reason of a failure, such as "already_leader"; see spilo::Reason. Pass the very `error` that the
/// library has given to you, not a copy. The result is valid as long as `error`, and empty for null.
/// Since 0.5.0.
const char* spilo_error_reason(const char* error);

/// \name Client
/// @{

/// A client of one cluster.
typedef struct spilo_client spilo_client;
/// Keeps the callback of spilo_client_watch() running. It can outlive its client.
typedef struct spilo_watch spilo_watch;

/// The part that a member has in the cluster.
enum spilo_member_role {
  SPILO_MEMBER_REPLICA = 0,         ///< Commits do not wait for this member.
  SPILO_MEMBER_LEADER = 1,          ///< It holds the lock.
  SPILO_MEMBER_STANDBY_LEADER = 2,  ///< It holds the lock of a standby cluster.
  SPILO_MEMBER_SYNC_STANDBY = 3,    ///< Commits wait for this member.
  SPILO_MEMBER_QUORUM_STANDBY = 4   ///< Commits wait for some of the members with this role.
};

/// A member, as it has last described itself. It belongs to its state. No text is null.
typedef struct spilo_member {
  const char* name;     ///< Unique in the cluster.
  const char* host;     ///< The address of PostgreSQL. Empty: unknown.
  int port;             ///< The port of PostgreSQL. 0: unknown.
  int role;             ///< A #spilo_member_role.
  const char* state;    ///< Of PostgreSQL: "running", "streaming", "stopped", …
  const char* api_url;  ///< The address of its REST interface.
  int64_t timeline;     ///< 0: unknown.
  int64_t lag;          ///< The bytes of WAL that it lacks. -1: unknown, or the primary.
  int pending_restart;  ///< 1: a changed parameter takes effect only after a restart.
  /// Names and values in turn, and then null. Since 0.3.0.
  const char* const* tags;
  int64_t restart_at_ms;  ///< The date of its scheduled restart. 0: none. Since 0.3.0.
  const char* site;       ///< Its zone. Empty: none. Since 0.4.0.
  /// What it lacks to do a primary's whole job, and then null. Since 0.4.0.
  const char* const* unfit;
} spilo_member;

/// The cluster at one moment.
typedef struct spilo_state {
  const spilo_member* leader;          ///< The one of `members` that holds the lock. Null: none.
  const spilo_member* const* members;  ///< In the order of their names.
  size_t member_count;                 ///< The length of `members`.
  int paused;                          ///< 1: automatic failover is off.
  /// The date of the scheduled switchover. 0: none. Since 0.3.0.
  int64_t switchover_at_ms;
  /// The candidate of that switchover. Empty: the best member. Since 0.3.0.
  const char* switchover_candidate;
} spilo_state;

/// Gets #SPILO_OK and the state, or a failure and its sentence. The other pointer is null.
typedef void (*spilo_on_change)(void* context,
                                int code,
                                const spilo_state* state,
                                const char* error);
/// Gets a spilo::HandoverPhase, on the thread that waits for the operation.
typedef void (*spilo_on_phase)(
    void* context, const char* member, const char* name, const char* sentence, int64_t after_ms);

/// The flags of spilo_client_failover(), and of the promotion and demotion of a cluster.
enum spilo_failover_flag {
  SPILO_ACCEPT_LOSS = 1  ///< Go on although commits or logical slots would be lost.
};

/// Reads the file of a node or of `spiloctl`. If `cluster` is null, the file names the cluster.
int spilo_client_from_file(const char* path,
                           const char* cluster,
                           spilo_client** client,
                           char** error);
/// Makes a client for a store's URL. `options` is null, or has names and values in turn and then
/// null. The names follow spilo::ClientOptions: `store_tls` ("0" or "1"), and `members.` or `store.`
/// before `user`, `password`, `ca_file`, `cert_file`, `key_file` or `key_password`.
int spilo_client_from_url(const char* url,
                          const char* cluster,
                          const char* const* options,
                          spilo_client** client,
                          char** error);
/// Frees the client.
void spilo_client_close(spilo_client* client);

/// Reads the cluster from the store.
int spilo_client_state(spilo_client* client, int64_t limit_ms, spilo_state** state, char** error);
/// Frees a state of spilo_client_state(), with its members.
void spilo_state_free(spilo_state* state);

/// Calls `on_change` with the present state, and then after each change. `*watch` is set before the
/// first call. If the store is away, the callback gets one failure, and later the state.
int spilo_client_watch(spilo_client* client,
                       spilo_on_change on_change,
                       void* context,
                       spilo_watch** watch,
                       char** error);
/// Ends and frees the watch.
void spilo_watch_close(spilo_watch* watch);

/// Brings the latest change of any number of watches to an event loop. Since 0.3.0.
typedef struct spilo_changes spilo_changes;
/// Makes an empty queue.
int spilo_changes_open(spilo_changes** changes, char** error);
/// Frees the queue. You can close its watches before or afterwards.
void spilo_changes_close(spilo_changes* changes);
/// For `poll()` and the like: readable while a change waits. Do not read or close it. -1 for null.
int spilo_changes_descriptor(spilo_changes* changes);
/// Takes a change, and never blocks. #SPILO_OK with a null `*state`: no change waits. If a watch can't
/// read its cluster, the call returns that failure, and sets `*tag` all the same.
int spilo_changes_next(spilo_changes* changes, uint64_t* tag, spilo_state** state, char** error);
/// Like spilo_client_watch(), but puts each change into `changes`, with a `tag` of your choice.
int spilo_client_watch_into(
    spilo_client* client, spilo_changes* changes, uint64_t tag, spilo_watch** watch, char** error);

/// Tells what would be lost if `candidate` became the leader now: a sentence about commits, and a
/// line for each logical slot. An empty text means that no loss is known.
int spilo_client_risks(spilo_client* client,
                       const char* candidate,
                       int64_t limit_ms,
                       char** commits,
                       char** slots,
                       char** error);
/// Moves the lock to `candidate` (null: the best member), and waits until `*new_leader` accepts
/// writes. Unless `leader` is null, it does nothing if another member leads. `on_phase` can be null.
int spilo_client_switchover(spilo_client* client,
                            const char* leader,
                            const char* candidate,
                            spilo_on_phase on_phase,
                            void* context,
                            int64_t limit_ms,
                            char** new_leader,
                            char** error);
/// Makes `candidate` the leader, even if the cluster has none. `flags` is 0 or a
/// #spilo_failover_flag. `leader` and `on_phase` can be null, as for spilo_client_switchover().
int spilo_client_failover(spilo_client* client,
                          const char* leader,
                          const char* candidate,
                          unsigned flags,
                          spilo_on_phase on_phase,
                          void* context,
                          int64_t limit_ms,
                          char** error);
/// Restarts the PostgreSQL server of a member, and waits until it runs again.
int spilo_client_restart(spilo_client* client, const char* member, int64_t limit_ms, char** error);
/// Turns automatic failover off, and waits until all members have confirmed this.
int spilo_client_pause(spilo_client* client, int64_t limit_ms, char** error);
/// Ends the pause, and waits until all members have confirmed this.
int spilo_client_resume(spilo_client* client, int64_t limit_ms, char** error);
/// Gives the configuration of the cluster as a JSON object.
int spilo_client_config(spilo_client* client, int64_t limit_ms, char** json, char** error);
/// Merges a JSON object into the configuration. `*warnings` has a line for each warning.
int spilo_client_patch_config(
    spilo_client* client, const char* json, int64_t limit_ms, char** warnings, char** error);
/// Checks whether the cluster can move to the major version `to`. `*notes` says what would be lost.
int spilo_client_check_upgrade(
    spilo_client* client, int to, int64_t limit_ms, char** notes, char** error);
/// Upgrades the cluster, or follows the upgrade to that version. `on_phase` can be null.
int spilo_client_upgrade(spilo_client* client,
                         int to,
                         spilo_on_phase on_phase,
                         void* context,
                         int64_t limit_ms,
                         char** notes,
                         char** error);
/// Makes the running upgrade go back to the old version.
int spilo_client_abort_upgrade(spilo_client* client, int64_t limit_ms, char** error);
/// Like spilo_client_upgrade(). `options` is null, or has names and values in turn and then null.
/// `keep` names a replica that stays on the old version. `no_terminate`, `terminate` and `wait` follow
/// spilo::WorkOptions.
int spilo_client_upgrade_with(spilo_client* client,
                              int to,
                              const char* const* options,
                              spilo_on_phase on_phase,
                              void* context,
                              int64_t limit_ms,
                              char** notes,
                              char** error);
/// Returns to the kept replica. Without #SPILO_ACCEPT_LOSS in `flags` it changes nothing, and
/// `*error` says which commits would be lost. `on_phase` can be null.
int spilo_client_rollback_upgrade(spilo_client* client,
                                  unsigned flags,
                                  spilo_on_phase on_phase,
                                  void* context,
                                  int64_t limit_ms,
                                  char** error);
/// Gives up the way back to the kept replica.
int spilo_client_finalize_upgrade(spilo_client* client, int64_t limit_ms, char** error);
/// @}

/// \name Client: cancellation, and further operations
/// Since 0.3.0. Each `on_phase` can be null.
/// @{

/// In place of a cluster's name: the client only lists clusters, and makes clients for them.
#define SPILO_ANY_CLUSTER "*"

/// A list of names.
typedef struct spilo_names {
  const char* const* names;  ///< In alphabetical order.
  size_t count;              ///< The length of `names`.
} spilo_names;

/// The end of a timeline. Each promotion ends one. No text is null.
typedef struct spilo_timeline_switch {
  int64_t timeline;        ///< The timeline that has ended.
  uint64_t lsn;            ///< Its last WAL position, in bytes.
  const char* reason;      ///< From PostgreSQL's history file.
  int64_t at_ms;           ///< The date. 0: unknown.
  const char* new_leader;  ///< The member that has begun the next timeline. Empty: unknown.
} spilo_timeline_switch;

/// The promotions of the past.
typedef struct spilo_history {
  const spilo_timeline_switch* const* switches;  ///< The oldest first.
  size_t count;                                  ///< The length of `switches`.
} spilo_history;

/// A decision of a member's agent. No text is null.
typedef struct spilo_decision {
  int64_t at_ms;         ///< The date, by the member's clock.
  const char* member;    ///< The member that has decided.
  const char* rule;      ///< One of the names that `spiloctl rules` lists.
  const char* sentence;  ///< What the member does, and why.
  const char* event;     ///< The event that has caused the decision.
  const char* inputs;    ///< The facts that the rule has seen, as JSON.
} spilo_decision;

/// What the members have decided.
typedef struct spilo_explanation {
  const spilo_decision* const* decisions;  ///< Of all members, the oldest first.
  size_t decision_count;                   ///< The length of `decisions`.
  const spilo_decision* const* current;    ///< In force on each member that has answered.
  size_t current_count;                    ///< The length of `current`.
  const char* notes;                       ///< A line for each note, as on a silent member.
} spilo_explanation;

/// The software that a member runs. No text is null.
typedef struct spilo_member_version {
  const char* member;    ///< The name of the member.
  const char* libspilo;  ///< Such as "0.3.0". Empty: the member runs Patroni.
  const char* patroni;   ///< The version of Patroni that the member runs, or is compatible with.
  int postgres;          ///< As `server_version_num`, such as 170004. 0: unknown.
  const char* problem;   ///< Why the versions are unknown. Empty: the member has answered.
} spilo_member_version;

/// The software of all members.
typedef struct spilo_versions {
  const spilo_member_version* const* members;  ///< In the order of their names.
  size_t count;                                ///< The length of `members`.
} spilo_versions;

/// The flags of spilo_client_reinit().
enum spilo_reinit_flag {
  SPILO_REINIT_FORCE = 1,       ///< Cancel a running task; delete commits that the leader lacks.
  SPILO_REINIT_FROM_LEADER = 2  ///< Take the base backup from the leader.
};

/// Ends the running and all later calls of this client. Such a call gives #SPILO_CANCELLED if it has
/// changed nothing, and #SPILO_AMBIGUOUS if it has sent a change. Watches go on. This function does
/// not wait, and is safe in any thread and in a signal handler.
void spilo_client_cancel(spilo_client* client);
/// Makes a client with the same settings that is cancelled separately. It is cheap: make a call on a
/// clone to cancel that call alone.
int spilo_client_clone(spilo_client* client, spilo_client** clone, char** error);
/// Gives the name of the client's cluster.
int spilo_client_cluster(spilo_client* client, char** name, char** error);
/// Lists the clusters in the client's store and namespace.
int spilo_client_clusters(spilo_client* client,
                          int64_t limit_ms,
                          spilo_names** names,
                          char** error);
/// Frees a result of spilo_client_clusters().
void spilo_names_free(spilo_names* names);
/// Makes a client of another cluster in the same store. Cancelling one of the two cancels both.
int spilo_client_for_cluster(spilo_client* client,
                             const char* cluster,
                             spilo_client** other,
                             char** error);

/// Makes a client whose changes have this reason in the events. Cancelling one of the two cancels both.
int spilo_client_with_reason(spilo_client* client,
                             const char* reason,
                             spilo_client** other,
                             char** error);

/// Reads the latest commands and changes. `*json` is a list, the oldest first. Its objects have the
/// fields of spilo::Client::Event, with `time_ms` for the time.
int spilo_client_events(spilo_client* client, int64_t limit_ms, char** json, char** error);
/// Asks the members for their sessions. `*json` is an object like spilo::Client::Sessions.
int spilo_client_sessions(spilo_client* client, int64_t limit_ms, char** json, char** error);

/// Reads the promotions of the past.
int spilo_client_history(spilo_client* client,
                         int64_t limit_ms,
                         spilo_history** history,
                         char** error);
/// Frees a result of spilo_client_history().
void spilo_history_free(spilo_history* history);
/// Asks the members what they have decided, and why.
int spilo_client_why(spilo_client* client,
                     int64_t limit_ms,
                     spilo_explanation** explanation,
                     char** error);
/// Frees a result of spilo_client_why().
void spilo_explanation_free(spilo_explanation* explanation);
/// Asks the members for their versions.
int spilo_client_versions(spilo_client* client,
                          int64_t limit_ms,
                          spilo_versions** versions,
                          char** error);
/// Frees a result of spilo_client_versions().
void spilo_versions_free(spilo_versions* versions);

/// Like spilo_client_switchover(). `options` is null, or has names and values in turn and then null.
/// With `no_terminate` set to `1`, the call fails instead of terminating a long transaction.
/// With `terminate` set to `1`, the routers do not run the terminated work again (since 0.6.0).
/// With `site` and no `candidate`, the best member of that zone becomes the leader (since 0.4.0).
int spilo_client_switchover_with(spilo_client* client,
                                 const char* leader,
                                 const char* candidate,
                                 const char* const* options,
                                 spilo_on_phase on_phase,
                                 void* context,
                                 int64_t limit_ms,
                                 char** new_leader,
                                 char** error);
/// Orders a switchover for a date. `leader` and `candidate` are as for spilo_client_switchover().
int spilo_client_schedule_switchover(spilo_client* client,
                                     int64_t at_ms,
                                     const char* leader,
                                     const char* candidate,
                                     int64_t limit_ms,
                                     char** error);
/// Withdraws the scheduled or pending change of the leader, if there is one.
int spilo_client_flush_switchover(spilo_client* client, int64_t limit_ms, char** error);
/// Like spilo_client_restart(). `options` is null, or has names and values in turn and then null. The
/// names follow spilo::RestartOptions: `if_pending` ("0" or "1"), `if_older_than`, and
/// `start_timeout` (seconds). `no_terminate`, `terminate` and `wait` follow spilo::WorkOptions.
int spilo_client_restart_with(spilo_client* client,
                              const char* member,
                              const char* const* options,
                              spilo_on_phase on_phase,
                              void* context,
                              int64_t limit_ms,
                              char** error);
/// Orders a restart for a date. `options` is as for spilo_client_restart_with().
int spilo_client_schedule_restart(spilo_client* client,
                                  int64_t at_ms,
                                  const char* member,
                                  const char* const* options,
                                  int64_t limit_ms,
                                  char** error);
/// Withdraws the scheduled restart of a member, if there is one.
int spilo_client_flush_restart(spilo_client* client,
                               const char* member,
                               int64_t limit_ms,
                               char** error);
/// Restarts the replicas one by one, and then switches over. `options` is null, or has names and values
/// in turn and then null. The names follow spilo::RollingRestartOptions: `if_pending` ("0" or "1"),
/// `if_older_than`, and `member`, which can be repeated. `*restarted` has a line for each member.
/// `no_terminate`, `terminate` and `wait` follow spilo::WorkOptions.
int spilo_client_rolling_restart(spilo_client* client,
                                 const char* const* options,
                                 spilo_on_phase on_phase,
                                 void* context,
                                 int64_t limit_ms,
                                 char** restarted,
                                 char** error);
/// Checks whether the cluster is fit for production. `*json` is the list of `spiloctl doctor -f json`.
int spilo_client_doctor(spilo_client* client, int64_t limit_ms, char** json, char** error);
/// Forgets a member that is gone, and drops its slots. `*warnings` has one line for each warning.
int spilo_client_remove_member(
    spilo_client* client, const char* member, int64_t limit_ms, char** warnings, char** error);
/// Makes a member read its configuration file again.
int spilo_client_reload(spilo_client* client, const char* member, int64_t limit_ms, char** error);
/// Replaces the data of a replica with a new base backup, and waits until it gets WAL again.
/// `flags` is 0, or combines values of #spilo_reinit_flag.
int spilo_client_reinit(spilo_client* client,
                        const char* member,
                        unsigned flags,
                        spilo_on_phase on_phase,
                        void* context,
                        int64_t limit_ms,
                        char** error);
/// Replaces the whole configuration with a JSON object. `*warnings` has a line for each warning.
int spilo_client_replace_config(
    spilo_client* client, const char* json, int64_t limit_ms, char** warnings, char** error);

/// Makes the cluster a standby of an external server. `source` has names and values in turn and then
/// null. The names follow spilo::StandbySource: `host`, `port`, `restore_command`,
/// `primary_slot_name` and `discard`. `flags` is 0 or #SPILO_ACCEPT_LOSS.
int spilo_client_demote_cluster(spilo_client* client,
                                const char* const* source,
                                unsigned flags,
                                spilo_on_phase on_phase,
                                void* context,
                                int64_t limit_ms,
                                char** error);
/// Gives a standby cluster a primary. `flags` is 0 or #SPILO_ACCEPT_LOSS.
int spilo_client_promote_cluster(spilo_client* client,
                                 unsigned flags,
                                 spilo_on_phase on_phase,
                                 void* context,
                                 int64_t limit_ms,
                                 char** error);
/// Waits for a healthy cluster. `options` is null, or has names and values in turn and then null. The
/// names follow spilo::WaitOptions: `leader` ("0" or "1"), `member`, `state` and `members`. Since 0.6.0.
int spilo_client_wait(spilo_client* client,
                      const char* const* options,
                      int64_t limit_ms,
                      spilo_state** state,
                      char** error);
/// The dry run of an `operation`: "switchover", "failover", "restart" or "rolling_restart". `options`
/// is as for the operation itself, and also takes its `leader`, `candidate` or `member`. `*json` is an
/// object like spilo::Plan. Since 0.6.0.
int spilo_client_plan(spilo_client* client,
                      const char* operation,
                      const char* const* options,
                      int64_t limit_ms,
                      char** json,
                      char** error);
/// Deletes all keys of the cluster from the store. `leader` can be null, unless a member leads.
int spilo_client_remove(spilo_client* client, const char* leader, int64_t limit_ms, char** error);
/// @}

/// \name Agent
/// @{

/// A member of a cluster inside your program. spilo::Agent lists what your process must not do.
typedef struct spilo_agent spilo_agent;

/// The place of an agent's node in its cluster.
enum spilo_role {
  SPILO_ROLE_NONE = 0,            ///< The server has not run yet, or the agent is ending.
  SPILO_ROLE_REPLICA = 1,         ///< The node does not lead.
  SPILO_ROLE_STANDBY_LEADER = 2,  ///< The node leads a standby cluster, which takes no writes.
  SPILO_ROLE_PRIMARY = 3          ///< The node leads, and its server was promoted.
};

/// What PostgreSQL does.
enum spilo_server_state {
  SPILO_SERVER_UNKNOWN = 0,   ///< The agent has not observed the server yet, has ended, or hangs.
  SPILO_SERVER_STOPPED = 1,   ///< The server was shut down, or has never run.
  SPILO_SERVER_CRASHED = 2,   ///< The server has ended without a shutdown.
  SPILO_SERVER_STARTING = 3,  ///< The server does not accept connections yet.
  SPILO_SERVER_RUNNING = 4,   ///< The server accepts connections.
  SPILO_SERVER_STOPPING = 5,  ///< The server shuts down.
  SPILO_SERVER_HUNG = 6       ///< The server does not answer, or can serve no new session.
};

/// What an agent's node has last observed and decided. No text is null. Since 0.5.0.
typedef struct spilo_status {
  int role;           ///< A #spilo_role.
  int server;         ///< A #spilo_server_state.
  int streaming;      ///< 1: the server is a replica, and receives WAL.
  int64_t lag;        ///< The bytes of WAL that it has not replayed. -1: unknown, or the primary.
  int store_answers;  ///< 1: the store has answered the last request.
  const char* store_problem;  ///< Why the store does not answer. Empty: it does, or unknown.
  const char* leader;         ///< The member with the lock. Empty: none, or unknown.
  const char* rule;           ///< The rule of the current decision. Empty: there is none.
  const char* sentence;       ///< What the node does, and why, as a text for people.
  int needs_operator;         ///< 1: only an operator can solve the problem in `sentence`.
} spilo_status;

/// Gets each change of the #spilo_role once, in order.
typedef void (*spilo_on_role)(void* context, int from, int to);

/// The level of a log message.
enum spilo_severity {
  SPILO_LOG_DEBUG = 0,    ///< Only with `log.level: DEBUG`.
  SPILO_LOG_INFO = 1,     ///< What the node does.
  SPILO_LOG_WARNING = 2,  ///< A problem with which the node goes on.
  SPILO_LOG_ERROR = 3,    ///< A step has failed, or the node needs an operator.
  SPILO_LOG_CRITICAL = 4  ///< The reason why the node ends.
};

/// Gets a #spilo_severity and one line of the log. It can run beside the agent's other callbacks.
typedef void (*spilo_on_log)(void* context, int severity, const char* message);
/// Gets the reason for a planned demotion, while the server still serves clients.
typedef void (*spilo_on_demotion)(void* context, const char* reason);

/// Reads a node's file. It starts nothing yet.
int spilo_agent_open(const char* path, spilo_agent** agent, char** error);
/// As spilo_agent_open(), with the file's content as YAML or JSON. Since 0.3.0.
int spilo_agent_from_text(const char* configuration, spilo_agent** agent, char** error);
/// As spilo_agent_open(), for a process of root: see spilo::Agent::User. `user` runs PostgreSQL.
/// `keep` lists further variables that programs inherit, and ends with null. Both can be null.
/// Since 0.5.0.
int spilo_agent_open_as(
    const char* path, const char* user, const char* const* keep, spilo_agent** agent, char** error);
/// As spilo_agent_from_text(), with `user` and `keep` as for spilo_agent_open_as(). Since 0.5.0.
int spilo_agent_from_text_as(const char* configuration,
                             const char* user,
                             const char* const* keep,
                             spilo_agent** agent,
                             char** error);
/// Sends the log to `on_log`, instead of standard error. Call it before the start. Since 0.3.0.
int spilo_agent_on_log(spilo_agent* agent, spilo_on_log on_log, void* context, char** error);
/// Calls back before this leader stops its server on purpose, and waits for the callback for at most
/// `patience_ms` (up to 60000). It never delays fencing. Call it before the start. Since 0.3.0.
int spilo_agent_before_demotion(spilo_agent* agent,
                                spilo_on_demotion on_demotion,
                                void* context,
                                int64_t patience_ms,
                                char** error);
/// Stops the agent without a time limit, unless it was detached, and frees it.
void spilo_agent_close(spilo_agent* agent);
/// Starts the node. After #SPILO_TIMED_OUT it keeps waiting for its store. `on_role` can be null.
int spilo_agent_start(
    spilo_agent* agent, spilo_on_role on_role, void* context, int64_t limit_ms, char** error);
/// The latest #spilo_role. It does not wait.
int spilo_agent_role(spilo_agent* agent);
/// The latest status. It does not wait, and sends no request. Since 0.5.0.
int spilo_agent_status(spilo_agent* agent, spilo_status** status, char** error);
/// Frees a status with its texts.
void spilo_status_free(spilo_status* status);
/// 1 if the server is a running primary, and all other members get 0. After the lock of the old
/// leader was revoked, the new primary gets 0 for one more `ttl`.
int spilo_agent_may_write(spilo_agent* agent);
/// The fencing token of a running primary, else 0. Each new leader has a higher one. Since 0.3.0.
uint64_t spilo_agent_token(spilo_agent* agent);
/// Waits until the node has this #spilo_role.
int spilo_agent_wait_for(spilo_agent* agent, int role, int64_t limit_ms, char** error);
/// Waits until the agent has ended. Successful if it was stopped or detached.
int spilo_agent_wait(spilo_agent* agent, int64_t limit_ms, char** error);
/// Reads the node's file again and applies it.
int spilo_agent_reload(spilo_agent* agent, int64_t limit_ms, char** error);
/// Applies a new text as for spilo_agent_from_text(). Since 0.3.0.
int spilo_agent_reload_text(spilo_agent* agent,
                            const char* configuration,
                            int64_t limit_ms,
                            char** error);
/// Overrides tags of the configuration with a JSON object, and waits until the store has them. Null
/// in the object removes a tag, and `{}` restores the configured tags. Since 0.4.0.
int spilo_agent_set_tags(spilo_agent* agent, const char* tags, int64_t limit_ms, char** error);
/// Hands the lock over, stops PostgreSQL unless the cluster is paused, and ends the agent.
int spilo_agent_stop(spilo_agent* agent, int64_t limit_ms, char** error);
/// Ends the agent, and leaves PostgreSQL, its guard and the lock to the next agent: see
/// spilo::Agent::detach. After #SPILO_TIMED_OUT the agent runs on. Since 0.5.0.
int spilo_agent_detach(spilo_agent* agent, int64_t limit_ms, char** error);
/// As spilo_client_cancel(), for this handle's calls with a `limit_ms`. The agent keeps running.
/// Since 0.3.0.
void spilo_agent_cancel(spilo_agent* agent);
/// Makes a further handle of the same agent, which is cancelled separately. Closing a clone only
/// frees the clone, before or after the original. Since 0.3.0.
int spilo_agent_clone(spilo_agent* agent, spilo_agent** clone, char** error);
/// @}

/// \name Election
/// @{

/// One participant of an election.
typedef struct spilo_election spilo_election;

/// What happens to one grant of the lock.
enum spilo_event {
  SPILO_EVENT_ACQUIRED = 0,  ///< This participant has got the lock.
  SPILO_EVENT_AT_RISK = 1,   ///< The lease was not renewed in time; a third of it is left.
  SPILO_EVENT_LOST = 2       ///< The lease has expired, or this participant has given the lock up.
};

/// Gets each #spilo_event with the token of its grant, in order.
typedef void (*spilo_on_event)(void* context, int event, uint64_t token);
/// Gets the name of the participant that holds the lock. Empty: no holder is known.
typedef void (*spilo_on_leader)(void* context, const char* leader);

/// Prepares the election `name` for the participant `self`. `store` is a URL or a YAML file. The
/// lock of a dead holder is free after `ttl_ms`.
int spilo_election_open(const char* store,
                        const char* name,
                        const char* self,
                        int64_t ttl_ms,
                        spilo_election** election,
                        char** error);
/// Stops the election with a limit of two seconds, and frees it.
void spilo_election_close(spilo_election* election);
/// Reports the holder of the lock, and each change. Call it before the start. Since 0.3.0.
int spilo_election_on_leader(spilo_election* election,
                             spilo_on_leader on_leader,
                             void* context,
                             char** error);
/// Takes part from now on, also while the store is away. It does not wait. `on_event` can be null.
int spilo_election_start(spilo_election* election,
                         spilo_on_event on_event,
                         void* context,
                         char** error);
/// Waits until this participant holds the lock. The token grows with each grant.
int spilo_election_wait_for_lock(spilo_election* election,
                                 int64_t limit_ms,
                                 uint64_t* token,
                                 char** error);
/// spilo::LeaderElection::hold. `descriptor` becomes readable when the work must end: the lock was
/// given up or lost, or only a third of the lease is left. Close it with close(). Since 0.6.0.
int spilo_election_hold(
    spilo_election* election, int64_t limit_ms, uint64_t* token, int* descriptor, char** error);
/// The token if this participant holds the lock at this moment, else 0.
uint64_t spilo_election_token(spilo_election* election);
/// The milliseconds within which no other participant can get the lock. 0 without the lock.
int64_t spilo_election_time_left(spilo_election* election);
/// Asks the store for the name of the holder. Empty: the lock is free.
int spilo_election_leader(spilo_election* election, int64_t limit_ms, char** leader, char** error);
/// Gives the lock up, and leaves it to the others for one ttl.
int spilo_election_resign(spilo_election* election, int64_t limit_ms, char** error);
/// Gives the lock up and leaves the election for good.
int spilo_election_stop(spilo_election* election, int64_t limit_ms, char** error);
/// As spilo_client_cancel(), for this handle's calls with a `limit_ms`. The election keeps running.
/// Since 0.3.0.
void spilo_election_cancel(spilo_election* election);
/// Makes a further handle of the same election, which is cancelled separately. Closing a clone only
/// frees the clone, before or after the original. Since 0.3.0.
int spilo_election_clone(spilo_election* election, spilo_election** clone, char** error);
/// @}

#ifdef __cplusplus
}
#endif
#endif
