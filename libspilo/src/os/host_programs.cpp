#include "host_programs.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <fstream>

namespace spilo {

std::string own_search_path() {
  const char* variable = std::getenv("PATH");
  return variable != nullptr ? variable : "";
}

std::string find_executable(const std::string& name, std::string_view search_path) {
  const auto runs = [](const std::string& file) {
    struct stat info{};
    return ::stat(file.c_str(), &info) == 0 && S_ISREG(info.st_mode) &&
           ::access(file.c_str(), X_OK) == 0;
  };
  if (name.contains('/')) return runs(name) ? name : "";
  if (search_path.empty()) search_path = "/usr/local/bin:/usr/bin:/bin";
  for (std::size_t begin = 0; begin <= search_path.size();) {
    const auto directory = search_path.substr(begin, search_path.find(':', begin) - begin);
    auto file = fmt::format("{}/{}", directory.empty() ? "." : directory, name);
    if (runs(file)) return file;
    begin += directory.size() + 1;
  }
  return {};
}

std::string system_tools_problem(std::string_view search_path) {
  std::string out;
  const auto need = [&](std::initializer_list<const char*> tools, std::string_view work) {
    std::string missing;
    for (const char* tool : tools)
      if (find_executable(tool, search_path).empty())
        missing += fmt::format("{}{}", missing.empty() ? "" : ", ", tool);
    if (!missing.empty())
      out += fmt::format("{}: not found in PATH, so the agent can't {}. ", missing, work);
  };
  need({"/bin/sh", "cp", "mkdir", "mv", "rm", "sync"}, "copy or replace data");
  // PostgreSQL's shell runs these: see pg/wal/restore_calls.cpp.
  need({"cmp", "grep", "head", "tail", "tr"},
       "check the WAL that a restore_command returns, and a failover can lose commits");
  if (!out.empty()) out += "Install the packages coreutils, diffutils and grep, or correct PATH";
  return out;
}

std::string script_problem(const std::string& file, bool by_shell) {
  std::string begin(256, '\0');  // Linux reads no more of the first line
  std::ifstream in(file, std::ios::binary);
  in.read(begin.data(), static_cast<std::streamsize>(begin.size()));
  begin.resize(static_cast<std::size_t>(in.gcount()));
  for (const char* mark : {"\xEF\xBB\xBF", "\xFF\xFE", "\xFE\xFF"})
    if (begin.starts_with(mark))
      return file + " begins with a byte order mark. Save it as UTF-8 without that mark";
  if (begin.empty() || begin.contains('\0')) return {};  // not a script
  const auto line = begin.substr(0, begin.find('\n'));
  if (line.contains('\r'))
    return file + " has Windows line ends (CRLF). Convert them, for example with dos2unix";
  if (!line.starts_with("#!"))
    return by_shell ? "" : file + " names no interpreter. Begin it with a line like #!/bin/sh";
  const auto words = command_words(std::string_view(line).substr(2));
  if (!words || words->empty()) return {};
  auto interpreter = words->front();
  if (::access(interpreter.c_str(), X_OK) == 0) {
    const bool searches =
        interpreter.ends_with("/env") && words->size() == 2 && !(*words)[1].starts_with('-');
    if (!searches || !find_executable((*words)[1], own_search_path()).empty()) return {};
    interpreter = (*words)[1];
  }
  return fmt::format(
      "the interpreter {} of {} is not installed. Install it, or correct the script's first line",
      interpreter,
      file);
}

std::optional<std::vector<std::string>> command_words(std::string_view text) {
  std::vector<std::string> words;
  std::string word;
  bool in_word = false;
  char quote = 0;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const char c = text[i];
    if (quote == '\'') {
      if (c == '\'') {
        quote = 0;
      } else {
        word += c;
      }
    } else if (c == '\\') {
      if (i + 1 >= text.size()) return std::nullopt;
      const char next = text[++i];
      // Inside double quotes a backslash escapes only a double quote or a backslash.
      if (quote == '"' && next != '"' && next != '\\') word += '\\';
      word += next;
      in_word = true;
    } else if (quote == '"') {
      if (c == '"') {
        quote = 0;
      } else {
        word += c;
      }
    } else if (c == '\'' || c == '"') {
      quote = c;
      in_word = true;
    } else if (c == ' ' || c == '\t' || c == '\n') {
      if (in_word) words.push_back(std::move(word));
      word.clear();
      in_word = false;
    } else {
      word += c;
      in_word = true;
    }
  }
  if (quote != 0) return std::nullopt;
  if (in_word) words.push_back(std::move(word));
  return words;
}

}  // namespace spilo
