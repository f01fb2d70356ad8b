// The caller of the C interface; interfaces.py describes its lines.
#include <spilo/spilo.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { limit_ms = 180000 };
static char* error;

static void must(int code) {
  if (code == SPILO_OK) return;
  fprintf(stderr, "%s\n", error ? error : "the watch has failed");
  exit(1);
}

static void end_line(void) {
  putchar('\n');
  fflush(stdout);
}

static void print_json(spilo_client* client, int (*call)(spilo_client*, int64_t, char**, char**)) {
  char* json;
  must(call(client, limit_ms, &json, &error));
  fputs(json, stdout);
  spilo_free(json);
}

static void print_members(spilo_client* client) {
  spilo_state* state;
  must(spilo_client_state(client, limit_ms, &state, &error));
  for (size_t i = 0; i < state->member_count; ++i) fputs(state->members[i]->name, stdout);
  spilo_state_free(state);
}

static void print_history(spilo_client* client) {
  spilo_history* history;
  must(spilo_client_history(client, limit_ms, &history, &error));
  for (size_t i = 0; i < history->count; ++i) fputs(history->switches[i]->reason, stdout);
  spilo_history_free(history);
}

static void print_change(void* context, int code, const spilo_state* state, const char* problem) {
  (void)context, (void)problem;
  must(code);
  for (size_t i = 0; i < state->member_count; ++i) fputs(state->members[i]->state, stdout);
  end_line();
}

static void take_lock(const char* file, const char* name) {
  char self[20];
  spilo_election* election;
  snprintf(self, sizeof self, "%d", getpid());
  must(spilo_election_open(file, name, self, 10000, &election, &error));
  must(spilo_election_start(election, NULL, NULL, &error));
  must(spilo_election_wait_for_lock(election, limit_ms, NULL, &error));
  spilo_election_close(election);
}

static void answer(spilo_client* client, const char* file, const char* verb, const char* argument) {
  if (!strcmp(verb, "list")) {
    print_members(client);
  } else if (!strcmp(verb, "show-config")) {
    print_json(client, spilo_client_config);
  } else if (!strcmp(verb, "history")) {
    print_history(client);
  } else if (!strcmp(verb, "events")) {
    print_json(client, spilo_client_events);
  } else if (!strcmp(verb, "sessions")) {
    print_json(client, spilo_client_sessions);
  } else if (!strcmp(verb, "version")) {
    spilo_versions* versions;
    must(spilo_client_versions(client, limit_ms, &versions, &error));
    spilo_versions_free(versions);
  } else if (!strcmp(verb, "why")) {
    spilo_explanation* explanation;
    must(spilo_client_why(client, limit_ms, &explanation, &error));
    spilo_explanation_free(explanation);
  } else if (!strcmp(verb, "doctor")) {
    must(spilo_client_doctor(client, limit_ms, NULL, &error));
  } else if (!strcmp(verb, "edit-config")) {
    must(spilo_client_patch_config(client, argument, limit_ms, NULL, &error));
  } else if (!strcmp(verb, "pause")) {
    must(spilo_client_pause(client, limit_ms, &error));
    must(spilo_client_resume(client, limit_ms, &error));
  } else if (!strcmp(verb, "restart")) {
    must(spilo_client_restart(client, argument, limit_ms, &error));
  } else if (!strcmp(verb, "switchover")) {
    must(spilo_client_switchover(client, NULL, argument, NULL, NULL, limit_ms, NULL, &error));
  } else if (!strcmp(verb, "reinit")) {
    must(spilo_client_reinit(client, argument, SPILO_REINIT_FORCE, NULL, NULL, limit_ms, &error));
  } else if (!strcmp(verb, "lock")) {
    take_lock(file, argument);
  } else if (!strcmp(verb, "watch")) {
    spilo_watch* watch;
    must(spilo_client_watch(client, print_change, NULL, &watch, &error));
    pause();
  } else {
    exit(2);
  }
}

int main(int argc, char** argv) {
  char verb[20], argument[200];
  spilo_client* client;
  if (argc != 2) return 2;
  must(spilo_client_from_file(argv[1], NULL, &client, &error));
  for (end_line(); scanf("%19s %199s", verb, argument) == 2; end_line())
    answer(client, argv[1], verb, argument);
  spilo_client_close(client);
  return 0;
}
