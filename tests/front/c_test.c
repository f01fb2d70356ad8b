// Tests the C interface from C. Without an argument the tests use SQLite and no server. With the
// file of a stopped node n2, whose cluster n1 leads, they run that node and operate the cluster.
#define _POSIX_C_SOURCE 200809L
#include <poll.h>
#include <pthread.h>
#include <spilo/spilo.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { patience = 120000 };  // milliseconds

// ---- checks, for the main thread ----------------------------------------------------------------
static char* error;

static void require(int holds, int line) {
  if (holds) return;
  printf("c_test.c:%d: FAILED; the last error was: %s\n", line, error ? error : "none");
  fflush(stdout);
  _exit(1);
}

static void require_result(int code, int wanted, const char* text, int line) {
  require(code == wanted, line);
  require(text ? error && *error && strstr(error, text) : !error, line);
  require((*spilo_error_reason(error) != 0) == (code != SPILO_OK), line);
  spilo_free(error);
  error = NULL;
}

#define CHECK(condition) require((condition) != 0, __LINE__)
#define WORKS(call) require_result(call, SPILO_OK, NULL, __LINE__)
#define FAILS(call, code, text) require_result(call, code, text, __LINE__)
#define REFUSED(call, text) FAILS(call, SPILO_INVALID_ARGUMENT, text)

// ---- words that callbacks write, and other threads wait for -------------------------------------
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static char journal[4096];

static void note(const char* word) {
  pthread_mutex_lock(&mutex);
  const size_t used = strlen(journal);
  snprintf(journal + used, sizeof journal - used, "%s;", word);
  pthread_cond_broadcast(&changed);
  pthread_mutex_unlock(&mutex);
}

static int noted_within(const char* words, int seconds) {
  struct timespec end;
  clock_gettime(CLOCK_REALTIME, &end);
  end.tv_sec += seconds;
  pthread_mutex_lock(&mutex);
  while (!strstr(journal, words) && pthread_cond_timedwait(&changed, &mutex, &end) == 0) continue;
  const int found = strstr(journal, words) != NULL;
  pthread_mutex_unlock(&mutex);
  return found;
}

static int noted(const char* words) {
  return noted_within(words, patience / 1000);
}

// ---- the store ----------------------------------------------------------------------------------
static char folder[256], path[300], url[320];
static sqlite3* store;

static void sql(const char* statements) {
  if (!store) CHECK(sqlite3_open(path, &store) == SQLITE_OK);
  sqlite3_busy_timeout(store, patience);
  CHECK(sqlite3_exec(store, statements, NULL, NULL, NULL) == SQLITE_OK);
}

static spilo_election* participant(const char* name, const char* self) {
  spilo_election* election = NULL;
  WORKS(spilo_election_open(url, name, self, 60000, &election, &error));
  return election;
}

static spilo_client* client_of(const char* cluster) {
  spilo_client* client = NULL;
  WORKS(spilo_client_from_url(url, cluster, NULL, &client, &error));
  return client;
}

static int text_was(char* text, const char* wanted) {
  const int equal = text && strcmp(text, wanted) == 0;
  spilo_free(text);
  return equal;
}

// ---- elections ----------------------------------------------------------------------------------
static void note_event(void* name, int event, uint64_t token) {
  char word[64];
  snprintf(word, sizeof word, "%s %s", (char*)name, event == SPILO_EVENT_LOST ? "lost" : "holds");
  note(token != 0 ? word : "no token");
}

static void lock_is_handed_over(void) {
  spilo_election *a = participant("jobs", "a"), *b = participant("jobs", "b");
  uint64_t first = 0, second = 1;
  char* leader = NULL;
  WORKS(spilo_election_start(a, note_event, "a", &error));
  FAILS(spilo_election_start(a, NULL, NULL, &error), SPILO_CONFLICT, "started");
  WORKS(spilo_election_wait_for_lock(a, INT64_MAX, &first, &error));
  CHECK(first != 0 && spilo_election_token(a) == first && spilo_election_time_left(a) > 0);
  WORKS(spilo_election_leader(b, patience, &leader, &error));
  CHECK(text_was(leader, "a"));
  WORKS(spilo_election_start(b, NULL, NULL, &error));
  FAILS(spilo_election_wait_for_lock(b, INT64_MIN, &second, &error), SPILO_TIMED_OUT, "");
  CHECK(second == 0);
  WORKS(spilo_election_resign(a, patience, &error));
  WORKS(spilo_election_wait_for_lock(b, patience, &second, &error));
  CHECK(second > first && spilo_election_token(a) == 0 && noted("a holds;a lost;"));
  WORKS(spilo_election_stop(b, patience, &error));
  FAILS(spilo_election_wait_for_lock(b, patience, NULL, &error), SPILO_CANCELLED, "stopped");
  spilo_election_close(a);
  spilo_election_close(b);
}

