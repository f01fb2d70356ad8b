// Keeps the passwords of roles out of the server's log.
#pragma once

#include "pg/base/connection.hpp"

namespace spilo::pg {

// Prepares a superuser's session for statements that contain a password.
Async<void> prepare_for_passwords(Connection* session, TimePoint deadline);

}  // namespace spilo::pg
