// The small files that a configured program may write besides the data: settings, scripts and links.
// The program works in a temporary directory, and can write that directory's name into them.
#pragma once

#include <string>
#include <vector>

#include "base/files.hpp"
#include "datadir/places.hpp"

namespace spilo::pg {

struct MethodFiles {
  std::vector<std::string> folders;
  std::vector<std::string> links;
  std::vector<NewFile> texts;
};

// Lists the text files in `directory`, the *.conf files in its subdirectories, and the links in both.
// Leaves out logs, other data directories, and the agent's markers.
MethodFiles method_files_in(const std::string& directory, const Places& places);
// Replaces the name of new_dir by the name of the data directory.
std::string with_final_name(std::string text, const Places& places);
// Does so in all of method_files_in(directory).
Result<void> write_final_name(const std::string& directory, const Places& places);

}  // namespace spilo::pg
