// Chooses the preloaded libraries of a recovery.
//
// The backup's configuration can be out of date. An extension with WAL records of its own may have
// come later, and another one may be uninstalled by now. A recovery begins with the backup's list,
// because a library that the WAL does not need could only be a further cause of failure.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/system/process.hpp"
#include "spilo/core/json.hpp"

namespace backup {

class RecoveryLibraries {
 public:
  struct Sources {
    std::function<std::string(const char* parameter)> of_backup;
    // Returns objects with the parameters that the cluster has had at other times.
    std::function<std::vector<spilo::json::Value>()> of_cluster;
  };

  // Returns true if the list has changed, so that another attempt can succeed. `cause` is the
  // message with which the server has ended.
  bool adapt(const std::string& cause, const Sources& sources);
  // Returns the server's arguments for the changed list.
  common::Words arguments() const;
  // Returns the cure if the cause is a library that is not loaded, and otherwise an empty text.
  std::string advice(const std::string& cause) const;
  // Writes the changed list into a configuration of the cluster. Returns false if nothing has changed.
  // `keeps_missing`: a library of the backup stays, even if this machine lacks it.
  bool apply_to(spilo::json::Value& configuration, bool keeps_missing) const;

 private:
  bool add(const std::vector<spilo::json::Value>& configurations);
  bool leave_out(const std::string& file);

  bool has_list_ = false;
  common::Words loaded_, of_backup_, left_out_;
  std::string path_, path_of_backup_;  // dynamic_library_path
};

}  // namespace backup
