// The entry of the server module, and the one place where it sees the messages to the client.
#include "module.h"

#include "fmgr.h"
#include "libpq/libpq.h"
#include "miscadmin.h"
#include "utils/guc.h"

PG_MODULE_MAGIC;

PGDLLEXPORT void _PG_init(void);

static const PQcommMethods* previous_methods;
static PQcommMethods methods;
static int version = 1;

int send_message(char type, const char* body, size_t length) {
  return previous_methods->putmessage(type, body, length);
}

const char* field_of(const char* body, size_t length, char name) {
  // PostgreSQL 13 still speaks protocol 2, whose messages have no final empty field.
  for (const char* end = body + length; body < end && *body != '\0'; body += strlen(body) + 1)
    if (*body == name) return body + 1;
  return "";
}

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

static int put_message(char type, const char* body, size_t length) {
  if (!gate_admits(type, body, length) || !session_admits(type, body, length)) return 0;
  return send_message(type, body, length);
}

void _PG_init(void) {
  if (!process_shared_preload_libraries_in_progress)
    ereport(ERROR,
            errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
            errmsg("the module of libspilo must be loaded by shared_preload_libraries"));

  // The user's libraries come first: some refuse to load after a module that has set a hook.
  load_configured_libraries();

  DefineCustomIntVariable("spilo.module",
                          "Shows the version of libspilo's server module.",
                          NULL,
                          &version,
                          version,
                          version,
                          version,
                          PGC_INTERNAL,
                          GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
                          NULL,
                          NULL,
                          NULL);
  commit_init();
  subscription_init();
  lease_init();
  gate_init();
  session_init();

  previous_methods = PqCommMethods;
  methods = *previous_methods;
  methods.putmessage = put_message;
  PqCommMethods = &methods;
}
