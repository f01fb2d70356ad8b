#include "copy/old_data.hpp"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <boost/asio/this_coro.hpp>
#include <filesystem>
#include <sstream>

#include "base/files.hpp"
#include "datadir/linked_places.hpp"
#include "datadir/writers.hpp"
#include "pg/datadir/control_file.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::pg {

namespace {

// All members are 0 after an error.
struct stat status_of(const std::string& path) {
  struct stat info{};
  if (::stat(path.c_str(), &info) != 0) return {};
  return info;
}

// FNV-1a. The next agent may be built with another standard library, so std::hash can't be used.
std::uint64_t stable_hash(std::string_view text) {
  std::uint64_t hash = 0xcbf29ce484222325U;
  for (const char c : text) hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001b3U;
  return hash;
}

// st_ctim is not used, because chown, chmod and a new hard link change it for intact files. The latest
// time alone would hide a change after the clock was set back.
std::uint64_t hash_of_files(const std::string& data_dir, const char* part) {
  namespace fs = std::filesystem;
  std::uint64_t sum = 0;
  std::error_code ec;
  fs::recursive_directory_iterator entry(data_dir + part,
                                         fs::directory_options::follow_directory_symlink |
                                             fs::directory_options::skip_permission_denied,
                                         ec);
  for (; !ec && entry != fs::recursive_directory_iterator(); entry.increment(ec)) {
    // The agent itself can change these files.
    if (entry->path().filename() == "archive_status") {
      entry.disable_recursion_pending();
      continue;
    }
    const auto info = status_of(entry->path());
    // The name comes last, so that the changes of two files do not cancel each other in the sum.
    sum += stable_hash(fmt::format("{} {} {} {}",
                                   info.st_size,
                                   info.st_mtim.tv_sec,
                                   info.st_mtim.tv_nsec,
                                   entry->path().string().substr(data_dir.size())));
  }
  return sum;
}

}  // namespace

Fingerprint fingerprint_of(const std::string& data_dir) {
  Fingerprint out;
  for (const char* part : {"/base", "/global", "/pg_xact"})
    out.own += hash_of_files(data_dir, part);
  for (const char* part : {"/pg_wal", "/pg_tblspc"}) out.linked += hash_of_files(data_dir, part);
  return out;
}

Async<Fingerprint> OldData::scan(TimePoint deadline) {
  if (!scanning_) {
    const auto outcome = std::make_shared<std::promise<Fingerprint>>();
    scanned_ = outcome->get_future();
    const auto work = [outcome, directory = places_.data_dir()] {
      outcome->set_value(fingerprint_of(directory));
    };
    const auto executor = co_await boost::asio::this_coro::executor;
    scanning_ = start_disk_work(executor, work);
  }
  const auto work = scanning_;
  if (!work) co_return Error(errc::unavailable, "no thread or file descriptor is left");
  const auto ended = co_await with_deadline(clock_, deadline, wait_for(work));
  if (ended.has_error()) co_return ended.error();
  if (scanning_ != work) co_return Error(errc::unavailable, "another call has used the result");
  scanning_.reset();
  co_return scanned_.get();
}

Async<void> OldData::record(std::string program) {
  const auto files = co_await scan(clock_.now() + std::chrono::hours(1));
  scanning_.reset();
  if (files.has_error()) co_return files.error().in("list the files of the old data");
  const Record now{
      *files,
      status_of(places_.data_dir() + "/global").st_ino,
      std::chrono::floor<std::chrono::seconds>(clock_.wall_now()).time_since_epoch().count(),
      !names_in(places_.data_dir() + "/pg_tblspc").empty(),
      data_.mixed_files(),
      std::move(program)};
  const auto text = fmt::format("{} {} {} {} {:d} {:d} {}\n",
                                now.files.own,
                                now.files.linked,
                                now.inode,
                                now.began,
                                now.has_tablespaces,
                                now.was_mixed,
                                now.program);
  auto written = write_file(path(), text, 0600);
  if (written.has_value()) record_ = now;
  co_return written;
}

// Returns the directory to which the old data were moved for the program. Empty: there is none.
std::string OldData::find_aside(const Record& before) const {
  if (before.inode == 0 || !places_.inside().empty()) return {};
  const auto parent = parent_of(places_.beside());
  for (const auto& name : names_in(parent)) {
    auto aside = parent + "/" + name;
    if (aside.starts_with(places_.beside() + "." + replaced_kind) &&
        status_of(aside + "/global").st_ino == before.inode)
      return aside;
  }
  return {};
}

