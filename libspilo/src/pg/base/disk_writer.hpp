// Writes files while another thread waits for the disk.
#pragma once

#include <functional>
#include <vector>

#include "base/background.hpp"
#include "base/disk_work.hpp"
#include "base/files.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::pg {

class DiskWriter {
 public:
  using Files = std::function<Result<std::vector<NewFile>>()>;
  using Work = std::function<Result<void>()>;  // must use no object of the agent

  DiskWriter(Clock& clock, const Background& background) : clock_(clock), background_(background) {}

  // Replaces the files that `files` returns, in their order. After an error, the rest is not
  // written. After `deadline` the thread still goes on. So `files` is called only when earlier
  // writes have ended, and an old file never replaces a newer one.
  Async<void> write(Files files, TimePoint deadline);
  Async<void> write(std::vector<NewFile> files, TimePoint deadline);
  // Like write(), but runs the work that `choose` returns. Empty work: there is nothing to write.
  Async<void> run(std::function<Result<Work>()> choose, TimePoint deadline);

 private:
  Clock& clock_;
  const Background& background_;
  DiskWork running_;  // null: no thread writes
};

}  // namespace spilo::pg
