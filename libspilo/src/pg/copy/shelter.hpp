// Protects the parts of the old data that lie outside of the data directory, while a configured
// program makes new data. The program can find these parts without --datadir: Debian's method deletes
// what config_dir names, and a restore writes WAL and tablespaces to their usual places.
//
// So the WAL and the tablespaces move to other directories on their volumes, and config_dir is saved.
// The file DATA_DIR.sheltered lists all of this before the first change. Each step of settle() can be
// repeated, so the next agent completes it.
#pragma once

#include <string>
#include <vector>

#include "copy/new_copy.hpp"
#include "datadir/linked_places.hpp"
#include "pg/part.hpp"
#include "settings/configuration.hpp"

namespace spilo::pg {

class Shelter : Part {
 public:
  Shelter(const Context& context, NewCopy& copy, const Configuration& configuration)
      : Part(context), copy_(copy), configuration_(configuration) {}

  // True if the old files can't leave the directory of a tablespace, because it is a mount point or its
  // parent is not writable. They only move to a subdirectory, and a program may refuse that.
  bool occupies_tablespace() const;
  // Call this before a program writes new data to `directory`.
  Result<void> prepare(const std::string& directory);
  // The place from which prepare() has moved the old WAL. Empty: pg_wal was no link.
  const std::string& wal_place() const noexcept { return wal_place_; }
  // Call this when no program runs. If new data have replaced the old ones, keeps the program's
  // changes. Otherwise puts everything back.
  Result<void> settle();

 private:
  struct Moved {
    LinkedPlace from;
    std::string to;
  };
  struct Record {
    std::string data;  // see identity()
    std::vector<Moved> moved;
    std::vector<std::string> folders;
    std::vector<NewFile> files;  // `removed`: the file did not exist
  };
  static std::string text_of(const Record& record);
  Result<Record> load() const;
  std::string path() const { return places_.beside() + ".sheltered"; }
  std::string identity() const { return identity_of(places_.data_dir() + "/global"); }
  void list_configuration(Record& record) const;
  Result<void> move_files(const LinkedPlace& from, const std::string& to) const;
  Result<void> restore_places(const Record& record);
  Result<void> restore_configuration(const Record& record) const;

  NewCopy& copy_;
  const Configuration& configuration_;
  std::string wal_place_;
};

}  // namespace spilo::pg
