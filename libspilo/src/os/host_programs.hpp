// Checks of the programs on this machine: PostgreSQL, the system's tools, and the user's scripts.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace spilo {

// The variable PATH of this process. Empty if it is not set.
std::string own_search_path();

// Returns the executable file that a command with this first word runs. Empty: there is none.
// An empty `search_path` stands for the directories that a shell uses without PATH.
std::string find_executable(const std::string& name, std::string_view search_path);

// Names the system's tools that the agent needs and `search_path` lacks. Empty: none is missing.
std::string system_tools_problem(std::string_view search_path);

// Says why an executable file can't run: Windows line ends, a byte order mark, or a missing
// interpreter. The system reports these as "No such file or directory" or "Exec format error".
// `by_shell`: a shell starts the file, so it needs no line with "#!". Empty: no problem is known.
std::string script_problem(const std::string& file, bool by_shell);

// Splits a command line into words as a shell does. Returns nothing if a quote is not closed.
std::optional<std::vector<std::string>> command_words(std::string_view text);

}  // namespace spilo
