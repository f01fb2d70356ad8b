// Lets a subscription confirm changes to its publisher only when the standbys have them. The
// publisher never sends a confirmed change again, so a failover would lose it.
//
// The worker commits without waiting, and waits once before each report.
#include "module.h"

#include "miscadmin.h"
#include "replication/logicalworker.h"
#include "replication/walreceiver.h"
#include "utils/guc.h"

static WalReceiverFunctionsType functions;
static walrcv_send_fn previous_send;

static void set_synchronous_commit(const char* value) {
  SetConfigOption("synchronous_commit", value, PGC_BACKEND, PGC_S_OVERRIDE);
}

// The worker reports only changes whose commit it has flushed.
static void on_send(WalReceiverConn* connection, const char* message, int length) {
  const XLogRecPtr end = end_of_flushed_wal();
  if (length > 0 && message[0] == 'r' && end > end_of_confirmed_wal()) {
    char* before = pstrdup(GetConfigOption("synchronous_commit", false, false));
    set_synchronous_commit("on");
    const bool confirmed = await_standbys(end);
    set_synchronous_commit(before);
    pfree(before);
    CHECK_FOR_INTERRUPTS();
    if (!confirmed) return;
  }
  previous_send(connection, message, length);
}

// A worker loads libpqwalreceiver, and then reads its subscription in a transaction.
void watch_subscription(void) {
  if (previous_send != NULL || WalReceiverFunctions == NULL || !IsLogicalWorker()) return;
  functions = *WalReceiverFunctions;
  previous_send = functions.walrcv_send;
  functions.walrcv_send = on_send;
  WalReceiverFunctions = &functions;
}
