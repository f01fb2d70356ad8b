// The scripts through which the agent of a second cluster starts its server. They keep that server
// from acting on anything outside itself.
#pragma once

#include <string>

#include "common/system/process.hpp"

namespace backup {

// For bin_name.postgres. No package has this file, so the agent can't start a server without the script.
inline constexpr const char* launcher_name = "isolated-postgres";

// Makes DIRECTORY/MAJOR/bin with links to the binaries beside `postgres`, and with the script. Returns
// that path. `may_connect`: SQL can open connections, as for a foreign table.
std::string write_launcher(const std::string& directory,
                           int major,
                           const std::string& postgres,
                           bool may_connect);

// `spilo-backup without-connections COMMAND…`. connect() fails in the command and in all its children.
[[noreturn]] void become_without_connections(const common::Words& command);

}  // namespace backup
