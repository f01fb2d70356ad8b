// How the stores name a cluster, and recognize it in a list of keys.
#pragma once

#include <algorithm>
#include <set>
#include <string>
#include <string_view>

#include "model/keys.hpp"

namespace spilo {

// An election has neither key, and neither has a folder that is left of a removed cluster.
inline bool marks_a_cluster(std::string_view key) {
  return key == keys::config || key == keys::initialize;
}

// "/service/demo/" for "//service//demo/".
inline std::string with_single_slashes(std::string path) {
  const auto doubled = [](char one, char next) { return one == '/' && next == '/'; };
  path.erase(std::unique(path.begin(), path.end(), doubled), path.end());
  return path;
}

// "/service/" for "/service/demo/" and for "/service/demo". Empty for "demo".
inline std::string name_space_of(std::string_view base) {
  if (base.ends_with('/')) base.remove_suffix(1);
  return std::string(base.substr(0, base.rfind('/') + 1));
}

// Adds the cluster of `path`, if that is a key such as "<name_space>demo/config".
inline void note_cluster(std::set<std::string>& names,
                         std::string_view name_space,
                         std::string_view path) {
  if (!path.starts_with(name_space)) return;
  path.remove_prefix(name_space.size());
  const auto slash = path.find('/');
  if (slash != path.npos && marks_a_cluster(path.substr(slash + 1)))
    names.emplace(path.substr(0, slash));
}

}  // namespace spilo
