// The binary interface of libspilo.so.1. Add lines, but change none: programs that were compiled
// with them must keep working. A declaration that differs from the header does not compile.
#include <spilo/spilo.h>
#include <spilo/store_plugin.h>

typedef void (*spilo_on_change)(void*, int, const spilo_state*, const char*);
typedef void (*spilo_on_phase)(void*, const char*, const char*, const char*, int64_t);
typedef void (*spilo_on_role)(void*, int, int);
typedef void (*spilo_on_event)(void*, int, uint64_t);
typedef void (*spilo_on_log)(void*, int, const char*);
typedef void (*spilo_on_demotion)(void*, const char*);
typedef void (*spilo_on_leader)(void*, const char*);

int spilo_version(void);
void spilo_free(char*);
int spilo_client_from_file(const char*, const char*, spilo_client**, char**);
int spilo_client_from_url(const char*, const char*, const char* const*, spilo_client**, char**);
void spilo_client_close(spilo_client*);
int spilo_client_state(spilo_client*, int64_t, spilo_state**, char**);
void spilo_state_free(spilo_state*);
int spilo_client_wait(spilo_client*, const char* const*, int64_t, spilo_state**, char**);
int spilo_client_plan(spilo_client*, const char*, const char* const*, int64_t, char**, char**);
int spilo_client_watch(spilo_client*, spilo_on_change, void*, spilo_watch**, char**);
void spilo_watch_close(spilo_watch*);
int spilo_changes_open(spilo_changes**, char**);
void spilo_changes_close(spilo_changes*);
int spilo_changes_descriptor(spilo_changes*);
int spilo_changes_next(spilo_changes*, uint64_t*, spilo_state**, char**);
int spilo_client_watch_into(spilo_client*, spilo_changes*, uint64_t, spilo_watch**, char**);
int spilo_client_risks(spilo_client*, const char*, int64_t, char**, char**, char**);
int spilo_client_switchover(
    spilo_client*, const char*, const char*, spilo_on_phase, void*, int64_t, char**, char**);
int spilo_client_failover(
    spilo_client*, const char*, const char*, unsigned, spilo_on_phase, void*, int64_t, char**);
int spilo_client_restart(spilo_client*, const char*, int64_t, char**);
int spilo_client_pause(spilo_client*, int64_t, char**);
int spilo_client_resume(spilo_client*, int64_t, char**);
int spilo_client_config(spilo_client*, int64_t, char**, char**);
int spilo_client_patch_config(spilo_client*, const char*, int64_t, char**, char**);
int spilo_client_check_upgrade(spilo_client*, int, int64_t, char**, char**);
int spilo_client_upgrade(spilo_client*, int, spilo_on_phase, void*, int64_t, char**, char**);
int spilo_client_abort_upgrade(spilo_client*, int64_t, char**);
int spilo_client_upgrade_with(
    spilo_client*, int, const char* const*, spilo_on_phase, void*, int64_t, char**, char**);
int spilo_client_rollback_upgrade(spilo_client*, unsigned, spilo_on_phase, void*, int64_t, char**);
int spilo_client_finalize_upgrade(spilo_client*, int64_t, char**);
int spilo_client_rolling_restart(
    spilo_client*, const char* const*, spilo_on_phase, void*, int64_t, char**, char**);
