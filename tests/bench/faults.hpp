// The outages that spilo-bench measures, with their floors and targets.
#pragma once

#include <array>
#include <csignal>

#include "cluster.hpp"
#include "postgres_alone.hpp"
#include "results.hpp"

namespace bench {

constexpr Settings short_ttl{.ttl = 3, .loop_wait = 1, .retry_timeout = 1};
constexpr Settings quorum_short_ttl{.mode = "quorum", .ttl = 3, .loop_wait = 1, .retry_timeout = 1};

// The same change of the primary with PostgreSQL alone.
struct Floor {
  const char* id;
  const char* title;
  bool synchronous;
  void (PostgresAlone::*fail_over)();
};

constexpr std::array floors = {
    Floor{"floor-switchover", "fast stop and promotion", false, &PostgresAlone::switch_over},
    Floor{"floor-postmaster-kill", "kill and promotion", false, &PostgresAlone::kill_and_promote},
    Floor{
        "floor-fence", "kill, fence, quorum commit", true, &PostgresAlone::kill_fence_and_promote},
};

// What happens to the leader.
struct Blow {
  void (*inject)(Cluster&, int leader);
  bool agent_ends = false;
  bool server_lives = false;  // the server outlives its lease or its agent
  bool in_order = false;      // no commit may be lost, whatever the mode
};

constexpr Blow switchover{[](Cluster& c, int n) { c.switch_over(n); }, false, false, true};
constexpr Blow orderly_stop{
    [](Cluster& c, int n) { c.signal_agent(n, SIGTERM); }, true, false, true};
constexpr Blow postmaster_kill{[](Cluster& c, int n) { c.kill_postmaster(n); }};
constexpr Blow node_kill{[](Cluster& c, int n) { c.signal_node(n, SIGKILL); }, true};
constexpr Blow node_freeze{[](Cluster& c, int n) { c.signal_node(n, SIGSTOP); }, false, true};
constexpr Blow agent_freeze{
    [](Cluster& c, int n) { c.signal_agent(n, SIGSTOP); }, false, true, true};
constexpr Blow agent_kill{[](Cluster& c, int n) { c.signal_agent(n, SIGKILL); }, true, true, true};

// A row that is measured, and the target for its result.
struct Fault {
  const char* id;
  const char* title;
  const char* floor;  // the row to compare with; empty: none
  Target target;
  Settings settings;
  Blow blow;
};

inline const std::vector<Fault>& faults() {
  constexpr Settings on{"on"};
  constexpr Settings strict{"strict"};
  constexpr Settings quorum{"quorum"};
  constexpr auto stop = "floor-switchover";
  constexpr auto fence = "floor-fence";
  static const std::vector<Fault> all = {
      {"switchover", "switchover, asynchronous", stop, {1.5, 0}, {}, switchover},
      {"switchover-on", "switchover, on", stop, {2, 0}, on, switchover},
      {"switchover-strict", "switchover, strict", stop, {2, 0}, strict, switchover},
      {"switchover-quorum", "switchover, quorum", stop, {2, 0}, quorum, switchover},
      {"orderly-stop", "agent of the primary stopped (SIGTERM)", stop, {2, 0}, {}, orderly_stop},
      {"postmaster-kill",
       "postmaster killed, asynchronous",
       "floor-postmaster-kill",
       {1, 150},
       {},
       postmaster_kill},
      {"postmaster-kill-quorum",
       "postmaster killed, quorum",
       fence,
       {0, 500},
       quorum,
       postmaster_kill},
      {"node-kill-on", "node killed, on", fence, {0, 500}, on, node_kill},
      {"node-kill-strict", "node killed, strict", fence, {0, 500}, strict, node_kill},
      {"node-kill-quorum", "node killed, quorum", fence, {0, 500}, quorum, node_kill},
      {"node-kill-default", "node killed, asynchronous, ttl 10", "", {0, 10'300}, {}, node_kill},
      {"node-kill", "node killed, asynchronous, ttl 3", "", {0, 3'300}, short_ttl, node_kill},
      {"node-freeze", "node frozen, asynchronous, ttl 3", "", {0, 6'300}, short_ttl, node_freeze},
      {"node-freeze-quorum",
       "node frozen, quorum, ttl 3",
       "",
       {0, 3'300},
       quorum_short_ttl,
       node_freeze},
      {"agent-freeze",
       "agent frozen, server alive, ttl 3",
       "",
       {0, 3'300},
       short_ttl,
       agent_freeze},
      {"agent-kill", "agent killed, server alive, ttl 3", "", {0, 3'300}, short_ttl, agent_kill},
  };
  return all;
}

inline std::vector<std::string> row_ids() {
  std::vector<std::string> out;
  for (const auto& floor : floors) out.emplace_back(floor.id);
  for (const auto& fault : faults()) out.emplace_back(fault.id);
  out.emplace_back("cancel");
  out.emplace_back("idle");
  out.emplace_back("watches");
  return out;
}

}  // namespace bench
