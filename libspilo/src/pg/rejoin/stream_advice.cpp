#include "rejoin/stream_advice.hpp"

#include <fmt/format.h>

#include "copy/copier.hpp"
#include "pg/datadir/control_file.hpp"
#include "wal/wal_files.hpp"

namespace spilo::pg {
namespace {

std::string describe_next_wal(const std::string& data_dir, Lsn end) {
  const auto control = read_control_file(data_dir);
  if (control.has_error() || control->wal_segment_size == 0) return "from " + to_text(end);
  return fmt::format("segment {:08X}{}",
                     to_int(control->reached_timeline()),
                     segment_with(end, control->wal_segment_size));
}

}  // namespace

// A new copy deletes the standby's data, so that is the advice only if neither the upstream nor the
// archive has the next WAL.
std::string cause_and_cure(const PgOptions& options,
                           StreamProblem problem,
                           const NodeView* live,
                           std::string words) {
  if (problem.wal_gone || problem.needs_archive) {
    auto cause = std::string("that server has removed the WAL that this one needs next");
    if (live != nullptr)
      cause += " (" + describe_next_wal(options.data_dir, live->last_lsn()) + ")";
    if (!problem.wal_gone)
      return cause + ". Check that restore_command finds this WAL in the archive";
    return fmt::format("{}. `spiloctl reinit {} {}` replaces the data here with a new base backup",
                       cause,
                       options.scope.str(),
                       options.name.str());
  }
  if (!words.empty()) return words;
  return "it still replays WAL or restores from its archive, or PostgreSQL's log here says why";
}

Error stale_backup_error(const PgOptions& options, const ha::Task& task, Lsn end) {
  return Error(
      errc::unavailable,
      fmt::format(
          "the restored backup is too old: {} has removed the WAL that follows it ({}). The "
          "agent restores again every {} minutes. Make a newer backup, or run `spiloctl "
          "reinit {} {} --from-leader`",
          task.upstream.name.str(),
          describe_next_wal(options.data_dir, end),
          restore_pause.count(),
          options.scope.str(),
          options.name.str()));
}

}  // namespace spilo::pg
