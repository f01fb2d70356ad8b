// members NODE_FILE: prints each member with its address and its lag.
#include <inttypes.h>
#include <spilo/spilo.h>
#include <stdio.h>

int main(int argc, char** argv) {
  spilo_client* client = NULL;
  spilo_state* state = NULL;
  char* error = NULL;
  int code = spilo_client_from_file(argc > 1 ? argv[1] : "", NULL, &client, &error);
  if (code == SPILO_OK) code = spilo_client_state(client, 10000, &state, &error);
  if (code != SPILO_OK) fprintf(stderr, "%s\n", error ? error : "no free memory");
  for (size_t i = 0; state && i < state->member_count; ++i) {
    const spilo_member* one = state->members[i];
    printf("%s %s:%d %s",
           one->name,
           one->host,
           one->port,
           one == state->leader ? "leads" : one->state);
    if (one->lag > 0) printf(", %" PRId64 " bytes behind", one->lag);
    putchar('\n');
  }
  spilo_free(error);
  spilo_state_free(state);
  spilo_client_close(client);
  return code == SPILO_OK ? 0 : 1;
}
