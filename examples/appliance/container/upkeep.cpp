#include "appliance/container/upkeep.hpp"

#include <algorithm>
#include <ctime>

#include "common/system/log.hpp"

namespace appliance {

using namespace common;
using namespace std::chrono_literals;

Upkeep::Upkeep(const spilo::config::Environment& environment,
               const Facts& facts,
               const Configuration& configuration,
               bool json)
    : tls_(configuration.tls),
      json_(json),
      node_file_(environment, facts, configuration, json),
      declarations_(configuration.declarations, configuration.backups.server, json) {}

bool Upkeep::work() {
  if (!watch_.take_changes() && pause() > 0) return false;
  // Certificates expire, and a network file system reports no changes.
  look_at_ = Clock::now() + (watch_.descriptor() < 0 ? 2s : 60s);

  bool reload = false;
  do {
    reload = renew_certificates() || reload;
    reload = node_file_.refresh() || reload;
    declarations_.look();
  } while (watch_files());
  return reload;
}

void Upkeep::check_all() {
  declarations_.forget();
  look_at_ = {};
  work();
}

void Upkeep::ended(pid_t child, int status) {
  if (declarations_.ended(child, status)) look_at_ = {};  // a file may have changed meanwhile
}

int Upkeep::pause() const {
  const auto left = std::min(look_at_, declarations_.retry_at()) - Clock::now();
  return static_cast<int>(
      std::max(std::chrono::ceil<std::chrono::milliseconds>(left), 0ms).count());
}

// Returns true if the files have changed, so that PostgreSQL must reload them.
bool Upkeep::renew_certificates() {
  std::string problem;
  const auto result = refresh(tls_, std::time(nullptr), problem);
  if (!problem.empty() && problem != tls_problem_) write_log(json_, "warning: " + problem);
  tls_problem_ = problem;

  if (result == Refreshed::changed) write_log(json_, "PostgreSQL gets new files for TLS");
  return result == Refreshed::changed;
}

// Returns true if a file may have changed before it was watched.
bool Upkeep::watch_files() {
  auto files = node_file_.files();
  files.insert(files.end(), declarations_.files().begin(), declarations_.files().end());
  for (const auto& file : tls_.files)
    if (!file.path.empty()) files.push_back(file.path);
  return watch_.add(files);
}

}  // namespace appliance
