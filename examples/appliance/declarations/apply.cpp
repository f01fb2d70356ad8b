#include "appliance/declarations/apply.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <vector>

#include "appliance/declarations/psql.hpp"
#include "appliance/settings/draft.hpp"
#include "backup/engine/tools.hpp"
#include "common/system/files.hpp"
#include "common/system/log.hpp"
#include "pg/base/scram.hpp"

namespace appliance {
namespace {

using namespace common;
namespace json = spilo::json;

// This setting marks a database that the declarations have created, until its initial SQL has run.
// PostgreSQL lets only a superuser give an unknown setting to a database, so no user can have that
// SQL run again.
constexpr const char* unfinished_mark = "spilo.unfinished";

// Returns the words of ALTER ROLE for the attributes in which `present` differs.
std::string changed_attributes(const DeclaredRole& role, const json::Value& present) {
  std::string out;
  for (const auto& [key, column] : role_switches)
    if (const auto wanted = role.switches.find(key);
        wanted != role.switches.end() &&
        present.get_bool(column, !wanted->second) != wanted->second)
      out += fmt::format(" {}{}", wanted->second ? "" : "no", key);

  if (role.connection_limit && role.connection_limit != present.get_int("rolconnlimit"))
    out += fmt::format(" connection limit {}", *role.connection_limit);
  return out;
}

// The script of an extension runs as the superuser, and resolves names in its own schema and in
// those of the extensions that it requires. A user's function, operator or domain there could take
// the place of the intended one. Returns the description of such an object, or an empty text.
std::string planted_object(const Psql& session,
                           const std::string& extension,
                           const std::string& schema) {
  constexpr const char* query = R"(
    SELECT pg_describe_object(catalog, object, 0) AS object
    FROM (SELECT tableoid, oid, pronamespace, proowner FROM pg_proc
          UNION ALL SELECT tableoid, oid, oprnamespace, oprowner FROM pg_operator
          UNION ALL SELECT tableoid, oid, typnamespace, typowner FROM pg_type WHERE typtype = 'd'
         ) o (catalog, object, schema, owner)
    JOIN pg_roles r ON r.oid = owner AND NOT rolsuper
    WHERE schema IN (SELECT oid FROM pg_namespace WHERE nspname = {1}
                     UNION SELECT extnamespace FROM pg_extension, pg_available_extension_versions
                     WHERE name = {0} AND extname = ANY (requires)))";
  return session.row(fmt::format(query, quoted_text(extension), quoted_text(schema)))
      .get_string("object");
}

// Returns an ordinary role that can create such an object at any moment, or an empty text.
std::string creator_in_schemas(const Psql& session,
                               const std::string& extension,
                               const std::string& schema) {
  constexpr const char* query = R"(
    SELECT rolname FROM pg_roles r, pg_namespace n
    WHERE NOT rolsuper AND rolname !~ '^pg_'
      AND (has_schema_privilege(r.oid, n.oid, 'CREATE') OR pg_has_role(r.oid, nspowner, 'MEMBER'))
      AND (nspname = {1} OR n.oid IN (
        SELECT extnamespace FROM pg_extension, pg_available_extension_versions
        WHERE name = {0} AND extname = ANY (requires))))";
  return session.row(fmt::format(query, quoted_text(extension), quoted_text(schema)))
      .get_string("rolname");
}

class Applier {
 public:
  Applier(const backup::Server& server, bool json)
      : server_(server), json_(json), cluster_(server, "postgres") {}

  bool apply(const Declarations& declarations) {
    roles_ = declarations.roles;
    for (const auto& role : declarations.roles)
      attempt("role " + quoted_name(role.name), [&] { apply_role(role); });
    for (const auto& role : declarations.roles)
      for (const auto& group : role.member_of)
        attempt("role " + quoted_name(role.name), [&] { add_to_group(role.name, group); });
    for (const auto& database : declarations.databases)
      attempt("database " + quoted_name(database.name), [&] { apply_database(database); });

    return failures_ == 0;
  }

 private:
  void attempt(const std::string& subject, const std::function<void()>& work) {
    subject_ = subject;
    try {
      work();
    } catch (const DeclarationFailure& failure) {
      ++failures_;
      write_log(json_, fmt::format("error: declarations: {}: {}", subject, failure.what()));
    }
  }

