// One libpq connection on Asio. It never blocks, and every operation has a deadline. A connection
// that does not answer is closed, never cancelled, because PQcancel() connects synchronously and
// would block the event loop.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

struct pg_result;  // libpq's PGresult

namespace spilo::pg {

// The answer to an SQL statement. Values are text. If the SQL text had several statements, this is
// the answer to the last statement that returned columns.
class Rows {
 public:
  Rows() = default;
  explicit Rows(std::shared_ptr<const pg_result> result) : result_(std::move(result)) {}
  std::size_t size() const noexcept;
  bool empty() const noexcept { return size() == 0; }
  std::size_t columns() const noexcept;
  // These three need a row and a column that exist. A type is its oid in pg_type: 23 is integer.
  std::string column_name(std::size_t column) const;
  std::uint32_t column_type(std::size_t column) const noexcept;
  bool is_null(std::size_t row, std::size_t column) const noexcept;
  // Returns one value. Empty for NULL, and also if there is no such row or column.
  std::string_view text(std::size_t row, std::size_t column) const noexcept;
  bool is_true(std::size_t row, std::size_t column) const noexcept {
    return text(row, column) == "t";
  }

 private:
  std::shared_ptr<const pg_result> result_;  // libpq counts no rows and no columns in a null result
};

// Keywords and values for PQconnectStartParams(), in the order in which they were set. Passwords
// are only in this class, and never in a text that could be logged.
class ConnectParams {
 public:
  ConnectParams& set(std::string keyword, std::string value) &;
  const std::string* find(std::string_view keyword) const noexcept;
  const std::vector<std::pair<std::string, std::string>>& all() const noexcept { return params_; }
  // Returns "host:port/database as user", for error texts.
  std::string where() const;

 private:
  std::vector<std::pair<std::string, std::string>> params_;
};

// Use it from one strand only, for one operation at a time.
class Connection {
 public:
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  // Opens a connection. Host names are looked up without blocking.
  //   unavailable      refused or reset, or the server is starting or stopping (57P03 in the text)
  //   denied           the login failed, or pg_hba.conf has no line for us
  //   timed_out        no answer by the deadline
  //   command_failed   the server gave another error: too many clients, no such database
  static Async<std::unique_ptr<Connection>> open(Clock& clock,
                                                 ConnectParams params,
                                                 TimePoint deadline);

  // Runs one statement. With parameters ($1 …) it uses the extended protocol.
  //   command_failed   the server refused the statement; sqlstate() has the code
  //   ambiguous        the connection was lost, or the deadline has passed: the statement may have
  //                    taken effect, and the connection is closed
  Async<Rows> query(std::string sql, TimePoint deadline);
  Async<Rows> query(std::string sql, std::vector<std::string> params, TimePoint deadline);
  // Prepares the statement once per connection, under `name`. Each call must have the same `sql`.
  Async<Rows> query_prepared(std::string name,
                             std::string sql,
                             std::vector<std::string> params,
                             TimePoint deadline);

  bool usable() const noexcept;
  // The server's IP address. Empty for a Unix socket, or if the connection is closed.
  std::string address() const;
  const std::string& sqlstate() const noexcept;  // of the last failure; empty if there was none

 private:
  struct Impl;
  explicit Connection(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

// Runs one statement on a connection of its own. The deadline includes the login.
Async<Rows> query_once(Clock& clock, ConnectParams params, std::string sql, TimePoint deadline);

// Returns the text as an SQL literal that is correct with any value of standard_conforming_strings.
std::string sql_literal(std::string_view text);
std::string sql_identifier(std::string_view text);

// The SQLSTATE in a verbose message of the server ("FATAL:  57P03: …"), or nothing.
std::string sqlstate_in(std::string_view message);

// Returns advice for the operator if the server refused our login. The caller appends it to the
// error message. Empty for other errors.
std::string_view refused_login_cure(std::string_view message);

}  // namespace spilo::pg
