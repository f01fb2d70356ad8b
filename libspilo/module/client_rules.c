// Matches pg_hba.conf again for the client of a router. This can only refuse. See client.md.
#include "module.h"

#include "libpq/hba.h"
#include "storage/fd.h"
#include "storage/shmem.h"
#include "storage/spin.h"
#include "utils/guc.h"

#define MOST_LOGGED 16
#define LOGGED_LENGTH 256
#define ADMITTED "The client is admitted until"

typedef enum Mode { MODE_AUTO, MODE_LOG, MODE_ENFORCE } Mode;
static int mode = MODE_AUTO;

// The latest clients that were admitted against a rule, the oldest first.
typedef struct Logged {
  slock_t lock;
  int count;
  uint64 dropped;  // to make room
  char names[MOST_LOGGED][LOGGED_LENGTH];
} Logged;

static Logged* logged;

static bool is_set(const char* text) {
  return text != NULL && text[0] != '\0';
}

static bool same_text(const char* left, const char* right) {
  return strcmp(left ? left : "", right ? right : "") == 0;
}

// The router has verified the client's chain, so only its root is left to check. The router knows no
// revocation list.
static bool trusts_root(const char* digest) {
  if (!is_set(digest) || !is_set(ssl_ca_file) || is_set(ssl_crl_file) ||
      is_set(GetConfigOption("ssl_crl_dir", true, false)))
    return false;
  FILE* file = AllocateFile(ssl_ca_file, "r");
  if (file == NULL) return false;

  bool found = false;
  char line[256];
  StringInfoData base64;
  initStringInfo(&base64);
  while (!found && fgets(line, sizeof line, file) != NULL) {
    line[strcspn(line, "\r\n")] = '\0';
    if (strcmp(line, "-----END CERTIFICATE-----") == 0) {
      uint8 own[DIGEST_LENGTH];
      compute_hmac("CA", 2, base64.data, base64.len, own);
      found = strcmp(digest_as_text(own), digest) == 0;
    }
    if (line[0] == '-')
      resetStringInfo(&base64);
    else
      appendStringInfoString(&base64, line);
  }
  FreeFile(file);
  return found;
}

static bool meets_certificate(const HbaLine* rule, const RoutedClient* client) {
  const bool names_role = rule->auth_method == uaCert || rule->clientcert == clientCertFull;
  if (!names_role && rule->clientcert == clientCertOff) return true;
  if (names_role && (!client->has_certificate_of_role || is_set(rule->usermap))) return false;
#if PG_VERSION_NUM >= 140000
  if (names_role && rule->clientcertname != clientCertCN) return false;
#endif
  return trusts_root(client->root_certificate);
}

static bool asks_same_directory(const HbaLine* one, const HbaLine* other) {
#define SAME(field) same_text(one->field, other->field)
  return SAME(ldapscheme) && SAME(ldapserver) && one->ldapport == other->ldapport &&
         SAME(ldapbinddn) && SAME(ldapbasedn) && one->ldapscope == other->ldapscope &&
         SAME(ldapsearchattribute) && SAME(ldapsearchfilter) && SAME(ldapprefix) &&
         SAME(ldapsuffix);
#undef SAME
}

static bool checks_stored_password(UserAuth method) {
  return method == uaPassword || method == uaMD5 || method == uaSCRAM;
}

// `used` has admitted the router. If it asks for no password, the router has checked the stored one.
static bool meets_method(const HbaLine* rule, const HbaLine* used) {
  const UserAuth wanted = rule->auth_method, done = used->auth_method;
  if (wanted == uaTrust || wanted == uaCert) return true;
  if (checks_stored_password(wanted))
    return checks_stored_password(done) || done == uaTrust || done == uaCert || done == uaIdent;
  if (wanted == uaLDAP) return done == uaLDAP && asks_same_directory(rule, used);
  if (wanted == uaPAM) return done == uaPAM && same_text(rule->pamservice, used->pamservice);
  return rule == used && wanted != uaIdent;  // ident has asked only the router's machine
}

// NULL: no rule names the client.
static const HbaLine* rule_for(Port* port, bool has_tls) {
  HbaLine* const used = port->hba;
  const bool router_has_tls = port->ssl_in_use;
  port->ssl_in_use = has_tls;
  hba_getauthmethod(port);
  const HbaLine* found = port->hba;
  port->ssl_in_use = router_has_tls;
  port->hba = used;
  return found->auth_method == uaImplicitReject ? NULL : found;
}