  void say(std::string_view sentence) const {
    write_log(json_, fmt::format("declarations: {} {}", subject_, sentence));
  }

  // ---- roles

  // Each member of a role gets its new rights. A role with CREATEROLE can make itself a member.
  void refuse_undeclared_members(const std::string& role) const {
    std::string declared = "''";
    for (const auto& other : roles_)
      if (std::ranges::contains(other.member_of, role)) declared += ", " + quoted_text(other.name);

    const auto member = cluster_.row(fmt::format(
        "SELECT rolname FROM pg_auth_members JOIN pg_roles r ON r.oid = member WHERE NOT rolsuper "
        "AND pg_get_userbyid(roleid) = {} AND rolname NOT IN ({})",
        quoted_text(role),
        declared));
    if (!member.is_null())
      throw DeclarationFailure(
          fmt::format("its member {} would get the new rights, too; revoke that membership, or "
                      "declare it with member_of",
                      one_line(quoted_name(member.get_string("rolname")))));
  }

  void apply_role(const DeclaredRole& role) const {
    const auto present =
        cluster_.row("SELECT * FROM pg_authid WHERE rolname = " + quoted_text(role.name));
    const auto attributes = changed_attributes(role, present);

    if (present.is_null()) {
      const bool has_password = !role.password.empty() || !role.password_file.empty();
      const bool login = has_password && !role.switches.contains("login");
      cluster_.execute(fmt::format(
          "CREATE ROLE {}{}{}", quoted_name(role.name), attributes, login ? " login" : ""));
      say("was created");
    } else if (!attributes.empty()) {
      for (const char* right : {" superuser", " replication", " bypassrls", " createrole"})
        if (attributes.contains(right)) refuse_undeclared_members(role.name);
      cluster_.execute("ALTER ROLE " + quoted_name(role.name) + attributes);
      say("now has" + attributes);
    }

    const auto password = read_password(role);
    if (!password)
      throw DeclarationFailure("the password is unchanged: " + password.error().detail());
    // A new verifier of the same password would break the logins of a pooler that has the old one.
    if (password->empty() ||
        spilo::pg::is_scram_secret_of(present.get_string("rolpassword"), *password))
      return;
    cluster_.set_password(role.name, *password);
    say("has a new password");
  }

  void add_to_group(const std::string& role, const std::string& group) const {
    const auto membership = cluster_.row(
        fmt::format("SELECT member FROM pg_auth_members WHERE pg_get_userbyid(member) = {} AND "
                    "pg_get_userbyid(roleid) = {}",
                    quoted_text(role),
                    quoted_text(group)));
    if (!membership.is_null()) return;

    const auto privileged = cluster_.row(fmt::format(
        "SELECT oid FROM pg_roles WHERE pg_has_role({}::name, oid, 'MEMBER') AND (rolsuper OR "
        "rolreplication OR rolbypassrls OR rolcreaterole OR rolname ~ '^pg_.*_server_')",
        quoted_text(group)));
    if (!privileged.is_null()) refuse_undeclared_members(role);
    cluster_.execute(fmt::format("GRANT {} TO {}", quoted_name(group), quoted_name(role)));
    say("is now a member of " + quoted_name(group));
  }

  // ---- databases

  json::Value find_database(const std::string& name) const {
    return cluster_.row(fmt::format(
        "SELECT pg_get_userbyid(datdba) AS owner, EXISTS (SELECT FROM pg_db_role_setting WHERE "
        "setdatabase = d.oid AND setrole = 0 AND '{}=on' = ANY (setconfig)) AS unfinished "
        "FROM pg_database d WHERE datname = {}",
        unfinished_mark,
        quoted_text(name)));
  }

  void apply_database(const DeclaredDatabase& database) {
    const auto present = find_database(database.name);
    const bool unfinished = present.is_null() || present.get_bool("unfinished");
    if (present.is_null()) create_unfinished(database.name);

    const Psql session(server_, database.name);
    const int earlier_failures = failures_;
    for (const auto& extension : database.extensions)
      attempt(subject_, [&] { install(session, extension, unfinished); });

    if (unfinished) {
      if (failures_ == earlier_failures) finish(session, database);
    } else if (!database.owner.empty() && database.owner != present.get_string("owner")) {
      cluster_.execute(fmt::format("ALTER DATABASE {} OWNER TO {}",
                                   quoted_name(database.name),
                                   quoted_name(database.owner)));
      say("now belongs to " + quoted_name(database.owner));
    }
  }

