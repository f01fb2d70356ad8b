#include "proxy/snapshot.hpp"

#include <algorithm>

#include "system.hpp"

namespace router::proxy {
namespace {

// The client chooses the search_path. So a statement either qualifies each name and operator, or
// follows this one in its transaction.
constexpr const char* plain_transaction_sql =
    "SELECT pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true), "
    "pg_catalog.set_config('statement_timeout', '0', true), "
    "pg_catalog.set_config('lock_timeout', '1s', true), pg_catalog.set_config('jit', 'off', true)";
constexpr const char* short_lock_wait_sql =
    "SELECT pg_catalog.set_config('lock_timeout', '50ms', true)";

// Objects below the OID 16384 belong to PostgreSQL. The filters on parse trees spare most tables a
// lock: they look for the OIDs of current_setting and set_config.
constexpr const char* search_sql = R"(
SELECT DISTINCT replace(found[1], '"', '') FROM (
  SELECT CASE WHEN prosrc = '' THEN pg_get_functiondef(oid) ELSE prosrc END
    FROM pg_proc WHERE oid >= 16384 AND prokind <> 'a'
  UNION ALL SELECT pg_get_function_arguments(oid) FROM pg_proc WHERE proargdefaults::text ~ $1
  UNION ALL SELECT pg_get_expr(polqual, polrelid) FROM pg_policy WHERE polqual::text ~ $1
  UNION ALL SELECT pg_get_expr(polwithcheck, polrelid) FROM pg_policy WHERE polwithcheck::text ~ $1
  UNION ALL SELECT pg_get_ruledef(oid) FROM pg_rewrite WHERE oid >= 16384 AND ev_action::text ~ $1
  UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adbin::text ~ $1
  UNION ALL SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgqual::text ~ $1
  UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conbin::text ~ $1
) sources (source), regexp_matches(source, $2, 'gi') found
WHERE strpos(lower(source), 'set') > 0 LIMIT 1001)";
constexpr const char* calls_pattern = ":funcid (2077|2078|3294) ";
constexpr const char* names_pattern =
    R"re((?:(?:set_config|current_setting)"?\s*\(\s*(?:e?'+|\$\w*\$)|\mset\s+(?:session\s+|local\s+)?))re"
    R"re(("?\w+"?(?:\."?\w+"?)+))re";

// No setting changes this form of the time.
constexpr const char* identity_sql =
    "SELECT pg_catalog.encode("
    "pg_catalog.timestamptz_send(pg_catalog.pg_postmaster_start_time()), 'hex'), "
    "pg_catalog.current_setting('role'), session_user, current_user";
// An asynchronous commit is visible before its WAL is written.
constexpr const char* position_sql =
    "SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_wal_replay_lsn() "
    "ELSE pg_catalog.pg_current_wal_insert_lsn() END OPERATOR(pg_catalog.-) "
    "'0/0'::pg_catalog.pg_lsn";
// A listed name with a dot belongs to an extension, and is not a custom parameter.
constexpr const char* settings_sql =
    "SELECT name, setting, source FROM pg_catalog.pg_settings "
    "WHERE source OPERATOR(pg_catalog.=) 'session' OR name OPERATOR(pg_catalog.~~) '%.%'";
constexpr const char* custom_sql =
    "SELECT name, value FROM unnest($1::text[]) name, current_setting(name, true) value "
    "WHERE value IS NOT NULL";
constexpr const char* obstacles_sql = R"(
SELECT pg_my_temp_schema() <> 0 AND EXISTS (SELECT FROM pg_depend
    WHERE refclassid = 'pg_namespace'::regclass AND refobjid = pg_my_temp_schema()),
  EXISTS (SELECT FROM pg_cursors WHERE is_holdable))";
// The sum keeps a session with huge statements from filling the router's memory.
constexpr const char* statements_sql = R"(
SELECT name, CASE WHEN total <= $2::int8 THEN statement END,
  array_to_string(parameter_types::oid[], ' '), from_sql, total > $2::int8
FROM (SELECT *, sum(octet_length(statement)) OVER () AS total FROM pg_prepared_statements) s
WHERE name <> $1 ORDER BY prepare_time LIMIT 1001)";
constexpr const char* channels_sql = "SELECT pg_listening_channels() LIMIT 1001";
constexpr const char* locks_sql =
    "SELECT classid, objid, objsubid, mode FROM pg_locks "
    "WHERE locktype = 'advisory' AND pid = pg_backend_pid() LIMIT 1001";

// pg_locks does not show how often a session has taken a lock. The transaction's own lock keeps other
// sessions out meanwhile.
constexpr const char* lock_count_sql = R"(
WITH RECURSIVE released (n) AS (
  SELECT 0 UNION ALL SELECT n + 1 FROM released WHERE pg_advisory_unlock{0}({1}))
SELECT count(pg_advisory_lock{0}({1})) FROM generate_series(1, (SELECT max(n) FROM released)))";
constexpr const char* take_lock_sql =
    "SELECT pg_catalog.bool_and(pg_catalog.pg_try_advisory_lock{}({})) "
    "FROM pg_catalog.generate_series(1, $1::pg_catalog.int4)";
