// agent NODE_FILE: runs a node until it is killed.
#include <spilo/spilo.h>
#include <stdio.h>

int main(int argc, char** argv) {
  spilo_agent* agent = NULL;
  char* error = NULL;
  int code = spilo_agent_open(argc > 1 ? argv[1] : "", &agent, &error);
  if (code == SPILO_OK) code = spilo_agent_start(agent, NULL, NULL, 600000, &error);
  if (code == SPILO_OK) spilo_agent_wait(agent, 600000, &error);
  fprintf(stderr, "%s\n", error ? error : "the agent has ended");
  return 1;
}
