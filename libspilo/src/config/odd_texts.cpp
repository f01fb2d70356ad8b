#include "odd_texts.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "model/spelling.hpp"

namespace spilo::config {
namespace {

constexpr std::array<std::string_view, 7> typographic_quotes = {"“", "”", "„", "‘", "’", "«", "»"};

// The keys whose value is a name, an address or a path. Other texts may contain ${…} on purpose,
// for example a command.
constexpr std::array<std::string_view, 16> plain_keys = {"scope",
                                                         "name",
                                                         "namespace",
                                                         "listen",
                                                         "connect_address",
                                                         "proxy_address",
                                                         "data_dir",
                                                         "config_dir",
                                                         "bin_dir",
                                                         "pgpass",
                                                         "username",
                                                         "hosts",
                                                         "host",
                                                         "url",
                                                         "srv",
                                                         "primary_slot_name"};

void check_text(const std::string& text,
                std::string_view key,
                const std::string& path,
                Reporter& report) {
  const auto begins = [&](std::string_view letter) { return text.starts_with(letter); };
  const auto ends = [&](std::string_view letter) { return text.ends_with(letter); };
  if (std::ranges::any_of(typographic_quotes, begins) &&
      std::ranges::any_of(typographic_quotes, ends))
    report.warning(path, "has typographic quotes, which belong to the value: write \" or '");
  for (const auto& [letter, name] : invisible_characters)
    if (begins(letter) || ends(letter)) {
      report.warning(path,
                     fmt::format("begins or ends with an invisible character ({}), which belongs "
                                 "to the value: delete it",
                                 name));
      break;
    }
  if (!std::ranges::contains(plain_keys, key)) return;
  if (ends("\r") && key != "name")  // read_identity() refuses such a name
    report.warning(
        path,
        "ends with a carriage return, which belongs to the value: check for Windows line ends");
  if (begins("~/"))
    report.warning(path, "begins with ~, which is no home directory here: write the whole path");
  if (text == "None")
    report.warning(path, "is the text None, which templates write for nothing: remove the key");
  // An address can begin with a user and a password, which may contain any character.
  const auto account = text.rfind('@');
  const auto open = std::string_view(text).substr(account == text.npos ? 0 : account + 1);
  if (const auto place = placeholder(open); !place.empty())
    report.warning(path,
                   fmt::format("still has the placeholder {}: write the real value there", place));
}

void walk(const json::Value& value,
          std::string_view key,
          const std::string& path,
          Reporter& report) {
  if (const auto* text = value.as_string()) return check_text(*text, key, path, report);
  if (const auto* members = value.as_object())
    for (const auto& [name, member] : *members)
      walk(member, name, path.empty() ? name : path + "." + name, report);
  if (const auto* items = value.as_array())
    for (const auto& item : *items) walk(item, key, path, report);
}

}  // namespace

void check_texts(const json::Value& document, Reporter& report) {
  walk(document, "", "", report);
}

}  // namespace spilo::config
