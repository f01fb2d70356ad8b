#include "common/postgres/sizing.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace common {

namespace {

constexpr const char* of_node = "postgresql";
constexpr const char* of_cluster = "bootstrap.dcs.postgresql";

}  // namespace

std::vector<SizedParameter> parameters_for_memory(std::int64_t mib, int parts) {
  if (mib <= 0) return {};

  const auto size = [](std::int64_t share) {
    return fmt::format("{}MB", std::max<std::int64_t>(share, 16));
  };
  // A standby needs at least the primary's max_connections, so use one value for the whole cluster.
  return {{of_node, "shared_buffers", size(mib / parts)},
          {of_node, "effective_cache_size", size(mib * 3 / 4)},
          {of_cluster, "max_connections", std::clamp<std::int64_t>(mib / 30, 100, 1000)}};
}

std::vector<SizedParameter> parameters_for_processors(int count) {
  return {{of_cluster, "max_worker_processes", std::max(count, 8)},
          {of_node, "max_parallel_workers", std::max(count, 1)}};
}

}  // namespace common
