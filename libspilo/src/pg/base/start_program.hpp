#pragma once

#include <sys/types.h>

#include "os/file_descriptor.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {

// A program whose status is known even if other code of this process reaps it.
struct Child {
  pid_t pid = 0;
  FileDescriptor end;     // becomes readable when the program has ended
  bool reported = false;  // `end` is a pipe, from which the status can be read
};
Result<Child> start_child(const Command& command, int output);

// Reaps a child that has ended, and returns the program's status in the form of waitpid(). `report`
// is the pipe of its shell, or -1.
Result<int> reap(pid_t pid, int report);

}  // namespace spilo::pg
