#include "appliance/declarations/keeper.hpp"

#include <fmt/format.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <utility>

#include "appliance/declarations/apply.hpp"
#include "common/system/files.hpp"
#include "common/system/log.hpp"

namespace appliance {
namespace {

using namespace common;
using namespace std::chrono_literals;

// Returns a text that changes when one of the files is written or replaced.
std::string versions_of(const std::vector<std::string>& files) {
  std::string out;
  for (const auto& file : files) {
    struct stat info{};
    ::stat(file.c_str(), &info);
    out += fmt::format(
        "{} {} {}.{}\n", info.st_ino, info.st_size, info.st_ctim.tv_sec, info.st_ctim.tv_nsec);
  }
  return out;
}

}  // namespace

DeclarationKeeper::DeclarationKeeper(DeclarationSource source, backup::Server server, bool json)
    : source_(std::move(source)),
      server_(std::move(server)),
      json_(json),
      pid_file_(server_.data_dir + "/postmaster.pid"),
      stale_pid_file_(versions_of({pid_file_})) {}

bool DeclarationKeeper::is_primary() const {
  const auto has = [&](const char* name) {
    return ::access((server_.data_dir + name).c_str(), F_OK) == 0;
  };
  return versions_of({pid_file_}) != stale_pid_file_ && read_text(pid_file_).contains("\nready") &&
         !has("/standby.signal") && !has("/recovery.signal");
}

void DeclarationKeeper::look() {
  if (source_.variable.empty() || child_ != 0) return;
  const bool due = Clock::now() >= retry_at_;
  if (due) retry_at_ = Clock::time_point::max();

  // PostgreSQL writes postmaster.pid at each start, and again at the end of a promotion.
  files_ = {pid_file_};
  if (!source_.file.empty()) files_.push_back(source_.file);
  auto versions = versions_of(files_);

  const auto declarations = read_declarations(source_);
  const auto problem = declarations ? "" : declarations.error().detail();
  if (std::exchange(problem_, problem) != problem && !problem.empty())
    write_log(
        json_,
        fmt::format("error: declarations: none is applied: {}: {}", source_.variable, problem));
  if (!declarations) return;

  const auto more = declarations->files();
  files_.insert(files_.end(), more.begin(), more.end());
  versions += versions_of(more);
  if (!is_primary() || (declarations->roles.empty() && declarations->databases.empty())) return;

  if (std::exchange(attempted_, versions) != versions)
    failures_ = 0;
  else if (!due)
    return;
  start(*declarations);
}

void DeclarationKeeper::start(const Declarations& declarations) {
  retry_at_ = Clock::time_point::max();
  std::fflush(stdout);
  const pid_t child = ::fork();
  if (child == 0) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    ::_exit(apply_declarations(declarations, server_, json_) ? 0 : 1);
  }

  if (child < 0) return retry_later();
  child_ = child;
}

bool DeclarationKeeper::ended(pid_t child, int status) {
  if (child != child_) return false;

  child_ = 0;
  if (status != 0) retry_later();
  return true;
}

void DeclarationKeeper::retry_later() {
  // A new primary needs up to a few seconds to become the leader, so the first pauses are short.
  const int doublings = std::clamp(failures_++ - 2, 0, 8);
  retry_at_ = Clock::now() + 1s * (1 << doublings);
}

}  // namespace appliance
