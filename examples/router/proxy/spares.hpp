// Takes the logins out of the wait of a switchover. Before the hold, each session gets a spare
// connection to each candidate. Such a connection survives the promotion of its server.
#pragma once

#include "proxy/plan.hpp"

namespace router::proxy {

class Dial;
struct Hub;
struct Identity;

class Spares {
 public:
  explicit Spares(Hub& hub);
  ~Spares();

  // Opens and closes spares. Call it in each review. Returns true while the agent should wait.
  bool tend();
  // Gives `dial` the spare that the session has on this server. Returns false if it has none.
  bool hand_to(Dial& dial, const Identity& session, const Endpoint& server);
  // Call this before the identity is destroyed.
  void forget(const Identity& session);

 private:
  class Spare;
  using Table = std::map<const Identity*, std::unique_ptr<Spare>>;
  struct Candidate {
    std::map<const Identity*, std::uint64_t> wanted;  // with Relay::joined_at()
    int opening = 0;
    Table spares;
  };

  void begin(const Endpoint& primary);
  long used_without_spares(const Endpoint& server);
  void open_next(const Endpoint& server, Candidate& candidate);
  void close(Candidate& candidate, Table::iterator spare);

  Hub& hub_;
  std::shared_ptr<const Handover> handover_;
  std::map<Endpoint, Candidate> candidates_;
  Time last_opened_{}, ends_{};
};

}  // namespace router::proxy
