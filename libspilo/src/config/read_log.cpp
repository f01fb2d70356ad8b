// Reads the section `log` of the configuration.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>

#include "model/spelling.hpp"
#include "readers.hpp"
#include "settings_table.hpp"

namespace spilo::config {
namespace {

// The attributes of Python's log records, which Patroni's formats name. Attributes that libspilo
// does not have, such as funcName, contain the program's name.
constexpr std::array<std::string_view, 18> attributes = {"asctime",
                                                         "msecs",
                                                         "levelname",
                                                         "levelno",
                                                         "message",
                                                         "name",
                                                         "process",
                                                         "processName",
                                                         "thread",
                                                         "threadName",
                                                         "taskName",
                                                         "created",
                                                         "relativeCreated",
                                                         "pathname",
                                                         "filename",
                                                         "module",
                                                         "lineno",
                                                         "funcName"};

// The attributes that a format such as "%(asctime)s %(message)s" names.
std::vector<std::string> names_in(std::string_view format) {
  std::vector<std::string> out;
  for (auto at = format.find("%("); at != format.npos; at = format.find("%(", at + 2)) {
    const auto end = format.find(')', at);
    if (end != format.npos) out.emplace_back(format.substr(at + 2, end - at - 2));
  }
  return out;
}

// Returns the attributes in `format`, each with its key in JSON output.
std::vector<std::pair<std::string, std::string>> fields_in(const json::Value& format) {
  std::vector<std::pair<std::string, std::string>> out;
  if (const auto* text = format.as_string())
    for (auto& name : names_in(*text)) out.emplace_back(name, name);
  const auto* items = format.as_array();
  if (items == nullptr) return out;
  for (const auto& item : *items) {
    if (const auto* name = item.as_string()) out.emplace_back(*name, *name);
    if (const auto* renamed = item.as_object())
      for (const auto& [name, as] : *renamed) out.emplace_back(name, as.scalar_text());
  }
  return out;
}

// Reads the format of log lines, which is a text. With `type: json` it can also be a list of
// attributes, in which {levelname: severity} gives an attribute another key.
void read_format(const Section& section, LogOptions& out, Reporter& report) {
  const auto* format = section.find("format");
  if (format == nullptr) return;
  if (format->is_array() && !out.json)
    return report.warning(section.path_of("format"),
                          fmt::format("has no effect: a list needs type: json; the default "
                                      "\"{}\" is used",
                                      out.format));
  auto fields = fields_in(*format);
  if (fields.empty())
    return report.warning(section.path_of("format"),
                          fmt::format("has no effect: it must name what a line has, such as "
                                      "%(message)s, but {}; the default is used",
                                      described(*format)));
  std::vector<std::string> unknown;
  for (const auto& [name, as] : fields)
    if (!std::ranges::contains(attributes, name)) unknown.push_back(name);
  if (!unknown.empty())
    report.warning(section.path_of("format"),
                   fmt::format("has unknown fields, which stay empty: {}; the known fields are {}",
                               fmt::join(unknown, ", "),
                               fmt::join(attributes, ", ")));
  if (const auto* text = format->as_string()) out.format = *text;
  out.fields = std::move(fields);
}

}  // namespace

// A mistake in the settings of the log must not prevent the start of the database. So it only causes
// a warning, and the default is used.
LogOptions read_log(const json::Value& document, Reporter& report) {
  LogOptions out;
  const Section section(document, "log");
  const auto type = lower_case(section.text("type", "plain"));
  if (type != "plain" && type != "json")
    report.warning("log.type",
                   fmt::format("must be plain or json, but is \"{}\"; plain is used", type));
  out.json = type == "json";
  struct Level {
    std::string_view name;
    LogLevel level;
  };
  constexpr std::array<Level, 8> levels = {{{"DEBUG", LogLevel::debug},
                                            {"INFO", LogLevel::info},
                                            {"WARNING", LogLevel::warning},
                                            {"WARN", LogLevel::warning},
                                            {"ERROR", LogLevel::error},
                                            {"CRITICAL", LogLevel::critical},
                                            {"FATAL", LogLevel::critical},
                                            {"NOTSET", LogLevel::debug}}};
  auto level = section.text("level", "INFO");
  std::ranges::transform(level, level.begin(), [](char letter) {
    return letter >= 'a' && letter <= 'z' ? static_cast<char>(letter - 'a' + 'A') : letter;
  });
  if (const auto found = std::ranges::find(levels, level, &Level::name); found != levels.end())
    out.level = found->level;
  else
    report.warning("log.level",
                   fmt::format("must be DEBUG, INFO, WARNING, ERROR or CRITICAL, but is \"{}\"; "
                               "INFO is used",
                               level));
  read_format(section, out, report);
  out.dateformat = section.text("dateformat");
  out.dir = absolute_path(section.text("dir"));
  // As in Patroni, 0 means that the file is never full.
  out.file_bytes = section.integer("file_size", 1) == 0
                       ? key_at("log.file_size").most
                       : read_bounded(section, "file_size", out.file_bytes, report);
  out.files = static_cast<int>(read_bounded(section, "file_num", out.files, report));
  const auto mode = section.integer("mode", out.mode);
  if (mode >= 0 && mode <= 0777)
    out.mode = static_cast<int>(mode);
  else
    report.warning(
        "log.mode",
        fmt::format("must be an octal number such as 0640, but is {}; it is not used", mode));
  out.static_fields = section.pairs("static_fields");
  out.deduplicate_heartbeat_logs = section.flag("deduplicate_heartbeat_logs", false);
  return out;
}

}  // namespace spilo::config
