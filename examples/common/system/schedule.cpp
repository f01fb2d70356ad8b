#include "common/system/schedule.hpp"

#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <span>
#include <utility>

#include "common/system/log.hpp"
#include "common/system/process.hpp"
#include "core/numbers.hpp"
#include "model/spelling.hpp"

namespace common {
namespace {

constexpr std::array<std::string_view, 12> month_names = {
    "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"};
constexpr std::array<std::string_view, 7> weekday_names = {
    "sun", "mon", "tue", "wed", "thu", "fri", "sat"};

// Removes the first part of `text`, up to the separator, and returns it.
std::string_view next_part(std::string_view& text, char separator) {
  const auto end = text.find(separator);
  const auto part = text.substr(0, end);
  text.remove_prefix(end == text.npos ? text.size() : end + 1);
  return part;
}

std::string_view next_word(std::string_view& text) {
  constexpr std::string_view blanks = " \t";
  text.remove_prefix(std::min(text.find_first_not_of(blanks), text.size()));
  const auto word = text.substr(0, text.find_first_of(blanks));
  text.remove_prefix(word.size());
  return word;
}

// One of the five fields of a schedule: the range of its values, and the names of the values.
struct Field {
  int lowest;
  int highest;
  std::span<const std::string_view> names;

  std::optional<int> value(std::string_view text) const {
    const auto name = std::ranges::find(names, spilo::lower_case(text));
    if (name != names.end()) return lowest + static_cast<int>(name - names.begin());
    const auto out = spilo::exact_number<int>(text);
    if (!out || *out < lowest || *out > highest) return {};
    return out;
  }

