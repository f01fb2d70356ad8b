// Reads and writes times. They are written in ISO 8601, as Python prints it. Other forms that
// people type can be read, too.
#include "model/civil_time.hpp"

#include <fmt/format.h>

#include <chrono>

#include "model/codec.hpp"

namespace spilo::codec {
namespace {

using namespace std::chrono;

// Reads a text piece by piece. Each method looks for something at the start of the text that is
// left, and removes what it has found.
class Scanner {
 public:
  explicit Scanner(std::string_view text) : rest_(text) {}

  // Reads exactly `digits` decimal digits. False if there are fewer.
  bool number(std::size_t digits, int& out) {
    if (rest_.size() < digits) return false;
    out = 0;
    for (std::size_t i = 0; i < digits; ++i) {
      if (rest_[i] < '0' || rest_[i] > '9') return false;
      out = out * 10 + (rest_[i] - '0');
    }
    rest_.remove_prefix(digits);
    return true;
  }
  bool one_or_two(int& out) { return number(2, out) || number(1, out); }
  void skip_letters() {
    while (!rest_.empty() && ((rest_[0] >= 'a' && rest_[0] <= 'z') || rest_[0] == '.'))
      rest_.remove_prefix(1);
  }
  bool one_of(std::string_view letters) {
    if (rest_.empty() || !letters.contains(rest_.front())) return false;
    rest_.remove_prefix(1);
    return true;
  }
  // `names` is a row of names with three letters each. Reads one of them, and returns its index.
  std::optional<int> name(std::string_view names) {
    const auto at = rest_.size() < 3 ? names.npos : names.find(rest_.substr(0, 3));
    if (at == names.npos || at % 3 != 0) return {};
    rest_.remove_prefix(3);
    return static_cast<int>(at / 3);
  }
  bool digit_follows() const { return !rest_.empty() && rest_[0] >= '0' && rest_[0] <= '9'; }
  std::string_view rest() const { return rest_; }
  char take() {
    const char first = rest_.front();
    rest_.remove_prefix(1);
    return first;
  }

 private:
  std::string_view rest_;
};

// Reads the digits of a fraction of a second, such as the "123456" in "09.123456". Digits after the
// milliseconds are ignored.
bool scan_fraction(Scanner& in, int& milliseconds) {
  if (!in.digit_follows()) return false;
  for (int scale = 100; in.digit_follows(); scale /= 10) milliseconds += (in.take() - '0') * scale;
  return true;
}

// Reads the offset of a time zone at the end of a text: "Z", "UTC", "GMT", "+02", "+0200" or
// "+02:00". Returns minutes east of Greenwich.
std::optional<int> scan_offset(Scanner& in) {
  in.one_of(" ");
  const auto rest = in.rest();
  for (const char* greenwich : {"Z", "z", "UTC", "utc", "GMT"})
    if (rest == greenwich) return 0;
  if (rest.empty() || (rest[0] != '+' && rest[0] != '-')) return {};
  const int sign = in.take() == '-' ? -1 : 1;
  int hours = 0;
  int minutes = 0;
  if (!in.number(2, hours)) return {};
  if (!in.rest().empty()) {
    in.one_of(":");
    if (!in.number(2, minutes)) return {};
  }
  if (!in.rest().empty() || hours > 23 || minutes > 59) return {};
  return sign * (hours * 60 + minutes);
}

std::optional<sys_days> valid(int y, int m, int d) {
  const year_month_day date{
      year{y}, month{static_cast<unsigned>(m)}, day{static_cast<unsigned>(d)}};
  if (y < 1 || !date.ok()) return {};
  return sys_days{date};
}

// Reads a date such as "2026-05-06", "2026/5/6" or "20260506".
std::optional<sys_days> scan_iso_date(Scanner& in) {
  int y = 0, m = 0, d = 0;
  if (!in.number(4, y)) return {};
  const bool parted = in.one_of("-/");
  if (!in.number(2, m) && !(parted && in.number(1, m))) return {};
  if (in.one_of("-/") != parted) return {};
  if (!in.number(2, d) && !(parted && in.number(1, d))) return {};
  return valid(y, m, d);
}

// Reads a date such as "Wed, 06 May 2026" or "May 6, 2026". The day of the week may be missing, but
// not wrong.
std::optional<sys_days> scan_mail_date(Scanner& in) {
  const auto week_day = in.name("SunMonTueWedThuFriSat");
  if (week_day && !(in.one_of(",") && in.one_of(" "))) return {};
  constexpr std::string_view months = "JanFebMarAprMayJunJulAugSepOctNovDec";
  int y = 0, d = 0;
  auto m = in.name(months);
  const bool month_first = m.has_value();
  in.skip_letters();
  if (month_first && !in.one_of(" ")) return {};
  if (!in.one_or_two(d)) return {};
  if (month_first) in.one_of(",");
  if (!in.one_of(" ")) return {};
  if (!month_first) {
    m = in.name(months);
    in.skip_letters();
    if (!m || !in.one_of(" ")) return {};
  }
  if (!in.number(4, y)) return {};
  const auto date = valid(y, *m + 1, d);
  if (date && week_day && weekday{*date} != weekday{static_cast<unsigned>(*week_day)}) return {};
  return date;
}

// Reads a time such as "07:08", "7:08", "07:08:09.123" or "070809".
std::optional<milliseconds> scan_time_of_day(Scanner& in) {
  int h = 0, m = 0, s = 0, ms = 0;
  const bool short_hour = !in.number(2, h) && in.number(1, h);
  const bool colons = in.one_of(":");
  if (!colons && (short_hour || h == 0) && !in.digit_follows()) return {};
  if (!in.number(2, m)) return {};
  if (colons ? in.one_of(":") : in.digit_follows()) {
    if (!in.number(2, s)) return {};
    if (in.one_of(".,") && !scan_fraction(in, ms)) return {};
  }
  if (h > 23 || m > 59 || s > 59) return {};
  return hours{h} + minutes{m} + seconds{s} + milliseconds{ms};
}

}  // namespace

std::optional<CivilTime> parse_civil_time(std::string_view text) {
  Scanner in(text);
  const bool iso =
      text.size() >= 4 && text.substr(0, 4).find_first_not_of("0123456789") == text.npos;
  const auto date = iso ? scan_iso_date(in) : scan_mail_date(in);
  if (!date) return {};
  CivilTime out;
  out.clock = WallTime(*date);
  const auto rest = in.rest();
  const bool has_time = rest.size() > 1 && rest[1] >= '0' && rest[1] <= '9' && in.one_of("Tt ");
  if (has_time) {
    const auto time = scan_time_of_day(in);
    if (!time) return {};
    out.clock += *time;
  }
  if (in.rest().empty()) return out;
  const auto offset = scan_offset(in);
  if (!offset) return {};
  out.offset = minutes{*offset};
  return out;
}

std::optional<WallTime> parse_wall_time(std::string_view text) {
  const auto time = parse_civil_time(text);
  if (!time || !time->offset) return {};
  return time->clock - *time->offset;
}

std::string dump_wall_time(WallTime time) {
  const auto midnight = floor<days>(time);
  const year_month_day date{midnight};
  const hh_mm_ss clock{time - midnight};
  auto text = fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}",
                          static_cast<int>(date.year()),
                          static_cast<unsigned>(date.month()),
                          static_cast<unsigned>(date.day()),
                          clock.hours().count(),
                          clock.minutes().count(),
                          clock.seconds().count());
  if (clock.subseconds().count() != 0)
    text += fmt::format(".{:06}", clock.subseconds().count() * 1000);
  return text + "+00:00";
}

}  // namespace spilo::codec
