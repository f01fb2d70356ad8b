// Reads small files, and writes files that hold secrets.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "os/replace_file.hpp"
#include "spilo/core/error.hpp"

namespace common {

// The detail of an error names the file and the reason.
spilo::Result<std::string> read_file(const std::string& path);
// Returns the content of the file, or an empty text if the file can't be read.
std::string read_text(const std::string& path);
// Returns nothing if the file does not exist, and throws at another error.
std::optional<std::string> read_if_present(const std::string& path);
std::string read_or_throw(const std::string& path);

// For a file that is of no use after a power loss.
inline constexpr spilo::ReplaceOptions unsynced{.waits_for_disk = false};
// Replaces the file in one step. By default, only the owner can read the new file.
void write_or_throw(const std::string& path,
                    std::string_view text,
                    const spilo::ReplaceOptions& options = {});
// The same with `unsynced`, but a failure prints a message and returns false.
bool write_private(const std::string& path, std::string_view text);

std::string first_line(const std::string& path);
// Returns the number with which the text begins.
std::optional<double> leading_number(std::string_view text);

}  // namespace common
