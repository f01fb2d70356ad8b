// Prepares the kept member's files for a rollback.
#include "base/files.hpp"
#include "base/long_disk_work.hpp"
#include "base/versions.hpp"
#include "slots/slot_files.hpp"
#include "upgrade/work.hpp"

namespace spilo::pg {

Async<void> prepare_rollback(const UpgradeWork& work) {
  const auto programs = co_await find_programs(work.options, work.record.from, work.clock);
  if (programs.has_error()) co_return programs.error();

  // A consumer can have a position in the abandoned WAL. It would skip each new commit below that
  // position. Only a rollback starts a server with these data, so a later abort loses nothing.
  LongDiskWork invalidate = [data = work.space.data()](const auto&) {
    return invalidate_logical_slots(data);
  };
  const auto invalidated = co_await run_disk_work(work.clock, invalidate, TimePoint::max());
  if (invalidated.has_error()) co_return invalidated;

  // spilo-backup takes a repository over only from a system identifier that this file lists. The
  // repository belongs to the new version now, which this data directory has never had.
  LongDiskWork note = [path = work.space.data() + "/system_identifiers",
                       line = work.record.new_id.str() + "\n"](const auto&) -> Result<void> {
    const auto known = read_file(path);
    if (known.has_error() && !known.error().is(errc::not_found)) return known.error();
    const auto before = known.has_value() ? *known : std::string();
    return before.ends_with(line) ? Result<void>{} : write_file(path, before + line, 0600);
  };
  co_return co_await run_disk_work(work.clock, note, TimePoint::max());
}

}  // namespace spilo::pg
