// Tells the router when the next request of a read session needs no fresh server. It does so with
// ParameterStatus, which a router of any release passes on and no restore brings back.
#include "module.h"

#include <math.h>

#include "libpq/pqformat.h"
#include "tcop/tcopprot.h"
#include "utils/guc.h"
#include "utils/snapmgr.h"

#define UNLIMITED (-1)
#define NOT_SET (-2)
#define MOST_SECONDS (365 * 24 * 3600)

static int64 max_staleness = NOT_SET;  // in milliseconds

static bool parse_staleness(const char* text, int64* milliseconds) {
  double seconds = 0;
  *milliseconds = text[0] == '\0' ? NOT_SET : UNLIMITED;
  if (text[0] == '\0' || pg_strcasecmp(text, "unlimited") == 0) return true;
  if (!parse_real(text, &seconds, GUC_UNIT_S, NULL) || seconds < 0 || seconds > MOST_SECONDS)
    return false;
  *milliseconds = llround(seconds * 1000);
  return true;
}

static bool check_staleness(char** text, void** extra, GucSource source) {
  int64 unused;
  if (parse_staleness(*text, &unused)) return true;
  GUC_check_errhint("Use seconds, a time such as '500ms' up to one year, or 'unlimited'.");
  return false;
}

static void assign_staleness(const char* text, void* extra) {
  parse_staleness(text, &max_staleness);
}

static void send_parameter(const char* name, const char* value) {
  char body[64];
  const int length = snprintf(body, sizeof body, "%s%c%s", name, '\0', value);
  send_message('S', body, length + 1);
}

void report_staleness(void) {
  static int64 reported_staleness = NOT_SET;
  static bool reported_snapshot;
  if (whereToSendOutput != DestRemote) return;

  if (max_staleness != reported_staleness) {
    char text[24] = "";
    if (max_staleness != NOT_SET) snprintf(text, sizeof text, INT64_FORMAT, max_staleness);
    send_parameter("spilo.max_staleness_ms", text);
    reported_staleness = max_staleness;
  }
  const bool keeps_snapshot =
      IsTransactionBlock() && IsolationUsesXactSnapshot() && FirstSnapshotSet;
  if (keeps_snapshot != reported_snapshot) {
    send_parameter("spilo.keeps_snapshot", keeps_snapshot ? "on" : "off");
    reported_snapshot = keeps_snapshot;
  }
}

void staleness_init(void) {
  static char* text;
  DefineCustomStringVariable("spilo.max_staleness",
                             "Lets reads on the router's read port miss commits of this age.",
                             NULL,
                             &text,
                             "",
                             PGC_USERSET,
                             GUC_NOT_IN_SAMPLE,
                             check_staleness,
                             assign_staleness,
                             NULL);
}
