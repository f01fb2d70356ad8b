// Keeps copies of the files that pg_rewind is going to change. If pg_rewind loses its source
// server, the data directory is unusable until these files are put back. This matters if no third
// member has the cluster's data: then this data directory is the last copy.
#pragma once

#include <functional>
#include <string>

#include "datadir/data_directory.hpp"

namespace spilo::pg {

class RewindUndo {
 public:
  // `say` is called with the progress of long steps.
  RewindUndo(const Places& places,
             DataDirectory& data,
             Clock& clock,
             Logger log,
             std::function<void(std::string)> say)
      : places_(places), data_(data), clock_(clock), log_(std::move(log)), say_(std::move(say)) {}

  // Copies the files before pg_rewind changes them. `listed`: the output of a dry run of pg_rewind.
  // Returns false if that was impossible; the log gives the reason.
  Async<bool> keep(std::string listed);
  // True if a pg_rewind was interrupted in this data directory, and all files that it has changed
  // were kept.
  bool can_undo() const;
  // Restores the data directory as it was before pg_rewind.
  Async<void> put_back();
  Async<void> remove();

 private:
  const Places& places_;
  DataDirectory& data_;
  Clock& clock_;
  Logger log_;
  std::function<void(std::string)> say_;
};

}  // namespace spilo::pg
