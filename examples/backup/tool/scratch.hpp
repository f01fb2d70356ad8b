// A directory for the files of one command. The next command deletes what a killed one has left.
#pragma once

#include <string>

#include "os/file_descriptor.hpp"

namespace backup {

class Scratch {
 public:
  // Creates the directory, or takes over that of an earlier command. Throws if the directory has other
  // files, or if another command uses it.
  explicit Scratch(std::string path);

  // True if a command has made this directory.
  static bool is_at(const std::string& path);

  const std::string& path() const { return path_; }
  // Deletes all files except `kept`.
  void clear(const std::string& kept = {}) const;
  void remove() const;

 private:
  std::string path_;
  spilo::FileDescriptor lock_;
};

}  // namespace backup
