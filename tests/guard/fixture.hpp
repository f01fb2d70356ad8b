// A fake server and its guard. The server's processes only end when they are killed.
#pragma once

#include <doctest/doctest.h>
#include <fcntl.h>
#include <sys/mman.h>

#include <algorithm>
#include <atomic>
#include <boost/asio/io_context.hpp>
#include <filesystem>
#include <memory>
#include <optional>

#include "guard/busy_machine.hpp"
#include "guard/end_server.hpp"
#include "guard/ok.hpp"
#include "guard/process_guard.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/process.hpp"
#include "support/run.hpp"

namespace spilo::test::fake {

using namespace std::chrono_literals;

constexpr int children = 12;
constexpr auto patience = 60s;

// The time that an agent reserves for killing the server at the end of its lease
// (Identity::hard_stop). On an idle machine this takes a few milliseconds; the test prints the
// time.
constexpr Duration promised = 200ms;

// This lease is long enough to be renewed in time on a busy machine.
constexpr Duration lease = 5s;

class FakeServer {
 public:
  explicit FakeServer(const TempDir& dir)
      : data_dir_(dir / "data"), ticks_file_(dir / "ticks"), log_(dir / "server.log") {
    std::filesystem::create_directory(data_dir_);
    start();
  }
  ~FakeServer() {
    guard::end_server(data_dir_.c_str());
    if (ticks_ != nullptr) ::munmap(ticks_, 4096);
  }
  // Does not wait for postmaster.pid, because a guard might end the server before this file exists.
  void launch() {
    std::filesystem::remove(data_dir_ + "/postmaster.pid");
    process_ = std::make_unique<Process>(
        std::vector<std::string>{FAKE_POSTGRES, data_dir_, std::to_string(children), ticks_file_},
        log_);
  }
  bool ended(std::chrono::milliseconds within) { return process_->wait(within); }
  void start() {
    launch();
    REQUIRE(wait_until([&] { return guard::postmaster_pid(data_dir_.c_str()) == process_->pid(); },
                       patience));
    if (ticks_ == nullptr) {
      const int fd = ::open(ticks_file_.c_str(), O_RDONLY | O_CLOEXEC);
      ticks_ = ::mmap(nullptr, 4096, PROT_READ, MAP_SHARED, fd, 0);
      ::close(fd);
    }
  }
  // The latest time at which one of the server's processes ran.
  TimePoint last_act() const {
    const auto* ticks = static_cast<const std::atomic<std::int64_t>*>(ticks_);
    std::int64_t last = 0;
    for (int n = 0; n <= children; ++n) last = std::max(last, ticks[n].load());
    return TimePoint(Duration(last));
  }
  bool exists() const { return guard::server_processes_exist(data_dir_.c_str()); }
  // Whether processes of the server still run, and are not frozen.
  bool acts() const {
    const auto before = last_act();
    return wait_until([&] { return last_act() > before; }, 500ms);
  }
  const std::string& data_dir() const { return data_dir_; }

 private:
  std::string data_dir_;
  std::string ticks_file_;
  std::string log_;
  std::unique_ptr<Process> process_;
  void* ticks_ = nullptr;
};

// Returns how long the process `pid` has waited for a processor since its start; nullopt if it has
// ended.
inline std::optional<Duration> waited_for_processor(int pid) {
  std::ifstream in("/proc/" + std::to_string(pid) + "/schedstat");
  std::int64_t ran = 0, waited = 0;
  if (!(in >> ran >> waited)) return {};
  return Duration(waited);
}

struct Fixture {
  BusyMachine machine;
  boost::asio::io_context io{1};
  SystemClock clock{io.get_executor()};
  TempDir dir;
  FakeServer server{dir};
  int guard_pid = 0;      // of the guard that is to end the server
  Duration held_up = {};  // how long the guard waited for a processor in overrun()

  std::unique_ptr<ProcessGuard> make_guard(const Logger& logger = {}) {
    GuardOptions options;
    options.data_dir = server.data_dir();
    options.ready_limit = patience;
    auto guard = std::make_unique<ProcessGuard>(io.get_executor(), options, logger);
    const auto ready = guard->ensure();
    REQUIRE_MESSAGE(ready.has_value(), ready.error().text());
    guard_pid = guard->pid();
    return guard;
  }
  std::unique_ptr<Process> start_agent(Duration length, Duration renew) {
    const auto ms = [](Duration d) {
      return std::to_string(std::chrono::duration_cast<std::chrono::milliseconds>(d).count());
    };
    auto agent = std::make_unique<Process>(
        std::vector<std::string>{GUARD_AGENT, server.data_dir(), ms(length), ms(renew)},
        dir / "agent.log");
    // Wait for the end of the line, because the process id in it could be incomplete before.
    REQUIRE(wait_until(
        [&] {
          const auto log = agent->log();
          return log.find("ready ") != std::string::npos && log.ends_with('\n');
        },
        patience));
    const auto log = agent->log();
    guard_pid = std::atoi(log.c_str() + log.find("ready ") + 6);
    return agent;
  }
  // Waits until the server has ended, and returns how long it ran after the deadline.
  Duration overrun(TimePoint deadline) {
    const auto before = waited_for_processor(guard_pid);
    const auto gone = [&] {
      const auto now = waited_for_processor(guard_pid);
      if (before && now) held_up = *now - *before;
      return !server.exists();
    };
    REQUIRE(wait_until(gone, patience));
    return server.last_act() - deadline;
  }
  // Whether the server ended within the time that an agent reserves for killing it. `late` is the
  // result of overrun().
  bool in_time(Duration late) const { return late < promised + machine.longest_wait() + held_up; }
  // Whether the server ran until its deadline. Allows 50 ms, because the last process might not
  // have got processor time just before its end.
  bool not_early(Duration late) const { return late > -50ms - machine.longest_wait(); }
  bool on_time(Duration late) const { return in_time(late) && not_early(late); }
  void wait_for(TimePoint at) {
    run_until(io, [&] { return clock.now() >= at; }, patience);
  }
};

}  // namespace spilo::test::fake
