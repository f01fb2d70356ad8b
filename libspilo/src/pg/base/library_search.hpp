// Finds a library as PostgreSQL would. The library is not loaded: its code could crash the server.
#pragma once

#include <string>

namespace spilo::pg {

struct LibrarySearch {
  std::string libdir;            // the value of $libdir
  std::string path = "$libdir";  // dynamic_library_path
  std::string data_dir = ".";    // the start of a relative path
  bool ignores_libdir = false;   // PostgreSQL 18 reads "$libdir/NAME" as "NAME"
};

// Reads directories, so it may wait for the disk.
bool has_library(const std::string& name, const LibrarySearch& search);

// The libraries that the sessions of clients load at their start. The agent's sessions may omit them.
inline constexpr const char* libraries_of_logins = R"(
  SELECT DISTINCT CASE WHEN name LIKE 'local%' AND file NOT LIKE '%/%'
                       THEN '$libdir/plugins/' || file ELSE file END
    FROM (SELECT name, setting FROM pg_file_settings WHERE applied UNION
          SELECT o.* FROM pg_db_role_setting, pg_options_to_table(setconfig) o) s,
         unnest(string_to_array(setting, ',')) item, btrim(item, ' "') file
   WHERE name IN ('session_preload_libraries', 'local_preload_libraries') AND file <> '')";

}  // namespace spilo::pg
