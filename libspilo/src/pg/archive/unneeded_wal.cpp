#include "archive/unneeded_wal.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdlib>
#include <memory>
#include <utility>

#include "base/disk_work.hpp"
#include "base/files.hpp"
#include "slots/slot_files.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Returns the oldest position that a recovery, a slot, wal_keep_size or the WAL summarizer needs,
// as a number. The second column tells whether a segment must be marked as archived. A standby that
// does not archive marks the segments that it receives.
constexpr const char* oldest_needed_wal = R"(
SELECT greatest(0, least(
    (SELECT redo_lsn FROM pg_control_checkpoint()) - '0/0',
    (SELECT min(restart_lsn) FROM pg_replication_slots) - '0/0',
    CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END -
      '0/0' - pg_size_bytes(current_setting('wal_keep_size')){})),
  current_setting('archive_mode') <> 'off')";
constexpr const char* unsummarized_wal = R"(,
    (SELECT summarized_lsn FROM pg_get_wal_summarizer_state()
      WHERE current_setting('summarize_wal')::bool) - '0/0')";

}  // namespace

int remove_segments_before(const std::string& directory, const std::string& first, bool archives) {
  auto names = names_in(directory);
  std::ranges::sort(names);
  int removed = 0;
  for (const auto& name : names) {
    const bool segment =
        name.size() == 24 && name.find_first_not_of("0123456789ABCDEF") == name.npos;
    if (!segment || name.substr(8) >= first) continue;
    const auto mark = fmt::format("{}/archive_status/{}.done", directory, name);
    if (archives && !exists(mark)) continue;
    if (exists(fmt::format("{}/archive_status/{}.ready", directory, name))) continue;
    if (::unlink(fmt::format("{}/{}", directory, name).c_str()) != 0) continue;
    ::unlink(mark.c_str());
    ++removed;
  }
  return removed;
}

void UnneededWal::note(const NodeView& view) {
  std::set<std::string> names;
  for (const auto& slot : view.logical_slots) names.insert(slot.name);
  if (!std::ranges::includes(names, logical_slots_)) dropped_at_ = view.redo;
  logical_slots_ = std::move(names);
  // A later checkpoint has removed the slot's WAL.
  if (!view.disk_low && dropped_at_ != view.redo) dropped_at_.reset();
}

void UnneededWal::look(const NodeView& view) {
  if (!dropped_at_ || !view.disk_low || clock_.now() < next_look_ || background_.closed()) return;
  next_look_ = clock_.now() + 2s;
  background_.spawn(remove(view.server_version), "remove unneeded WAL");
}

Async<void> UnneededWal::remove(int version) {
  const auto question =
      fmt::format(fmt::runtime(oldest_needed_wal), version >= 170000 ? unsummarized_wal : "");
  const auto answer = co_await session_.ask(question, clock_.now() + 2s);
  if (answer.has_error()) co_return answer.error();
  const auto control = read_control_file(places_.data_dir());
  if (control.has_error()) co_return control.error();
  const Lsn oldest{std::strtoull(std::string(answer->text(0, 0)).c_str(), nullptr, 10)};

  const auto removed = std::make_shared<std::atomic<int>>(0);
  const auto unlink_all = [removed,
                           oldest,
                           data_dir = places_.data_dir(),
                           size = control->wal_segment_size,
                           archives = answer->is_true(0, 1)] {
    // On a full disk, a logical slot can advance in memory although its file could not be written.
    const auto first = segment_with(with_saved_slots(data_dir, oldest), size);
    *removed = remove_segments_before(data_dir + "/pg_wal", first, archives);
  };
  const auto work = start_disk_work(background_.executor(), unlink_all);
  if (!work) co_return Error(errc::unavailable, "no thread is left");
  next_look_ = TimePoint::max();  // one thread is enough for a disk that hangs
  const auto ended = co_await wait_for(work);
  next_look_ = clock_.now() + 2s;
  if (ended.has_error() || *removed == 0) co_return ended;

  log_.warning("the disk is nearly full: removed {} WAL segments that are no longer needed",
               removed->load());
  background_.changed();
  co_return ended;
}

}  // namespace spilo::pg
