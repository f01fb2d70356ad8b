#include "upstream/leader_session.hpp"

#include <chrono>
#include <utility>

#include "base/probe.hpp"
#include "core/numbers.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The reserved connections are for the leader's agent and for a DBA.
constexpr const char* fits_beside_reserve = R"(
SELECT count(*) <= current_setting('max_connections')::int -
  current_setting('superuser_reserved_connections')::int
FROM pg_stat_get_activity(NULL) WHERE backend_type = 'client backend')";

Async<std::unique_ptr<Connection>> open_unreserved(Clock& clock, ConnectParams params) {
  const auto deadline = clock.now() + 1min;
  auto opened = co_await Connection::open(clock, std::move(params), deadline);
  if (opened.has_error()) co_return opened.error();
  const auto fits = co_await (*opened)->query(fits_beside_reserve, deadline);
  if (fits.has_error()) co_return fits.error();
  if (!fits->is_true(0, 0))
    co_return Error(errc::command_failed, "only reserved connections are free");
  co_return std::move(*opened);
}

}  // namespace

Async<Duration> LeaderSession::ask(std::string conn_url, TimePoint deadline) {
  if (session_) co_return co_await ask_session(deadline);
  if (clock_.now() >= next_login_ && !background_.closed()) {
    next_login_ = TimePoint::max();
    background_.spawn(log_in(std::move(conn_url), round_), "login to the leader");
  }
  co_return co_await ask_postmaster(deadline);
}

void LeaderSession::close() {
  ++round_;
  session_.reset();
  next_login_ = {};
  address_.clear();
}

Async<Duration> LeaderSession::ask_session(TimePoint deadline) {
  const auto round = round_;
  auto session = std::move(session_);
  auto question = session->query_prepared(
      "flush_wait", "SELECT current_setting('spilo.flush_wait', true)", {}, deadline);
  const auto answer = co_await std::move(question);

  const bool has_answered = session->usable();
  if (has_answered && round == round_) session_ = std::move(session);
  if (!has_answered) co_return Error(clock_.now() < deadline ? errc::unavailable : errc::timed_out);
  co_return Duration(1ms * (answer.has_value() ? first_number<int>(answer->text(0, 0)) : 0));
}

// A busy server can take seconds for a login, but its postmaster answers much sooner.
Async<Duration> LeaderSession::ask_postmaster(TimePoint deadline) const {
  if (address_.empty()) co_return Error(errc::unsupported);
  const auto answered = co_await probe_new_connection(clock_, address_, port_, deadline);
  if (answered.has_error()) co_return answered.error();
  if (!*answered) co_return Error(errc::timed_out);
  co_return Duration{};
}

Async<void> LeaderSession::log_in(std::string conn_url, std::uint64_t round) {
  auto params = others_.params_for({.conn_url = std::move(conn_url)}, options_.superuser);
  // The server's log would get a line each second, and can lie on the hung disk.
  params.set("options",
             *params.find("options") +
                 " -c log_statement=none -c log_min_duration_statement=-1 -c log_duration=off"
                 " -c pgaudit.log=none -c pg_stat_statements.track=none");
  auto opened = co_await open_unreserved(clock_, params);
  if (round != round_ || background_.closed()) co_return Result<void>{};

  next_login_ = {};
  if (opened.has_value()) {
    session_ = std::move(*opened);
    address_ = session_->address();
    port_ = first_number<int>(*params.find("port"));
    co_return Result<void>{};
  }

  const bool is_denied = opened.error().is(errc::denied);
  if (!is_denied && !opened.error().is(errc::command_failed)) co_return Result<void>{};
  // The server logs each refusal.
  address_.clear();
  next_login_ = clock_.now() + (is_denied ? 5min : 10s);
  if (is_denied && !std::exchange(has_warned_, true))
    log_.warning(
        "This node can't tell whether the primary hangs, because the primary refuses the "
        "superuser: {}. Let pg_hba admit the superuser from all members",
        opened.error().text());
  co_return Result<void>{};
}

}  // namespace spilo::pg
