#include "backup/engine/wal.hpp"

#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <optional>
#include <system_error>

#include "backup/engine/archive.hpp"
#include "backup/engine/inherited_wal.hpp"
#include "backup/engine/repository_id.hpp"
#include "backup/engine/tools.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/files.hpp"

namespace backup {
namespace {

namespace fs = std::filesystem;
using namespace common;
using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

constexpr int missing = 1;            // for PostgreSQL, and from pgBackRest
constexpr int missing_for_walg = 74;  // since version 2.0; wal-g exits with 1 for errors
constexpr int other_content = 45;     // pgBackRest: the archive has another file with this name
constexpr int ends_recovery = 200;    // PostgreSQL ends the recovery with an error above 125

bool is_there(const fs::path& path) {
  std::error_code failure;
  return fs::exists(path, failure);
}

// If the data directory is a mount point, the agent keeps its marker inside (pg/datadir/places.cpp).
bool is_promoted(const WalRequest& request) {
  const auto data_dir = fs::path(request.target).parent_path().parent_path();
  return is_there(request.promotion) || is_there(data_dir / "spilo/pgsql_tmp/data.promoting");
}

// Returns true if a promotion loses nothing without this file. This is so in two cases. Either the
// server has the file itself, at least in part. Or the file is the history of a timeline that no
// server has started. PostgreSQL looks for such files to find an unused timeline number, but here
// the cluster's store makes sure that two servers never use the same number.
bool can_do_without(const fs::path& wal, const std::string& name) {
  if (is_there(wal / name)) return true;
  if (!name.ends_with(".history")) return false;
  std::error_code failure;
  for (const auto& entry : fs::directory_iterator(wal, failure)) {
    const auto other = entry.path().filename().string();
    const bool is_wal = other.size() >= 16 && other.find_first_not_of("0123456789ABCDEF") >= 8;
    if (is_wal && other.substr(0, 8) >= name.substr(0, 8)) return false;
  }
  return true;
}

// Remembers for some seconds which files the repository does not have. PostgreSQL asks for the same
// file several times, and starts this program each time.
class Answers {
 public:
  Answers(const WalRequest& request, const WalLimits& limits)
      : file_(fs::path(request.config).parent_path() / "missing-wal"), memory_(limits.memory) {
    std::ifstream in(file_);
    std::int64_t time = 0;
    for (std::string name; in >> time >> name;)
      if (time <= now() && now() - time <= memory_.count()) known_[name] = time;
  }
  bool has(const std::string& name) const { return known_.contains(name); }
  void add(const std::string& name) {
    known_[name] = now();
    std::string text;
    for (const auto& [key, time] : known_) text += fmt::format("{} {}\n", time, key);
    write_private(file_, text);
  }

