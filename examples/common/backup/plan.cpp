#include "common/backup/plan.hpp"

namespace appliance {

std::string own_conf(const std::string& run_dir) {
  return run_dir + "/pgbackrest.conf";
}
std::string source_conf(const std::string& run_dir) {
  return run_dir + "/clone.conf";
}
std::string status_file(const std::string& run_dir) {
  return run_dir + "/backup.json";
}
std::string variables_file(const std::string& config) {
  return config + ".env";
}

}  // namespace appliance
