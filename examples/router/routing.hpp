// Decides where each port leads, and whether its clients wait. This code has no clock, socket or
// file, so tests can give it any order of events.
#pragma once

#include <chrono>
#include <compare>
#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace router {

using Duration = std::chrono::milliseconds;
using Time = std::chrono::steady_clock::time_point;

struct Endpoint {
  std::string host;
  int port = 0;
  auto operator<=>(const Endpoint&) const = default;
};
using Endpoints = std::set<Endpoint>;

// What the store says about a member.
struct Member {
  enum class Part { none, reader, leader, standby_leader, departed };
  Endpoint endpoint;
  Part part = Part::none;      // a reader streams, and has no tag `noloadbalance`
  bool lost_lock = false;      // it counts as the leader only because no other member leads
  std::string zone = {};       // empty: none
  std::uint32_t timeline = 0;  // 0: unknown

  bool leads() const { return part == Part::leader || part == Part::standby_leader; }
  bool operator==(const Member&) const = default;
};

// What the member's PostgreSQL server says about itself.
struct Observation {
  enum class Status {
    unreachable,
    standby,
    primary,
    stopping,  // the agent has asked for a hold
    resuming,  // a primary, on which the sessions with locks or LISTEN go first
  };
  Status status = Status::unreachable;
  std::int64_t position = 0;           // in the WAL, in bytes
  std::optional<Duration> hold_limit;  // as the agent has announced it
};

struct Server {
  Member member;
  Observation seen;
};

inline constexpr std::chrono::seconds longest_staleness = std::chrono::days(365);

struct Policy {
  Duration failover_timeout{};
  std::int64_t max_lag = 0;
  bool several_readers = true;
  std::string zone = {};  // the router's own, whose replicas go first; empty: none
  Duration max_lag_time = Duration::max();
  Duration max_staleness{};  // Duration::max(): unlimited
};

enum class Phase {
  serving,
  holding,  // clients wait, because the primary's agent has asked for it
  waiting,  // clients wait, because no primary answers
  failing,  // the wait has reached its limit, so clients go to the last known leader
};

struct Route {
  Endpoints servers;  // all with the same port
  Phase phase = Phase::waiting;
  Duration limit{};  // of the wait

  bool paused() const { return phase == Phase::holding || phase == Phase::waiting; }
  bool operator==(const Route&) const = default;
};

struct Routes {
  Route write;
  Route read;
  Endpoints spare = {};    // could serve reads, but are in another zone or have another port
  Endpoints lagging = {};  // would serve reads, but exceed a limit of the lag
  bool is_standby_cluster = false;
  bool operator==(const Routes&) const = default;
};

// Returns `now`, with the leader of `before` if `now` has none. A primary can outlive its lock: in
// a paused cluster, or in failsafe mode. Stopping it is the job of its agent and guard.
std::vector<Member> keep_leader(const std::vector<Member>& before, std::vector<Member> now);
// Returns `now`, and as departed the members that only `before` has. A server can outlive its member
// key, and so can the reads that run on it.
std::vector<Member> keep_departed(const std::vector<Member>& before, std::vector<Member> now);

// True if the list of members is about to change: clients wait, or a server that does not lead is a
// primary.
bool expects_other_leader(const Routes& routes, const std::vector<Server>& servers);

class Routing {
 public:
  Routes decide(const std::vector<Server>& servers, const Policy& policy, Time now);
  // The time at which decide() must be called even if nothing has changed.
  Time deadline() const;

 private:
  void decide_writes(const Server* leader, const Policy& policy, Time now);
  void note_position(std::int64_t position, const Policy& policy, Time now);
  Duration time_behind(const Server& server, Time now) const;
  bool can_read(const Server& server, const Server* leader, const Policy& policy, Time now) const;

  Route write_;
  std::optional<Time> paused_since_;
  Endpoints readers_;
  Endpoints reserve_;  // see Routes::spare
  // Positions of the leader, each with the time at which it was first seen. Both rise.
  std::deque<std::pair<std::int64_t, Time>> positions_;
};

}  // namespace router
