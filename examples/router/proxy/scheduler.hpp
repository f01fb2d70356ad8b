// Knows which sessions need a review, a check of their client, or a turn to restore. It calls no
// session: each session keeps its Place up to date, and the loop reads the lists.
#pragma once

#include <list>
#include <map>
#include <optional>
#include <unordered_set>

#include "proxy/seat.hpp"
#include "settings.hpp"

namespace router::proxy {

class Relay;

class Scheduler {
 public:
  using Sessions = std::list<Relay*>;
  using Bed = std::pair<Service, std::optional<Endpoint>>;  // no server: the session sleeps

  enum class Need { replay, request, none };  // the order of the restores

  // A session's entries in all lists, for as long as this object exists.
  class Place {
   public:
    Place(Scheduler& scheduler, Relay& relay);
    Place(const Place&) = delete;
    Place& operator=(const Place&) = delete;
    ~Place();

    // A resting session needs no review until the routes change, or a hold or a survey begins.
    void rest(const Bed& bed);
    void stir();
    bool rests() const { return rest_.has_value(); }

    // The session has a server, which has just answered.
    void note_answer();
    void leave_server();
    void set_sender(bool has_sent);

    // Keeps the session's position in the queue for restores, unless its need has changed.
    void queue(Need need);
    void leave_queue();

   private:
    Scheduler& scheduler_;
    Relay* relay_;
    Sessions::iterator entry_;  // in restless_, or in resting_
    std::optional<Sessions::iterator> awake_;
    std::optional<Seat> rest_;
    std::optional<std::pair<Need, long>> ticket_;
    bool is_sender_ = false;
  };

  const Sessions& restless() const { return restless_; }
  const Sessions& resting() const { return resting_; }
  const std::map<Bed, Seats>& beds() const { return beds_; }  // counts the resting sessions
  void drop_empty_beds();
  // The sessions with a server, by the time of their last answer.
  const Sessions& awake() const { return awake_; }
  // Their clients may not have acknowledged all bytes.
  const std::unordered_set<Relay*>& senders() const { return senders_; }

  // The session that may begin its restore now, if any.
  Relay* next_to_restore() const;
  Seat take_turn() { return restores_.take(); }

 private:
  Sessions restless_, resting_, awake_;
  std::map<Bed, Seats> beds_;
  std::unordered_set<Relay*> senders_;
  Seats restores_;
  std::map<std::pair<Need, long>, Relay*> queue_;
  long tickets_ = 0;
};

}  // namespace router::proxy
