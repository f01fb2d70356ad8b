// Sets and compares the passwords of roles.
#pragma once

#include <string>
#include <string_view>

#include "spilo/pg/connection.hpp"

namespace spilo::pg {

// Prepares a superuser's session for statements that contain a password.
Async<void> prepare_for_passwords(Connection* session, TimePoint deadline);

// Whether `secret`, a value of pg_authid.rolpassword, is a SCRAM secret of this password. False for the
// rare password that Unicode normalization changes.
bool is_scram_secret_of(std::string secret, std::string_view password);

}  // namespace spilo::pg
