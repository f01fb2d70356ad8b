// Writes lines to the log of the container, which is standard output.
#pragma once

#include <string>
#include <string_view>

namespace common {

// Returns the text as one line. With `json` the line is a JSON object like those in the agent's
// log.
std::string log_line(bool json, std::string_view source, std::string_view text);
void write_log(bool json, std::string_view text);

}  // namespace common
