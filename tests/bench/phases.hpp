// Shows where the time of an outage goes.
#pragma once

#include <chrono>
#include <string>
#include <vector>

namespace bench {

// Merges the lines of these logs between two times. Each line gets the milliseconds since `begin` and
// since the previous line. A star marks the end of the longest wait.
std::string phases_between(const std::vector<std::string>& log_files,
                           std::chrono::system_clock::time_point begin,
                           std::chrono::system_clock::time_point end);

}  // namespace bench
