#include "watchdog.hpp"

#include <fcntl.h>
#include <poll.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstddef>
#include <limits>

#include "common/system/memory.hpp"
#include "os/spawn.hpp"
#include "pooler/pooler.hpp"
#include "system.hpp"

namespace router {
namespace {

constexpr int worker_patience = 5;  // seconds
// A worker can be busy with a PgBouncer for a while, and has last transactions at its stop.
constexpr Duration to_make_way = std::chrono::seconds(10);

constexpr int before_proxy_starts = std::numeric_limits<int>::min();

// In memory that both processes share.
struct Pulse {
  std::atomic<bool> started = false;
  std::atomic<int> silent_seconds = 0;
  std::atomic<int> silent_seconds_of_proxy = 0;
};
Pulse* pulse = nullptr;
int lock_descriptor = -1;

void tell_systemd(std::string_view message) {
  const char* path = std::getenv("NOTIFY_SOCKET");
  if (path == nullptr) return;

  sockaddr_un address{.sun_family = AF_UNIX};
  const auto size = offsetof(sockaddr_un, sun_path) +
                    std::string_view(path).copy(address.sun_path, sizeof address.sun_path);
  if (path[0] == '@') address.sun_path[0] = '\0';
  const FileDescriptor socket(::socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0));
  ::sendto(socket.get(),
           message.data(),
           message.size(),
           0,
           reinterpret_cast<sockaddr*>(&address),
           static_cast<socklen_t>(size));
}

FileDescriptor open_lock_file(const std::string& run_dir) {
  if (::mkdir(run_dir.c_str(), 0700) != 0 && errno != EEXIST)
    fail("run_dir {} can't be created: {}", run_dir, last_system_error());
  struct stat status{};
  if (::lstat(run_dir.c_str(), &status) != 0 || !S_ISDIR(status.st_mode) ||
      status.st_uid != ::geteuid() || (status.st_mode & 077) != 0)
    fail("run_dir {} holds secrets, so it must be a directory of this user with mode 0700",
         run_dir);

  FileDescriptor file(::open((run_dir + "/lock").c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (file.get() < 0) fail("run_dir {} can't be written: {}", run_dir, last_system_error());
  return file;
}

// The parent locks byte 0 of the file, and the newest worker byte 1. Each worker also locks the byte
// whose number is 2 more than its process id.
constexpr off_t parent_byte = 0, newest_byte = 1;

bool set_lock(off_t byte, short type) {
  const struct flock lock = {.l_type = type, .l_whence = SEEK_SET, .l_start = byte, .l_len = 1};
  return ::fcntl(lock_descriptor, F_SETLK, &lock) == 0;
}

// The other processes that have a lock in this range of bytes.
std::vector<pid_t> lock_holders(off_t first, off_t end) {
  struct flock lock = {
      .l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = first, .l_len = end - first};
  if (first >= end || ::fcntl(lock_descriptor, F_GETLK, &lock) != 0 || lock.l_type == F_UNLCK)
    return {};
  auto holders = lock_holders(first, lock.l_start);
  if (lock.l_pid > 0) holders.push_back(lock.l_pid);
  for (const pid_t later : lock_holders(lock.l_start + std::max<off_t>(lock.l_len, 1), end))
    holders.push_back(later);
  return holders;
}

std::vector<pid_t> newest_worker() {
  return lock_holders(newest_byte, newest_byte + 1);
}

std::vector<pid_t> all_workers() {
  return lock_holders(newest_byte + 1, INT32_MAX);
}

void signal_each(const std::vector<pid_t>& processes, int number) {
  for (const pid_t process : processes) ::kill(process, number);
}

void replace_earlier_worker() {
  set_lock(newest_byte + 1 + ::getpid(), F_WRLCK);
  for (const int number : {retire_signal, SIGKILL}) {
    signal_each(newest_worker(), number);
    ask_until(clock_now() + to_make_way, [] { return set_lock(newest_byte, F_WRLCK); });
  }
  if (!set_lock(newest_byte, F_WRLCK)) fail("run_dir can't be locked: {}", last_system_error());
}

// A worker that does not answer is frozen, or is of a release without the proxy.
Listeners take_over_ports(const Place& place) {
  auto workers = newest_worker();
  for (const pid_t worker : all_workers()) workers.push_back(worker);

  std::optional<std::vector<FileDescriptor>> inherited;
  for (const pid_t worker : workers) {
    if ((inherited = ask_for_listeners(place.run_dir, worker))) break;
    ::kill(worker, SIGKILL);
    ask_until(clock_now() + to_make_way,
              [&] { return !std::ranges::contains(lock_holders(newest_byte, INT32_MAX), worker); });
  }
  if (!inherited) end_unused_poolers(place);  // in such a release, one has the session port

  // A killed process loses its locks a moment before its ports.
  std::optional<Listeners> listeners;
  const auto deadline = clock_now() + std::chrono::seconds(1);
  ask_until(Time::max(), [&] {
    try {
      auto sockets = std::exchange(inherited, std::nullopt).value_or(std::vector<FileDescriptor>());
      listeners = open_listeners(place, std::move(sockets));
    } catch (const std::runtime_error&) {
      if (clock_now() >= deadline) throw;
    }
    return listeners.has_value();
  });
  return std::move(*listeners);
}

// Returns only if the new binary does not run, or refuses the settings.
void execute_again(std::vector<std::string> command) {
  const auto words = spilo::null_terminated(command);
  char validate[] = "--validate-config";
  auto trial = words;
  trial.insert(trial.begin() + 1, validate);

  pid_t child = 0;
  int status = 1;
  if (::posix_spawn(&child, words[0], nullptr, nullptr, trial.data(), environ) == 0)
    ::waitpid(child, &status, 0);
  if (status != 0) fail("{} --validate-config has failed", command[0]);
  log_line("LOG", "updating the router to " + command[0]);
  ::execv(words[0], words.data());
  fail("{} can't be started: {}", command[0], last_system_error());
}

// Returns 0 if there is no new process.
pid_t start_worker(const std::function<void()>& work) {
  pulse->silent_seconds = 0;
  pulse->silent_seconds_of_proxy = before_proxy_starts;
  if (const pid_t child = ::fork(); child != 0) return std::max(child, 0);

  // _exit() runs no destructors of globals, which the threads of the links may still use.
  try {
    ::setsid();  // a terminal's signals, Ctrl-Z too, reach only the parent
    ::prctl(PR_SET_NAME, "spilo-worker");  // and so does a kill by name
    std::signal(SIGUSR2, SIG_IGN);
    replace_earlier_worker();
    work();
    ::_exit(0);
  } catch (const std::exception& error) {
    log_line("ERROR", error.what());
    ::_exit(1);
  }
}

// Returns the longer silence of the worker's two loops.
int count_silent_second() {
  return std::max(++pulse->silent_seconds, ++pulse->silent_seconds_of_proxy);
}

// Reaps all children, because process 1 of a container inherits the PgBouncers of a dead worker.
std::optional<int> exit_status_of(pid_t worker) {
  std::optional<int> found;
  int status = 0;
  for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG)) > 0;)
    if (child == worker) found = status;
  return found;
}

