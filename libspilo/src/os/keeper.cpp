// The keeper is the parent of the command, and adopts its orphans. So it notices the end of each
// descendant, and never signals a new group that has got the same id.
//
// The keeper is a fork of a process that can have threads. So it uses only system calls.
#include "keeper.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <ctime>
#include <system_error>
#include <utility>

#include "descendants.hpp"
#include "spawn.hpp"

namespace spilo {

// The memory that the keeper shares with its owner.
struct KeeperPage {
  // Set by the owner.
  std::atomic<TimePoint> deadline;
  std::atomic<Duration> notice;
  std::atomic<std::uint64_t> signals;  // bit N: send the signal N to the command's processes
  char late_variable[128];             // "NAME=value"
  std::atomic<bool> released;
  // Set by the keeper.
  std::atomic<pid_t> program;
  std::atomic<int> status;
  std::atomic<int> start_error;
  std::atomic<bool> expired;
  std::atomic<bool> finished;
};
static_assert(std::atomic<TimePoint>::is_always_lock_free);

namespace {

using namespace std::chrono_literals;

class KeeperProcess {
 public:
  // `gate` is the reading end of Keeper::gate_, or negative.
  KeeperProcess(KeeperPage& page, int gate) : page_(page), gate_(gate) {}

  // Runs in the child of fork(), with all signals blocked.
  [[noreturn]] void run(char* const* words, char* const* environment, int lock, int end_pipe) {
    ::setsid();                            // signals to the owner's group must not reach the keeper
    ::prctl(PR_SET_NAME, "spilo-keeper");  // nor those to all processes with the owner's name
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);
    ::signal(SIGCHLD, SIG_DFL);

    if (may_start(lock)) start(words, environment);
    if (program_ > 0) {
      ::dup2(end_pipe, 0);
      ::dup2(lock >= 0 ? lock : end_pipe, 1);
      ::close_range(2, ~0U, 0);
      watch();
    }
    page_.finished = true;
    ::_exit(0);
  }

 private:
  static TimePoint now() {
    timespec time{};
    ::clock_gettime(CLOCK_BOOTTIME, &time);
    return TimePoint(std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec));
  }

  // Returns early after the end of a child, and after Keeper::wake(). The kernel's timer stands still
  // while the machine is suspended, so no wait is long.
  static void wait_until(TimePoint until) {
    sigset_t news;
    ::sigemptyset(&news);
    ::sigaddset(&news, SIGCHLD);
    ::sigaddset(&news, SIGCONT);
    const std::chrono::nanoseconds span = std::clamp<Duration>(until - now(), 2ms, 200ms);
    const timespec limit{0, static_cast<long>(span.count())};
    ::sigtimedwait(&news, nullptr, &limit);
  }

  TimePoint deadline() const {
    if (const TimePoint set = page_.deadline; set != TimePoint{}) return set;
    return ::getppid() == owner_ ? TimePoint::max() : now();
  }

  bool may_start(int lock) {
    for (;;) {
      const bool locked = lock < 0 || ::flock(lock, LOCK_EX | LOCK_NB) == 0;
      const auto due = deadline();
      page_.expired = now() >= due - page_.notice.load();
      if (page_.expired || locked) return !page_.expired;

      if (page_.signals != 0) {
        page_.start_error = EINTR;
        return false;
      }
      wait_until(now() + 10ms);
    }
  }

  void start(char* const* words, char* const* environment) {
    const pid_t keeper = ::getpid();
    program_ = ::fork();
    if (program_ < 0) page_.start_error = errno;
    if (program_ > 0) ::setpgid(program_, program_);
    if (program_ != 0) return;

    ::setpgid(0, 0);
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (::getppid() != keeper) ::_exit(127);
    page_.program = ::getpid();
    reset_handlers();
    if (gate_ >= 0 && !await_release()) ::_exit(127);

    sigset_t none;
    ::sigemptyset(&none);
    ::sigprocmask(SIG_SETMASK, &none, nullptr);
    ::execvpe(words[0], words, environment);
    page_.start_error = errno;
    ::_exit(127);
  }

  // The gate also closes when the owner ends.
  bool await_release() {
    char none = 0;
    if (::read(gate_, &none, 1) != 0 || !page_.released) {
      page_.start_error = ECANCELED;
      return false;
    }

    const TimePoint due = page_.deadline;
    if (due == TimePoint{} || now() < due - page_.notice.load()) return true;
    page_.expired = true;
    return false;
  }

  // An ignored signal stays ignored, as after nohup. Only SIGPIPE is ignored for the owner's own sake.
  static void reset_handlers() {
    for (int number = 1; number < NSIG; ++number)
      if (::signal(number, SIG_DFL) == SIG_IGN && number != SIGPIPE) ::signal(number, SIG_IGN);
  }

  // Collects the children that have ended. False: no descendant is left.
  bool reap() {
    int status = 0;
    for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG)) > 0;) {
      if (child != program_) continue;
      page_.status = status;
      program_ended_ = true;
      kill_at_ = std::min<TimePoint>(kill_at_, now() + 1s);
    }

    return has_child(P_ALL, 0);
  }

  static bool has_child(idtype_t kind, pid_t id) {
    siginfo_t unused{};
    return ::waitid(kind, static_cast<id_t>(id), &unused, WEXITED | WNOHANG | WNOWAIT) == 0;
  }

  // Programs such as timeout and setsid leave the command's group.
  void signal_all(int number) const {
    const bool has_group = has_child(P_PGID, program_);
    if (has_group) ::kill(-program_, number);
    signal_descendants(::getpid(), number, has_group ? program_ : 0);
  }

  void watch() {
    bool stopping = false;
    while (reap()) {
      const auto due = deadline();
      const auto notice_at = due - page_.notice.load();
      if (!stopping && now() >= notice_at) {
        stopping = true;
        page_.expired = !program_ended_;
        if (now() < due) signal_all(SIGTERM);
      }
      if (stopping) kill_at_ = std::min(kill_at_, due);
      const bool kills = now() >= kill_at_;
      if (kills) signal_all(SIGKILL);

      const std::uint64_t signals = page_.signals.exchange(0);
      for (int number = 1; number < 64; ++number)
        if ((signals >> number & 1) != 0) signal_all(number);

      wait_until(kills ? now() + 50ms : stopping ? kill_at_ : std::min(kill_at_, notice_at));
    }
  }

  KeeperPage& page_;
  int gate_;
  pid_t owner_ = ::getpid();
  pid_t program_ = 0;
  bool program_ended_ = false;
  TimePoint kill_at_ = TimePoint::max();
};

