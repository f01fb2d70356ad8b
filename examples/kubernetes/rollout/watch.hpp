// The command `watch`, which runs beside each shared router.
#pragma once

#include <string>

namespace rollout {

// Evicts each router of this cluster whose machine falls silent, so that it leaves its Service.
// `machine` is the name of the caller's own Kubernetes node.
[[noreturn]] void watch_routers(const std::string& cluster, const std::string& machine);

}  // namespace rollout