 private:
  static std::int64_t now() {
    return std::chrono::duration_cast<WalLimits::Time>(Clock::now().time_since_epoch()).count();
  }
  std::string file_;
  WalLimits::Time memory_;
  std::map<std::string, std::int64_t> known_;
};

pid_t start_tool(const Words& command) {
  return start_process(command, {.ends_with_parent = true});
}

Words archive_get(const WalRequest& request) {
  Words command = pgbackrest(request.config, {});
  // Do not wait long for the repository. If the leader has failed, this replica connects to the
  // next leader only after this command has ended.
  if (!request.promotion.empty()) command.emplace_back("--io-timeout=5");
  if (!request.data_dir.empty()) command.push_back("--pg1-path=" + request.data_dir);
  command.insert(command.end(), {"archive-get", request.name, request.target});
  return command;
}

// Returns false if the server has ended or is shutting down. A server that shuts down waits for its
// archive_command, so more attempts to archive would delay the shutdown.
bool runs(const fs::path& wal) {
  const auto status = read_text(wal.parent_path().parent_path() / "postmaster.pid");
  return status.contains("\nready");
}

// Returns true if pgBackRest's message says that the stanza does not exist, or that it has another
// version of PostgreSQL than the data of this WAL file. The keeper mends both.
bool lacks_stanza(const std::string& message, const fs::path& wal) {
  const auto has = [&](const std::string& words) { return message.contains(words); };
  const auto major = data_major(wal.parent_path() / "..");
  return has("stanza-create") ||
         (has("stanza version ") && !has(fmt::format("stanza version {},", major)));
}

// With archive-async, pgBackRest archives ahead, and leaves a file SEGMENT.ok here for each success.
fs::path receipts_of(const std::string& config) {
  return fs::path(config).parent_path() / "archive" / stanza / "out";
}

// True if a running server waits for this file to be archived.
bool is_offered(const fs::path& path) {
  return is_there(path.parent_path() / "archive_status" / (path.filename().string() + ".ready")) &&
         is_there(path.parent_path().parent_path() / "postmaster.pid");
}

int push_wal(const std::string& config, const fs::path& path, const WalLimits& limits) {
  // After a restore of the cluster, other WAL can have the name of an old receipt.
  std::error_code absent;
  const auto name = path.filename().string();
  const auto receipt = receipts_of(config) / (name + ".ok");
  if (fs::last_write_time(receipt, absent) < fs::last_write_time(path, absent))
    fs::remove(receipt, absent);

  Words command{"pgbackrest",
                "--config=" + config,
                fmt::format("--stanza={}", stanza),
                "archive-push",
                path.string()};
  // The agent also archives WAL that no server offers, and on a disk without room for receipts. With
  // a history file, pgBackRest would also archive all inherited WAL ahead.
  if (!is_offered(path) || path.extension() == ".history")
    command.emplace_back("--no-archive-async");
  const auto deadline = Clock::now() + limits.preparation;
  for (;;) {
    const Launch how{.output = ::memfd_create("output", MFD_CLOEXEC), .ends_with_parent = true};
    const pid_t child = start_process(command, how);
    const auto status = child > 0 ? wait_for(child, 24h) : std::nullopt;
    const auto output = read_text(fmt::format("/proc/self/fd/{}", how.output));
    ::close(how.output);
    if (!lacks_stanza(output, path) || !runs(path) || Clock::now() + limits.retry >= deadline) {
      std::printf("%s", output.c_str());
      if (!status) return 1;
      return WIFEXITED(*status) ? WEXITSTATUS(*status) : 128 + WTERMSIG(*status);
    }
    ::poll(nullptr, 0, static_cast<int>(limits.retry.count()));
  }
}

// After a switchover, the former leader still archives. In a directory, two nodes that archive the
// same segment would write into the same temporary file.
void wait_for_former_leader(InheritedWal& inherited,
                            const std::string& config,
                            const fs::path& history,
                            const WalLimits& limits) {
  inherited.release_archived(config);
  auto deadline = Clock::now() + limits.former_leader;
  while (!inherited.waiting().empty() && runs(history) && Clock::now() < deadline) {
    ::poll(nullptr, 0, static_cast<int>(limits.retry.count()));
    const auto before = inherited.waiting().size();
    inherited.release_archived(config);
    if (inherited.waiting().size() < before) deadline = Clock::now() + limits.former_leader;
  }
  if (const auto count = inherited.waiting().size(); count > 0)
    std::printf("this server archives %zu WAL files of an earlier leader\n", count);
}

// ---- the recovery of a new cluster

// Runs `command` once. Returns 0 if it has got the file, `missing` if it has exited with `absent`, and
// nothing after an error.
std::optional<int> try_to_get(const Words& command, int absent, Clock::time_point deadline) {
  const pid_t child = start_tool(command);
  const auto left = std::chrono::duration_cast<WalLimits::Time>(deadline - Clock::now());
  const auto status = child > 0 ? wait_for(child, left) : std::nullopt;
  if (status == 0) return 0;
  if (status && WIFEXITED(*status) && WEXITSTATUS(*status) == absent) return missing;
  if (child > 0 && !status) ::kill(child, SIGKILL);
  return {};
}

int fail_to_read(const std::string& name) {
  std::printf("%s can't be read from the repository, so the recovery fails\n", name.c_str());
  return ends_recovery;
}

// Repeats `attempt` until it returns an exit status.
int insist(const std::string& name,
           const WalLimits& limits,
           const std::function<std::optional<int>(Clock::time_point)>& attempt) {
  const auto deadline = Clock::now() + limits.attempts;
  for (bool first = true;; first = false) {
    if (const auto status = attempt(deadline)) return *status;
    if (Clock::now() + limits.pause >= deadline) return fail_to_read(name);
    if (first) std::printf("%s can't be read from the repository; trying again\n", name.c_str());
    ::poll(nullptr, 0, static_cast<int>(limits.pause.count()));
  }
}

// One request of a server that recovers a backup. PostgreSQL takes each missing file for the end of
// the archive, so this class checks that nothing follows.
class StrictRequest {
 public:
  StrictRequest(const WalRequest& request, const WalLimits& limits)
      : request_(request),
        prefetch_deadline_(Clock::now() + limits.prefetch),
        name_(request.name),
        files_(request.config),
        data_dir_(fs::absolute(request.target).parent_path().parent_path()) {}

