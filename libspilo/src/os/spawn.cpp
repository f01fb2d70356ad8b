#include "spawn.hpp"

#include <fcntl.h>
#include <spawn.h>
#include <unistd.h>

#include <climits>
#include <csignal>

#include "account.hpp"

namespace spilo {
namespace {

// A program of another user must not get into root's directory by inheriting it.
bool may_inherit_directory() {
  char path[PATH_MAX];
  return assumed_account() == nullptr ||
         (::getcwd(path, sizeof path) != nullptr && ::access(path, X_OK) == 0);
}

}  // namespace

std::vector<char*> null_terminated(std::vector<std::string>& texts) {
  std::vector<char*> out;
  out.reserve(texts.size() + 1);
  for (auto& text : texts) out.push_back(text.data());
  out.push_back(nullptr);
  return out;
}

std::atomic<bool>& host_may_reap() noexcept {
  static std::atomic<bool> reaps{false};
  return reaps;
}

Spawned spawn(Spawn order) {
  posix_spawnattr_t attributes;
  sigset_t every;
  sigset_t none;
  ::posix_spawnattr_init(&attributes);
  ::sigfillset(&every);
  ::sigemptyset(&none);
  ::posix_spawnattr_setsigdefault(&attributes, &every);
  ::posix_spawnattr_setsigmask(&attributes, &none);
  const int session = order.own_session ? POSIX_SPAWN_SETSID : 0;
  ::posix_spawnattr_setflags(
      &attributes, static_cast<short>(session | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK));

  posix_spawn_file_actions_t actions;
  ::posix_spawn_file_actions_init(&actions);
  int next = STDOUT_FILENO;
  for (const int descriptor : order.descriptors) {
    if (descriptor >= 0) ::posix_spawn_file_actions_adddup2(&actions, descriptor, next);
    ++next;
  }
  // /dev/null comes last, because a given descriptor can have the number of a closed standard stream.
  for (int number = STDOUT_FILENO; number < next; ++number)
    if (order.descriptors[static_cast<std::size_t>(number - STDOUT_FILENO)] < 0)
      ::posix_spawn_file_actions_addopen(&actions, number, "/dev/null", O_RDWR, 0);
  ::posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  ::posix_spawn_file_actions_addclosefrom_np(&actions, next);
  if (order.working_directory.empty() && !may_inherit_directory()) order.working_directory = "/";
  if (!order.working_directory.empty())
    ::posix_spawn_file_actions_addchdir_np(&actions, order.working_directory.c_str());

  const auto argv = null_terminated(order.argv);
  const auto environment = null_terminated(order.environment);
  Spawned out;
  const auto start = order.program.empty() ? ::posix_spawnp : ::posix_spawn;
  const char* file = order.program.empty() ? argv[0] : order.program.c_str();
  out.failure = start(&out.pid, file, &actions, &attributes, argv.data(), environment.data());
  ::posix_spawn_file_actions_destroy(&actions);
  ::posix_spawnattr_destroy(&attributes);
  return out;
}

}  // namespace spilo
