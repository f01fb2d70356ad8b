// Applies the files that can change while the container runs: certificates, the configuration and
// the declarations.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <string>

#include "appliance/container/file_watch.hpp"
#include "appliance/container/node_file.hpp"
#include "appliance/declarations/keeper.hpp"

namespace appliance {

class Upkeep {
 public:
  Upkeep(const spilo::config::Environment& environment,
         const Facts& facts,
         const Configuration& configuration,
         bool json);

  // Does the work that is due. Returns true if the agent must reload.
  bool work();
  // Does all work, although no file has changed. The agent must reload afterwards.
  void check_all();
  void ended(pid_t child, int status);

  // work() must be called when this descriptor is readable, and after so many milliseconds.
  int descriptor() const noexcept { return watch_.descriptor(); }
  int pause() const;

 private:
  using Clock = std::chrono::steady_clock;

  bool renew_certificates();
  bool watch_files();

  common::Tls tls_;
  bool json_;
  NodeFile node_file_;
  DeclarationKeeper declarations_;
  FileWatch watch_;
  Clock::time_point look_at_{};
  std::string tls_problem_;  // as last logged
};

}  // namespace appliance
