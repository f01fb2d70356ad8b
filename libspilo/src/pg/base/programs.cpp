#include "base/programs.hpp"

#include <fmt/format.h>

#include <charconv>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string_view>

#include "base/answer_due.hpp"
#include "base/files.hpp"
#include "model/supported_versions.hpp"
#include "os/host_programs.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Whether the agent and the guard would not recognise the processes of this program: see
// runs_postgres() in guard/end_server.cpp. A script is accepted, because it runs another program.
bool has_unknown_name(const std::filesystem::path& program) {
  char magic[4] = {};
  std::ifstream(program, std::ios::binary).read(magic, sizeof magic);
  std::error_code error;
  const auto target = std::filesystem::canonical(program, error).filename().string();
  if (error || std::string_view(magic, sizeof magic) != "\177ELF") return false;
  for (const char* name : {"postgres", "postmaster"})
    if (target.contains(name) || program.filename().string().starts_with(name)) return false;
  return true;
}

}  // namespace

std::string Programs::other_binary(pid_t server) const {
  const auto installed = full_path("postgres");
  std::error_code failed;
  if (std::filesystem::equivalent(installed, fmt::format("/proc/{}/exe", server), failed))
    return {};
  const auto file = std::filesystem::canonical(installed, failed);
  const auto time = std::filesystem::last_write_time(file, failed);
  return failed ? "" : fmt::format("{} {}", file.string(), time.time_since_epoch().count());
}

std::string Programs::path(const std::string& name) const {
  const auto renamed = options_.bin_name.find(name);
  const auto& file = renamed != options_.bin_name.end() ? renamed->second : name;
  if (options_.bin_dir.empty() || file.contains('/')) return file;
  return options_.bin_dir + "/" + file;
}

std::string Programs::full_path(const std::string& name) const {
  auto file = path(name);
  if (file.contains('/')) return from_root(file);
  const auto found = find_executable(file, own_search_path());
  return found.empty() ? file : from_root(found);
}

Async<int> Programs::ask_major() const {
  const auto version = co_await ask_version();
  if (version.has_error()) co_return version.error();
  co_return *version / 10000;
}

Async<int> Programs::ask_version() const {
  Command command(path("postgres"));
  command.arg("--version");
  const auto outcome = co_await run_program(clock_, command, answer_due(clock_, options_, 5s));
  if (outcome.has_error()) co_return outcome.error().in("set bin_dir or PATH");
  // The output is like "postgres (PostgreSQL) 15.14 (Debian …)".
  const std::string_view text = outcome->output;
  const auto mark = text.find("(PostgreSQL) ");
  int major = 0;
  int minor = 0;
  if (mark != std::string_view::npos) {
    const char* end = text.data() + text.size();
    const char* dot = std::from_chars(text.data() + mark + 13, end, major).ptr;
    if (dot != end && *dot == '.') std::from_chars(dot + 1, end, minor);
  }
  if (!outcome->ok() || major <= 0 || major > 9999 || minor < 0 || minor > 9999)
    co_return Error(errc::unsupported,
                    fmt::format("{} --version: {}", command.argv[0], outcome->last_words()));
  co_return major * 10000 + minor;
}

Async<void> Programs::look() {
  const auto version = co_await ask_major();
  if (version.has_error()) co_return version.error();
  if (auto problem = postgres_version_problem(*version); !problem.empty())
    co_return Error(errc::unsupported, std::move(problem));
  if (has_unknown_name(path("postgres")))
    co_return Error(errc::unsupported,
                    fmt::format("the guard can't end a server that runs as {}. Create a link named "
                                "postgres to this program, and set bin_name.postgres to that link",
                                path("postgres")));
  Command rewind(path("pg_rewind"));
  rewind.arg("--version");
  const auto rewinds = co_await run_program(clock_, rewind, answer_due(clock_, options_, 5s));
  if (rewinds.has_error() && rewinds.error().is(errc::cancelled)) co_return rewinds.error();
  // If pg_rewind does not answer in time, it is installed, and only its disk is slow. The agent
  // does not check this again later, so do not record pg_rewind as missing.
  has_pg_rewind_ = rewinds.has_value() ? rewinds->ok() : rewinds.error().is(errc::timed_out);
  major_ = *version;
  co_return Result<void>{};
}

bool Programs::fit(const std::string& version) {
  fit_ = major_ != 0 && std::atoi(version.c_str()) == major_;
  return fit_;
}

void Programs::forget_moved(bool server_runs) {
  if (!moved_ || (server_runs && fit_)) return;
  moved_ = fit_ = false;
  major_ = 0;
  ++changes_;
}

}  // namespace spilo::pg
