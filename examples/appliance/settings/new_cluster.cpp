#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "appliance/settings/steps.hpp"
#include "model/postgresql_section.hpp"

#include "model/shell_word.hpp"

namespace appliance {

using namespace spilo;

namespace {

// Returns SQL that creates the role if it does not exist, and sets its attributes. The role can
// exist already if the cluster is a copy of another one.
std::string create_role(const std::string& name, std::string_view attributes) {
  return fmt::format(
      "SELECT 'CREATE ROLE ' || quote_ident({0}) WHERE NOT EXISTS (SELECT FROM pg_roles WHERE "
      "rolname = {0})\\gexec\n{1}",
      quoted_text(name),
      attributes.empty() ? "" : fmt::format("ALTER ROLE {} {};\n", quoted_name(name), attributes));
}

std::string app_database(const Draft& draft) {
  return draft.value(draft.given("PGDATABASE_APP") != nullptr ? "PGDATABASE_APP" : "PGUSER_APP");
}

}  // namespace

// Adds the image's locale and WAL directory to the user's options for initdb. The library adds the
// encoding and the data checksums.
void complete_initdb(Draft& draft) {
  const auto* own = draft.find("bootstrap.initdb");
  const auto options = own == nullptr ? CommandOptions() : parse_command_options(*own);
  const auto has = [&](std::string_view beginning) {
    return std::ranges::any_of(
        options, [&](const auto& option) { return option.first.starts_with(beginning); });
  };
  json::Array all;
  const auto add = [&](const std::string& name, const std::string& setting) {
    if (setting.empty())
      all.emplace_back(name);
    else
      all.push_back(json::Value::object().set(name, setting));
  };
  for (const auto& [name, setting] : options) add(name, setting);
  if (!has("locale") && !has("no-locale") && !has("lc-")) {
    auto locale = draft.value("INITDB_LOCALE");
    if (!locale.contains('.')) locale += ".UTF-8";
    add("locale", locale);
  }
  if (!draft.out.wal_dir.empty() && !has("waldir") && !has("X")) add("waldir", draft.out.wal_dir);
  draft.set("bootstrap.initdb",
            std::move(all),
            own != nullptr ? draft.source_of("bootstrap.initdb", by_default)
                           : draft.source("INITDB_LOCALE"));
}

void set_clone(Draft& draft) {
  const std::string_view needed[] = {"CLONE_HOST", "CLONE_USER", "CLONE_PASSWORD"};
  // This function handles only CLONE_WITH_BASEBACKUP. backup_variables.cpp handles the others.
  const auto* method = draft.given("CLONE_METHOD");
  if (method == nullptr || *method != "CLONE_WITH_BASEBACKUP") return;
  for (const auto name : needed)
    if (draft.given(name) == nullptr)
      return draft.error(name, "is not set, but CLONE_METHOD needs it to copy a running server");
  if (draft.given("CLONE_TARGET_TIME") != nullptr)
    return draft.error(
        "CLONE_TARGET_TIME",
        "needs a clone from backups, but CLONE_METHOD copies the running server as it "
        "is now; set CLONE_METHOD=CLONE_WITH_PGBACKREST");
  if (draft.find("bootstrap.method") != nullptr)
    return draft.error("CLONE_METHOD", "can't be used together with bootstrap.method");
  const auto engines = usable_engines(draft);  // the newest one can copy each source
  const auto programs =
      engines.empty() ? draft.text("postgresql.bin_dir") : engines.rbegin()->second;
  if (programs.empty()) return;  // this is an error already
  const auto connection = connection_setting("host", draft.value("CLONE_HOST")) +
                          connection_setting("port", fmt::format("{}", draft.port("CLONE_PORT"))) +
                          connection_setting("user", draft.value("CLONE_USER"));
  // First check that this cluster's own repository is unused. The copy has the same system
  // identifier as its source, so pgBackRest would not notice if both clusters archived their WAL in
  // one repository.
  if (!draft.out.backups.own.address.empty())
    draft.out.clone_script =
        fmt::format("spilo-appliance restore --role=new --own={} --wording={} || exit 1\n",
                    spilo::shell_word(backup::own_conf(draft.out.run_dir)),
                    draft.out.wording);
  const auto& wal_dir = draft.out.wal_dir;
  const auto wal_option =
      wal_dir.empty() ? ""
                      : fmt::format(" --waldir=\"$(mktemp -d {}.XXXXXX)\"", shell_word(wal_dir));
  draft.out.clone_script += fmt::format(
      "export PGPASSWORD={}\n"
      "for word; do case $word in --datadir=*) directory=${{word#*=}} ;; esac; done\n"
      "exec {}/pg_basebackup -D \"$directory\" -X stream -c fast --no-password -d {}{}\n",
      spilo::shell_word(draft.value("CLONE_PASSWORD")),
      spilo::shell_word(programs),
      spilo::shell_word(connection),
      wal_option);
  draft.set("bootstrap.method", "clone", "CLONE_METHOD");
  draft.set("bootstrap.clone.command",
            fmt::format("/bin/sh {}", spilo::shell_word(clone_file(draft.out.run_dir))),
            "CLONE_METHOD");
  // The recovery only gives the new cluster its own timeline. pg_basebackup has already copied all
  // WAL, so restore_command is `false`: there is no more WAL to get.
  draft.set("bootstrap.clone.recovery_conf.restore_command", "false", "CLONE_METHOD");
}

void set_standby_cluster(Draft& draft) {
  const auto* host = draft.given("STANDBY_HOST");
  if (host == nullptr) {
    for (const char* name : {"STANDBY_PORT", "STANDBY_PRIMARY_SLOT_NAME"})
      if (draft.given(name) != nullptr) draft.error(name, "has no effect without STANDBY_HOST");
    return;
  }
  if (draft.given("CLONE_METHOD") != nullptr)
    return draft.error("STANDBY_HOST", "can't be used together with CLONE_METHOD");
  const std::string section = "bootstrap.dcs.standby_cluster.";
  draft.set(section + "host", *host, "STANDBY_HOST");
  draft.set(section + "port", draft.port("STANDBY_PORT"), draft.source("STANDBY_PORT"));
  if (const auto* slot = draft.given("STANDBY_PRIMARY_SLOT_NAME"))
    draft.set(section + "primary_slot_name", *slot, "STANDBY_PRIMARY_SLOT_NAME");
}

// DROP DATABASE marks its database as invalid before it commits.
constexpr const char* refuse_dropped_databases = R"(DO $$ DECLARE names text := (
  SELECT string_agg(quote_ident(datname), ', ') FROM pg_database WHERE datconnlimit = -2);
