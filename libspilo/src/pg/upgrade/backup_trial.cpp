#include "upgrade/backup_trial.hpp"

#include <fmt/format.h>

#include "pg/base/command.hpp"

namespace spilo::pg {

Async<void> try_pgbackrest(const UpgradeWork& work) {
  // config/archiving.cpp sets this key.
  const auto* file = work.options.local_document.find_path("backup.config");
  if (file == nullptr || !file->scalar_text().ends_with("/pgbackrest.conf") ||
      work.options.backup_status.empty())
    co_return Result<void>{};

  const auto place = work.space.path("pgbackrest");
  Command command("pgbackrest");
  command.arg("--no-config").arg("--stanza=trial").arg("--no-online");
  command.arg("--pg1-path=" + work.space.fresh()).arg("--repo1-path=" + place);
  command.arg("--lock-path=" + place).arg("--log-level-file=off").arg("--log-level-console=off");
  command.arg("--log-level-stderr=error").arg("stanza-create");
  const auto deadline = work.clock.now() + std::chrono::minutes(2);
  const auto outcome = co_await run_program(work.clock, command, deadline);
  if (outcome.has_error()) co_return outcome.error().in("pgBackRest can't be tried");
  if (outcome->ok()) co_return Result<void>{};

  co_return Error(
      errc::unsupported,
      fmt::format("its pgBackRest can't read the data of PostgreSQL {0}, so no WAL "
                  "would be archived: install a pgBackRest that knows version {0} ({1})",
                  work.record.to,
                  outcome->last_words()));
}

}  // namespace spilo::pg
