// Runs a command of pgBackRest while this process watches the server.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <optional>

#include "common/system/process.hpp"
#include "os/file_descriptor.hpp"

namespace backup {

// The command and its workers end with this object, or with this process.
class BackgroundCommand {
 public:
  explicit BackgroundCommand(const common::Words& command);
  ~BackgroundCommand();
  BackgroundCommand(const BackgroundCommand&) = delete;
  BackgroundCommand& operator=(const BackgroundCommand&) = delete;

  // Returns nothing if the command still runs after `longest`.
  std::optional<common::Outcome> wait(std::chrono::milliseconds longest);

 private:
  spilo::FileDescriptor output_;
  pid_t pid_ = -1;
  int status_ = -1;
};

}  // namespace backup