BEGIN IF names IS NOT NULL THEN
  RAISE 'the clone lacks %, because it has replayed the start of DROP DATABASE', names
    USING HINT = 'Choose a time before that statement; with wal-g, also before the commit that precedes it.';
END IF; END $$;
)";

void set_roles(Draft& draft) {
  std::string sql;
  std::string_view wanted_by;
  if (draft.flag("USE_ADMIN") && draft.given("PGPASSWORD_ADMIN") != nullptr) {
    sql += create_role(
        draft.value("PGUSER_ADMIN"),
        "LOGIN CREATEROLE CREATEDB PASSWORD " + quoted_text(draft.value("PGPASSWORD_ADMIN")));
    wanted_by = "PGPASSWORD_ADMIN";
  } else if (draft.given("PGUSER_ADMIN") != nullptr && draft.given("PGPASSWORD_ADMIN") == nullptr) {
    draft.warning("PGUSER_ADMIN", "has no effect without PGPASSWORD_ADMIN");
  }
  if (draft.given("HUMAN_ROLE") != nullptr) {
    sql += create_role(draft.value("HUMAN_ROLE"), "");
    // The Zalando operator always sets HUMAN_ROLE, and grants the roles that it creates to `admin`.
    if (draft.flag("DCS_ENABLE_KUBERNETES_API"))
      sql += create_role("admin", "CREATEDB") + create_role("cron_admin", "") +
             "GRANT cron_admin TO admin;\n";
    if (wanted_by.empty()) wanted_by = "HUMAN_ROLE";
  }
  if (draft.given("PGPASSWORD_APP") != nullptr) {
    const auto user = draft.value("PGUSER_APP");
    sql += create_role(user, "LOGIN PASSWORD " + quoted_text(draft.value("PGPASSWORD_APP")));
    sql += fmt::format(
        "SELECT 'CREATE DATABASE ' || quote_ident({0}) || ' OWNER ' || quote_ident({1}) WHERE "
        "NOT EXISTS (SELECT FROM pg_database WHERE datname = {0})\\gexec\n",
        quoted_text(app_database(draft)),
        quoted_text(user));
    if (wanted_by.empty()) wanted_by = "PGPASSWORD_APP";
  } else {
    for (const char* name : {"PGUSER_APP", "PGDATABASE_APP"})
      if (draft.given(name) != nullptr) draft.error(name, "has no effect without PGPASSWORD_APP");
  }
  for (const char* key : {"bootstrap.post_bootstrap", "bootstrap.post_init"}) {
    if (draft.find(key) == nullptr) continue;
    if (!sql.empty())
      draft.error(wanted_by,
                  fmt::format("can't be used together with {}; create the role there", key));
    return;
  }
  if (draft.find("bootstrap.clone.time") != nullptr) {
    sql.insert(0, refuse_dropped_databases);
    if (wanted_by.empty()) wanted_by = "CLONE_TARGET_TIME";
  }
  if (sql.empty()) return;
  // Keep the passwords in these statements out of the server's log.
  draft.out.roles_sql =
      "SET log_statement = 'none';\nSET log_min_duration_statement = -1;\n"
      "SET log_min_error_statement = 'panic';\n" +
      sql;
  draft.set("bootstrap.post_bootstrap",
            fmt::format("'{}/psql' -X -q -v ON_ERROR_STOP=1 -f '{}' -d",
                        draft.text("postgresql.bin_dir"),
                        roles_file(draft.out.run_dir)),
            std::string(wanted_by));
}

