#include "pg/base/command.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <boost/algorithm/string/replace.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <set>

#include "base/files.hpp"
#include "base/script_hint.hpp"
#include "base/start_program.hpp"
#include "os/account.hpp"
#include "os/file_descriptor.hpp"
#include "os/forks.hpp"
#include "os/host_programs.hpp"
#include "os/pidfd.hpp"
#include "os/priority.hpp"
#include "os/spawn.hpp"

namespace spilo::pg {
namespace asio = boost::asio;
using Descriptor = asio::posix::stream_descriptor;

namespace {

constexpr std::size_t kept_bytes = 32 * 1024;

// Keeps only the beginning and the end of a long output. They usually contain the first and the
// last error.
class KeptOutput {
 public:
  void add(std::string_view piece) {
    const auto room = kept_bytes - std::min(kept_bytes, head_.size());
    head_ += piece.substr(0, room);
    piece.remove_prefix(std::min(room, piece.size()));
    tail_ += piece;
    if (tail_.size() > 2 * kept_bytes) {
      tail_.erase(0, tail_.size() - kept_bytes);
      cut_ = true;
    }
  }
  std::string take() {
    if (cut_) head_ += "\n[…]\n";
    return head_ + tail_;
  }

 private:
  std::string head_;
  std::string tail_;
  bool cut_ = false;
};

bool is_ours_alone(std::string_view name) noexcept {
  return name.starts_with("SPILO_") || name.starts_with("PATRONI_") || name == "NOTIFY_SOCKET" ||
         name == "WATCHDOG_USEC" || name == "WATCHDOG_PID" || name.starts_with("LISTEN_");
}

// Whether this variable makes libpq use another server or session setting than the agent has
// chosen. Other variables, such as PGSSLMODE, only apply where a connection string has no value.
// Without them, connections could be less secure than the operator wants.
bool overrides_settings(std::string_view name) noexcept {
  constexpr std::string_view names[] = {"PGSERVICE",
                                        "PGHOST",
                                        "PGHOSTADDR",
                                        "PGPORT",
                                        "PGTARGETSESSIONATTRS",
                                        "PGLOADBALANCEHOSTS",
                                        "PGAPPNAME",
                                        "PGOPTIONS",
                                        "PGCLIENTENCODING",
                                        "PGDATESTYLE",
                                        "PGTZ",
                                        "PGGEQO"};
  return std::ranges::contains(names, name);
}

// The variables that hide_libpq_variables() has removed, as "NAME=value".
std::vector<std::string>& hidden_variables() {
  static std::vector<std::string> hidden;
  return hidden;
}

std::string_view name_of(std::string_view variable) noexcept {
  return variable.substr(0, variable.find('='));
}

std::vector<std::string> environment_of(const Command& command) {
  std::vector<std::string> out;
  const auto inherit = [&](std::string_view variable) {
    const auto name = name_of(variable);
    if (is_ours_alone(name) || command.environment.contains(std::string(name))) return;
    if (command.is_server && name.starts_with("KUBERNETES_")) return;
    if ((command.is_server || command.logs_in) && overrides_settings(name)) return;
    if (command.has_password && name == "PGPASSWORD") return;
    out.emplace_back(variable);
  };
  for (const auto& variable : inheritable_variables()) inherit(variable);
  for (const auto& variable : hidden_variables()) inherit(variable);
  for (const auto& [name, value] : command.environment) out.push_back(name + "=" + value);
  return out;
}

struct ProcessLine {
  pid_t pid = 0;
  pid_t parent = 0;
  pid_t session = 0;
  char state = 0;
  std::uint64_t ticks = 0;
};

// Reads /proc/<pid>/stat. Returns nothing if there is no such process.
std::optional<ProcessLine> look_at(const char* pid) {
  const auto text = read_file(fmt::format("/proc/{}/stat", pid));
  if (text.has_error()) return std::nullopt;
  // The command name is in parentheses and can contain any character. So read the other fields
  // behind the last closing parenthesis.
  const char* after = std::strrchr(text->c_str(), ')');
  if (after == nullptr) return std::nullopt;
  ProcessLine out;
  unsigned long user = 0;
  unsigned long system = 0;
  if (std::sscanf(after + 1,
                  " %c %d %*d %d %*d %*d %*u %*u %*u %*u %*u %lu %lu",
                  &out.state,
                  &out.parent,
                  &out.session,
                  &user,
                  &system) != 5)
    return std::nullopt;
  out.pid = static_cast<pid_t>(std::atol(pid));
  out.ticks = user + system;
  return out;
}

// Returns all processes in the session of `leader`, and also their descendants that have left this
// session.
std::vector<ProcessLine> tree_of(pid_t leader) {
  std::vector<ProcessLine> rest;
  for (const auto& name : names_in("/proc")) {
    if (name[0] < '1' || name[0] > '9') continue;
    if (auto line = look_at(name.c_str())) rest.push_back(*line);
  }
  std::vector<ProcessLine> tree;
  std::set<pid_t> known{leader};
  for (bool more = true; more;) {
    const auto belongs = std::partition(rest.begin(), rest.end(), [&](const ProcessLine& line) {
      return line.session != leader && !known.contains(line.pid) && !known.contains(line.parent);
    });
    more = belongs != rest.end();
    for (auto line = belongs; line != rest.end(); ++line) known.insert(line->pid);
    tree.insert(tree.end(), belongs, rest.end());
    rest.erase(belongs, rest.end());
  }
  return tree;
}

// The program is the child of a shell, so that no wait() of this process can take its status.
Result<Child> start_under_shell(Command command, int output) {
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC | O_NONBLOCK) != 0)
    return Error(errc::command_failed, fmt::format("pipe: {}", std::strerror(errno)));
  FileDescriptor read_end(ends[0]);
  const FileDescriptor write_end(ends[1]);
  command.argv.insert(command.argv.begin(),
                      {"/bin/sh", "-c", R"((exec "$@" 3>&-); echo $? >&3)", "sh"});
  const auto started = start_program(command, output, write_end.get());
  if (started.has_error()) return started.error();
  return Child{*started, std::move(read_end), true};
}

}  // namespace

