#include "routers/hold.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "base/answer_due.hpp"
#include "model/codec.hpp"
#include "routers/router_database.hpp"
#include "routers/session_survey.hpp"
#include "spilo/expected.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr int hold_lock_class = 0x7370696c;  // "spil"
constexpr int hold_lock = 1;
constexpr int serving_lock = 2;
constexpr int unsurveyed_lock = 5;
constexpr int survey_lock = 6;

// The supervisor cancels a planned stop before the lease expires. This margin does not depend on that.
constexpr Duration hold_lease_margin = 500ms;
// PostgreSQL ends the hold of an agent that sends nothing for this long.
constexpr Duration silent_holder_limit = 5s;
// After drain_timeout, the agent waits in such steps while a router asks for time.
constexpr Duration drain_extension = 250ms;
// With the drain, this stays below the 20 s for which POST /switchover waits.
constexpr Duration longest_preparation = 15s;

// The result has no query text, because GET /why shows it without a login.
constexpr const char* long_transactions_sql = R"(
SELECT format('pid %s (user %s, database %s%s, %s, open for %s s)', pid, to_json(usename),
    to_json(datname), ', application ' || to_json(nullif(application_name, ''))::text, state,
    round(extract(epoch FROM now() - xact_start))),
  count(*) OVER ()
FROM pg_stat_activity
WHERE backend_type = 'client backend' AND xact_start < now() - interval '{} ms' AND datname <> '{}'
  AND NOT ({})
ORDER BY xact_start LIMIT 3)";

// PostgreSQL reads its lock table only if the database exists.
constexpr const char* serving_routers_sql = R"(
SELECT (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND database = d.oid
    AND classid = {} AND objid = {} AND objsubid = 2 AND mode = 'ShareLock' AND granted)
FROM pg_database d WHERE datname = '{}' AND {})";

// The second key of WORKING is the time of its renewal, in tenths of a second.
constexpr const char* working_routers_sql = R"(
SELECT count(*) FROM pg_locks JOIN pg_database d ON d.oid = database
WHERE locktype = 'advisory' AND datname = '{}' AND classid = {} - 1
  AND ((extract(epoch FROM clock_timestamp()) * 10)::int8 - objid::int8) % 1000000000 < 10)";

// A router names each session that it can't move by a lock: README.md has the numbers.
constexpr const char* stuck_sessions_sql = R"(
SELECT format('pid %s (user %s, database %s%s, %s)', a.pid, to_json(usename), to_json(a.datname),
    ', application ' || to_json(nullif(application_name, ''))::text,
    coalesce((ARRAY['temporary objects', 'a cursor WITH HOLD', 'LOAD', 'a random seed',
      'state inside an extension or function', 'spilo.move is off', 'too much state',
      'a prepared statement', 'advisory locks', 'LISTEN',
      'its state is unknown, as on a server without the module',
      'not examined, because it is busy', NULL, 'it can''t log in again', 'an unlogged table',
      'a setting that its role may not make'])[classid::int8 - {0}], 'see the router''s log')),
  count(*) OVER ()
FROM pg_locks l JOIN pg_database d ON d.oid = l.database JOIN pg_stat_activity a ON a.pid = objid::int8
WHERE locktype = 'advisory' AND d.datname = '{1}' AND classid::int8 - {0} BETWEEN 1 AND 99
ORDER BY classid, a.pid LIMIT {2})";

// The commit waits neither for the disk nor for a standby. The session then stays in a transaction,
// because PostgreSQL 13 has no timeout for other idle sessions.
constexpr const char* ask_routers_sql = R"(
BEGIN;
SET idle_in_transaction_session_timeout = {};
SET synchronous_commit = off;
SELECT pg_advisory_lock({}, {});
{};
COMMIT AND CHAIN)";

constexpr const char* await_routers_sql =
    "ROLLBACK AND CHAIN; SET LOCAL statement_timeout = 0; SET LOCAL lock_timeout = {}; "
    "SELECT pg_advisory_lock({}, {})";
constexpr std::string_view lock_timeout_state = "55P03";

int count_in(const Rows& rows, std::size_t column) {
  return static_cast<int>(parse_integer(json::Value(rows.text(0, column))).value_or(0));
}

// Takes rows with a description and the number of all rows. `what` is the singular.
std::string listed(const Rows& rows, std::string_view what, std::string_view if_more) {
  if (rows.empty()) return "";
  const int count = count_in(rows, 1);
  auto out = fmt::format("{} {}{}", count, what, count == 1 ? "" : "s");
  if (std::cmp_greater(count, rows.size())) out += if_more;
  for (std::size_t row = 0; row < rows.size(); ++row)
    out += fmt::format("{} {}", row == 0 ? ':' : ',', rows.text(row, 0));
  return out;
}

