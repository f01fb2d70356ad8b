#include "copy/copier.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/algorithm/string/erase.hpp>
#include <boost/asio/this_coro.hpp>
#include <cstring>
#include <filesystem>
#include <future>
#include <memory>
#include <utility>

#include "base/conninfo.hpp"
#include "base/disk_work.hpp"
#include "base/files.hpp"
#include "base/warn_of.hpp"
#include "datadir/cluster_memory.hpp"
#include "datadir/control_file.hpp"
#include "datadir/method_files.hpp"
#include "datadir/writers.hpp"
#include "os/host_programs.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr Duration restore_limit = std::chrono::hours(24 * 7);
// After this time without progress, a program can be cancelled so that this node can lead.
constexpr auto quiet_limit = 15s;
// The time between two examinations of the files. A program can hang for hours.
constexpr auto examination_pause = 5s;

// True if the program writes to the data directory itself, because it has a fixed path or needs the
// files that are there. Such a program can't create its copy in another directory.
bool works_in_place(const DirectoryMethod& method) {
  return method.no_params || method.keep_data;
}

bool is_program(const DirectoryMethod& method) {
  return !method.command.empty();
}

// Whether any file in `directory` was written after `since`. This shows progress even if the
// program itself only waits, while another machine logs in here and writes the files.
bool written_since(const std::string& directory, WallTime since) {
  namespace fs = std::filesystem;
  const auto is_new = [since](const fs::path& path) {
    struct stat info{};
    return ::lstat(path.c_str(), &info) == 0 &&
           info.st_ctim.tv_sec >=
               std::chrono::floor<std::chrono::seconds>(since).time_since_epoch().count();
  };
  if (is_new(directory)) return true;
  std::error_code ec;
  fs::recursive_directory_iterator entry(
      directory, fs::directory_options::skip_permission_denied, ec);
  for (; !ec && entry != fs::recursive_directory_iterator(); entry.increment(ec))
    if (is_new(entry->path())) return true;
  return false;
}

}  // namespace

// Examines the files on another thread, again and again, because the program can wake up at any time.
// Returns false if the program must not be cancelled. `directory`: where the program should write.
bool Copier::look_for_hang(const boost::asio::any_io_executor& executor,
                           const std::string& directory) {
  if (!old_data_.recorded() || usable_data_.empty()) return false;
  if (hang_.valid()) {
    if (hang_.wait_for(0s) != std::future_status::ready) return true;
    hangs_ = hang_.get();
    if (!hangs_) return false;
    hang_ = {};
    examined_at_ = clock_.now();
  }
  if (hangs_ && clock_.now() < examined_at_ + examination_pause) return true;
  const auto outcome = std::make_shared<std::promise<bool>>();
  hang_ = outcome->get_future();
  const auto work = [outcome,
                     directory,
                     since = clock_.wall_now() - quiet_limit,
                     old = usable_data_,
                     before = old_data_.recorded()->files] {
    outcome->set_value(!written_since(directory, since) && fingerprint_of(old) == before);
  };
  return start_disk_work(executor, work) != nullptr;
}

void Copier::forget_hang() {
  hang_ = {};
  hangs_ = false;
}