// Parse and Describe read a statement's constants with the present settings, such as the time zone.
// The client may use the statement only after a SET LOCAL. With this command, the server reads the
// constants again at the next use, as it does after an ANALYZE.
constexpr const char* discard_plans_sql = "DISCARD PLANS";
constexpr const char* set_sql = "SELECT pg_catalog.set_config($1, $2, false)";

std::string array_of(const Names& names) {
  std::string text;
  for (const auto& name : names) {
    text += text.empty() ? "\"" : ",\"";
    for (const char c : name) text.append(c == '"' || c == '\\' ? "\\" : "") += c;
    text += '"';
  }
  return '{' + text + '}';
}

const Script::Batch& succeeded(const Script::Batch& batch, Reason otherwise) {
  // The server's text can quote the client's data.
  if (batch.error) throw Obstacle(otherwise, "SQLSTATE " + batch.error->code);
  if (batch.too_large) throw Obstacle(Reason::too_large);
  for (const auto& table : batch.tables)
    if (table.size() > most_names) throw Obstacle(Reason::too_large);
  return batch;
}

// The names with a dot in the first column.
Names names_in(const Script::Table& table) {
  Findings found;
  for (const auto& row : table) found.add_name(row.at(0));
  return found.names;
}

// On an empty page, the insert position lies behind the header, and a replica's position before it.
std::uint64_t position_in(const Script::Table& table) {
  constexpr std::uint64_t page_size = 8192, longest_page_header = 40;
  const std::uint64_t position = std::stoull(table.at(0).at(0));
  return position % page_size <= longest_page_header ? position - position % page_size : position;
}

Snapshot::Lock lock_of(const Script::Row& row) {
  const auto high = std::stoull(row.at(0)), low = std::stoull(row.at(1));
  return {row.at(2) == "1"
              ? fmt::format("'{}'::pg_catalog.int8", static_cast<std::int64_t>(high << 32 | low))
              : fmt::format("'{}'::pg_catalog.int4, '{}'::pg_catalog.int4",
                            static_cast<std::int32_t>(high),
                            static_cast<std::int32_t>(low)),
          row.at(3) == "ShareLock" ? "_shared" : ""};
}

Snapshot::Statement statement_of(const Script::Row& row) {
  if (row.at(4) == "t") throw Obstacle(Reason::too_large);
  Snapshot::Statement statement{row.at(0), row.at(1), {}, row.at(3) == "t"};
  for (const auto& oid : split(row.at(2), " "))
    statement.types.push_back(static_cast<std::uint32_t>(std::stoul(oid)));
  return statement;
}

bool means_off(std::string value) {
  for (auto& c : value) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
  return value == "off" || value == "false" || value == "no" || value == "0";
}

// PostgreSQL crashes at a Describe of a FETCH whose cursor is gone, also through an EXECUTE. Neither
// statement has columns of its own, so a move has nothing to compare.
void describe_if_safe(std::string_view name, std::string_view sql, Script& script) {
  if (!has_verb(sql, {"fetch", "execute"})) script.describe(name);
}

void describe_unnamed(const Snapshot& snapshot, Script& script) {
  Reader fields(snapshot.unnamed);
  fields.bytes(6);  // the header and the empty name
  describe_if_safe("", fields.text(), script);
}

void prepare_again(const Snapshot::Statement& statement, Script& script) {
  if (statement.from_sql) {
    script.run(statement.sql);
    return;
  }
  auto body =
      zero_ended(statement.name) + zero_ended(statement.sql) + int16(statement.types.size());
  for (const auto type : statement.types) body += int32(type);
  script.parse(message('P', body));
}

}  // namespace

Names Snapshot::custom_names() const {
  Names names;
  for (const auto& [name, value] : settings)
    if (name.find('.') != name.npos) names.insert(name);
  return names;
}

