#include "appliance/declarations/declarations.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <limits>
#include <string_view>
#include <utility>

#include "common/system/files.hpp"
#include "config/yaml.hpp"
#include "model/spelling.hpp"

namespace appliance {
namespace {

using namespace common;
using spilo::errc;
using spilo::Error;
namespace json = spilo::json;

constexpr std::size_t longest_name = 63;  // PostgreSQL would cut a longer name

bool has_control_character(std::string_view text) {
  return std::ranges::any_of(text, [](unsigned char letter) { return letter < ' '; });
}

// Notes the first mistake, and reads on. `path` is the place in the document, for messages.
class DeclarationReader {
 public:
  explicit DeclarationReader(const DeclarationSource& source) : source_(source) {}

  spilo::Result<Declarations> read(const json::Value& document) {
    check_keys(document, "the top level", {"roles", "databases"});
    for (const auto& [name, keys] : members(document.find("roles"), "roles"))
      out_.roles.push_back(role(name, keys));
    for (const auto& [name, keys] : members(document.find("databases"), "databases"))
      out_.databases.push_back(database(name, keys));

    if (!problem_.empty()) return Error(errc::invalid_argument, problem_);
    return std::move(out_);
  }

 private:
  void refuse(const std::string& path, std::string_view sentence) {
    if (problem_.empty()) problem_ = fmt::format("{} {}", one_line_name(path), sentence);
  }

  static std::string one_line_name(std::string path) {
    std::ranges::replace_if(path, [](unsigned char letter) { return letter < ' '; }, '?');
    return path;
  }

  static const json::Value* given(const json::Value& keys, std::string_view key) {
    const auto* value = keys.find(key);
    return value == nullptr || value->is_null() ? nullptr : value;
  }

  json::Object members(const json::Value* value, const std::string& path) {
    if (value == nullptr || value->is_null()) return {};
    if (value->is_object()) return *value->as_object();

    refuse(
        path,
        fmt::format("must have the form {{name: …}}, but is of the type {}", value->type_name()));
    return {};
  }

  void check_keys(const json::Value& keys,
                  const std::string& path,
                  const std::vector<std::string_view>& known) {
    for (const auto& [key, value] : members(&keys, path))
      if (!std::ranges::contains(known, key))
        refuse(path,
               fmt::format("has the unknown key \"{}\"; the keys are {}",
                           one_line_name(key),
                           fmt::join(known, ", ")));
  }

  json::Array list(const json::Value& keys, const std::string& path, const char* key) {
    const auto* value = given(keys, key);
    if (value == nullptr) return {};
    if (value->is_array()) return *value->as_array();

    refuse(path + "." + key, "must be a list, such as [one, two]");
    return {};
  }

  std::string text(const json::Value& value, const std::string& path) {
    if (value.is_string()) return *value.as_string();

    refuse(path, fmt::format("must be text, but {}; put it in quotes", spilo::described(value)));
    return {};
  }

  std::string text(const json::Value& keys, const std::string& path, const char* key) {
    const auto* value = given(keys, key);
    return value == nullptr ? std::string() : text(*value, path + "." + key);
  }

  std::string file(const json::Value& keys, const std::string& path, const char* key) {
    auto out = text(keys, path, key);
    if (!out.empty() && !out.starts_with('/')) refuse(path + "." + key, "must be an absolute path");
    return out;
  }

  std::string name(std::string out, const std::string& path) {
    if (out.empty() || out.size() > longest_name || has_control_character(out) ||
        json::first_bad_utf8(out) != out.npos)
      refuse(path, "needs a name of 1 to 63 bytes of UTF-8, without control characters");
    return out;
  }

  std::string optional_name(const json::Value& keys, const std::string& path, const char* key) {
    auto out = text(keys, path, key);
    return out.empty() ? out : name(std::move(out), path + "." + key);
  }

  void read_password_source(const json::Value& keys, const std::string& path, DeclaredRole& role) {
    role.password_file = file(keys, path, "password_file");
    const auto variable = text(keys, path, "password_variable");
    if (variable.empty()) return;

    out_.variables.insert(variable);
    if (const auto found = source_.environment.find(variable); found != source_.environment.end())
      role.password = found->second;
    // The message leaves out the variable's name: the user may have put the password there.
    if (role.password.empty())
      refuse(path + ".password_variable", "must be the name of a variable that is set");
    if (!role.password_file.empty())
      refuse(path, "has password_file and password_variable; keep one of them");
  }

