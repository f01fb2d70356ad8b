#include "backup/engine/backup_keeper.hpp"

#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <optional>
#include <utility>

#include "backup/engine/background.hpp"
#include "backup/engine/keeper/replica_backups.hpp"
#include "backup/engine/keeper/reporter.hpp"
#include "backup/engine/keeper/repository_watch.hpp"
#include "backup/engine/keeper/server_problems.hpp"
#include "backup/engine/repository_id.hpp"
#include "backup/engine/repository_use.hpp"
#include "backup/engine/tools.hpp"
#include "common/postgres/data_directory.hpp"
#include "common/system/log.hpp"

namespace backup {
namespace {

using namespace common;
using namespace std::chrono_literals;
using Clock = std::chrono::steady_clock;

constexpr auto pace = 5s;            // between two looks at the server
constexpr auto first_pace = 1s;      // the same, while it is down or the repository is not prepared
constexpr auto retry_pause = 30s;    // after an expiry that has failed, or a lock that was taken
constexpr auto first_patience = 1h;  // after that, the first backup is late

constexpr std::string_view expiry = "expiry of old backups";

std::string_view name_of(std::string_view type) {
  return type == "full"   ? "full backup"
         : type == "diff" ? "differential backup"
                          : "incremental backup";
}

void pause_for(std::chrono::milliseconds time) {
  ::poll(nullptr, 0, static_cast<int>(time.count()));
}

std::chrono::seconds seconds_since(Clock::time_point start) {
  return std::chrono::duration_cast<std::chrono::seconds>(Clock::now() - start);
}

// A backup or an expiry. pgBackRest's locks are local to a node, so only the lock of the cluster
// keeps two nodes from changing the repository at once. A job therefore ends with its leader.
struct RepositoryJob {
  RepositoryJob(const Words& words, std::string_view what, std::string under)
      : command(words), name(what), leader(std::move(under)) {}

  BackgroundCommand command;
  std::string_view name;
  std::string leader;
  Clock::time_point began = Clock::now();
};

class Keeper {
 public:
  Keeper(const Backups& plan, bool json) : plan_(plan), server_(plan.server), log_(plan, json) {}

  [[noreturn]] void work() {
    for (;;) {
      const auto state = ask_server(server_);
      if (state) backup_server_.keep_running(plan_.options.from_replica && state->primary);
      if (state) follow_server(*state);
      if (job_) follow_job(state);
      if (state) {
        const bool fresh = repository_.update(*state, job_.has_value());
        if (state->primary && repository_.is_usable()) note_use(*state);
        if (!job_ && repository_.is_usable()) start_job(*state, fresh);
      }
      report(state);

      const bool settled = state && !(state->primary && repository_.awaits_preparation());
      const auto pause = settled ? pace : first_pace;
      if (job_)
        job_->command.wait(pause);
      else
        pause_for(pause);
    }
  }

 private:
  // The system identifier changes when the server answers for the first time, and after a major
  // upgrade.
  void follow_server(const ServerState& state) {
    note_system_id(server_.data_dir, state.system_id);
    const bool new_data = std::exchange(system_id_, state.system_id) != state.system_id;
    const bool new_role = std::exchange(primary_, state.primary) != state.primary;
    if (new_data) {
      if (job_) cancel_job("the data were upgraded");
      data_since_ = Clock::now();
    }
    if (!new_data && !new_role) return;

    backup_at_ = expire_at_ = {};
    failures_ = 0;
    backup_problem_ = expiry_problem_ = {};
    expired_with_.reset();
  }

  void note_use(const ServerState& state) {
    // A new repository and the archive of an upgrade need the note, too.
    const auto libraries =
        saved_repository_id(server_.data_dir) + repository_.catalog().archive + state.libraries;
    if (std::exchange(libraries_, libraries) != libraries) {
      has_noted_libraries_ = state.libraries.empty();
      note_use_at_ = {};
    }

    if (Clock::now() < note_use_at_) return;
    note_use_at_ = Clock::now() + repository_use_pace;
    if (!has_noted_libraries_) has_noted_libraries_ = note_libraries(plan_, state.libraries);
    note_repository_use(plan_);
  }

  // ---- running jobs

  // `fresh`: the catalog was just read. An older one could lack a backup with errors.
  void start_job(const ServerState& state, bool fresh) {
    if (std::exchange(has_made_backup_, false)) judge_backup();
    if (state.primary && fresh) start_expiry();
    if (!job_ && state.archives && Clock::now() >= backup_at_) start_backup(state, fresh);
  }