Result<Child> start_child(const Command& command, int output) {
  if (host_may_reap()) return start_under_shell(command, output);
  const auto started = start_program(command, output);
  if (started.has_error()) return started.error();
  FileDescriptor pidfd(open_pidfd(*started));
  if (pidfd) return Child{*started, std::move(pidfd), false};

  const int problem = errno;
  if (problem == ESRCH) host_may_reap() = true;
  kill_session(*started);
  reap_killed(*started);
  return Error(errc::command_failed,
               fmt::format("watch {}: {}", command.argv.at(0), std::strerror(problem)));
}

Result<int> reap(pid_t pid, int report) {
  int status = 0;
  pid_t reaped = 0;
  do reaped = ::waitpid(pid, &status, 0);
  while (reaped < 0 && errno == EINTR);
  if (report < 0 && reaped == pid) return status;
  if (report < 0) {
    host_may_reap() = true;
    return Error(errc::command_failed, "its exit status is lost: this process reaps all children");
  }

  std::array<char, 8> text{};
  if (::read(report, text.data(), text.size() - 1) <= 0) return SIGKILL;  // the shell was killed
  const int code = std::atoi(text.data());
  const int signal = code - 128;
  return signal > 0 && signal < NSIG ? signal : W_EXITCODE(code, 0);
}

void hide_libpq_variables() {
  auto& hidden = hidden_variables();
  const auto known = hidden.size();
  for (char** entry = environ; entry != nullptr && *entry != nullptr; ++entry)
    if (overrides_settings(name_of(*entry))) hidden.emplace_back(*entry);
  for (auto at = known; at < hidden.size(); ++at)
    ::unsetenv(std::string(name_of(hidden[at])).c_str());
}

std::string ProgramEnd::how() const {
  if (WIFSIGNALED(status)) return fmt::format("signal {}", WTERMSIG(status));
  return fmt::format("exit status {}", WEXITSTATUS(status));
}

std::string ProgramEnd::last_words() const {
  std::string_view text = output;
  while (!text.empty() && std::strchr(" \t\r\n", text.back()) != nullptr) text.remove_suffix(1);
  constexpr std::size_t limit = 400;
  if (text.size() > limit) {
    text.remove_prefix(text.size() - limit);
    const auto line = text.find('\n');
    if (line != std::string_view::npos && line + 1 < text.size()) text.remove_prefix(line + 1);
  }
  auto out = boost::replace_all_copy(std::string(text), "\n", " | ");
  std::erase(out, '\r');
  return out.empty() ? "(it said nothing)" : out;
}

// An exit status does not tell the cause, so only the program's output can show a full disk.
Symptom ProgramEnd::symptom() const {
  return last_words().contains(std::strerror(ENOSPC)) ? Symptom::disk_full : Symptom::unknown;
}