sigset_t watched_signals() {
  sigset_t set;
  ::sigemptyset(&set);
  for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGCHLD, SIGUSR2, retire_signal})
    ::sigaddset(&set, number);
  return set;
}

// Gives the workers of earlier binaries the same time as the newest one has had.
void await_earlier_workers(Time deadline) {
  const auto signals = watched_signals();
  const timespec moment{.tv_nsec = 50'000'000};
  while (!all_workers().empty() && clock_now() < deadline) {
    const int number = ::sigtimedwait(&signals, nullptr, &moment);
    if (number == SIGTERM || number == SIGINT) signal_each(all_workers(), number);
    tell_systemd("WATCHDOG=1");
  }
  signal_each(all_workers(), SIGKILL);
}

// Handles SIGHUP and SIGUSR2.
void renew(int number,
           const std::vector<std::string>& command,
           const std::function<void()>& reload) try {
  reload();
  if (number == SIGUSR2) execute_again(command);
} catch (const std::runtime_error& error) {
  // After SIGHUP the worker reads the same file, and logs the error.
  if (number == SIGUSR2)
    log_line("ERROR", fmt::format("{}; the router is not updated", error.what()));
}

// Whether the next router will have the same ports, so that the workers can go on beside it.
bool can_be_succeeded(const std::function<void()>& reload) try {
  reload();
  log_line("LOG", "the main process makes way for the next one, and the clients stay connected");
  return true;
} catch (const std::runtime_error& error) {
  log_line("WARNING", fmt::format("{}; the router stops", error.what()));
  return false;
}

}  // namespace

