// The database through which the agent and the routers communicate: see README.md in this folder.
#pragma once

#include "pg/base/options.hpp"

namespace spilo::pg {

inline constexpr const char* router_database = "spilo_router";

// A condition on the row `d` of pg_database. Each role with CREATEDB can create a database with that
// name, but can't give it to a superuser.
inline constexpr const char* owned_by_superuser =
    "(SELECT rolsuper FROM pg_roles WHERE oid = d.datdba)";

inline bool has_router_role(const PgOptions& options) {
  return !options.router.username.empty() || !options.proxy.username.empty();
}

}  // namespace spilo::pg
