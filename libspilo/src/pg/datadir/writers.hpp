// Ends programs that write to a data directory and have outlived the agent that started them.
#pragma once

#include <string>

namespace spilo::pg {

// An environment variable that the agent sets for configured programs. It contains the directory
// that the program writes to.
constexpr const char* writes_to = "SPILO_WRITES_TO";
// The value of that variable for post_bootstrap. It differs from the directory, because a daemon that this
// program has started must survive a later rewind or copy.
inline std::string post_bootstrap_mark(const std::string& data_dir) {
  return data_dir + "#post_bootstrap";
}
// Ends the programs that an earlier agent started and that still write to `directory`.
void end_writers_of(const std::string& directory);

}  // namespace spilo::pg