  std::optional<int> attempt(Clock::time_point deadline) {
    const auto last = first_line(files_.last);
    if (is_segment(name_) && is_segment(last) && name_.substr(8) > last.substr(8)) return at_end();
    if (take_prefetched()) return 0;
    const auto status = try_to_get(archive_get(request_), missing, deadline);
    const int major = data_major(data_dir_);
    if (status == 0 || major == 0) return status;
    if (status && !is_segment(name_) && !may_hide_timeline()) return missing;

    const auto archive =
        list_archive(request_.config, std::to_string(major), data_system_id(data_dir_));
    if (!archive) return {};
    if (archive->partial.contains(name_) && segment_after(*archive, route(), name_).empty())
      return get_partial(deadline);
    if (archive->segments.contains(name_)) return unreadable(name_);
    if (!status) return {};
    return is_segment(name_) ? without_segment(*archive) : without_history(*archive);
  }

 private:
  bool take_prefetched() const {
    const auto file = files_.prefetched + "/" + name_;
    while (is_there(file + RecoveryFiles::unfinished) && Clock::now() < prefetch_deadline_)
      ::poll(nullptr, 0, 2);

    std::error_code failure;
    fs::remove(file + RecoveryFiles::unfinished, failure);  // a late download would never be taken
    fs::rename(file, request_.target, failure);
    if (failure != std::errc::cross_device_link) return !failure;
    const bool copied =
        fs::copy_file(file, request_.target, fs::copy_options::overwrite_existing, failure);
    fs::remove(file, failure);
    return copied;
  }

  // The file is damaged, unless it has just arrived. It is no use to wait as for an outage.
  std::optional<int> unreadable(const std::string& file) {
    constexpr int most_failures = 5;
    return ++failures_ < most_failures ? std::nullopt : std::optional(fail_to_read(file));
  }

  // The WAL ends inside of this file, so the server asks for no further one.
  std::optional<int> get_partial(Clock::time_point deadline) {
    auto request = request_;
    request.name += ".partial";
    if (try_to_get(archive_get(request), missing, deadline) != 0) return unreadable(request.name);
    at_end();
    return 0;
  }

  // Returns the timeline that the server follows, and its ancestors. The server has fetched their
  // history before it asks for a segment.
  std::set<Timeline> route() const {
    std::string newest;
    std::error_code failure;
    for (const auto& entry : fs::directory_iterator(data_dir_ / "pg_wal", failure))
      if (entry.path().extension() == ".history")
        newest = std::max(newest, entry.path().filename().string());
    std::set<Timeline> out{timeline_of(newest)};
    for (const auto& fork : parse_forks(read_text(data_dir_ / "pg_wal" / newest)))
      out.insert(fork.parent);
    return out;
  }

  // At its start, a server looks for the latest timeline up to the first missing history file.
  bool may_hide_timeline() const {
    constexpr std::string_view start = "START WAL LOCATION: ", file = "(file ";
    const auto label = first_line(data_dir_ / "backup_label");
    if (!label.starts_with(start) || !label.contains(file)) return false;
    const auto own = timeline_of(label.substr(label.find(file) + file.size()));
    return timeline_of(name_) > std::max(own, *route().rbegin());
  }

  // Such a recovery fails by itself if it ends early. It can also ask for a segment behind its target.
  bool has_target() const {
    const auto settings = "\n" + read_text(data_dir_ / "postgresql.auto.conf");
    return std::ranges::any_of(std::array{"time", "lsn", "xid", "name"}, [&](const char* kind) {
      const auto line = fmt::format("\nrecovery_target_{} = '", kind);
      const auto at = settings.rfind(line);
      return at != settings.npos && settings[at + line.size()] != '\'';
    });
  }

  int at_end() const {
    if (is_there(files_.last)) write_private(files_.complete, "");
    return missing;
  }

  int without_segment(const Archive& archive) const {
    const auto timelines = route();
    const auto later = segment_after(archive, timelines, name_);
    if (later.empty()) return at_end();
    std::printf("the archive has a gap: it lacks %s, but has %s\n", name_.c_str(), later.c_str());
    // The server would go on with this segment of an older timeline, which has abandoned changes.
    const bool has_twin = std::ranges::any_of(timelines, [&](Timeline older) {
      return archive.segments.contains(fmt::format("{:08X}{}", older, name_.substr(8)));
    });
    return !has_twin && (is_there(files_.ends_at_gap) || has_target()) ? at_end() : ends_recovery;
  }

