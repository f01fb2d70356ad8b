// A whole cluster in one process, on virtual time. Each node runs the real state machine. Its store,
// server, guard and network are simulated, and clients commit rows to each server that accepts
// them. The same seed always gives the same run. See examples/embedding/advanced/one_process_cluster.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "spilo/core/ids.hpp"
#include "spilo/core/time.hpp"

namespace spilo::testing {

class Simulation;

// The hosts are numbered from 0.
class SimCluster {
 public:
  struct Options {
    struct Timing {
      Duration ttl = std::chrono::seconds(10);
      Duration loop_wait = std::chrono::seconds(2);
      Duration retry_timeout = std::chrono::seconds(4);
    };
    std::uint64_t seed = 1;
    std::size_t nodes = 3;
    Timing timing;
  };

  // The virtual time, and what has happened in it.
  class World {
   public:
    TimePoint now() const;
    void run_for(Duration time);
    // Returns false if `done` has not become true in time.
    bool run_until(const std::function<bool()>& done, Duration at_most);
    // One sentence for each broken safety rule. The list lives as long as the cluster.
    const std::vector<std::string>& violations() const;
    std::uint64_t hash() const;  // of all events; equal runs have equal hashes

   private:
    friend SimCluster;
    explicit World(SimCluster& cluster) : cluster_(cluster) {}
    SimCluster& cluster_;
  };

  // The clients' commits so far.
  struct Commits {
    std::uint64_t acknowledged = 0;
    std::uint64_t lost = 0;
    std::uint64_t acknowledged_count() const noexcept { return acknowledged; }
    std::uint64_t lost_count() const noexcept { return lost; }
  };

  // The present state of one host's PostgreSQL.
  struct Server {
    struct Data {
      TimelineId newest_timeline{};
      TimelineId timeline() const noexcept { return newest_timeline; }
    };
    bool accepts_writes = false;
    Data directory;
    bool writable() const noexcept { return accepts_writes; }
    Data data() const noexcept { return directory; }
  };

  explicit SimCluster(const Options& options);
  ~SimCluster();
  SimCluster(const SimCluster&) = delete;
  SimCluster& operator=(const SimCluster&) = delete;

  World& world() noexcept { return world_; }
  Commits commits() const;
  Server server(std::size_t host) const;
  const std::string& name(std::size_t host) const;
  // The host that holds the lock and has a writable server.
  std::optional<std::size_t> leader() const;
  // Empty if one node leads, all others stream from it, and clients can commit. Otherwise the text
  // says what is missing.
  std::string unhealthy() const;
  std::uint64_t promotions() const;

  void start_all();
  void kill_host(std::size_t host);  // power off: agent, server and guard end together
  void freeze_agent(std::size_t host, Duration how_long);
  // As `spiloctl switchover`. With an empty candidate, the leader chooses a member.
  void request_switchover(const std::string& leader, const std::string& candidate);

  // An agent that has ended for any reason is started again after this time. Zero: it stays down.
  Duration restart_after = std::chrono::seconds(1);

 private:
  Simulation& updated();

  std::unique_ptr<Simulation> simulation_;
  World world_{*this};
};

}  // namespace spilo::testing
