// The files that report a session's state to the router, and restore it. See session.md.
#pragma once

#include "lib/stringinfo.h"
#include "nodes/parsenodes.h"

// The kinds of a report's entries. A restore handles them in this order.
typedef enum {
  PART_POSITION = 1,
  PART_LOCKS,
  PART_DEFAULTS,
  PART_SETTINGS,
  PART_CHANNELS,
  PART_PARSED,    // a statement whose name only the router knows
  PART_PREPARED,  // any other statement
  PART_SERVER,    // this entry and the next two are for the router, and are not restored
  PART_OBSTACLE,
  PART_RESTORED,
} Part;

// The limit of the settings, of the channels, and of all statements, in bytes.
#define LARGEST_PART (4 << 20)

// session.c
extern int session_reports;  // 0 in a session that no router has opened
extern bool session_is_dirty;
// The session can't move any more. `reason` is a label of the router.
extern void pin_session(const char* reason, const char* detail);
extern bool session_is_pinned(void);
// Opens a transaction that lasts until the end of this report.
extern void need_catalogs(void);
extern void put_entry(StringInfo report, Part part, uint64 id, const char* value, int length);
extern void put_text(StringInfo out, const char* text);
extern const char* get_text(StringInfo in);

// Each describe_…() returns the reason why the session can't move now, or NULL.

// session_settings.c
extern void settings_init(void);
extern void describe_defaults(StringInfo out);
extern void restore_defaults(StringInfo in);
extern bool settings_may_have_changed(void);
extern const char* describe_settings(StringInfo out);
extern void restore_settings(StringInfo in);

// session_locks.c
extern bool uses_unlogged_table(void);
extern const char* describe_locks(StringInfo out);
extern void restore_locks(StringInfo in);

// session_functions.c
extern void functions_init(void);
extern void note_function(Oid function);
extern void note_language(const char* name);

// session_statements.c
extern void note_parse(void);
extern void count_parse(void);
extern void note_prepare(const char* name);
extern void note_end_of_request(void);
extern bool statements_have_changed(void);
extern void report_statements(StringInfo report);
extern void restore_statement(StringInfo in);
