#include "model/postgresql_section.hpp"

#include <algorithm>
#include <array>

#include "core/comma_list.hpp"
#include "model/json_parts.hpp"
#include "model/written_values.hpp"

namespace spilo {
namespace {

void add_object(const json::Value& object, CommandOptions& out) {
  for (const auto& [name, setting] : *object.as_object()) {
    const bool given = setting.as_bool() == true || setting.is_null();
    if (setting.as_bool() != false) out.emplace_back(name, given ? "" : setting.scalar_text());
  }
}

// Reads a list of names. It can also be written as one text with commas.
std::vector<std::string> listed_names(const json::Value* value) {
  std::vector<std::string> out;
  for (const auto& item : json::items_of(value))
    if (const auto* text = item.as_string()) out.push_back(*text);
  if (value == nullptr || !value->is_string()) return out;
  out = split_list(*value->as_string());
  for (auto& name : out) std::erase(name, ' ');
  return out;
}

bool is_on(const json::Value& section, std::string_view key) {
  const auto* value = section.find(key);
  return value != nullptr && parse_switch(*value) == true;
}

// Returns the settings of a replica or bootstrap method as an object. In the configuration they can
// also be a list of objects, or only the method's command.
json::Value method_section(const json::Value* written) {
  if (written == nullptr) return {};
  auto section = parse_object(*written);
  if (section.is_object()) return section;
  auto out = json::Value::object();
  if (auto command = parse_command(*written); !command.empty()) out.set("command", command);
  return out;
}

}  // namespace

CommandOptions parse_command_options(const json::Value& value) {
  CommandOptions out;
  if (value.is_object()) add_object(value, out);
  for (const auto& item : json::items_of(&value)) {
    if (item.is_object()) add_object(item, out);
    const auto* name = item.as_string();
    if (name == nullptr || name->empty()) continue;
    const auto equals = name->find('=');
    out.emplace_back(name->substr(0, equals),
                     equals == std::string::npos ? "" : name->substr(equals + 1));
  }
  for (auto& [name, setting] : out) name.erase(0, name.find_first_not_of('-'));
  return out;
}

DirectoryMethod parse_directory_method(const json::Value& section, const std::string& name) {
  static constexpr std::array<std::string_view, 7> ours = {"command",
                                                           "no_params",
                                                           "keep_data",
                                                           "no_leader",
                                                           "no_master",
                                                           "keep_existing_recovery_conf",
                                                           "recovery_conf"};
  DirectoryMethod out;
  out.name = name;
  const auto about = method_section(section.find(name));
  if (!about.is_object()) return out;
  if (const auto* command = about.find("command")) out.command = parse_command(*command);
  out.no_params = is_on(about, "no_params");
  out.keep_data = is_on(about, "keep_data");
  out.no_leader = is_on(about, "no_leader") || is_on(about, "no_master");  // its name in Patroni 3
  out.keep_existing_recovery_conf = is_on(about, "keep_existing_recovery_conf");
  if (const auto* recovery = about.find("recovery_conf")) {
    out.recovery_conf = parse_object(*recovery);
    if (out.recovery_conf.is_null() && is_set(*recovery)) out.recovery_conf = *recovery;
  }
  for (const auto& [key, value] : *about.as_object())
    if (!std::ranges::contains(ours, key) && !value.is_null())
      out.arguments.emplace_back(key, value.scalar_text());
  return out;
}

std::vector<DirectoryMethod> parse_replica_methods(const json::Value& section) {
  auto names = listed_names(section.find("create_replica_methods"));
  if (names.empty()) names = listed_names(section.find("create_replica_method"));
  std::vector<DirectoryMethod> out;
  for (const auto& name : names) {
    // The section `basebackup` has options of pg_basebackup instead of a command. Other code reads
    // them.
    out.push_back(name == "basebackup" ? DirectoryMethod{.name = name}
                                       : parse_directory_method(section, name));
    // As in Patroni, the name of a method is also its command if the configuration has no command
    // for it.
    if (out.back().command.empty() && name != "basebackup") out.back().command = name;
  }
  return out;
}

std::map<std::string, std::string> parse_callbacks(const json::Value& value) {
  std::map<std::string, std::string> out;
  const auto callbacks = parse_object(value);
  for (const auto& [name, written] : json::members_of(&callbacks))
    if (auto command = parse_command(written); !command.empty()) out[name] = std::move(command);
  return out;
}

}  // namespace spilo
