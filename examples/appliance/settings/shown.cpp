#include <fmt/format.h>

#include <sstream>
#include <string>
#include <string_view>

#include "appliance/settings/draft.hpp"
#include "model/spelling.hpp"

namespace appliance {

using namespace spilo;

namespace {

// Returns true if a value can be a secret. The user's own configuration can have secrets under keys
// that are not known here, so this also checks the value itself.
bool is_secret(const std::string& key, const std::string& text) {
  const auto dot = key.rfind('.');
  const auto last = lower_case(dot == key.npos ? key : key.substr(dot + 1));
  if (last == "password_encryption" || last.ends_with("_file")) return false;
  for (const char* word : {"password", "passphrase", "secret", "token"})
    if (last.contains(word) && last != "server_tokens") return true;
  for (const char* section : {"auth_data", "set_acls", "extra_headers"})
    if (key.contains(section)) return true;
  const auto scheme = text.find("://");
  return lower_case(text).contains("password") ||
         (scheme != text.npos && text.find('@', scheme) != text.npos);
}

void show(const json::Value& value,
          const std::string& key,
          const std::map<std::string, std::string>& sources,
          std::string& out) {
  if (const auto* members = value.as_object(); members != nullptr && !members->empty()) {
    for (const auto& [name, member] : *members)
      show(member, key.empty() ? name : key + "." + name, sources, out);
    return;
  }
  const auto text = value.is_string() ? *value.as_string() : json::dump(value, json::Style::spaced);
  const auto source = sources.find(key);
  out += fmt::format("{}: {}  # {}\n",
                     key,
                     is_secret(key, text) ? "(secret)" : text,
                     source == sources.end() ? by_default : source->second);
}

// Adds the options of pgBackRest that describe `repository`.
void show_repository(const backup::Repository& repository,
                     std::string_view group,
                     const std::string& variable,
                     std::string& out) {
  std::istringstream lines(repository.conf);
  for (std::string line; std::getline(lines, line);) {
    const auto equals = line.find('=');
    if (!line.starts_with("repo1-") || equals == line.npos) continue;
    const auto option = line.substr(0, equals);
    const bool secret = option.ends_with("-key") || option.ends_with("-secret") ||
                        option.ends_with("-token") || option.ends_with("-pass");
    out += fmt::format("{}.{}: {}  # {}\n",
                       group,
                       option,
                       secret ? "(secret)" : line.substr(equals + 1),
                       variable);
  }
}

}  // namespace

std::string shown(const Configuration& configuration) {
  std::string out;
  show(configuration.document, "", configuration.sources, out);
  const auto& plan = configuration.backups;
  show_repository(plan.own, "backups", plan.names[backup::BackupField::repository], out);
  show_repository(plan.source, "clone", plan.names[backup::BackupField::source_repository], out);
  return out;
}

}  // namespace appliance