  bool parse(std::string_view text, std::bitset<60>& out) const {
    if (text.empty() || text.back() == ',') return false;
    while (!text.empty()) {
      auto range = next_part(text, ',');
      const bool stepped = range.contains('/');
      auto bounds = next_part(range, '/');
      const int step = stepped ? spilo::exact_number<int>(range).value_or(0) : 1;
      if (step < 1) return false;
      std::optional<int> first = lowest;
      std::optional<int> last = highest;
      if (bounds != "*") {
        const bool single = !bounds.contains('-');
        first = value(next_part(bounds, '-'));
        last = !single ? value(bounds) : stepped ? std::optional(highest) : first;
      }
      if (!first || !last || *first > *last) return false;
      for (int at = *first; at <= *last; at += step) out.set(static_cast<std::size_t>(at));
    }
    return true;
  }
};

std::time_t minute_of(std::time_t time) {
  return time / 60;
}

}  // namespace

std::optional<Schedule> Schedule::parse(std::string_view text) {
  constexpr std::pair<std::string_view, std::string_view> short_forms[] = {
      {"@hourly", "0 * * * *"},
      {"@daily", "0 0 * * *"},
      {"@midnight", "0 0 * * *"},
      {"@weekly", "0 0 * * 0"},
      {"@monthly", "0 0 1 * *"},
      {"@yearly", "0 0 1 1 *"},
      {"@annually", "0 0 1 1 *"}};
  Schedule out;
  if (text == "@reboot") {
    out.at_start_ = true;
    return out;
  }
  for (const auto& [name, fields] : short_forms)
    if (text == name) text = fields;
  const auto minute = next_word(text);
  const auto hour = next_word(text);
  const auto day = next_word(text);
  const auto month = next_word(text);
  const auto weekday = next_word(text);
  if (!next_word(text).empty() || !Field{0, 59, {}}.parse(minute, out.minutes_) ||
      !Field{0, 23, {}}.parse(hour, out.hours_) || !Field{1, 31, {}}.parse(day, out.days_) ||
      !Field{1, 12, month_names}.parse(month, out.months_) ||
      !Field{0, 7, weekday_names}.parse(weekday, out.weekdays_))
    return {};
  if (out.weekdays_.test(7)) out.weekdays_.set(0);
  out.every_day_ = day.starts_with('*');
  out.every_weekday_ = weekday.starts_with('*');
  return out;
}

bool Schedule::includes_day(int month, int day, int weekday) const noexcept {
  const bool by_day = days_.test(static_cast<std::size_t>(day));
  const bool by_weekday = weekdays_.test(static_cast<std::size_t>(weekday));
  // As in cron: if both the day and the weekday are restricted, a date needs to match only one of
  // them.
  return months_.test(static_cast<std::size_t>(month)) &&
         (every_day_ || every_weekday_ ? by_day && by_weekday : by_day || by_weekday);
}

bool Schedule::matches(const std::tm& local) const noexcept {
  return !at_start_ && minutes_.test(static_cast<std::size_t>(local.tm_min)) &&
         hours_.test(static_cast<std::size_t>(local.tm_hour)) &&
         includes_day(local.tm_mon + 1, local.tm_mday, local.tm_wday);
}

std::optional<spilo::WallTime> Schedule::last(spilo::WallTime now) const {
  using namespace std::chrono;
  const auto today = floor<days>(now);
  constexpr int longest = 366 * 8;  // from one 29 February to the next, across a year like 2100
  for (int back = 0; back < longest && !at_start_; ++back) {
    const sys_days day = today - days(back);
    const year_month_day date(day);
    if (!includes_day(static_cast<int>(static_cast<unsigned>(date.month())),
                      static_cast<int>(static_cast<unsigned>(date.day())),
                      static_cast<int>(weekday(day).c_encoding())))
      continue;
    for (int minute = 24 * 60 - 1; minute >= 0; --minute) {
      const auto time = day + minutes(minute);
      if (time <= now && hours_.test(static_cast<std::size_t>(minute / 60)) &&
          minutes_.test(static_cast<std::size_t>(minute % 60)))
        return time_point_cast<spilo::WallTime::duration>(time);
    }
  }
  return {};
}

std::optional<Job> parse_crontab_line(std::string_view line) {
  auto rest = line;
  rest.remove_prefix(std::min(rest.find_first_not_of(" \t"), rest.size()));
  const auto begin = rest;
  const int fields = rest.starts_with('@') ? 1 : 5;
  for (int i = 0; i < fields; ++i) next_word(rest);
  const auto when = Schedule::parse(begin.substr(0, begin.size() - rest.size()));
  std::string command;
  for (const char letter : rest) {
    // In a crontab, each percent sign needs a backslash before it. Remove this backslash.
    if (letter == '%' && command.ends_with('\\')) command.pop_back();
    if (!command.empty() || (letter != ' ' && letter != '\t')) command += letter;
  }
  if (!when || command.empty()) return {};
  return Job{command, *when, {"/bin/sh", "-c", command}, {}};
}

Scheduler::Scheduler(std::vector<Job> jobs, std::time_t now, bool json)
    : json_(json), minute_(minute_of(now)) {
  for (auto& job : jobs) entries_.push_back({std::move(job)});
}

int Scheduler::start_due(std::time_t now) {
  if (entries_.empty() || stopped_) return -1;
  // Limit in minutes. If the clock was set forward or back by more than this, jobs of the skipped
  // time do not run. If it was set back by less, no job runs a second time.
  constexpr std::time_t changed = 180;
  const auto minute = minute_of(now);
  if (minute > minute_ + changed || minute + changed < minute_) minute_ = minute - 1;
  std::vector<bool> due(entries_.size());
  for (; minute_ < minute; ++minute_) {
    const std::time_t at = (minute_ + 1) * 60;
    std::tm local{};
    ::localtime_r(&at, &local);
    for (std::size_t i = 0; i < entries_.size(); ++i)
      due[i] = due[i] || entries_[i].job.when.matches(local);
  }
  for (std::size_t i = 0; i < entries_.size(); ++i)
    if (due[i] || (first_ && entries_[i].job.when.at_start())) start(entries_[i], now);
  first_ = false;
  return static_cast<int>(60 - now % 60) * 1000;
}

void Scheduler::start(Entry& entry, std::time_t now) {
  if (entry.child > 0) {
    write_log(
        json_,
        fmt::format(
            "job '{}' is due, but has been running for {} s", entry.job.name, now - entry.started));
    return;
  }
  entry.started = now;
  Launch how{.environment = entry.job.environment, .own_session = true};
  if (entry.job.programs) how.environment["PATH"].insert(0, entry.job.programs() + ":");
  entry.child = start_process(entry.job.command, how);
  if (entry.child < 0) write_log(json_, fmt::format("job '{}' can't be started", entry.job.name));
}

void Scheduler::ended(pid_t child, int status, std::time_t now) {
  const auto entry = std::ranges::find(entries_, child, &Entry::child);
  if (entry == entries_.end()) return;
  entry->child = 0;
  const auto result = WIFSIGNALED(status) ? fmt::format("was ended by signal {}", WTERMSIG(status))
                      : WEXITSTATUS(status) == 0
                          ? std::string("succeeded")
                          : fmt::format("failed with exit status {}", WEXITSTATUS(status));
  write_log(json_,
            fmt::format("job '{}' {} after {} s", entry->job.name, result, now - entry->started));
}

void Scheduler::stop() {
  stopped_ = true;
  for (const auto& entry : entries_)
    if (entry.child > 0) ::kill(-entry.child, SIGTERM);
}

}  // namespace common
