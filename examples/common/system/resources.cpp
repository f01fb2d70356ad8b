#include "common/system/resources.hpp"

#include <sched.h>

#include <algorithm>
#include <cmath>
#include <fstream>
#include <limits>
#include <sstream>
#include <vector>

#include "common/system/files.hpp"

namespace appliance {

namespace {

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
    if (controllers == ",,"
            ? controller.empty()
            : !controller.empty() && controllers.find("," + controller + ",") != line.npos)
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
  for (const auto& [controller, file] :
       {std::pair("memory", "memory.limit_in_bytes"), std::pair("", "memory.max")})
    for (const auto& group : control_groups(root, controller))
      if (const auto limit = leading_number(first_line(group + "/" + file)))
        bytes = std::min(bytes, *limit);
  return bytes == std::numeric_limits<double>::max() ? 0
                                                     : static_cast<std::int64_t>(bytes / 1048576);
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

}  // namespace appliance
