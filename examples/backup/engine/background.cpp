#include "backup/engine/background.hpp"

#include <fmt/format.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include "common/system/files.hpp"

namespace backup {

using namespace common;

BackgroundCommand::BackgroundCommand(const Words& command)
    : output_(::memfd_create("output", MFD_CLOEXEC)) {
  if (output_.get() >= 0)
    pid_ = start_process(command,
                         {.output = output_.get(), .own_session = true, .ends_with_parent = true});
}

// After SIGTERM, pgBackRest's workers would finish their files in the repository.
BackgroundCommand::~BackgroundCommand() {
  if (pid_ <= 0) return;
  ::kill(pid_, SIGKILL);  // it may not have its own session yet
  ::kill(-pid_, SIGKILL);
  wait_for(pid_, std::chrono::seconds(1));  // a process that waits for NFS ends later
}

std::optional<Outcome> BackgroundCommand::wait(std::chrono::milliseconds longest) {
  if (pid_ > 0) {
    const auto status = wait_for(pid_, longest);
    if (!status) return {};
    pid_ = 0;
    status_ = WIFEXITED(*status) ? WEXITSTATUS(*status) : 128 + WTERMSIG(*status);
  }
  if (pid_ < 0) return Outcome{.output = "no process can be started"};
  return Outcome{status_, read_text(fmt::format("/proc/self/fd/{}", output_.get()))};
}

}  // namespace backup
