// The text of pgbouncer.ini.
#pragma once

#include <string>

#include "settings.hpp"

namespace router {

// True for a setting of PgBouncer on which the hold or the access rules depend.
bool is_reserved(const std::string& name);
// The section [pgbouncer], without the lines of Credentials.
Values pooler_settings(const Settings& settings, Service service);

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
