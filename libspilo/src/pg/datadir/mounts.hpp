// The tables of file systems.
#pragma once

#include <mntent.h>

#include <string>
#include <string_view>
#include <vector>

namespace spilo::pg {

// Returns the mount points in /etc/fstab or a similar table, without `/` and without `noauto`
// entries. Any thread can call it.
inline std::vector<std::string> mounts_of(const char* table) {
  std::vector<std::string> out;
  FILE* open = ::setmntent(table, "r");
  if (open == nullptr) return out;

  mntent entry{};
  for (char line[4096]; ::getmntent_r(open, &entry, line, sizeof line) != nullptr;)
    if (::hasmntopt(&entry, "noauto") == nullptr && entry.mnt_dir != std::string_view("/"))
      out.emplace_back(entry.mnt_dir);
  ::endmntent(open);
  return out;
}

}  // namespace spilo::pg
