#include "appliance/settings/draft.hpp"

#include <fmt/format.h>

#include <utility>

#include "config/sources.hpp"

namespace appliance {

using namespace common;
using namespace spilo;

Draft::Draft(const config::Environment& given_environment, const Facts& given_facts)
    : environment(given_environment), lookup(given_environment), facts(given_facts) {
  out.document = json::Value::object();
}

const std::string* Draft::given(std::string_view name) const {
  return lookup.find(name);
}

std::string Draft::value(std::string_view name) const {
  const auto* set = given(name);
  return set != nullptr ? *set : std::string(find_variable(name)->otherwise);
}

std::string Draft::source(std::string_view name) const {
  return given(name) != nullptr ? std::string(name) : by_default;
}

bool Draft::flag(std::string_view name) const {
  return flag_of(value(name)).value_or(false);
}

std::int64_t Draft::port(std::string_view name) {
  const auto text = value(name);
  const auto number = number_of(text);
  if (number && *number >= 1 && *number <= 65535) return *number;
  error(name, fmt::format("must be a port from 1 to 65535, but is \"{}\"", text));
  return 1;
}

std::string Draft::path(std::string_view name, const std::string& otherwise) {
  auto place = given(name) == nullptr && !otherwise.empty() ? otherwise : value(name);
  while (place.size() > 1 && place.back() == '/') place.pop_back();
  if (!place.starts_with('/') && (given(name) != nullptr || otherwise.empty()))
    error(name, fmt::format("must be an absolute path, but is \"{}\"", place));
  return place;
}

void Draft::error(std::string_view name, std::string_view sentence) {
  out.errors.push_back(fmt::format("{}: {}", name, sentence));
}

void Draft::warning(std::string_view name, std::string_view sentence) {
  out.warnings.push_back(fmt::format("{}: {}", name, sentence));
}

void Draft::forget(const std::string& key) {
  std::erase_if(out.sources, [&](const auto& entry) {
    return entry.first == key || entry.first.starts_with(key + ".");
  });
}

// Merges `from` into `target`: nested objects are merged, and other values replace the old ones. A
// null in `from` is ignored, because configuration files often have sections without content.
void Draft::merge(json::Value& target,
                  const json::Value& from,
                  const std::string& prefix,
                  const Source& source) {
  for (const auto& [key, value] : *from.as_object()) {
    const auto full = prefix + key;
    if (value.is_null()) continue;
    // `password` and `password_file` exclude each other, so setting one of them removes the other.
    // The same holds for every key with the suffix _file.
    constexpr std::string_view reference = "_file";
    const auto twin = key.ends_with(reference) ? key.substr(0, key.size() - reference.size())
                                               : key + std::string(reference);
    if (target.erase(twin)) forget(prefix + twin);
    auto* old = target.find(key);
    if (value.is_object() && !value.as_object()->empty()) {
      if (old == nullptr || !old->is_object()) {
        forget(full);
        target.set(key, json::Value::object());
        old = target.find(key);
      }
      merge(*old, value, full + ".", source);
      continue;
    }
    if (value.is_object() && old != nullptr && old->is_object()) continue;
    forget(full);
    target.set(key, value);
    out.sources[full] = source(full);
  }
}

void Draft::merge(const json::Value& from, const Source& source) {
  merge(out.document, from, "", source);
}

void Draft::set(std::string_view key, json::Value value, const std::string& source) {
  json::Value nested;
  config::set_path(nested, key, std::move(value));
  merge(nested, [&](const std::string&) { return source; });
}

const json::Value* Draft::find(std::string_view key) const {
  return out.document.find_path(key);
}

std::string Draft::text(std::string_view key) const {
  const auto* found = find(key);
  return found == nullptr ? std::string() : found->scalar_text();
}

std::string Draft::source_of(const std::string& key, const std::string& otherwise) const {
  const auto found = out.sources.find(key);
  return found == out.sources.end() || found->second == by_default ? otherwise : found->second;
}

const json::Value* Draft::parameter(const std::string& name) const {
  for (const char* section : {"postgresql.parameters", "bootstrap.dcs.postgresql.parameters"})
    if (const auto* all = find(section))
      if (const auto* found = all->find(name)) return found;
  return nullptr;
}

void Draft::derive(const std::string& section,
                   const std::string& name,
                   json::Value setting,
                   const std::string& from) {
  if (parameter(name) == nullptr)
    set(fmt::format("{}.parameters.{}", section, name), std::move(setting), from);
}

bool switched_on(const json::Value* value) {
  return value != nullptr && flag_of(value->scalar_text()).value_or(false);
}

std::string quoted_name(std::string_view name) {
  std::string out = "\"";
  for (const char letter : name) out.append(letter == '"' ? 2 : 1, letter);
  return out + '"';
}

std::string quoted_text(std::string_view text) {
  std::string out = "'";
  for (const char letter : text) out.append(letter == '\'' ? 2 : 1, letter);
  return out + '\'';
}

std::string connection_setting(std::string_view name, std::string_view value) {
  std::string out = fmt::format("{}='", name);
  for (const char letter : value) {
    if (letter == '\'' || letter == '\\') out += '\\';
    out += letter;
  }
  return out + "' ";
}

}  // namespace appliance
