#include "guard/process_guard.hpp"

#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <cerrno>
#include <cstring>
#include <utility>
#include <vector>

#include "guard/end_server.hpp"
#include "launch.hpp"
#include "os/pidfd.hpp"

namespace spilo {
namespace {

using guard::Link;

void send_signal(const FileDescriptor& pidfd, int signal) noexcept {
  ::syscall(SYS_pidfd_send_signal, pidfd.get(), signal, nullptr, 0);
}

bool process_runs(int pid) noexcept {
  return pid > 0 && !has_ended(FileDescriptor(open_pidfd(pid)).get());
}

std::string protection_of(const Link& link) {
  const auto got = link.page->protection.load();
  return fmt::format(
      "{}{}{}",
      (got & guard::has_locked_memory) != 0 ? ", memory locked" : "",
      (got & guard::has_oom_exemption) != 0 ? ", never chosen when memory is short" : "",
      (got & guard::has_realtime) != 0
          ? ", real-time priority"
          : ", no real-time priority (with systemd, set LimitRTPRIO=1)");
}

}  // namespace

struct ProcessGuard::Impl : std::enable_shared_from_this<ProcessGuard::Impl> {
  Impl(boost::asio::any_io_executor ex, GuardOptions opts, Logger log)
      : options(std::move(opts)), logger(std::move(log)), death(std::move(ex)) {
    if (options.log_file.empty()) options.log_file = options.data_dir + ".guard.log";
  }

  bool alive() const noexcept {
    return link.page != nullptr && link.page->owner.load() == owner &&
           !has_ended(link.process.get());
  }

  std::int64_t stored_deadline() const noexcept {
    return link.page != nullptr ? link.page->deadline_ns.load()
                                : inherited.deadline.time_since_epoch().count();
  }

  void watch_death() {
    link.on_end(death, [self = weak_from_this(), pid = link.pid](boost::system::error_code ec) {
      const auto impl = self.lock();
      if (ec || !impl || impl->link.pid != pid) return;
      impl->logger.error("guard of {}: process {} has died, PostgreSQL is not guarded",
                         impl->options.data_dir,
                         pid);
      if (impl->wake) impl->wake();
    });
  }

  // Logs an error if the guard has ended the server since the last call, or has failed to.
  void report_firing() {
    const auto count = link.page->fired_count.load();
    if (count == seen_fired) return;
    seen_fired = count;
    const int error = link.page->fired_error.load();
    const int killed = link.page->fired_killed.load();
    const int remaining = link.page->fired_remaining.load();
    // An adopted guard of an earlier release also counts a deadline at which no server ran.
    if (killed == 0 && remaining == 0 && error == 0) return;

    const auto deadline = link.page->fired_deadline_ns.load();
    const auto late_ms = static_cast<double>(link.page->fired_done_ns.load() - deadline) / 1e6;
    logger.error(
        "guard of {}: it {} the lease was not renewed in time: {} signals, "
        "{} processes left{}{}{}",
        options.data_dir,
        killed > 0 ? "ended PostgreSQL because" : "could not end PostgreSQL after",
        killed,
        remaining,
        deadline > guard::deadline_at_once
            ? fmt::format(", done {:.1f} ms after the deadline", late_ms)
            : std::string(),
        error != 0 ? ": " : "",
        error != 0 ? std::strerror(error) : "");
  }

  void take(Link next, std::uint64_t as_owner) {
    link = std::move(next);
    owner = as_owner;
    inherited = {};
    seen_fired = link.page->fired_count.load();
    called_ns = 0;
    seen_late_ns = 0;
    guard_told = false;
    watch_death();
    send_signal(link.process, SIGUSR1);
  }

  // The error `conflict`: the owner of a guard is another agent, which runs.
  Result<void> check_owner(std::uint64_t of_guard) const {
    const int other = guard::owner_pid(of_guard);
    if (other == 0 || other == ::getpid() || !process_runs(other)) return {};
    return Error(errc::conflict,
                 fmt::format("guard of {}: it belongs to process {}, which runs: two agents on "
                             "one data directory; end one of them",
                             options.data_dir,
                             other));
  }