Capture::Capture(
    const Conversation& conversation, std::string user, Names names, bool search, For purpose)
    : purpose_(purpose), user_(std::move(user)), names_(std::move(names)) {
  names_.insert(conversation.names().begin(), conversation.names().end());
  names_.insert("spilo.move");
  snapshot_.unnamed = conversation.unnamed_statement();
  if (const auto found = conversation.reported().find("client_encoding");
      found != conversation.reported().end())
    snapshot_.encoding = found->second;

  if (search) {
    script_.run(plain_transaction_sql);
    script_.run(search_sql, {calls_pattern, names_pattern});
    script_.sync();
    script_.clean_up();
  } else {
    ask_state();
  }
}

bool Capture::finish_script() {
  const auto answered = std::exchange(script_, {});
  const auto& first = answered.batch(0);
  switch (step_) {
    case Step::search:
      searched_ = names_in(succeeded(first, Reason::capture).tables.at(1));
      names_.insert(searched_->begin(), searched_->end());
      ask_state();
      return false;
    case Step::state:
      read_state(succeeded(first, Reason::capture));
      ask_details();
      return false;
    case Step::details:
      read_details(answered);
      if (snapshot_.locks.empty() || purpose_ == For::survey) return true;
      ask_lock_counts();
      return false;
    case Step::lock_counts:
      if (first.error) throw Refusal("57P01", "the session's advisory locks could not be counted");
      for (std::size_t at = 0; at < snapshot_.locks.size(); ++at)
        snapshot_.locks[at].count = first.tables.at(2 * at + 2).at(0).at(0);
  }
  return true;
}

void Capture::ask_state() {
  step_ = Step::state;
  script_.run(identity_sql);
  script_.run(settings_sql);
  script_.run(plain_transaction_sql);
  script_.run(custom_sql, {array_of(names_)});
  script_.run(obstacles_sql);
  script_.run(statements_sql, {Script::own_statement(), std::to_string(largest_state)});
  script_.run(channels_sql);
  script_.run(locks_sql);
  script_.run(position_sql);
  script_.sync();
  script_.clean_up();
}

void Capture::read_state(const Script::Batch& batch) {
  const auto& identity = batch.tables.at(0).at(0);
  snapshot_.server_start = identity.at(0);
  snapshot_.role = identity.at(1);
  snapshot_.session_user = identity.at(2);
  snapshot_.current_user = identity.at(3);
  snapshot_.position = position_in(batch.tables.at(8));
  snapshot_.examined_names = names_;
  read_settings(batch.tables.at(1), batch.tables.at(3));

  const auto move = snapshot_.settings.find("spilo.move");
  if (move != snapshot_.settings.end() && means_off(move->second))
    throw Obstacle(Reason::opted_out);
  if (batch.tables.at(4).at(0).at(0) == "t") throw Obstacle(Reason::temporary_objects);
  if (batch.tables.at(4).at(0).at(1) == "t") throw Obstacle(Reason::held_cursor);

  for (const auto& row : batch.tables.at(5)) snapshot_.statements.push_back(statement_of(row));
  for (const auto& row : batch.tables.at(6)) snapshot_.channels.push_back(row.at(0));
  for (const auto& row : batch.tables.at(7)) snapshot_.locks.push_back(lock_of(row));
}

void Capture::read_settings(const Script::Table& listed, const Script::Table& custom) {
  const auto of_extensions = names_in(listed);
  for (const auto& row : listed)
    if (row.at(2) == "session") snapshot_.settings[row.at(0)] = row.at(1);
  for (const auto& row : custom)
    if (!of_extensions.contains(row.at(0))) snapshot_.settings[row.at(0)] = row.at(1);
  for (const char* name :
       {"transaction_isolation", "transaction_read_only", "transaction_deferrable"})
    snapshot_.settings.erase(name);

  std::size_t size = 0;
  for (const auto& [name, value] : snapshot_.settings) size += value.size();
  if (size > largest_state) throw Obstacle(Reason::too_large);
}

void Capture::ask_details() {
  step_ = Step::details;
  // Some versions of PostgreSQL forget the role when a local session authorization ends.
  const bool other_role = snapshot_.role != "none", other_user = snapshot_.session_user != user_;
  if (other_role && other_user)
    throw Obstacle(Reason::capture, "both role and session authorization are set");

  // Describe locks the statement's tables.
  if (purpose_ == For::survey) script_.run(short_lock_wait_sql);
  for (const auto& statement : snapshot_.statements) {
    describe_if_safe(statement.name, statement.sql, script_);
    // The text is the whole query of the client, of which a restore must run nothing else.
    if (statement.from_sql) script_.check_syntax(statement.sql);
  }
  script_.sync();
  if (!snapshot_.unnamed.empty()) {
    if (purpose_ == For::survey) script_.run(short_lock_wait_sql);
    describe_unnamed(snapshot_, script_);
  }
  script_.sync();

  if (!snapshot_.statements.empty() || !snapshot_.unnamed.empty()) script_.run(discard_plans_sql);
  script_.sync();

  // The present role may not see all the settings that the session has made.
  if (other_role) script_.run("SELECT pg_catalog.set_config('role', 'none', true)");
  if (other_user)
    script_.run("SELECT pg_catalog.set_config('session_authorization', $1, true)", {user_});
  if (other_role || other_user) script_.run(settings_sql);
  script_.sync();
  script_.clean_up();
}

