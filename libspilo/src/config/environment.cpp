// Reads the configuration from the environment variables PATRONI_* and SPILO_*.
#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "config/yaml.hpp"
#include "model/dynamic_config.hpp"
#include "model/setting_places.hpp"
#include "model/spelling.hpp"
#include "readers.hpp"
#include "sources.hpp"
#include "store_settings.hpp"

namespace spilo::config {
namespace {

// The environment variables that set the keys of `section`. Their names begin with `prefix`: the
// variable RESTAPI_LISTEN sets the key `listen` of `restapi`.
struct Group {
  std::string_view prefix;
  std::string_view section;
  std::span<const std::string_view> only = {};  // the keys that have a variable; empty: all
};

// The only keys of the section `postgresql` that a variable can set, as in Patroni.
constexpr std::string_view postgresql_keys_with_variable[] = {
    "listen", "connect_address", "proxy_address", "config_dir", "data_dir", "pgpass", "bin_dir"};
constexpr Group groups[] = {
    {"", ""},
    {"RESTAPI_", "restapi"},
    {"RESTAPI_", "restapi.authentication"},
    {"CTL_", "ctl"},
    {"CTL_", "ctl.authentication"},
    {"POSTGRESQL_", "postgresql", postgresql_keys_with_variable},
    {"POSTGRESQL_BIN_", "postgresql.bin_name"},
    {"LOG_", "log"},
    {"REPLICATION_", "postgresql.authentication.replication"},
    {"SUPERUSER_", "postgresql.authentication.superuser"},
    {"REWIND_", "postgresql.authentication.rewind"},
    {"ROUTER_", "postgresql.authentication.router"},
    {"PROXY_", "postgresql.authentication.proxy"},
};
constexpr std::array<std::pair<std::string_view, std::string_view>, 3> old_names = {
    {{"LOGLEVEL", "log.level"}, {"LOGFORMAT", "log.format"}, {"LOG_DATEFMT", "log.dateformat"}}};
constexpr std::array<std::string_view, 3> not_supported = {"RAFT_", "CITUS_", "EXHIBITOR_"};

std::string upper_case(std::string_view text) {
  std::string out(text);
  for (char& letter : out)
    if (letter >= 'a' && letter <= 'z') letter = static_cast<char>(letter - 'a' + 'A');
  return out;
}

void add_group(const Group& group, std::vector<Variable>& out) {
  for (const Key& key : keys_of(group.section)) {
    const bool has_effect = key.use == Use::used || key.use == Use::ignored;
    if (!has_effect || !key.variable || !key.below.empty()) continue;
    if (!group.only.empty() && !std::ranges::contains(group.only, key.name)) continue;
    const auto name = fmt::format("{}{}", group.prefix, upper_case(key.name));
    const auto path = group.section.empty() ? std::string(key.name)
                                            : fmt::format("{}.{}", group.section, key.name);
    out.push_back({name, path, key.kind});
    if (is_secret(key.name)) out.push_back({name + "_FILE", path + "_file", Kind::text});
  }
}

// A variable can contain a list without brackets, and a dictionary without braces.
std::optional<json::Value> converted(Kind kind, const std::string& text) {
  const bool list = kind == Kind::texts || kind == Kind::lines || kind == Kind::list;
  if (!list && kind != Kind::boolean && kind != Kind::integer && kind != Kind::object)
    return json::Value(text);
  auto yaml = text;
  const auto first = text.find_first_not_of(" \n");
  const char begin = first == std::string::npos ? ' ' : text[first];
  if (list && begin != '-' && !text.contains('[')) yaml = "[" + text + "]";
  if (kind == Kind::object && begin != '{') yaml = "{" + text + "}";
  auto value = parse_yaml_value(yaml);
  if (!value) return {};
  const bool fits = (kind == Kind::boolean && parse_switch(*value)) ||
                    (kind == Kind::integer && parse_integer(*value)) ||
                    (list && value->is_array()) || (kind == Kind::object && value->is_object());
  return fits ? std::optional(std::move(*value)) : std::nullopt;
}

std::string_view expected(Kind kind) {
  switch (kind) {
    case Kind::boolean:
      return "on or off";
    case Kind::integer:
      return "a whole number";
    case Kind::object:
      return "pairs such as a: 1, b: 2";
    default:
      return "a list such as a,b";
  }
}

// Returns the full name and the value of the variable: SPILO_<name>, else PATRONI_<name>. Returns
// nothing if neither is set.
std::optional<std::pair<std::string, std::string>> lookup(const Environment& environment,
                                                          const std::string& name) {
  for (const char* prefix : {"SPILO_", "PATRONI_"}) {
    const auto found = environment.find(prefix + name);
    if (found != environment.end() && !found->second.empty())
      return std::pair(found->first, found->second);
  }
  return {};
}

void apply_one(json::Value& document,
               const Environment& environment,
               const std::string& name,
               const std::string& path,
               Kind kind,
               Reporter& report) {
  const auto variable = lookup(environment, name);
  if (!variable) return;
  // If a service of Kubernetes is called patroni-etcd, each container gets such a variable.
  if (kind == Kind::integer && variable->second.contains("://"))
    return report.warning(variable->first,
                          "has no effect: it is not a number but an address, which Kubernetes sets "
                          "for a service of that name");
  // The format of a log in JSON is a list of fields.
  if (path == "log.format" && !variable->second.contains("%(")) kind = Kind::list;
  auto value = converted(kind, variable->second);
  if (!value) {
    const auto problem =
        fmt::format("must be {}, but {}", expected(kind), described(json::Value(variable->second)));
    if (path.starts_with("log."))  // see read_log()
      return report.warning(variable->first, problem + "; it is not used");
    return report.error(variable->first, problem);
  }
  // The document must not contain both a password and a password file. If a variable sets one of
  // them, remove the other, which a configuration file might have set.
  constexpr std::string_view reference = "_file";
  const auto twin = path.ends_with(reference) ? path.substr(0, path.size() - reference.size())
                                              : path + std::string(reference);
  const auto dot = twin.rfind('.');
  if (dot != std::string::npos &&
      is_secret(path.ends_with(reference) ? twin.substr(dot + 1) : path.substr(dot + 1))) {
    auto* section = const_cast<json::Value*>(document.find_path(twin.substr(0, dot)));
    if (section != nullptr) section->erase(twin.substr(dot + 1));
  }
  report.place(path, Reporter::Place{variable->first, 0});
  set_path(document, path, std::move(*value));
}

// Returns the reason why a variable has no effect although it has the name of a setting, such as
// PATRONI_TTL. Empty if no setting has that name. `rest` is the name of the variable without SPILO_
// or PATRONI_.
std::string without_effect(std::string_view rest) {
  const auto name = lower_case(rest);
  std::string_view of_cluster = name;
  for (const std::string_view prefix : {"bootstrap_", "dcs_"})
    if (of_cluster.starts_with(prefix)) of_cluster.remove_prefix(prefix.size());
  if (is_dynamic_config_key(of_cluster)) return right_place(of_cluster, Document::node);
  for (const std::string_view section : {"postgresql", "bootstrap", "watchdog"}) {
    if (!name.starts_with(fmt::format("{}_", section))) continue;
    const auto key = std::string_view(name).substr(section.size() + 1);
    if (std::ranges::contains(keys_of(section), key, &Key::name))
      return fmt::format(
          "has no effect: no variable sets {}.{}; write it into the file", section, key);
  }
  if (rest.ends_with("_PASSWORD") || rest.ends_with("_OPTIONS"))
    return "has no effect: no role is created from variables; create it with SQL";
  return {};
}

// Warns of variables that no setting uses, but whose names are like those of a setting or of a known
// variable.
void report_unknown(const Environment& environment,
                    const std::vector<std::string>& known,
                    Reporter& report) {
  const std::vector<std::string_view> names(known.begin(), known.end());
  for (const auto& [name, value] : environment) {
    const std::string_view prefix = name.starts_with("SPILO_")     ? "SPILO_"
                                    : name.starts_with("PATRONI_") ? "PATRONI_"
                                                                   : "";
    if (prefix.empty()) continue;
    const auto rest = std::string_view(name).substr(prefix.size());
    if (rest == "VERSION") continue;      // container images set it for their own use
    if (rest == "CITUS_GROUP") continue;  // see check_citus()
    if (std::ranges::any_of(not_supported, [&](auto begin) { return rest.starts_with(begin); })) {
      report.warning(name, "is not supported and has no effect");
      continue;
    }
    if (std::ranges::contains(names, rest)) continue;
    if (const auto meant = closest_name(rest, names); !meant.empty())
      report.warning(name, fmt::format("unknown variable, did you mean {}{}?", prefix, meant));
    else if (const auto longer = std::ranges::find_if(
                 names,
                 [&](std::string_view one) {
                   return one.ends_with("_PASSWORD") && rest.ends_with("_" + std::string(one));
                 });
             longer != names.end())
      report.warning(name, fmt::format("unknown variable, did you mean {}{}?", prefix, *longer));
    else if (auto problem = without_effect(rest); !problem.empty())
      report.warning(name, std::move(problem));
  }
}

// Returns the section of the store that is configured instead of `section`. Empty: there is none.
std::string store_instead_of(const std::string& section,
                             const json::Value& document,
                             std::vector<std::string> sections) {
  const auto is_given = [&](const std::string& name) {
    const auto* value = document.find(name);
    return value != nullptr && !value->is_null();
  };
  if (is_given(section)) return {};
  if (is_given("store_plugin")) return document.find("store_plugin")->scalar_text();
  for (const auto& store : store_settings())
    sections.insert(sections.end(), store.sections.begin(), store.sections.end());
  const auto found = std::ranges::find_if(sections, is_given);
  return found == sections.end() ? std::string() : *found;
}

}  // namespace

std::vector<Variable> variables() {
  std::vector<Variable> out;
  for (const auto& [name, path] : old_names)
    out.push_back({std::string(name), std::string(path), Kind::text});
  for (const auto& group : groups) add_group(group, out);
  for (const auto& store : store_settings())
    for (const auto section : store.sections) {
      if (store.added != nullptr) continue;
      const auto prefix = upper_case(section) + "_";
      add_group({prefix, section}, out);
    }
  return out;
}

void apply_environment(json::Value& document,
                       const Environment& environment,
                       Reporter& report,
                       const std::vector<std::string>& own_stores) {
  std::vector<std::string> known = {"CONFIGURATION", "STORE_PATH"};
  std::vector<std::pair<std::string, Variable>> yielding;  // each with the section of its store
  for (const auto& variable : variables()) {
    known.push_back(variable.name);
    const auto section = variable.path.substr(0, variable.path.find('.'));
    if (const auto* store = store_named(section); store != nullptr && store->variables_yield)
      yielding.emplace_back(section, variable);
    else
      apply_one(document, environment, variable.name, variable.path, variable.kind, report);
  }
  for (const auto& [section, variable] : yielding) {
    const auto other = store_instead_of(section, document, own_stores);
    if (other.empty())
      apply_one(document, environment, variable.name, variable.path, variable.kind, report);
    else if (const auto given = lookup(environment, variable.name))
      report.warning(given->first, fmt::format("has no effect, because the store is {}", other));
  }
  report_unknown(environment, known, report);
}

}  // namespace spilo::config
