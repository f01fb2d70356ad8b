#include "prefixes.hpp"

#include <algorithm>
#include <vector>

namespace spilo::consul {
namespace {

using PathGroup = std::span<const std::string>;

std::string shared_prefix(PathGroup group) {
  return {group.front().begin(), std::ranges::mismatch(group.front(), group.back()).in1};
}

// The first `size` bytes, or fewer if they would end within a letter of UTF-8.
std::string whole_letters(const std::string& path, std::size_t size) {
  while (size > 0 && (path[size] & 0xc0) == 0x80) --size;
  return path.substr(0, size);
}

// Splits a group by the letter at this position.
std::vector<PathGroup> split_by_letter(PathGroup group, std::size_t at) {
  std::vector<PathGroup> out;
  for (std::size_t first = 0, i = 1; i <= group.size(); ++i) {
    if (i < group.size() && group[i][at] == group[first][at]) continue;
    out.push_back(group.subspan(first, i - first));
    first = i;
  }
  return out;
}

}  // namespace

std::set<std::string> covering_prefixes(std::span<const std::string> paths, std::size_t most) {
  std::set<std::string> out;
  if (paths.empty()) return out;

  // A change costs a read of its whole group, so split the largest group first.
  for (std::vector<PathGroup> open{paths}; !open.empty();) {
    const auto largest = std::ranges::max_element(open, {}, &PathGroup::size);
    const PathGroup group = *largest;
    open.erase(largest);

    const auto prefix = shared_prefix(group);
    const auto parts = split_by_letter(group, prefix.size());
    if (prefix == group.front() || out.size() + open.size() + parts.size() > most)
      out.insert(whole_letters(group.front(), prefix.size()));
    else
      open.insert(open.end(), parts.begin(), parts.end());
  }
  return out;
}

}  // namespace spilo::consul
