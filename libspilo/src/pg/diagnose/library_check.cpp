#include "diagnose/library_check.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <memory>

#include "base/answer_due.hpp"
#include "base/disk_work.hpp"
#include "base/files.hpp"
#include "core/lines.hpp"
#include "diagnose/requirements.hpp"
#include "model/receiver_library.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr Duration between_library_checks = 30s;
constexpr Duration between_checks_without_stream = 1s;

// Only these are loaded into a server that serves its clients: other code could crash it.
std::string own_libraries_sql() {
  return fmt::format("VALUES ('{}'), ('plpgsql'), ('pgoutput')", receiver_library);
}

constexpr const char* configured_libraries_sql = R"(
  SELECT setting FROM pg_settings WHERE name = 'archive_library' AND setting <> ''
  UNION SELECT plugin::text FROM pg_replication_slots WHERE plugin IS NOT NULL)";

// A new library can also fail because of an old one that the postmaster has loaded, such as OpenSSL.
bool runs_deleted_code(pid_t server) {
  const auto maps = read_file(fmt::format("/proc/{}/maps", server));
  return maps.has_value() && std::ranges::any_of(split_lines(*maps), [](std::string_view line) {
           return line.contains(" r-xp ") && line.ends_with(" (deleted)");
         });
}

struct FilesOfServer {
  std::string other_binary;
  bool deleted = false;
  std::atomic<bool> complete = false;
};

}  // namespace

void LibraryCheck::watch(pid_t server) {
  if (std::exchange(server_, server) == server) return;
  unloadable_.clear();
  restarted_for_ = failed_with_;
}

void LibraryCheck::look_after(NodeView& view) {
  watch(view.postmaster_pid);
  const bool needs_receiver = view.role == NodeView::Role::replica && !view.streaming &&
                              !options_.nostream && unloadable_.empty();
  const auto pause = needs_receiver ? between_checks_without_stream : between_library_checks;
  if (!runs_ && !background_.closed() && clock_.now() >= began_at_ + pause) {
    runs_ = true;
    began_at_ = clock_.now();
    background_.spawn(check_in_background(), "check of updated libraries");
  }

  for (const auto& name : unloadable_) {
    auto reason = json::Value::object();
    reason.set("old_value", "not loadable").set("new_value", "loadable");
    view.pending_restart_reason.set(name, reason);
    view.pending_restart = true;
  }
}

Async<void> LibraryCheck::check_in_background() {
  const auto server = server_;
  auto found = co_await find_unloadable(own_libraries_sql(), answer_due(clock_, options_, 10s));
  runs_ = false;
  if (found.has_error()) co_return found.error();
  if (server == server_ && std::exchange(unloadable_, *found) != *found) background_.changed();
  co_return Result<void>{};
}

boost::asio::awaitable<bool> LibraryCheck::needs_restart_to_lead(TimePoint deadline) {
  watch(postmaster_.pid());
  // Each role may set local_preload_libraries, so a superuser must not load what that names.
  auto query = fmt::format("{} UNION {} UNION ({} AND name = 'session_preload_libraries')",
                           own_libraries_sql(),
                           configured_libraries_sql,
                           libraries_of_logins);
  const auto found = co_await find_unloadable(std::move(query), deadline);
  co_return !(found.has_value() ? *found : unloadable_).empty();
}

Async<bool> LibraryCheck::has_replaced_files(pid_t server, TimePoint deadline) {
  const auto files = std::make_shared<FilesOfServer>();
  const auto look = [files, server, options = options_, &clock = clock_] {
    files->other_binary = Programs(options, clock).other_binary(server);
    files->deleted = runs_deleted_code(server);
    files->complete = true;
  };
  const auto work = start_disk_work(background_.executor(), look);
  if (!work) co_return Error(errc::unavailable, "no thread can be started");
  co_await with_deadline(clock_, deadline, wait_for(work));
  if (!files->complete) co_return Error(errc::timed_out, "PostgreSQL's binaries can't be read");

  installed_ = files->other_binary;
  co_return files->deleted || (!installed_.empty() && installed_ != restarted_for_);
}

Async<LibraryCheck::Names> LibraryCheck::find_unloadable(std::string query, TimePoint deadline) {
  Names out;
  const auto file = postmaster_.live();
  if (!file) co_return out;
  const auto replaced = co_await has_replaced_files(file->pid, deadline);
  if (replaced.has_error()) co_return replaced.error();
  if (!*replaced) co_return out;

  auto login = login_for_requirements(session_.params(*file, true));
  const auto session = co_await Connection::open(clock_, std::move(login), deadline);
  if (session.has_error()) co_return session.error();
  const auto names = co_await (*session)->query(std::move(query), deadline);
  if (names.has_error()) co_return names.error();
  for (std::size_t row = 0; row < names->size(); ++row) {
    const std::string name(names->text(row, 0));
    const auto loaded = co_await (*session)->query("LOAD " + sql_literal(name), deadline);
    if (loaded.has_value()) continue;
    // The class 57 has timeouts and signals.
    if (!(*session)->usable() || (*session)->sqlstate().starts_with("57")) co_return loaded.error();
    out.push_back(name);
    if (!std::ranges::contains(unloadable_, name))
      log_.warning("PostgreSQL needs a restart after an update of its packages: {}",
                   loaded.error().detail());
  }
  if (out.empty()) co_return out;

  // While the update is incomplete, a stopped server could not start again.
  const auto version = co_await programs_.ask_version();
  if (version.has_error()) co_return version.error();
  if (*version / 10000 != programs_.major())
    co_return Error(errc::unsupported, "the installed binaries have another major version");
  failed_with_ = installed_;
  co_return out;
}

}  // namespace spilo::pg