std::string count_serving_routers() {
  return fmt::format(
      serving_routers_sql, hold_lock_class, serving_lock, router_database, owned_by_superuser);
}

std::string announce_survey(const std::vector<std::string>& candidates) {
  if (candidates.empty()) return "NOTIFY spilo_survey";
  // Each session costs a login on each candidate, and an election among more has too many losers.
  if (candidates.size() > 2) return "NOTIFY spilo_survey, '[]'";
  json::Array payload;
  for (const auto& url : candidates) {
    const auto address = codec::parse_conn_url(url).value_or(codec::HostPort());
    auto server = json::Value::object();
    server.set("host", address.host);
    server.set("port", address.port);
    payload.push_back(std::move(server));
  }
  return "NOTIFY spilo_survey, " + sql_literal(json::dump(json::Value(std::move(payload))));
}

// Each router looks for SURVEY once a second. `wake` is a statement that spares this wait, or empty.
Async<SessionSurvey> run_survey(Clock& clock,
                                ConnectParams login,
                                std::string wake,
                                TimePoint end) {
  login.set("dbname", router_database);
  const auto session = co_await Connection::open(clock, std::move(login), end);
  if (session.has_error()) co_return session.error();
  auto& asker = **session;
  auto sql =
      fmt::format(ask_routers_sql, silent_holder_limit / 1ms, hold_lock_class, survey_lock, wake);
  const auto asked = co_await asker.query(std::move(sql), end);
  if (asked.has_error()) co_return asked.error();

  // The rest of the time is for the names.
  const auto wait = std::max<std::int64_t>((end - clock.now()) * 3 / 4 / 1ms, 1);
  sql = fmt::format(await_routers_sql, wait, hold_lock_class, unsurveyed_lock);
  const auto answered = co_await asker.query(std::move(sql), end);
  if (answered.has_error() && asker.sqlstate() != lock_timeout_state) co_return answered.error();

  sql = "ROLLBACK;" + fmt::format(stuck_sessions_sql, hold_lock_class, router_database, "ALL");
  const auto stuck = co_await asker.query(std::move(sql), end);
  if (stuck.has_error()) co_return stuck.error();
  SessionSurvey out;
  out.complete = answered.has_value();
  for (std::size_t row = 0; row < stuck->size(); ++row)
    out.unmovable.emplace_back(stuck->text(row, 0));
  co_return out;
}

}  // namespace

Async<SessionSurvey> survey_sessions(Clock& clock, ConnectParams login, TimePoint deadline) {
  auto session = co_await Connection::open(clock, login, deadline);
  if (session.has_error()) co_return session.error();
  const auto routers = co_await (*session)->query(count_serving_routers(), deadline);
  if (routers.has_error()) co_return routers.error();
  if (count_in(*routers, 0) == 0) co_return SessionSurvey();

  session->reset();
  co_return co_await run_survey(clock, std::move(login), std::string(), deadline);
}

Async<void> Hold::prepare(std::optional<PostmasterFile> postmaster,
                          std::vector<std::string> candidates) {
  // While a standby drains, the routers send new transactions to other servers.
  if (mode_ == ha::HoldMode::none || !primary_) co_return Result<void>{};
  const auto began = server_.clock.now();
  const auto routers = co_await serving_routers();
  const bool routed = routers.has_value() && *routers > 0;
  const bool waits = routed || mode_ == ha::HoldMode::no_terminate;
  const auto awaited = co_await await_long_transactions(waits);
  if (awaited.has_error()) co_return awaited.error();
  if (!routed || !postmaster) co_return Result<void>{};

  // The drain reads each state that the survey has missed.
  auto login = server_.session.params(*postmaster, true);
  const auto end = within_lease(server_.clock.now() + configured(drain_timeout));
  const auto surveyed =
      co_await run_survey(server_.clock, std::move(login), announce_survey(candidates), end);
  if (surveyed.has_error()) server_.log.debug("no survey of sessions: {}", surveyed.error().text());
  if (!candidates.empty()) {
    const auto waited =
        co_await await_spares(began + longest_preparation - configured(long_transaction_timeout));
    // Other transactions have become long meanwhile.
    if (waited.value()) co_return co_await await_long_transactions(waits);
  }
  co_return co_await stop_despite(std::string());
}

