// Finds out whether a program in create_replica_methods has changed the old data. The agent moves them
// out of the program's way, but they can't leave a mount point.
//
// While the program runs, the file DATA_DIR.at-risk describes the old data. So the next agent can
// compare them if this agent is killed.
#pragma once

#include <future>
#include <optional>
#include <string>

#include "base/disk_work.hpp"
#include "copy/new_copy.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

// Hashes of the names, sizes and write times of files. 0: there is no file.
struct Fingerprint {
  std::uint64_t own = 0;     // the tables and the control file in the data directory itself
  std::uint64_t linked = 0;  // WAL and tablespaces
  bool operator==(const Fingerprint&) const = default;
};
// Call this on another thread, because there can be millions of files.
Fingerprint fingerprint_of(const std::string& data_dir);

class OldData : Part {
 public:
  struct Record {
    Fingerprint files;
    std::uint64_t inode = 0;  // of the directory `global`
    std::int64_t began = 0;   // seconds since 1970
    bool has_tablespaces = false;
    bool was_mixed = false;  // see DataDirectory::mixed_files()
    std::string program;
  };

  OldData(const Context& context, NewCopy& copy) : Part(context), copy_(copy) {}

  // Call this before `program` runs.
  Async<void> record(std::string program);
  const std::optional<Record>& recorded() const noexcept { return record_; }
  // Returns where the node's data are: aside while a program runs, otherwise in the data directory.
  std::string directory() const;
  // Call this when the data directory is known to have complete data.
  void forget();
  // Ends the recorded program, and marks the data as incomplete if that program has changed them.
  // After an error the data must not be used, and the next call continues the comparison.
  Async<void> check(TimePoint deadline);

 private:
  std::string path() const { return places_.beside() + ".at-risk"; }
  Result<Record> read() const;
  Result<void> load();
  std::string find_aside(const Record& before) const;
  void bring_back(const Record& before);
  Async<Fingerprint> scan(TimePoint deadline);
  bool has_other_cause(const Record& before) const;
  Result<void> judge(const Record& before, const Fingerprint& now);

  NewCopy& copy_;
  std::optional<Record> record_;
  DiskWork scanning_;
  std::shared_future<Fingerprint> scanned_;
};

}  // namespace spilo::pg