int spilo_client_doctor(spilo_client*, int64_t, char**, char**);
const char* spilo_error_reason(const char*);
int spilo_client_with_reason(spilo_client*, const char*, spilo_client**, char**);
int spilo_client_events(spilo_client*, int64_t, char**, char**);
int spilo_client_sessions(spilo_client*, int64_t, char**, char**);
int spilo_client_remove_member(spilo_client*, const char*, int64_t, char**, char**);
void spilo_client_cancel(spilo_client*);
int spilo_client_clone(spilo_client*, spilo_client**, char**);
int spilo_client_cluster(spilo_client*, char**, char**);
int spilo_client_clusters(spilo_client*, int64_t, spilo_names**, char**);
void spilo_names_free(spilo_names*);
int spilo_client_for_cluster(spilo_client*, const char*, spilo_client**, char**);
int spilo_client_history(spilo_client*, int64_t, spilo_history**, char**);
void spilo_history_free(spilo_history*);
int spilo_client_why(spilo_client*, int64_t, spilo_explanation**, char**);
void spilo_explanation_free(spilo_explanation*);
int spilo_client_versions(spilo_client*, int64_t, spilo_versions**, char**);
void spilo_versions_free(spilo_versions*);
int spilo_client_schedule_switchover(
    spilo_client*, int64_t, const char*, const char*, int64_t, char**);
int spilo_client_switchover_with(spilo_client*,
                                 const char*,
                                 const char*,
                                 const char* const*,
                                 spilo_on_phase,
                                 void*,
                                 int64_t,
                                 char**,
                                 char**);
int spilo_client_flush_switchover(spilo_client*, int64_t, char**);
int spilo_client_restart_with(
    spilo_client*, const char*, const char* const*, spilo_on_phase, void*, int64_t, char**);
int spilo_client_schedule_restart(
    spilo_client*, int64_t, const char*, const char* const*, int64_t, char**);
int spilo_client_flush_restart(spilo_client*, const char*, int64_t, char**);
int spilo_client_reload(spilo_client*, const char*, int64_t, char**);
int spilo_client_reinit(
    spilo_client*, const char*, unsigned, spilo_on_phase, void*, int64_t, char**);
int spilo_client_replace_config(spilo_client*, const char*, int64_t, char**, char**);
int spilo_client_demote_cluster(
    spilo_client*, const char* const*, unsigned, spilo_on_phase, void*, int64_t, char**);
int spilo_client_promote_cluster(spilo_client*, unsigned, spilo_on_phase, void*, int64_t, char**);
int spilo_client_remove(spilo_client*, const char*, int64_t, char**);
int spilo_agent_open(const char*, spilo_agent**, char**);
void spilo_agent_close(spilo_agent*);
int spilo_agent_start(spilo_agent*, spilo_on_role, void*, int64_t, char**);
int spilo_agent_role(spilo_agent*);
int spilo_agent_may_write(spilo_agent*);
int spilo_agent_wait_for(spilo_agent*, int, int64_t, char**);
int spilo_agent_wait(spilo_agent*, int64_t, char**);
int spilo_agent_reload(spilo_agent*, int64_t, char**);
int spilo_agent_stop(spilo_agent*, int64_t, char**);
int spilo_election_open(const char*, const char*, const char*, int64_t, spilo_election**, char**);
void spilo_election_close(spilo_election*);
int spilo_election_start(spilo_election*, spilo_on_event, void*, char**);
int spilo_election_wait_for_lock(spilo_election*, int64_t, uint64_t*, char**);
uint64_t spilo_election_token(spilo_election*);
int64_t spilo_election_time_left(spilo_election*);
int spilo_election_hold(spilo_election*, int64_t, uint64_t*, int*, char**);
int spilo_election_leader(spilo_election*, int64_t, char**, char**);
int spilo_election_resign(spilo_election*, int64_t, char**);
int spilo_election_stop(spilo_election*, int64_t, char**);
int spilo_election_on_leader(spilo_election*, spilo_on_leader, void*, char**);
void spilo_election_cancel(spilo_election*);
int spilo_election_clone(spilo_election*, spilo_election**, char**);
int spilo_agent_from_text(const char*, spilo_agent**, char**);
int spilo_agent_reload_text(spilo_agent*, const char*, int64_t, char**);
int spilo_agent_on_log(spilo_agent*, spilo_on_log, void*, char**);
int spilo_agent_before_demotion(spilo_agent*, spilo_on_demotion, void*, int64_t, char**);
void spilo_agent_cancel(spilo_agent*);
int spilo_agent_clone(spilo_agent*, spilo_agent**, char**);
uint64_t spilo_agent_token(spilo_agent*);
int spilo_agent_set_tags(spilo_agent*, const char*, int64_t, char**);
int spilo_agent_open_as(const char*, const char*, const char* const*, spilo_agent**, char**);
int spilo_agent_from_text_as(const char*, const char*, const char* const*, spilo_agent**, char**);
int spilo_agent_status(spilo_agent*, spilo_status**, char**);
void spilo_status_free(spilo_status*);
int spilo_agent_detach(spilo_agent*, int64_t, char**);

