// The router's event loop: it collects observations, asks Routing, and steers proxy and PgBouncers.
#pragma once

#include <functional>

#include "leaderless.hpp"
#include "settings.hpp"
#include "sockets.hpp"
#include "spilo/client.hpp"

namespace router {

// Returns after an orderly stop. On SIGHUP it calls `reload`, which changes `settings` or throws.
// A router without a store has no `client`.
void run_worker(const std::optional<spilo::Client>& client,
                const StoreSource& source,
                const Settings& settings,
                const Listeners& listeners,
                const std::function<void()>& reload);

}  // namespace router