  // Tries to take over a running guard. True: the guard now belongs to this agent. False: the guard
  // is about to end. The error `conflict`: another running agent owns it.
  Result<bool> adopt(Link candidate) {
    auto expected = candidate.page->owner.load();
    for (;;) {
      if (expected == guard::owner_leaving) return false;
      if (auto free = check_owner(expected); !free) return free.error();
      const auto mine = guard::make_owner(guard::owner_count(expected) + 1,
                                          static_cast<std::uint32_t>(::getpid()));
      if (!candidate.page->owner.compare_exchange_strong(expected, mine)) continue;
      const auto deadline = candidate.page->deadline_ns.load();
      logger.info(
          "guard of {}: adopted process {}{}",
          options.data_dir,
          candidate.pid,
          deadline > 0
              ? fmt::format(", which ends PostgreSQL in {} ms unless the lease is renewed",
                            std::max<std::int64_t>(deadline - guard::boot_ns(), 0) / 1'000'000)
              : std::string());
      take(std::move(candidate), mine);
      return true;
    }
  }

  Result<void> start(std::int64_t deadline, const guard::DirectoryId& directory) {
    const auto mine = guard::make_owner(1, static_cast<std::uint32_t>(::getpid()));
    auto next = guard::launch(options, mine, deadline, directory);
    if (!next) return next.error();
    logger.info(
        "guard of {}: process {} watches{}", options.data_dir, next->pid, protection_of(*next));
    take(std::move(*next), mine);
    return {};
  }

  Result<void> ensure() {
    if (alive()) {
      report_firing();
      return {};
    }
    // If this agent's previous guard has died, its deadline stays in force, and the next guard
    // takes it over.
    auto deadline = stored_deadline();
    // The directory may have been moved, so a new guard can't find it by its path.
    auto directory = link.page != nullptr ? link.directory() : inherited.directory;
    auto lock = guard::lock_folder(options.data_dir);
    std::vector<Link> obsolete;
    closed.clear();
    for (auto& candidate : guard::find_guards(options.data_dir)) {
      if (candidate.page == nullptr) {
        logger.info(
            "guard of {}: process {} of an earlier run can't be taken over, because the system "
            "isolates it from this agent (PrivateUsers= in the systemd unit?). It ends once this "
            "agent knows its own lease",
            options.data_dir,
            candidate.pid);
        closed.push_back(std::move(candidate));
        continue;
      }
      const auto theirs = candidate.page->deadline_ns.load();
      if (candidate.page->layout != guard::page_layout ||
          candidate.page->revision.load() != guard::program_revision) {
        // This guard is from another version of libspilo. A new guard takes over its deadline, then
        // the old guard is killed. It might not have ended the server yet, so the new guard also
        // takes over a deadline that has passed.
        if (auto free = check_owner(candidate.page->owner.load()); !free) return free.error();
        const auto due = theirs == guard::deadline_passed ? guard::deadline_at_once : theirs;
        if (due > 0 && (deadline <= 0 || due < deadline)) deadline = due;
        if (due > 0 && directory.inode == 0 && candidate.page->layout == guard::page_layout)
          directory = candidate.directory();
        obsolete.push_back(std::move(candidate));
        continue;
      }
      auto adopted = adopt(std::move(candidate));
      if (!adopted) return adopted.error();
      if (*adopted) {
        if (deadline > 0 && link.page->deadline_ns.load() == 0) set_deadline(deadline);
        return {};
      }
    }
    // An adoption is atomic, so only a new guard needs the lock.
    if (!lock) return lock.error();
    auto started = start(deadline, directory);
    if (!started) return started;
    for (const auto& old : obsolete) send_signal(old.process, SIGKILL);
    return {};
  }

