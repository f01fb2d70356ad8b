// Ends a PostgreSQL server with SIGKILL. All fencing relies on this code.
//
// It uses only system calls, and no Boost, heap, locks or global state. So the guard program can
// run it with all its memory locked, and any process can run it at any time. Thread-safe.
#pragma once

#include <cstdint>

namespace spilo::guard {

struct EndResult {
  int killed = 0;  // processes that got SIGKILL; one that was seen in two passes counts twice
  // Processes that were still alive after `limit_ms`. They are in uninterruptible I/O, or belong to
  // another user.
  int remaining = 0;
  int error = 0;             // errno of the first failure; 0: none
  std::int64_t took_ns = 0;  // time until the last process was gone, or limit_ms

  // Returns true if no process of the server is left. Returns false if this could not be
  // determined.
  bool complete() const noexcept { return remaining == 0 && error == 0; }
};

// Identifies the directory in which a server runs. A server is recognised by its working directory,
// never by a process id alone: process ids are reused, and postmaster.pid can be outdated or
// missing. If a directory is deleted, a new one can get the same inode. The creation time tells
// them apart.
struct DirectoryId {
  std::uint64_t device = 0;
  std::uint64_t inode = 0;
  std::int64_t born_ns = 0;  // 0 if the file system does not store it
  bool operator==(const DirectoryId&) const = default;
};

// Sets `id`. Returns 0, or errno if `data_dir` is no directory or can't be accessed.
int directory_id(const char* data_dir, DirectoryId& id) noexcept;

// Ends all postgres processes whose working directory is `data_dir`, in these steps:
//   1.  Stop the postmaster with SIGSTOP, so that it starts no more processes and does not react to
//       the following steps. Then stop its children: from here on no commit is acknowledged.
//   2.  Send SIGKILL to all processes except the walsenders.
//   3.  Give the walsenders up to `sending_ms` to send all acknowledged commits to the replicas.
//   4.  Send SIGKILL to the postmaster, and then to the walsenders.
//   5.  Look for more processes until two passes in a row have found none, or until `limit_ms` has
//       passed.
//
// The function never reads from the directory, because a failed disk can be the reason for the
// call. A server with 1,000 connections costs about 0.2 s of processor time, of which step 1 takes
// less than a tenth. If all processes that remain wait for a disk, the function gives up after 0.2 s.
// It does not end other programs, such as a shell in the directory or an archive command. If no
// server runs, it succeeds with killed == 0.
EndResult end_server(const char* data_dir, int limit_ms = 2000, int sending_ms = 50) noexcept;
// Ends the server in a directory whose id was read earlier, even if the directory has been renamed
// since.
EndResult end_server(const DirectoryId& id, int limit_ms = 2000, int sending_ms = 50) noexcept;

// Returns true while a postgres process works in `data_dir`. Also returns true if this can't be
// determined: callers rely on `false` to mean that no server writes there.
bool server_processes_exist(const char* data_dir) noexcept;
// Returns true while a postgres process works in the directory with this id, or if this can't be
// determined. It needs no access to the directory's disk.
bool server_processes_exist(const DirectoryId& id) noexcept;

// Returns false if no postgres process that works in the directory can still run code, for example
// acknowledge a commit: see can_act(). Killed processes can exist nevertheless, and a write that they
// have begun can still reach their files. So no other server may use the files yet. Returns true if
// this can't be determined. It needs no access to the directory's disk.
bool server_can_act(const DirectoryId& id) noexcept;

// Returns the process id in postmaster.pid, or 0 if there is none. It is only a hint, because the
// file can be outdated.
int postmaster_pid(const char* data_dir) noexcept;
// Returns true if the process is a postgres process that works in this directory. Returns false for
// a zombie.
bool is_server_process(int pid, const DirectoryId& id) noexcept;
// Returns true if the process may be a postgres process of any directory, because the system hides
// from this program where it works. Then is_server_process() proves nothing. This happens if both
// run in different user namespaces, and also in different IPC namespaces or with hidden processes.
bool is_hidden(int pid) noexcept;
// Returns false if the process has ended, or was killed and runs no more code. On a busy machine it
// can take long until a killed process disappears, and callers need not wait for that. So this
// function checks the process's working directory, which a killed process loses first. A process
// that waits for a disk does not even begin to end, so its pending SIGKILL counts, too.
bool can_act(int pid) noexcept;

}  // namespace spilo::guard