static int is_readable(int descriptor) {
  struct pollfd one = {descriptor, POLLIN, 0};
  return poll(&one, 1, 0) == 1 && one.revents == POLLIN;
}

static void hold_ends_with_the_lock(void) {
  spilo_election* a = participant("held", "a");
  uint64_t token = 0, count = 0;
  int first = 0, second = 0;
  REFUSED(spilo_election_hold(a, 0, NULL, &first, &error), "start()");
  CHECK(first == -1);
  WORKS(spilo_election_start(a, NULL, NULL, &error));
  WORKS(spilo_election_hold(a, patience, &token, &first, &error));
  WORKS(spilo_election_hold(a, patience, NULL, &second, &error));
  CHECK(token == spilo_election_token(a) && !is_readable(first));
  spilo_election_close(a);
  CHECK(read(first, &count, sizeof count) > 0 && is_readable(second));
  close(first);
  close(second);
}

static void election_waits_for_its_store(void) {
  spilo_election* a = participant("away", "a");
  sql("BEGIN EXCLUSIVE");
  WORKS(spilo_election_start(a, NULL, NULL, &error));
  FAILS(spilo_election_wait_for_lock(a, 300, NULL, &error), SPILO_TIMED_OUT, "");
  sql("COMMIT");
  WORKS(spilo_election_wait_for_lock(a, patience, NULL, &error));
  sql("BEGIN EXCLUSIVE");
  CHECK(spilo_election_resign(a, 300, NULL) != SPILO_OK && spilo_election_token(a) == 0);
  sql("COMMIT");
  spilo_election_close(a);
}

static void call_and_close(void* election, int event, uint64_t token) {
  char* leader = NULL;
  spilo_election_leader(election, patience, &leader, NULL);
  const int works = text_was(leader, "a") && event == SPILO_EVENT_ACQUIRED &&
                    spilo_election_token(election) == token && noted("started;") &&
                    spilo_election_stop(election, patience, NULL) == SPILO_OK;
  spilo_election_close(election);
  note(works ? "election closed" : "a call has failed");
}

static void callback_closes_its_election(void) {
  spilo_election* a = participant("inside", "a");
  WORKS(spilo_election_start(a, call_and_close, a, &error));
  note("started");
  CHECK(noted("election closed;"));
}

// Gives a close that does not wait the time to return too early.
static void stay_in_callback(void* calls, int event, uint64_t token) {
  (void)event, (void)token;
  note("inside");
  noted_within("close has returned;", 1);
  ++*(int*)calls;
}

static void close_ends_the_callbacks(void) {
  spilo_election* a = participant("closed", "a");
  int* calls = calloc(1, sizeof *calls);
  WORKS(spilo_election_start(a, stay_in_callback, calls, &error));
  CHECK(noted("inside;"));
  spilo_election_close(a);  // this loses the lock, but the event is not told
  CHECK(*calls == 1);
  note("close has returned");
  free(calls);
}

// ---- clients ------------------------------------------------------------------------------------
// The addresses are only shown: no test sends a request to them.
static void put_cluster(void) {
  sql("INSERT INTO keys(scope, key, value, era, count) VALUES"
      "('demo', 'config', '{\"ttl\":30}', 1, 1), ('demo', 'leader', 'n2', 1, 1),"
      "('demo', 'members/n1', '{\"state\":\"running\",\"role\":\"replica\",\"xlog_location\":900,"
      "\"pending_restart\":true,\"tags\":{\"rack\":7}}', 1, 1),"
      "('demo', 'members/n2', '{\"state\":\"running\",\"role\":\"primary\",\"timeline\":7,"
      "\"conn_url\":\"postgres://db.invalid:5433/postgres\"}', 1, 1),"
      "('demo', 'history', '[[6,100,\"why\",\"1970-01-01T00:00:02+00:00\",\"n2\"]]', 1, 1),"
      "('demo', 'status', '{\"optime\":1000}', 1, 1)");
}

