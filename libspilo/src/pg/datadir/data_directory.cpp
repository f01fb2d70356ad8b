#include "datadir/data_directory.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <boost/asio/this_coro.hpp>
#include <chrono>
#include <cstdio>
#include <future>
#include <memory>
#include <utility>

#include "base/disk_work.hpp"
#include "base/files.hpp"
#include "datadir/linked_places.hpp"
#include "datadir/writers.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {

std::vector<NewFile> standby_signal(const std::string& directory, bool standby) {
  std::vector<NewFile> out;
  out.push_back({directory + "/recovery.signal", "", 0600, true});
  out.push_back({directory + "/standby.signal", "", 0600, !standby});
  return out;
}

Result<void> set_standby_signal(const std::string& directory, bool standby) {
  return write_files(standby_signal(directory, standby));
}

std::string DataDirectory::free_name(const std::string& kind) const {
  const auto stamp =
      std::chrono::duration_cast<std::chrono::seconds>(clock_.wall_now().time_since_epoch());
  auto out = fmt::format("{}.{}-{}", places_.beside(), kind, stamp.count());
  for (int i = 1; exists(out); ++i)
    out = fmt::format("{}.{}-{}.{}", places_.beside(), kind, stamp.count(), i);
  return out;
}

Result<std::string> DataDirectory::move_aside(const std::string& path, const std::string& kind) {
  if (!exists(path)) return std::string();
  const auto target = free_name(kind);
  if (path == places_.data_dir() && !places_.inside().empty()) {
    const auto moved = exchange_contents(target, false);
    if (moved.has_error()) return moved.error();
    return target;
  }
  if (::rename(path.c_str(), target.c_str()) != 0) return file_error("rename to " + target, path);
  sync_directory(parent_of(target));
  log_.info("{} is kept as {}", path, target);
  return target;
}

Async<void> DataDirectory::remove_tree(std::string path) {
  if (!exists(path)) co_return Result<void>{};
  // A process that was just killed can still create a file while `rm` runs, and `rm` then fails.
  constexpr int attempts = 3;
  for (int attempt = 1;; ++attempt) {
    Command command("rm");
    command.arg("-rf").arg("--").arg(path);
    const auto limit = clock_.now() + std::chrono::hours(1);
    const auto outcome = co_await run_program(clock_, command, limit);
    if (outcome.has_error()) co_return outcome.error().in("remove " + path);
    if (outcome->ok()) co_return Result<void>{};
    if (attempt == attempts)
      co_return Error(errc::command_failed,
                      fmt::format("remove {}: {}", path, outcome->last_words()));
    co_await sleep_until(clock_, clock_.now() + std::chrono::milliseconds(50));
  }
}

Async<void> DataDirectory::remove_places(std::vector<std::string> places) {
  const auto in_use = linked_places(places_.data_dir());
  if (in_use.has_error()) co_return in_use.error();
  for (const auto& place : places) {
    // Keep a directory that did not get its name from the agent: another server may use it, too.
    if (!own_place(place) || leads_to(*in_use, place)) continue;
    auto removed = co_await remove_tree(place);
    if (removed.has_error()) co_return removed.error();
  }
  co_return Result<void>{};
}

namespace {

// Returns the WAL and tablespace files of the replaced directory `path` that no other server uses.
Result<std::vector<std::string>> unshared_files_of(const std::string& path,
                                                   const std::string& data_dir) {
  std::vector<std::string> out;
  // A backup that was never started can have the links of another server.
  if (exists(path + "/backup_label") || tablespace_folder(path).empty()) return out;
  auto in_use = linked_places(data_dir);
  if (in_use.has_error()) return in_use.error();
  const auto parent = parent_of(path);
  for (const auto& name : names_in(parent)) {
    const auto neighbour = fmt::format("{}/{}", parent, name);
    if (const auto its = linked_places(neighbour); its.has_value() && neighbour != path)
      in_use->insert(in_use->end(), its->begin(), its->end());
  }
  const auto found = linked_places(path);
  if (found.has_error()) return found.error();
  for (const auto& place : *found) {
    if (own_place(place.target) || lies_in(place, data_dir) || leads_to(*in_use, place.path) ||
        running_server_uses(place.path))
      continue;
    for (const auto& name : server_files_in(place, path))
      out.push_back(fmt::format("{}/{}", place.path, name));
  }
  return out;
}

}  // namespace

