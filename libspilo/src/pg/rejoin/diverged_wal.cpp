#include "rejoin/diverged_wal.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <filesystem>

#include "base/files.hpp"
#include "base/long_disk_work.hpp"
#include "os/file_descriptor.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
namespace {

// Returns the position at which the first page of a segment says that it begins.
Result<Lsn> page_address(const std::string& path) {
  constexpr off_t offset = 8;  // of xlp_pageaddr
  std::uint64_t address = 0;
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file || ::pread(file.get(), &address, sizeof address, offset) < 0)
    return file_error("read", path);
  return Lsn{address};
}

Result<std::vector<std::string>> diverged_files(const std::string& data_dir, Divergence parted) {
  const auto control = read_control_file(data_dir);
  if (control.has_error()) return control.error();
  const auto names = names_in(data_dir + "/pg_wal");
  if (errno != 0) return file_error("read", data_dir + "/pg_wal");
  const auto timeline = fmt::format("{:08X}", to_int(parted.timeline));
  const auto first = segment_with(parted.at, control->wal_segment_size);

  std::vector<std::string> out;
  for (const auto& name : names) {
    if (name.ends_with(".history")) out.push_back(name);
    const bool is_segment = name.size() == 24 || (name.size() == 32 && name.ends_with(".partial"));
    if (!is_segment || name.substr(0, 8) < timeline || name.substr(8, 16) < first) continue;
    // A recycled segment has a later name, but still its old pages.
    const auto begin = page_address(fmt::format("{}/pg_wal/{}", data_dir, name));
    if (begin.has_error()) return begin.error();
    if (segment_with(*begin, control->wal_segment_size) == name.substr(8, 16)) out.push_back(name);
  }
  return out;
}

// `target` gets its name when it is complete. pg_rewind overwrites files, so links would not do.
Result<void> copy_diverged_files(const std::string& data_dir,
                                 const std::string& target,
                                 Divergence parted,
                                 const std::atomic<bool>& called_off) {
  const auto names = diverged_files(data_dir, parted);
  if (names.has_error()) return names.error();
  const auto unfinished = target + ".tmp";
  if (::mkdir(unfinished.c_str(), 0700) != 0 && errno != EEXIST)
    return file_error("create", unfinished);

  for (const auto& name : *names) {
    if (called_off) return Error(errc::cancelled, "keep the diverged WAL");
    const auto copy = fmt::format("{}/{}", unfinished, name);
    std::error_code failure;
    std::filesystem::copy_file(fmt::format("{}/pg_wal/{}", data_dir, name),
                               copy,
                               std::filesystem::copy_options::overwrite_existing,
                               failure);
    if (failure) return Error(errc::command_failed, "write " + copy + ": " + failure.message());
    const FileDescriptor file(::open(copy.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file || ::fsync(file.get()) != 0) return file_error("sync", copy);
  }

  sync_directory(unfinished);
  if (std::rename(unfinished.c_str(), target.c_str()) != 0) return file_error("rename", unfinished);
  sync_directory(parent_of(target));
  return {};
}

}  // namespace

Async<std::string> keep_diverged_wal(Clock& clock, const Places& places, Divergence parted) {
  // A repeated attempt finds the same name, and makes no second copy.
  const auto target = fmt::format(
      "{}.diverged-{}-{:X}", places.beside(), to_int(parted.timeline), to_int(parted.at));
  if (exists(target)) co_return target;
  if (const auto made = places.make(); made.has_error()) co_return made.error();

  LongDiskWork work =
      [data_dir = places.data_dir(), target, parted](const std::atomic<bool>& called_off) {
        return copy_diverged_files(data_dir, target, parted, called_off);
      };
  const auto deadline = clock.now() + std::chrono::hours(1);
  const auto copied = co_await run_disk_work(clock, std::move(work), deadline);
  if (copied.has_error()) co_return copied.error();
  co_return target;
}

}  // namespace spilo::pg