Async<void> Copier::run(DirectoryMethod method,
                        CommandOptions arguments,
                        std::string directory,
                        Duration first) {
  const auto words = command_words(method.command);
  if (!words || words->empty())
    co_return Error(errc::invalid_argument, method.name + ".command: a quote is not closed");
  auto written = configuration_.write_passfile();
  if (written.has_error()) co_return written.error();
  Command command;
  command.argv = *words;
  for (const auto& [name, value] : arguments) command.arg(fmt::format("--{}={}", name, value));
  command.env("PGPASSFILE", places_.passfile()).env(writes_to, directory);
  end_writers_of(places_.new_dir());  // see DataDirectory::remove_linked_files()
  say_("running " + method.name);
  Patience patience(clock_, first, stall_limit, restore_limit);
  Patience quiet(clock_, quiet_limit, quiet_limit, 2 * restore_limit);
  const auto executor = co_await boost::asio::this_coro::executor;
  const auto hear = [&](std::string_view piece) {
    patience.heard(piece);
    quiet.heard(piece);
  };
  const std::function<void(std::string_view)> on_output = hear;
  auto looked_at = clock_.wall_now();
  const auto ask = [&](pid_t program) {
    if (quiet.more_time(program) <= clock_.now() && !look_for_hang(executor, directory))
      quiet.progressed();
    if (quiet.deadline() > clock_.now()) forget_hang();
    if (patience.deadline() <= clock_.now() && patience.more_time(program) <= clock_.now()) {
      const auto since = std::exchange(looked_at, clock_.wall_now());
      if (written_since(directory, since)) patience.progressed();
    }
    return std::min(patience.deadline(),
                    std::max<TimePoint>(quiet.deadline(), clock_.now() + 500ms));
  };
  const std::function<TimePoint(pid_t)> more_time = ask;
  const auto limit = std::min(patience.deadline(), quiet.deadline());
  const auto outcome = co_await run_program(clock_, command, limit, on_output, more_time);
  forget_hang();
  if (outcome.has_error() || !outcome->ok()) co_return script_failure(log_, method.name, outcome);
  written = write_final_name(directory, places_);
  if (written.has_value() && configuration_.is_outside())
    written = write_final_name(configuration_.directory(), places_);
  if (written.has_error()) co_return written.error();
  // Write the files to the disk before the copy counts as complete. tar, cp and rsync do not do this.
  // After a power failure PostgreSQL would start with incomplete tables, and report no error.
  say_("writing the files of " + method.name + " to the disk");
  Command flush("/bin/sh");
  // A backup in the tar format has no links in pg_tblspc. PostgreSQL creates them from tablespace_map,
  // but only after its own sync of the files. `read` removes the backslashes that this file uses.
  flush.arg("-c").arg(
      "flush() { test ! -e \"$1\" || sync -f -- \"$1\" || exit; }; "
      "test -e \"$1\" || shift; "
      "for place in \"$1\" \"$1\"/pg_wal \"$1\"/pg_tblspc/*; do flush \"$place\"; done; "
      "test ! -e \"$1\"/tablespace_map || "
      "while read oid place; do flush \"$place\"; done < \"$1\"/tablespace_map");
  // A program that ignores --datadir has written into the data directory.
  flush.arg("sh").arg(directory).arg(places_.data_dir());
  const auto flushed = co_await run_program(clock_, flush, clock_.now() + 6h);
  if (flushed.has_error()) co_return flushed.error().in("sync " + directory);
  if (!flushed->ok())
    co_return Error(errc::command_failed,
                    fmt::format("sync {}: {}", directory, flushed->last_words()),
                    flushed->symptom());
  co_return Result<void>{};
}

std::vector<DirectoryMethod> copy_methods(const ha::Task& task,
                                          const PgOptions& local,
                                          const PgOptions& options,
                                          const DynamicConfig& dynamic) {
  std::vector<DirectoryMethod> methods;
  if (task.upstream.remote) {
    methods = standby_methods(local, dynamic);
  } else if (!task.from_leader) {
    methods = options.replica_methods;
  }
  if (methods.empty()) methods.push_back(DirectoryMethod{.name = "basebackup"});
  return methods;
}

Async<bool> Copier::copy(ha::Upstream upstream, std::vector<DirectoryMethod> methods) {
  const bool alone = upstream.conn_url.empty();
  Error problem(errc::invalid_argument, "a copy needs a member to copy from");
  const auto has_data = [this] {
    return (exists(places_.data_dir() + "/PG_VERSION") && !data_.mixed_files()) ||
           copy_.has_cluster_below(clock_.wall_now());
  };
  const bool had_data = has_data();
  // A program that has written into the data directory will do so again, whatever --datadir says.
  const auto last_writer = places_.inside().empty() ? copy_.last_writer() : "";
  if (!alone && std::ranges::all_of(methods, is_program) && shelter_.occupies_tablespace()) {
    log_.info(
        "the old data occupy the directory of a tablespace, so basebackup follows if the "
        "configured methods fail");
    methods.push_back(DirectoryMethod{.name = "basebackup"});
  }
  for (const auto& method : methods) {
    if (alone && !method.no_leader) continue;
    bool in_place =
        (works_in_place(method) || method.name == last_writer) && !method.command.empty();
    if (!method.command.empty()) {
      // An interrupted copy may have filled the disk, so remove that copy before any file is written.
      const auto removed = co_await copy_.clean_leftovers();
      if (removed.has_error()) co_return removed.error();
    }
    if (!method.command.empty() && !method.keep_data) {
      const auto prepared = shelter_.prepare(in_place ? places_.data_dir() : places_.new_dir());
      if (prepared.has_error()) co_return prepared.error();
      const auto recorded = co_await old_data_.record(method.name);
      if (recorded.has_error()) co_return recorded.error();
    }
    if (co_await is_cancelled()) co_return Error(errc::cancelled, "copy");
    usable_data_ = has_data() ? places_.data_dir() : "";
    const bool moves_aside =
        in_place || (places_.inside().empty() && exists(places_.data_dir() + "/global"));
    Async<void> work = method.command.empty() ? basebackup(upstream)
                       : moves_aside          ? copy_with_data_aside(method, upstream, in_place)
                                              : copy_beside(method, upstream);
    auto copied = co_await std::move(work);
    usable_data_.clear();
    in_place = in_place || !exists(places_.new_dir());  // the program may ignore --datadir
    if (copied.has_error()) problem = copied.error();
    // The data directory has complete data if a program that ignores --datadir has succeeded, or if a
    // volume with other data was mounted.
    const bool restored = problem.is(errc::not_found) && !data_.mixed_files() &&
                          exists(places_.data_dir() + "/backup_label");
    const bool replaced = (restored || problem.is(errc::conflict)) && !risks_tablespaces();
    if (copied.has_value() ? in_place : replaced) old_data_.forget();
    auto checked = co_await old_data_.check(clock_.now() + 1h);
    if (copied.has_value() && checked.has_value()) {
      restored_at_.reset();
      if (is_program(method)) restored_at_ = clock_.now();
      co_return in_place;
    }
    if (checked.has_value()) checked = shelter_.settle();
    // The incomplete copy fills the disk, and there might be no other copy for a long time. A
    // cancellation also ends this removal. Then finish_removal() completes it.
    auto cleaned = co_await copy_.clean_leftovers();
    if (cleaned.has_error()) copy_.postpone_removal();
    if (copied.has_error() && cleaned.has_error() && cleaned.error().is(errc::cancelled)) break;
    warn_of(log_, cleaned);
    if (checked.has_error()) co_return checked.error();
    if (co_await is_cancelled()) break;
    // The next method would replace data that have come back.
    if (problem.is(errc::conflict) || (!had_data && has_data())) break;
    if (&method != &methods.back()) log_.warning("{}; trying the next method", problem.text());
  }
  co_return problem;
}

