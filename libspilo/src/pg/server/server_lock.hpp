// Shows an agent that a server in another PID namespace uses its data directory. PostgreSQL's own
// checks need process ids and shared memory, and containers share neither.
#pragma once

#include <string>

namespace spilo::pg {

// Opens the directory and takes a read lock on one byte. The offset of that byte is the number of
// our PID namespace. The lock lasts until all copies of the returned descriptor are closed.
// Returns -1 if the directory can't be opened.
int open_server_lock(const std::string& data_dir) noexcept;

// True if another PID namespace has such a lock on the directory.
bool has_foreign_server_lock(const std::string& data_dir) noexcept;

// True if a server in a child PID namespace uses the directory. The agent sees such a server, but can't
// adopt it, because postmaster.pid has the container's process id. The agent must not kill that server,
// because a restart policy would start it again.
bool has_server_in_container(const std::string& data_dir);

// True if postmaster.pid names no visible server, but a process has a WAL segment or a shared catalog
// open for writing. This finds a server that has no lock, because no agent has started it. It is also
// true for a moment after a server was killed.
bool has_invisible_server(const std::string& data_dir);

// The text of the error for a directory that is in use in another PID namespace.
std::string foreign_server_advice(const std::string& data_dir);

}  // namespace spilo::pg
