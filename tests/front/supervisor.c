// supervisor NODE_FILE [USER]: runs an agent as the first process of a container would. It reaps all
// children, or with IGNORE_CHILDREN in its environment lets the kernel do that. It prints each change
// of the status, and of the role.
//
//   SIGUSR1  detach      SIGUSR2  detach, and execute the binary again      SIGTERM  stop and exit
#define _GNU_SOURCE
#include <signal.h>
#include <spilo/spilo.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static char* error;

static void need(int code) {
  if (code == SPILO_OK) return;
  printf("error %d: %s\n", code, error);
  exit(1);
}

static void print_role(void* context, int from, int to) {
  (void)context;
  printf("callback %d>%d as %u\n", from, to, geteuid());
}

static void print_status(spilo_agent* agent) {
  static char before[200];
  char line[sizeof before];
  spilo_status* status = NULL;
  need(spilo_agent_status(agent, &status, &error));
  snprintf(line,
           sizeof line,
           "role=%d server=%d streaming=%d store=%d leader=%s",
           status->role,
           status->server,
           status->streaming,
           status->store_answers,
           status->leader);
  spilo_status_free(status);

  if (strcmp(line, before) != 0) puts(line);
  memcpy(before, line, sizeof line);
}

int main(int argc, char** argv) {
  if (argc < 2) return 2;
  setvbuf(stdout, NULL, _IOLBF, 0);
  if (getenv("IGNORE_CHILDREN") != NULL) signal(SIGCHLD, SIG_IGN);

  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGCHLD);
  sigaddset(&signals, SIGTERM);
  sigaddset(&signals, SIGUSR1);
  sigaddset(&signals, SIGUSR2);
  sigprocmask(SIG_BLOCK, &signals, NULL);

  const char* const keep[] = {"KEPT_*", NULL};
  spilo_agent* agent = NULL;
  need(spilo_agent_open_as(argv[1], argv[2], keep, &agent, &error));
  need(spilo_agent_start(agent, print_role, NULL, 120000, &error));

  for (int number = 0; number != SIGTERM;) {
    const struct timespec tick = {0, 100000000};
    number = sigtimedwait(&signals, NULL, &tick);
    while (waitpid(-1, NULL, WNOHANG) > 0) continue;

    if (number == SIGUSR1 || number == SIGUSR2) need(spilo_agent_detach(agent, 120000, &error));
    if (number == SIGUSR1) puts("detached");
    if (number == SIGUSR2) return execv(argv[0], argv);
    print_status(agent);
  }
  spilo_agent_close(agent);
  return 0;
}
