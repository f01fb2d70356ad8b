#include "server/local_session.hpp"

#include <fmt/format.h>

#include <chrono>
#include <utility>

#include "base/conninfo.hpp"
#include "base/probe.hpp"
#include "base/versions.hpp"
#include "model/session_timeouts.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

constexpr Duration probe_every = 30s;
constexpr Duration probe_limit = 3s;
constexpr Duration login_limit = 1min;
constexpr Duration usual_use = 20ms;  // of the kept connection by one caller

std::string local_host(const PgOptions& options, const PostmasterFile& file) {
  if (options.use_unix_socket && file.socket_dir.starts_with('/')) return file.socket_dir;
  // If the configured address has changed, the server uses it only after its next restart. So
  // connect to the address on which the server listens now.
  const auto running = listen_addresses_of(options.data_dir);
  return local_address(running.empty() ? options.listen : running);
}

}  // namespace

ConnectParams local_login(const PgOptions& options, const PostmasterFile& file) {
  ConnectParams out;
  if (const auto host = local_host(options, file); !host.empty()) out.set("host", host);
  out.set("port", std::to_string(file.port != 0 ? file.port : options.port));
  if (!options.database.empty()) out.set("dbname", options.database);
  add_account(out, options.superuser);
  return out;
}

ConnectParams LocalSession::params(const PostmasterFile& file, bool statement_timeout) const {
  auto out = local_login(options_, file);
  if (is_private()) out.set("host", private_socket_);
  out.set("application_name", "libspilo");
  out.set("client_encoding", unconverted);
  // Since PostgreSQL 17, a login trigger that fails or hangs could lock the agent out.
  const int major = major_of_data(options_.data_dir);
  const bool has_login_triggers = major >= 17;
  out.set("options",
          fmt::format("{} -c statement_timeout={}{} "
                      "-c pg_stat_statements.track=none -c lc_messages=C -c role=none "
                      "-c synchronous_commit=local -c default_transaction_read_only=off {}{}",
                      internal_session_options(major),
                      statement_timeout ? options_.answer_limit / 1ms : 0,
                      own_names_option,
                      isolation_option,
                      has_login_triggers ? " -c event_triggers=off" : ""));
  return out;
}

Async<std::unique_ptr<Connection>> LocalSession::take(TimePoint deadline) {
  const auto limit = std::min(deadline, back_by_);
  while (!idle_ && clock_.now() < std::min(limit, back_by_))
    if (!co_await sleep_until(clock_, clock_.now() + 500us)) co_return Error(errc::cancelled);

  const auto file = postmaster_.live();
  if (!file) co_return Error(errc::unavailable, "PostgreSQL is not running");
  // After SIGTERM ("smart" shutdown) the server refuses new sessions, and waits for the end of the open
  // ones. The kept connection would hide this state, and the server would wait for it without a limit.
  // A new connection would be refused, and would only delay the shutdown.
  const bool stops = file->status == "stopping";
  if (idle_ && idle_of_ == file->pid && idle_->usable() && !stops) {
    back_by_ = clock_.now() + usual_use;
    co_return std::move(idle_);
  }
  idle_.reset();
  if (stops) co_return Error(errc::unavailable, "PostgreSQL is shutting down");
  if (logging_in_to_ == file->pid)
    co_return Error(errc::timed_out, "new sessions of PostgreSQL wait, perhaps for a lock");
  const auto account = params(*file, true);
  auto opened = co_await Connection::open(clock_, account, deadline);
  if (opened.has_value() || opened.error().is(errc::denied) ||
      opened.error().is(errc::command_failed)) {
    probed_at_ = clock_.now();  // the postmaster answered a new connection
    if (frozen_) background_.changed();
    frozen_ = false;
  }
  co_return opened;
}

Async<Rows> LocalSession::ask(std::string statement, TimePoint deadline) {
  auto taken = co_await take(deadline);
  if (taken.has_error()) co_return taken.error();
  auto connection = std::move(*taken);
  auto answer = co_await connection->query(std::move(statement), deadline);
  give_back(std::move(connection));
  co_return answer;
}

void LocalSession::give_back(std::unique_ptr<Connection> connection) {
  back_by_ = TimePoint{};
  const auto pid = postmaster_.pid();
  if (!connection || !connection->usable() || pid == 0 || background_.closed()) return;
  address_ = connection->address();
  idle_ = std::move(connection);
  idle_of_ = pid;
}

void LocalSession::wait_for_login(const PostmasterFile& file) {
  if (logging_in_to_ == file.pid || background_.closed()) return;
  logging_in_to_ = file.pid;
  background_.spawn(log_in(file), "login");
}

Async<void> LocalSession::log_in(PostmasterFile file) {
  auto opened = co_await Connection::open(clock_, params(file, true), clock_.now() + login_limit);
  if (logging_in_to_ != file.pid) co_return Result<void>{};
  logging_in_to_ = 0;
  if (opened.has_error()) co_return opened.error();
  if (postmaster_.pid() == file.pid) give_back(std::move(*opened));
  background_.changed();
  co_return Result<void>{};
}

void LocalSession::look_for_silence(const PostmasterFile& file) {
  // A healthy postmaster sleeps or runs. In any other state, check immediately whether it answers.
  const char state = process_state(file.pid);
  const bool doubt = frozen_ || (state != 'S' && state != 'R');
  if (probing_ || background_.closed() || (!doubt && clock_.now() - probed_at_ < probe_every))
    return;
  probing_ = true;
  background_.spawn(probe(file), "new-connection probe");
}

Async<void> LocalSession::probe(PostmasterFile file) {
  // `listen` can have a host name, which the probe does not look up. So ask the address that has answered.
  const std::string address = address_.empty() ? local_host(options_, file) : address_;
  const int port = file.port != 0 ? file.port : options_.port;
  const auto limit = clock_.now() + probe_limit;
  const auto answer = co_await probe_new_connection(clock_, address, port, limit);
  probing_ = false;
  probed_at_ = clock_.now();
  if (background_.closed() || postmaster_.pid() != file.pid) co_return Result<void>{};
  // Only a missing answer shows that the postmaster hangs. An error, such as a refused connection,
  // does not.
  const bool silent = answer.has_value() && !*answer;
  if (silent != frozen_) {
    frozen_ = silent;
    if (silent)
      log_.warning("PostgreSQL (process {}) did not answer a new connection for {} s",
                   file.pid,
                   std::chrono::duration_cast<std::chrono::seconds>(probe_limit).count());
    background_.changed();
  }
  co_return Result<void>{};
}

void LocalSession::forget_server() {
  idle_.reset();
  address_.clear();
  frozen_ = false;
}

}  // namespace spilo::pg
