// Lets a part of the module see a signal before the handler of PostgreSQL.
#include "module.h"

void intercept_signal(int number, SignalHandler handler, struct sigaction* previous) {
  sigaction(number, NULL, previous);
  if (previous->sa_handler == SIG_IGN || previous->sa_handler == SIG_DFL) return;
  struct sigaction action = *previous;
  action.sa_sigaction = handler;
  action.sa_flags |= SA_SIGINFO;
  sigaction(number, &action, NULL);
}

void call_handler(const struct sigaction* of, int number, siginfo_t* info, void* context) {
  if (of->sa_flags & SA_SIGINFO)
    of->sa_sigaction(number, info, context);
  else
    of->sa_handler(number);
}
