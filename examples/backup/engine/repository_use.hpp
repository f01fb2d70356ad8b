// Tells a restore how a cluster uses its repository. The leader writes small files beside its WAL.
//
// One of them shows that the cluster runs. A restored cluster has the identifiers of its source, and
// a drill has a store of its own, so only the repository can tell that.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "backup/engine/archive.hpp"
#include "backup/engine/plan.hpp"
#include "spilo/core/json.hpp"

namespace backup {

inline constexpr std::chrono::seconds repository_use_pace(30);

// Rewrites the file. A failure is not reported, because the archiving of WAL then fails, too.
void note_repository_use(const Backups& plan);

// Records that another cluster has begun `timeline`, as a drill does while this cluster is down. A
// restore then follows that timeline only if the operator names it.
void note_contested_timeline(const Backups& plan, Timeline timeline);

// Records ServerState::libraries, because the replay of WAL can need a library that no backup names.
// Each value has a file of its own. Returns false after a failure.
bool note_libraries(const Backups& plan, const std::string& parameters);
std::vector<spilo::json::Value> noted_libraries(const std::string& config, const Archive& archive);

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

}  // namespace backup
