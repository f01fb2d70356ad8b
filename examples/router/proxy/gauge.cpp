#include "proxy/gauge.hpp"

#include <sys/epoll.h>

#include <algorithm>

#include "session.hpp"

namespace router::proxy {
namespace {

constexpr Duration answer_overdue_after{250};
constexpr Duration login_overdue_after = std::chrono::seconds(2);
constexpr Duration gauge_lost_after = std::chrono::seconds(7);
constexpr Duration shortest_login_pause{20}, longest_login_pause = std::chrono::seconds(1);

// The timeout frees a backend that waits at the gate.
constexpr const char* gauge_options = "-c statement_timeout=5000 -c synchronous_commit=local";
constexpr const char* has_position = "SELECT current_setting('spilo.position', true) IS NOT NULL";

// Without the module, the target is the end of the WAL, and only a commit flushes that. A standby
// shows no timeline, so the answer has 0.
constexpr const char* position_in_sql = R"(
SELECT concat_ws(' ', pg_is_in_recovery(), current_setting('server_version_num')::int / 10000,
  CASE WHEN pg_is_in_recovery() THEN '0 ' || pg_last_wal_replay_lsn() - '0/0' ELSE (
    SELECT concat(('x' || left(pg_walfile_name(lsn), 8))::bit(32)::int8, ' ', lsn - '0/0',
      CASE WHEN lsn > pg_current_wal_flush_lsn()
           THEN left(pg_logical_emit_message(true, 'spilo', '')::text, 0) END)
    FROM pg_current_wal_insert_lsn() lsn) END))";

std::string statement_for(const Gauge::Question& question, bool has_module, bool is_primary) {
  if (question.of_received) return has_module ? "SHOW spilo.received_position" : "SELECT ''";
  if (has_module && is_primary) return "SHOW spilo.position";
  if (has_module)
    return fmt::format("SET spilo.awaited_position = '{}'; SHOW spilo.position", question.awaited);
  if (question.awaited == 0) return position_in_sql;
  return fmt::format("SELECT pg_sleep(0.002) WHERE pg_last_wal_replay_lsn() - '0/0' < {}; {}",
                     question.awaited,
                     position_in_sql);
}

}  // namespace

bool Gauge::ask(const Question& question, Time now) {
  if (stage_ == Stage::closed && now >= next_login_) log_in(now);
  if (stage_ != Stage::idle || answer_) return false;
  question_ = question;
  const bool is_primary = question.awaited == 0 && plan_.routes.write.servers.contains(endpoint_);
  send(statement_for(question, has_module_, is_primary), Stage::asking, now);
  return stage_ == Stage::asking;
}

bool Gauge::is_overdue(Time now) const {
  return (stage_ == Stage::asking && now >= began_ + answer_overdue_after) ||
         (failing_since_ && now >= *failing_since_ + login_overdue_after);
}

void Gauge::check(Time now) {
  if (stage_ != Stage::closed && stage_ != Stage::idle && now >= began_ + gauge_lost_after)
    give_up("the server does not answer");
}

void Gauge::log_in(Time now) {
  if (!failing_since_) failing_since_ = now;
  began_ = now;
  // libpq would look the name up, and block this thread.
  if (address_.host.empty()) return give_up("its address is unknown");
  const auto& account = plan_.account;
  connection_ = begin_login(endpoint_,
                            account,
                            tries_former_password_ ? account.former_password : account.password,
                            {{"hostaddr", address_.host},
                             {"application_name", "spilo-fresh-reads"},
                             {"options", gauge_options}});
  if (PQstatus(connection_) == CONNECTION_BAD) return give_up(PQerrorMessage(connection_));
  // libpq shows the SQLSTATE of a failed login only in a verbose message.
  PQsetErrorVerbosity(connection_, PQERRORS_VERBOSE);
  stage_ = Stage::logging_in;
  poller_.watch(watched_ = PQsocket(connection_), EPOLLOUT, *this);
}

void Gauge::on_ready(std::uint32_t) {
  if (stage_ == Stage::logging_in)
    continue_login();
  else if (stage_ != Stage::closed)
    read_results();
}

// libpq can replace its socket in each step.
void Gauge::continue_login() {
  poller_.forget(std::exchange(watched_, -1));
  const auto next = PQconnectPoll(connection_);
  if (next == PGRES_POLLING_FAILED) {
    const bool lacks_room = std::string_view(PQerrorMessage(connection_)).contains(":  53300: ");
    if (!lacks_room && PQconnectionUsedPassword(connection_) != 0)
      tries_former_password_ = !tries_former_password_ && !plan_.account.former_password.empty();
    give_up(PQerrorMessage(connection_));
    answer_->lacks_room = lacks_room;
    return;
  }
  watched_ = PQsocket(connection_);
  poller_.watch(watched_, next == PGRES_POLLING_WRITING ? EPOLLOUT : EPOLLIN, *this);
  if (next == PGRES_POLLING_OK) send(has_position, Stage::inspecting, clock_now());
}

// The socket's buffer is empty, so the call does not block.
void Gauge::send(const std::string& statement, Stage stage, Time now) {
  value_.clear();
  error_.clear();
  began_ = now;
  if (PQsendQuery(connection_, statement.c_str()) == 0) return give_up(PQerrorMessage(connection_));
  stage_ = stage;
}

void Gauge::read_results() {
  if (PQconsumeInput(connection_) == 0) return give_up(PQerrorMessage(connection_));
  while (PQisBusy(connection_) == 0 && stage_ != Stage::idle) {
    const std::unique_ptr<PGresult, decltype(&PQclear)> result(PQgetResult(connection_), PQclear);
    if (!result) return finish_statement();
    if (PQresultStatus(result.get()) == PGRES_FATAL_ERROR)
      error_ = PQresultErrorMessage(result.get());
    else if (PQntuples(result.get()) == 1)
      value_ = PQgetvalue(result.get(), 0, 0);
  }
}

void Gauge::finish_statement() {
  if (!error_.empty()) return give_up(error_);
  if (std::exchange(stage_, Stage::idle) == Stage::inspecting) {
    has_module_ = value_ == "t";
    // The owner asks its question after any answer.
    answer_ = Answer{.asked = Time::min()};
    return;
  }

  failing_since_.reset();
  about_server_.clear();
  answer_ = Answer{question_, began_, sighting_in(value_, began_)};
  // An agent names a timeline only when its server is on it, so the WAL belongs to its history.
  if (auto& seen = answer_->seen; seen && seen->position.timeline == 0)
    seen->position.timeline = plan_.server(endpoint_).timeline;
}

void Gauge::give_up(std::string_view cause) {
  const auto now = clock_now();
  // A connection that nothing waits for is no failure yet.
  if (!failing_since_ && stage_ != Stage::idle) failing_since_ = now;
  const auto failing = std::chrono::floor<Duration>(now - failing_since_.value_or(now));
  if (failing >= login_overdue_after)
    about_server_.raise(fmt::format("{} does not tell its WAL position for fresh reads: {}",
                                    describe({endpoint_}),
                                    cause.substr(0, cause.find('\n'))));
  next_login_ = now + std::clamp(failing / 10, shortest_login_pause, longest_login_pause);
  answer_ = Answer{.asked = Time::min()};
  disconnect();
}

void Gauge::disconnect() {
  if (watched_ >= 0) poller_.forget(std::exchange(watched_, -1));
  PQfinish(std::exchange(connection_, nullptr));
  stage_ = Stage::closed;
}

}  // namespace router::proxy
