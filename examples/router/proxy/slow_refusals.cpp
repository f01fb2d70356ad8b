#include "proxy/slow_refusals.hpp"

#include <algorithm>
#include <vector>

namespace router::proxy {
namespace {

// With sslmode=prefer, libpq tries each wrong password twice.
constexpr int free_failures = 4;
constexpr Duration first_delay{250};
constexpr int most_doublings = 4;
constexpr Duration failures_are_forgotten = std::chrono::minutes(5);

}  // namespace

Duration SlowRefusals::count(const std::string& address, const std::string& role, Time now) {
  if (failures_.size() >= most_pairs) make_room();
  auto& failures = failures_[{address, role}];
  if (now - std::exchange(failures.last, now) >= failures_are_forgotten) failures.count = 0;
  failures.count = std::min(failures.count + 1, free_failures + 1 + most_doublings);
  if (failures.count <= free_failures) return Duration(0);
  return first_delay * (1 << (failures.count - free_failures - 1));
}

// Drops the older half.
void SlowRefusals::make_room() {
  std::vector<Time> times;
  for (const auto& [pair, failures] : failures_) times.push_back(failures.last);
  const auto middle = times.begin() + std::ssize(times) / 2;
  std::ranges::nth_element(times, middle);
  std::erase_if(failures_, [&](const auto& entry) { return entry.second.last <= *middle; });
}

}  // namespace router::proxy