// Appends the variables of this process that have other names.
void inherit_variables(std::vector<std::string>& variables) {
  const auto own = variables;
  for (char** entry = environ; entry != nullptr && *entry != nullptr; ++entry) {
    const std::string_view text(*entry);
    const auto has_name = [&](const std::string& one) {
      return text.starts_with(one.substr(0, one.find('=') + 1));
    };
    if (std::ranges::none_of(own, has_name)) variables.emplace_back(text);
  }
}

void set_late_variable(KeeperPage& page, const std::string& text) {
  page.late_variable[text.copy(page.late_variable, sizeof page.late_variable - 1)] = '\0';
}

void close_all(std::initializer_list<int> descriptors) {
  for (const int one : descriptors)
    if (one >= 0) ::close(one);
}

Error no_keeper(int reason) {
  return Error(errc::command_failed,
               fmt::format("the keeper process can't be started: {}", std::strerror(reason)));
}

}  // namespace

Keeper::Keeper() {
  void* memory = ::mmap(
      nullptr, sizeof(KeeperPage), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) throw std::system_error(errno, std::generic_category(), "mmap");
  page_ = new (memory) KeeperPage{};
}

Keeper::~Keeper() {
  if (gate_ >= 0) {
    ::close(gate_);
    hold_until(TimePoint{});  // the waiting processes may have been stopped
    ::waitpid(keeper_, nullptr, 0);
  }
  ::munmap(page_, sizeof(KeeperPage));
}

void Keeper::hold_until(TimePoint deadline, Duration notice) {
  page_->deadline = std::max(deadline, TimePoint(1ns));
  page_->notice = notice;
  wake();
}

void Keeper::stand_down() {
  page_->deadline = TimePoint{};
}

TimePoint Keeper::deadline() const {
  return page_->deadline;
}

Result<int> Keeper::start(Command command) {
  if (runs()) return Error(errc::conflict, "the command still runs");
  page_->signals = 0;
  page_->program = page_->status = page_->start_error = 0;
  page_->expired = page_->finished = page_->released = false;

  const bool waits = !command.late_variable.empty();
  if (waits) command.variables.insert(command.variables.begin(), command.late_variable + '=');
  inherit_variables(command.variables);
  const auto words = null_terminated(command.words);
  auto environment = null_terminated(command.variables);
  if (waits) {
    set_late_variable(*page_, command.variables.front());
    environment.front() = page_->late_variable;
  }

  int ends[2] = {};
  int gate[2] = {-1, -1};
  if (::pipe2(ends, O_CLOEXEC) != 0) return no_keeper(errno);
  if (waits && ::pipe2(gate, O_CLOEXEC) != 0) {
    const int reason = errno;
    close_all({ends[0], ends[1]});
    return no_keeper(reason);
  }

  KeeperProcess process(*page_, gate[0]);
  sigset_t every;
  sigset_t before;
  ::sigfillset(&every);
  ::pthread_sigmask(SIG_SETMASK, &every, &before);
  const pid_t child = ::fork();
  if (child == 0) {
    close_all({gate[1]});
    process.run(words.data(), environment.data(), command.lock, ends[1]);
  }
  const int reason = errno;
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);

  close_all({ends[1], gate[0]});
  if (child < 0) {
    close_all({ends[0], gate[1]});
    return no_keeper(reason);
  }
  keeper_ = child;
  gate_ = gate[1];
  return ends[0];
}

bool Keeper::release(std::uint64_t value) {
  // The waiting process has the only reading end.
  pollfd gate{.fd = gate_, .events = 0, .revents = 0};
  if (::poll(&gate, 1, 0) > 0 && !page_->expired) return false;

  set_late_variable(*page_, fmt::format("{}{}", std::string_view(page_->late_variable), value));
  page_->released = true;
  close_all({std::exchange(gate_, -1)});
  return true;
}

Keeper::End Keeper::finish() {
  close_all({std::exchange(gate_, -1)});
  // The kernel kills only the first process of a keeper that has died.
  const bool died = !page_->finished;
  if (died) signal_descendants(keeper_, SIGKILL, 0);
  if (died && program() != 0) ::kill(-program(), SIGKILL);
  ::waitpid(std::exchange(keeper_, 0), nullptr, 0);

  if (died) return {.cause = End::Cause::keeper_died};
  if (page_->start_error != 0)
    return {.cause = End::Cause::not_started, .error = page_->start_error};
  return {.cause = page_->expired ? End::Cause::deadline : End::Cause::own,
          .status = page_->status};
}

pid_t Keeper::program() const {
  return page_->program;
}

void Keeper::signal(int number) {
  page_->signals |= std::uint64_t{1} << number;
  wake();
}

// SIGCONT also continues a keeper that was stopped.
void Keeper::wake() const {
  if (runs()) ::kill(keeper_, SIGCONT);
}

}  // namespace spilo
