// spilo-guard: ends one PostgreSQL server when its deadline passes.
//
// Usage: spilo-guard DATA_DIRECTORY LOG_FILE, with the shared page as descriptor 3.
// guard/process_guard.cpp starts one guard for each data directory. The guard holds no lease and
// decides nothing. It only knows a deadline on the boot-time clock, which a running agent keeps
// moving. It outlives the agent on purpose, and ends by itself once there is neither an agent nor a
// deadline. A server that does not listen yet must not outlive the agent: the guard kills it at once.
//
// It allocates no memory after its start, and everything it runs is locked into memory. So it works
// when the machine is out of memory, which is one way for an agent to get stuck.
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <initializer_list>

#include "guard/end_server.hpp"
#include "guard/guard_page.hpp"
#include "os/pidfd.hpp"

namespace {

using namespace spilo::guard;

enum Exit : int { exit_ok = 0, exit_usage = 2, exit_bad_page = 3, exit_no_timer = 4 };

struct Guard {
  const char* data_dir = nullptr;
  const char* log_path = nullptr;
  GuardPage* page = nullptr;
  DirectoryId directory;  // as last seen: a running server's directory can be renamed
  bool directory_known = false;
  int timer = -1;
  int signals = -1;
  int agent_fd = -1;
  std::uint64_t agent = 0;  // the value of page->owner that agent_fd belongs to
};

// One line of text in a fixed buffer.
struct Line {
  Line& add(const char* piece) noexcept {
    const auto room = sizeof text - 1 - used;
    const auto n = ::strnlen(piece, room);
    std::memcpy(text + used, piece, n);
    used += n;
    text[used] = '\0';
    return *this;
  }
  Line& add(std::int64_t value) noexcept {
    char digits[24];
    int at = sizeof digits - 1;
    digits[at] = '\0';
    auto rest =
        value < 0 ? 0 - static_cast<std::uint64_t>(value) : static_cast<std::uint64_t>(value);
    do {
      digits[--at] = static_cast<char>('0' + rest % 10);
      rest /= 10;
    } while (rest != 0);
    if (value < 0) digits[--at] = '-';
    return add(digits + at);
  }
  char text[1024] = {};
  std::size_t used = 0;
};

// Writes to the log file beside the data directory and to the system's log. Both can fail or block,
// so this is called only after the server has ended.
void report(const Guard& guard, Line line) noexcept {
  timespec now{};
  ::clock_gettime(CLOCK_REALTIME, &now);
  Line stamped;
  stamped.add("unix time ").add(now.tv_sec).add(": ").add(line.text).add("\n");
  if (guard.log_path[0] != '\0') {
    const int fd = ::open(
        guard.log_path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
    if (fd >= 0) {
      [[maybe_unused]] const auto n = ::write(fd, stamped.text, stamped.used);
      ::close(fd);
    }
  }
  const int log = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (log < 0) return;
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::memcpy(address.sun_path, "/dev/log", 9);
  Line entry;
  entry.add("<27>spilo-guard[").add(std::int64_t{::getpid()}).add("]: ").add(line.text);
  ::sendto(log,
           entry.text,
           entry.used,
           MSG_NOSIGNAL | MSG_DONTWAIT,
           reinterpret_cast<const sockaddr*>(&address),
           sizeof address);
  ::close(log);
}

// Watches the agent that owns this guard now. agent_fd is -1 if the guard has no owner.
void follow_owner(Guard& guard) noexcept {
  const auto owner = guard.page->owner.load();
  if (owner == guard.agent) return;
  if (guard.agent_fd >= 0) ::close(guard.agent_fd);
  guard.agent_fd = -1;
  guard.agent = owner;
  const int pid = owner_pid(owner);
  if (pid == 0) return;
  guard.agent_fd = spilo::open_pidfd(pid);
}

// Records the death of the agent in the page, so that the next agent can adopt this guard.
void notice_agent_death(Guard& guard) noexcept {
  if (owner_pid(guard.agent) == 0) return;
  if (guard.agent_fd >= 0) {
    pollfd fd{guard.agent_fd, POLLIN, 0};
    if (::poll(&fd, 1, 0) == 0) return;
  }
  auto expected = guard.agent;
  guard.page->owner.compare_exchange_strong(expected, make_owner(owner_count(guard.agent), 0));
  follow_owner(guard);
}

bool leave(Guard& guard) noexcept {
  auto expected = guard.agent;
  return guard.page->owner.compare_exchange_strong(expected, owner_leaving);
}

// Reads the identity of the server's directory, which the agent has stored in the page. The path
// alone is not enough: the directory might have been created or replaced since the guard last
// looked at the path. After the agent's death, the directory might also have been moved away.
void learn_directory(Guard& guard) noexcept {
  const DirectoryId told{guard.page->server_device.load(),
                         guard.page->server_inode.load(),
                         guard.page->server_born_ns.load()};
  if (told.inode == 0) return;
  guard.directory = told;
  guard.directory_known = true;
}

// Kills every process of the server.
EndResult kill_server(Guard& guard) noexcept {
  EndResult result;
  learn_directory(guard);
  // End the server in the known directory first. This needs no access to the disk, which might
  // block for ever.
  if (guard.directory_known) result = end_server(guard.directory);
  DirectoryId id;
  if (directory_id(guard.data_dir, id) == 0 && !(guard.directory_known && id == guard.directory)) {
    // The path leads to a new directory, which was created or replaced after this guard had last
    // looked at it. The server that was ended above might have run in the old directory, so look
    // for one in the new directory, too.
    guard.directory = id;
    guard.directory_known = true;
    const auto present = end_server(id);
    result.killed += present.killed;
    result.remaining += present.remaining;
    if (result.error == 0) result.error = present.error;
  }
  return result;
}

bool finds_server(Guard& guard) noexcept {
  learn_directory(guard);
  DirectoryId id;
  return (guard.directory_known && server_processes_exist(guard.directory)) ||
         (directory_id(guard.data_dir, id) == 0 &&
          !(guard.directory_known && id == guard.directory) && server_processes_exist(id));
}

// The deadline has passed: kills the server, and records the result.
bool end_now(Guard& guard, std::int64_t deadline) noexcept {
  const auto result = kill_server(guard);
  auto& page = *guard.page;
  if (deadline > 0) page.fired_deadline_ns.store(deadline);
  if (result.killed == 0 && (result.complete() || deadline == deadline_passed))
    return result.complete();

  const auto done = boot_ns();
  page.fired_done_ns.store(done);
  page.fired_killed.store(result.killed);
  page.fired_remaining.store(result.remaining);
  page.fired_error.store(result.error);
  page.fired_count.fetch_add(1);
  // A process in uninterruptible I/O does not end, and each round signals it again. Log this only
  // in the first round, and when the process has ended.
  if (deadline == deadline_passed && !result.complete()) return false;
  Line line;
  line.add(result.killed > 0 ? "ended PostgreSQL in " : "could not end PostgreSQL in ")
      .add(guard.data_dir)
      .add(": the agent did not renew its lease in time; ");
  line.add(std::int64_t{result.killed}).add(" signals, ");
  line.add(std::int64_t{result.remaining}).add(" processes left");
  if (const auto due = page.fired_deadline_ns.load(); due > deadline_at_once)
    line.add(", ").add((done - due) / 1000).add(" us after the deadline");
  if (result.error != 0) line.add(", errno ").add(std::int64_t{result.error});
  report(guard, line);
  return result.complete();
}

// Called again and again after the deadline has passed, until the agent sets a new deadline. This
// ends a server that a frozen agent starts when it continues. With a new deadline the agent may
// start a server, and the guard must not end that server. But a search that began earlier can find
// that server, too. So read the deadline again after the search, and end the server only if there
// is no new deadline.
bool end_again(Guard& guard) noexcept {
  if (!finds_server(guard)) return true;
  return guard.page->deadline_ns.load() == deadline_passed && end_now(guard, deadline_passed);
}

// Whether the server's port may refuse connections, because no postmaster that the agent has seen
// listening is left.
bool lacks_listener(const Guard& guard) noexcept {
  const int listener = guard.page->listener.load();
  return listener != listener_untold && !can_act(listener);
}

// Kills a server that the agent has started just before its own end. A new agent may start another
// server, so check the owner again after the search.
void end_abandoned_start(Guard& guard) noexcept {
  if (!finds_server(guard) || guard.page->owner.load() != guard.agent) return;
  if (kill_server(guard).killed == 0) return;

  Line line;
  line.add("killed PostgreSQL in ").add(guard.data_dir);
  line.add(": the agent has ended while the server did not listen, so another node may lead");
  report(guard, line);
}

void sleep_until(Guard& guard, std::int64_t wake, std::int64_t seen_deadline) noexcept {
  guard.page->wakes_at_ns.store(wake);
  // If the agent changed the deadline before it could see the new wakes_at_ns, it might have sent
  // no signal. So if the deadline has changed, return immediately, and the caller looks at it
  // again.
  if (guard.page->deadline_ns.load() != seen_deadline) return;
  itimerspec spec{};
  if (wake != wake_never) {
    spec.it_value.tv_sec = wake / 1'000'000'000;
    spec.it_value.tv_nsec = wake % 1'000'000'000;
  }
  ::timerfd_settime(guard.timer, TFD_TIMER_ABSTIME, &spec, nullptr);
  pollfd fds[3] = {
      {guard.timer, POLLIN, 0}, {guard.signals, POLLIN, 0}, {guard.agent_fd, POLLIN, 0}};
  ::poll(fds, guard.agent_fd >= 0 ? 3U : 2U, -1);
  std::uint64_t expirations = 0;
  signalfd_siginfo signal{};
  [[maybe_unused]] auto n = ::read(guard.timer, &expirations, sizeof expirations);
  while (::read(guard.signals, &signal, sizeof signal) > 0) n = 0;
}

int watch(Guard& guard) noexcept {
  constexpr std::int64_t look_again_ns = 100'000'000;
  for (;;) {
    follow_owner(guard);
    notice_agent_death(guard);
    const bool orphan = owner_pid(guard.agent) == 0;
    auto deadline = guard.page->deadline_ns.load();
    const auto now = boot_ns();
    if (deadline > 0 && now >= deadline) {
      const auto passed = deadline;
      if (!guard.page->deadline_ns.compare_exchange_strong(deadline, deadline_passed)) continue;
      end_now(guard, passed);
      continue;
    }
    bool ended = false;
    if (deadline == deadline_passed) ended = end_again(guard);
    if (orphan && (deadline == deadline_none || ended)) {
      if (leave(guard)) return exit_ok;
      continue;
    }

    // A wrapper script can become the postmaster later, so the search is repeated.
    const bool abandoned = orphan && deadline > 0 && lacks_listener(guard);
    if (abandoned) end_abandoned_start(guard);

    auto wake = deadline > 0 ? deadline : wake_never;
    if (abandoned || deadline == deadline_passed) wake = std::min(wake, now + look_again_ns);
    sleep_until(guard, wake, deadline);
  }
}

void write_small(const char* path, const char* text, bool& done) noexcept {
  const int fd = ::open(path, O_WRONLY | O_CLOEXEC);
  if (fd < 0) return;
  done = ::write(fd, text, std::strlen(text)) > 0;
  ::close(fd);
}

// Asks the system for everything that helps the guard to act in time. None of it is required.
std::uint32_t protect() noexcept {
  std::uint32_t got = 0;
  // Each page of memory is locked when it is first touched. The rehearsal in prepare() touches all
  // pages that are needed. This takes only a fraction of the memory that locking the whole C
  // library would take.
  if (::mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) == 0) got |= has_locked_memory;
  bool exempt = false;
  write_small("/proc/self/oom_score_adj", "-1000", exempt);
  if (exempt) got |= has_oom_exemption;
  sched_param param{};
  param.sched_priority = 1;
  if (::sched_setscheduler(0, SCHED_RR | SCHED_RESET_ON_FORK, &param) == 0)
    got |= has_realtime;
  else
    ::setpriority(PRIO_PROCESS, 0, -20);
  return got;
}

// Creates a new session, so that signals from a terminal or to the agent's process group do not
// reach the guard. Closes the agent's standard streams.
void detach() noexcept {
  ::setsid();
  ::prctl(PR_SET_NAME, "spilo-guard");
  ::umask(077);
  [[maybe_unused]] const int moved = ::chdir("/");
  const int null = ::open("/dev/null", O_RDWR);
  for (int fd = 0; fd <= 2 && null >= 0; ++fd) ::dup2(null, fd);
  ::fcntl(page_fd, F_SETFD, FD_CLOEXEC);
  struct sigaction ignore{};
  ignore.sa_handler = SIG_IGN;
  for (const int signal : {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGPIPE, SIGUSR2, SIGTSTP, SIGTTOU})
    ::sigaction(signal, &ignore, nullptr);
}

int prepare(Guard& guard) noexcept {
  void* memory = ::mmap(nullptr, page_bytes, PROT_READ | PROT_WRITE, MAP_SHARED, page_fd, 0);
  if (memory == MAP_FAILED) return exit_bad_page;
  guard.page = static_cast<GuardPage*>(memory);
  if (guard.page->magic != page_magic || guard.page->layout != page_layout) return exit_bad_page;
  sigset_t wake;
  ::sigemptyset(&wake);
  ::sigaddset(&wake, SIGUSR1);
  sigset_t all;
  ::sigfillset(&all);
  ::sigprocmask(SIG_SETMASK, &all, nullptr);  // only SIGKILL may end the guard
  guard.signals = ::signalfd(-1, &wake, SFD_NONBLOCK | SFD_CLOEXEC);
  guard.timer = ::timerfd_create(CLOCK_BOOTTIME, TFD_NONBLOCK | TFD_CLOEXEC);
  if (guard.signals < 0 || guard.timer < 0) return exit_no_timer;
  guard.page->protection.store(protect());
  guard.page->revision.store(program_revision);
  // A rehearsal: it brings all code and data for ending a server into memory.
  if (directory_id(guard.data_dir, guard.directory) == 0) guard.directory_known = true;
  const DirectoryId nobody{~std::uint64_t{0}, ~std::uint64_t{0}, 0};
  end_server(nobody, 0);
  DirectoryId here;
  if (directory_id(".", here) == 0) is_server_process(::getpid(), here);
  follow_owner(guard);
  return exit_ok;
}

}  // namespace

