// Measures the "floor" of the benchmark, with which the times of libspilo are compared: how long a
// switchover or failover takes with PostgreSQL's own replication, a primary and two standbys,
// without an agent. The steps are those of an operator who immediately knows what has happened.
#pragma once

#include <libpq-fe.h>

#include <array>
#include <memory>
#include <string>
#include <vector>

#include "bench.hpp"
#include "support/child.hpp"

namespace bench {

class PostgresAlone {
 public:
  // All files are below `directory`. `synchronous`: each commit waits for one of the standbys.
  PostgresAlone(const std::string& directory, bool synchronous, Parameters parameters = {});
  ~PostgresAlone();

  std::vector<std::string> conninfos() const;  // for a client, in the order of the nodes
  int primary() const noexcept { return primary_; }

  // Runs CHECKPOINT on the primary, shuts it down in fast mode, and promotes a standby that has all
  // of its WAL.
  void switch_over();
  // Kills the postmaster of the primary with SIGKILL, and immediately promotes a standby.
  void kill_and_promote();
  // Kills all processes of the primary, stops both standbys from receiving, promotes the one with
  // more WAL, and lets the other one follow it.
  void kill_fence_and_promote() { fail_over(false); }
  void fail_over(bool diverges);  // the same; see withhold_last_wal()
  // Replaces the other two servers by new standbys of the current primary.
  void rebuild();
  // Makes the old primary a standby. After a crash this needs pg_rewind and an archive.
  void rejoin(int node, bool crashed);

 private:
  struct Server {
    std::string data_dir;
    std::uint16_t port = 0;
    std::unique_ptr<spilo::test::Process> process;
  };
  std::string conninfo(int node) const;
  void configure(const Server& server) const;
  void start(Server& server);
  void start_standby(Server& server);
  void await_standbys();
  void await_answers(int node);
  void end(Server& server);
  void promote_after(int signal, bool wait_for_end);
  void promote(int node, PGconn* connection);

  std::string directory_;
  bool synchronous_;
  Parameters parameters_;
  std::array<Server, 3> servers_;
  int primary_ = 0;
};

}  // namespace bench
