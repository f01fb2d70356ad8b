#include "backup/engine/plan.hpp"

#include "config/archiving.hpp"

namespace backup {

std::string own_conf(const std::string& run_dir) {
  return spilo::config::pgbackrest_file(run_dir);
}
std::string source_conf(const std::string& run_dir) {
  return run_dir + "/clone.conf";
}
std::string status_file(const std::string& run_dir) {
  return spilo::config::backup_status_file(run_dir);
}
std::string variables_file(const std::string& config) {
  return config + ".env";
}

}  // namespace backup
