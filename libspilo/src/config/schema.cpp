#include "schema.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <span>

#include "core/comma_list.hpp"
#include "model/dynamic_config.hpp"
#include "model/postgresql_keys.hpp"
#include "model/setting_places.hpp"
#include "model/shared_parameters.hpp"
#include "model/spelling.hpp"
#include "readers.hpp"
#include "settings_table.hpp"
#include "sources.hpp"
#include "store_settings.hpp"

namespace spilo::config {
namespace {

// An empty item, such as a dash without a text, is ignored.
bool all_texts(const json::Value& value) {
  const auto* items = value.as_array();
  return items != nullptr && std::ranges::all_of(*items, [](const json::Value& item) {
           return item.is_string() || item.is_null();
         });
}

bool fits(Kind kind, const json::Value& value) {
  // A template can write `callbacks: []` or `parameters: ''` if its user has set nothing.
  const bool several = kind == Kind::list || kind == Kind::texts || kind == Kind::lines ||
                       kind == Kind::object || kind == Kind::options;
  if (several && !is_set(value)) return true;
  switch (kind) {
    case Kind::any:
      return true;
    case Kind::text:
      return value.is_string();
    case Kind::name:
      return value.is_string() || value.is_int();
    case Kind::integer:
      return parse_integer(value).has_value();
    case Kind::boolean:
      return parse_switch(value).has_value();
    case Kind::list:
      return value.is_array();
    case Kind::texts:
      return value.is_string() || all_texts(value);
    case Kind::lines:
      return all_texts(value);
    case Kind::object:
      return value.is_object();
    case Kind::options:
      return value.is_array() || value.is_object();
  }
  return true;
}

std::string_view wanted(Kind kind) {
  switch (kind) {
    case Kind::any:
      return "anything";
    case Kind::text:
    case Kind::name:
      return "text (put it in quotes)";
    case Kind::integer:
      return "a whole number";
    case Kind::boolean:
      return "true or false";
    case Kind::list:
      return "a list";
    case Kind::texts:
      return "a list of texts, or one text with commas";
    case Kind::lines:
      return "a list of texts";
    case Kind::object:
      return "an object with keys and values";
    case Kind::options:
      return "a list of options such as [data-checksums, {encoding: UTF8}]";
  }
  return "";
}

class Walker {
 public:
  explicit Walker(Reporter& report) : report_(report) {}

  // Checks the keys of one section. `known` has the keys that libspilo knows. `own` has keys whose
  // names the user has chosen, which are therefore not reported as unknown.
  void section(const json::Value& value,
               const std::string& prefix,
               std::span<const Key> known,
               const std::vector<std::string>& own = {}) {
    const auto* members = value.as_object();
    if (members == nullptr) return;

    const bool has_secret = !prefix.empty() && std::ranges::any_of(known, [](const Key& key) {
      return is_secret(key.name);
    });
    for (const auto& [name, item] : *members) {
      const auto path = prefix + name;
      const auto key = std::ranges::find(known, name, &Key::name);
      if (key != known.end())
        member(*key, path, item);
      else if (name.starts_with("x-") || std::ranges::contains(own, name))
        continue;
      else if (has_secret && item.is_null())  // as in {password:a} or {password: a,b}
        report_.warning(prefix.substr(0, prefix.size() - 1),
                        "has an unknown key without a value, which may be a part of a secret; put "
                        "a space after each colon, and put secrets in quotes");
      else
        unknown(path, name, prefix, known);
    }
  }

 private:
  void member(const Key& key, const std::string& path, const json::Value& value) {
    if (value.is_null()) {  // "key:" without a value counts as not set
      if (key.name == "password" && path.starts_with("postgresql."))
        report_.warning(
            path,
            "is empty, so no password is used; if the password begins with #, put it in quotes");
      return;
    }
    // A key without an effect may have any value.
    if (key.use == Use::ignored) return;
    if (key.use == Use::not_yet)
      return report_.warning(path, "is not supported yet and has no effect");
    if (key.use == Use::cluster_wide)
      return report_.warning(
          path,
          "has no effect in this file: it applies to the whole cluster; change it with spiloctl "
          "edit-config (bootstrap.dcs sets it for a cluster that does not exist yet)");
    if (key.kind == Kind::text && value.is_int())
      return report_.warning(
          path, "is a number: put it in quotes, or it may be read as another one (0123 is 83)");
    if (!fits(key.kind, value)) {
      const auto has = is_secret(key.name)
                           ? fmt::format("is {} {}", article(value), value.type_name())
                       : value.is_array() && (key.kind == Kind::texts || key.kind == Kind::lines)
                           ? std::string("has other items: put them in quotes")
                           : described(value);
      const auto problem = fmt::format("must be {}, but {}", wanted(key.kind), has);
      if (path == "log" || path.starts_with("log."))  // see read_log()
        return report_.warning(path, problem + "; it is not used");
      return report_.error(path, problem);
    }
    if (!key.below.empty()) section(value, path + ".", key.below);
  }

  static std::string_view article(const json::Value& value) {
    return value.is_int() || value.is_object() ? "an" : "a";
  }

  // Returns the problem with a parameter of the server, such as hba_file, that is written beside
  // `parameters` instead of in it. Empty for any other name.
  static std::string parameter_problem(std::string_view name) {
    const auto* own = node_parameter(name);
    if (own == nullptr) return {};
    return own->counts_in_file ? fmt::format("{}postgresql.parameters.{}", misplaced, name)
                               : fmt::format("has no effect; {}", own->instead);
  }