static void* read_state(void* client) {
  spilo_state* state = NULL;
  spilo_client_state(client, patience, &state, NULL);
  return state;
}

static void client_shows_the_cluster(void) {
  spilo_client* client = client_of("demo");
  pthread_t threads[3];
  for (int i = 0; i < 3; ++i) CHECK(pthread_create(&threads[i], NULL, read_state, client) == 0);
  for (int i = 0; i < 3; ++i) {
    void* result = NULL;
    pthread_join(threads[i], &result);
    spilo_state* state = result;
    CHECK(state && state->member_count == 2 && state->leader == state->members[1]);
    const spilo_member *n1 = state->members[0], *n2 = state->leader;
    CHECK(!strcmp(n1->name, "n1") && n1->role == SPILO_MEMBER_REPLICA && n1->pending_restart);
    CHECK(n1->lag == 100 && !*n1->host && !*n1->api_url && !state->paused);
    CHECK(!strcmp(n2->host, "db.invalid") && n2->port == 5433 && n2->timeline == 7);
    CHECK(n2->role == SPILO_MEMBER_LEADER && !strcmp(n2->state, "running"));
    spilo_state_free(state);
  }
  char* text = NULL;
  WORKS(spilo_client_config(client, patience, &text, &error));
  CHECK(text && strstr(text, "\"ttl\""));
  spilo_free(text);
  FAILS(spilo_client_switchover(client, "n1", NULL, NULL, NULL, patience, &text, &error),
        SPILO_CONFLICT,
        "n1");
  CHECK(text == NULL);
  FAILS(spilo_client_restart(client, "n9", patience, &error), SPILO_NOT_FOUND, "n9");
  REFUSED(spilo_client_failover(client, NULL, "n1", 2, NULL, NULL, patience, &error), "flag");
  REFUSED(spilo_client_patch_config(client, "[", patience, NULL, &error), "JSON");
  REFUSED(spilo_client_upgrade(client, 99, NULL, NULL, patience, &text, &error), "too new");
  FAILS(spilo_client_check_upgrade(client, 18, patience, &text, &error), SPILO_CONFLICT, "n1 runs");
  FAILS(spilo_client_abort_upgrade(client, patience, &error), SPILO_NOT_FOUND, "No upgrade");
  FAILS(spilo_client_rollback_upgrade(client, SPILO_ACCEPT_LOSS, NULL, NULL, patience, &error),
        SPILO_CONFLICT,
        "no member is kept");
  FAILS(spilo_client_finalize_upgrade(client, patience, &error), SPILO_CONFLICT, "no upgrade");
  spilo_client_close(client);
}

static void client_lists_and_cancels(void) {
  spilo_client *all = client_of(SPILO_ANY_CLUSTER), *client, *clone;
  spilo_names* clusters;
  spilo_history* history;
  spilo_explanation* why;
  char* name;
  WORKS(spilo_client_clusters(all, patience, &clusters, &error));
  CHECK(clusters->count == 1);
  WORKS(spilo_client_for_cluster(all, clusters->names[0], &client, &error));
  spilo_names_free(clusters);
  WORKS(spilo_client_clone(client, &clone, &error));
  WORKS(spilo_client_cluster(clone, &name, &error));
  CHECK(text_was(name, "demo"));

  pthread_t thread;
  void* state;
  CHECK(pthread_create(&thread, NULL, read_state, client) == 0);
  spilo_client_cancel(all);
  spilo_client_close(all);
  pthread_join(thread, &state);
  spilo_state_free(state);
  FAILS(spilo_client_why(client, patience, &why, &error), SPILO_CANCELLED, "nothing was changed");
  CHECK(why == NULL);

  WORKS(spilo_client_history(clone, patience, &history, &error));
  const spilo_timeline_switch* last = history->switches[history->count - 1];
  CHECK(last->timeline == 6 && last->lsn == 100 && last->at_ms == 2000);
  CHECK(!strcmp(last->reason, "why") && !strcmp(last->new_leader, "n2"));
  spilo_history_free(history);
  spilo_client_close(client);
  spilo_client_close(clone);
}

