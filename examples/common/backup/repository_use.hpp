// Tells whether a running cluster uses a repository. A restored cluster has the identifiers of its
// source, and a drill has a store of its own, so only the repository can tell. The leader rewrites a
// small file beside its WAL.
#pragma once

#include <chrono>
#include <string>

#include "common/backup/archive.hpp"
#include "common/backup/plan.hpp"

namespace appliance {

inline constexpr std::chrono::seconds repository_use_pace(30);

// Rewrites the file. A failure is not reported, because the archiving of WAL then fails, too.
void note_repository_use(const Backups& plan);

// Records that another cluster has begun `timeline`, as a drill does while this cluster is down. A
// restore then follows that timeline only if the operator names it.
void note_contested_timeline(const Backups& plan, Timeline timeline);

// For a restored cluster that will archive into the repository of its source. Its functions throw
// std::runtime_error.
class RepositoryUse {
 public:
  // Reads the file. `archive` is Catalog::archive, and `address` names the repository.
  RepositoryUse(std::string config, const std::string& archive, std::string address);

  // Throws if the file has changed.
  void require_unchanged() const;
  // The same, but first waits as long as a leader needs for a change, unless the file is old.
  void require_unused() const;

 private:
  std::string read() const;

  std::string config_, path_, address_;
  std::string first_;
};

}  // namespace appliance
