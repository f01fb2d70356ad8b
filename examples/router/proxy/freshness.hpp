// Decides when a server is fresh enough for a read, and which servers get such reads. This code has
// no clock and no socket. README.md in this folder has the argument.
#pragma once

#include "proxy/conversation.hpp"
#include "proxy/state.hpp"
#include "routing.hpp"

namespace router::proxy {

// What a server has answered to a question that was sent at `asked`.
struct Sighting {
  Time asked{};
  bool is_standby = true;
  Position position;  // of a primary: its last commit. Of a standby: its replay
};
// Reads a text such as "t 18 1 50331648": in recovery, major version, timeline and position.
std::optional<Sighting> sighting_in(std::string_view answer, Time asked);

// A target is a position that includes each commit that was acknowledged before a certain time. The
// empty position is the target of a cluster whose reads are not checked.
class Targets {
 public:
  struct Entry {
    Time time = Time::min();
    Position position;
  };

  void add(Time time, const Position& position);
  // The least target for the commits before `since`, if possible on the timeline of `replayed`.
  std::optional<Position> find(Time since, const Position& replayed) const;
  Entry newest() const { return entries_.empty() ? Entry() : entries_.back(); }
  std::size_t size() const { return entries_.size(); }

 private:
  void thin_out();
  std::vector<Entry> entries_;  // by time
};

// Positions on different timelines or major versions say nothing about each other.
bool has_reached(const Position& replayed, const Position& target);

struct Read {
  Time since{};  // it must see the commits that were acknowledged before this time
  // When its session had logged in. A restart sets the replay back, so no earlier sighting counts.
  Time joined{};
};

// What keeps a read from its server.
struct Need {
  bool is_met() const { return !lacks_target && !awaited; }
  bool is_behind() const { return !lacks_target && awaited; }
  bool lacks_target = false;
  std::optional<std::uint64_t> awaited;  // the server must be asked for this position; 0: for any
  bool operator==(const Need&) const = default;
};
Need need_of(const Read& read,
             const std::optional<Sighting>& server,
             bool is_leader,
             const Targets& targets);

// Tells a replica that delays the reads for long from one with a short stall.
class Lateness {
 public:
  // The replica has missed a target for this time.
  void add(Time::duration missed, Time now);
  void update(Time now);
  bool is_late() const { return is_late_; }

 private:
  Time::duration debt_{};
  Duration probation_{};
  Time updated_{}, last_excess_{}, returned_ = Time::min();
  bool is_late_ = false;
};

// The replicas that are not late; without one the primary; without that any replica.
Endpoints timely_servers(const Routes& routes, const Endpoints& late);

// False for a message that takes no snapshot and reads no catalog. An Execute belongs to its Bind.
bool can_begin_read(const Piece& piece);
// True if none of these requests, which the session is about to send, takes a new snapshot.
bool takes_no_snapshot(std::string_view requests,
                       const Conversation& conversation,
                       const SessionState& state);
// What the server has reported of spilo.max_staleness. Duration::max(): unlimited.
Duration staleness_in(const Parameters& reported, Duration otherwise);
// The connections of a parallel dump share a snapshot, so they need the same server.
bool is_dump(std::string_view startup);

}  // namespace router::proxy
