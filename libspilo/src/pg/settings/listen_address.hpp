// Compares the address of a running server with the configured address. PostgreSQL changes its
// address only at a restart.
#pragma once

#include <string>
#include <string_view>

#include "pg/base/options.hpp"

namespace spilo::pg {

// Returns the value of NodeView::former_url for a server that listens at `hosts` and `port`.
// `hosts` has the form of listen_addresses. Empty: the hosts are unknown.
std::string former_url(const PgOptions& configured, std::string_view hosts, int port);

}  // namespace spilo::pg
