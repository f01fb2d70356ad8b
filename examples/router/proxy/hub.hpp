// What the tasks of the proxy's thread share.
#pragma once

#include <list>
#include <tuple>

#include "proxy/password_attempts.hpp"
#include "proxy/plan.hpp"
#include "proxy/positions.hpp"
#include "proxy/replay_order.hpp"
#include "proxy/scheduler.hpp"
#include "proxy/secrets.hpp"
#include "proxy/slow_refusals.hpp"
#include "proxy/spares.hpp"
#include "proxy/state.hpp"
#include "proxy/stream.hpp"
#include "proxy/suspects.hpp"

namespace router::proxy {

// The connections of one server.
struct Room {
  // New sessions may log in without a count.
  long logins = 0;
  Time until{};

  long left = 0;       // an estimate
  long shortages = 0;  // the last Upstream::shortages that was acted on
  Time short_until{};
  std::optional<Time> full_since;  // no session could make room since then
  Seats dials;                     // of new sessions
};

// What the sessions know together about one run of a server.
struct Run {
  std::string start;           // as SessionState::server_start()
  Position acknowledged;       // the next primary must have this WAL
  std::uint64_t position = 0;  // that the WAL has reached
  Endings endings{};
};

struct Hub {
  // Makes the proxy call advance() of all tasks but the resting sessions, at about this time.
  void review_by(Time time) { next_review = std::min(next_review, time); }
  // The delay lets one review serve many events.
  void review_soon() { review_by(clock_now() + Duration(1)); }
  bool reached(Time time) {
    if (clock_now() >= time) return true;
    review_by(time);
    return false;
  }

  std::shared_ptr<Run> run_of(const SessionState& state) {
    auto& known = runs[state.server_run()];
    auto run = known.lock();
    if (!run) known = run = std::make_shared<Run>(Run{.start = state.server_start()});
    note_position(*run);
    return run;
  }
  void note_position(Run& run) const {
    for (const auto& [endpoint, server] : plan.servers)
      if (server.start == run.start) run.position = std::max(run.position, server.position);
  }

  Poller poller;
  Plan plan;
  Progress progress;
  Counts counts;
  std::string run_dir;
  Time next_review{};
  std::size_t read_turn = 0;
  long role_question = 0;
  std::set<std::pair<std::string, std::string>> proven;  // addresses and roles of admitted clients
  KeyCache keys;
  PasswordAttempts password_attempts;
  SlowRefusals slow_refusals;

  std::map<Service, Seats> clients;
  Seats wide_rows;  // one for each `wide_unit` that the sessions' buffers take
  std::map<std::tuple<Service, std::string, std::string>, Seats> pools;  // by role and database
  // The ends of transactions that have waited for their client.
  struct {
    int unclaimed = 0;  // no request has followed them yet
    Time last{};
  } stall_ends;
  std::map<Endpoint, Room> rooms;
  std::map<std::string, std::weak_ptr<Run>> runs;  // by SessionState::server_run()
  Scheduler scheduler;
  Positions positions{*this};
  ReplayOrder replay_order;
  std::size_t transcript_memory = 0;

  Spares spares{*this};
  std::map<std::string, std::unique_ptr<Relay>> relays;  // by the client's cancel key
  std::list<std::unique_ptr<Task>> others;
};

}  // namespace router::proxy
