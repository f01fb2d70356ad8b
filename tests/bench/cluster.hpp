// The measured cluster: three spilod nodes on one store.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "bench.hpp"
#include "rest_client.hpp"
#include "store_server.hpp"
#include "support/child.hpp"

namespace bench {

struct Settings {
  std::string_view mode = "off";  // synchronous_mode, or "strict" for `on` in strict mode
  int ttl = 10;
  int loop_wait = 2;
  int retry_timeout = 4;
  bool autovacuum = true;  // off: no WAL is written without a client
  bool operator==(const Settings&) const = default;
};

class Cluster {
 public:
  // Starts the cluster, and waits until two replicas stream from the leader. `programs` is the
  // directory with spilod.
  Cluster(const std::string& programs,
          const std::string& directory,
          const std::string& store,
          Settings settings,
          Parameters parameters = {});
  ~Cluster();

  std::vector<std::string> conninfos() const;  // for a client, in the order of the nodes
  int leader();                                // waits until a node leads
  // Waits until two replicas stream from the leader, and are its voters as far as the mode says.
  // Then makes a checkpoint there.
  void settle();
  void await_whole();  // the same without the checkpoint
  // Changes the mode and the times, and waits until the old lease is over.
  void reconfigure(Settings settings);

  // ---- faults -----------------------------------------------------------------------------------
  void switch_over(int leader);  // returns when the REST interface has answered
  void kill_postmaster(int node) const;
  void signal_agent(int node, int signal) const;
  void signal_node(int node, int signal) const;  // agent, guard and server at the same time
  // Freezes the node, and drops all packets for its sockets, as if its machine were lost.
  void silence_node(int node) const;
  void end_node(int node);       // even if it is frozen or dead
  void restart_agent(int node);  // with SIGKILL, if it still runs
  // If `ended` is true, waits until the agent has ended, and starts it again. Otherwise continues
  // the frozen processes. Returns when the cluster is healthy and this agent can take the lock as
  // quickly as the others.
  void repair(int node, bool ended);

  // ---- the resources that a node uses -----------------------------------------------------------
  std::vector<pid_t> agent_and_guard(int node) const;
  StoreServer& store() noexcept { return *store_; }
  RestClient& rest_client() noexcept { return rest_; }
  std::string conninfo(int node) const;
  const std::string& data_dir(int node) const { return at(node).data_dir; }
  std::vector<std::string> log_files() const;  // of the agents and of their servers
  // The last lines of each node's log.
  std::string logs() const;

 private:
  struct Node {
    std::string name;
    std::string directory;
    std::string data_dir;
    std::uint16_t rest_port = 0;
    std::uint16_t pg_port = 0;
    std::unique_ptr<spilo::test::Process> agent;
  };
  std::string yaml(const Node& node) const;
  const Node& at(int node) const { return nodes_[static_cast<std::size_t>(node)]; }
  void end(Node& node) const;

  std::string programs_;
  std::string directory_;
  Settings settings_;
  Parameters parameters_;
  std::unique_ptr<StoreServer> store_;
  std::array<Node, 3> nodes_;
  RestClient rest_;
};

}  // namespace bench
