#include "descendants.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <charconv>
#include <csignal>
#include <cstdlib>
#include <cstring>

#include "file_descriptor.hpp"

namespace spilo {
namespace {

struct Kinship {  // all zero: there is no such process
  pid_t parent = 0;
  pid_t group = 0;
  pid_t session = 0;
};

Kinship kinship_of(int proc, pid_t pid) noexcept {
  char path[32] = {};
  std::memcpy(std::to_chars(path, path + 16, pid).ptr, "/stat", sizeof "/stat");
  const FileDescriptor file(::openat(proc, path, O_RDONLY | O_CLOEXEC));
  char text[256] = {};
  if (!file || ::read(file.get(), text, sizeof text - 1) <= 0) return {};

  // The line is "PID (NAME) STATE PARENT GROUP SESSION …", and the name can have any character.
  char* rest = std::strrchr(text, ')');
  if (rest == nullptr || std::strlen(rest) < 4) return {};
  rest += 3;
  Kinship out;
  for (pid_t* field : {&out.parent, &out.group, &out.session})
    *field = static_cast<pid_t>(std::strtol(rest, &rest, 10));
  return out;
}

bool descends_from_session(int proc, Kinship process, pid_t session) noexcept {
  while (process.session != session && process.parent > 1)
    process = kinship_of(proc, process.parent);
  return process.session == session;
}

// The /proc of another PID namespace shows other processes under our numbers.
bool shows_our_namespace(int proc) noexcept {
  char self[16] = {};
  return ::readlinkat(proc, "self", self, sizeof self - 1) > 0 && std::atoi(self) == ::getpid();
}

}  // namespace

void signal_descendants(pid_t leader, int signal, pid_t spared) noexcept {
  const FileDescriptor proc(::open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (leader <= 0 || !proc || !shows_our_namespace(proc.get())) return;

  alignas(dirent64) char names[8192];
  for (ssize_t size = 0; (size = ::getdents64(proc.get(), names, sizeof names)) > 0;)
    for (ssize_t at = 0; at < size;) {
      const auto* entry = reinterpret_cast<const dirent64*>(names + at);
      at += entry->d_reclen;
      const pid_t pid = std::atoi(entry->d_name);
      if (pid <= 0 || pid == leader) continue;
      const auto process = kinship_of(proc.get(), pid);
      if (process.group != spared && descends_from_session(proc.get(), process, leader))
        ::kill(pid, signal);
    }
}

}  // namespace spilo
