#include "backup/tool/data_checks.hpp"

#include <fmt/format.h>

#include <sstream>

#include "common/system/failure.hpp"
#include "common/system/files.hpp"

namespace backup {
namespace {

using namespace common;

// A prepared transaction keeps its locks, and no client will end it in this copy.
constexpr const char* roll_back_prepared = R"(
SELECT format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts
WHERE database = current_database() \gexec
)";

// The comparison of an index with its table runs the functions in its definition. Such a function can
// need the application's search_path, and then only the index itself is checked. pg_amcheck would take
// that error for damage.
constexpr const char* check_indexes = R"(
CREATE EXTENSION IF NOT EXISTS plpgsql;
CREATE FUNCTION pg_temp.check_index(id oid, runs_functions bool) RETURNS SETOF text AS $$
DECLARE
  statement text := format('SELECT %s.bt_index_check(%s::regclass, $1)',
    (SELECT extnamespace::regnamespace FROM pg_extension WHERE extname = 'amcheck'), id);
BEGIN
  EXECUTE statement USING true;
EXCEPTION WHEN OTHERS THEN
  IF SQLSTATE IN ('XX001', 'XX002') OR NOT runs_functions THEN RAISE; END IF;
  EXECUTE statement USING false;
  RETURN NEXT format('the index %s in the database %I is not compared with its table: %s',
    id::regclass, current_database(), SQLERRM);
END $$ LANGUAGE plpgsql;
SELECT format('SELECT pg_temp.check_index(%s, %L)', c.oid, indexprs IS NOT NULL OR indpred IS NOT NULL)
FROM pg_index JOIN pg_class c ON c.oid = indexrelid JOIN pg_am a ON a.oid = relam
WHERE amname = 'btree' AND relkind = 'i' AND relpersistence <> 't'
  AND indisvalid AND indisready AND indislive \gexec
)";

class Databases {
 public:
  Databases(Recovery& recovery, const std::string& directory)
      : recovery_(recovery), script_(directory + "/check.sql"), rows_(directory + "/check.out") {}

  // Returns a connection string for each database that accepts connections, and meets `condition`.
  Words where(const std::string& condition) {
    const auto query = fmt::format(
        R"(SELECT format($$dbname='%s'$$, regexp_replace(datname, $$[\\']$$, $$\\\&$$, 'g'))
           FROM pg_database WHERE datallowconn AND datconnlimit <> -2 AND {})",
        condition);
    const auto listed = run("postgres", query, "-0");
    if (!listed.ok()) fail("the restored server fails: {}", listed.words());
    Words out;
    std::istringstream names(rows());
    for (std::string name; std::getline(names, name, '\0');) out.push_back(name);
    return out;
  }

  // The owner of a database chooses its search_path, so the superuser must not use that.
  Outcome run(const std::string& database, const std::string& sql, const char* option = "-A") {
    write_or_throw(script_, "SET search_path = ''; SET client_min_messages = error;\n" + sql);
    return recovery_.run_client(
        "psql", {"-XAtq", option, "-vON_ERROR_STOP=1", "-d", database, "-f", script_, "-o", rows_});
  }
  std::string rows() const { return read_text(rows_); }

 private:
  Recovery& recovery_;
  std::string script_, rows_;
};

}  // namespace

void require_passed(const char* name, const Outcome& outcome) {
  if (!outcome.ok()) fail("{} fails on the restored data: {}", name, outcome.words());
}

void check_tables_and_indexes(Recovery& recovery, const std::string& directory) {
  if (std::stoi(recovery.plan().route.backup.version) < 14)
    return fmt::print("tables and indexes are not checked: pg_amcheck needs PostgreSQL 14\n");
  if (!recovery.run_program("pg_amcheck", {"--version"}).ok() ||
      recovery.ask("SELECT count(*) FROM pg_available_extensions WHERE name = 'amcheck'") == "0")
    return fmt::print(
        "tables and indexes are not checked: install PostgreSQL's package contrib, which has "
        "pg_amcheck and amcheck\n");

  Databases databases(recovery, directory);
  for (const auto& name : databases.where("datname IN (SELECT database FROM pg_prepared_xacts)"))
    require_passed("ROLLBACK PREPARED", databases.run(name, roll_back_prepared));
  require_passed(
      "pg_amcheck",
      recovery.run_client("pg_amcheck", {"--all", "--install-missing", "--no-dependent-indexes"}));
  for (const auto& name : databases.where("true")) {
    require_passed("amcheck", databases.run(name, check_indexes));
    fmt::print("{}", databases.rows());
  }
  fmt::print("pg_amcheck finds no error\n");
}

}  // namespace backup
