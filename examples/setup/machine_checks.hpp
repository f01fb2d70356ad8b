// Checks whether this machine can run a bundle. The checks change nothing.
#pragma once

#include "setup/bundle.hpp"

namespace setup {

// The address, the packages and the ports.
void check_machine(Objections& out, const Bundle& bundle, const std::string& directory);
// Lets agent, router and backup service judge the node's file, as the user postgres.
void check_node(Objections& out, const Bundle& bundle, bool is_first_installation);

// Returns the rows of `spiloctl list`. Sets `problem`, and returns nothing, if the command fails.
std::optional<spilo::json::Array> listed_members(const std::string& file, std::string& problem);

}  // namespace setup
