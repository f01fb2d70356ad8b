// The postmaster of the local server. This agent has started it, or an earlier agent has.
#pragma once

#include <sys/types.h>
#include <sys/wait.h>

#include <csignal>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/background.hpp"
#include "base/file_watch.hpp"
#include "base/process_watch.hpp"
#include "datadir/places.hpp"
#include "guard/end_server.hpp"
#include "os/file_descriptor.hpp"
#include "pg/base/command.hpp"

namespace spilo::pg {

// This environment variable of a postmaster has the configured data_dir. If data_dir is a symbolic
// link, the command line has only its target, and a person can change that target.
inline constexpr const char* given_data_dir_variable = "LIBSPILO_DATA_DIR";

// The contents of postmaster.pid.
struct PostmasterFile {
  pid_t pid = 0;
  bool single_user = false;
  int port = 0;
  std::string socket_dir;
  std::string status;  // "starting", "stopping", "ready", "standby", or empty
};
std::optional<PostmasterFile> read_postmaster_file(const std::string& data_dir);
// The listen_addresses that the server was started with. Empty: its command line has none.
std::string listen_addresses_of(const std::string& data_dir);

// The state of the process in /proc/PID/stat: S sleeping, T stopped by a signal, Z zombie. 0: there
// is no such process.
char process_state(pid_t pid);
// The time at which the process was started. The latest possible time: there is no such process.
TimePoint start_of(pid_t pid);
std::vector<pid_t> children_of(pid_t pid);
// True if the process belongs to a server in any directory, or if the kernel hides the process's directory.
bool may_be_server_process(pid_t pid);

// One of the processes of a server.
struct ServerProcess {
  pid_t pid = 0;  // 0: there is none
  std::string
      title;  // "postgres: NAME OF THE CLUSTER: startup recovering 000000010000000000000005"
};
ServerProcess startup_process_of(pid_t postmaster);  // it replays WAL
ServerProcess wal_receiver_of(pid_t postmaster);
ServerProcess archiver_of(pid_t postmaster);
ServerProcess checkpointer_of(pid_t postmaster);
// Whether the server has a process that receives WAL. False if update_process_title is off.
bool has_streaming_receiver(pid_t postmaster);

class Postmaster {
 public:
  // `other_server`: called when the watched server has ended, and when another server is watched
  // instead.
  Postmaster(const Places& places,
             Background& background,
             Logger log,
             std::function<void()> other_server)
      : places_(places),
        background_(background),
        log_(std::move(log)),
        other_server_(std::move(other_server)) {}

  // The running server; empty: none. While the data directory can't be read, a watched server
  // counts as running.
  std::optional<PostmasterFile> live();
  // True if the file standby.signal exists, unless the server runs as a primary. PostgreSQL reads this
  // file only at its start, and a person may have created it since.
  bool is_standby() const;
  // Like is_standby(), but also true if a person has deleted standby.signal under a running standby.
  bool runs_as_standby() const;
  // False if no process of the server runs any code. Killed processes can still wait for the disk:
  // see left_nothing(). Needs no access to the disk.
  bool server_can_act() const;
  // True if Patroni has started the server.
  bool started_by_patroni() const;
  // The process id of the watched postmaster; 0: none.
  pid_t pid() const noexcept { return watch_.pid(); }
  bool alive() const noexcept { return watch_.alive(); }
  // The process id of the postmaster that this agent started, until that process is reaped. 0:
  // none.
  pid_t child() const noexcept { return child_; }
  int exit_status() const noexcept { return child_status_; }  // of the last child
  // True if the last child ended with status 1, as PostgreSQL does when it refuses to start. A server
  // that was stopped or killed has another status.
  bool refused() const noexcept {
    return WIFEXITED(child_status_) && WEXITSTATUS(child_status_) == 1;
  }
  // True if the last postmaster has ended, and a search has found no process that it left behind.
  bool left_nothing() const noexcept { return orphans_checked_; }
  // True if the agent has told the postmaster to shut down.
  bool stopping() const noexcept { return stopping_; }
  void note_stop() noexcept { stopping_ = true; }
  // After the crash of a backend, the postmaster starts a new checkpointer and a startup process. If a
  // fast shutdown arrives before the replay has begun, the postmaster waits for the end of that
  // checkpointer, but never tells it to end. `file` is from before the signal. `answered_at`: when
  // the server last answered.
  bool ignores_stop(const PostmasterFile& file, TimePoint answered_at, TimePoint stopped_at) const;

  Result<pid_t> start(const Command& command, int output);
  // Returns the process in postmaster.pid if it may be the server, but the system hides it from this
  // agent: see guard::is_hidden(). Else 0.
  pid_t hidden() const;
  // Adds an environment variable to `command` that makes PostgreSQL ignore a stale postmaster.pid.
  // Removes a postmaster.pid without content.
  void accept_stale_file(Command& command) const;
  // Removes the lock files that a dead server of this data directory has left beside its sockets, and those without content.
  // `directories` has the format of unix_socket_directories.
  void remove_stale_socket_locks(std::string_view directories, int port) const;
  // Watches this postmaster from now on, instead of any other.
  void adopt(pid_t pid);
  // Also watches the server's WAL receiver. When it ends, the agent looks at the server again.
  void watch_receiver(pid_t pid);
  void forget_receiver() { receiver_.stop(); }
  // Looks at a replica again when PostgreSQL writes its status to postmaster.pid. It does so when a
  // person has promoted the server, or when the server has recovered from a crash as a primary.
  void watch_status();
  void forget_status() { status_.forget(); }
  // Sends a signal to the postmaster with this process id, never to a later process with the same
  // id. False: the postmaster has ended.
  bool signal(pid_t pid, int signal, int code = SI_USER);
  void wake_startup_process(pid_t startup);
  // Call this when the postmaster has ended. Reaps it, and kills all processes that it left behind,
  // because they might still acknowledge commits.
  void ended(pid_t pid);
  // Ends the running server if its data directory was moved away.
  void end_moved();
  // Watches a server that an earlier agent has started here, if it runs on although its data
  // directory was moved away or replaced since.
  void find_moved();
  Result<void> kill_now();
  void stop_watching();

 private:
  // The directory in which the watched server runs, wherever it has been moved. Empty: no such server.
  std::optional<guard::DirectoryId> home_of_watched() const;
  bool names_data_dir(const std::string& lock_file) const;

  const Places& places_;
  Background& background_;
  Logger log_;
  std::function<void()> other_server_;
  ProcessWatch watch_;
  ProcessWatch receiver_;
  FileWatch status_;
  // From open_server_lock(). It stays open after the server's end, so that an agent in another
  // container can't start while this agent restarts or repairs the server.
  FileDescriptor lock_{-1};
  guard::DirectoryId home_;  // the data directory, when it could be read last
  pid_t child_ = 0;
  int child_status_ = 0;
  pid_t known_by_file_ = 0;        // the last postmaster that postmaster.pid named
  guard::DirectoryId known_home_;  // the directory in which that file was
  pid_t clean_end_of_ = 0;         // the last postmaster that left no processes behind
  bool stopping_ = false;
  bool orphans_checked_ = false;
};

}  // namespace spilo::pg
