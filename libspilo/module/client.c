// Takes the name of a router's client into the session, if the router signs it. See client.md.
#include "module.h"

#include <netdb.h>

#include "access/htup_details.h"
#include "catalog/pg_authid.h"
#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "utils/builtins.h"
#include "utils/guc_tables.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
#if PG_VERSION_NUM >= 180000
#include "tcop/backend_startup.h"
#define Log_connections (log_connections != 0)
#else
#include "postmaster/postmaster.h"
#endif

#define REQUEST_FOR_CLIENT 0x7370696c  // a kind of authentication request
#define CHALLENGE_LENGTH 16
#define LONGEST_ANSWER 1024
// A ticket is one of these letters, and the OID of a router's role.
#define CHECKS 'c'
#define LOGS 'l'

static uint8 server_key[DIGEST_LENGTH];  // each process has it from the postmaster

// A key ends with the server's run, with the role's password, and with its right to log in.
// NULL: the ticket is invalid.
static const char* key_of_ticket(const char* ticket) {
  if (ticket[0] != CHECKS && ticket[0] != LOGS) return NULL;
  const HeapTuple role = SearchSysCache1(AUTHOID, ObjectIdGetDatum(atooid(ticket + 1)));
  if (!HeapTupleIsValid(role)) return NULL;

  bool is_null;
  const Datum secret = SysCacheGetAttr(AUTHOID, role, Anum_pg_authid_rolpassword, &is_null);
  const char* input = psprintf("%s %s", ticket, is_null ? "" : TextDatumGetCString(secret));
  const bool can_log_in = ((Form_pg_authid)GETSTRUCT(role))->rolcanlogin;
  ReleaseSysCache(role);
  uint8 key[DIGEST_LENGTH];
  compute_hmac(server_key, sizeof server_key, input, strlen(input), key);
  return can_log_in ? digest_as_text(key) : NULL;
}

// Only a superuser can give a role a setting of an unknown name.
static bool has_mark(const char* name) {
  const struct config_generic* setting = find_setting(name);
  return setting != NULL && setting->reset_source == PGC_S_USER;
}

static const char* show_key(void) {
  if (!IsTransactionState() || (!has_mark("spilo.router") && !has_mark("spilo.proxy"))) return "";
  const char* checks = GetConfigOption("spilo.checks_clients", true, false);
  const char* ticket = psprintf(
      "%c%u", checks && strcmp(checks, "true") == 0 ? CHECKS : LOGS, GetAuthenticatedUserId());
  const char* key = key_of_ticket(ticket);
  return key != NULL ? psprintf("%s %s", ticket, key) : "";
}

static bool is_routed(const Port* port) {
  for (int at = 0; at < list_length(port->guc_options); at += 2)
    if (strcmp(list_nth(port->guc_options, at), "spilo.routed") == 0) return true;
  return false;
}

// Returns false unless the answer has the signature of a router for this very challenge.
static bool ask_router(RoutedClient* client) {
  StringInfoData request, answer, signed_text;
  char challenge[CHALLENGE_LENGTH];
  uint8 expected[DIGEST_LENGTH];

  if (!pg_strong_random(challenge, sizeof challenge)) elog(FATAL, "could not generate a challenge");
  initStringInfo(&request);
  pq_sendint32(&request, REQUEST_FOR_CLIENT);
  appendBinaryStringInfo(&request, challenge, sizeof challenge);
  send_message('R', request.data, request.len);
  pq_flush();

  initStringInfo(&answer);
  pq_startmsgread();
  if (pq_getbyte() != 'p' || pq_getmessage(&answer, LONGEST_ANSWER) != 0) {
    pq_endmsgread();
    return false;
  }
  // A StringInfo ends with a zero byte, so the ticket does, too.
  const char* key = answer.len > DIGEST_LENGTH ? key_of_ticket(answer.data + DIGEST_LENGTH) : NULL;
  if (key == NULL) return false;

  initStringInfo(&signed_text);
  appendBinaryStringInfo(&signed_text, challenge, sizeof challenge);
  appendBinaryStringInfo(&signed_text, answer.data + DIGEST_LENGTH, answer.len - DIGEST_LENGTH);
  compute_hmac(key, strlen(key), signed_text.data, signed_text.len, expected);
  uint8 difference = 0;
  for (int at = 0; at < DIGEST_LENGTH; at++)
    difference |= expected[at] ^ (uint8)pq_getmsgbyte(&answer);
  if (difference != 0) return false;

  client->is_checked = pq_getmsgrawstring(&answer)[0] == CHECKS;
  client->port = pq_getmsgrawstring(&answer);
  client->address = pq_getmsgrawstring(&answer);
  client->has_tls = pq_getmsgbyte(&answer) != 0;
  client->has_certificate_of_role = pq_getmsgbyte(&answer) != 0;
  client->root_certificate = pq_getmsgrawstring(&answer);
  return true;
}

static void take_address(Port* port, const RoutedClient* client) {
  const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV,
                                 .ai_socktype = SOCK_STREAM};
  struct addrinfo* found;
  if (getaddrinfo(client->address, client->port, &hints, &found) != 0)
    ereport(FATAL,
            errcode(ERRCODE_PROTOCOL_VIOLATION),
            errmsg("the router has sent an invalid address for its client"));
  port->raddr.salen = found->ai_addrlen;
  memcpy(&port->raddr.addr, found->ai_addr, found->ai_addrlen);
  freeaddrinfo(found);

  port->remote_host = MemoryContextStrdup(TopMemoryContext, client->address);
  port->remote_port = MemoryContextStrdup(TopMemoryContext, client->port);
  port->remote_hostname = NULL;
  port->remote_hostname_resolv = 0;
#if PG_VERSION_NUM >= 180000
  pgstat_bestart_initial();  // these versions have already copied the address
#endif
}

// A failed login gets the name, too, for its line in the log.
void take_routed_client(Port* port, int status) {
  if (status == STATUS_EOF || !is_routed(port)) return;
  RoutedClient client = {.router = port->remote_host};
  if (!ask_router(&client)) {
    if (status != STATUS_OK) return;
    // After this SQLSTATE a router tries again, and has read the present key by then.
    ereport(FATAL,
            errcode(ERRCODE_CANNOT_CONNECT_NOW),
            errmsg("the client's name lacks the signature of a router"),
            errhint("A router needs a session of its own role on this server."));
  }

  if (client.address[0] != '\0') take_address(port, &client);
  if (Log_connections)
    ereport(LOG,
            errmsg("connection routed: host=%s port=%s router=%s",
                   port->remote_host,
                   port->remote_port,
                   client.router));
  if (status == STATUS_OK) check_routed_client(port, &client);
}

void client_init(void) {
  static char* unused;
  if (!pg_strong_random(server_key, sizeof server_key)) elog(FATAL, "could not generate a key");
  DefineCustomStringVariable("spilo.router_key",
                             "Shows a router the key with which it signs the names of its clients.",
                             NULL,
                             &unused,
                             "",
                             PGC_INTERNAL,
                             GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
                             NULL,
                             NULL,
                             show_key);
}
