#include "spilo/open_store.hpp"

#include <fmt/format.h>

#include <utility>

#include "config/added_store.hpp"
#include "config/store_settings.hpp"
#include "spilo/register_store.hpp"

namespace spilo {

using boost::asio::any_io_executor;
using Open = Result<OpenedStore>(any_io_executor executor,
                                 Clock& clock,
                                 const StoreRequest& request);

// backends/CMakeLists.txt defines SPILO_STORES as a list with SPILO_STORE(name) for each store. The
// function that opens the store is in backends/NAME/open.cpp. The reference to it is weak: its
// address is null unless the program has linked that store.
#define SPILO_STORE(name) extern "C" [[gnu::weak]] Open* const spilo_store_##name;
SPILO_STORES
SPILO_STORE(plugins)
#undef SPILO_STORE

namespace {

// Returns the name of the library that opens `store`, and its function.
std::pair<const char*, Open* const*> linked_opener(const config::StoreSettings& store) {
  if (store.added != nullptr) return {"plugin", &spilo_store_plugins};
#define SPILO_STORE(name)                                                     \
  if (config::store_named(#name)->sections.front() == store.sections.front()) \
    return {#name, &spilo_store_##name};
  SPILO_STORES
#undef SPILO_STORE
  return {"open_store", nullptr};
}

}  // namespace

Result<void> register_store(const std::string& name, OpenStore open, CheckStoreSettings check) {
  if (!open) return Error(errc::invalid_argument, "a store needs a function that opens it");
  return config::add_store({.name = name, .open = std::move(open), .check = std::move(check)});
}

Result<void> register_store(const std::string& name, const spilo_store_plugin& plugin) {
  const auto added = config::add_plugin(name, &plugin);
  if (!added) return added.error().in(fmt::format("the store {} can't be registered", name));
  return {};
}

Result<OpenedStore> open_store(any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  if (request.options.scope.empty())
    return Error(errc::invalid_argument, "the cluster has no name: set `scope`");
  if (request.options.own_section.empty())
    return Error(errc::invalid_argument, "no store is configured");
  const auto* store = config::store_of(request.options);
  if (store == nullptr)
    return Error(errc::unsupported,
                 fmt::format("{}: this store is not part of libspilo, so the program must open it "
                             "(Node::use_store) or register it (register_store)",
                             request.options.own_section));
  if (store->added != nullptr && store->added->open)
    return store->added->open(std::move(executor), clock, request);

  const auto [name, open] = linked_opener(*store);
  if (open == nullptr)
    return Error(errc::unsupported,
                 fmt::format("this program has not linked the store {0}; add spilo::{0} to its "
                             "target_link_libraries()",
                             name));
  return (*open)(std::move(executor), clock, request);
}

}  // namespace spilo
