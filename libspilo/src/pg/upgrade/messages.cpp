#include "upgrade/messages.hpp"

#include <algorithm>
#include <filesystem>
#include <set>
#include <sstream>

#include "base/files.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {
namespace {

// Returns the lines of `text` that contain one of the words. Without words, returns all lines.
std::vector<std::string> lines_with(const std::string& text, std::vector<const char*> words = {}) {
  std::vector<std::string> out;
  std::istringstream stream(text);
  for (std::string line; std::getline(stream, line);) {
    line.erase(0, line.find_first_not_of(" \t"));
    const auto has = [&](const char* word) { return line.contains(word); };
    if (!line.empty() && (words.empty() || std::ranges::any_of(words, has))) out.push_back(line);
  }
  return out;
}

}  // namespace

std::string findings_below(const std::string& directory) {
  std::string out;
  std::set<std::string> logged;
  std::error_code error;
  for (std::filesystem::recursive_directory_iterator at(directory, error), end; at != end && !error;
       at.increment(error)) {
    const auto kind = at->path().extension();
    const auto text = kind == ".txt" || kind == ".log" ? read_file(at->path()) : Error();
    if (text.has_error()) continue;
    for (const auto& line :
         kind == ".txt" ? lines_with(*text) : lines_with(*text, {"error:", "FATAL:"}))
      // pg_upgrade learns that the old server runs from a start that fails.
      if (kind == ".txt" || (!line.contains("postmaster.pid") && logged.insert(line).second))
        out += "\n" + line;
  }
  return out;
}

std::string complaint_in(const std::string& output, const std::string& root) {
  std::string out;
  for (const auto& line : lines_with(output)) {
    if (line.ends_with(" ok") || line.starts_with("---")) {
      out.clear();
    } else if (!line.contains(root) || line.contains("error")) {
      if (line != "Failure, exiting") out += (out.empty() ? "" : " ") + line;
    }
  }
  if (constexpr std::string_view file = " in the file:"; out.ends_with(file))
    out.replace(out.size() - file.size(), file.size(), ":");
  const auto both_spaces = [](char one, char other) { return one == ' ' && other == ' '; };
  out.erase(std::unique(out.begin(), out.end(), both_spaces), out.end());
  return out;
}

// A check ends its line with its result. The text of a warning follows, and then the path of a list.
std::vector<std::string> warnings_of_pg_upgrade(const std::string& output,
                                                const std::string& root) {
  std::vector<std::string> out;
  bool in_warning = false;
  for (const auto& line : lines_with(output)) {
    if (line.ends_with(" warning")) {
      out.emplace_back(
          "after the upgrade, REINDEX each index and check each other object in this warning of "
          "pg_upgrade:");
      in_warning = true;
    } else if (line.starts_with("Checking ") || line.ends_with(" ok") || line.starts_with('*')) {
      in_warning = false;
    } else if (in_warning && line.ends_with(".txt")) {
      const auto list = read_file(std::filesystem::path(root) / line);
      for (const auto& object : lines_with(list.has_value() ? *list : list.error().text()))
        out.back() += "\n" + object;
    } else if (in_warning && !line.ends_with(" in the file:")) {
      out.back() += "\n" + line;
    }
  }
  return out;
}

std::string refusal_in(const std::string& log, const std::string& root) {
  std::string out;
  for (const auto& line : lines_with(log, {"LOG:  ", "FATAL:  ", "PANIC:  "})) {
    auto text = line.substr(line.find(":  ") + 3);
    text = text.substr(0, text.find(" in file \"" + root));
    const bool routine = text.starts_with("starting ") || text.starts_with("listening ") ||
                         text.starts_with("database system ") || text.ends_with("contains errors");
    if (!routine) out += (out.empty() ? "" : "; ") + text;
  }
  return out.empty() ? ProgramEnd(0, log).last_words() : out;
}

}  // namespace spilo::pg