  void follow_job(const spilo::Result<ServerState>& state) {
    const auto outcome = job_->command.wait(0ms);
    if (!outcome) {
      if (has_stopped_leading(job_->leader, server_, state))
        cancel_job(job_->leader + " has stopped leading");
      return;
    }

    if (job_->name == expiry)
      end_expiry(*outcome);
    else
      end_backup(*outcome);
    job_.reset();
    repository_.look_soon();
  }

  void cancel_job(std::string_view reason) {
    log_.say("", fmt::format("the {} is cancelled, because {}", job_->name, reason));
    job_.reset();
    repository_.look_soon();
  }

  // ---- backups

  void start_backup(const ServerState& state, bool fresh) {
    const auto& catalog = repository_.catalog();
    const bool urgent = state.primary && repository_.needs_backup();
    auto type = due_backup(plan_, catalog, wall_now());
    if (type.empty() && urgent) type = "incr";
    int number = 1;
    for (const int further : plan_.further_repositories) {
      if (!type.empty()) break;
      if (!fresh) return;
      const auto listed = read_catalog(own_conf(server_.run_dir), "its password", further);
      if (!listed) return backup_failed(fmt::format("repo{} {}", further, listed.error().detail()));
      type = due_backup(plan_, *listed, wall_now());
      number = further;
    }
    if (type.empty()) {
      backup_problem_ = {};  // an operator may have made the backup that has failed here
      return;
    }
    const auto ready_for = std::chrono::floor<std::chrono::seconds>(repository_.usable_for());
    if (first_backup_waits(catalog, ready_for, state.gives_copy)) {
      if (state.gives_copy && !std::exchange(waits_for_copy_, true))
        log_.say("", "the first backup begins when the replicas have been copied");
      return;
    }
    if (!makes_backups(state, urgent)) return;

    // A primary goes on with its backups while the store is unavailable.
    const auto leader = leader_of(server_).value_or(state.primary ? server_.name : "");
    if (leader.empty() || state.primary != (leader == server_.name)) return;
    auto options = state.primary ? Words() : leader_options(server_);
    if (!options) return backup_failed(options.error().detail());

    if (number > 1)
      for (auto& word : further_backup_options(number, catalog))
        options->push_back(std::move(word));
    options->insert(options->end(), {"--type=" + type, "backup"});
    job_.emplace(pgbackrest(own_conf(server_.run_dir), *options), name_of(type), leader);
    log_.say("",
             fmt::format("the {} to {} begins",
                         job_->name,
                         number == 1 ? plan_.own.address : fmt::format("repo{}", number)));
  }

  bool makes_backups(const ServerState& state, bool urgent) const {
    if (!plan_.options.from_replica || urgent) return state.primary;
    const auto chosen = chosen_replica(server_);
    return chosen && (chosen->empty() ? state.primary : *chosen == server_.name);
  }

  void end_backup(const Outcome& outcome) {
    if (is_locked(outcome)) {
      backup_at_ = Clock::now() + retry_pause;
      return log_.say("", fmt::format("the {} waits for another command", job_->name));
    }
    if (!outcome.ok()) {
      // If the repository is full, no backup can succeed before an expiry.
      expired_with_.reset();
      return backup_failed(
          fmt::format("the {} failed: {}{}", job_->name, outcome.words(), advice_for(outcome)));
    }

    backup_problem_ = {};
    has_made_backup_ = true;
    log_.say("",
             fmt::format(
                 "the {} is complete after {} s", job_->name, seconds_since(job_->began).count()));
    if (const auto remarks = one_line(outcome.output); !remarks.empty())
      log_.say("warning: ", remarks);
  }

  std::string advice_for(const Outcome& outcome) const {
    if (!outcome.output.contains("is not later than latest backup label")) return {};
    return fmt::format(
        ". The clock was ahead when the last backup was made. Set another {}, such as -2, on each "
        "node, restart the nodes, and run `{}`",
        plan_.names[BackupField::suffix],
        forget_repository_command());
  }

  void judge_backup() {
    const auto& backups = repository_.catalog().backups;
    if (backups.empty() || backups.back().missing_file.empty())
      failures_ = 0;
    else
      backup_failed(fmt::format("the backup {} is incomplete", backups.back().label));
  }

  void backup_failed(const std::string& why) {
    const auto pause = std::min<std::chrono::seconds>(30s * (1 << std::min(failures_, 6)), 30min);
    ++failures_;
    backup_at_ = Clock::now() + pause;
    backup_problem_.sentence = why;
    log_.say("error: ", fmt::format("{}; the next attempt begins in {} s", why, pause.count()));
  }

