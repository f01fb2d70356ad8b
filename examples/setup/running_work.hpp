// What the stop of this machine's node and router would terminate or lock out.
#pragma once

#include <functional>

#include "setup/reboot.hpp"
#include "setup/system.hpp"

namespace setup {

// `name` is this machine's.
Words work_troubles(const std::string& name, const RebootOptions& options);
// The long transactions and the DDL on this machine's server. Empty: none.
std::string work_on(const std::string& name);
// Runs `stop`, and returns a sentence about the work that it has terminated there. Empty: none.
std::string terminated_by(const std::string& name, const std::function<void()>& stop);

}  // namespace setup
