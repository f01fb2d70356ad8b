// Installs a bundle on this machine: all checks first, then files, etcd's members and services.
#pragma once

#include <string>

namespace setup {

struct InstallOptions {
  std::string bundle;
  std::string root;  // not empty: only write the files, below this directory
  bool keep_edited = false;
  int wait_seconds = 120;
  bool allow_old_etcd = false;
};

enum class Installed {
  done,
  not_ready,  // the services were started, but were not ready in time
  outdated,   // a dry run has found changes
};

Installed install(const InstallOptions& options, bool dry_run);

}  // namespace setup