#define NUMBER(name, value) _Static_assert(name == value, #name)
NUMBER(SPILO_OK, 0);
NUMBER(SPILO_NOT_FOUND, 1);
NUMBER(SPILO_CONFLICT, 2);
NUMBER(SPILO_SESSION_LOST, 3);
NUMBER(SPILO_UNAVAILABLE, 4);
NUMBER(SPILO_AMBIGUOUS, 5);
NUMBER(SPILO_TIMED_OUT, 6);
NUMBER(SPILO_CANCELLED, 7);
NUMBER(SPILO_DENIED, 8);
NUMBER(SPILO_PROTOCOL, 9);
NUMBER(SPILO_INVALID_ARGUMENT, 10);
NUMBER(SPILO_UNSUPPORTED, 11);
NUMBER(SPILO_COMMAND_FAILED, 12);
NUMBER(SPILO_MEMBER_REPLICA, 0);
NUMBER(SPILO_MEMBER_LEADER, 1);
NUMBER(SPILO_MEMBER_STANDBY_LEADER, 2);
NUMBER(SPILO_MEMBER_SYNC_STANDBY, 3);
NUMBER(SPILO_MEMBER_QUORUM_STANDBY, 4);
NUMBER(SPILO_ACCEPT_LOSS, 1);
NUMBER(SPILO_REINIT_FORCE, 1);
NUMBER(SPILO_REINIT_FROM_LEADER, 2);
NUMBER(SPILO_LOG_DEBUG, 0);
NUMBER(SPILO_LOG_INFO, 1);
NUMBER(SPILO_LOG_WARNING, 2);
NUMBER(SPILO_LOG_ERROR, 3);
NUMBER(SPILO_LOG_CRITICAL, 4);
NUMBER(SPILO_ROLE_NONE, 0);
NUMBER(SPILO_ROLE_REPLICA, 1);
NUMBER(SPILO_ROLE_STANDBY_LEADER, 2);
NUMBER(SPILO_ROLE_PRIMARY, 3);
NUMBER(SPILO_EVENT_ACQUIRED, 0);
NUMBER(SPILO_EVENT_AT_RISK, 1);
NUMBER(SPILO_EVENT_LOST, 2);

