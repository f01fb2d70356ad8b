// The log, files and descriptors. In this program a function throws std::runtime_error if it fails.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/system/failure.hpp"
#include "os/file_descriptor.hpp"
#include "routing.hpp"

namespace router {

using common::fail;
using common::last_system_error;
using spilo::FileDescriptor;

void log_line(std::string_view level, std::string_view text);

// Logs a lasting problem once, and again when it has changed or has come back.
class Complaint {
 public:
  void raise(const std::string& text);
  void clear() { last_.clear(); }

 private:
  std::string last_;
};

Time clock_now();
// Returns the text without the byte order mark that an editor may have added.
std::string read_user_file(const std::string& path);
// Writes in place, which also works on a full disk. Only the owner can read a new file.
void overwrite_private(const std::string& path, std::string_view text);
// Returns the trimmed parts that are not empty. Separators in double quotes do not count.
std::vector<std::string> split(std::string_view text, std::string_view separators);
// Splits a setting at line breaks and semicolons. A word that begins with # starts a comment. Neither
// a comment nor a quote reaches beyond its line.
std::vector<std::string> split_entries(std::string_view text);
// Puts the text in double quotes, and doubles those inside.
std::string in_quotes(std::string_view text);
// "10.0.0.1:5432, 10.0.0.2:5432"
std::string describe(const Endpoints& endpoints);
// The numeric addresses of a host; none if it is unknown. Blocks.
Endpoints resolve(const Endpoint& endpoint);

}  // namespace router
