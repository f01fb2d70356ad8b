#include <fmt/format.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "base/files.hpp"
#include "base/versions.hpp"
#include "base/warn_of.hpp"
#include "datadir/cluster_memory.hpp"
#include "impl.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// After a change of the major version, the old data are no longer in the data directory.
std::string place_of_old_data(const Places& places, const std::string& data_dir) {
  const auto aside = places.other_version_dir();
  return !exists(data_dir + "/base") && exists(aside + "/base") ? aside : data_dir;
}

}  // namespace

// A killed server leaves 1 MB of shared memory and more behind, and a container has only 64 MB of
// it. PostgreSQL removes it when it starts in the same directory again. Before the directory is
// replaced, PostgreSQL therefore only checks its settings there, as initdb lets it do. This reads
// and writes no data.
Async<void> PgController::Impl::release_shared_memory() {
  if (!exists(options.data_dir + "/postmaster.pid")) co_return Result<void>{};
  Command command(programs.path("postgres"));
  if (programs.major() >= 15)
    command.arg("--check");
  else
    command.arg("--boot").arg("-x0");
  command.arg("-D").arg(options.data_dir).arg("--config-file=" + configuration.path());
  command.arg("-B").arg("16").arg("-c").arg("max_connections=10");
  postmaster.accept_stale_file(command);
  const auto outcome = co_await run_program(clock, command, answer_due(5s));
  if (outcome.has_error()) co_return outcome.error();
  if (!outcome->ok()) co_return Error(errc::command_failed, outcome->last_words());
  co_return Result<void>{};
}

// Fails if a copy of the upstream's data does not fit beside the old data. If a size is unknown, the
// copy is tried.
Async<void> PgController::Impl::has_room_for_copy(ha::Upstream upstream) {
  const auto cleaned = co_await copy.clean_leftovers();
  if (cleaned.has_error()) co_return cleaned.error();
  const auto size = co_await others.data_size(std::move(upstream));
  struct statvfs disk{};
  const bool known = ::statvfs(parent_of(places.new_dir()).c_str(), &disk) == 0;
  const auto room = static_cast<std::uint64_t>(disk.f_bavail) * disk.f_frsize;
  if (size.has_error() || !known || room >= *size) co_return Result<void>{};
  const auto old_data = place_of_old_data(places, options.data_dir);
  co_return Error(
      errc::unavailable,
      fmt::format("the disk has no room for a second copy of the data: {} MB are needed beside {}, "
                  "and {} are free. The old data are kept until a new copy is complete. To give "
                  "them up, stop this agent, empty {}, and start the agent",
                  *size >> 20,
                  old_data,
                  room >> 20,
                  old_data));
}

// Returns the methods in the order in which they are tried. Fails if the disk has no room for the copy.
Async<std::vector<DirectoryMethod>> PgController::Impl::choose_copy_methods(ha::Task task) {
  auto methods = copy_methods(task, local, options, dynamic);
  // Try pg_basebackup first if the last rejoin has not helped. A configured program would probably
  // restore the same backup again, whose next WAL no longer exists.
  if (rejoin.lacked_wal() && replay.lacks_wal_again())
    std::stable_partition(methods.begin(), methods.end(), [](const DirectoryMethod& one) {
      return one.command.empty();
    });
  // After a major upgrade, the newest backup may still be of the old version.
  if (exists(places.other_version_dir()) && !task.upstream.conn_url.empty())
    methods = {DirectoryMethod{.name = "basebackup"}};
  // The old data must stay usable until the new copy is complete. This does not apply to files that
  // are useless already.
  const bool usable = !data.mixed_files() && read_control_file(options.data_dir).has_value();
  // A file system that compresses files needs less room than the size of the data. So check the room
  // only after a copy has filled the disk. An operator may have made room since.
  bool checks_room = copy_filled_disk && !task.force &&
                     exists(place_of_old_data(places, options.data_dir) + "/base") &&
                     std::ranges::none_of(methods, &DirectoryMethod::keep_data);
  if (task.only_copy && usable &&
      std::erase_if(methods, [](const DirectoryMethod& one) { return one.keep_data; }) > 0) {
    log.warning(
        "methods with keep_data are not used, because they would write over the last other copy of "
        "the data");
    checks_room = true;
    if (methods.empty()) methods.push_back(DirectoryMethod{.name = "basebackup"});
  }
  if (checks_room) {
    const auto room = co_await has_room_for_copy(task.upstream);
    if (room.has_error()) co_return room.error();
  }
  co_return methods;
}