Async<void> DataDirectory::remove_linked_files(std::string path) {
  // The running server may not need the old volumes, so their hang must not stop the agent.
  const auto listed = std::make_shared<std::promise<Result<std::vector<std::string>>>>();
  const auto work = [listed, path, data_dir = places_.data_dir()] {
    listed->set_value(unshared_files_of(path, data_dir));
  };
  const auto version = replaced_;
  const auto executor = co_await boost::asio::this_coro::executor;
  const auto listing = start_disk_work(executor, work);
  if (!listing) co_return Error(errc::unavailable, "no thread or file descriptor is left");
  const auto ended = co_await wait_for(listing);
  if (ended.has_error()) co_return ended.error();
  auto files = listed->get_future().get();
  if (files.has_error()) co_return files.error();
  if (!files->empty()) log_.info("removing the WAL and the tablespaces of {}", path);
  while (!files->empty()) {
    // A new copy can write files with the same names. So no `rm` starts during a copy, and the start
    // of a copy ends a running `rm`, even one of a killed agent: see end_writers_of().
    if (version != replaced_ || exists(places_.copying_marker()) || mixed_files())
      co_return Error(errc::conflict, "a new copy has begun");
    Command command("rm");
    command.arg("-rf").arg("--").env(writes_to, places_.new_dir());
    // The length of a command line is limited.
    for (int count = 0; count < 500 && !files->empty(); ++count) {
      command.arg(files->back());
      files->pop_back();
    }
    const auto limit = clock_.now() + std::chrono::hours(1);
    const auto outcome = co_await run_program(clock_, command, limit);
    if (outcome.has_error()) co_return outcome.error();
    if (!outcome->ok())
      co_return Error(errc::command_failed,
                      fmt::format("rm ended with {}: {}", outcome->how(), outcome->last_words()));
  }
  co_return Result<void>{};
}

Async<void> DataDirectory::remove(std::string path) {
  const auto in_use = linked_places(places_.data_dir());
  if (in_use.has_error()) co_return in_use.error();
  const auto found = linked_places(path);
  if (found.has_error()) co_return found.error();
  std::vector<std::string> places;
  for (const auto& place : *found) {
    if (place.target.starts_with('/')) places.push_back(place.target);
    if (own_place(place.target) || leads_to(*in_use, place.path) || lies_in(place, path) ||
        server_files_in(place, path).empty())
      continue;
    log_.warning(
        "{} is removed, but its files in {} are kept, because another server may use them. Remove "
        "them if no server does, but keep names that contain {}",
        path,
        place.path,
        place_suffix);
  }
  auto removed = co_await remove_places(std::move(places));
  if (removed.has_error()) co_return removed.error();
  co_return co_await remove_tree(path);
}

Result<void> DataDirectory::may_replace() const {
  // A directory with lost+found is the top of a file system. PostgreSQL's own programs refuse it,
  // too, so a replica could not copy from it.
  if (exists(places_.data_dir() + "/lost+found"))
    return Error(errc::unsupported,
                 fmt::format("data_dir {} is the top of a file system (it has lost+found): set "
                             "data_dir to a directory below it",
                             places_.data_dir()));
  if (auto mounted = may_be_built(); mounted.has_error()) return mounted;
  return may_exchange();
}

Result<void> DataDirectory::may_work_in_place(const std::string& method) const {
  if (places_.inside().empty()) return {};
  return Error(
      errc::unsupported,
      fmt::format("{} writes directly into data_dir (no_params or keep_data), but the old files "
                  "can't be moved away first: {} is a mount point, or this user can't write to {}",
                  method,
                  places_.data_dir(),
                  parent_of(places_.data_dir())));
}

}  // namespace spilo::pg
