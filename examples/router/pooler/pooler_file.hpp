// The text of pgbouncer.ini.
#pragma once

#include <string>

#include "settings.hpp"

namespace router {

// True for a setting of PgBouncer on which the hold or the access rules depend.
bool is_reserved(const std::string& name);
// The section [pgbouncer], without the lines of Credentials.
Values pooler_settings(const Settings& settings, Service service);

// JDBC and lib/pq send this parameter at each login, and PgBouncer refuses one that it does not know.
inline constexpr const char* drivers_parameter = "extra_float_digits";
// Lets PgBouncer accept that parameter. Prefer `tracked`: with an ignored parameter, a client without
// a login can hang PgBouncer 1.20.0 to 1.26.0 (CVE-2026-107349).
Values with_drivers_parameter(Values settings, bool tracked);

struct PoolerFile {
  std::string text;
  // Before 1.25, RELOAD stops at a wrong line and still reports success. So the last line sets
  // syslog_ident to this value, which shows whether PgBouncer has read the whole file.
  std::string mark;
};
PoolerFile pooler_file(const Values& settings,
                       const std::string& credentials,
                       const Endpoints& servers);

}  // namespace router
