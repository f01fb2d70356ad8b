#include "backup/engine/keeper/server_problems.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <utility>

#include "backup/engine/tools.hpp"
#include "common/system/files.hpp"

namespace backup {
namespace {

using namespace common;

constexpr std::chrono::minutes wal_patience(5);    // after that, WAL that was not archived is late
constexpr std::chrono::minutes login_patience(5);  // after that, a refused login is a problem

}  // namespace

Problem ServerProblems::refused_login(const spilo::Result<ServerState>& state) {
  const auto status = read_text(plan_.server.data_dir + "/postmaster.pid");
  if (state || !status.contains("\nready")) {
    refusal_ = {};
    refused_since_ = Clock::now();
  } else if (Clock::now() >= refused_since_ + login_patience) {
    refusal_ = {};
    refused_since_ = Clock::now();
    if (leads(plan_.server))
      refusal_ = {"login",
                  "no backup can be made, because PostgreSQL refuses the superuser: " +
                      state.error().detail()};
  }
  return refusal_;
}

// PostgreSQL keeps each file until it is archived, and marks it with a file NAME.ready.
Problem ServerProblems::late_wal() {
  namespace fs = std::filesystem;
  std::error_code failure;
  std::size_t count = 0;
  auto oldest = fs::file_time_type::max();
  std::string first;
  for (fs::directory_iterator entry(plan_.server.data_dir + "/pg_wal/archive_status", failure);
       !failure && entry != fs::directory_iterator();
       entry.increment(failure)) {
    if (entry->path().extension() != ".ready") continue;
    std::error_code gone;
    const auto time = entry->last_write_time(gone);
    if (gone) continue;
    const auto name = entry->path().filename().string();
    if (first.empty() || name < first) first = name;
    oldest = std::min(oldest, time);
    ++count;
  }
  if (std::exchange(first_waiting_, first) != first) waiting_since_ = Clock::now();
  if (count == 0) return {};

  // If the system clock was set back, the file's timestamp makes the file seem too young. So also
  // measure for how long this process has seen the same file as the oldest one.
  const auto age = std::max<std::chrono::nanoseconds>(fs::file_time_type::clock::now() - oldest,
                                                      Clock::now() - waiting_since_);
  if (age < wal_patience) return {};
  return {"late WAL",
          fmt::format("{} WAL files are not archived in {} yet, the oldest for {} min. PostgreSQL "
                      "keeps them, so its volume fills up. PostgreSQL's log has the reason",
                      count,
                      plan_.own.address,
                      std::chrono::duration_cast<std::chrono::minutes>(age).count())};
}

}  // namespace backup
