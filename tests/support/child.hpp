// Child processes, temporary directories and free ports, for tests and benchmarks.
#pragma once

#include <arpa/inet.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace spilo::test {

// If `something_failed` is set, the destructor of each child prints the child's log. If
// `logs_with_exceptions` is set, the destructor also prints the log while an exception is thrown. A
// program that prints the logs by itself sets `logs_with_exceptions` to false.
inline bool something_failed = false;
inline bool logs_with_exceptions = true;

// The state of a process as one letter, like in the output of ps. '?' means that there is no such
// process.
inline char state_of(pid_t pid) {
  std::ifstream in("/proc/" + std::to_string(pid) + "/stat");
  std::string text;
  std::getline(in, text, '\0');  // a stream iterator would throw if the process has just ended
  const auto name_end = text.rfind(')');
  return name_end == std::string::npos ? '?' : text[name_end + 2];
}
// True if the process runs. A killed process exists until it is reaped, but does not count as
// running.
inline bool runs(pid_t pid) {
  const char state = state_of(pid);
  return state != '?' && state != 'Z';
}

// A new directory below TMPDIR, or below /tmp. The destructor removes it.
class TempDir {
 public:
  TempDir() {
    const char* parent = std::getenv("TMPDIR");
    std::string pattern = std::string(parent != nullptr ? parent : "/tmp") + "/spilo-test-XXXXXX";
    if (::mkdtemp(pattern.data()) == nullptr) throw std::runtime_error("mkdtemp failed");
    path_ = pattern;
  }
  ~TempDir() {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }
  TempDir(const TempDir&) = delete;
  TempDir& operator=(const TempDir&) = delete;
  const std::string& path() const noexcept { return path_; }
  std::string operator/(const std::string& name) const { return path_ + "/" + name; }

 private:
  std::string path_;
};

// Reserves fifty TCP ports for this process until it ends, and returns the first. A locked file
// keeps other tests from using them. The ports lie below those that the kernel gives to clients
// (32768 and above), so a server that is stopped finds its port free when it starts again.
// examples/cluster.sh reserves its ports in the same way.
inline std::uint16_t claim_ports() {
  constexpr int blocks = 400;
  const std::string directory = "/tmp/spilo-ports";
  if (::mkdir(directory.c_str(), 0777) == 0) ::chmod(directory.c_str(), 01777);
  for (int i = 0; i < blocks; ++i) {
    const int block = (::getpid() + i) % blocks;
    const auto file = directory + "/" + std::to_string(block);
    // A test of another user may have created the file. The kernel can then refuse O_CREAT, but the
    // file can still be locked. So try without O_CREAT first.
    int fd = ::open(file.c_str(), O_RDONLY | O_CLOEXEC);
    if (fd < 0) fd = ::open(file.c_str(), O_RDONLY | O_CLOEXEC | O_CREAT, 0644);
    if (fd < 0) continue;
    if (::flock(fd, LOCK_EX | LOCK_NB) == 0) return static_cast<std::uint16_t>(12000 + block * 50);
    ::close(fd);
  }
  throw std::runtime_error("no free ports: something holds all the locks in " + directory);
}

// A free TCP port of the loopback interface. Each call returns another port, and no other running
// test gets the same one.
inline std::uint16_t free_port() {
  static std::uint16_t next = 0;
  static std::uint16_t end = 0;
  for (int tries = 0; tries < 1000; ++tries) {
    if (next == end) {
      next = claim_ports();
      end = static_cast<std::uint16_t>(next + 50);
    }
    const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const int reuse = 1;  // a connection that has just been closed does not block the port
    ::setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &reuse, sizeof reuse);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    address.sin_port = htons(next);
    const bool bound = ::bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0;
    ::close(fd);
    const auto port = next++;
    if (bound) return port;
  }
  throw std::runtime_error("no free port");
}

