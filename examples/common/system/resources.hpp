// Reads how much memory and how many CPUs this process can use.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace common {

// Return the memory and the number of processors that this process can use: the limits of its
// control groups (v1 or v2), or what the machine has. For tests, `root` is a prefix of /proc and
// /sys.
std::int64_t memory_mib(const std::string& root = "");
int processors(const std::string& root = "");

// Returns how much memory is left below the limits of the control groups, or nothing without a limit.
// The cache of files counts as free.
std::optional<std::int64_t> memory_left_mib(const std::string& root = "");

}  // namespace common
