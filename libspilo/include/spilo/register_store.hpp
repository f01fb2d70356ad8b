// Adds a store to this process. Its section `NAME:` in a configuration and its URLs `NAME://…` then
// work in Client, Agent, LeaderElection, Node and open_store(). Link `spilo::stores`.
#pragma once

#include <functional>
#include <string>

#include "spilo/open_store.hpp"
#include "spilo/store_plugin.h"

namespace spilo {

// Makes a store without connecting. `request.options.own_settings` is the store's section, or
// {"url": "NAME://…"}. Several threads may call the function at the same time.
using OpenStore = std::function<Result<OpenedStore>(
    boost::asio::any_io_executor executor, Clock& clock, const StoreRequest& request)>;
// Checks these settings when a configuration or a URL is read. It must not connect.
using CheckStoreSettings = std::function<Result<void>(const json::Value& settings)>;

// Any thread may call these functions, before it reads a configuration that names the store. A store
// stays registered until the process ends. A name has the letters a-z, digits and "_". Errors:
//  - invalid_argument: the name or the store is not valid
//  - conflict: another store or a setting has this name
Result<void> register_store(const std::string& name, OpenStore open, CheckStoreSettings check = {});
// A store that only reads and writes records. Also link `spilo::plugin`. The struct is copied.
Result<void> register_store(const std::string& name, const spilo_store_plugin& plugin);

}  // namespace spilo