std::string OldData::directory() const {
  const auto before = read();
  const auto aside = before.has_value() && !before->was_mixed ? find_aside(*before) : "";
  return aside.empty() ? places_.data_dir() : aside;
}

// Puts the old data back if a killed agent had moved them aside for the program.
void OldData::bring_back(const Record& before) {
  const auto aside = find_aside(before);
  if (aside.empty() || postmaster_.live()) return;
  if (exists(places_.data_dir()) && !copy_.program_unfinished()) return;
  if (before.was_mixed)
    return log_.warning(
        "{} was interrupted: the old data stay in {}, because they may be incomplete",
        before.program,
        aside);
  // A person may have restored a backup that is newer than the old data.
  if (exists(places_.data_dir()) && !copy_.half_written())
    return log_.warning(
        "{} was interrupted, and data_dir may have other data by now: the old data stay in {}",
        before.program,
        aside);
  if (copy_.finds_cluster_to_keep(WallTime(std::chrono::seconds(before.began)), false)) return;
  log_.info("{} was interrupted: putting {} back", before.program, aside);
  copy_.put_back(aside, "");
}

Result<OldData::Record> OldData::read() const {
  const auto text = read_file(path());
  if (text.has_error()) return text.error();
  std::istringstream line(*text);
  Record out;
  line >> out.files.own >> out.files.linked >> out.inode >> out.began >> out.has_tablespaces >>
      out.was_mixed;
  if (!std::getline(line >> std::ws, out.program))
    return Error(errc::invalid_argument,
                 path() + " is damaged: remove this file, and run `spiloctl reinit`");
  return out;
}

Result<void> OldData::load() {
  if (record_ || !exists(path())) return {};
  const auto before = read();
  if (before.has_error()) return before.error();
  bring_back(*before);
  record_ = *before;
  return {};
}

void OldData::forget() {
  record_.reset();
  if (::unlink(path().c_str()) == 0) sync_directory(parent_of(path()));
}

// Whether a person may have changed the data directory. A copy must not replace that person's data.
bool OldData::has_other_cause(const Record& before) const {
  const auto& directory = places_.data_dir();
  // A volume was mounted, or other data were moved here.
  if (status_of(directory + "/global").st_ino != before.inode &&
      copy_.has_older_cluster(WallTime(std::chrono::seconds(before.began))))
    return true;
  // A server that was started by hand changes its own files.
  if (postmaster_.live()) return true;
  // A backup that has not been started has no commits of its own.
  if (exists(directory + "/backup_label")) return false;
  // `mv` from another file system creates new files in a directory that was empty.
  if (before.inode == 0) return true;
  // A server has run here since. A program that copies a stopped server also writes postmaster.opts,
  // but the time in its control file is older.
  const auto control = read_control_file(directory);
  return status_of(directory + "/postmaster.opts").st_mtim.tv_sec > before.began &&
         control.has_value() && control->written > before.began;
}

Result<void> OldData::judge(const Record& before, const Fingerprint& now) {
  if (now == before.files) return {};
  // Without files there is nothing to mark, and a marker would also apply to data that come later.
  // If data_dir can't be renamed, the marker is in PG_VERSION. No server starts without that file.
  if ((now == Fingerprint{} || !places_.inside().empty()) &&
      !exists(places_.data_dir() + "/PG_VERSION"))
    return {};
  // A program usually restores a tablespace at its original place, over the files of the old data.
  if (!before.has_tablespaces && has_other_cause(before)) return {};
  // The files on a volume that is not mounted yet may be intact.
  if (const auto linked = linked_places(places_.data_dir());
      linked.has_value() && now.own == before.files.own)
    for (const auto& place : *linked)
      if (const auto volume = missing_mount_of(place.path); !volume.empty())
        return Error(errc::unavailable,
                     volume + " is not mounted: mount it, or remove its line from /etc/fstab");
  log_.warning("{} may have changed the files in data_dir, so this node needs a new copy",
               before.program);
  if (now.own != before.files.own && places_.inside().empty())
    return copy_.mark_writing(before.program);
  return data_.mixed_files() ? Result<void>{} : data_.mark_rewinding(true);
}

Async<void> OldData::check(TimePoint deadline) {
  auto done = load();
  if (done.has_error() || !record_) co_return done;
  const auto before = *record_;
  end_writers_of(places_.new_dir());
  end_writers_of(places_.data_dir());
  const auto now = co_await scan(deadline);
  done = now.has_value() ? judge(before, *now) : Result<void>(now.error());
  if (done.has_error())
    co_return done.error().in(fmt::format("check whether {} has changed the data", before.program));
  forget();
  co_return done;
}

}  // namespace spilo::pg
