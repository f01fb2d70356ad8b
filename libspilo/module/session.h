// The files that serve the sessions of a router. See session.md and outcome.md.
#pragma once

#include "catalog/objectaccess.h"
#include "executor/execdesc.h"
#include "lib/stringinfo.h"
#include "nodes/parsenodes.h"
#include "tcop/cmdtag.h"

// The kinds of a report's entries. A restore handles them in this order.
typedef enum {
  PART_POSITION = 1,
  PART_LOCKS,
  PART_DEFAULTS,
  PART_SETTINGS,
  PART_CHANNELS,
  PART_PARSED,    // a statement whose name only the router knows
  PART_PREPARED,  // any other statement
  PART_SERVER,    // this entry and the later ones are for the router, and are not restored
  PART_OBSTACLE,
  PART_RESTORED,
  PART_RISKS,
  PART_COMMITTING,  // the settings after the commit that follows
  PART_VERDICT,     // in a restore, the question
  PART_REPLAY,      // only in a restore
} Part;

#define REPORTS_FOR_READS 2  // a value of spilo.reports
#define TOKEN_LENGTH 12
#define LONGEST_TAG 66  // with the type of its message

typedef enum {
  MARKER_FINAL = 'f',    // the commit ends the request
  MARKER_EXECUTE = 'e',  // it ends an Execute; only the router knows what follows in the batch
  MARKER_PARTIAL = 'p',
  MARKER_OUTSIDE = 'o',
} MarkerKind;

// The data of a marker's record. It ends with the used part of the tail.
typedef struct {
  char token[TOKEN_LENGTH];
  TransactionId xid;  // invalid: the marker counts without a proof
  uint64 request;     // the number of ReadyForQuery messages so far
  uint64 sent;        // the messages of the answer that come before the tail
  uint32 reports;     // the router needs so many reports for the state after the commit
  uint8 proof;        // the kind of the record for `xid` that makes the marker count
  char kind;
  char tail[250];  // the type of each message, and the tag of a CommandComplete
} Marker;

// The limit of the settings, of the channels, and of all statements, in bytes.
#define LARGEST_PART (4 << 20)

// What a crash would mean for the session now.
enum {
  UNSETTLED = 1,       // it has state that no report has shown, and that a rollback would keep
  UNCONFIRMED = 2,     // its last commit can be lost
  UNMARKED = 4,        // its commits have no markers
  HAS_EFFECTS = 8,     // it has had effects that no marker may show
  ACTED_OUTSIDE = 16,  // its open transaction has acted outside in an earlier request
};

// What the router needs to know before it sends a request of the session again.
enum {
  KNOWS_REPLAY = 1,  // the module of 0.5.0 does not
  NO_REPLAY = 2,
  ROW_LOCKS = 4,  // the open transaction has used FOR UPDATE or its like
  QUIET = 8,      // the present request has no marker, and the router will hear of one first
};

// How a transaction acts outside itself.
typedef enum { OUTSIDE_NOTHING, OUTSIDE_SIGNAL, OUTSIDE_WORK } Outside;

// This state lasts as long as the process.
typedef struct {
  bool is_logged_in;
  bool may_restore;  // no statement has run yet
  char token[TOKEN_LENGTH];
  const char* pinned_by;
  char pinned_detail[NAMEDATALEN];
  bool has_changed_run;  // the session has logged in on another run of a server
  bool has_listened, has_locked, has_held_cursor, has_temporary_objects, knows_foreign_wrapper;
  char risks, replay_facts;
  char modes;             // of the last transaction that was open at a ReadyForQuery
  XLogRecPtr own_commit;  // invalid once it is acknowledged
  XLogRecPtr last_commit;
} SessionConnection;

// This state lasts until the next ReadyForQuery outside a transaction, so it can span several commits.
typedef struct {
  bool is_dirty;  // the session's state may have changed
  bool has_set, has_new_defaults, has_new_values, has_changed_catalogs, listens_anew;
  bool restores_listener;  // from another run
  bool has_unreported_commit;
  bool sends_committing;  // a report has had PART_COMMITTING
  char replay_facts;
} SessionTransaction;

// This state lasts until the next ReadyForQuery.
typedef struct {
  bool has_prepared_in_sql;
  bool has_own_transaction;  // the report has opened one
  bool has_new_snapshot;     // in a read session, since the last report
  bool has_effects, expects_replay;
  char restore_outcome;
  StringInfo verdict;
} SessionRequest;

// wire.c
extern void put_entry(StringInfo report, Part part, uint64 id, const char* value, int length);
extern void put_text(StringInfo out, const char* text);
extern const char* get_text(StringInfo in);

// session_state.c
extern int session_reports;  // 0 in a session that no router has opened
extern SessionConnection this_connection;
extern SessionTransaction this_transaction;
extern SessionRequest this_request;
extern void reset_transaction(void);
extern void reset_request(void);
// The session can't move any more. `reason` is a label of the router.
extern void pin_session(const char* reason, const char* detail);
// The state has changed in a way that no rollback undoes, and only the next idle report shows.
extern void unsettle_session(void);
// Opens a transaction that lasts until the end of this report.
extern void need_catalogs(void);

