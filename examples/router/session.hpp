// A libpq connection whose calls have deadlines.
#pragma once

#include <libpq-fe.h>

#include <functional>
#include <map>
#include <memory>

#include "settings.hpp"

namespace router {

// Begins a login to the database spilo_router. `further` has parameters of libpq; its `options` follow
// those of each session of the router.
PGconn* begin_login(const Endpoint& server,
                    const Account& account,
                    const std::string& password,
                    Values further);

class Session {
 public:
  using Table = std::vector<std::vector<std::string>>;

  // Logs in to the database spilo_router. `on_silence` is called when an answer is overdue; the
  // query then waits some seconds more before it fails.
  Session(const Endpoint& server, const Account& account, std::function<void()> on_silence);
  // Call this outside of a transaction. Shows in application_name which rotation the router knows.
  void show_rotation(const Account& account);

  Table query(const std::string& statement);
  bool is_true(const std::string& statement) { return query(statement).at(0).at(0) == "t"; }
  // The payloads of the notifications that have arrived during queries: the last one of each channel.
  std::map<std::string, std::string> take_notifications();
  int socket() const { return PQsocket(connection_.get()); }
  std::string address() const { return PQhostaddr(connection_.get()); }
  bool idle() const { return PQtransactionStatus(connection_.get()) == PQTRANS_IDLE; }

 private:
  // Returns false if the login has failed.
  bool log_in(const Endpoint& server, const Account& account, const std::string& password);
  bool wait(short event, Duration limit) const;
  [[noreturn]] void throw_error() const;

  std::unique_ptr<PGconn, decltype(&PQfinish)> connection_{nullptr, PQfinish};
  std::function<void()> on_silence_;
  std::string rotation_;
};

}  // namespace router