  DeclaredRole role(const std::string& role_name, const json::Value& keys) {
    const auto path = "roles." + role_name;
    DeclaredRole out;
    out.name = name(role_name, path);
    if (source_.own_roles.contains(out.name))
      refuse(path, "is a role of the agent, whose variables set its password; remove it here");

    std::vector<std::string_view> known{
        "password_file", "password_variable", "connection_limit", "member_of"};
    for (const auto& [key, column] : role_switches) {
      known.emplace_back(key);
      const auto* value = given(keys, key);
      if (value == nullptr) continue;
      if (!value->is_bool()) refuse(path + "." + key, "must be true or false, without quotes");
      out.switches[key] = value->as_bool().value_or(false);
    }
    check_keys(keys, path, known);
    read_password_source(keys, path, out);

    if (const auto* limit = given(keys, "connection_limit")) {
      const auto number = limit->as_int().value_or(-2);
      if (number < -1 || number > std::numeric_limits<std::int32_t>::max())
        refuse(path + ".connection_limit", "must be a number of connections, or -1 for no limit");
      out.connection_limit = number;
    }

    const auto groups = path + ".member_of";
    for (const auto& group : list(keys, path, "member_of"))
      out.member_of.push_back(name(text(group, groups), groups));
    return out;
  }

  DeclaredExtension extension(const json::Value& value, const std::string& path) {
    if (!value.is_object()) return {name(text(value, path), path), ""};

    check_keys(value, path, {"name", "schema"});
    return {name(text(value, path, "name"), path), optional_name(value, path, "schema")};
  }

  DeclaredDatabase database(const std::string& database_name, const json::Value& keys) {
    const auto path = "databases." + database_name;
    DeclaredDatabase out;
    out.name = name(database_name, path);
    if (out.name == new_database_name || out.name == "spilo_router")
      refuse(path, "is a name that this image uses itself; choose another name");
    check_keys(keys, path, {"owner", "extensions", "initial_sql", "initial_sql_file"});

    out.owner = optional_name(keys, path, "owner");
    for (const auto& value : list(keys, path, "extensions"))
      out.extensions.push_back(extension(value, path + ".extensions"));

    out.initial_sql = text(keys, path, "initial_sql");
    out.initial_sql_file = file(keys, path, "initial_sql_file");
    const bool has_sql = !out.initial_sql.empty() || !out.initial_sql_file.empty();
    if (!out.initial_sql.empty() && !out.initial_sql_file.empty())
      refuse(path, "has initial_sql and initial_sql_file; keep one of them");
    if (has_sql && (out.name == "postgres" || out.name == "template1"))
      refuse(path, "always exists, so its initial SQL would never run; declare another database");
    return out;
  }

  const DeclarationSource& source_;
  Declarations out_;
  std::string problem_;
};

}  // namespace

std::vector<std::string> Declarations::files() const {
  std::vector<std::string> out;
  for (const auto& role : roles) out.push_back(role.password_file);
  for (const auto& database : databases) out.push_back(database.initial_sql_file);
  std::erase(out, "");
  return out;
}

spilo::Result<Declarations> read_declarations(const DeclarationSource& source) {
  const auto text = source.file.empty() ? source.text : read_file(source.file);
  if (!text) return text.error();

  const auto parsed = spilo::config::parse_yaml(*text);
  if (!parsed) return parsed.error().in("is not YAML");
  if (!parsed->duplicates.empty()) {
    const auto& twice = parsed->duplicates.front();
    return Error(errc::invalid_argument,
                 fmt::format("{} is in the lines {} and {}; keep one of them",
                             twice.path,
                             twice.first_line,
                             twice.line));
  }
  return DeclarationReader(source).read(parsed->value);
}

spilo::Result<std::string> read_password(const DeclaredRole& role) {
  if (role.password_file.empty() && role.password.empty()) return std::string();
  auto text = role.password_file.empty() ? role.password : read_file(role.password_file);
  if (!text) return text.error();

  constexpr std::string_view byte_order_mark = "\uFEFF";
  if (text->starts_with(byte_order_mark)) text->erase(0, byte_order_mark.size());
  text->erase(text->find_last_not_of("\r\n") + 1);
  if (text->empty() || has_control_character(*text))
    return Error(errc::invalid_argument,
                 fmt::format("{} must hold one line of UTF-8 text, without control characters",
                             role.password_file.empty() ? "its variable" : role.password_file));
  return text;
}

}  // namespace appliance
