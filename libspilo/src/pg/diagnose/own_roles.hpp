// The roles in `postgresql.authentication`: their state on this server, and their logins to others.
// PgController describes both functions.
#pragma once

#include "pg/base/options.hpp"
#include "server/local_session.hpp"
#include "upstream/other_servers.hpp"

namespace spilo::pg {

Async<OwnRoles> ask_own_roles(LocalSession& session,
                              const PgOptions& options,
                              bool compares,
                              TimePoint deadline);
Async<void> try_login_to(const OtherServers& others,
                         Clock& clock,
                         std::string conn_url,
                         Credentials account,
                         bool replicates,
                         TimePoint deadline);

}  // namespace spilo::pg
