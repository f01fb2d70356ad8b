// What the sessions of the local server do, and how much of its limits they use. Each function logs
// in by itself, so that it never delays an observation. `login` is that of a superuser.
#pragma once

#include "pg/base/connection.hpp"
#include "spilo/core/json.hpp"

namespace spilo::pg {

// The answer to GET /backends. It asks the routers for their clients, which can take 3 s.
Async<json::Value> survey_backends(Clock& clock, ConnectParams login, TimePoint deadline);

// An object with the numbers `xid_age`, `connections`, `connection_limit` and `slot_bytes`.
Async<json::Value> survey_usage(Clock& clock, ConnectParams login, TimePoint deadline);

}  // namespace spilo::pg
