#include "appliance/container/wal_volume.hpp"

#include <fcntl.h>
#include <fmt/format.h>

#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <system_error>

#include "common/postgres/data_directory.hpp"
#include "common/system/process.hpp"

namespace appliance {
namespace {

namespace fs = std::filesystem;
using namespace common;
using namespace std::chrono_literals;

// Before the exchange, `spare` is a link to the new copy of the WAL. Afterwards it is the old
// directory. In both cases the server does not use these files.
void remove_spare(const std::string& spare, const std::string& wal_dir) {
  std::error_code failure;
  const auto copy = fs::read_symlink(spare, failure).string();
  if (is_wal_place(copy, wal_dir)) fs::remove_all(copy, failure);
  fs::remove_all(spare, failure);
}

// Returns an error message, or an empty text.
std::string copy_and_exchange(const std::string& wal,
                              const std::string& spare,
                              const std::string& place) {
  std::error_code failure;
  fs::create_directory_symlink(place, spare, failure);
  if (failure) return fmt::format("{}: {}", spare, failure.message());

  auto done = run({"cp", "-RT", "--preserve=mode,timestamps", wal, place}, 12h);
  if (done.ok()) done = run({"sync", "--file-system", place, wal}, 12h);
  if (!done.ok()) return done.words();

  if (::renameat2(AT_FDCWD, spare.c_str(), AT_FDCWD, wal.c_str(), RENAME_EXCHANGE) != 0)
    return fmt::format("{} can't be replaced by a link: {}", wal, std::strerror(errno));
  run({"sync", fs::path(wal).parent_path()}, 12h);
  return {};
}

}  // namespace

std::string move_wal(const std::string& data_dir, const std::string& wal_dir) {
  const auto wal = data_dir + "/pg_wal";
  // Beside the data directory, because a copy of the data must not contain this link.
  const auto spare = data_dir + ".moving-wal";
  remove_spare(spare, wal_dir);

  std::error_code failure;
  if (!fs::is_directory(fs::symlink_status(wal, failure))) return {};
  // A server in another container might use this volume. The agent's unfinished work has paths.
  for (const char* sign : {"/postmaster.pid", ".rewinding", ".copying", ".upgrade"})
    if (fs::exists(data_dir + sign, failure))
      return fmt::format("{}{} exists; restart the container when its node runs", data_dir, sign);

  auto problem = copy_and_exchange(wal, spare, free_wal_place(wal_dir));
  remove_spare(spare, wal_dir);
  return problem;
}

}  // namespace appliance
