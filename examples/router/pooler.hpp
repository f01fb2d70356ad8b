// Runs one PgBouncer, and makes it follow a Route. PgBouncer outlives this object, so that the next
// router can adopt it with its clients.
#pragma once

#include <memory>
#include <optional>

#include "console.hpp"
#include "credentials.hpp"
#include "pooler_file.hpp"

namespace router {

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
  // Holds new transactions, and disconnects each session that is outside a transaction.
  void begin_stop();
  // Lets running transactions end until `deadline`, and stops PgBouncer.
  void stop(Time deadline);
  // The rows of a command SHOW; none if PgBouncer does not run.
  Rows show(const std::string& what);
  // True if a client uses a server whose address is not among these.
  bool uses_other_than(const Endpoints& addresses);

  Service service() const { return service_; }
  bool runs() const { return console_ != nullptr; }
  // True if follow() must be called ten times a second.
  bool busy() const { return hung_.has_value(); }

 private:
  // Transactions that hang on a lost server, in a PgBouncer without KILL_CLIENT.
  struct Hung {
    long count = 0;
    long oldest_other = 0;  // the age of the oldest request that must survive, in seconds
  };

  bool adopt();
  void start(const PoolerFile& file);
  void lose(const Console::Broken& cause);
  void pause(const Route& route);
  void serve(const Route& route, const PoolerFile& file, const Endpoints& alive);
  void reload(const PoolerFile& file, bool warm_up);
  void finish_logins();
  void end_transactions(const Endpoints& alive);
  void disconnect_clients(const std::set<std::string>& databases);
  std::vector<std::string> adjustments() const;
  void adjust();
  bool may_be_paused() const { return !followed_ || followed_->paused(); }
  std::string file_path() const { return directory_ + "/pgbouncer.ini"; }

  Service service_;
  const Settings& settings_;
  const Credentials& credentials_;
  std::string directory_;

  std::unique_ptr<Console> console_;
  std::optional<Route> followed_;  // none: the state of PgBouncer is unknown
  std::string loaded_;             // the mark of the file
  std::vector<std::string> adjusted_;
  std::optional<Hung> hung_;
  bool renew_ = false;
  Duration longest_wait_{};  // of the last pause
  Time recovering_until_{};
  Time next_start_{};
  Complaint complaint_;
};

}  // namespace router
