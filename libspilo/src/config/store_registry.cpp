// The list of all stores that a configuration can name: those of this repository, those that the
// program has registered, and the plug-ins that were loaded.
#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <memory>

#include "added_store.hpp"
#include "store_settings.hpp"

namespace spilo::config {

// backends/CMakeLists.txt defines SPILO_STORES as a list that has SPILO_STORE(name) for each store.
#define SPILO_STORE(name)   \
  namespace name {          \
  StoreSettings settings(); \
  }
SPILO_STORES
#undef SPILO_STORE

namespace {

// Each registration publishes a new list, and no list is ever freed. So readers need no lock, their
// pointers stay valid, and a child of fork() finds a complete list.
struct StoreList {
  std::vector<StoreSettings> stores;
  const StoreList* earlier = nullptr;
  AddedStore added;          // the last of `stores` points to it
  std::string_view section;  // and to this
};

std::atomic<const StoreList*>& newest_store_list() {
#define SPILO_STORE(name) name::settings(),
  static std::atomic<const StoreList*> list = new StoreList{{SPILO_STORES}, nullptr, {}, {}};
#undef SPILO_STORE
  return list;
}

bool has_section(const StoreSettings& store, std::string_view name) {
  return std::ranges::contains(store.sections, name);
}

}  // namespace

std::span<const StoreSettings> store_settings() {
  return newest_store_list().load()->stores;
}

const StoreSettings* store_named(std::string_view section) {
  for (const auto& store : store_settings())
    if (has_section(store, section)) return &store;
  return nullptr;
}

const StoreSettings* store_of(const StoreOptions& options) {
  return store_named(options.own_section);
}

const StoreSettings* usual_store() {
  for (const auto& store : store_settings())
    if (store.port != 0) return &store;
  return nullptr;
}

Result<void> check_store_name(std::string_view name) {
  if (name.empty() || name.size() > 64 ||
      name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") != name.npos)
    return Error(errc::invalid_argument,
                 "the name of a store has 1 to 64 of the characters a-z, 0-9 and _; it is no path");
  if (std::ranges::contains(keys_of(""), name, &Key::name))
    return Error(errc::conflict,
                 fmt::format("libspilo uses the name {} itself; give the store another one", name));
  return {};
}

Result<void> add_store(AddedStore store) {
  if (auto valid = check_store_name(store.name); !valid) return valid;

  auto list = std::make_unique<StoreList>();
  list->added = std::move(store);
  list->section = list->added.name;
  const StoreSettings settings{
      .sections = {&list->section, 1}, .keys = {}, .example = "{}", .added = &list->added};

  list->earlier = newest_store_list();
  do {
    list->stores = list->earlier->stores;
    if (std::ranges::any_of(list->stores,
                            [&](auto& one) { return has_section(one, list->section); }))
      return Error(errc::conflict,
                   fmt::format("a store {} is already registered; give this one another name",
                               list->section));
    list->stores.push_back(settings);
  } while (!newest_store_list().compare_exchange_strong(list->earlier, list.get()));
  static_cast<void>(list.release());
  return {};
}

}  // namespace spilo::config