bool Copier::would_repeat(const ha::Task& task, const std::vector<DirectoryMethod>& methods) const {
  return !task.force && restored_at_ && clock_.now() < *restored_at_ + restore_pause &&
         std::ranges::all_of(methods, is_program);
}

Async<void> Copier::check_old_data(TimePoint deadline) {
  const auto checked = co_await old_data_.check(deadline);
  if (checked.has_error()) co_return checked.error();
  co_return shelter_.settle();
}

CommandOptions Copier::arguments(const DirectoryMethod& method,
                                 const ha::Upstream& upstream,
                                 const std::string& directory) const {
  auto out = method.arguments;
  if (method.no_params) return out;
  out.emplace_back("scope", options_.scope.str());
  out.emplace_back("role", "replica");
  out.emplace_back("datadir", directory);
  std::vector<Assignment> pairs;
  if (!upstream.conn_url.empty()) {
    auto params = others_.params_for(upstream, options_.replication);
    // A user's program runs its own SQL.
    params.set("options", boost::erase_first_copy(*params.find("options"), own_names_option));
    for (const auto& [key, value] : params.all())
      if (key != "password" && key != "sslpassword" && key != "client_encoding")
        pairs.emplace_back(key, value);
  }
  out.emplace_back("connstring", conninfo_text(pairs));
  return out;
}

Async<void> Copier::copy_beside(DirectoryMethod method, ha::Upstream upstream) {
  auto marked = copy_.mark_building();
  if (marked.has_error()) co_return marked.error();
  auto made = co_await run_for_copy(std::move(method), std::move(upstream), places_.new_dir());
  if (made.has_error()) co_return made;
  const auto control = read_control_file(places_.new_dir());
  if (control.has_error())
    co_return control.error().in(
        "the copy is not usable (if its program ignores --datadir, set no_params for it)");
  co_return made;
}

// Runs the program that makes the copy, and ends it if it hangs. A program that hangs for ever
// would leave the node without data, and the leader would keep all WAL for this node.
Async<void> Copier::run_for_copy(DirectoryMethod method,
                                 ha::Upstream upstream,
                                 std::string directory) {
  Duration first = stall_limit;
  if (!upstream.conn_url.empty()) {
    const auto told = co_await others_.setting_of(upstream, "checkpoint_timeout");
    first += longest_checkpoint(told.has_value() ? *told : std::string(),
                                true);  // pg_basebackup waits for it without output
  }
  auto arguments = this->arguments(method, upstream, directory);
  const bool keeps = method.keep_data;
  auto made = co_await run(std::move(method), std::move(arguments), directory, first);
  if (made.has_error() || keeps) co_return made;
  if (!exists(directory)) directory = places_.data_dir();
  co_return co_await move_wal_to_volume(std::move(directory));
}