int run_watched(const Settings& settings,
                const std::vector<std::string>& command,
                const std::function<void(const Listeners&)>& work,
                const std::function<void()>& reload) {
  const auto signals = watched_signals();
  ::sigprocmask(SIG_BLOCK, &signals, nullptr);
  const auto lock_file = open_lock_file(settings.place.run_dir);
  lock_descriptor = lock_file.get();
  if (!set_lock(parent_byte, F_WRLCK))
    fail("another router uses {}; stop it, or choose other ports and another run_dir",
         settings.place.run_dir);

  void* memory =
      ::mmap(nullptr, sizeof(Pulse), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) fail("mmap: {}", last_system_error());
  pulse = new (memory) Pulse;
  const auto listeners = take_over_ports(settings.place);
  const auto start = [&] { return start_worker([&] { work(listeners); }); };

  pid_t worker = start();
  Time next_start{};
  bool stopping = false;
  const auto signal_workers = [&](int number) {
    auto workers = all_workers();
    if (worker != 0 && !std::ranges::contains(workers, worker)) workers.push_back(worker);
    signal_each(workers, number);
  };
  common::give_back_startup_memory();

  for (;;) {
    const timespec second{.tv_sec = 1};
    int number = ::sigtimedwait(&signals, nullptr, &second);
    if (number == retire_signal && !stopping) {
      if (can_be_succeeded(reload)) return 0;
      number = SIGTERM;
    }
    if (number == SIGHUP || (number == SIGUSR2 && !stopping)) renew(number, command, reload);
    if (number == SIGHUP || number == SIGTERM || number == SIGINT) signal_workers(number);
    stopping |= number == SIGTERM || number == SIGINT;

    if (number < 0 && count_silent_second() > worker_patience && worker != 0)
      ::kill(worker, SIGKILL);
    if (const auto status = exit_status_of(worker)) {
      if (*status == 0) break;
      if (!pulse->started || (stopping && WIFEXITED(*status))) return 1;
      log_line("WARNING", "the router's worker has died or hung; starting a new one");
      worker = 0;
    }

    if (worker == 0 && clock_now() >= next_start) {
      next_start = clock_now() + std::chrono::seconds(1);
      worker = start();
      if (stopping && worker != 0) ::kill(worker, SIGTERM);
    }
    if (pulse->started) tell_systemd(stopping ? "STOPPING=1\nWATCHDOG=1" : "READY=1\nWATCHDOG=1");
  }

  if (!stopping) signal_each(all_workers(), SIGTERM);
  await_earlier_workers(clock_now() + settings.shutdown_timeout + to_make_way);
  return 0;
}

void make_way() {
  set_lock(newest_byte, F_UNLCK);
}

void show_started() {
  pulse->started = true;
  const auto signals = watched_signals();
  ::pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);
}

void show_progress() {
  pulse->silent_seconds = 0;
}

void show_progress_of_proxy() {
  pulse->silent_seconds_of_proxy = 0;
}

void ask_until(Time deadline, const std::function<bool()>& reached) {
  while (!reached() && clock_now() < deadline) {
    show_progress();
    ::poll(nullptr, 0, 2);
  }
}

}  // namespace router
