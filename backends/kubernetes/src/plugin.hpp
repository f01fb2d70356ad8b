// Runs the credential plug-in of a kubeconfig.
#pragma once

#include <optional>
#include <string>

#include "access.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::kubernetes {

class PluginAnswer {
 public:
  PluginAnswer() = default;
  std::string token;
  std::string cert_data;
  std::string key_data;
  std::optional<WallTime> expires;
};

// The program's error output is that of this process, because it can ask the user to log in. The
// program is killed at the deadline. Errors: denied, unavailable (too slow), cancelled.
Async<PluginAnswer> run_plugin(Clock& clock, const CredentialPlugin& plugin, TimePoint deadline);

}  // namespace spilo::kubernetes
