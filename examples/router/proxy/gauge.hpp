// The router's own connection to one server, on which it asks for WAL positions. It runs on the
// proxy's thread, because each fresh read waits for its answers. Unlike the connection of a Link, it
// passes the gate, so a replaced primary gives no answer.
#pragma once

#include "proxy/freshness.hpp"
#include "proxy/plan.hpp"
#include "proxy/stream.hpp"

struct pg_conn;

namespace router::proxy {

class Gauge final : Watcher {
 public:
  struct Question {
    std::uint64_t awaited = 0;  // a standby waits up to 5 ms for this position
    bool of_received = false;   // asks a standby for its last whole record instead of its replay
  };
  struct Answer {
    Question question;
    Time asked;
    std::optional<Sighting> seen;  // none: the question has failed
    bool lacks_room = false;       // the server has refused the login with 53300
  };

  // `address` is numeric. `plan` outlives the gauge.
  Gauge(Poller& poller, const Plan& plan, Endpoint endpoint, Endpoint address)
      : poller_(poller),
        plan_(plan),
        endpoint_(std::move(endpoint)),
        address_(std::move(address)) {}
  Gauge(const Gauge&) = delete;
  Gauge& operator=(const Gauge&) = delete;
  ~Gauge() { disconnect(); }

  // Returns false if the gauge can't send the question now. It then logs in, if it has to.
  bool ask(const Question& question, Time now);
  std::optional<Answer> take_answer() { return std::exchange(answer_, std::nullopt); }
  // The time of the next attempt to log in. In the past while no attempt waits.
  Time next_login() const { return next_login_; }
  bool is_open() const { return stage_ != Stage::closed; }
  void hurry() { next_login_ = {}; }
  // True if the server has long failed to admit the router, or to answer.
  bool is_overdue(Time now) const;
  // Ends a connection whose server is silent.
  void check(Time now);

 private:
  enum class Stage { closed, logging_in, inspecting, idle, asking };
  void on_ready(std::uint32_t) override;
  void log_in(Time now);
  void continue_login();
  void send(const std::string& statement, Stage stage, Time now);
  void read_results();
  void finish_statement();
  void give_up(std::string_view cause);
  void disconnect();

  Poller& poller_;
  const Plan& plan_;
  const Endpoint endpoint_, address_;
  pg_conn* connection_ = nullptr;
  int watched_ = -1;
  Stage stage_ = Stage::closed;
  bool has_module_ = false;  // of release 0.6.0 or later
  bool tries_former_password_ = false;
  Question question_;
  std::string value_, error_;  // of the running statement
  std::optional<Answer> answer_;
  Time began_{};  // the login or the statement
  Time next_login_{};
  std::optional<Time> failing_since_;
  Complaint about_server_;
};

}  // namespace router::proxy
