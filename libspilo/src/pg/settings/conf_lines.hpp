// Reads a configuration file of PostgreSQL together with the files that it includes.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

namespace spilo::pg {

struct ConfLines {
  struct Line {
    std::string text;
    std::string name;  // the first word, in lower case
    std::string value;
    bool included = false;
  };
  std::vector<Line> lines;  // each include line is replaced by the lines that it includes
  bool complete = true;     // false: a file can't be read, or the files are nested too deeply
};

// Does not read the included file `skipped`.
ConfLines read_conf_lines(const std::filesystem::path& file,
                          const std::filesystem::path& skipped = {});

}  // namespace spilo::pg