// Makes the copy beside the data directory a standby, and puts it in the place of the old data.
Async<void> PgController::Impl::install_copy() {
  forget_cluster_memory(places.new_dir());
  // A restore tool may have left the file recovery.signal. The agent takes this file for a sign
  // that an administrator has restored the data, so replace it with standby.signal. Otherwise, if
  // the leader were lost before this copy is started, the copy could not be elected.
  auto complete = set_standby_signal(places.new_dir(), true);
  if (complete.has_value()) complete = configuration.save_dynamic_config_in(places.new_dir());
  if (complete.has_value()) complete = copy.mark_complete();
  if (complete.has_error()) co_return complete.error();
  const auto released = co_await release_shared_memory();
  if (released.has_error()) log.debug("shared memory: {}", released.error().text());
  co_return copy.swap_in();
}

Async<void> PgController::Impl::clone(ha::Task task) {
  if (task.upstream.conn_url.empty() &&
      std::ranges::none_of(copy_methods(task, local, options, dynamic),
                           &DirectoryMethod::no_leader))
    co_return Error(errc::invalid_argument,
                    task.upstream.remote
                        ? "standby_cluster has no host to copy from, and none of its "
                          "create_replica_methods has no_leader"
                        : "a copy needs a member to copy from");

  // Check whether the data directory can be replaced before hours are spent on the copy.
  const auto possible = data.may_replace();
  if (possible.has_error()) co_return possible.error();
  if (postmaster.live()) {
    auto stopped = co_await stop_server(ha::StopMode::immediate, false, task.timeout);
    if (stopped.has_error()) co_return stopped.error();
  }

  auto free = check_port();
  if (free.has_error()) co_return free.error();
  task.upstream = co_await others.choose_host(task.upstream);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "copy");

  // following() creates our replication slot on the upstream server before the copy begins. So the
  // upstream server keeps the WAL that this server needs after the copy.
  Following wanted;
  if (task.follow) {
    auto made = co_await following(task.upstream);
    if (made.has_error()) co_return made.error();
    wanted = *made;
  }

  // After a major upgrade, bin_dir may still name a pg_basebackup that refuses the upstream.
  if (directory_observer.has_no_data() && !task.upstream.conn_url.empty()) {
    const auto version = co_await others.setting_of(task.upstream, "server_version_num");
    if (version.has_value()) (void)co_await use_programs_of(std::atoi(version->c_str()) / 10000);
  }

  if (co_await is_cancelled()) co_return Error(errc::cancelled, "copy");
  auto methods = co_await choose_copy_methods(task);
  if (methods.has_error()) co_return methods.error();

  const bool was_empty = directory_observer.has_no_data();
  if (task.expects_empty && !was_empty)
    co_return Error(errc::conflict, "data_dir is no longer empty, so no copy is made");

  const auto old = co_await observe_now(answer_due(5s));
  if (old.has_error()) co_return old.error();
  before_copy = *old;

  if (const auto kept = tls_files.keep(); kept.has_error()) co_return kept.error();
  auto copied = co_await copier.copy(task.upstream, std::move(*methods));
  // The old data stay in use, and their certificates may be renewed before the next start.
  if (copied.has_error()) warn_of(log, tls_files.put_back());
  copy_filled_disk = copied.has_error() && copied.error().symptom() == Symptom::disk_full;

  const auto source = task.upstream.name.empty() ? "a backup" : task.upstream.name.str();
  if (copied.has_error()) co_return copied.error().in("copy from " + source);
  if (co_await is_cancelled()) co_return Error(errc::cancelled, "copy");
  if (!*copied) {
    // No rule has compared data that came into the directory during the copy. They can lack
    // PG_VERSION: `mv` puts them below a directory that exists, and `cp` may not have finished.
    if (was_empty && !directory_observer.has_no_data())
      co_return Error(errc::conflict, "data_dir got data during the copy: the copy is not used");
    const auto installed = co_await install_copy();
    if (installed.has_error()) co_return installed.error();
  }

  data.note_new_files();
  const auto fitting = co_await use_programs_of(major_of_data(options.data_dir));
  if (fitting.has_error()) co_return fitting.error();

  std::optional<Following> after = wanted;
  Result<void> started;
  if (task.follow)
    started = co_await start_standby(task, after);
  else
    started = co_await start_server(false, after, task.timeout);
  if (started.has_error())
    co_return started.error().in("the copy is complete, but it does not start");
  co_return co_await rewind_undo.remove();  // those of the data directory that was replaced
}

}  // namespace spilo::pg