// Gives the copy in `directory` the place of the old WAL, unless the program has made a link itself.
Async<void> Copier::move_wal_to_volume(std::string directory) {
  const LinkedPlace place{std::string(wal_link), shelter_.wal_place(), shelter_.wal_place()};
  const auto wal = directory + "/pg_wal";
  if (place.path.empty() || !exists(wal) || !link_text(wal).empty()) co_return Result<void>{};
  // pg_createcluster can leave the WAL of its own initdb there.
  const auto leftovers = server_files_in(place, directory);
  for (const auto& name : leftovers) {
    const auto removed = co_await data_.remove_tree(place.path + "/" + name);
    if (removed.has_error()) co_return removed.error();
  }
  Command move("/bin/sh");
  move.arg("-c").arg(R"(cp -R -- "$1/." "$2" && sync -f -- "$2" && rm -r -- "$1")");
  move.arg("sh").arg(wal).arg(place.path).env(writes_to, directory);
  const auto moved = co_await run_program(clock_, move, clock_.now() + 6h);
  const auto what = "move the WAL of the copy to " + place.path;
  if (moved.has_error()) co_return moved.error().in(what);
  if (!moved->ok())
    co_return Error(errc::command_failed, what + ": " + moved->last_words(), moved->symptom());
  co_return write_link(wal, place.path);
}

// Moves the old files away while the program runs, so that it can't find them. Moves them back unless
// the program has left a complete copy in the data directory. Until then, a marker file says that
// the files there are incomplete. `in_place`: the program gets the data directory instead of new_dir.
Async<void> Copier::copy_with_data_aside(DirectoryMethod method,
                                         ha::Upstream upstream,
                                         bool in_place) {
  const auto possible = in_place ? data_.may_work_in_place(method.name) : copy_.mark_building();
  if (possible.has_error()) co_return possible.error();
  // The old files may already be a mixture that an interrupted pg_rewind or an earlier program has
  // left. A marker file then says so. If the old files are moved back, this marker must be
  // restored, too.
  const auto mark = read_file(places_.rewinding_marker());
  if (mark.has_error() && !mark.error().is(errc::not_found)) co_return mark.error();
  std::string before;
  if (!method.keep_data && exists(places_.data_dir()) && ::rmdir(places_.data_dir().c_str()) != 0) {
    auto moved = data_.move_aside(places_.data_dir(), replaced_kind);
    if (moved.has_error()) co_return moved.error();
    before = *moved;
    if (!usable_data_.empty()) usable_data_ = before;
    copy_.note_replaced();
  }
  const auto marked = copy_.mark_writing(method.name);
  if (marked.has_error()) {
    if (!before.empty()) copy_.put_back(before, mark.has_value() ? *mark : std::string());
    co_return marked.error();
  }
  // A program that ignores --datadir may expect that the data directory exists.
  if (!works_in_place(method)) ::mkdir(places_.data_dir().c_str(), 0700);
  const bool keeps = method.keep_data;
  const auto began = clock_.wall_now();
  const bool was_mounted = is_mount_point(places_.data_dir());
  const auto& given = in_place ? places_.data_dir() : places_.new_dir();
  auto made = co_await run_for_copy(std::move(method), std::move(upstream), given);
  data_.note_new_files();
  const bool is_beside = !in_place && exists(places_.new_dir());
  const bool gives_way = !keeps && (made.has_error() || is_beside);
  // A volume that was mounted meanwhile hides the marker. The files on this volume are not ours.
  if (!exists(places_.rewinding_marker()))
    co_return Error(errc::conflict, "a volume was mounted during the copy: its data are kept");
  // A volume at data_dir itself does not hide the marker, but the marker is not about its files.
  if (gives_way && !was_mounted && is_mount_point(places_.data_dir()) &&
      copy_.has_older_cluster(began)) {
    end_writers_of(places_.data_dir());
    ::unlink(places_.rewinding_marker().c_str());
    sync_directory(parent_of(places_.rewinding_marker()));
    co_return Error(errc::conflict, "a volume was mounted during the copy: its data are kept");
  }
  if (gives_way && copy_.finds_cluster_to_keep(began, false)) {
    const auto found = data_.move_aside(places_.data_dir(), "found");
    if (found.has_error()) co_return found.error();
  }
  if (made.has_value()) {
    const auto control = read_control_file(is_beside ? places_.new_dir() : places_.data_dir());
    if (control.has_error()) made = control.error().in("the copy is not usable");
  }
  if (made.has_value() && !is_beside) {
    made = configuration_.save_dynamic_config_in(places_.data_dir());
    forget_cluster_memory(places_.data_dir());
    if (made.has_value()) made = set_standby_signal(places_.data_dir(), true);  // as in clone()
  }
  if (made.has_value() && !is_beside) {
    ::unlink(places_.rewinding_marker().c_str());
  } else if (!keeps) {
    copy_.put_back(before, mark.has_value() ? *mark : std::string());
  }
  co_return made;
}

}  // namespace spilo::pg