void Capture::read_details(const Script& answered) {
  for (const auto* batch : {&answered.batch(0), &answered.batch(1)})
    if (purpose_ == For::survey && batch->error && batch->error->code == "55P03")
      throw Obstacle(Reason::busy);

  snapshot_.shapes = succeeded(answered.batch(0), Reason::statement).shapes;

  // Most clients never use their unnamed statement again, so its failure closes no session yet.
  if (answered.batch(1).error) snapshot_.unnamed.clear();
  snapshot_.unnamed_shapes = answered.batch(1).shapes;

  succeeded(answered.batch(2), Reason::capture);
  const auto& hidden = succeeded(answered.batch(3), Reason::capture).tables;
  if (!hidden.empty()) read_settings(hidden.back(), {});
}

void Capture::ask_lock_counts() {
  step_ = Step::lock_counts;
  script_.run(plain_transaction_sql);
  for (const auto& lock : snapshot_.locks) {
    script_.run(fmt::format("SELECT pg_advisory_xact_lock{}({})", lock.suffix, lock.key));
    script_.run(fmt::format(lock_count_sql, lock.suffix, lock.key));
  }
  script_.sync();
}

Script position_script() {
  Script script;
  script.run(position_sql);
  script.sync();
  return script;
}

bool has_caught_up(const Snapshot& snapshot, const Script& script) {
  return position_in(succeeded(script.batch(0), Reason::restore).tables.at(0)) >= snapshot.position;
}

Script restore_script(const Snapshot& snapshot) {
  Script script;
  // All other text is in this encoding.
  if (snapshot.settings.contains("client_encoding"))
    script.run(set_sql, {"client_encoding", snapshot.encoding});
  for (const auto& [name, value] : snapshot.settings) script.run(set_sql, {name, value});
  script.run(
      "SELECT pg_catalog.set_config('session_authorization', $1, false) "
      "WHERE $1 OPERATOR(pg_catalog.<>) session_user::pg_catalog.text",
      {snapshot.session_user});
  script.run(set_sql, {"role", snapshot.role});
  for (const auto& channel : snapshot.channels) script.run("LISTEN " + in_quotes(channel));
  script.run(identity_sql);
  script.sync();

  for (const auto& statement : snapshot.statements) prepare_again(statement, script);
  for (const auto& statement : snapshot.statements)
    describe_if_safe(statement.name, statement.sql, script);
  script.sync();

  for (const auto& lock : snapshot.locks)
    script.run(fmt::format(take_lock_sql, lock.suffix, lock.key), {lock.count});
  script.sync();

  if (!snapshot.unnamed.empty()) {
    script.parse(snapshot.unnamed);
    describe_unnamed(snapshot, script);
  }
  script.sync();

  if (!snapshot.statements.empty() || !snapshot.unnamed.empty()) script.run(discard_plans_sql);
  script.sync();
  return script;
}

bool check_restore(const Snapshot& snapshot, const Script& script, const Parameters& reported) {
  if (const auto& error = script.batch(0).error)
    throw Obstacle(Reason::restore, "SQLSTATE " + error->code);
  const auto& identity = script.batch(0).tables.back().at(0);
  // The server has not stopped, so pg_terminate_backend() has ended the old connection.
  if (identity.at(0) == snapshot.server_start) throw Obstacle(Reason::terminated);
  const auto encoding = reported.find("client_encoding");
  if (identity.at(2) != snapshot.session_user || identity.at(3) != snapshot.current_user ||
      encoding == reported.end() || encoding->second != snapshot.encoding)
    throw Obstacle(Reason::restore, "the role or the encoding differs");

  if (succeeded(script.batch(1), Reason::statement).shapes != snapshot.shapes)
    throw Obstacle(Reason::statement);
  for (const auto& taken : succeeded(script.batch(2), Reason::advisory_lock).tables)
    if (taken.at(0).at(0) != "t") throw Obstacle(Reason::advisory_lock);

  succeeded(script.batch(4), Reason::restore);
  const auto& unnamed = script.batch(3);
  return !snapshot.unnamed.empty() && !unnamed.error && unnamed.shapes == snapshot.unnamed_shapes;
}

}  // namespace router::proxy