Result<pid_t> start_program(const Command& command, int output, int lock) {
  Spawn order{.argv = command.argv,
              .environment = environment_of(command),
              .descriptors = {output, output},
              .working_directory = command.working_directory,
              .own_session = true};
  if (lock >= 0) order.descriptors.push_back(lock);
  const auto [pid, problem] = spawn(std::move(order));
  if (problem == 0) {
    rank_below_agent(pid);
    return pid;
  }

  const auto hint = script_hint(command);
  return Error(errc::command_failed,
               fmt::format("start {}: {}",
                           command.argv.at(0),
                           hint.empty() ? std::string(std::strerror(problem)) : hint));
}

std::string script_hint(const Command& command) {
  const auto& argv = command.argv;
  const bool by_shell = argv.size() > 2 && argv[0] == "/bin/sh" && argv[1] == "-c";
  const auto words = by_shell ? command_words(argv[2]) : argv;
  if (!words || words->empty()) return {};
  return script_problem(find_executable(words->front(), own_search_path()), by_shell);
}

Effort effort_of(pid_t leader) {
  Effort out;
  for (const auto& line : tree_of(leader)) {
    out.ticks += line.ticks;
    out.waits_for_disk = out.waits_for_disk || line.state == 'D';
  }
  return out;
}

void kill_session(pid_t leader) {
  if (leader <= 1) return;
  // Stop all processes with SIGSTOP before killing the first one. A stopped process can't create
  // new ones. And as long as it exists, its children can be found through it.
  std::set<pid_t> found;
  constexpr int rounds_max = 20;
  for (int round = 0; round < rounds_max; ++round) {
    bool more = false;
    for (const auto& line : tree_of(leader)) {
      if (!found.insert(line.pid).second) continue;
      ::kill(line.pid, SIGSTOP);
      more = more || line.state != 'Z';  // usually only the leader is left, as a zombie
    }
    if (!more) break;
  }
  for (const auto pid : found) ::kill(pid, SIGKILL);
}

bool reap_killed(pid_t pid) noexcept {
  const FileDescriptor pidfd(open_pidfd(pid));
  pollfd entry{pidfd.get(), POLLIN, 0};
  if (pidfd.get() >= 0) ::poll(&entry, 1, 200);
  return ::waitpid(pid, nullptr, WNOHANG) != 0;
}

asio::awaitable<bool> wait_for_end(Clock& clock, pid_t pid, TimePoint deadline) {
  auto executor = co_await asio::this_coro::executor;
  co_await asio::this_coro::throw_if_cancelled(false);
  const int fd = open_pidfd(pid);
  if (fd < 0) co_return errno == ESRCH;
  Descriptor ended(executor, fd);
  while (!has_ended(fd)) {
    auto group = asio::experimental::make_parallel_group(
        ended.async_wait(Descriptor::wait_read, asio::deferred),
        asio::co_spawn(executor, sleep_until(clock, deadline), asio::deferred));
    auto outcome =
        co_await group.async_wait(asio::experimental::wait_for_one(), asio::use_awaitable);
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none) break;
    if (std::get<0>(outcome)[0] == 1 && clock.now() >= deadline) break;
  }
  co_return has_ended(fd);
}