  // ---- expiry

  std::string newest_label() const {
    const auto& backups = repository_.catalog().backups;
    return backups.empty() ? std::string() : backups.back().label;
  }

  // An expiry follows each new backup, whichever node or operator has made it.
  void start_expiry() {
    if (expired_with_ == newest_label() || Clock::now() < expire_at_) return;
    if (newest_label().empty() && backup_problem_.empty()) return;
    if (!repository_.newest_backups_are_checked() || !leads(server_)) return;
    expired_with_ = newest_label();
    job_.emplace(expire_command(plan_, repository_.catalog()), expiry, server_.name);
  }

  void end_expiry(const Outcome& outcome) {
    if (outcome.ok()) {
      expiry_problem_ = {};
      return;
    }
    expired_with_.reset();
    expire_at_ = Clock::now() + retry_pause;
    if (!is_locked(outcome)) expiry_problem_ = {"expiry", expiry_failure(plan_, outcome)};
  }

  // ---- reporting problems

  Problem late_backup() const {
    if (!repository_.is_usable()) return {};
    const auto& catalog = repository_.catalog();
    const bool first = catalog.backups.empty();
    if (first ? Clock::now() < data_since_ + first_patience
              : !backups_are_late(plan_, catalog, wall_now()))
      return {};

    Problem out{"late backup",
                first ? "there is no backup yet" : "the last two scheduled backups are missing"};
    if (job_)
      out.sentence += fmt::format(
          "; the {} has been running for {} h", job_->name, seconds_since(job_->began) / 1h);
    return out;
  }

  // Each of these problems causes those below it.
  Problem leaders_problem(const ServerState& state) {
    if (const auto& access = repository_.access_problem(); !access.empty()) return access;
    if (!state.archives) return {"archive_mode", archiving_is_off};
    if (auto late = server_problems_.late_wal(); !late.empty()) return late;
    return backup_problem_.empty() ? late_backup() : backup_problem_;
  }

  // The leader reports the state of the backups. A replica reports only its own failed backup, and a
  // repository that would fail it after a failover.
  void report(const spilo::Result<ServerState>& state) {
    BackupReport out;
    auto problem = server_problems_.refused_login(state);
    if (state && state->primary) {
      out.problems = repository_.backup_problems();
      out.problems.push_back(expiry_problem_);
      out.archived = state->archived;
      if (repository_.is_usable()) out.last = backup_before(repository_.catalog(), wall_now() + 1h);
      problem = leaders_problem(*state);
    } else {
      if (state) problem = repository_.access_problem();
      if (state && problem.empty()) problem = backup_problem_;
      if (problem.empty()) return log_.withdraw();
    }
    out.problems.insert(out.problems.begin(), problem);
    log_.publish(out);
  }

  const Backups& plan_;
  const Server& server_;
  Reporter log_;
  RepositoryWatch repository_{plan_, log_};
  ServerProblems server_problems_{plan_};
  BackupServer backup_server_{server_, log_};

  bool primary_ = false;
  std::string system_id_;
  Clock::time_point data_since_{};  // when the server has first shown this identifier

  Clock::time_point note_use_at_{};
  std::string libraries_;
  bool has_noted_libraries_ = false;
  std::optional<RepositoryJob> job_;

  Clock::time_point backup_at_{};  // the earliest time for the next attempt
  int failures_ = 0;
  bool has_made_backup_ = false;  // and the catalog has not shown it yet
  bool waits_for_copy_ = false;   // the log says so
  Problem backup_problem_;

  std::optional<std::string> expired_with_;  // the newest backup at the last expiry
  Clock::time_point expire_at_{};
  Problem expiry_problem_;
};

}  // namespace

pid_t keep_backups(const Backups& plan, bool json) {
  if (plan.own.address.empty()) return 0;
  if (const pid_t child = ::fork(); child != 0) return child;
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  ::setpriority(PRIO_PROCESS, 0, 10);  // as the server in a container: see os/priority.hpp
  for (;;) {
    const pid_t worker = ::fork();
    if (worker == 0) {
      ::prctl(PR_SET_PDEATHSIG, SIGKILL);
      Keeper(plan, json).work();
    }
    int status = 0;
    while (worker > 0 && ::waitpid(worker, &status, 0) < 0 && errno == EINTR) {
    }
    write_log(json,
              "error: backup: the process that makes the backups has ended, and starts again");
    pause_for(10s);
  }
}

}  // namespace backup
