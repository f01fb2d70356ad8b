#include "backup/engine/keeper/reporter.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <utility>

#include "common/system/files.hpp"
#include "common/system/log.hpp"
#include "spilo/core/json.hpp"

namespace backup {

using namespace common;

void Reporter::say(std::string_view level, std::string_view sentence) const {
  write_log(json_, fmt::format("{}backup: {}", level, sentence));
}

// Returns all problems in one text, so that a lasting problem hides no other one.
std::string Reporter::log_problems(const std::vector<Problem>& problems) {
  std::string out;
  auto earlier = std::exchange(remind_at_, {});
  for (const auto& [topic, sentence] : problems) {
    if (sentence.empty()) continue;
    out += (out.empty() ? "" : ". Also, ") + sentence;
    if (topic.empty()) continue;

    auto& due = remind_at_[topic] = earlier[topic];
    if (Clock::now() < due) continue;
    say("warning: ", sentence);
    due = Clock::now() + std::chrono::hours(1);
  }
  return out;
}

void Reporter::publish(const BackupReport& report) {
  namespace json = spilo::json;
  auto status = json::Value::object();
  status.set("last", report.last == nullptr ? json::Value() : json::Value(report.last->stop));
  if (report.last != nullptr) status.set("type", report.last->type);
  if (auto text = log_problems(report.problems); !text.empty()) status.set("problem", text);

  // The agent writes each change of this report to the store. If only the time of the last archived
  // WAL has changed, write the report at most once a minute.
  const auto rest = json::dump(status);
  if (rest == published_ && (report.archived == published_wal_ || Clock::now() < publish_at_))
    return;
  status.set("archived", report.archived ? json::Value(*report.archived) : json::Value());
  if (!write_private(file_, json::dump(status))) return;
  published_ = rest;
  published_wal_ = report.archived;
  publish_at_ = Clock::now() + std::chrono::minutes(1);
}

void Reporter::withdraw() {
  ::unlink(file_.c_str());
  published_.clear();
  remind_at_.clear();
}

}  // namespace backup
