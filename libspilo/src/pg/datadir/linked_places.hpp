// The directories outside of a data directory that have its WAL and its tablespaces.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/error.hpp"

namespace spilo::pg {

constexpr std::string_view wal_link = "pg_wal";

struct LinkedPlace {
  std::string link;    // "pg_wal" or "pg_tblspc/OID"
  std::string target;  // the text of the link
  std::string path;    // the real path of the target
};

Result<std::vector<LinkedPlace>> linked_places(const std::string& directory);
// True if the real path of `place` is in `directory`.
bool lies_in(const LinkedPlace& place, const std::string& directory);
// True if one of the links is to the directory `path`, however its name is spelled.
bool leads_to(const std::vector<LinkedPlace>& places, const std::string& path);
// Returns the names in place.path that belong to the server of `directory`. The place can also have
// other entries, such as lost+found or a tablespace of another major version.
std::vector<std::string> server_files_in(const LinkedPlace& place, const std::string& directory);
// True if a running PostgreSQL server on this machine has a link to the directory `path`.
bool running_server_uses(const std::string& path);
// Returns the name of the directory that the server of `directory` has in each tablespace. Empty: the
// version of the data can't be read.
std::string tablespace_folder(const std::string& directory);

// Returns the text of a symbolic link. Empty: `path` is no link, and errno has the reason.
std::string link_text(const std::string& path);
// Creates or replaces a symbolic link atomically, and waits for the disk.
Result<void> write_link(const std::string& path, const std::string& target);

}  // namespace spilo::pg
