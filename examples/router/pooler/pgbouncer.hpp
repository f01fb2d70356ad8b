// PgBouncer's binary: its versions, and how it is started.
#pragma once

#include <sys/types.h>

#include <array>
#include <string>
#include <string_view>

namespace router {

using Version = std::array<int, 3>;

inline constexpr Version oldest_version{1, 18};
inline constexpr Version tracks_parameters{1, 20};    // track_extra_parameters
inline constexpr Version prepares_statements{1, 21};  // max_prepared_statements
inline constexpr Version kills_clients{1, 24};        // KILL_CLIENT
inline constexpr Version waits_for_clients{1, 24};    // SHUTDOWN WAIT_FOR_CLIENTS
inline constexpr Version lacks_suspend{1, 26};

// Reads "PgBouncer 1.24.1". Another text gives zeros.
Version parse_version(const std::string& text);
// Runs the binary with --version.
Version version_of(const std::string& binary);
// A defect of this version that clients will meet, with its cure. Empty: none is known.
std::string_view defect_of(const Version& version);

// The process gets a session of its own, so that Ctrl-C does not reach it, and none of our
// descriptors and variables. `output` becomes its standard output.
pid_t spawn_pgbouncer(std::string binary, std::string argument, int output = 1);

}  // namespace router