// Polls `condition` until it is true. Returns false after `limit`. Tests use this function, because
// a fixed waiting time would be too short on a busy machine.
template <class Condition>
bool wait_until(Condition condition, std::chrono::milliseconds limit) {
  const auto end = std::chrono::steady_clock::now() + limit;
  while (!condition()) {
    if (std::chrono::steady_clock::now() >= end) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return true;
}

inline bool accepts_connections(std::uint16_t port) {
  const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  const bool ok = ::connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0;
  ::close(fd);
  return ok;
}

// A child process. The kernel kills it if the test program dies. The destructor kills it, too, and
// prints its log if something has failed.
class Process {
 public:
  Process() = default;
  Process(std::vector<std::string> command, std::string log_file)
      : command_(std::move(command)), log_file_(std::move(log_file)) {
    start();
  }
  ~Process() {
    end(SIGKILL);
    const bool thrown = logs_with_exceptions && std::uncaught_exceptions() > 0;
    if ((thrown || something_failed) && !log_file_.empty())
      std::fprintf(stderr, "---- log of %s ----\n%s", command_.front().c_str(), log().c_str());
  }
  Process(const Process&) = delete;
  Process& operator=(const Process&) = delete;

  void start() {
    if (running()) return;
    std::vector<char*> arguments;
    for (auto& text : command_) arguments.push_back(text.data());
    arguments.push_back(nullptr);
    const int log = ::open(log_file_.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    const pid_t parent = ::getpid();
    pid_ = ::fork();
    if (pid_ < 0) throw std::runtime_error("fork failed");
    if (pid_ == 0) {
      ::prctl(PR_SET_PDEATHSIG, SIGKILL);
      if (::getppid() != parent) ::_exit(126);
      ::dup2(log, 1);
      ::dup2(log, 2);
      // Close all other descriptors on exec. Otherwise the child would inherit Asio's sockets and
      // keep our ports open.
      ::close_range(3, ~0U, CLOSE_RANGE_CLOEXEC);
      ::execvp(arguments.front(), arguments.data());
      ::_exit(127);
    }
    ::close(log);
  }
  void signal(int number) const {
    if (pid_ > 0) ::kill(pid_, number);
  }
  // Freezes the process with SIGSTOP. Returns when all of its threads have stopped, because a
  // thread that still runs can answer a request.
  void freeze() const {
    if (pid_ <= 0) return;
    signal(SIGSTOP);
    siginfo_t ignored{};
    ::waitid(P_PID, static_cast<id_t>(pid_), &ignored, WSTOPPED | WEXITED | WNOWAIT);
  }
  // Sends the signal `number` and waits until the process has ended. If this takes longer than
  // `limit`, SIGKILL follows. Returns the status that waitpid() reports.
  int end(int number, std::chrono::milliseconds limit = std::chrono::seconds(60)) {
    if (pid_ <= 0) return status_;
    signal(number);
    signal(SIGCONT);  // a stopped process would not react to the signal
    if (!wait_until([&] { return !running(); }, limit)) {
      signal(SIGKILL);
      ::waitpid(pid_, &status_, 0);
      pid_ = -1;
    }
    return status_;
  }
  // Waits until the child ends by itself. Returns false after `limit`.
  bool wait(std::chrono::milliseconds limit) {
    return wait_until([&] { return !running(); }, limit);
  }
  bool running() {
    if (pid_ <= 0) return false;
    const pid_t reaped = ::waitpid(pid_, &status_, WNOHANG);
    // Other code may have reaped the child. Then it has ended, with an unknown status.
    if (reaped == 0 || (reaped < 0 && errno != ECHILD)) return true;
    pid_ = -1;
    return false;
  }
  pid_t pid() const noexcept { return pid_; }
  int status() const noexcept { return status_; }
  std::string log() const {
    std::ifstream in(log_file_);
    return std::string(std::istreambuf_iterator<char>(in), {});
  }

 private:
  std::vector<std::string> command_;
  std::string log_file_;
  pid_t pid_ = -1;
  int status_ = 0;
};

// Runs a command to its end; throws with its output when it fails.
inline std::string run_command(std::vector<std::string> command, const std::string& log_file) {
  const auto name = command.front();
  Process process(std::move(command), log_file);
  process.wait(std::chrono::seconds(300));
  if (process.running() || process.status() != 0)
    throw std::runtime_error(name + " failed: " + process.log());
  return process.log();
}

}  // namespace spilo::test