Async<ProgramEnd> run_program(Clock& clock,
                              Command command,
                              TimePoint deadline,
                              std::function<void(std::string_view)> on_output,
                              std::function<TimePoint(pid_t)> more_time) {
  auto executor = co_await asio::this_coro::executor;
  co_await asio::this_coro::throw_if_cancelled(false);
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0)
    co_return Error(errc::command_failed, fmt::format("pipe: {}", std::strerror(errno)));
  Descriptor pipe(executor, withhold(ends[0]));
  FileDescriptor write_end(ends[1]);
  pipe.non_blocking(true);
  auto child = start_child(command, write_end.get());
  write_end.reset();
  if (child.has_error()) co_return child.error();
  const pid_t pid = child->pid;
  Descriptor ended(executor, child->end.release());
  KeptOutput kept;
  std::array<char, 16 * 1024> buffer{};
  bool pipe_open = true;
  const auto drain = [&] {
    // Limit the number of reads, because a program that writes all the time would keep this loop
    // busy for ever. 64 reads take more than a pipe can hold.
    for (int reads_left = 64; reads_left > 0; --reads_left) {
      const auto got = ::read(pipe.native_handle(), buffer.data(), buffer.size());
      if (got > 0) {
        const std::string_view piece(buffer.data(), static_cast<std::size_t>(got));
        kept.add(piece);
        if (on_output) on_output(piece);
        continue;
      }
      if (got < 0 && errno == EINTR) continue;
      if (got == 0 || errno != EAGAIN) pipe_open = false;
      return;
    }
  };
  for (;;) {
    if (pipe_open) {
      auto group = asio::experimental::make_parallel_group(
          ended.async_wait(Descriptor::wait_read, asio::deferred),
          asio::co_spawn(executor, sleep_until(clock, deadline), asio::deferred),
          pipe.async_wait(Descriptor::wait_read, asio::deferred));
      co_await group.async_wait(asio::experimental::wait_for_one(), asio::use_awaitable);
    } else {
      auto group = asio::experimental::make_parallel_group(
          ended.async_wait(Descriptor::wait_read, asio::deferred),
          asio::co_spawn(executor, sleep_until(clock, deadline), asio::deferred));
      co_await group.async_wait(asio::experimental::wait_for_one(), asio::use_awaitable);
    }
    if (has_ended(ended.native_handle())) break;
    drain();
    const auto state = co_await asio::this_coro::cancellation_state;
    const bool cancelled = state.cancelled() != asio::cancellation_type::none;
    if (clock.now() >= deadline && !cancelled && more_time) deadline = more_time(pid);
    // Check the deadline even if there was output. Otherwise a program that writes all the time
    // would never be ended.
    const bool late = clock.now() >= deadline;
    if (!late && !cancelled) continue;
    kill_session(pid);
    reap_killed(pid);
    drain();
    const ProgramEnd so_far(0, kept.take());
    const auto what =
        fmt::format("{} was ended; its last words: {}", command.argv.at(0), so_far.last_words());
    if (!cancelled) co_return Error(errc::timed_out, what, so_far.symptom());
    co_return Error(errc::cancelled, what, so_far.symptom());
  }
  // Kill the processes that the program has left in its session: they might still write to files
  // that the next step reads. Do this before waitpid() frees the program's process id. After that,
  // another process can get the same id.
  kill_session(pid);
  drain();
  const auto reaped = reap(pid, child->reported ? ended.native_handle() : -1);
  if (reaped.has_error()) co_return reaped.error().in(command.argv.at(0));
  const int status = *reaped;
  if (WIFEXITED(status) && status != 0)
    if (const auto hint = script_hint(command); !hint.empty()) kept.add(hint + "\n");
  co_return ProgramEnd(status, kept.take());
}

Error script_failure(const Logger& log,
                     const std::string& name,
                     const Result<ProgramEnd>& outcome) {
  auto code = errc::command_failed;
  std::string what = name + " has not run to its end";
  std::string words;
  if (outcome.has_value()) {
    what = fmt::format("{} ended with {}", name, outcome->how());
    words = outcome->last_words();
  } else {
    words = outcome.error().detail();
    for (const auto kept : {errc::cancelled, errc::timed_out})
      if (outcome.error().is(kept)) code = kept;
  }
  log.warning("{}: {}", what, words);

  const auto symptom = outcome.has_value() ? outcome->symptom() : outcome.error().symptom();
  // This reason has no secret.
  if (symptom == Symptom::disk_full) what += fmt::format(": {}", std::strerror(ENOSPC));
  return Error(code, what + "; the agent's log has the details", symptom);
}

Patience::Patience(Clock& clock, Duration first, Duration next, Duration limit)
    : clock_(clock), next_(next), limit_(clock.now() + limit), until_(clock.now() + first) {}

void Patience::heard(std::string_view output) {
  // The output arrives in pieces of any length. So compare only the last line, to find out whether
  // the program has made progress.
  while (!output.empty() && (output.back() == '\n' || output.back() == '\r'))
    output.remove_suffix(1);
  const auto line = output.substr(output.find_last_of("\r\n") + 1);
  if (line == last_) return;
  last_ = line;
  progressed();
}

void Patience::progressed() {
  until_ = std::max(until_, clock_.now() + next_);
}

TimePoint Patience::more_time(pid_t leader) {
  // The CPU time, in clock ticks, that counts as progress. A process that only keeps a connection
  // open uses less.
  constexpr std::uint64_t ticks_of_work = 3;
  const auto effort = effort_of(leader);
  const auto begun = ticks_;
  ticks_ = effort.ticks;
  // Waiting for the disk also counts as progress: such a process could not be ended by SIGKILL
  // anyway.
  if (effort.ticks >= begun + ticks_of_work || effort.waits_for_disk) progressed();
  return deadline();
}

}  // namespace spilo::pg