static void note_client(const Port* port, bool is_refused) {
  if (!is_refused && logged->count == 0) return;
  char name[LOGGED_LENGTH];
  snprintf(name,
           sizeof name,
           "role %s in database %s from %s",
           port->user_name,
           port->database_name,
           port->remote_host);
  for (char* letter = name; *letter != '\0'; letter++)
    if (*letter < ' ' || *letter > '~') *letter = '?';

  SpinLockAcquire(&logged->lock);
  int at = 0;
  while (at < logged->count && strcmp(logged->names[at], name) != 0) at++;
  if (at == MOST_LOGGED && is_refused) {
    at = 0;
    logged->dropped++;
  }
  if (at < logged->count)
    memmove(logged->names + at, logged->names + at + 1, (--logged->count - at) * sizeof name);
  if (is_refused) strcpy(logged->names[logged->count++], name);
  SpinLockRelease(&logged->lock);
}

static const char* show_logged(void) {
  if (logged == NULL) return "";
  SpinLockAcquire(&logged->lock);
  const Logged copy = *logged;
  SpinLockRelease(&logged->lock);

  StringInfoData text;
  initStringInfo(&text);
  for (int at = 0; at < copy.count; at++)
    appendStringInfo(&text, "%s%s", at == 0 ? "" : ", ", copy.names[at]);
  if (copy.dropped > 0)
    appendStringInfo(&text,
                     "%s" UINT64_FORMAT " not listed here (search the server's log for \"%s\")",
                     copy.count == 0 ? "" : ", and ",
                     copy.dropped,
                     ADMITTED);
  return text.data;
}

void check_routed_client(Port* port, const RoutedClient* client) {
  const HbaLine* rule = rule_for(port, client->has_tls);
  // Otherwise sslmode=disable would be a way around each hostssl rule.
  if (rule == NULL && !client->has_tls) rule = rule_for(port, true);

  // The router's certificate has just passed this rule, and stands for the router's machine.
  const bool shares_certificate = client->address[0] == '\0' && rule == port->hba;
  const char* cause = rule == NULL                     ? NULL
                      : rule->auth_method == uaReject  ? "rejects the connection"
                      : !meets_method(rule, port->hba) ? "requires another authentication method"
                      : !shares_certificate && !meets_certificate(rule, client)
                          ? "requires a valid client certificate"
                          : NULL;
  const bool refuses = mode == MODE_ENFORCE || (mode == MODE_AUTO && client->is_checked);
  note_client(port, cause != NULL && !refuses);
  if (cause == NULL) return;
  ereport(refuses ? FATAL : LOG,
          errcode(ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION),
          errmsg("pg_hba.conf %s for host \"%s\", user \"%s\", database \"%s\"",
                 cause,
                 port->remote_host,
                 port->user_name,
                 port->database_name),
          errdetail_log(
              "Line %d matches this client of the router at %s.", rule->linenumber, client->router),
          refuses ? 0 : errhint(ADMITTED " spilo.client_rules is \"enforce\"."));
}

void attach_client_rules(void) {
  bool found;
  logged = ShmemInitStruct("spilo logged clients", sizeof(Logged), &found);
  if (!found) {
    SpinLockInit(&logged->lock);
    logged->count = 0;
    logged->dropped = 0;
  }
}

void client_rules_init(void) {
  static const struct config_enum_entry modes[] = {
      {"auto", MODE_AUTO, false}, {"log", MODE_LOG, false}, {"enforce", MODE_ENFORCE, false}, {}};
  static char* unused;
  DefineCustomEnumVariable("spilo.client_rules",
                           "Sets whether pg_hba.conf refuses the clients of routers.",
                           NULL,
                           &mode,
                           MODE_AUTO,
                           modes,
                           PGC_SIGHUP,
                           GUC_NOT_IN_SAMPLE,
                           NULL,
                           NULL,
                           NULL);
  DefineCustomStringVariable(
      "spilo.logged_clients",
      "Shows the latest clients of routers that were admitted against pg_hba.conf.",
      NULL,
      &unused,
      "",
      PGC_INTERNAL,
      GUC_SUPERUSER_ONLY | GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
      NULL,
      NULL,
      show_logged);
}
