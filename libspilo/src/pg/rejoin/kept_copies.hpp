// Copies the files that pg_rewind changes into a directory, and back. These calls wait for the disk,
// so they run on a thread: see run_disk_work().
#pragma once

#include <atomic>
#include <string>

#include "spilo/core/error.hpp"

namespace spilo::pg {

// `kept_dir` has the lists `list` (files), `link-list` (symbolic links) and `directories`. Each path in
// them is relative to `data_dir`, and ends with a zero byte.
class KeptCopies {
 public:
  KeptCopies(std::string data_dir, std::string kept_dir, const std::atomic<bool>& called_off)
      : data_dir_(std::move(data_dir)), kept_dir_(std::move(kept_dir)), called_off_(called_off) {}

  // Copies the listed files and links and the control file, and notes the sizes of all files.
  Result<void> make() const;
  // Restores the data directory. If this call is interrupted, the next one starts from the beginning.
  Result<void> put_back() const;

 private:
  using Step = Result<void> (KeptCopies::*)(const std::string& name) const;
  Result<void> for_each_in(const char* list, Step step) const;
  Result<void> keep_file(const std::string& name) const;
  Result<void> keep_link(const std::string& name) const;
  Result<void> restore_file(const std::string& name) const;
  Result<void> restore_link(const std::string& name) const;
  Result<void> restore_directory(const std::string& name) const;
  Result<void> restore_sizes() const;
  Result<void> copy(const std::string& from, const std::string& to) const;
  Result<void> copy_link(const std::string& from, const std::string& to) const;
  // Creates the directories above `path`, and removes a file that has this path.
  Result<void> make_place(const std::string& path) const;
  Result<void> make_directory(const std::string& path) const;
  Result<void> go_on() const;

  std::string data_dir_;
  std::string kept_dir_;
  const std::atomic<bool>& called_off_;
};

}  // namespace spilo::pg
