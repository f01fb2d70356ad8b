#include "spilo/open_store.hpp"

#include <fmt/format.h>

#include <iterator>
#include <utility>

#include "config/store_settings.hpp"

namespace spilo {

using boost::asio::any_io_executor;
using Open = Result<OpenedStore>(any_io_executor executor,
                                 Clock& clock,
                                 const StoreRequest& request);

// backends/CMakeLists.txt defines SPILO_STORES as a list with SPILO_STORE(name) for each store. The
// function that opens the store is in backends/NAME/open.cpp. In the library spilo_stores the
// reference to it is weak: its address is null unless the program has linked that store.
#ifdef SPILO_NEEDS_ALL_STORES
#define SPILO_STORE(name) extern "C" Open* const spilo_store_##name;
#else
#define SPILO_STORE(name) extern "C" [[gnu::weak]] Open* const spilo_store_##name;
#endif
SPILO_STORES
#undef SPILO_STORE

Result<OpenedStore> open_store(any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request) {
  if (request.options.scope.empty())
    return Error(errc::invalid_argument, "the cluster has no name: set `scope`");
  const auto* store = config::store_of(request.options);
  if (store == nullptr)
    return Error(errc::unsupported,
                 fmt::format("{}: this store is not part of libspilo, so the program must open it "
                             "(Node::use_store)",
                             request.options.own_section));
    // config::store_settings() lists the stores in the same order, so an index in that list is
    // valid here, too.
#define SPILO_STORE(name) std::pair(#name, &spilo_store_##name),
  static const std::pair<const char*, Open* const*> stores[] = {SPILO_STORES};
#undef SPILO_STORE
  const auto [name, open] = stores[store - config::store_settings().data()];
  if (open == nullptr)
    return Error(errc::unsupported,
                 fmt::format("this program has not linked the store {0}; add spilo::{0} to its "
                             "target_link_libraries()",
                             name));
  return (*open)(std::move(executor), clock, request);
}

}  // namespace spilo
