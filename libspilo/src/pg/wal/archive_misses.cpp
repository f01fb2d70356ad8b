#include "wal/archive_misses.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <boost/asio/this_coro.hpp>
#include <cstdint>
#include <fstream>
#include <tuple>

#include "base/disk_work.hpp"
#include "base/files.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::pg {
namespace {

// The first line is "until SECONDS", by the clock of /proc/uptime. Each further line names a file.
constexpr const char* misses_file = "pg_wal/spilo.misses";
constexpr std::int64_t misses_last_seconds = 5;

std::int64_t uptime() {
  std::int64_t seconds = 0;
  std::ifstream("/proc/uptime") >> seconds;
  return seconds;
}

bool misses_apply(const std::string& path) {
  std::string word;
  std::int64_t end = 0;
  std::ifstream(path) >> word >> end;
  const auto now = uptime();
  return now < end && end <= now + misses_last_seconds;  // it may be from another boot
}

}  // namespace

// Starts no process: a failover waits for about twenty of these calls.
std::string skip_known_miss() {
  return fmt::format(
      "spilo_notes() {{ read spilo_end spilo_end <{0} && read spilo_now </proc/uptime && "
      "spilo_now=${{spilo_now%%%%.*}} && [ $spilo_now -lt \"$spilo_end\" ] && "
      "[ $spilo_end -le $((spilo_now + {1})) ]; }} 2>/dev/null; "
      "spilo_notes && while read spilo_miss; do [ \"$spilo_miss\" != %f ] || exit 1; done <{0}; ",
      misses_file,
      misses_last_seconds);
}

// A history file decides the number of the next timeline, so each question for one is a new call.
std::string note_failed_call() {
  return fmt::format("case %f in *.*) ;; *) spilo_notes && echo %f >>{};; esac", misses_file);
}

void note_archive_misses(const std::string& data_dir, std::string_view known) {
  const auto path = fmt::format("{}/{}", data_dir, misses_file);
  // The first promotion of a cluster asks for the history of timeline 1, which never exists.
  if (!misses_apply(path))
    std::ignore = write_unsynced(
        path, fmt::format("until {}\n00000001.history\n", uptime() + misses_last_seconds));
  if (!known.empty()) std::ofstream(path, std::ios::app) << known << '\n';
}

Async<void> note_archive_misses_aside(Clock& clock, std::string data_dir, std::string known) {
  const auto executor = co_await boost::asio::this_coro::executor;
  const auto work =
      start_disk_work(executor, [data_dir, known] { note_archive_misses(data_dir, known); });
  if (!work) co_return Result<void>{};

  const auto deadline = clock.now() + std::chrono::milliseconds(200);
  const auto ended = co_await with_deadline(clock, deadline, wait_for(work));
  if (ended.has_error() && ended.error().is(errc::cancelled)) co_return ended;
  co_return Result<void>{};
}

void forget_old_archive_misses(const std::string& data_dir) {
  const auto path = fmt::format("{}/{}", data_dir, misses_file);
  if (exists(path) && !misses_apply(path)) ::unlink(path.c_str());
}

}  // namespace spilo::pg
