// The schedules of backups, and the jobs from the variable CRONTAB.
#pragma once

#include <sys/types.h>

#include <bitset>
#include <ctime>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "spilo/core/time.hpp"

namespace common {

// Points in time, described by the five fields of cron: minute, hour, day, month, weekday.
class Schedule {
 public:
  // Reads fields with lists, ranges, steps and English names, and the words @hourly, @daily,
  // @weekly, @monthly, @yearly and @reboot. Returns nothing for any other text.
  static std::optional<Schedule> parse(std::string_view text);

  bool matches(const std::tm& local) const noexcept;
  // Returns the latest scheduled time in UTC that is not after `now`. Returns nothing if the last
  // eight years had no such time.
  std::optional<spilo::WallTime> last(spilo::WallTime now) const;
  // True for @reboot: the job runs once, when the container starts.
  bool at_start() const noexcept { return at_start_; }

 private:
  bool includes_day(int month, int day, int weekday) const noexcept;

  std::bitset<60> minutes_;
  std::bitset<60> hours_;
  std::bitset<60> days_;
  std::bitset<60> months_;
  std::bitset<60> weekdays_;  // 0 is Sunday
  bool every_day_ = false;
  bool every_weekday_ = false;
  bool at_start_ = false;
};

struct Job {
  std::string name;  // for the log
  Schedule when;
  std::vector<std::string> command;
  std::map<std::string, std::string> environment;  // in addition to that of process 1
  // If set, returns the directory that comes first in PATH. It is called at each start of the job.
  std::function<std::string()> programs = nullptr;
};

// Splits a line of a crontab, such as "0 3 * * * vacuumdb --all", into a schedule and a command for
// the shell. Returns nothing if one of them is missing.
std::optional<Job> parse_crontab_line(std::string_view line);

// Starts jobs as children of this process. While a job is still running, it is not started again.
class Scheduler {
 public:
  // `json`: write the log's lines as JSON objects.
  Scheduler(std::vector<Job> jobs, std::time_t now, bool json = false);

  // Starts the jobs that became due since the last call. Returns the milliseconds until the next
  // call is needed, or -1 if there are no jobs.
  int start_due(std::time_t now);
  // If this child was a job, logs its result.
  void ended(pid_t child, int status, std::time_t now);
  // Sends SIGTERM to all running jobs, and starts no more jobs.
  void stop();

 private:
  struct Entry {
    Job job;
    pid_t child = 0;
    std::time_t started = 0;
  };
  void start(Entry& entry, std::time_t now);

  std::vector<Entry> entries_;
  bool json_;
  std::time_t minute_;  // the last minute that was checked, since 1970
  bool first_ = true;
  bool stopped_ = false;
};

}  // namespace common
