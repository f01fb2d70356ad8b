// Writes the keeper's log, and the file from which the agent takes the state of the backups for
// `spiloctl list`, doctor and the metrics.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "backup/engine/catalog.hpp"

namespace backup {

struct Problem {
  // The log repeats a topic only after an hour, even if its sentence changes. Empty: the owner of
  // the problem has logged it.
  std::string topic;
  std::string sentence;  // empty: there is no problem
  bool empty() const { return sentence.empty(); }
};

struct BackupReport {
  const Backup* last = nullptr;
  std::optional<std::int64_t> archived;  // when the last WAL was archived
  std::vector<Problem> problems;
};

class Reporter {
 public:
  // `json`: write the log's lines as JSON objects.
  Reporter(const Backups& plan, bool json) : file_(status_file(plan.server.run_dir)), json_(json) {}

  // `level` is empty, "warning: " or "error: ".
  void say(std::string_view level, std::string_view sentence) const;
  void publish(const BackupReport& report);
  void withdraw();

 private:
  using Clock = std::chrono::steady_clock;

  std::string log_problems(const std::vector<Problem>& problems);

  const std::string file_;
  const bool json_;
  std::map<std::string, Clock::time_point> remind_at_;  // by topic
  std::string published_;
  std::optional<std::int64_t> published_wal_;
  Clock::time_point publish_at_{};
};

}  // namespace backup
