// What the module knows about a router's session. The other files of the session share this state.
#include "module.h"

#include "access/xact.h"
#include "session.h"

int session_reports;
SessionConnection this_connection = {.may_restore = true, .replay_facts = KNOWS_REPLAY};
SessionTransaction this_transaction = {.is_dirty = true, .has_new_defaults = true};
SessionRequest this_request;

void reset_transaction(void) {
  // No hook sees the message Close for a cursor.
  this_transaction = (SessionTransaction){.is_dirty = this_connection.has_held_cursor};
}

void reset_request(void) {
  if (this_request.verdict != NULL) pfree(this_request.verdict->data);
  this_request = (SessionRequest){};
}

void unsettle_session(void) {
  this_transaction.is_dirty = true;
  this_connection.risks |= UNSETTLED;
}

void pin_session(const char* reason, const char* detail) {
  if (this_connection.pinned_by != NULL) return;
  this_connection.pinned_by = reason;
  strlcpy(this_connection.pinned_detail, detail, sizeof this_connection.pinned_detail);
  unsettle_session();
}

void need_catalogs(void) {
  if (IsTransactionState()) return;
  this_request.has_own_transaction = true;
  StartTransactionCommand();
}
