#include "appliance/container/node_file.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/postgres/data_directory.hpp"
#include "common/system/files.hpp"
#include "common/system/log.hpp"
#include "config/yaml.hpp"

namespace appliance {
namespace {

using namespace common;
namespace json = spilo::json;

// Returns a changed key that the backups, the jobs or the certificates depend on, or null. Process 1
// reads these keys only at its start.
const char* key_that_needs_restart(const Configuration& before, const Configuration& after) {
  const auto value = [](const Configuration& configuration, const char* key) {
    const auto* found = configuration.document.find_path(key);
    return found == nullptr ? json::Value() : *found;
  };
  for (const char* key : {"scope",
                          "name",
                          "postgresql.data_dir",
                          "postgresql.listen",
                          "postgresql.authentication.superuser",
                          "postgresql.parameters.unix_socket_directories"})
    if (value(before, key) != value(after, key)) return key;
  return before.tls.certificate != after.tls.certificate ? "the parameters of TLS" : nullptr;
}

}  // namespace

bool write_node_file(const Configuration& configuration) {
  return write_private(
      configuration_file(configuration.run_dir),
      spilo::config::dump_yaml(configuration.document, spilo::config::KeyOrder::as_is));
}

NodeFile::NodeFile(spilo::config::Environment environment,
                   Facts facts,
                   Configuration configuration,
                   bool json)
    : environment_(std::move(environment)),
      facts_(std::move(facts)),
      configuration_(std::move(configuration)),
      json_(json),
      written_(configuration_.document) {}

std::vector<std::string> NodeFile::files() const {
  std::vector out{saved_settings_file(configuration_.backups.server.data_dir)};
  if (!configuration_.user_file.empty()) out.push_back(configuration_.user_file);
  return out;
}

bool NodeFile::refresh() {
  follow_cluster_settings();
  const auto problem = follow_user_file();
  if (std::exchange(problem_, problem) != problem && !problem.empty())
    write_log(json_, "error: the node keeps its last configuration: " + problem);

  if (configuration_.document == written_ || !write_node_file(configuration_)) return false;
  written_ = configuration_.document;
  write_log(json_, "the agent gets a new configuration");
  return true;
}

// The saved settings are missing while the agent replaces the data. The last ones count then.
void NodeFile::follow_cluster_settings() {
  auto next = facts_;
  next.cluster_settings = saved_cluster_settings(configuration_.backups.server.data_dir);
  if (next.cluster_settings.is_null() || next.cluster_settings == facts_.cluster_settings) return;

  auto made = configure(environment_, next);
  if (!made.errors.empty())
    return write_log(json_, "error: the node keeps its last pg_hba: " + made.errors.front());
  facts_ = std::move(next);
  configuration_ = std::move(made);
}

// Returns an error message, or an empty text.
std::string NodeFile::follow_user_file() {
  if (configuration_.user_file.empty()) return {};
  auto next = facts_;
  next.user_file = read_file(configuration_.user_file);
  if (next.user_file == facts_.user_file) return {};

  auto made = configure(environment_, next);
  if (!made.errors.empty()) return made.errors.front();
  if (const auto* key = key_that_needs_restart(configuration_, made))
    return fmt::format("AGENT_CONFIGURATION_FILE: changes {}; restart the container", key);

  for (const auto& warning : made.warnings)
    if (!std::ranges::contains(configuration_.warnings, warning))
      write_log(json_, "warning: " + warning);
  facts_ = std::move(next);
  configuration_ = std::move(made);
  return {};
}

}  // namespace appliance
