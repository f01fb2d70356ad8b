#include "guard/end_server.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <utility>

#include "os/pidfd.hpp"

namespace spilo::guard {
namespace {

std::int64_t monotonic_ns() noexcept {
  timespec now{};
  ::clock_gettime(CLOCK_MONOTONIC, &now);
  return std::int64_t{now.tv_sec} * 1'000'000'000 + now.tv_nsec;
}

// The path "/proc/<pid>/<leaf>", which is put together by hand because the guard program links no
// formatting library.
struct ProcPath {
  ProcPath(int pid, const char* leaf) noexcept {
    char digits[16];
    int n = 0;
    for (unsigned rest = static_cast<unsigned>(pid); n == 0 || rest != 0; rest /= 10)
      digits[n++] = static_cast<char>('0' + rest % 10);
    char* out = text;
    std::memcpy(out, "/proc/", 6);
    out += 6;
    while (n > 0) *out++ = digits[--n];
    *out++ = '/';
    std::strncpy(out, leaf, 16);
  }
  char text[48] = {};
};

// File descriptors in reserve. A program that has used up all others must still be able to end its
// server in the right order. That takes three descriptors: one for /proc, one for a file there, and
// one for the process that was signalled last.
int reserve[3] = {-1, -1, -1};

int open_to_read(const char* path, int flags = 0) noexcept {
  int fd = ::open(path, O_RDONLY | O_CLOEXEC | flags);
  for (int& spare : reserve) {
    if (fd >= 0 || (errno != EMFILE && errno != ENFILE)) break;
    if (spare < 0) continue;
    ::close(std::exchange(spare, -1));
    fd = ::open(path, O_RDONLY | O_CLOEXEC | flags);
  }
  return fd;
}

void fill_reserve() noexcept {
  for (int& spare : reserve)
    if (spare < 0) spare = ::open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

int read_small(const char* path, char* buffer, std::size_t size) noexcept {
  const int fd = open_to_read(path);
  if (fd < 0) return -1;
  const auto n = ::read(fd, buffer, size - 1);
  ::close(fd);
  if (n < 0) return -1;
  buffer[n] = '\0';
  return static_cast<int>(n);
}

// True if the program's file name contains "postgres" or "postmaster", or if the kernel's name of
// the process begins with one of them. The file name can have a distributor's prefix, or
// "(deleted)" at its end after an upgrade of the package. An "exporter" is a monitoring program.
bool runs_postgres(int pid) noexcept {
  char target[4096];
  const auto n = ::readlink(ProcPath(pid, "exe").text, target, sizeof target - 1);
  if (n > 0) {
    target[n] = '\0';
    const char* slash = std::strrchr(target, '/');
    const char* name = slash != nullptr ? slash + 1 : target;
    if (std::strstr(name, "exporter") != nullptr) return false;
    if (std::strstr(name, "postgres") != nullptr || std::strstr(name, "postmaster") != nullptr)
      return true;
  }
  char name[64];
  return read_small(ProcPath(pid, "comm").text, name, sizeof name) > 0 &&
         (std::strncmp(name, "postgres", 8) == 0 || std::strncmp(name, "postmaster", 10) == 0);
}

// True if the process was killed, but waits for a disk that does not answer. The kernel ends it when
// the wait is over, before it runs any more code of its own.
bool is_doomed(int pid) noexcept {
  char text[4096];
  if (read_small(ProcPath(pid, "status").text, text, sizeof text) <= 0) return false;
  const char* state = std::strstr(text, "\nState:\tD");
  constexpr std::uint64_t killed = std::uint64_t{1} << (SIGKILL - 1);
  for (const char* name : {"\nSigPnd:\t", "\nShdPnd:\t"}) {
    const char* pending = std::strstr(text, name);
    if (state != nullptr && pending != nullptr &&
        (std::strtoull(pending + std::strlen(name), nullptr, 16) & killed) != 0)
      return true;
  }
  return false;
}

enum class Signalled { sent, not_a_server, doomed, failed };

// Checks the process again after pidfd_open(), because its id might have been reused since the
// first check. If the id is reused later, the descriptor still refers to the old process. So the
// signal never reaches an unrelated process.
Signalled signal_verified(
    int signal, int pid, const DirectoryId& id, int& last_fd, int& error) noexcept {
  if (!is_server_process(pid, id)) return Signalled::not_a_server;
  if (is_doomed(pid)) return Signalled::doomed;
  const int fd = open_pidfd(pid);
  if (fd < 0 && errno == ESRCH) return Signalled::not_a_server;  // ended in the meantime
  // On old kernels without pidfd_open, or without a free descriptor, signal the process by its id.
  const bool by_number = fd < 0;
  if (!is_server_process(pid, id)) {
    if (fd >= 0) ::close(fd);
    return Signalled::not_a_server;
  }
  const auto failed =
      by_number ? ::kill(pid, signal) : ::syscall(SYS_pidfd_send_signal, fd, signal, nullptr, 0);
  const int why = failed != 0 ? errno : 0;
  if (fd >= 0) {
    if (last_fd >= 0) ::close(last_fd);
    last_fd = fd;
  }
  if (why == ESRCH) return Signalled::not_a_server;
  if (why == 0) return Signalled::sent;
  if (error == 0) error = why;
  return Signalled::failed;
}

// Finds a walsender by its title: "postgres: [CLUSTER: ]walsender USER HOST(PORT) streaming
// 0/3000060". PostgreSQL 13 to 17 set the first title of a process even with update_process_title
// off. The backend of a role with the name "walsender" is mistaken for one, and can acknowledge
// commits until the walsenders are killed.
bool is_walsender(int pid) noexcept {
  char title[256];
  return read_small(ProcPath(pid, "cmdline").text, title, sizeof title) > 0 &&
         std::strstr(title, ": walsender ") != nullptr;
}

struct Status {
  char state = '?';
  int parent = 0;
};

Status status_of(int pid) noexcept {
  char stat[512];
  if (read_small(ProcPath(pid, "stat").text, stat, sizeof stat) <= 0) return {};
  // The state and the parent's id follow the process name: ") S 1234 …". The name itself can
  // contain any character, so look for the last parenthesis.
  const char* name_end = std::strrchr(stat, ')');
  if (name_end == nullptr || std::strlen(name_end) < 5) return {};
  return {name_end[2], std::atoi(name_end + 4)};
}

// True if the process waits until its socket accepts more data. PostgreSQL waits for EPOLLOUT only
// while it has data left to send. The kernel lists the awaited events in /proc/PID/fdinfo.
bool waits_to_send(int pid) noexcept {
  constexpr int descriptors = 64;  // the epoll descriptor is among the first ones
  for (int fd = 3; fd < descriptors; ++fd) {
    char leaf[] = "fdinfo/\0\0";
    if (fd >= 10) leaf[7] = static_cast<char>('0' + fd / 10);
    leaf[fd < 10 ? 7 : 8] = static_cast<char>('0' + fd % 10);
    char info[1024];
    if (read_small(ProcPath(pid, leaf).text, info, sizeof info) <= 0) continue;
    // The file has one line for each awaited descriptor: "tfd: 6 events: 1d data: …"
    for (const char* at = info; (at = std::strstr(at, "events:")) != nullptr;) {
      at += std::strlen("events:");
      if ((std::strtoul(at, nullptr, 16) & EPOLLOUT) != 0) return true;
    }
  }
  return false;
}

// A process is busy if it runs, or waits for a disk or for its socket to accept data. A walsender
// that only waits for its latch has sent everything. If agent and guard both end the server, the
// other one may have stopped the walsender for a moment.
bool is_busy(int pid) noexcept {
  const char state = status_of(pid).state;
  return state == 'R' || state == 'D' || state == 'T' || waits_to_send(pid);
}

// Calls visit(pid) for every process, until visit() returns false. Returns 0 or errno.
template <class Visit>
int each_process(Visit visit) noexcept {
  const int fd = open_to_read("/proc", O_DIRECTORY);
  if (fd < 0) return errno;
  alignas(dirent64) char buffer[16 * 1024];
  int error = 0;
  for (bool going_on = true; going_on;) {
    const auto n = ::syscall(SYS_getdents64, fd, buffer, sizeof buffer);
    if (n < 0) error = errno;
    if (n <= 0) break;
    for (long at = 0; at < n && going_on;) {
      const auto* entry = reinterpret_cast<const dirent64*>(buffer + at);
      at += entry->d_reclen;
      if (entry->d_name[0] < '1' || entry->d_name[0] > '9') continue;
      going_on = visit(std::atoi(entry->d_name));
    }
  }
  ::close(fd);
  fill_reserve();
  return error;
}

// The postmaster is the server process whose parent is not a process of the server. Do not read
// postmaster.pid: perhaps the server must be ended because its disk does not answer, and then
// reading from this disk would block the guard, too.
int find_postmaster(const DirectoryId& id, bool& any) noexcept {
  int found = 0;
  any = false;
  const int error = each_process([&](int pid) {
    if (!is_server_process(pid, id)) return true;
    any = true;
    // Process ids wrap around, so thousands of backends can come before their postmaster.
    int top = pid;
    for (int parent = status_of(top).parent; is_server_process(parent, id);
         parent = status_of(top).parent)
      top = parent;
    if (!is_walsender(top)) found = top;
    return found == 0;
  });
  any = any || error != 0;
  return found;
}

// Signals all children of a stopped postmaster, with one system call for each. They need no check: a
// stopped parent reaps no child, so no other process can get a child's id. Only if the postmaster is
// killed meanwhile could a new process get one. This function does nothing on a kernel without
// CONFIG_PROC_CHILDREN.
void signal_children(int postmaster, int signal) noexcept {
  // The first process of a container can't be stopped from within, and also adopts the guard.
  if (postmaster == 1) return;
  const ProcPath task(postmaster, "task/");
  const ProcPath list(postmaster, "children");
  char path[sizeof task.text + sizeof list.text] = {};
  const char* rest = list.text + std::strlen("/proc/");
  std::memcpy(path, task.text, sizeof task.text);
  std::memcpy(path + std::strlen(path), rest, std::strlen(rest) + 1);
  const int fd = open_to_read(path);
  if (fd < 0) return;
  char text[4096];
  int pid = 0;
  for (auto n = ::read(fd, text, sizeof text); n > 0; n = ::read(fd, text, sizeof text))
    for (const char* at = text; at < text + n; ++at) {
      if (*at >= '0' && *at <= '9')
        pid = pid * 10 + (*at - '0');
      else if (pid > 0)  // a space follows each id
        ::kill(std::exchange(pid, 0), signal);
    }
  ::close(fd);
  fill_reserve();
}

// A client might have received "committed" for a commit that no walsender has sent yet, because the
// walsenders did not run in time. So the walsenders get a moment to send it:
// 1. The postmaster is stopped with SIGSTOP. Otherwise it would end all processes as soon as one of
// them dies.
// 2. Its children are stopped. From then on no commit is acknowledged. To check and kill thousands of
// processes would take too long, and each dying process competes with this one for a processor.
// 3. All processes but the walsenders are killed.
// 4. The walsenders run until they are idle, for `limit_ms` at most.
// Some walsenders might not know yet that there is new WAL. One backend can flush the WAL of
// several sessions, and only then wakes the walsenders. If it is killed in between, the other
// sessions might already have answered their clients. So each walsender gets SIGUSR1, with which
// PostgreSQL's processes wake each other. An unneeded SIGUSR1 does no harm, and its handler reads
// no file.
int end_all_but_walsenders(const DirectoryId& id, int postmaster, int limit_ms) noexcept {
  int killed = 0;
  int last_fd = -1;
  int error = 0;  // end_server() meets the same errors again and reports them
  const bool stopped =
      postmaster > 0 && signal_verified(SIGSTOP, postmaster, id, last_fd, error) == Signalled::sent;
  if (stopped) signal_children(postmaster, SIGSTOP);
  // Check first that the process belongs to the server. Reading the title of an unrelated process
  // could block if that process is blocked.
  const auto is_our_walsender = [&](int pid) {
    return is_server_process(pid, id) && is_walsender(pid);
  };
  each_process([&](int pid) {
    if (stopped && pid == postmaster) return true;
    if (is_our_walsender(pid))
      signal_verified(SIGCONT, pid, id, last_fd, error);
    else if (signal_verified(SIGKILL, pid, id, last_fd, error) == Signalled::sent)
      ++killed;
    return true;
  });
  // A child that is no part of the server, such as one of a wrapper script, must not stay stopped.
  if (stopped) signal_children(postmaster, SIGCONT);
  const auto started = monotonic_ns();
  for (bool told = false;; told = true) {
    bool busy = false;
    each_process([&](int pid) {
      if (!is_our_walsender(pid)) return true;
      // In the first round, each walsender that gets the signal counts as busy. Later rounds ask
      // the kernel, which shows a walsender as running until it has looked for new WAL.
      if (!told)
        busy |= signal_verified(SIGUSR1, pid, id, last_fd, error) == Signalled::sent;
      else
        busy = is_busy(pid);
      return !told || !busy;
    });
    if (!busy || monotonic_ns() - started >= std::int64_t{limit_ms} * 1'000'000) break;
    ::poll(nullptr, 0, 1);
  }
  if (last_fd >= 0) ::close(last_fd);
  return killed;
}

// True if `matches` accepts the id of the postmaster that has created the shared memory of the server
// in this data directory. PostgreSQL uses the directory's inode number as the key of this memory, and names
// the postmaster and the directory at its start (PGShmemHeader in storage/pg_shmem.h). If another
// server has this key, because its data directory has the same inode number on another disk,
// PostgreSQL takes the next free key.
template <class Matches>
bool has_memory_creator(const DirectoryId& id, Matches matches) noexcept {
  struct Header {
    std::int32_t magic;
    pid_t creator;
    std::size_t total, free;
    std::uint32_t dsm_control;
    void* index;
    dev_t device;
    ino_t inode;
  };
  constexpr std::uint64_t servers_on_one_inode = 8;
  for (std::uint64_t more = 0; more < servers_on_one_inode; ++more) {
    const auto key = static_cast<key_t>(id.inode + more);
    const int segment = key != IPC_PRIVATE ? ::shmget(key, sizeof(Header), 0) : -1;
    const void* memory = segment >= 0 ? ::shmat(segment, nullptr, SHM_RDONLY) : nullptr;
    if (memory == nullptr || memory == reinterpret_cast<void*>(-1)) continue;
    const auto& header = *static_cast<const Header*>(memory);
    const auto device = (std::uint64_t{major(header.device)} << 32) | minor(header.device);
    const bool ours = header.inode == id.inode && device == id.device;
    const int creator = header.creator;
    ::shmdt(memory);
    if (ours && matches(creator)) return true;
  }
  return false;
}

bool owns_memory_of(int pid, const DirectoryId& id) noexcept {
  return has_memory_creator(id, [pid](int creator) { return creator == pid; });
}

// True if the process has outlived its postmaster, and the postmaster of this data directory has
// crashed. Such a process can still complete a statement and acknowledge its commit. The process may
// belong to another crashed server of this user. Ending it does no harm: that server can't start while
// the process lives.
bool is_orphan_of(int pid, int parent, const DirectoryId& id) noexcept {
  const auto is_gone = [](int other) {
    const auto [state, its_parent] = status_of(other);
    return state == 'Z' || !can_act(other) || !runs_postgres(other);
  };
  if (!is_gone(parent) || !has_memory_creator(id, is_gone)) return false;
  // Only the children of a postmaster have such a title.
  char title[16];
  return read_small(ProcPath(pid, "cmdline").text, title, sizeof title) > 0 &&
         std::strncmp(title, "postgres: ", 10) == 0;
}

// The kernel hides the working directory of a process that runs under another group than this one.
// A person may have started PostgreSQL that way. Then the server's shared memory tells where the
// server works. The path on its command line does not help: looking at a path can block, if it leads
// to a file server that does not answer.
bool is_hidden_server_process(int pid, const DirectoryId& id) noexcept {
  struct stat info{};
  if (::stat(ProcPath(pid, "").text, &info) != 0 || info.st_uid != ::geteuid()) return false;
  const auto [state, parent] = status_of(pid);
  if (state == 'Z' || !runs_postgres(pid)) return false;
  return owns_memory_of(pid, id) || owns_memory_of(parent, id) || is_orphan_of(pid, parent, id);
}

}  // namespace

int directory_id(const char* data_dir, DirectoryId& id) noexcept {
  struct statx info{};
  if (::statx(
          AT_FDCWD, data_dir, AT_STATX_DONT_SYNC, STATX_TYPE | STATX_INO | STATX_BTIME, &info) != 0)
    return errno;
  if (!S_ISDIR(info.stx_mode)) return ENOTDIR;
  id.device = (std::uint64_t{info.stx_dev_major} << 32) | info.stx_dev_minor;
  id.inode = info.stx_ino;
  id.born_ns = (info.stx_mask & STATX_BTIME) != 0
                   ? info.stx_btime.tv_sec * 1'000'000'000 + info.stx_btime.tv_nsec
                   : 0;
  return 0;
}

int postmaster_pid(const char* data_dir) noexcept {
  char path[4096];
  const auto length = std::strlen(data_dir);
  constexpr char leaf[] = "/postmaster.pid";
  if (length + sizeof leaf > sizeof path) return 0;
  std::memcpy(path, data_dir, length);
  std::memcpy(path + length, leaf, sizeof leaf);
  char text[32];
  if (read_small(path, text, sizeof text) <= 0) return 0;
  // A single-user server writes its process id to postmaster.pid as a negative number.
  return std::abs(std::atoi(text));
}

bool is_server_process(int pid, const DirectoryId& id) noexcept {
  if (pid <= 0) return false;
  // A zombie, which has ended and waits for its parent, has no working directory any more. So it
  // does not count as a server process.
  DirectoryId where;
  const int error = directory_id(ProcPath(pid, "cwd").text, where);
  // A file system that has failed does not identify the directory either.
  if (error == EACCES || error == EIO || error == ESTALE) return is_hidden_server_process(pid, id);
  return error == 0 && where == id && runs_postgres(pid);
}

bool is_hidden(int pid) noexcept {
  char nowhere;
  if (pid <= 0 || ::readlink(ProcPath(pid, "cwd").text, &nowhere, 1) >= 0) return false;
  const int error = errno;
  struct stat info{};
  const bool visible = ::stat(ProcPath(pid, "").text, &info) == 0;
  // A process of another user is no server of ours: then kill() fails.
  if (::kill(pid, 0) != 0) return false;
  return visible ? error == EACCES && runs_postgres(pid) : true;
}

bool can_act(int pid) noexcept {
  if (pid <= 0) return false;
  char nowhere;
  const bool ended =
      ::readlink(ProcPath(pid, "cwd").text, &nowhere, 1) < 0 && (errno == ENOENT || errno == ESRCH);
  return !ended && !is_doomed(pid);
}

EndResult end_server(const DirectoryId& id, int limit_ms, int sending_ms) noexcept {
  constexpr std::int64_t disk_ms = 200;
  const auto started = monotonic_ns();
  bool any = false;
  const int postmaster = find_postmaster(id, any);
  EndResult result;
  int last_fd = -1;
  if (any)
    result.killed =
        end_all_but_walsenders(id, postmaster, limit_ms < sending_ms ? limit_ms : sending_ms);
  // Kill the postmaster first: after that no new process is forked.
  if (postmaster > 0 &&
      signal_verified(SIGKILL, postmaster, id, last_fd, result.error) == Signalled::sent)
    ++result.killed;
  // End only after two rounds in a row that found no process. During a round, the postmaster can
  // fork a child whose place in /proc the round has already passed, and then end before the round
  // reaches the postmaster itself. Only the next round finds this child.
  for (int clean = any ? 0 : 1; clean < 2;) {
    // `remaining` must come from a round that began after the time limit. Otherwise, if the guard
    // did not run for a while, `remaining` would count processes that have ended in the meantime.
    const bool last = monotonic_ns() - started >= std::int64_t{limit_ms} * 1'000'000;
    int seen = 0;
    bool all_doomed = true;
    const int failure = each_process([&](int pid) {
      const auto outcome = signal_verified(SIGKILL, pid, id, last_fd, result.error);
      if (outcome != Signalled::not_a_server) ++seen;
      if (outcome == Signalled::sent || outcome == Signalled::failed) all_doomed = false;
      if (outcome == Signalled::sent) ++result.killed;
      return true;
    });
    if (failure != 0) {
      result.error = failure;
      break;
    }
    result.remaining = seen;
    clean = seen == 0 ? clean + 1 : 0;
    // The disk may not answer for a long time, and the caller might have other work.
    const bool disk_hangs = all_doomed && monotonic_ns() - started >= disk_ms * 1'000'000;
    if (seen > 0 && (last || disk_hangs)) break;
    if (seen > 0) {
      // Wait for the process that was signalled last, which usually ends last.
      pollfd ended{last_fd, POLLIN, 0};
      ::poll(&ended, last_fd >= 0 ? 1U : 0U, 5);
    }
  }
  if (last_fd >= 0) ::close(last_fd);
  fill_reserve();
  // A refused signal does not matter if the process has ended anyway.
  if (result.remaining == 0 && (result.error == EPERM || result.error == ESRCH)) result.error = 0;
  result.took_ns = monotonic_ns() - started;
  return result;
}

EndResult end_server(const char* data_dir, int limit_ms, int sending_ms) noexcept {
  DirectoryId id;
  if (const int error = directory_id(data_dir, id); error != 0) {
    EndResult result;
    // If the directory does not exist, no server can have been started in it under this name.
    result.error = error == ENOENT ? 0 : error;
    return result;
  }
  return end_server(id, limit_ms, sending_ms);
}

bool server_processes_exist(const char* data_dir) noexcept {
  DirectoryId id;
  if (const int error = directory_id(data_dir, id); error != 0) return error != ENOENT;
  return is_server_process(postmaster_pid(data_dir), id) || server_processes_exist(id);
}

bool server_can_act(const DirectoryId& id) noexcept {
  bool found = false;
  int error = 0;
  // If the first pass finds that the postmaster can't act, the second pass finds all its children:
  // see end_server().
  for (int pass = 0; pass < 2 && !found && error == 0; ++pass)
    error = each_process([&](int pid) {
      found = is_server_process(pid, id) && !is_doomed(pid);
      return !found;
    });
  return found || error != 0;
}

bool server_processes_exist(const DirectoryId& id) noexcept {
  bool found = false;
  const int error = each_process([&](int pid) {
    found = is_server_process(pid, id);
    return !found;
  });
  return found || error != 0;
}

}  // namespace spilo::guard

// These macros of <sys/sysmacros.h> would rename functions in files that are compiled together with
// this one.
#undef major
#undef minor
