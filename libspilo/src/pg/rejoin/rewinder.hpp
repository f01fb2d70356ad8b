// Runs pg_rewind on the data directory.
#pragma once

#include <string>
#include <string_view>

#include "ha/task.hpp"
#include "pg/part.hpp"
#include "rejoin/rewind_undo.hpp"
#include "settings/configuration.hpp"
#include "upstream/upstream_log.hpp"
#include "wal/own_log.hpp"

namespace spilo::pg {

class Rewinder : Part {
 public:
  Rewinder(const Context& context,
           RewindUndo& rewind_undo,
           const OtherServers& others,
           const OwnLog& own_log,
           UpstreamLog& upstream_log,
           Configuration& configuration)
      : Part(context),
        rewind_undo_(rewind_undo),
        others_(others),
        own_log_(own_log),
        upstream_log_(upstream_log),
        configuration_(configuration) {}

  // Begins with a dry run. If a privilege or WAL is missing, or the upstream can't be reached, the
  // dry run fails, and no file was changed. After the dry run, a marker records that the data
  // directory is inconsistent until pg_rewind has finished.
  // `needs_copy`: is set if the dry run has succeeded, but only a full copy can repair these data.
  Async<void> rewind(ha::Task task, bool* needs_copy = nullptr);

 private:
  enum class Mode {
    real,
    dry,
    list_files,  // a dry run whose output lists the files that pg_rewind would change
  };
  // Returns the output of pg_rewind.
  Async<std::string> run(ha::Upstream upstream, Mode mode);
  // Why pg_rewind could leave a wrong outcome of a transaction. Empty: it can't. `dry_run`: its output.
  Async<std::string> why_hints_may_remain(std::string_view dry_run);

  RewindUndo& rewind_undo_;
  const OtherServers& others_;
  const OwnLog& own_log_;
  UpstreamLog& upstream_log_;
  Configuration& configuration_;
};

}  // namespace spilo::pg
