#include "phases.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <map>
#include <utility>

namespace bench {

using namespace std::chrono_literals;

std::string phases_between(const std::vector<std::string>& log_files,
                           std::chrono::system_clock::time_point begin,
                           std::chrono::system_clock::time_point end) {
  std::multimap<std::int64_t, std::string> lines;
  for (const auto& file : log_files) {
    const auto source = std::filesystem::path(file).stem().string();
    std::ifstream in(file);
    std::string previous;
    // Agent and server begin a line with "2024-01-31 12:00:00.123", in local time.
    for (std::string line; std::getline(in, line);) {
      std::tm time{};
      time.tm_isdst = -1;
      if (line.size() < 24 || ::strptime(line.c_str(), "%F %T", &time) == nullptr) continue;
      const auto at = std::chrono::system_clock::from_time_t(std::mktime(&time)) +
                      std::stoi(line.substr(20, 3)) * 1ms;
      if (at < begin || at > end || line.substr(24) == previous) continue;
      previous = line.substr(24);
      lines.emplace((at - begin) / 1ms, fmt::format("{:<9} {:.110}", source, previous));
    }
  }
  lines.emplace((end - begin) / 1ms, "end");

  std::int64_t last = 0;
  std::int64_t longest = 0;
  for (const auto& [ms, text] : lines) longest = std::max(longest, ms - std::exchange(last, ms));

  std::string out;
  last = 0;
  for (const auto& [ms, text] : lines) {
    const auto wait = ms - std::exchange(last, ms);
    out += fmt::format("{:>7} {:>+6}{} {}\n", ms, wait, wait == longest ? '*' : ' ', text);
  }
  return out;
}

}  // namespace bench
