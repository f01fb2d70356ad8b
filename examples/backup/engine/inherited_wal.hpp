// Closes the gap that a lost primary has left in the archive.
//
// A standby marks each WAL file that it receives as archived, although its primary may never archive
// the file. So a promoted server marks these files as waiting again. PostgreSQL then keeps them, also
// while the repository is unavailable. The files that the repository has get their former mark back,
// and PostgreSQL archives the others.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

namespace backup {

class InheritedWal {
 public:
  // Marks the files that the timeline of this history file has from earlier timelines.
  explicit InheritedWal(const std::filesystem::path& history);

  // Releases each file that all repositories have, or that none of their backups needs. If a
  // repository can't be listed, all files stay marked. `config` is pgBackRest's file.
  void release_archived(const std::string& config);
  const std::vector<std::string>& waiting() const { return waiting_; }

  // True if this class has marked the file.
  static bool is_marked(const std::filesystem::path& file);

 private:
  void mark(const std::string& name);

  std::filesystem::path wal_;
  std::vector<std::string> waiting_;
};

}  // namespace backup
