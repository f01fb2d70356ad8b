#include "appliance/container/supervise.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/inotify.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <climits>
#include <cstring>
#include <ctime>
#include <utility>

#include "common/system/log.hpp"
#include "common/system/process.hpp"
#include "os/file_descriptor.hpp"

namespace appliance {
namespace {

using namespace common;

// Copies new lines of a log file to standard output. The agent can truncate the file, or replace it
// with a new file of the same name.
class Follower {
 public:
  Follower(std::string path, bool json) : path_(std::move(path)), json_(json) {
    // Start at the end of the file, because an earlier run of the container has already copied the
    // lines before it.
    struct stat info{};
    if (::stat(path_.c_str(), &info) == 0) {
      at_ = info.st_size;
      inode_ = info.st_ino;
    }
  }

  // Copies at most PIPE_BUF bytes. If poll() says that a pipe is writable, a write of this size
  // does not block. Returns true if there might be more to copy.
  bool copy() {
    struct stat info{};
    if (::stat(path_.c_str(), &info) != 0) return false;
    if (info.st_ino != inode_) {
      fd_.reset();
      inode_ = info.st_ino;
      at_ = 0;
    }
    if (info.st_size < at_) at_ = 0;
    if (info.st_size == at_) return false;
    if (!fd_) fd_.reset(::open(path_.c_str(), O_RDONLY | O_CLOEXEC));
    std::array<char, PIPE_BUF> block{};
    const auto n = ::pread(fd_.get(), block.data(), block.size(), at_);
    if (n <= 0) return false;
    if (json_) return copy_as_json({block.data(), static_cast<std::size_t>(n)});
    // Copy only whole lines, so that they do not mix with lines of the agent.
    const auto* end =
        static_cast<const char*>(::memrchr(block.data(), '\n', static_cast<std::size_t>(n)));
    const bool full = n == static_cast<ssize_t>(block.size());
    if (end == nullptr && !full) return false;
    const auto length = end == nullptr ? n : end - block.data() + 1;
    const auto written = ::write(STDOUT_FILENO, block.data(), static_cast<std::size_t>(length));
    if (written > 0) at_ += written;
    return written > 0;
  }

 private:
  // Copies the first line as a JSON object. If the object would be longer than PIPE_BUF, the line
  // is split into several objects.
  bool copy_as_json(std::string_view block) {
    const auto end = block.find('\n');
    if (end == block.npos && block.size() < PIPE_BUF) return false;
    auto text = block.substr(0, end);
    const bool guard = path_.ends_with(".guard.log");
    auto line = log_line(true, guard ? "guard" : "postgresql", text);
    while (line.size() > PIPE_BUF) {
      auto cut = text.size() / 2;
      while (cut > 1 && (text[cut] & 0xC0) == 0x80) --cut;  // inside of a character in UTF-8
      text = text.substr(0, cut);
      line = log_line(true, guard ? "guard" : "postgresql", text);
    }
    if (::write(STDOUT_FILENO, line.data(), line.size()) <= 0) return false;
    at_ += static_cast<off_t>(text.size() + (text.size() == end ? 1 : 0));
    return true;
  }

  std::string path_;
  bool json_;
  spilo::FileDescriptor fd_;
  ino_t inode_ = 0;
  off_t at_ = 0;
};

// Waits for this time, or for another request to stop. The caller has blocked these signals.
void linger(int seconds) {
  sigset_t stops;
  ::sigemptyset(&stops);
  for (const int signal : {SIGTERM, SIGINT, SIGQUIT}) ::sigaddset(&stops, signal);
  const timespec longest{.tv_sec = seconds, .tv_nsec = 0};
  ::sigtimedwait(&stops, nullptr, &longest);
}

}  // namespace

int supervise(Work work, Upkeep& upkeep) {
  using Clock = std::chrono::steady_clock;
  constexpr auto long_life = std::chrono::seconds(10);

  sigset_t ours;
  ::sigemptyset(&ours);
  for (const int signal : {SIGCHLD, SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2})
    ::sigaddset(&ours, signal);
  ::sigprocmask(SIG_BLOCK, &ours, nullptr);
  const int signals = ::signalfd(-1, &ours, SFD_CLOEXEC | SFD_NONBLOCK);
  const int changes = ::inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
  std::vector<Follower> followers;
  for (const auto& log : work.logs) {
    followers.emplace_back(log, work.json);
    const auto directory = log.substr(0, log.rfind('/') + 1);
    ::inotify_add_watch(changes, directory.c_str(), IN_MODIFY | IN_CREATE | IN_MOVED_TO);
  }

  Scheduler scheduler(std::move(work.jobs), std::time(nullptr), work.json);
  auto agent = start_process(work.agent);
  auto started = Clock::now();
  bool told_to_stop = false;
  bool more = true;
  while (agent > 0) {
    std::array<pollfd, 4> waiting{{{signals, POLLIN, 0},
                                   {changes, POLLIN, 0},
                                   {more ? STDOUT_FILENO : -1, POLLOUT, 0},
                                   {upkeep.descriptor(), POLLIN, 0}}};
    if (upkeep.work() && !told_to_stop) ::kill(agent, SIGHUP);
    const int until_job = scheduler.start_due(std::time(nullptr));
    const int pause = until_job < 0 ? upkeep.pause() : std::min(until_job, upkeep.pause());
    if (::poll(waiting.data(), waiting.size(), pause) < 0 && errno != EINTR) break;

    signalfd_siginfo signal{};
    while (::read(signals, &signal, sizeof signal) == sizeof signal) {
      const int number = static_cast<int>(signal.ssi_signo);
      if (number == SIGCHLD) continue;
      if (number == SIGHUP) upkeep.check_all();
      told_to_stop = told_to_stop || number == SIGTERM || number == SIGINT || number == SIGQUIT;
      ::kill(agent, number == SIGQUIT ? SIGTERM : number);
      if (told_to_stop) scheduler.stop();
    }
    int status = 0;
    for (pid_t ended = 0; (ended = ::waitpid(-1, &status, WNOHANG)) > 0;) {
      scheduler.ended(ended, status, std::time(nullptr));
      upkeep.ended(ended, status);
      if (ended != agent) continue;
      // If the agent was killed, PostgreSQL keeps running until the leader's lease expires. Start a
      // new agent now, so that it can take over the running server before that.
      if (WIFSIGNALED(status) && !told_to_stop && Clock::now() - started > long_life) {
        write_log(
            work.json,
            fmt::format("the agent was ended by signal {} and starts again", WTERMSIG(status)));
        agent = start_process(work.agent);
        started = Clock::now();
        continue;
      }
      for (auto& follower : followers)
        while (follower.copy()) {
        }
      if (told_to_stop) linger(work.linger_seconds);
      return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    }
    std::array<char, 4096> events{};
    while (::read(changes, events.data(), events.size()) > 0) more = true;
    if ((waiting[2].revents & POLLOUT) != 0) {
      more = false;
      for (auto& follower : followers) more = follower.copy() || more;
    } else if (waiting[2].revents != 0) {
      more = false;  // the reader of standard output is gone, so copying is useless
    }
  }
  return 1;
}

}  // namespace appliance
