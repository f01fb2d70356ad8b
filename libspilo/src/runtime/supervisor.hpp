// Runs one node of a cluster: passes events to its ha::Machine, and carries out the machine's
// decisions through the ports.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <functional>
#include <memory>
#include <string>

#include "ha/machine.hpp"
#include "ports/guard.hpp"
#include "ports/peers.hpp"
#include "ports/postgres.hpp"
#include "runtime/status_board.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo {

// All ports are references. The caller keeps them alive until run() has returned.
struct Ports {
  Clock& clock;
  dcs::Store& store;
  Postgres& postgres;
  Peers& peers;
  Guard& guard;
  Watchdog& watchdog;
  StatusBoard& board;
};

// Use it from one strand only, on the executor that run() is spawned on. To end it, post
// ha::StopAsked. Destroy it after run() has returned. Stores and guards might keep waiting, so the
// io_context does not run out of work by itself: stop the io_context after run() has returned.
class Supervisor {
 public:
  Supervisor(Ports ports, ha::Identity identity, Logger logger = {});
  ~Supervisor();
  Supervisor(const Supervisor&) = delete;
  Supervisor& operator=(const Supervisor&) = delete;

  // Runs until the machine decides to exit, or until it is cancelled with
  // cancellation_type::terminal. Returns the exit status when all calls that it has started have
  // ended. Call it once.
  Async<int> run();

  // Queues an event for the machine, which gets it later on the executor. Signal handlers and REST
  // handlers use this function.
  void post(ha::Event event);
  // Ends run() with the status 0, and leaves the server, its guard and the keys in the store to the
  // next agent. errc::unavailable: this is no good moment, so call it again. errc::conflict: waiting
  // does not help.
  Result<void> try_detach();
  // Queues a request for the machine and waits for the reply. Each request gets exactly one reply.
  // The wait can be cancelled.
  Async<ha::Reply> serve(ha::OperatorRequest request);

  // Handles POST /failsafe, with which a leader asks this node for the promise not to take the
  // lock. Returns 200 and `Accepted`, or 500 and the reason. The promise lasts for our ttl or the
  // ttl in the question, whichever is longer.
  Async<std::pair<int, std::string>> hear_failsafe(FailsafeQuestion question);
  // Observes PostgreSQL if the latest observation on the status board is older than `age`. Returns
  // when the board has a newer one, or at the deadline. Other members compare WAL positions during
  // an election, and the positions from the last heartbeat could be too old for that.
  boost::asio::awaitable<void> refresh(Duration age, TimePoint deadline);

  // Registers a function that is called after every decision, before its effects start. Tests and
  // the checkers of the simulator use it.
  using Observer =
      std::function<void(const ha::Machine&, std::string_view event, const ha::Decision&)>;
  void observe(Observer observer);

 private:
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo
