#include "backup/tool/verify_schedule.hpp"

#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include <algorithm>
#include <ctime>
#include <stdexcept>
#include <utility>

#include "backup/tool/cluster_keys.hpp"
#include "backup/tool/verify.hpp"
#include "common/system/log.hpp"
#include "common/system/process.hpp"
#include "model/verification.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;
using spilo::Verification;

constexpr std::int64_t seconds_per_hour = 3600;
constexpr std::int64_t verify_retry = 6 * seconds_per_hour;
constexpr auto due_pace = 10s;  // between two reads of the store while a verification is due

std::chrono::seconds until_next_minute() {
  return std::chrono::seconds(61 - std::time(nullptr) % 60);
}

bool has_backup(const spilo::ClusterView& view) {
  return std::ranges::any_of(view.members, [](const spilo::Member& member) {
    return member.backup.get_int("last").has_value();
  });
}

class Verifier {
 public:
  explicit Verifier(const NodeBackups& node) : node_(node) {}

  [[noreturn]] void work() {
    for (std::string told;;) {
      auto pause = until_next_minute();
      try {
        pause = look();
        told.clear();
      } catch (const std::exception& problem) {
        if (node_.plan.verify && std::exchange(told, problem.what()) != problem.what())
          write_log(false, fmt::format("warning: backup: no verification can begin: {}", told));
      }
      ::poll(nullptr, 0, static_cast<int>(std::chrono::milliseconds(pause).count()));
    }
  }

 private:
  bool leads(const spilo::ClusterView& view) const {
    return view.leader && view.leader->holder.str() == node_.plan.server.name;
  }

  // Returns the time until the next look.
  std::chrono::seconds look() {
    const std::int64_t now = std::time(nullptr);
    update_verification(node_, [&](Verification& own) {
      own.running = false;
      own.scheduled = node_.plan.verify ? std::optional(own.scheduled.value_or(now)) : std::nullopt;
    });
    clean_up_verification(node_);

    const auto view = read_cluster(node_);
    const auto all = cluster_verification(view);
    const auto own = update_verification(
        node_, [&](Verification& record) { record.last = std::max(record.last, all.last); });
    const auto due =
        node_.plan.verify ? verification_due(*node_.plan.verify, own, now) : std::nullopt;
    if (!due || all.running) return until_next_minute();
    if (!has_backup(view)) return due_pace;

    const auto next = next_verifier(view, *due, now);
    // The store can still lack this node's last failure.
    const bool has_failed = own.failed >= std::max(*due, now - verify_retry);
    if (next == node_.plan.server.name && !has_failed)
      verify();
    else if (leads(view) && next.empty() && all.failed < *due && now > *due + seconds_per_hour)
      record_failed_verification(node_,
                                 fmt::format("no replica with {} streams",
                                             node_.plan.names[BackupField::verify_schedule]));
    return due_pace;
  }

  void verify() {
    update_verification(node_, [](Verification& own) { own.running = true; });
    write_log(false, "backup: the verification begins");
    const pid_t child = ::fork();
    if (child == 0) ::_exit(verify_as_child());

    std::optional<int> status;
    while (child > 0 && !(status = wait_for(child, due_pace)))
      if (has_become_leader()) ::kill(child, SIGTERM);
    if (!status || !WIFEXITED(*status))
      record_failed_verification(node_, "its process was killed, perhaps for a lack of memory");
    update_verification(node_, [](Verification& own) { own.running = false; });
    clean_up_verification(node_);
  }

  int verify_as_child() const {
    ::prctl(PR_SET_PDEATHSIG, SIGTERM);
    try {
      verify_backup(node_, Occasion::schedule);
      return 0;
    } catch (const std::exception& problem) {
      write_log(false, fmt::format("error: backup: {}", problem.what()));
      return 1;
    }
  }

  bool has_become_leader() const {
    try {
      return leads(read_cluster(node_));
    } catch (const std::runtime_error&) {
      return false;  // a node needs the store to take the lock
    }
  }

  const NodeBackups& node_;
};

}  // namespace

std::optional<std::int64_t> verification_due(const Schedule& schedule,
                                             const Verification& record,
                                             std::int64_t now) {
  const auto since = record.last.value_or(record.scheduled.value_or(now));
  if (const auto time = schedule.last(spilo::WallTime(std::chrono::seconds(now)))) {
    const auto due = std::chrono::floor<std::chrono::seconds>(*time).time_since_epoch().count();
    if (due > since) return due;
  }
  if (!record.last && now >= since + seconds_per_hour) return since + seconds_per_hour;
  return {};
}

std::string next_verifier(const spilo::ClusterView& view, std::int64_t due, std::int64_t now) {
  std::string out;
  for (const auto& member : view.members) {
    const auto record = Verification::of(member);
    if (record.running) return {};
    const bool leads = view.leader && view.leader->holder == member.name;
    const bool is_free = !leads && member.replication_state == "streaming" && record.scheduled &&
                         record.failed < std::max(due, now - verify_retry);
    if (is_free && (out.empty() || member.name.str() < out)) out = member.name.str();
  }
  return out;
}

void follow_verify_schedule(const NodeBackups& node) {
  Verifier(node).work();
}

pid_t keep_verifying(const NodeBackups& node) {
  std::fflush(stdout);
  if (const pid_t child = ::fork(); child != 0) return child;
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  follow_verify_schedule(node);
}

}  // namespace backup