// session_position.c
// Without `known`, it describes the end of the visible commits.
extern void describe_position(StringInfo out, const XLogRecPtr* known);
extern bool has_replayed(StringInfo in);

// Each further describe_…() returns the reason why the session can't move now, or NULL.

// session_settings.c
extern void settings_init(void);
extern void describe_defaults(StringInfo out);
extern void restore_defaults(StringInfo in);
// `remembers`: the next call compares with the present values.
extern bool settings_may_have_changed(bool remembers);
// In a transaction, these are the settings that its commit will leave. `is_first`: no
// transaction has committed since the last report.
extern const char* describe_settings(StringInfo out, bool is_first);
extern void restore_settings(StringInfo in);

// session_locks.c
extern const char* describe_locks(StringInfo out);
extern void restore_locks(StringInfo in);

// session_channels.c
extern const char* describe_channels(StringInfo out);
extern void restore_channels(StringInfo in);

// session_sequences.c
extern void sequence_values_init(void);
// Call the first one before a commit, and the second one at an abort.
extern void note_sequence_values(void);
extern void doubt_sequence_values(void);
extern void forget_sequence_values(void);
extern void describe_sequence_values(StringInfo out);
extern void restore_sequence_values(StringInfo in);

// session_statements.c
extern void note_parse(void);
extern void note_prepare(const char* name);
extern void note_end_of_request(void);
extern bool statements_have_changed(void);
extern void report_statements(StringInfo report);
extern void restore_statement(StringInfo in);

// report.c
// Tells the router that the session has effects, unless a marker will.
extern void announce_effects(bool marker_can_be_lost);
// Call this for a statement that may run for long. Its verdict then needs no WAL.
extern void announce_long_read(void);
// These two return the number of reports that the router needs before the next commit, or 0.
extern uint32 report_committing_state(void);
extern uint32 report_before_message(void);
extern void report_at_end_of_request(bool is_idle);

// replay.c
extern void replay_init(void);
// The requests after this restore are a replay.
extern void expect_replay(StringInfo in);
extern bool is_replaying(void);
// Call this before an action that no replay may repeat. It ends a session that is replaying.
extern void forbid_replay(void);
extern void examine_command_for_replay(const Node* statement);
extern void examine_plan_for_replay(const PlannedStmt* plan);
extern void replay_before_message(char type);

// marker.c
extern void note_answer(char type, const char* body, size_t length);
extern void need_report_before_commit(uint32 count);
extern void note_notify(void);
extern void mark_outside_action(Outside kind);
extern bool has_acted_outside(void);
// Call this before each statement.
extern void mark_statement(void);
extern void note_end_of_query(const QueryDesc* query);
// Call these two around a top-level utility statement. The second gets the result of the first.
extern MarkerKind mark_utility(const PlannedStmt* plan, const char* text);
extern void note_end_of_utility(MarkerKind kind, const QueryCompletion* completion);
extern void mark_commit(bool prepares);
extern void note_end_of_transaction(void);

// session_tables.c
extern void examine_planned_tables(const PlannedStmt* plan);
extern void examine_routed_rows(const EState* state);
extern void examine_tables_of_command(const Node* statement);
extern void examine_copied_rows(const CopyStmt* copy);
extern void examine_locked_tables(void);

// session_extensions.c
extern void extensions_init(void);
// `library` can also name a language. `symbol` is the function's name in C, or empty.
extern bool may_keep_state(const char* library, const char* symbol);
extern bool may_act_outside(const char* library, const char* symbol);
extern bool sends_statements_elsewhere(void);

// session_functions.c
extern void functions_init(void);
extern void note_function(Oid function);
extern void note_inline_code(const char* language);
extern void examine_function(Oid function);

// verdict.c
extern void describe_verdict(StringInfo question, StringInfo out);

// restore.c
extern void restore_if_asked(void);
// Call this before each commit.
extern void finish_restore(void);

// last_word.c
extern void prepare_last_word(void);
extern void say_last_word(void);

// lost_transaction.c
extern void refuse_if_lost(void);
extern char modes_of_transaction(void);
extern void check_utility_for_loss(const Node* statement, const char* text);
extern bool replaces_message_of_loss(char type, const char* body, size_t length);

// session.c
// Sees each message before it leaves, and may send a report first. Returns whether it is to leave.
extern bool session_admits(char type, const char* body, size_t length);
// Call these two around a utility statement. The second gets the result of the first.
extern MarkerKind session_before_utility(const PlannedStmt* plan,
                                         const char* text,
                                         bool is_top_level);
extern void session_after_utility(const PlannedStmt* plan,
                                  NodeTag tag,
                                  MarkerKind kind,
                                  const QueryCompletion* completion);
extern void session_before_query(const QueryDesc* query);
extern void session_after_query(const QueryDesc* query);
extern void session_on_access(ObjectAccessType access, Oid object);
extern void session_on_transaction(XactEvent event);
