// Tells when files may have changed.
#pragma once

#include <string>
#include <vector>

#include "os/file_descriptor.hpp"

namespace appliance {

class FileWatch {
 public:
  FileWatch();

  // Becomes readable after a change. It is -1 if the kernel allows no further watch.
  int descriptor() const noexcept { return descriptor_.get(); }
  // Watches files, which need not exist. Call it again after each change, because a directory may
  // have been replaced. Returns true if something was not watched before, and so may have changed.
  bool add(const std::vector<std::string>& files);
  // Returns true if there was a change since the last call.
  bool take_changes() const;

 private:
  spilo::FileDescriptor descriptor_;
  int newest_ = 0;  // the kernel gives each new watch a higher number
};

}  // namespace appliance