static void client_gives_orders(void) {
  spilo_client* client = client_of("demo");
  const int64_t at = (time(NULL) + 3600) * INT64_C(1000);
  WORKS(spilo_client_schedule_switchover(client, at, "n2", "n1", patience, &error));
  spilo_state* state = read_state(client);
  CHECK(state->switchover_at_ms == at && !strcmp(state->switchover_candidate, "n1"));
  const char* const* tags = state->members[0]->tags;
  CHECK(!strcmp(tags[0], "rack") && !strcmp(tags[1], "7") && !tags[2] && !state->leader->tags[0]);
  spilo_state_free(state);
  const char* const bad_switch[] = {"no_terminate", "yes", NULL};
  REFUSED(spilo_client_switchover_with(
              client, NULL, NULL, bad_switch, NULL, NULL, patience, NULL, &error),
          "0 or 1");
  WORKS(spilo_client_flush_switchover(client, patience, &error));

  const char* options[] = {"start_timeout", "9s", NULL};
  REFUSED(spilo_client_restart_with(client, "n1", options, NULL, NULL, 0, &error), "seconds");
  REFUSED(spilo_client_demote_cluster(client, options, 0, NULL, NULL, 0, &error), "no option");
  REFUSED(spilo_client_schedule_restart(client, INT64_MAX, "n1", NULL, 0, &error), "`at_ms`");
  REFUSED(spilo_client_reinit(client, "n1", 4, NULL, NULL, 0, &error), "flags");
  FAILS(spilo_client_promote_cluster(client, 0, NULL, NULL, patience, &error),
        SPILO_CONFLICT,
        "already");
  FAILS(spilo_client_reload(client, "n9", patience, &error), SPILO_NOT_FOUND, "n9");
  FAILS(spilo_client_flush_restart(client, "n9", patience, &error), SPILO_NOT_FOUND, "n9");
  WORKS(spilo_client_replace_config(client, "{\"ttl\":40}", patience, NULL, &error));
  FAILS(spilo_client_remove(client, NULL, patience, &error), SPILO_CONFLICT, "n2");
  spilo_client_close(client);
}

struct watcher {
  spilo_client* client;
  spilo_watch* watch;
};

static void read_and_close(void* context, int code, const spilo_state* state, const char* text) {
  struct watcher* watcher = context;
  spilo_state* again = read_state(watcher->client);
  spilo_watch_close(watcher->watch);
  spilo_client_close(watcher->client);
  free(watcher);
  if (code == SPILO_NOT_FOUND && !state && strstr(text, "dome") && !again) note("no cluster");
  if (code == SPILO_OK && !text && again && !strcmp(state->leader->name, "n2")) note("n2 leads");
  spilo_state_free(again);
}

static void callback_closes_its_watch(const char* cluster, const char* word) {
  struct watcher* watcher = calloc(1, sizeof *watcher);
  watcher->client = client_of(cluster);
  WORKS(spilo_client_watch(watcher->client, read_and_close, watcher, &watcher->watch, &error));
  CHECK(noted(word));
}

static void event_loop_gets(const char* cluster, int code) {
  spilo_client* client = client_of(cluster);
  spilo_changes* changes;
  spilo_watch* watch;
  spilo_state* state;
  uint64_t tag;
  WORKS(spilo_changes_open(&changes, &error));
  REFUSED(spilo_client_watch_into(client, NULL, 7, &watch, &error), "`changes`");
  WORKS(spilo_client_watch_into(client, changes, 7, &watch, &error));

  struct pollfd ready = {spilo_changes_descriptor(changes), POLLIN, 0};
  CHECK(poll(&ready, 1, patience) == 1);
  CHECK(spilo_changes_next(changes, &tag, &state, NULL) == code);
  CHECK(tag == 7 && (state != NULL) == (code == SPILO_OK));
  spilo_state_free(state);
  WORKS(spilo_changes_next(changes, NULL, &state, &error));
  CHECK(!state);

  spilo_changes_close(changes);
  spilo_watch_close(watch);
  spilo_client_close(client);
}

