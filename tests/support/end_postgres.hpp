// Ends a PostgreSQL server that a test no longer needs. A server that is killed leaves a megabyte
// of shared memory behind, and a container has only 64 MB of it. So the server first gets SIGQUIT,
// and time to end by itself.
#pragma once

#include <signal.h>
#include <sys/shm.h>

#include <chrono>
#include <fstream>
#include <string>

#include "guard/end_server.hpp"
#include "support/child.hpp"

namespace spilo::test {

// Removes the System V segment of a server that a test has killed. Linux has only 4,096 such segments.
inline void remove_segment(const std::string& data_dir, int postmaster) {
  // Line 7 has the segment's key and id.
  std::ifstream file(data_dir + "/postmaster.pid");
  std::string skipped;
  for (int line = 1; line < 7; ++line) std::getline(file, skipped);
  int id = -1;
  shmid_ds segment{};
  if (file >> skipped >> id && ::shmctl(id, IPC_STAT, &segment) == 0 &&
      segment.shm_cpid == postmaster && !guard::can_act(postmaster))
    ::shmctl(id, IPC_RMID, nullptr);
}

inline void end_postgres(const std::string& data_dir) {
  const int postmaster = guard::postmaster_pid(data_dir.c_str());
  guard::DirectoryId id;
  if (guard::directory_id(data_dir.c_str(), id) == 0 && guard::is_server_process(postmaster, id)) {
    ::kill(postmaster, SIGQUIT);
    ::kill(postmaster, SIGCONT);  // a stopped process would not react to SIGQUIT
    wait_until([&] { return !guard::can_act(postmaster); }, std::chrono::seconds(10));
  }
  guard::end_server(data_dir.c_str());
  remove_segment(data_dir, postmaster);
}

}  // namespace spilo::test