// Returns true if it has waited.
Async<bool> Hold::await_spares(TimePoint end) {
  auto& clock = server_.clock;
  int round = 1;
  for (; clock.now() < within_lease(end); ++round) {
    const auto working = co_await routers_work();
    if (!working.value()) break;
    if (round == 10) say("waiting until the routers have logged in on the next primary");
    const bool slept = co_await sleep_until(clock, within_lease(clock.now() + round * 2ms));
    if (!slept) break;
  }
  co_return round > 1;
}

// False if the server does not answer.
Async<bool> Hold::routers_work() {
  auto question = fmt::format(working_routers_sql, router_database, hold_lock_class);
  const auto working = co_await server_.session.ask(std::move(question), answer_deadline());
  co_return working.has_value() && count_in(*working, 0) > 0;
}

Async<void> Hold::await_long_transactions(bool waits) {
  auto open = co_await long_transactions();
  waits = waits && open.has_value() && !open->empty();

  auto& clock = server_.clock;
  const auto patience = waits ? configured(long_transaction_timeout) : Duration{};
  const auto end = clock.now() + patience;
  if (patience > Duration{})
    say(fmt::format("waiting up to {:g} s for {}", in_seconds(patience), *open));
  while (open.has_value() && !open->empty() && clock.now() < within_lease(end)) {
    const bool slept = co_await sleep_until(clock, within_lease(clock.now() + 50ms));
    if (!slept) break;
    open = co_await long_transactions();
  }

  // drain() reports a server that does not answer.
  std::string obstacle;
  if (open.has_value() && !open->empty()) obstacle = "the server has " + *open;
  co_return co_await stop_despite(std::move(obstacle));
}

Async<void> Hold::drain(PostmasterFile postmaster) {
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled, "stop PostgreSQL");
  if (mode_ == ha::HoldMode::none) co_return Result<void>{};
  const bool spares = mode_ == ha::HoldMode::no_terminate;

  std::string obstacle;
  const auto routers = co_await serving_routers();
  if (routers.has_error() && (spares || has_router_role(server_.options)))
    obstacle = "the routers are not known: " + routers.error().detail();

  if (routers.has_value() && *routers > 0) {
    say(fmt::format(
        "asking {} router{} to hold new transactions", *routers, *routers == 1 ? "" : "s"));
    auto drained = co_await notify_routers(std::move(postmaster));
    if (drained.has_value()) drained = co_await await_routers();
    if (drained.has_value())
      say("the routers have no open transaction");
    else
      obstacle = drained.error().detail();

    if (holder_ && holder_->usable()) {
      const auto stuck = co_await stuck_sessions();
      const auto sessions = stuck.has_value() ? *stuck : std::string();
      closed_sessions_ = sessions;
      if (!sessions.empty() && spares)
        obstacle +=
            fmt::format("{}the routers can't move {}", obstacle.empty() ? "" : "; ", sessions);
      else if (!sessions.empty())
        say("the routers can't move, and will close, " + sessions, LogLevel::warning);
    }
  }

  // A transaction can have become long during the checkpoint or the drain.
  if (spares || (holder_ && holder_->usable() && !obstacle.empty())) {
    const auto open = co_await long_transactions();
    if (open.has_value() && !open->empty())
      obstacle += fmt::format("{}the server has {}", obstacle.empty() ? "" : "; ", *open);
    if (open.has_error() && obstacle.empty())
      obstacle = "the open transactions are not known: " + open.error().detail();
  }
  co_return co_await stop_despite(std::move(obstacle));
}

// Describes the transactions that are older than the drain time. Empty: there is none.
Async<std::string> Hold::long_transactions() {
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled);
  auto sql = fmt::format(
      long_transactions_sql, configured(drain_timeout) / 1ms, router_database, is_own_session);
  const auto rows = co_await server_.session.ask(std::move(sql), answer_deadline());
  if (rows.has_error()) co_return rows.error();
  co_return listed(*rows, "long transaction", ", of which the oldest are");
}

// Describes the sessions that the routers will close at the stop. Empty: there is none.
Async<std::string> Hold::stuck_sessions() {
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled);
  auto sql = fmt::format(stuck_sessions_sql, hold_lock_class, router_database, 3);
  const auto rows = co_await server_.session.ask(std::move(sql), answer_deadline());
  if (rows.has_error()) co_return rows.error();
  co_return listed(*rows, "session", ", among them");
}

