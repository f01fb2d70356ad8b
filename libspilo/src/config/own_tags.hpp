// The tags of a node after its configuration has been read.
#pragma once

#include <vector>

#include "spilo/config/load.hpp"

namespace spilo::config {

// Copies the tags that affect PostgreSQL to the server's options.
void pass_tags_to_server(Config& config);

// Each member of the object `tags` replaces the tag of its name, and null removes that tag. Returns
// the warnings that a file with the resulting tags would get.
std::vector<Problem> override_tags(Config& config, const json::Value& tags);
// Errors for the members of the object `tags` that would not have the effect that they suggest: a
// misspelt standard tag, or a standard tag with an unreadable value. A file gets only warnings.
std::vector<Problem> mistakes_in_tags(const json::Value& tags);

}  // namespace spilo::config
