// The parts of the server module, and the calls between them. See README.md.
#pragma once

#include "postgres.h"

// Each part installs its own hooks, and keeps and calls the previous ones. The postmaster calls
// these functions once.
extern void commit_init(void);
extern void subscription_init(void);
extern void lease_init(void);
extern void session_init(void);

// libraries.c: loads the shared_preload_libraries of the configuration files.
extern void load_configured_libraries(void);

// module.c: sends a message to the client, past the calls below.
extern int send_message(char type, const char* body, size_t length);

// lease.c: returns whether the message may leave. It waits until that is known.
extern bool lease_admits(char type, const char* body, size_t length);

// session.c: sees each message before it leaves, and may send a report first.
extern void session_before_message(char type, const char* body, size_t length);
