#include "cli/schedule.hpp"

#include <array>
#include <ctime>
#include <string>

#include "model/civil_time.hpp"

namespace spilo::cli {
namespace {

using namespace std::chrono;

// Converts a local date and time to a point in time.
WallTime from_local(WallTime clock) {
  const auto midnight = floor<days>(clock);
  const year_month_day date{midnight};
  const hh_mm_ss time{clock - midnight};
  std::tm local{};
  local.tm_year = static_cast<int>(date.year()) - 1900;
  local.tm_mon = static_cast<int>(static_cast<unsigned>(date.month())) - 1;
  local.tm_mday = static_cast<int>(static_cast<unsigned>(date.day()));
  local.tm_hour = static_cast<int>(time.hours().count());
  local.tm_min = static_cast<int>(time.minutes().count());
  local.tm_sec = static_cast<int>(time.seconds().count());
  local.tm_isdst = -1;
  return WallTime(seconds(std::mktime(&local))) + time.subseconds();
}

}  // namespace

std::string local_time(WallTime time, const char* format) {
  const std::time_t whole = floor<seconds>(time.time_since_epoch()).count();
  std::tm local{};
  ::localtime_r(&whole, &local);
  std::array<char, 64> text{};
  return std::string(text.data(), std::strftime(text.data(), text.size(), format, &local));
}

std::optional<WallTime> parse_schedule(std::string_view text, WallTime now) {
  if (text.size() > 2 && text[2] == ':') {
    const auto today = codec::parse_civil_time(local_time(now, "%FT") + std::string(text));
    if (!today || today->offset) return std::nullopt;
    const auto then = from_local(today->clock);
    return then > now ? then : from_local(today->clock + days(1));
  }
  const auto time = codec::parse_civil_time(text);
  if (!time) return std::nullopt;
  return time->offset ? time->clock - *time->offset : from_local(time->clock);
}

}  // namespace spilo::cli
