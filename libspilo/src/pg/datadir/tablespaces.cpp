#include "datadir/tablespaces.hpp"

#include <fmt/format.h>

#include <future>
#include <string>

#include "base/files.hpp"
#include "datadir/linked_places.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::pg {
namespace {

// PostgreSQL starts without the files of a tablespace, for example before its volume is mounted.
// The replay then creates new files there, which have only the latest changes. Such a standby seems
// to have every commit.
Result<void> look(const std::string& directory) {
  // PostgreSQL makes the links of a restored backup from this file.
  if (exists(directory + "/tablespace_map")) return {};
  const auto own = tablespace_folder(directory);
  const auto linked = linked_places(directory);
  if (own.empty() || linked.has_error()) return {};  // the start will report this
  for (const auto& place : *linked) {
    if (place.link == wal_link || exists(place.path + "/" + own)) continue;
    return Error(
        errc::command_failed,
        fmt::format(
            "PostgreSQL is not started, because the tablespace in {0} has no directory {1}. "
            "Mount its volume. Only if this tablespace has no tables, create the directory "
            "{0}/{1}",
            place.target,
            own));
  }
  return {};
}

}  // namespace

Async<void> Tablespaces::are_there(TimePoint deadline) {
  constexpr const char* late = "the volume of a tablespace does not answer";
  if (looking_) {
    // An earlier check has waited for its volume. Its result may be outdated, so look again.
    const auto earlier = co_await with_deadline(clock_, deadline, wait_for(looking_), late);
    if (earlier.has_error()) co_return earlier;
  }
  const auto outcome = std::make_shared<std::promise<Result<void>>>();
  const auto work = [outcome, directory = places_.data_dir()] {
    outcome->set_value(look(directory));
  };
  looking_ = start_disk_work(background_.executor(), work);
  // Without a free file descriptor or thread, assume that the volumes answer.
  if (!looking_) co_return look(places_.data_dir());
  const auto ended = co_await with_deadline(clock_, deadline, wait_for(looking_), late);
  if (ended.has_error()) co_return ended;
  looking_.reset();
  co_return outcome->get_future().get();
}

}  // namespace spilo::pg