  // Returns the problem with a key that is one level too high, such as restapi.username in place of
  // restapi.authentication.username. Empty if no section at this level has a key with this name, or
  // if several sections have one.
  static std::string deeper_place(std::string_view name,
                                  std::string_view prefix,
                                  std::span<const Key> known) {
    const Key* section = nullptr;
    for (const auto& key : known) {
      if (key.use != Use::used || !std::ranges::contains(key.below, name, &Key::name)) continue;
      if (section != nullptr) return {};
      section = &key;
    }
    return section == nullptr ? ""
                              : fmt::format("{}{}{}.{}", misplaced, prefix, section->name, name);
  }

  void unknown(const std::string& path,
               const std::string& name,
               const std::string& prefix,
               std::span<const Key> known) {
    auto problem = invisible_in_key(name);
    if (problem.empty() && prefix == "postgresql.") problem = parameter_problem(name);
    if (problem.empty()) problem = right_place(name, Document::node);
    if (problem.empty()) problem = deeper_place(name, prefix, known);
    if (!problem.empty()) return report_.warning(path, std::move(problem));
    std::vector<std::string_view> names;
    for (const auto& key : known) names.push_back(key.name);
    if (const auto meant = closest_name(name, names); !meant.empty())
      report_.warning(
          path, fmt::format("unknown key, it has no effect; did you mean {}{}?", prefix, meant));
    else
      report_.warning(path,
                      "unknown key, it has no effect; remove it, or let its name begin with x- if "
                      "only you use it");
  }

  Reporter& report_;
};

// Returns the names of the methods that `section` lists. Each name can also be a key of `section`,
// with the settings of that method.
std::vector<std::string> methods_of(const json::Value& section) {
  std::vector<std::string> out;
  for (const char* key : {"create_replica_methods", "create_replica_method", "method"}) {
    const auto* value = section.find(key);
    if (value == nullptr) continue;
    if (const auto* text = value->as_string()) out.push_back(*text);
    if (const auto* items = value->as_array())
      for (const auto& item : *items)
        if (const auto* text = item.as_string()) out.push_back(*text);
  }
  return out;
}

// Like methods_of(), but includes each section with a command. The cluster's configuration may name it,
// for example in standby_cluster.
std::vector<std::string> replica_methods_of(const json::Value& section) {
  auto out = methods_of(section);
  if (const auto* keys = section.as_object())
    for (const auto& [name, value] : *keys)
      if (value.find("command") != nullptr) out.push_back(name);
  return out;
}

// Warns if PostgreSQL's socket is in the data directory: pg_rewind reads each file there, and fails
// at a socket.
void check_sockets(const json::Value& document, Reporter& report) {
  const auto* data_dir = document.find_path("postgresql.data_dir");
  if (data_dir == nullptr || !data_dir->is_string()) return;
  const std::filesystem::path data(absolute_path(*data_dir->as_string()));
  for (const char* path : {"postgresql.parameters.unix_socket_directories",
                           "bootstrap.dcs.postgresql.parameters.unix_socket_directories"}) {
    const auto* value = document.find_path(path);
    if (value == nullptr || !value->is_string()) continue;
    for (const auto& directory : split_list(*value->as_string())) {
      const auto place = (data / directory).lexically_relative(data).lexically_normal();
      if (place.empty() || *place.begin() == "..") continue;
      report.warning(
          path,
          fmt::format("puts sockets into the data directory ({}), where pg_rewind fails: "
                      "each diverged primary is copied anew as a whole; use \"..\" for "
                      "the directory above, or /var/run/postgresql",
                      directory));
    }
  }
}

void check_parameters(const json::Value& document, Reporter& report) {
  const auto* parameters = document.find_path("postgresql.parameters");
  const auto* members = parameters == nullptr ? nullptr : parameters->as_object();
  if (members == nullptr) return;
  for (const auto& [given, value] : *members) {
    const auto path = "postgresql.parameters." + given;
    const auto name = lower_case(given);  // as PostgreSQL reads it
    if (value.is_array() || value.is_object())
      report.error(path, fmt::format("must be one value, but {}", described(value)));
    if (!is_parameter_name(name))
      report.warning(path, fmt::format("has no effect; {}", parameter_name_advice));
    else if (name == "listen_addresses" || name == "port")
      report.warning(path, "has no effect; set postgresql.listen");
    else if (is_dynamic_config_key(name) || std::ranges::contains(postgresql_keys, name))
      report.warning(path, right_place(name, Document::node));
    else if (const auto* own = node_parameter(name); own != nullptr && !own->counts_in_file)
      report.warning(path, fmt::format("has no effect; {}", own->instead));
    if (shared_parameter(name) != nullptr)
      report.warning(
          path,
          "has no effect in this file: all nodes must agree on it; change it with spiloctl "
          "edit-config -p (bootstrap.dcs.postgresql.parameters sets it for a cluster that "
          "does not exist yet)");
  }
}

}  // namespace

void check_schema(const json::Value& document,
                  Reporter& report,
                  const std::vector<std::string>& own_stores) {
  Walker walker(report);
  auto unchecked = own_stores;
  for (const auto& store : store_settings())
    if (store.added != nullptr) unchecked.emplace_back(store.sections.front());
  unchecked.push_back(Section(document, "").text("store_plugin"));
  walker.section(document, "", keys_of(""), unchecked);
  if (const auto* section = document.find("postgresql"))
    walker.section(*section, "postgresql.", keys_of("postgresql"), replica_methods_of(*section));
  if (const auto* section = document.find("bootstrap"))
    walker.section(*section, "bootstrap.", keys_of("bootstrap"), methods_of(*section));
  check_parameters(document, report);
  check_sockets(document, report);
}

}  // namespace spilo::config
