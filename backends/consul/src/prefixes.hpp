// Chooses the prefixes for the blocking queries of many clusters. Private.
#pragma once

#include <set>
#include <span>
#include <string>

namespace spilo::consul {

// Returns at most `most` prefixes, so that each of the sorted, distinct `paths` begins with one of
// them. If there are no more paths than that, each prefix is a whole path.
std::set<std::string> covering_prefixes(std::span<const std::string> paths, std::size_t most);

}  // namespace spilo::consul