static void client_without_a_store(void) {
  spilo_client* client = client_of("demo");
  spilo_state* state = (spilo_state*)client;
  spilo_watch* watch = (spilo_watch*)client;
  FAILS(spilo_client_state(client, patience, &state, &error), SPILO_NOT_FOUND, "store.db");
  FAILS(spilo_client_watch(client, read_and_close, NULL, &watch, &error), SPILO_NOT_FOUND, "");
  CHECK(!state && !watch);
  spilo_client_close(client);
}

static void options_are_checked(void) {
  spilo_client* client = NULL;
  const char* options[] = {"members.user", "me", "store_tls", "0", NULL};
  WORKS(spilo_client_from_url(url, "demo", options, &client, &error));
  spilo_client_close(client);
  options[3] = "yes";
  REFUSED(spilo_client_from_url(url, "demo", options, &client, &error), "0 or 1");
  options[2] = "store.password";
  REFUSED(spilo_client_from_url(url, "demo", options, &client, &error), "takes no password");
  options[2] = "password";
  REFUSED(spilo_client_from_url(url, "demo", options, &client, &error), "no option `password`");
  options[1] = NULL;
  REFUSED(spilo_client_from_url(url, "demo", options, &client, &error), "no value");
  CHECK(client == NULL);
}

static void null_is_refused(void) {
  spilo_client *client = client_of("demo"), *none;
  spilo_election* election;
  spilo_state* state;
  spilo_watch* watch;
  REFUSED(spilo_client_from_file(NULL, NULL, &none, &error), "`path`");
  REFUSED(spilo_client_from_file("a", NULL, NULL, &error), "`client`");
  REFUSED(spilo_client_from_url(NULL, "a", NULL, &none, &error), "`url`");
  REFUSED(spilo_client_from_url(url, NULL, NULL, &none, &error), "`cluster`");
  REFUSED(spilo_client_from_url(url, "a", NULL, NULL, &error), "`client`");
  REFUSED(spilo_client_state(NULL, 0, &state, &error), "`client`");
  REFUSED(spilo_client_state(client, 0, NULL, &error), "`state`");
  REFUSED(spilo_client_watch(NULL, read_and_close, NULL, &watch, &error), "`client`");
  REFUSED(spilo_client_watch(client, NULL, NULL, &watch, &error), "`on_change`");
  REFUSED(spilo_client_watch(client, read_and_close, NULL, NULL, &error), "`watch`");
  REFUSED(spilo_client_risks(NULL, "a", 0, NULL, NULL, &error), "`client`");
  REFUSED(spilo_client_risks(client, NULL, 0, NULL, NULL, &error), "`candidate`");
  REFUSED(spilo_client_switchover(NULL, NULL, NULL, NULL, NULL, 0, NULL, &error), "`client`");
  REFUSED(spilo_client_failover(NULL, NULL, "a", 0, NULL, NULL, 0, &error), "`client`");
  REFUSED(spilo_client_failover(client, NULL, NULL, 0, NULL, NULL, 0, &error), "`candidate`");
  REFUSED(spilo_client_restart(NULL, "a", 0, &error), "`client`");
  REFUSED(spilo_client_restart(client, NULL, 0, &error), "`member`");
  REFUSED(spilo_client_pause(NULL, 0, &error), "`client`");
  REFUSED(spilo_client_resume(NULL, 0, &error), "`client`");
  REFUSED(spilo_client_config(NULL, 0, NULL, &error), "`client`");
  REFUSED(spilo_client_patch_config(NULL, "{}", 0, NULL, &error), "`client`");
  REFUSED(spilo_client_patch_config(client, NULL, 0, NULL, &error), "`json`");
  REFUSED(spilo_client_check_upgrade(NULL, 18, 0, NULL, &error), "`client`");
  REFUSED(spilo_client_upgrade(NULL, 18, NULL, NULL, 0, NULL, &error), "`client`");
  REFUSED(spilo_client_abort_upgrade(NULL, 0, &error), "`client`");
  REFUSED(spilo_election_open(NULL, "a", "a", 9000, &election, &error), "`store`");
  REFUSED(spilo_election_open(url, NULL, "a", 9000, &election, &error), "`name`");
  REFUSED(spilo_election_open(url, "a", NULL, 9000, &election, &error), "`self`");
  REFUSED(spilo_election_open(url, "a", "a", 9000, NULL, &error), "`election`");
  REFUSED(spilo_election_start(NULL, NULL, NULL, &error), "`election`");
  REFUSED(spilo_election_wait_for_lock(NULL, 0, NULL, &error), "`election`");
  REFUSED(spilo_election_leader(NULL, 0, NULL, &error), "`election`");
  REFUSED(spilo_election_resign(NULL, 0, &error), "`election`");
  CHECK(spilo_election_stop(NULL, 0, NULL) == SPILO_INVALID_ARGUMENT);
  CHECK(spilo_election_token(NULL) == 0 && spilo_election_time_left(NULL) == 0);
  spilo_client_close(client);
  spilo_client_close(NULL);
  spilo_client_cancel(NULL);
  spilo_watch_close(NULL);
  spilo_state_free(NULL);
  spilo_election_close(NULL);
  spilo_free(NULL);
}