#define MEMBER(type, name)                                                              \
  _Static_assert(offsetof(spilo_##type, name) == offsetof(struct type, name) &&         \
                     __builtin_types_compatible_p(__typeof__(((spilo_##type*)0)->name), \
                                                  __typeof__(((struct type*)0)->name)), \
                 #name)

struct member {
  const char* name;
  const char* host;
  int port;
  int role;
  const char* state;
  const char* api_url;
  int64_t timeline;
  int64_t lag;
  int pending_restart;
  const char* const* tags;
  int64_t restart_at_ms;
};
MEMBER(member, name);
MEMBER(member, host);
MEMBER(member, port);
MEMBER(member, role);
MEMBER(member, state);
MEMBER(member, api_url);
MEMBER(member, timeline);
MEMBER(member, lag);
MEMBER(member, pending_restart);
MEMBER(member, tags);
MEMBER(member, restart_at_ms);

struct state {
  const spilo_member* leader;
  const spilo_member* const* members;
  size_t member_count;
  int paused;
  int64_t switchover_at_ms;
  const char* switchover_candidate;
};
MEMBER(state, leader);
MEMBER(state, members);
MEMBER(state, member_count);
MEMBER(state, paused);
MEMBER(state, switchover_at_ms);
MEMBER(state, switchover_candidate);

struct names {
  const char* const* names;
  size_t count;
};
MEMBER(names, names);
MEMBER(names, count);

struct timeline_switch {
  int64_t timeline;
  uint64_t lsn;
  const char* reason;
  int64_t at_ms;
  const char* new_leader;
};
MEMBER(timeline_switch, timeline);
MEMBER(timeline_switch, lsn);
MEMBER(timeline_switch, reason);
MEMBER(timeline_switch, at_ms);
MEMBER(timeline_switch, new_leader);

struct history {
  const spilo_timeline_switch* const* switches;
  size_t count;
};
MEMBER(history, switches);
MEMBER(history, count);

struct decision {
  int64_t at_ms;
  const char* member;
  const char* rule;
  const char* sentence;
  const char* event;
  const char* inputs;
};
MEMBER(decision, at_ms);
MEMBER(decision, member);
MEMBER(decision, rule);
MEMBER(decision, sentence);
MEMBER(decision, event);
MEMBER(decision, inputs);

struct explanation {
  const spilo_decision* const* decisions;
  size_t decision_count;
  const spilo_decision* const* current;
  size_t current_count;
  const char* notes;
};
MEMBER(explanation, decisions);
MEMBER(explanation, decision_count);
MEMBER(explanation, current);
MEMBER(explanation, current_count);
MEMBER(explanation, notes);

struct member_version {
  const char* member;
  const char* libspilo;
  const char* patroni;
  int postgres;
  const char* problem;
};
MEMBER(member_version, member);
MEMBER(member_version, libspilo);
MEMBER(member_version, patroni);
MEMBER(member_version, postgres);
MEMBER(member_version, problem);

struct versions {
  const spilo_member_version* const* members;
  size_t count;
};
MEMBER(versions, members);
MEMBER(versions, count);

int spilo_register_store(const char*, const spilo_store_plugin*, char**);

_Static_assert(SPILO_STORE_INTERFACE == 1 && SPILO_STORE_OK == 0 && SPILO_STORE_NOT_FOUND == 1 &&
                   SPILO_STORE_CONFLICT == 2 && SPILO_STORE_UNAVAILABLE == 3 &&
                   SPILO_STORE_DENIED == 4 && SPILO_STORE_INVALID == 5 && SPILO_STORE_UNKNOWN == 6,
               "the numbers of plug-ins");

struct store_call {
  size_t size;
  int64_t limit_ms;
  void (*set_data)(spilo_store_call*, const void*, size_t);
  void (*set_version)(spilo_store_call*, const char*);
  void (*add_name)(spilo_store_call*, const char*);
  void (*set_error)(spilo_store_call*, const char*);
};
MEMBER(store_call, size);
MEMBER(store_call, limit_ms);
MEMBER(store_call, set_data);
MEMBER(store_call, set_version);
MEMBER(store_call, add_name);
MEMBER(store_call, set_error);

struct store_plugin {
  uint32_t interface_version;
  uint32_t size;
  int (*open)(spilo_store_call*, const char* const*, const char* const*, void**);
  void (*close)(void*);
  int (*get)(spilo_store_call*, void*, const char*);
  int (*put)(spilo_store_call*, void*, const char*, const char*, size_t, const char*);
  int (*remove)(spilo_store_call*, void*, const char*, const char*);
  int (*list)(spilo_store_call*, void*, const char*);
  int (*wait)(spilo_store_call*, void*, const char*, const char*);
};
MEMBER(store_plugin, interface_version);
MEMBER(store_plugin, size);
MEMBER(store_plugin, open);
MEMBER(store_plugin, close);
MEMBER(store_plugin, get);
MEMBER(store_plugin, put);
MEMBER(store_plugin, remove);
MEMBER(store_plugin, list);
MEMBER(store_plugin, wait);
