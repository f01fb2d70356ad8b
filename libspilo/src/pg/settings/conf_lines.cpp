#include "settings/conf_lines.hpp"

#include <unistd.h>

#include <cerrno>
#include <iomanip>
#include <set>
#include <sstream>

#include "base/files.hpp"
#include "model/spelling.hpp"

namespace spilo::pg {
namespace {

ConfLines::Line parse_conf_line(std::string text) {
  ConfLines::Line line;
  line.text = text;
  // The equals sign is optional, and a value in quotes needs no space before it.
  if (const auto sign = text.find_first_of("='"); sign != text.npos)
    text.replace(sign, text[sign] == '=' ? 1 : 0, " ");
  // PostgreSQL escapes a quote by doubling it, but std::quoted() expects a backslash.
  if (const auto begin = text.find('\''); begin != text.npos)
    for (auto at = begin + 1; (at = text.find("''", at)) != text.npos; at += 2) text[at] = '\\';
  std::istringstream(text) >> line.name >> std::quoted(line.value, '\'');
  line.name = lower_case(line.name);
  return line;
}

// False: the files are nested too deeply.
bool append_conf_lines(const std::filesystem::path& file,
                       const std::filesystem::path& skipped,
                       int depth,
                       ConfLines& out) {
  constexpr int deepest = 10;  // PostgreSQL's limit
  if (depth > deepest) return false;
  const auto content = read_file(file.string());
  if (content.has_error()) {
    out.complete = false;
    return true;
  }
  std::istringstream lines(*content);
  for (std::string text; std::getline(lines, text);) {
    auto line = parse_conf_line(text);
    line.included = depth > 0;
    const auto path = file.parent_path() / line.value;
    std::set<std::filesystem::path> included;  // sorted, as PostgreSQL reads them
    if (line.name == "include_dir") {
      const auto names = names_in(path.string());
      if (errno != 0) out.complete = false;
      std::error_code unknown;
      for (const auto& name : names)
        if (name.ends_with(".conf") && !name.starts_with('.') &&
            !std::filesystem::is_directory(path / name, unknown))
          included.insert(path / name);
    } else if (line.name == "include" || line.name == "include_if_exists") {
      // PostgreSQL skips an optional file that it can't open, such as a link without a target.
      if (line.name == "include" || ::access(path.c_str(), R_OK) == 0) included.insert(path);
    } else {
      out.lines.push_back(std::move(line));
    }
    included.erase(skipped);
    for (const auto& one : included)
      if (!append_conf_lines(one, skipped, depth + 1, out)) return false;
  }
  return true;
}

}  // namespace

ConfLines read_conf_lines(const std::filesystem::path& file, const std::filesystem::path& skipped) {
  ConfLines out;
  if (!append_conf_lines(file, skipped, 0, out)) out.complete = false;
  return out;
}

}  // namespace spilo::pg
