// The options that initdb gets unless bootstrap.initdb says otherwise. initdb's own defaults admit
// every local user, have no data checksums before PostgreSQL 18, and can give the encoding SQL_ASCII.
#pragma once

#include "pg/base/options.hpp"

namespace spilo::pg {

// Returns the defaults, followed by bootstrap.initdb. `major` is the version of initdb.
CommandOptions initdb_options(const PgOptions& options, int major);

// Whether bootstrap.initdb names an authentication method.
bool initdb_has_auth(const PgOptions& options);

}  // namespace spilo::pg
