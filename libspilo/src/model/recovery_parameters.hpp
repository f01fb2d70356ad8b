// PostgreSQL's parameters for a recovery, and mistakes in the recovery target of a bootstrap method.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "model/postgresql_section.hpp"

namespace spilo {

bool is_recovery_parameter(std::string_view name) noexcept;

// A setting that a restore would leave out. Without its target, a recovery continues to the end of the archive.
struct RecoveryMistake {
  std::string path;  // such as bootstrap.pitr.recovery_conf.target_name
  std::string message;
  bool prevents_restore = false;  // false if the user may have intended this
};
std::vector<RecoveryMistake> recovery_mistakes(const DirectoryMethod& method);

}  // namespace spilo