Async<int> Hold::serving_routers() {
  const auto deadline = answer_deadline();
  if (deadline <= server_.clock.now()) co_return Error(errc::timed_out, "the lease ends soon");
  const auto rows = co_await server_.session.ask(count_serving_routers(), deadline);
  if (rows.has_error()) co_return rows.error();
  co_return count_in(*rows, 0);
}

Async<void> Hold::notify_routers(PostmasterFile postmaster) {
  auto login = server_.session.params(postmaster, true);
  login.set("dbname", router_database);
  auto opened = co_await Connection::open(server_.clock, std::move(login), answer_deadline());
  if (opened.has_error()) co_return opened.error().in("the routers were not notified");
  holder_ = std::move(*opened);

  const bool upgrade = mode_ == ha::HoldMode::upgrade;
  const auto limit = upgrade ? hold_timeout.most : configured(hold_timeout);
  auto payload = json::Value::object();
  payload.set("drain_ms", configured(drain_timeout) / 1ms);
  payload.set("longest_drain_ms", longest_drain() / 1ms);
  payload.set("limit_ms", limit / 1ms);
  payload.set("upgrade", upgrade);
  if (mode_ == ha::HoldMode::no_terminate) payload.set("no_terminate", true);

  // A standby can't notify, so the routers watch its lock.
  const auto notify = primary_ ? "NOTIFY spilo_hold, " + sql_literal(json::dump(payload)) : "";

  auto sql =
      fmt::format(ask_routers_sql, silent_holder_limit / 1ms, hold_lock_class, hold_lock, notify);
  const auto sent = co_await holder_->query(std::move(sql), answer_deadline());
  if (sent.has_value()) co_return Result<void>{};
  holder_.reset();
  co_return sent.error().in("the routers were not notified");
}

// PostgreSQL must end each wait itself: a missed deadline closes the session, and the routers that have
// drained would resume. With a short ttl there are several waits, between which the lease is renewed.
Async<void> Hold::await_routers() {
  auto& clock = server_.clock;
  const auto began = clock.now();
  const auto latest = began + longest_drain();
  for (auto end = began + configured(drain_timeout);;) {
    if (clock.now() + 2ms > end && end < latest && answer_deadline() > clock.now()) {
      const auto working = co_await routers_work();
      if (working.value()) end = std::min<TimePoint>(clock.now() + drain_extension, latest);
    }

    const auto until = within_lease(end);
    const auto wait = (until - clock.now()) / 1ms;
    if (wait < 1) break;

    const auto deadline = std::min<TimePoint>(until + server_.options.answer_limit,
                                              lease_end() - hold_lease_margin / 2);
    auto sql = fmt::format(await_routers_sql, wait, hold_lock_class, serving_lock);
    const auto locked = co_await holder_->query(std::move(sql), deadline);
    if (locked.has_value()) co_return Result<void>{};
    if (holder_->sqlstate() != lock_timeout_state)
      co_return locked.error().in("the hold has failed");
  }
  co_return Error(
      errc::timed_out,
      fmt::format("a router has not drained after {:.1f} s", in_seconds(clock.now() - began)));
}

// The other half of hold_timeout is for the stop and the next primary.
Duration Hold::longest_drain() const {
  return std::max(configured(drain_timeout), configured(hold_timeout) / 2);
}

// Decides whether the stop continues. `obstacle`: why it will cause errors; can be empty.
Async<void> Hold::stop_despite(std::string obstacle) {
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled, "stop PostgreSQL");
  if (obstacle.empty()) co_return Result<void>{};

  if (mode_ == ha::HoldMode::no_terminate)
    co_return Error(errc::cancelled, obstacle + ". Try again later, or without --no-terminate")
        .because(Reason::running_work);
  say(obstacle + ". The stop terminates open transactions", LogLevel::warning);
  co_return Result<void>{};
}

Duration Hold::configured(const HoldTime& time) const {
  const auto of_cluster = time.in(server_.dynamic.document.find("postgresql"));
  return time.in(&server_.options.local_document).value_or(of_cluster.value_or(time.usual));
}

TimePoint Hold::lease_end() const {
  return primary_ ? server_.may_write_until : TimePoint::max();
}

TimePoint Hold::within_lease(TimePoint wanted) const {
  return std::min<TimePoint>(wanted, lease_end() - hold_lease_margin);
}

TimePoint Hold::answer_deadline() const {
  return within_lease(answer_due(server_.clock, server_.options, Duration{}));
}

void Hold::say(std::string sentence, LogLevel level) const {
  server_.log.write(level, sentence);
  if (server_.announce) server_.announce(std::move(sentence));
}

}  // namespace spilo::pg
