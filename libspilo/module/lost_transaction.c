// Stands in for a transaction that a session has lost with its server. Each statement fails with
// 40001, and so does the commit. Only a rollback succeeds.
#include "module.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "session.h"
#include "tcop/pquery.h"
#include "tcop/tcopprot.h"

#define BEGIN_OF_LOST_TRANSACTION "BEGIN /* spilo: lost */"
#define LOSS "the transaction was rolled back, because its server was lost or shut down"

// The bits of a transaction's modes. The first two are its isolation level.
enum { ISOLATION = 3, READ_ONLY = 4, DEFERRABLE = 8, KNOWN = 16 };

static bool is_lost, commits, refuses_chain;
static int lost_modes;

char modes_of_transaction(void) {
  return is_lost ? lost_modes
                 : KNOWN | XactIsoLevel | XactReadOnly * READ_ONLY | XactDeferrable * DEFERRABLE;
}

// PostgreSQL copies these variables into the next transaction of a chain.
static void keep_modes(void) {
  refuses_chain = (lost_modes & KNOWN) == 0;
  if (refuses_chain)
    ereport(ERROR,
            errcode(ERRCODE_INVALID_TRANSACTION_STATE),
            errmsg("the modes of the transaction were lost with its server"),
            errhint("Use ROLLBACK without AND CHAIN, and then BEGIN."));
  XactIsoLevel = lost_modes & ISOLATION;
  XactReadOnly = (lost_modes & READ_ONLY) != 0 || RecoveryInProgress();
  XactDeferrable = (lost_modes & DEFERRABLE) != 0;
}

void refuse_if_lost(void) {
  if (is_lost) ereport(ERROR, errcode(ERRCODE_T_R_SERIALIZATION_FAILURE), errmsg(LOSS));
}

void check_utility_for_loss(const Node* statement, const char* text) {
  if (!is_lost) {
    is_lost = IsA(statement, TransactionStmt) && strcmp(text, BEGIN_OF_LOST_TRANSACTION) == 0;
    lost_modes = 0;
    if (is_lost && ActivePortal != NULL) sscanf(ActivePortal->name, "spilo.lost.%2d", &lost_modes);
    return;
  }
  // PDO would hide the error of its DEALLOCATE.
  if (IsA(statement, DeallocateStmt)) return;
  if (!IsA(statement, TransactionStmt)) refuse_if_lost();

  const TransactionStmtKind kind = ((const TransactionStmt*)statement)->kind;
  commits = kind == TRANS_STMT_COMMIT || kind == TRANS_STMT_PREPARE;
  if (kind == TRANS_STMT_ROLLBACK && ((const TransactionStmt*)statement)->chain) keep_modes();
  if (kind == TRANS_STMT_ROLLBACK)
    is_lost = false;
  else if (!commits)
    refuse_if_lost();
}

bool replaces_message_of_loss(char type, const char* body, size_t length) {
  static const char error[] = "SERROR\0VERROR\0C40001\0M" LOSS "\0";
  if (!is_lost) return false;
  // PostgreSQL answers the COMMIT of a failed transaction with a success.
  if (type == 'C' && commits) refuse_if_lost();
  if (type == 'Z') is_lost = IsTransactionOrTransactionBlock();
  if (type != 'E' || strcmp(field_of(body, length, 'V'), "ERROR") != 0) return false;
  if (refuses_chain) return refuses_chain = false;
  // The error can be about a table, a savepoint or a portal that the transaction had made.
  commits = false;
  send_message('E', error, sizeof error);
  return true;
}
