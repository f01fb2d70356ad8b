#include "server/postmaster.hpp"

#include <fmt/format.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <string_view>
#include <vector>

#include "base/files.hpp"
#include "base/start_program.hpp"
#include "core/comma_list.hpp"
#include "core/lines.hpp"
#include "core/numbers.hpp"
#include "guard/end_server.hpp"
#include "os/pidfd.hpp"
#include "pg/datadir/control_file.hpp"
#include "server/server_lock.hpp"

namespace spilo::pg {

namespace {

// After a power failure a lock file can be empty, or have only zero bytes. PostgreSQL then refuses to start.
bool is_blank(const Result<std::string>& text) {
  return text.has_value() && text->find_first_not_of('\0') == std::string::npos;
}

// Whether a postmaster may have just created this lock file, and has not written its content yet.
bool is_new(const std::string& path) {
  struct stat status{};
  return ::stat(path.c_str(), &status) != 0 || std::abs(std::time(nullptr) - status.st_mtime) < 10;
}

// Before a postmaster removes postmaster.pid, it waits for all its children except the logging
// collector. That process then writes the last lines, such as the reason for a refused start, and ends.
void await_logging_collector(const std::string& data_dir) {
  const auto limit = std::chrono::steady_clock::now() + std::chrono::milliseconds(500);
  while (::access((data_dir + "/postmaster.pid").c_str(), F_OK) != 0 && errno == ENOENT &&
         guard::server_processes_exist(data_dir.c_str()) &&
         std::chrono::steady_clock::now() < limit)
    ::poll(nullptr, 0, 1);
}

}  // namespace

std::optional<PostmasterFile> read_postmaster_file(const std::string& data_dir) {
  const auto text = read_file(data_dir + "/postmaster.pid");
  if (text.has_error()) return std::nullopt;
  std::vector<std::string> lines;
  for (const auto line : split_lines(*text))
    lines.emplace_back(line.substr(0, line.find_last_not_of(' ') + 1));
  lines.resize(8);
  PostmasterFile out;
  out.pid = first_number<int>(lines[0]);
  out.single_user = out.pid < 0;  // a single-user backend writes its negative id
  out.pid = std::abs(out.pid);
  out.port = first_number<int>(lines[3]);
  out.socket_dir = lines[4];
  out.status = lines[7];
  if (out.pid <= 1) return std::nullopt;
  return out;
}

char process_state(pid_t pid) {
  const auto text = read_file(fmt::format("/proc/{}/stat", pid));
  const auto end = text.has_value() ? text->rfind(')') : std::string::npos;
  return end != std::string::npos && end + 2 < text->size() ? (*text)[end + 2] : '\0';
}

TimePoint start_of(pid_t pid) {
  const auto text = read_file(fmt::format("/proc/{}/stat", pid));
  // The command name is in parentheses and can contain any character.
  const auto name_end = text.has_value() ? text->rfind(')') : std::string::npos;
  if (name_end == std::string::npos) return TimePoint::max();
  unsigned long long ticks = 0;
  constexpr const char* format =
      " %*c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %*u %*u %*d %*d %*d %*d %*d %*d %llu";
  if (std::sscanf(text->c_str() + name_end + 1, format, &ticks) != 1) return TimePoint::max();
  const auto rate = static_cast<unsigned long long>(::sysconf(_SC_CLK_TCK));
  return TimePoint(std::chrono::milliseconds(ticks * 1000 / rate));
}

std::vector<pid_t> children_of(pid_t pid) {
  std::vector<pid_t> out;
  const auto children = read_file(fmt::format("/proc/{0}/task/{0}/children", pid));
  if (children.has_error()) return out;
  const char* end = children->data() + children->size();
  for (const char* next = children->data(); next < end; ++next) {
    pid_t child = 0;
    next = std::from_chars(next, end, child).ptr;
    if (child > 0) out.push_back(child);
  }
  return out;
}

bool may_be_server_process(pid_t pid) {
  guard::DirectoryId home;
  const bool runs = guard::directory_id(fmt::format("/proc/{}/cwd", pid).c_str(), home) == 0 &&
                    guard::is_server_process(pid, home);
  return runs || guard::is_hidden(pid);
}

namespace {

// False if the server has only the processes with which it begins a recovery. Those that were started
// after `stopped_at` do not count: they only refuse a connection.
bool has_clients(pid_t postmaster, TimePoint stopped_at) {
  return std::ranges::any_of(children_of(postmaster), [stopped_at](pid_t child) {
    if (start_of(child) >= stopped_at) return false;
    const auto title = read_file(fmt::format("/proc/{}/cmdline", child));
    if (title.has_error()) return false;
    const auto text = std::string(title->c_str()) + " ";
    for (const char* kind : {"startup", "checkpointer", "background writer", "logger", "io worker"})
      if (text.contains(fmt::format(": {} ", kind))) return false;
    return true;
  });
}

ServerProcess process_of(pid_t postmaster, std::string_view kind) {
  const auto name = fmt::format(": {} ", kind);
  for (const auto pid : children_of(postmaster)) {
    const auto title = read_file(fmt::format("/proc/{}/cmdline", pid));
    if (title.has_error()) continue;
    const std::string text(title->c_str());
    if ((text + " ").contains(name)) return {pid, text};
  }
  return {};
}

}  // namespace

ServerProcess startup_process_of(pid_t postmaster) {
  return process_of(postmaster, "startup");
}

ServerProcess wal_receiver_of(pid_t postmaster) {
  return process_of(postmaster, "walreceiver");
}

ServerProcess archiver_of(pid_t postmaster) {
  return process_of(postmaster, "archiver");
}

ServerProcess checkpointer_of(pid_t postmaster) {
  return process_of(postmaster, "checkpointer");
}

bool has_streaming_receiver(pid_t postmaster) {
  return process_of(postmaster, "walreceiver streaming").pid != 0;
}

// Read postmaster.pid before pg_control. A standby updates pg_control before postmaster.pid says "ready".
bool Postmaster::is_standby() const {
  const auto& directory = places_.data_dir();
  if (!exists(directory + "/standby.signal")) return false;
  const auto file = read_postmaster_file(directory);
  if (!file || (file->status != "ready" && file->status != "stopping")) return true;
  // A standby can be told to stop before it has changed the control file.
  if (startup_process_of(file->pid).pid != 0) return true;
  const auto control = read_control_file(directory);
  guard::DirectoryId id;
  return control.has_error() || control->state != "in production" ||
         guard::directory_id(directory.c_str(), id) != 0 ||
         !guard::is_server_process(file->pid, id);
}

bool Postmaster::ignores_stop(const PostmasterFile& file,
                              TimePoint answered_at,
                              TimePoint stopped_at) const {
  if (file.status != "ready" && file.status != "standby") return false;
  const auto checkpointer = checkpointer_of(file.pid).pid;
  if (checkpointer == 0 || process_state(checkpointer) != 'S') return false;
  // The start of a process is known to a hundredth of a second.
  if (start_of(checkpointer) < answered_at - std::chrono::milliseconds(20)) return false;
  if (has_clients(file.pid, stopped_at)) return false;

  const auto control = read_control_file(places_.data_dir());
  return control.has_value() && !control->clean() && control->state != "shutting down";
}

bool Postmaster::runs_as_standby() const {
  if (is_standby()) return true;
  const auto control = read_control_file(places_.data_dir());
  return control.has_value() && control->was_in_recovery();
}

std::optional<PostmasterFile> Postmaster::live() {
  guard::DirectoryId id;
  const bool visible = guard::directory_id(places_.data_dir().c_str(), id) == 0;
  if (visible) {
    home_ = id;
    auto file = read_postmaster_file(places_.data_dir());
    if (file && guard::is_server_process(file->pid, id) && guard::can_act(file->pid)) {
      known_by_file_ = file->pid;
      known_home_ = id;
      return file;
    }
  }
  PostmasterFile watched;
  watched.pid = child_ != 0 ? child_ : watch_.pid();
  if (!guard::can_act(watched.pid)) return std::nullopt;
  // A postmaster removes postmaster.pid as its last step. So if the file is gone, the server is
  // stopping.
  const bool removed =
      visible && known_by_file_ == watched.pid && !exists(places_.data_dir() + "/postmaster.pid");
  if (removed) watched.status = "stopping";
  if (child_ != 0) {
    if (!removed) watched.status = "starting";  // it has not written postmaster.pid yet
    return watched;
  }
  // If the data directory can't be read, a watched server still counts as running.
  if (watch_.alive() && (!visible || guard::is_server_process(watched.pid, id))) return watched;
  return std::nullopt;
}

bool Postmaster::server_can_act() const {
  // A postmaster that was started a moment ago has not entered its directory yet.
  return guard::can_act(child_ != 0 ? child_ : watch_.pid()) || guard::server_can_act(home_);
}

std::string listen_addresses_of(const std::string& data_dir) {
  constexpr std::string_view option = "\"--listen_addresses=";
  const auto text = read_file(data_dir + "/postmaster.opts");
  const auto at = text.has_value() ? text->find(option) : std::string::npos;
  if (at == std::string::npos) return {};
  const auto begin = at + option.size();
  return text->substr(begin, text->find('"', begin) - begin);
}

// Patroni and this agent pass `cluster_name` on the command line, but only this agent passes
// `data_directory`, too.
bool Postmaster::started_by_patroni() const {
  const auto text = read_file(places_.data_dir() + "/postmaster.opts");
  return text.has_value() && text->contains("\"--cluster_name=") &&
         !text->contains("\"--data_directory=");
}

pid_t Postmaster::hidden() const {
  const auto file = read_postmaster_file(places_.data_dir());
  return file && guard::is_hidden(file->pid) ? file->pid : 0;
}

// Tells PostgreSQL to ignore the process id in a stale postmaster.pid. Otherwise PostgreSQL would
// not start if a new process has that id, or if the old postmaster is still a zombie. If the file
// belongs to a running server, PostgreSQL must refuse to start: an administrator might have started
// that server a moment ago.
void Postmaster::accept_stale_file(Command& command) const {
  const auto file = read_postmaster_file(places_.data_dir());
  guard::DirectoryId id;
  if (guard::directory_id(places_.data_dir().c_str(), id) != 0) return;
  if (!file) {
    // A postmaster that is just writing this file has already entered the data directory.
    const auto path = places_.data_dir() + "/postmaster.pid";
    if (is_blank(read_file(path)) && !guard::server_processes_exist(id)) ::unlink(path.c_str());
    return;
  }
  if (guard::is_server_process(file->pid, id) || guard::is_hidden(file->pid)) return;
  command.env("PG_GRANDPARENT_PID", std::to_string(file->pid));
  // A single-user server replaces postmaster.pid, so a later start can't read the socket's directory there.
  remove_stale_socket_locks(file->socket_dir, file->port);
}

// The lock file of a socket begins with the postmaster's process id and its data directory. PostgreSQL
// removes this file only if no process has that id.
void Postmaster::remove_stale_socket_locks(std::string_view directories, int port) const {
  for (const auto& directory : split_list(directories, " \"")) {
    if (!directory.starts_with('/')) continue;
    const auto path = fmt::format("{}/.s.PGSQL.{}.lock", directory, port);
    const auto text = read_file(path);
    if (is_blank(text) && !is_new(path)) ::unlink(path.c_str());
    if (text.has_error() || !names_data_dir(*text)) continue;
    // A server keeps its socket if its data directory is moved away.
    if (!may_be_server_process(std::atoi(text->c_str()))) ::unlink(path.c_str());
  }
}

bool Postmaster::names_data_dir(const std::string& lock_file) const {
  return lock_file.contains("\n" + places_.given_data_dir() + "\n") ||
         lock_file.contains("\n" + places_.data_dir() + "\n");
}

void Postmaster::adopt(pid_t pid) {
  if (watch_.pid() == pid) return;
  orphans_checked_ = false;
  clean_end_of_ = 0;
  other_server_();
  watch_.watch(background_.executor(), pid, [this, owner = background_.owner()](pid_t ended_pid) {
    const auto held = owner.lock();
    if (!held || background_.closed()) return;
    ended(ended_pid);
    background_.changed();
  });
}

bool Postmaster::signal(pid_t pid, int signal, int code) {
  if (pid <= 0) return false;  // kill() would take it for a group of processes
  if (pid == child_) return ::kill(pid, signal) == 0;  // its id stays its own until we reap it
  const int pidfd = open_pidfd(pid);
  if (pidfd < 0) return false;
  guard::DirectoryId id;
  // Check the process only after opening the pidfd. Otherwise another process could get the same id
  // between the check and the signal.
  const bool ours = (pid == watch_.pid() && watch_.alive()) ||
                    (guard::directory_id(places_.data_dir().c_str(), id) == 0 &&
                     guard::is_server_process(pid, id));
  siginfo_t info{};
  info.si_signo = signal;
  info.si_code = code;
  auto* const details = code == SI_USER ? nullptr : &info;
  const bool sent = ours && ::syscall(SYS_pidfd_send_signal, pidfd, signal, details, 0) == 0;
  ::close(pidfd);
  return sent;
}

void Postmaster::ended(pid_t pid) {
  if (pid != 0) {
    // Also reap a postmaster that an earlier PgController of this program has started. A zombie
    // keeps its process id, and PostgreSQL would take it for a running postmaster.
    int status = 0;
    const auto reaped = ::waitpid(pid, &status, WNOHANG);
    if (reaped == pid) child_status_ = status;
    // The host has taken the status. Assume a refusal, so that the last configuration is tried.
    if (pid == child_ && reaped < 0) child_status_ = W_EXITCODE(1, 0);
    if (pid == child_ && reaped != 0) child_ = 0;
    // Trust the watch rather than the process id, which might belong to a new process by now.
    const bool ended = reaped == pid || (watch_.pid() == pid && !watch_.alive());
    if (!ended && guard::can_act(pid)) return;
    // A process that is still exiting stays watched. Its end calls this function again.
    if (ended && watch_.pid() == pid) watch_.stop();
  }
  receiver_.stop();
  stopping_ = false;
  other_server_();
  if (pid != 0 && pid != clean_end_of_) await_logging_collector(places_.data_dir());
  if (const auto file = live(); file && file->pid != pid) return;
  // Do not clean up if postmaster.pid can't be read: the file might name a running server.
  const auto file = read_file(places_.data_dir() + "/postmaster.pid");
  if (file.has_error() && !file.error().is(errc::not_found)) return;
  // Two parts of the agent report the end of the same server: the watch, and the task that waits
  // for the end. Clean up only once.
  if (pid != 0 && pid == clean_end_of_) return;
  const auto ended = guard::end_server(places_.data_dir().c_str());
  orphans_checked_ = ended.complete();
  clean_end_of_ = orphans_checked_ ? pid : 0;
  if (ended.killed > 0)
    log_.warning("{} ended and left processes behind: {} killed, {} remaining",
                 pid != 0 ? fmt::format("postmaster {}", pid) : "an earlier postmaster",
                 ended.killed,
                 ended.remaining);
}

std::optional<guard::DirectoryId> Postmaster::home_of_watched() const {
  const pid_t pid = watch_.pid();
  guard::DirectoryId home;
  // The kernel hides the working directory of a server that runs under another group.
  if (guard::directory_id(fmt::format("/proc/{}/cwd", pid).c_str(), home) != 0) home = known_home_;
  return watch_.alive() && guard::is_server_process(pid, home) ? std::optional(home) : std::nullopt;
}

// Ends a server whose data directory was moved away. Such a server keeps running, but the agent
// finds nothing in data_dir and considers the server down. Then another node could become the
// leader while this server still acknowledges commits.
void Postmaster::end_moved() {
  const pid_t pid = watch_.pid();
  if (!watch_.alive()) return;
  if (pid == child_ && known_by_file_ != pid) return;  // a wrapper script may be in any directory
  guard::DirectoryId id;
  const int problem = guard::directory_id(places_.data_dir().c_str(), id);
  // An error other than "not found" does not prove that the directory was moved away. Perhaps it
  // just can't be read now.
  if (problem != 0 && problem != ENOENT && problem != ENOTDIR) return;
  if (problem == 0 && guard::is_server_process(pid, id)) return;
  const auto home = home_of_watched();
  if (!home) return;
  log_.error("data_dir {} was moved away under the running PostgreSQL (process {}): ending it",
             places_.data_dir(),
             pid);
  const auto end = guard::end_server(*home);
  if (!end.complete())
    log_.error("{} of its processes remain after {} ms", end.remaining, end.took_ns / 1'000'000);
  ended(pid);
}

// PostgreSQL's children change their command line, so only the postmaster still shows the path with
// which it was started. If it got the path from PGDATA, only its file postmaster.pid shows it.
void Postmaster::find_moved() {
  const std::string end(1, '\0');
  const auto started_here = end + "-D" + end + from_root(places_.data_dir()) + end;
  for (const auto& name : names_in("/proc")) {
    if (name[0] < '1' || name[0] > '9') continue;
    const auto process = "/proc/" + name;
    const pid_t pid = std::atoi(name.c_str());
    guard::DirectoryId home, there;
    if (guard::directory_id((process + "/cwd").c_str(), home) != 0 ||
        !guard::is_server_process(pid, home))
      continue;
    const auto words = read_file(process + "/cmdline");
    const auto noted = read_file(process + "/cwd/postmaster.pid");
    const bool by_option = words.has_value() && words->contains(started_here);
    const bool by_file = noted.has_value() && names_data_dir(*noted);
    const auto variables = read_file(process + "/environ");
    const auto given = end + given_data_dir_variable + "=" + places_.given_data_dir() + end;
    // In another container, the same link can have another target.
    guard::DirectoryId our_root, its_root;
    const bool by_link = variables.has_value() && (end + *variables).contains(given) &&
                         guard::directory_id("/", our_root) == 0 &&
                         guard::directory_id((process + "/root").c_str(), its_root) == 0 &&
                         our_root == its_root;
    if (!by_option && !by_file && !by_link) continue;
    // `postgres -C` never enters the data directory, and a postmaster does so a moment after its
    // start. Until then it may share its working directory with unrelated processes.
    if (guard::postmaster_pid((process + "/cwd").c_str()) != pid) continue;
    // In another container, the same path can lead to another directory. A server that is still at
    // its path, as it sees the file system itself, was not moved. An error other than "not found"
    // proves nothing.
    const auto path = process + "/root" + places_.data_dir();
    const int problem = guard::directory_id(path.c_str(), there);
    const bool gone = problem == ENOENT || problem == ENOTDIR;
    if (gone || (problem == 0 && there != home)) return adopt(pid);
  }
}

Result<void> Postmaster::kill_now() {
  // Kill a wrapper script that has not started PostgreSQL yet, because end_server() would not
  // find it. A postmaster is left to end_server(), which lets the walsenders finish first.
  guard::DirectoryId id;
  if (child_ != 0 && (guard::directory_id(places_.data_dir().c_str(), id) != 0 ||
                      !guard::is_server_process(child_, id)))
    ::kill(child_, SIGKILL);
  // A directory that can't be read now, for example because its file system has failed, is known by
  // its last identity.
  const int error = guard::directory_id(places_.data_dir().c_str(), id);
  const bool unreadable = error != 0 && error != ENOENT && error != ENOTDIR && home_.inode != 0;
  auto ended =
      unreadable ? guard::end_server(home_) : guard::end_server(places_.data_dir().c_str());
  // Also end a running server whose directory was moved away.
  if (const auto home = home_of_watched()) ended = guard::end_server(*home);
  if (const pid_t pid = child_ != 0 ? child_ : watch_.pid(); pid != 0) {
    int status = 0;
    if (::waitpid(pid, &status, WNOHANG) == pid) {
      child_status_ = status;
      child_ = 0;
    }
  }
  if (!ended.complete())
    return Error(errc::command_failed,
                 fmt::format("kill the server of {}: {} processes remain after {} ms{}{}",
                             places_.data_dir(),
                             ended.remaining,
                             ended.took_ns / 1'000'000,
                             ended.error != 0 ? ": " : "",
                             ended.error != 0 ? std::strerror(ended.error) : ""));
  orphans_checked_ = true;
  return {};
}

Result<pid_t> Postmaster::start(const Command& command, int output) {
  // Lock first, so that two agents can't both pass the check.
  lock_.reset(open_server_lock(places_.data_dir()));
  if (has_foreign_server_lock(places_.data_dir())) {
    lock_.reset();
    return Error(errc::command_failed, foreign_server_advice(places_.data_dir()));
  }
  auto started = start_program(command, output, lock_.get());
  if (started.has_value()) {
    child_ = *started;
    adopt(*started);
  }
  return started;
}

void Postmaster::watch_receiver(pid_t pid) {
  receiver_.watch(background_.executor(), pid, [this, owner = background_.owner()](pid_t) {
    const auto held = owner.lock();
    if (!held || background_.closed()) return;
    receiver_.stop();
    background_.changed();
  });
}

void Postmaster::watch_status() {
  const auto path = places_.data_dir() + "/postmaster.pid";
  status_.watch(background_.executor(), path, [this, owner = background_.owner()] {
    const auto held = owner.lock();
    if (held && !background_.closed()) background_.changed();
  });
}

void Postmaster::stop_watching() {
  watch_.stop();
  receiver_.stop();
  status_.stop();
}

// If the startup process has just lost its stream, it might overlook the request for a promotion
// and sleep for wal_retrieve_retry_interval. SIGHUP wakes it. Its only other effect is that the
// process reads its configuration again.
void Postmaster::wake_startup_process(pid_t startup) {
  // signal() checks that the process still belongs to our server.
  if (startup > 0) signal(startup, SIGHUP);
}

}  // namespace spilo::pg
