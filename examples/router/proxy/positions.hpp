// Asks the servers for the WAL positions that fresh reads wait for, and knows the late replicas.
//
// How to drive it. A read that need_of() holds back makes a Wait. After each round of the poller, the
// loop calls wake(), which takes the answers and advances the owners of the waits. It then calls ask(),
// so one question serves all reads of that round. Without reads, no question is sent, and only a
// connection to the leader stays open.
#pragma once

#include <list>

#include "proxy/gauge.hpp"

namespace router::proxy {

struct Hub;

class Positions {
 public:
  // What the router knows of one server.
  struct Station {
    Station(Hub& hub, const Endpoint& server, const Endpoint& address);
    const Endpoint endpoint;
    Gauge gauge;
    std::optional<Sighting> seen;
    Lateness lateness;
    std::optional<std::uint64_t> awaited;  // the least position that a read waits for
    Time next_question{}, next_sample{};
    bool is_sampling = false;  // the open question serves no read
  };

  class Wait {
   public:
    Wait(Positions& positions, Task& task, std::shared_ptr<Station> server, const Read& its_read);
    Wait(const Wait&) = delete;
    Wait& operator=(const Wait&) = delete;
    ~Wait() { positions_.waits_.erase(entry_); }
    void update(Time now);

    Task& owner;
    const std::shared_ptr<Station> station;
    const Read read;
    const Time began = clock_now();
    Need need;
    std::optional<Time> behind_since;

   private:
    Positions& positions_;
    std::list<Wait*>::iterator entry_;
  };

  explicit Positions(Hub& hub) : hub_(hub) {}
  // Call this after each change of the plan.
  void follow_plan(const Plan& before);
  void wake();
  void ask();
  // True if only a new Plan::leaderless can give the reads their target.
  bool asks_store() const { return clock_now() < asks_store_until_; }

  std::shared_ptr<Station> station(const Endpoint& endpoint, const Endpoint& address);
  Need need(const Station& station, const Read& read) const;
  // True if each replica of the route had the commits before `since` when it was last asked.
  bool replicas_have(Time since) const;
  // A read begins. For one that may be stale, the router collects targets in advance.
  void note_read(Duration staleness, Time now);

  const Endpoints& timely() const { return timely_; }
  // The same for a new connection, which must not take the last ones of the primary.
  const Endpoints& for_login(std::string_view startup, bool needs_timely) const;
  // Returns false if the timely server is the primary, and has no room for a further reader.
  bool take_place();

 private:
  // The questions to the voters after an answer of the store.
  struct Poll {
    Leaderless basis;
    Time began;
    Endpoints unasked;
    int answers = 0;
    Position furthest{};
  };

  std::shared_ptr<Station> station(const Endpoint& endpoint);
  bool is_leader(const Station& station) const;
  bool has_room() const;
  void take(Station& station, const Gauge::Answer& answer, Time now);
  void count_vote(const Station& station, const Gauge::Answer& answer);
  void tick(Time now);
  void choose_servers();
  Endpoints watched_replicas(Time now) const;
  bool send(Station& station, const Gauge::Question& question, Time now);
  void ask_for_target(Time now);
  void ask_replicas(const Endpoints& watched, Time now);

  Hub& hub_;
  std::map<std::pair<Endpoint, Endpoint>, std::shared_ptr<Station>> stations_;  // with the address
  std::list<Wait*> waits_;
  Targets targets_;
  std::optional<Poll> poll_;
  Endpoints timely_, for_dumps_;
  long places_taken_ = 0;   // on the primary, since its last count of connections
  bool is_detour_ = false;  // `timely_` differs from the route
  bool has_news_ = false;
  Time next_tick_{}, next_ask_{}, asks_store_until_{};
  Time last_read_ = Time::min(), collects_until_{};
  Duration between_targets_{};  // while it collects them
};

}  // namespace router::proxy