  Result<void> hold(TimePoint deadline) {
    // Zero and negative values have special meanings in the page.
    const auto ns =
        std::max<std::int64_t>(deadline.time_since_epoch().count(), guard::deadline_at_once);
    if (!alive() || !wake_up_guard()) {
      // Store the new deadline nevertheless, because the next guard takes over the stored one. With
      // the old deadline, the next guard would end a server whose lease has been renewed.
      if (link.page != nullptr && link.page->owner.load() == owner)
        link.page->deadline_ns.store(ns);
      if (inherited.deadline != TimePoint{}) inherited.deadline = TimePoint(Duration(ns));
      return Error(
          errc::unavailable,
          fmt::format(
              "guard of {}: no guard is running, so nothing ends PostgreSQL if this agent hangs",
              options.data_dir));
    }
    report_firing();
    set_deadline(ns);
    return {};
  }

  // Ends the guards whose page this agent can't open. Until now they have kept the deadline of an
  // earlier run of the agent. They stay until this agent's own guard knows what to do. If this agent
  // does not see the server, its guard could not end it: then they stay, too.
  void end_closed() {
    if (!server_seen || !guard_told || !alive()) return;
    for (const auto& old : closed) send_signal(old.process, SIGKILL);
    closed.clear();
  }

  // Ends a server that runs on in a directory that was moved away before the agent restarted. The
  // agent does not notice such a server, and without a deadline the guard would not end it.
  void end_moved_server() {
    const auto guarded = link.directory();
    if (guarded.inode == 0 || !guard::server_processes_exist(guarded)) return;
    guard::DirectoryId here;
    const int problem = guard::directory_id(options.data_dir.c_str(), here);
    if (problem == 0 ? here == guarded : problem != ENOENT && problem != ENOTDIR) return;
    logger.error("guard of {}: ending a server that runs on in a directory that was moved away",
                 options.data_dir);
    guard::end_server(guarded);
  }

  void set_deadline(std::int64_t deadline) {
    // Forget a signal that the guard has answered. Without a deadline, wakes_at_ns returns to
    // wake_never, and the signal would seem unanswered.
    if (link.page->wakes_at_ns.load() != wakes_when_called) called_ns = 0;
    link.page->deadline_ns.store(deadline);
    // The guard looks at the deadline at the time `wakes` anyway. It needs a signal only if the new
    // deadline lies before that, which is rare.
    const auto wakes = link.page->wakes_at_ns.load();
    if (deadline > 0 && deadline < wakes) {
      if (called_ns == 0) {
        called_ns = guard::boot_ns();
        wakes_when_called = wakes;
      }
      send_signal(link.process, SIGUSR1);
    }
  }

  // Returns how late the guard is. A guard that hangs is alive but protects nothing. Each guard
  // publishes when it will next look at the deadline, so the agent can see that a guard is late.
  std::int64_t late_ns() {
    const auto wakes = link.page->wakes_at_ns.load();
    if (wakes == 0) return 0;  // it has just started
    if (wakes != wakes_when_called) called_ns = 0;
    const auto due = called_ns != 0 ? std::min(called_ns, wakes) : wakes;
    return guard::boot_ns() - due;
  }

  // Checks whether the guard does its work. If it does not, this function kills it and returns
  // false.
  bool wake_up_guard() {
    constexpr std::int64_t second = 1'000'000'000;
    // SIGCONT continues a guard that was stopped with SIGSTOP, and does nothing to one that runs.
    send_signal(link.process, SIGCONT);
    const auto late = late_ns();
    if (late < second) {
      seen_late_ns = 0;
      return true;
    }
    const auto now = guard::boot_ns();
    if (seen_late_ns == 0) {
      seen_late_ns = now;
      logger.warning("guard of {}: process {} may hang: its check of the deadline is {:.1f} s late",
                     options.data_dir,
                     link.pid,
                     static_cast<double>(late) / 1e9);
    }
    // After the machine was suspended, the guard can seem late only because the agent woke up
    // first. So kill the guard only if it is still late 5 s after the agent has noticed it.
    if (now - seen_late_ns < 5 * second) return true;
    logger.error(
        "guard of {}: process {} hangs, starting another guard", options.data_dir, link.pid);
    send_signal(link.process, SIGKILL);
    pollfd ended{link.process.get(), POLLIN, 0};
    ::poll(&ended, 1, 100);
    return false;
  }

