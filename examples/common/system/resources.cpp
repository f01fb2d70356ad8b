#include "common/system/resources.hpp"

#include <sched.h>

#include <algorithm>
#include <cmath>
#include <fstream>
#include <limits>
#include <sstream>
#include <utility>
#include <vector>

#include "common/system/files.hpp"

namespace common {

namespace {

// The controller and its file, in versions 1 and 2 of control groups.
constexpr std::pair<const char*, const char*> memory_limits[] = {
    {"memory", "memory.limit_in_bytes"}, {"", "memory.max"}};

// Returns the directories of this process's control group and of all groups above it. In a
// container, the path from /proc/self/cgroup might not exist below the mount point. Then the mount
// point itself is the container's group.
std::vector<std::string> control_groups(const std::string& root, const std::string& controller) {
  const auto mount = root + "/sys/fs/cgroup" + (controller.empty() ? "" : "/" + controller);
  std::ifstream groups(root + "/proc/self/cgroup");
  std::string path;
  for (std::string line; std::getline(groups, line);) {
    const auto names = line.find(':');
    const auto rest = line.find(':', names + 1);
    if (names == line.npos || rest == line.npos) continue;
    const auto controllers = "," + line.substr(names + 1, rest - names - 1) + ",";
    if (controllers == ",," ? controller.empty()
                            : !controller.empty() && controllers.contains("," + controller + ","))
      path = line.substr(rest + 1);
  }
  std::vector<std::string> out;
  for (; path.size() > 1; path.resize(path.rfind('/'))) out.push_back(mount + path);
  out.push_back(mount);
  return out;
}

}  // namespace

std::int64_t memory_mib(const std::string& root) {
  double bytes = std::numeric_limits<double>::max();
  std::ifstream machine(root + "/proc/meminfo");
  std::string word;
  for (double kib = 0; machine >> word;)
    if (word == "MemTotal:" && machine >> kib) bytes = kib * 1024;
  for (const auto& [controller, file] : memory_limits)
    for (const auto& group : control_groups(root, controller))
      if (const auto limit = leading_number(first_line(group + "/" + file)))
        bytes = std::min(bytes, *limit);
  return bytes == std::numeric_limits<double>::max() ? 0
                                                     : static_cast<std::int64_t>(bytes / 1048576);
}

std::optional<std::int64_t> memory_left_mib(const std::string& root) {
  constexpr double no_limit = 1e18;  // version 1 shows a larger number
  std::optional<std::int64_t> out;
  for (const auto& [controller, file] : memory_limits)
    for (const auto& group : control_groups(root, controller)) {
      auto bytes = leading_number(first_line(group + "/" + file));
      if (!bytes || *bytes > no_limit) continue;
      const bool first_version = *controller != '\0';
      std::ifstream statistics(group + "/memory.stat");
      std::string name;
      for (double used = 0; statistics >> name >> used;)
        if (first_version ? name == "total_rss" || name == "total_shmem"
                          : name == "anon" || name == "shmem" || name == "pagetables")
          *bytes -= used;
      const auto left = static_cast<std::int64_t>(std::max(*bytes, 0.0) / 1048576);
      out = std::min(out.value_or(left), left);
    }
  return out;
}

int processors(const std::string& root) {
  cpu_set_t usable;
  double out = ::sched_getaffinity(0, sizeof usable, &usable) == 0 ? CPU_COUNT(&usable) : 1;
  const auto limit = [&](std::optional<double> quota, std::optional<double> period) {
    if (quota && period && *quota > 0 && *period > 0) out = std::min(out, *quota / *period);
  };
  for (const auto& group : control_groups(root, "cpu"))
    limit(leading_number(first_line(group + "/cpu.cfs_quota_us")),
          leading_number(first_line(group + "/cpu.cfs_period_us")));
  for (const auto& group : control_groups(root, "")) {
    std::istringstream both(first_line(group + "/cpu.max"));
    std::string quota, period;
    both >> quota >> period;
    limit(leading_number(quota), leading_number(period));
  }
  return std::max(1, static_cast<int>(std::ceil(out)));
}

}  // namespace common
