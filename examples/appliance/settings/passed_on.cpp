#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <string_view>

#include "appliance/settings/steps.hpp"
#include "appliance/settings/variables.hpp"
#include "config/sample.hpp"
#include "config/sources.hpp"
#include "config/store_settings.hpp"
#include "config/yaml.hpp"
#include "model/spelling.hpp"

namespace appliance {

using namespace common;
using namespace spilo;

namespace {

// Merges the values of the agent's variables in `named` into the configuration. Some of these
// variables were renamed before. For messages, `original` maps their new names to the names that
// the user has set.
void add_variables(Draft& draft,
                   const config::Environment& named,
                   const std::map<std::string, std::string>& original) {
  const auto name_of = [&](const std::string& name) {
    const auto found = original.find(name);
    return found == original.end() ? name : found->second;
  };
  const auto read = config::read_variables(named);
  // The Spilo image ignores PATRONI_*. So many files have both variables of a setting, with
  // different values.
  for (const auto& row : variables()) {
    const auto found = read.variable.find(std::string(row.place));
    if (found == read.variable.end() || draft.given(row.name) == nullptr) continue;
    // The value is missing if a variable with the ending _FILE has replaced it.
    const auto* value = read.document.find_path(row.place);
    if (value == nullptr || draft.text(row.place) != value->scalar_text())
      draft.warning(row.name,
                    fmt::format("has no effect, because {} is set, too", name_of(found->second)));
  }
  draft.merge(read.document, [&](const std::string& key) {
    const auto found = read.variable.find(key);
    return found == read.variable.end() ? std::string("environment") : name_of(found->second);
  });
  for (const auto& problem : read.problems)
    if (problem.severity == config::Problem::Severity::error) {
      draft.error(name_of(problem.path), problem.message);
      draft.incomplete = true;
    } else {
      draft.warning(name_of(problem.path), problem.message);
    }
}

// If the list has IPv6 addresses such as [fd00::1]:2379, returns it with quotes around each
// address. Without quotes, YAML would read the brackets as the start of a list.
std::string host_list(const std::string& text) {
  if (!text.contains("]:") || text.starts_with("[\"") || text.starts_with("['")) return text;
  std::string out;
  for (std::size_t at = 0; at <= text.size();) {
    const auto end = std::min(text.find(',', at), text.size());
    auto host = text.substr(at, end - at);
    std::erase_if(host,
                  [](char letter) { return letter == ' ' || letter == '"' || letter == '\''; });
    out += fmt::format("{}\"{}\"", out.empty() ? "[" : ", ", host);
    at = end + 1;
  }
  return out + "]";
}

// Returns true if the variables of this store only describe it, and do not choose it.
bool variables_yield(std::string_view section) {
  const auto* store = config::store_named(section);
  return store != nullptr && store->variables_yield;
}

void add_document(Draft& draft, const std::string& name, const std::string& text) {
  const auto parsed = config::parse_yaml(text);
  if (!parsed) return draft.error(name, "is not YAML: " + parsed.error().detail());
  if (parsed->value.is_null()) return;
  if (!parsed->value.is_object()) return draft.error(name, "must hold keys and values");
  draft.merge(parsed->value, [&](const std::string&) { return name; });
}

}  // namespace

// Reads the variables that describe the store. ETCD3_HOSTS means the same as PATRONI_ETCD3_HOSTS,
// for example.
void set_store(Draft& draft) {
  config::Environment translated;
  std::map<std::string, std::string> original;
  const auto sections = config::store_sections(json::Value::object());
  for (const auto& [name, text] : draft.environment) {
    const auto prefix = name.substr(0, name.find('_'));
    if (variables_yield(lower_case(prefix))) continue;
    if (!std::ranges::contains(sections, lower_case(prefix)) || prefix == name || text.empty() ||
        is_service_link(name, text))
      continue;
    auto rest = name.substr(prefix.size() + 1);
    if (rest == "DISCOVERY_DOMAIN") rest = "SRV";
    const auto known = fmt::format("PATRONI_{}_{}", prefix == "ETCD" ? "ETCD3" : prefix, rest);
    // If both ETCD3_HOSTS and ETCD_HOSTS are set, ETCD3_HOSTS wins, because this loop reads it
    // first.
    if (translated.emplace(known, rest == "HOSTS" ? host_list(text) : text).second)
      original[known] = name;
  }
  add_variables(draft, translated, original);
}

void set_agent_variables(Draft& draft) {
  config::Environment ours;
  for (const auto& [name, text] : draft.environment)
    if ((name.starts_with("PATRONI_") || name.starts_with("SPILO_")) &&
        find_variable(name) == nullptr && name != "SPILO_PROVIDER" && name != "SPILO_GUARD_PATH")
      ours.emplace(name, text);
  // Manifests of Pods set these variables even if the cluster uses another store.
  std::erase_if(ours, [&](const auto& one) {
    const std::string rest = one.first.substr(one.first.find('_') + 1);
    const auto section = lower_case(rest.substr(0, rest.find('_')));
    if (!variables_yield(section) || draft.find(section) != nullptr) return false;
    draft.warning(
        one.first,
        fmt::format(
            "has no effect, because {}{} is not the store", rest.front(), section.substr(1)));
    return true;
  });
  add_variables(draft, ours, {});
}

void set_free_configuration(Draft& draft) {
  const std::string name = draft.given("SPILO_CONFIGURATION") != nullptr ? "SPILO_CONFIGURATION"
                                                                         : "PATRONI_CONFIGURATION";
  if (const auto* text = draft.given(name)) add_document(draft, name, *text);

  const std::string file = "AGENT_CONFIGURATION_FILE";
  if (draft.given(file) == nullptr) return;
  draft.out.user_file = draft.path(file);
  if (const auto& text = draft.facts.user_file)
    add_document(draft, file, *text);
  else
    draft.error(file, text.error().detail());
}

}  // namespace appliance
