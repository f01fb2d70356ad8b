// Reads small files, and writes files that hold secrets.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "spilo/core/error.hpp"

namespace appliance {

// The detail of an error names the file and the reason.
spilo::Result<std::string> read_file(const std::string& path);
// Returns the content of the file, or an empty text if the file can't be read.
std::string read_text(const std::string& path);
// Replaces the file in one step. Only the owner can read the new file. Prints a message if this
// fails.
bool write_private(const std::string& path, std::string_view text);

std::string first_line(const std::string& path);
// Returns the number with which the text begins.
std::optional<double> leading_number(std::string_view text);

}  // namespace appliance