  // Creates a database that only superusers can enter. CREATE DATABASE can't share a transaction
  // with the mark. So the database first has a name by which an attempt after a crash finds it.
  void create_unfinished(const std::string& name) const {
    if (find_database(new_database_name).get_string("owner") != server_.user)
      cluster_.execute(fmt::format("CREATE DATABASE {} CONNECTION LIMIT 0", new_database_name));

    cluster_.execute(
        fmt::format("ALTER DATABASE {0} SET {1} = on; ALTER DATABASE {0} RENAME TO {2}",
                    new_database_name,
                    unfinished_mark,
                    quoted_name(name)));
  }

  // Runs the initial SQL, and opens the database in the same transaction.
  void finish(const Psql& session, const DeclaredDatabase& database) const {
    const auto first = fmt::format(
        "ALTER DATABASE {0} OWNER TO {1}; ALTER DATABASE {0} CONNECTION LIMIT -1; "
        "ALTER DATABASE {0} RESET {2}; SET ROLE {1}; SET search_path = \"$user\", public",
        quoted_name(database.name),
        quoted_name(database.owner.empty() ? server_.user : database.owner),
        unfinished_mark);

    auto file = database.initial_sql_file;
    if (file.empty()) {
      file = server_.run_dir + "/initial.sql";
      if (!write_private(file, database.initial_sql))
        throw DeclarationFailure("can't write " + file);
    }
    session.run_script(first, file);
    say("was created");
  }

  // ---- extensions

  void install(const Psql& session, const DeclaredExtension& extension, bool closed) const {
    const auto name = quoted_name(extension.name);
    const auto about = session.row(
        "SELECT v.*, installed_version FROM pg_available_extensions e JOIN "
        "pg_available_extension_versions v ON (v.name, version) = (e.name, default_version) "
        "WHERE e.name = " +
        quoted_text(extension.name));
    if (about.is_null())
      throw DeclarationFailure(fmt::format(
          "this image has no extension {}; correct the name, or add its package with `build.sh "
          "--extension`",
          name));
    if (!about.get_string("installed_version").empty()) return;

    const auto schema =
        extension.schema.empty() ? about.get_string("schema", "public") : extension.schema;
    // Users can install a trusted extension themselves, so its script is made for such schemas.
    const auto planted =
        about.get_bool("trusted") ? "" : planted_object(session, extension.name, schema);
    if (!planted.empty())
      throw DeclarationFailure(fmt::format(
          "the extension {} is not installed, because its script could run a user's {} as the "
          "superuser; declare a `schema` of its own for it, or run CREATE EXTENSION yourself",
          name,
          one_line(planted)));

    const auto creator = closed || about.get_bool("trusted")
                             ? ""
                             : creator_in_schemas(session, extension.name, schema);
    if (!creator.empty())
      throw DeclarationFailure(
          fmt::format("the extension {} is not installed, because the role {} can create objects "
                      "that its script "
                      "would run as the superuser; declare a `schema` of its own for it, or run "
                      "CREATE EXTENSION yourself",
                      name,
                      one_line(quoted_name(creator))));

    std::string sql;
    if (session.row("SELECT oid FROM pg_namespace WHERE nspname = " + quoted_text(schema))
            .is_null())
      sql = fmt::format("CREATE SCHEMA {0}; GRANT USAGE ON SCHEMA {0} TO PUBLIC; ",
                        quoted_name(schema));
    session.execute(fmt::format("{}CREATE EXTENSION {} SCHEMA {}", sql, name, quoted_name(schema)));
    say("has the new extension " + name);
  }

  const backup::Server& server_;
  const bool json_;
  const Psql cluster_;
  std::vector<DeclaredRole> roles_;
  std::string subject_;  // the role or database of the present attempt
  int failures_ = 0;
};

}  // namespace

bool apply_declarations(const Declarations& declarations, const backup::Server& server, bool json) {
  // A server also accepts writes while the agent creates or upgrades the cluster.
  if (!backup::leads(server)) return false;

  backup::set_login(server);
  return Applier(server, json).apply(declarations);
}

}  // namespace appliance
