// Stores that are added while the program runs: by register_store(), or as a plug-in.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/config/load.hpp"
#include "spilo/core/json.hpp"
#include "spilo/store_plugin.h"

namespace spilo {
class Clock;
struct OpenedStore;
struct StoreRequest;
}  // namespace spilo

namespace spilo::config {

// A store has either `open` or `plugin`.
struct AddedStore {
  std::string name;
  std::function<Result<OpenedStore>(boost::asio::any_io_executor, Clock&, const StoreRequest&)>
      open = {};
  std::function<Result<void>(const json::Value& settings)> check = {};
  std::optional<spilo_store_plugin> plugin = {};
};

Result<void> check_store_name(std::string_view name);
// Any thread may call these functions. A name that is taken gives errc::conflict.
Result<void> add_store(AddedStore store);
Result<void> add_plugin(const std::string& name, const spilo_store_plugin* plugin);

// Loads NAME.so and adds its store, unless a store of this name was added before. Only a name from
// the local configuration or from the caller's URL may get here, never one from a store or a
// request. errc::not_found: there is no such file.
Result<void> load_plugin(const std::string& name);
// Asks the plug-in's `open` about its settings. Gives nothing for other stores.
std::vector<Problem> plugin_problems(const StoreOptions& options);

}  // namespace spilo::config
