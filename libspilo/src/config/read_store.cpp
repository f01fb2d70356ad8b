// Finds the section that configures the store, and passes it to the code of that store
// (backends/*/settings.cpp).
#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "added_store.hpp"
#include "readers.hpp"
#include "store_settings.hpp"

namespace spilo::config {
namespace {

// Stores that Patroni supports, but libspilo does not.
constexpr std::array<std::string_view, 2> foreign_stores = {"exhibitor", "raft"};

void read_section(const json::Value& document, StoreOptions& out, Reporter& report) {
  const auto add_present = [&](std::vector<std::string>& names, std::string_view name) {
    if (Section(document, std::string(name)).present()) names.emplace_back(name);
  };
  std::vector<std::string> found;
  std::vector<std::string> foreign;
  std::vector<std::string> usual;
  std::vector<std::string> remarked;
  for (const auto& store : store_settings()) {
    for (const auto name : store.sections) add_present(found, name);
    usual.emplace_back(store.sections.front());
    remarked.push_back(usual.back() +
                       (store.remark.empty() ? "" : fmt::format(" ({})", store.remark)));
  }
  for (const auto name : foreign_stores) add_present(foreign, name);
  if (found.empty()) {
    if (foreign.empty())
      report.error("",
                   fmt::format("no store is configured; add one section: {}", one_of(remarked)));
    else
      report.error(foreign.front(), fmt::format("is not supported; use one of {}", one_of(usual)));
    return;
  }
  if (found.size() + foreign.size() > 1) {
    const auto not_in_patroni = std::ranges::find_if(
        found, [](const std::string& name) { return !store_named(name)->in_patroni; });
    if (not_in_patroni != found.end()) {
      std::rotate(found.begin(), not_in_patroni, not_in_patroni + 1);
      found.insert(found.end(), foreign.begin(), foreign.end());
      report.error(found[1],
                   fmt::format("a second store beside {}: the nodes must agree on one; remove {}",
                               found[0],
                               fmt::join(found.begin() + 1, found.end(), " and ")));
      return;
    }
    // If a file configures several stores, Patroni's nodes use the first one in the alphabet. Do
    // the same, because all nodes of a cluster must use the same store.
    found.insert(found.end(), foreign.begin(), foreign.end());
    std::ranges::sort(found);
    for (std::size_t i = 1; i < found.size(); ++i)
      report.warning(found[i],
                     fmt::format("has no effect beside {}; remove one of them", found.front()));
    if (std::ranges::contains(foreign_stores, found.front())) {
      report.error(found.front(),
                   "is not supported, but takes precedence over the other stores; remove it");
      return;
    }
  }
  const auto& store = *store_named(found.front());
  const Section section(document, found.front());
  out.own_section = section.path();
  out.own_settings = *section.self();
  if (store.read != nullptr) store.read(document, section, out, report);
  if (store.added == nullptr || !store.added->check) return;
  if (const auto checked = store.added->check(out.own_settings); !checked)
    report.error(section.path(), checked.error().detail());
}

// False if the setting `store_plugin` names a plug-in that can't be used.
bool read_store_plugin(const json::Value& document, Reporter& report) {
  const auto name = Section(document, "").text("store_plugin");
  if (name.empty()) return true;
  auto loaded = load_plugin(name);
  if (loaded && !Section(document, name).present())
    loaded = Error(errc::invalid_argument,
                   fmt::format("needs the section `{0}` with the plug-in's settings; write "
                               "`{0}: {{}}` if it has none",
                               name));
  if (!loaded) report.error("store_plugin", loaded.error().detail());
  return loaded.has_value();
}

// Finds the section of a store that the program has added (Node::use_store). Reports an error if
// another store is configured, too: all nodes of a cluster must use the same store.
void read_own_store(const json::Value& document,
                    const std::vector<std::string>& own_stores,
                    StoreOptions& out,
                    Reporter& report) {
  const auto given = [&](std::string_view name) {
    const auto* section = document.find(name);
    return section != nullptr && !section->is_null() ? section : nullptr;
  };
  std::vector<std::string> names = own_stores;
  for (const auto& store : store_settings())
    names.insert(names.end(), store.sections.begin(), store.sections.end());
  names.insert(names.end(), foreign_stores.begin(), foreign_stores.end());
  for (const auto& name : names) {
    const auto* section = given(name);
    if (section == nullptr || name == out.own_section) continue;
    if (!out.own_section.empty()) {
      report.error(name,
                   fmt::format("a second store beside {}: the nodes must agree on one; remove {}",
                               out.own_section,
                               name));
    } else if (std::ranges::contains(own_stores, name)) {
      out.own_section = name;
      out.own_settings = *section;
    }
  }
}

}  // namespace

StoreOptions read_cluster_name(const json::Value& document, bool scope_required, Reporter& report) {
  StoreOptions out;
  const Section top(document, "");
  out.scope = Scope(top.text("scope"));
  if (const auto* name_space = top.find("namespace"); name_space != nullptr)
    out.name_space = trimmed_slashes(top.text("namespace"));
  if (out.scope.empty() && scope_required)
    report.error("scope", "is not set; it names the cluster, the same on all of its nodes");
  if (out.scope.str().contains('/'))
    report.error("scope", fmt::format("must not contain a slash, but is \"{}\"", out.scope.str()));
  return out;
}

StoreOptions read_store(const json::Value& document,
                        bool scope_required,
                        Reporter& report,
                        const std::vector<std::string>& own_stores) {
  auto out = read_cluster_name(document, scope_required, report);
  if (!read_store_plugin(document, report)) return out;
  read_own_store(document, own_stores, out, report);
  if (out.own_section.empty()) read_section(document, out, report);
  return out;
}

}  // namespace spilo::config
