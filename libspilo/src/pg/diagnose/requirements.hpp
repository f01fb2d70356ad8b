// Asks a server which libraries and locales its settings and its databases need.
#pragma once

#include <string>
#include <vector>

#include "base/library_search.hpp"
#include "pg/base/connection.hpp"

namespace spilo::pg {

// Returns a login that loads no library of the clients, and accepts names in any encoding.
ConnectParams login_for_requirements(ConnectParams usual);

// Whether the server has refused a login or a comparison because it lacks the locale.
bool is_missing_locale(std::string_view sqlstate, std::string_view message);

struct ServerRequirements {
  struct Library {
    std::string name;
    std::string user;  // such as "archive_library"
  };
  struct Database {
    std::string oid;
    std::string name;
    std::string locale;
    bool is_current = false;
  };

  LibrarySearch search;
  std::vector<Library> libraries;
  std::vector<Database> databases;  // those that allow connections
};

struct DatabaseRequirements {
  std::string library_path;  // dynamic_library_path in this database
  std::vector<std::string> libraries;
  std::vector<std::string> unknown_to_module;  // libraries that keep a session from moving
  std::vector<std::string> missing_locales;
};

Async<ServerRequirements> ask_server_requirements(Connection* connection, TimePoint deadline);
// For the database of the connection.
Async<DatabaseRequirements> ask_database_requirements(Connection* connection, TimePoint deadline);

}  // namespace spilo::pg