  GuardOptions options;
  Logger logger;
  boost::asio::posix::stream_descriptor death;
  Link link;
  GuardDuty inherited;       // only until `link` has a page
  std::vector<Link> closed;  // guards of earlier runs whose page can't be opened
  bool server_seen = false;
  bool guard_told = false;  // our guard has the deadline of our lease, or needs none
  std::uint64_t owner = 0;
  std::uint32_t seen_fired = 0;
  // When the agent signalled the guard to look at the deadline; 0 if the guard has done so since.
  std::int64_t called_ns = 0;
  std::int64_t wakes_when_called = 0;
  std::int64_t seen_late_ns = 0;  // when the guard was first found late; 0: it is in time
  std::function<void()> wake;
};

ProcessGuard::ProcessGuard(boost::asio::any_io_executor executor,
                           GuardOptions options,
                           Logger logger)
    : impl_(std::make_shared<Impl>(std::move(executor), std::move(options), std::move(logger))) {}

ProcessGuard::~ProcessGuard() {
  boost::system::error_code ignored;
  impl_->death.close(ignored);
  if (impl_->link.page == nullptr) return;
  // Release the guard as if this process had ended, because the process might continue without the
  // agent.
  auto expected = impl_->owner;
  impl_->link.page->owner.compare_exchange_strong(
      expected, guard::make_owner(guard::owner_count(expected), 0));
  send_signal(impl_->link.process, SIGUSR1);
}

void ProcessGuard::inherit(GuardDuty duty) noexcept {
  impl_->inherited = duty;
}

Result<void> ProcessGuard::ensure() {
  return impl_->ensure();
}

Result<void> ProcessGuard::hold_until(TimePoint deadline) {
  auto held = impl_->hold(deadline);
  impl_->guard_told = held.has_value();
  impl_->end_closed();
  return held;
}

Result<void> ProcessGuard::hold_no_longer_than(TimePoint limit) {
  const auto ns = impl_->stored_deadline();
  const bool later = ns == guard::deadline_none || ns > limit.time_since_epoch().count();
  return later ? impl_->hold(limit) : Result<void>();
}

Result<void> ProcessGuard::stand_down() {
  impl_->inherited = {};
  if (impl_->link.page == nullptr) return {};
  impl_->report_firing();
  impl_->end_moved_server();
  impl_->set_deadline(guard::deadline_none);
  impl_->guard_told = true;
  impl_->end_closed();
  return {};
}

void ProcessGuard::watch_server(int postmaster_pid) {
  auto* page = impl_->link.page;
  impl_->server_seen = postmaster_pid != 0;
  if (page != nullptr && postmaster_pid == 0) page->server_inode.store(0);
  if (postmaster_pid == 0) return;
  guard::DirectoryId id;
  // Find the directory through the process, not through its path: a disk that does not answer must
  // not block the agent.
  const auto directory = fmt::format("/proc/{}/cwd", postmaster_pid);
  const int problem = guard::directory_id(directory.c_str(), id);
  // If the kernel hides the process's directory, use the path of data_dir: see guard::is_hidden().
  const bool found =
      problem == 0 ||
      (problem == EACCES && guard::directory_id(impl_->options.data_dir.c_str(), id) == 0 &&
       guard::is_server_process(postmaster_pid, id));
  if (page == nullptr || !found) return;
  impl_->link.set_directory(id);
  impl_->end_closed();
}

void ProcessGuard::note_listener(int postmaster_pid) {
  if (auto* page = impl_->link.page)
    page->listener.store(postmaster_pid != 0 ? postmaster_pid : guard::listener_none);
}

bool ProcessGuard::alive() const noexcept {
  return impl_->alive();
}

void ProcessGuard::on_death(std::function<void()> wake) {
  impl_->wake = std::move(wake);
}

int ProcessGuard::pid() const noexcept {
  return impl_->alive() ? impl_->link.pid : 0;
}

unsigned ProcessGuard::fired() const noexcept {
  return impl_->link.page != nullptr ? impl_->link.page->fired_count.load() : 0;
}

TimePoint ProcessGuard::deadline() const noexcept {
  return impl_->link.page != nullptr ? impl_->link.deadline() : impl_->inherited.deadline;
}

}  // namespace spilo
