// The roles, databases and extensions that the user has declared, and their reader.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "spilo/core/error.hpp"

namespace appliance {

// A yes-or-no attribute of a role.
struct RoleSwitch {
  const char* key;     // in a declaration; also the word of SQL
  const char* column;  // of pg_authid
};
inline constexpr RoleSwitch role_switches[] = {{"login", "rolcanlogin"},
                                               {"superuser", "rolsuper"},
                                               {"createdb", "rolcreatedb"},
                                               {"createrole", "rolcreaterole"},
                                               {"replication", "rolreplication"},
                                               {"bypassrls", "rolbypassrls"},
                                               {"inherit", "rolinherit"}};

// A new database has this name until it is marked as unfinished.
inline constexpr const char* new_database_name = "spilo_new_database";

struct DeclaredRole {
  std::string name;
  std::string password;  // from a variable
  std::string password_file;
  std::map<std::string, bool> switches;  // only those that the declaration has
  std::optional<std::int64_t> connection_limit;
  std::vector<std::string> member_of;
};

struct DeclaredExtension {
  std::string name;
  std::string schema;  // empty: the extension's own, or `public`
};

struct DeclaredDatabase {
  std::string name;
  std::string owner;  // empty: not declared
  std::vector<DeclaredExtension> extensions;
  std::string initial_sql;
  std::string initial_sql_file;
};

struct Declarations {
  std::vector<DeclaredRole> roles;
  std::vector<DeclaredDatabase> databases;
  std::set<std::string> variables;  // those that hold passwords

  // Returns the files with passwords and SQL.
  std::vector<std::string> files() const;
};

// Where the declarations are, and what is needed to read them.
struct DeclarationSource {
  std::string variable;  // for messages; empty: there are no declarations
  std::string file;      // empty: `text` has the declarations
  std::string text;
  std::map<std::string, std::string> environment;
  std::set<std::string> own_roles;  // of the agent, which can't be declared
};

// The detail of an error names the wrong key.
spilo::Result<Declarations> read_declarations(const DeclarationSource& source);

// Returns the password of the role, or an empty text if the declaration has none.
spilo::Result<std::string> read_password(const DeclaredRole& role);

}  // namespace appliance
