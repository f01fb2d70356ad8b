// The results of lastval() and currval(). PostgreSQL can't set them without changing the sequence. So
// the module answers these calls in a moved session, until PostgreSQL has a value of its own.
#include "module.h"

#include "libpq/pqformat.h"
#include "miscadmin.h"
#include "session.h"
#include "storage/ipc.h"
#include "utils/acl.h"
#include "utils/fmgrprotos.h"
#include "utils/resowner.h"

#define LASTVAL InvalidOid  // in place of a sequence
#define MOST_VALUES 9

// The value that was used last comes last.
static struct {
  Oid sequence;
  int64 value;
} values[MOST_VALUES];
static int count;
static bool were_restored;

static int find(Oid sequence) {
  int at = 0;
  while (at < count && values[at].sequence != sequence) at++;
  return at;
}

static void forget(int at) {
  if (at == count) return;
  memmove(values + at, values + at + 1, (--count - at) * sizeof *values);
  this_transaction.has_new_values = true;
}

static void remember(Oid sequence, int64 value) {
  forget(find(sequence));
  if (count == MOST_VALUES) forget(0);
  values[count].sequence = sequence;
  values[count++].value = value;
  this_transaction.has_new_values = true;
}

void forget_sequence_values(void) {
  this_transaction.has_new_values |= count > 0;
  count = 0;
}

// Asks PostgreSQL's own function. Returns 0, or the SQLSTATE for a missing value or privilege. Both
// errors leave only an open relation behind, so they need no subtransaction.
static int ask(Oid sequence, int64* value) {
  const MemoryContext context = CurrentMemoryContext;
  const ResourceOwner parent = CurrentResourceOwner, owner = ResourceOwnerCreate(parent, "spilo");
  const bool exits_on_error = ExitOnAnyError;
  volatile int code = 0;
  ExitOnAnyError = false;
  CurrentResourceOwner = owner;
  PG_TRY();
  {
    const PGFunction function = sequence == LASTVAL ? lastval : currval_oid;
    *value = DatumGetInt64(DirectFunctionCall1(function, ObjectIdGetDatum(sequence)));
  }
  PG_CATCH();
  {
    code = geterrcode();
    ExitOnAnyError = exits_on_error;
    if (code != ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE && code != ERRCODE_INSUFFICIENT_PRIVILEGE)
      PG_RE_THROW();
    MemoryContextSwitchTo(context);
    FlushErrorState();
    ResourceOwnerRelease(owner, RESOURCE_RELEASE_BEFORE_LOCKS, false, false);
  }
  PG_END_TRY();
  ExitOnAnyError = exits_on_error;
  CurrentResourceOwner = parent;
  ResourceOwnerDelete(owner);
  return code;
}

static void look_at(Oid sequence) {
  int64 value;
  const int code = ask(sequence, &value);
  if (code == 0) remember(sequence, value);
  if (code == ERRCODE_INSUFFICIENT_PRIVILEGE) forget(find(sequence));
}

void note_sequence_values(void) {
  List* sequences = proc_exit_inprogress ? NIL : locked_sequences();
  ListCell* cell;
  // A dropped sequence is not in the list, but it may have given the last value.
  if (this_transaction.has_changed_catalogs) forget_sequence_values();
  bool may_read = true;
  foreach (cell, sequences) {
    // An identity column needs no privilege, and this check costs less than an error.
    may_read &=
        pg_class_aclcheck(lfirst_oid(cell), GetUserId(), ACL_SELECT | ACL_USAGE) == ACLCHECK_OK;
    if (may_read) look_at(lfirst_oid(cell));
  }
  if (!may_read) forget_sequence_values();
  if (may_read && sequences != NIL) look_at(LASTVAL);
  list_free(sequences);
}

// An aborted transaction can't tell which of its relations are sequences.
void doubt_sequence_values(void) {
  if (count > 0 && locked_relations(LOCKBIT_ON(RowExclusiveLock)) != NIL) forget_sequence_values();
}

void describe_sequence_values(StringInfo out) {
  for (int at = 0; at < count; at++) {
    pq_sendint32(out, values[at].sequence);
    pq_sendint64(out, values[at].value);
  }
}

void restore_sequence_values(StringInfo in) {
  were_restored = true;
  while (in->cursor < in->len) {
    const Oid sequence = pq_getmsgint(in, 4);
    remember(sequence, pq_getmsgint64(in));
  }
}

static bool has_only_moved_value(Oid sequence) {
  int64 unused;
  return were_restored && find(sequence) < count &&
         ask(sequence, &unused) == ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE;
}

static Datum last_value(PG_FUNCTION_ARGS) {
  return has_only_moved_value(LASTVAL) ? Int64GetDatum(values[find(LASTVAL)].value)
                                       : lastval(fcinfo);
}

static Datum current_value(PG_FUNCTION_ARGS) {
  const Oid sequence = PG_GETARG_OID(0);
  return sequence != LASTVAL && has_only_moved_value(sequence)
             ? Int64GetDatum(values[find(sequence)].value)
             : currval_oid(fcinfo);
}

void sequence_values_init(void) {
  wrap_builtin(lastval, last_value);
  wrap_builtin(currval_oid, current_value);
}
