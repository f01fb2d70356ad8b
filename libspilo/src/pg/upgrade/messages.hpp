// Reads what PostgreSQL's programs say during an upgrade. `root` is the workspace. Its files vanish,
// so the results do not name them.
#pragma once

#include <string>
#include <vector>

namespace spilo::pg {

// pg_upgrade lists the objects that it refuses in files *.txt, and the errors of its programs in *.log.
std::string findings_below(const std::string& directory);
// Returns pg_upgrade's output without its successful steps.
std::string complaint_in(const std::string& output, const std::string& root);
// Returns each warning in pg_upgrade's output, with the objects that it has listed in a file.
std::vector<std::string> warnings_of_pg_upgrade(const std::string& output, const std::string& root);
// Returns why a server has not started, without times. So the same mistake has the same text on each
// node.
std::string refusal_in(const std::string& log, const std::string& root);

}  // namespace spilo::pg