void set_declarations(Draft& draft) {
  const auto* text = draft.given("DECLARATIONS");
  const auto* file = draft.given("DECLARATIONS_FILE");
  if (text == nullptr && file == nullptr) return;
  if (text != nullptr && file != nullptr)
    return draft.error("DECLARATIONS_FILE", "stands beside DECLARATIONS; keep one of them");

  auto& source = draft.out.declarations;
  source.variable = file != nullptr ? "DECLARATIONS_FILE" : "DECLARATIONS";
  if (file != nullptr) source.file = draft.path("DECLARATIONS_FILE");
  if (text != nullptr) source.text = *text;
  source.environment = draft.environment;
  source.own_roles = {"spilo_router", "spilo_proxy"};
  for (const char* account : {"superuser", "replication", "rewind", "router", "proxy"})
    source.own_roles.insert(
        draft.text(fmt::format("postgresql.authentication.{}.username", account)));

  // The file can change at any time, and its mistakes must not keep a database from starting.
  const auto declarations = read_declarations(source);
  if (!declarations) {
    if (file == nullptr || draft.facts.strict)
      draft.error(source.variable, declarations.error().detail());
    return;
  }

  draft.lookup.used.insert(declarations->variables.begin(), declarations->variables.end());
  for (const auto& database : declarations->databases)
    if (draft.given("PGPASSWORD_APP") != nullptr && database.name == app_database(draft) &&
        (!database.initial_sql.empty() || !database.initial_sql_file.empty()))
      draft.warning("PGPASSWORD_APP",
                    fmt::format("creates the database {}, so its initial SQL does not run; declare "
                                "the role in place of this variable",
                                quoted_name(database.name)));
}

}  // namespace appliance
