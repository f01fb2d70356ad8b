// Runs one PgBouncer, and makes it follow a Route. PgBouncer outlives this object, so that the next
// router can adopt it with its clients.
#pragma once

#include <memory>
#include <optional>

#include "credentials.hpp"
#include "pooler/console.hpp"
#include "pooler/pooler_file.hpp"

namespace router {

// Kills the PgBouncers that an earlier router has left on ports that are not pooled now.
void end_unused_poolers(const Place& place);

class Pooler {
 public:
  // `settings` and `credentials` outlive the pooler, and can change between calls.
  Pooler(Service service, const Settings& settings, const Credentials& credentials);

  // Starts or adopts PgBouncer if necessary. While the route is served, transactions on servers that
  // have left it are ended, unless their address is among `alive`. Logs a failure.
  void follow(const Route& route, const Endpoints& alive);
  // Makes follow() replace each server connection when it is free. PostgreSQL then checks pg_hba and
  // the privilege CONNECT again.
  void renew_connections() { renew_ = true; }
  // Makes the kernel refuse new clients, so that they try their next host. Call it until the stop,
  // because it may have to wait. Before version 1.24, PgBouncer keeps its port open.
  void close_port();
  // Holds new transactions.
  void begin_stop();
  // Lets running transactions end until `deadline`, and stops PgBouncer.
  void stop(Time deadline);
  // The rows of a command SHOW; none if PgBouncer does not run.
  Rows show(const std::string& what);
  // True if a client uses a server whose address is not among these, or could still get one.
  bool uses_other_than(const Endpoints& addresses);
  // How many server connections the clients can need. Call it each second: only a pool that has
  // had a connection counts.
  long demand();

  Service service() const { return service_; }
  bool runs() const { return console_ != nullptr; }
  // The time at which follow() must be called even if the route has not changed.
  Time deadline() const;

 private:
  // Transactions that hang on a lost server, in a PgBouncer without KILL_CLIENT.
  struct Hung {
    long count = 0;
    long oldest_other = 0;  // the age of the oldest request that must survive, in seconds
  };

  bool adopt();
  void start(const Route& route);
  void lose(const Console::Broken& cause);
  PoolerFile file_for(const Route& route) const;
  void steer(const Route& route, const Endpoints& alive);
  bool interrupts_logins(const Route& route, const PoolerFile& file) const;
  bool has_logins();
  void pause_for_change(Route route);
  void pause(const Route& route);
  void serve(const Route& route, const PoolerFile& file, const Endpoints& alive);
  void resume(const PoolerFile& file, bool warm_up);
  bool warms_up(const Route& route);
  void end_warm_up();
  void end_transactions(const Endpoints& alive);
  Commands for_port(const std::string& command) const;
  Commands adjustments() const;
  void adjust();
  bool is_paused() const { return followed_ && followed_->paused(); }
  std::string file_path() const { return directory_ + "/pgbouncer.ini"; }

  Service service_;
  const Settings& settings_;
  const Credentials& credentials_;
  std::string directory_;

  std::unique_ptr<Console> console_;
  bool tracks_ = false;            // see with_drivers_parameter(); a reload can't change it
  std::optional<Route> followed_;  // none: the state of PgBouncer is unknown
  std::string loaded_;             // the mark of the file
  Commands adjusted_;
  std::optional<Hung> hung_;
  std::optional<Time> postponed_since_;  // a change waits for logins
  std::optional<Time> suspended_since_;  // a warm-up runs
  Time queue_until_{};
  std::optional<std::set<std::string>> closed_;  // the databases when the port was closed
  std::set<std::pair<std::string, std::string>> used_pools_;
  bool renew_ = false;
  Duration longest_wait_{};  // of the last pause
  Time recovering_until_{};
  Time next_start_{};
  Complaint complaint_;
};

}  // namespace router