// ---- agents -------------------------------------------------------------------------------------
#ifndef WITHOUT_AGENT
static void agent_refuses_mistakes(void) {
  spilo_agent* agent;
  REFUSED(spilo_agent_open(NULL, &agent, &error), "`path`");
  REFUSED(spilo_agent_open("a", NULL, &error), "`agent`");
  FAILS(spilo_agent_open("/no/such.yml", &agent, &error), SPILO_NOT_FOUND, "such.yml");
  REFUSED(spilo_agent_start(agent, NULL, NULL, 0, &error), "`agent`");
  REFUSED(spilo_agent_wait_for(agent, SPILO_ROLE_PRIMARY, 0, &error), "`agent`");
  REFUSED(spilo_agent_wait_for(agent, 4, 0, &error), "`role`");
  REFUSED(spilo_agent_wait(agent, 0, &error), "`agent`");
  REFUSED(spilo_agent_reload(agent, 0, &error), "`agent`");
  REFUSED(spilo_agent_stop(agent, 0, &error), "`agent`");
  CHECK(spilo_agent_role(agent) == SPILO_ROLE_NONE && !spilo_agent_may_write(agent));
  CHECK(spilo_agent_token(agent) == 0);
  REFUSED(spilo_agent_from_text(NULL, &agent, &error), "`configuration`");
  REFUSED(spilo_agent_reload_text(agent, NULL, 0, &error), "`configuration`");
  REFUSED(spilo_agent_set_tags(agent, NULL, 0, &error), "`tags`");
  REFUSED(spilo_agent_on_log(agent, NULL, NULL, &error), "`on_log`");
  REFUSED(spilo_agent_before_demotion(agent, NULL, NULL, 0, &error), "`on_demotion`");
  REFUSED(spilo_agent_clone(NULL, &agent, &error), "`agent`");
  spilo_agent_cancel(agent);
  spilo_agent_close(agent);
}

static void note_role(void* agent, int from, int to) {
  if (from != SPILO_ROLE_REPLICA || to != SPILO_ROLE_PRIMARY) return;
  if (spilo_agent_reload(agent, patience, NULL) == SPILO_OK) note("promoted");
}

static void note_phase(
    void* word, const char* member, const char* name, const char* why, int64_t after) {
  if (!strcmp(member, "n2") && !strcmp(name, "promoting") && *why && after >= 0) note(word);
}

static void note_streaming(void* context, int code, const spilo_state* state, const char* text) {
  (void)code, (void)text;
  if (!state || !state->leader || state->member_count != 2) return;
  const spilo_member* replica = state->members[state->leader == state->members[0]];
  if (strcmp(replica->state, "streaming") == 0) note(replica->name), note(context);
}

static void ask_the_members(spilo_client* client) {
  spilo_explanation* why;
  WORKS(spilo_client_why(client, patience, &why, &error));
  CHECK(why->current_count == 2 && !strcmp(why->current[1]->member, "n2") && !*why->notes);
  CHECK(why->decision_count > 2 && why->decisions[0]->at_ms > 0 && *why->decisions[0]->sentence);
  spilo_explanation_free(why);

  spilo_versions* versions;
  WORKS(spilo_client_versions(client, patience, &versions, &error));
  CHECK(versions->count == 2 && versions->members[1]->postgres >= 130000);
  spilo_versions_free(versions);
}

static void operate_cluster(const char* file) {
  spilo_agent* agent = NULL;
  spilo_client* client = NULL;
  spilo_watch* watch = NULL;
  char *text = NULL, *slots = NULL;
  WORKS(spilo_client_from_file(file, NULL, &client, &error));
  WORKS(spilo_client_watch(client, note_streaming, "streams", &watch, &error));
  WORKS(spilo_agent_open(file, &agent, &error));
  WORKS(spilo_agent_start(agent, note_role, agent, patience, &error));
  WORKS(spilo_agent_wait_for(agent, SPILO_ROLE_REPLICA, patience, &error));
  CHECK(noted("n2;streams;") && !spilo_agent_may_write(agent));
  WORKS(spilo_agent_set_tags(agent, "{\"clonefrom\": true}", patience, &error));
  WORKS(spilo_client_risks(client, "n2", patience, &text, &slots, &error));
  CHECK(text_was(text, "") && text_was(slots, ""));
  WORKS(spilo_client_switchover(client, "n1", "n2", note_phase, "phase", patience, &text, &error));
  CHECK(text_was(text, "n2") && noted("phase;") && noted("promoted;"));
  CHECK(spilo_agent_role(agent) == SPILO_ROLE_PRIMARY && spilo_agent_may_write(agent));
  CHECK(spilo_agent_token(agent) > 0);
  CHECK(noted("n1;streams;"));
  ask_the_members(client);

  WORKS(spilo_client_pause(client, patience, &error));
  spilo_state* state = read_state(client);
  CHECK(state && state->paused && !strncmp(state->leader->api_url, "http://", 7));
  spilo_state_free(state);
  WORKS(spilo_client_resume(client, patience, &error));
  WORKS(spilo_client_patch_config(client, "{\"ttl\": 41}", patience, &text, &error));
  CHECK(text_was(text, ""));
  WORKS(spilo_client_config(client, patience, &text, &error));
  CHECK(strstr(text, "41"));
  spilo_free(text);

  WORKS(spilo_client_failover(client, "n2", "n1", SPILO_ACCEPT_LOSS, NULL, NULL, patience, &error));
  FAILS(spilo_agent_wait(agent, 0, &error), SPILO_TIMED_OUT, "not ended");
  WORKS(spilo_agent_stop(agent, patience, &error));
  WORKS(spilo_agent_wait(agent, 0, &error));
  spilo_agent_close(agent);
  WORKS(spilo_client_restart(client, "n1", patience, &error));
  const char* const only_n1[] = {"member", "n1", NULL};
  WORKS(spilo_client_rolling_restart(client, only_n1, NULL, NULL, patience, &text, &error));
  CHECK(text_was(text, "n1\n"));
  WORKS(spilo_client_doctor(client, patience, &text, &error));
  CHECK(strstr(text, "{\"code\":\"wal-archive\",\"level\":\"problem\",\"member\":\"n1\""));
  spilo_free(text);
  spilo_client_close(client);
  spilo_watch_close(watch);
}
#endif

int main(int argc, char** argv) {
  CHECK(spilo_version() >= 300);
#ifdef WITHOUT_AGENT
  (void)argc, (void)argv;
#else
  agent_refuses_mistakes();
  if (argc > 1) return operate_cluster(argv[1]), 0;
#endif
  snprintf(
      folder, sizeof folder, "%s/spilo-c-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  CHECK(mkdtemp(folder));
  snprintf(path, sizeof path, "%s/store.db", folder);
  snprintf(url, sizeof url, "sqlite://%s", path);
  null_is_refused();
  options_are_checked();
  client_without_a_store();
  lock_is_handed_over();  // this creates the store
  hold_ends_with_the_lock();
  put_cluster();
  callback_closes_its_election();
  event_loop_gets("demo", SPILO_OK);
  event_loop_gets("dome", SPILO_NOT_FOUND);
  callback_closes_its_watch("dome", "no cluster;");
  callback_closes_its_watch("demo", "n2 leads;");
  client_shows_the_cluster();
  client_lists_and_cancels();
  client_gives_orders();
  election_waits_for_its_store();
  close_ends_the_callbacks();
  sqlite3_close(store);
  const char* endings[] = {"", "-wal", "-shm", "-wake"};
  for (int i = 0; i < 4; ++i) {
    snprintf(url, sizeof url, "%s%s", path, endings[i]);
    remove(url);
  }
  rmdir(folder);
  puts("the C interface works");
  return 0;
}