int main(int argc, char** argv) {
  if (argc != 3 || argv[1][0] != '/') {
    constexpr char usage[] =
        "spilo-guard is started by spilod and by programs that embed libspilo; it is of no use by "
        "hand.\n";
    [[maybe_unused]] const auto n = ::write(STDERR_FILENO, usage, sizeof usage - 1);
    return exit_usage;
  }
  // The guard runs in a grandchild of the agent, so the agent never has to wait for its end,
  // whatever the agent does with SIGCHLD. Close the descriptors that were inherited from the agent,
  // because they would keep the agent's ports in use.
  ::syscall(SYS_close_range, page_fd + 1, ~0U, 0);
  int ready[2];
  if (::pipe2(ready, O_CLOEXEC) != 0) return exit_no_timer;
  const auto child = ::fork();
  if (child < 0) return exit_no_timer;
  if (child > 0) {
    ::close(ready[1]);
    char status = exit_no_timer;
    [[maybe_unused]] const auto n = ::read(ready[0], &status, 1);
    return status;
  }
  ::close(ready[0]);
  detach();
  Guard guard;
  guard.data_dir = argv[1];
  guard.log_path = argv[2];
  const auto status = static_cast<char>(prepare(guard));
  if (status == exit_ok) guard.page->guard_pid.store(::getpid());
  [[maybe_unused]] const auto n = ::write(ready[1], &status, 1);
  ::close(ready[1]);
  return status == exit_ok ? watch(guard) : status;
}
