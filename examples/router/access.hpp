// The two files by which PgBouncer admits a client: the access rules and the roles' secrets.
#pragma once

#include <map>
#include <string>

namespace router {

// Checks lines in the format of pg_hba.conf, and returns them in a form that each PgBouncer reads.
// PgBouncer itself skips a line that it does not understand, even one that rejects.
std::string access_file(const std::string& rules, bool has_certificate);

using Logins = std::map<std::string, std::string>;  // the secret of each role

// PgBouncer does not forget a role that leaves its file, but gives it an empty password. So the
// roles that only `before` has stay in the result, with the secret `unguessable`.
Logins with_revoked(Logins now, const Logins& before, const std::string& unguessable);
std::string logins_file(const Logins& logins);
Logins parse_logins(const std::string& file);

}  // namespace router