  int without_history(const Archive& archive) const {
    const auto later = archive.segments.lower_bound(name_.substr(0, 8));
    if (later == archive.segments.end()) return missing;
    std::printf("the archive has a gap: it lacks %s, but has %s\n", name_.c_str(), later->c_str());
    return ends_recovery;
  }

  const WalRequest& request_;
  Clock::time_point prefetch_deadline_;
  const std::string& name_;
  RecoveryFiles files_;
  fs::path data_dir_;
  int failures_ = 0;
};

}  // namespace

RecoveryFiles::RecoveryFiles(const std::string& config)
    : last(config + ".last-wal"),
      ends_at_gap(config + ".ends-at-gap"),
      complete(config + ".complete"),
      prefetched(config + ".prefetched") {}

int get_wal(const WalRequest& request, const WalLimits& limits) {
  if (request.promotion.empty()) {
    StrictRequest strict(request, limits);
    return insist(request.name, limits, [&](auto deadline) { return strict.attempt(deadline); });
  }
  const auto own = fs::path(request.target).parent_path();
  const std::string no_answer = "-";
  const bool dispensable = can_do_without(own, request.name);
  Answers answers(request, limits);
  if (is_promoted(request)) {
    // If restore_command finds no history file, PostgreSQL uses its own copy. So do not ask the
    // repository.
    if (request.name.ends_with(".history") && is_there(own / request.name)) return missing;
    if (answers.has(request.name) || (dispensable && answers.has(no_answer))) return missing;
  }
  pid_t child = start_tool(archive_get(request));
  if (child < 0) return missing;
  std::optional<Clock::time_point> deadline;
  for (;;) {
    const auto status = wait_for(child, 20ms);
    if (status && *status == 0) return 0;
    if (status && WIFEXITED(*status) && WEXITSTATUS(*status) == missing) {
      answers.add(request.name);
      return missing;
    }
    // The promotion can begin while pgBackRest is still waiting for the repository. From then on,
    // the wait is limited.
    if (!deadline && is_promoted(request))
      deadline = Clock::now() + (dispensable ? limits.dispensable : limits.needed);
    if (deadline && Clock::now() >= *deadline) {
      if (!status) ::kill(child, SIGKILL);
      answers.add(no_answer);
      answers.add(request.name);
      std::printf("the repository %s, so the server is promoted without getting %s from it\n",
                  status ? "answers with errors" : "does not answer",
                  request.name.c_str());
      return missing;
    }
    if (!status) continue;
    // The repository has answered with an error. A replica asks again later, and can also get the
    // WAL from its leader. A promotion would end without a file that it needs, so ask again.
    if (!deadline || dispensable) {
      answers.add(no_answer);
      return missing;
    }
    ::poll(nullptr, 0, static_cast<int>(limits.retry.count()));
    child = start_tool(archive_get(request));
    if (child < 0) return missing;
  }
}

int get_walg_wal(const WalRequest& request, const WalLimits& limits) {
  const auto command = wal_g(request.config, {"wal-fetch", request.name, request.target});
  return insist(request.name, limits, [&](auto deadline) {
    return try_to_get(command, missing_for_walg, deadline);
  });
}

int put_wal(const std::string& config, const std::string& path, const WalLimits& limits) {
  const auto has_right_repository = [&] {
    const auto obstacle = archiving_obstacle(config, ".");  // archive_command runs in data_dir
    if (obstacle.empty()) return true;
    std::printf("%s\n", obstacle.c_str());
    std::error_code ignored;
    fs::remove_all(receipts_of(config), ignored);
    return false;
  };
  std::optional<InheritedWal> inherited;
  if (path.ends_with(".history") && is_offered(path)) inherited.emplace(path);

  if (!has_right_repository()) return 1;
  // The copy of the server that has written a segment must not block all later WAL.
  if (const int status = push_wal(config, path, limits);
      status != 0 && !(status == other_content && InheritedWal::is_marked(path)))
    return status;
  if (inherited) wait_for_former_leader(*inherited, config, path, limits);
  // If the mount has gone meanwhile, pgBackRest has written the file into the mount point.
  return has_right_repository() ? 0 : 1;
}

std::string walg_restore_command(const std::string& variables) {
  return fmt::format(R"(spilo-appliance get-walg-wal "{}" %f "%p")", variables);
}

}  // namespace backup
