#include "pg/base/connection.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <libpq-fe.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <boost/algorithm/string/classification.hpp>
#include <boost/algorithm/string/replace.hpp>
#include <boost/algorithm/string/split.hpp>
#include <boost/algorithm/string/trim.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/deferred.hpp>
#include <boost/asio/experimental/parallel_group.hpp>
#include <boost/asio/ip/address.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <boost/asio/this_coro.hpp>
#include <boost/asio/use_awaitable.hpp>
#include <cctype>
#include <clocale>
#include <cstdlib>
#include <set>

#include "base/foreign_bytes.hpp"
#include "base/probe.hpp"
#include "os/account.hpp"
#include "os/forks.hpp"
#include "os/spawn.hpp"
#include "runtime/with_deadline.hpp"

namespace spilo::pg {
namespace asio = boost::asio;
using Descriptor = asio::posix::stream_descriptor;

namespace {

// libpq looks for its files in HOME, which is root's, and fails if it can't enter that directory.
Result<void> use_files_of(const Account& account, ConnectParams& params) {
  const auto lacks = [&](const char* keyword, const char* variable) {
    return params.find(keyword) == nullptr && std::getenv(variable) == nullptr;
  };
  const auto set_default = [&](const char* keyword, const char* variable, const char* file) {
    if (lacks(keyword, variable)) params.set(keyword, account.home + file);
  };
  if (const auto* key = params.find("sslkey"); key != nullptr && key->contains(':'))
    return Error(errc::denied,
                 "`sslkey` names an OpenSSL engine, whose code would run in a process of root; "
                 "give the key as a file");

  set_default("passfile", "PGPASSFILE", "/.pgpass");
  set_default("sslcert", "PGSSLCERT", "/.postgresql/postgresql.crt");
  set_default("sslkey", "PGSSLKEY", "/.postgresql/postgresql.key");
  set_default("sslrootcert", "PGSSLROOTCERT", "/.postgresql/root.crt");
  if (lacks("sslcrldir", "PGSSLCRLDIR")) set_default("sslcrl", "PGSSLCRL", "/.postgresql/root.crl");
  return {};
}

struct Finish {
  void operator()(PGconn* connection) const noexcept { PQfinish(connection); }
};
struct Clear {
  void operator()(PGresult* result) const noexcept { PQclear(result); }
};
using ConnectionPtr = std::unique_ptr<PGconn, Finish>;
using ResultPtr = std::unique_ptr<PGresult, Clear>;

std::string one_line(const char* message) {
  std::string out = message != nullptr ? message : "";
  // In the verbose form, the message also names a place in PostgreSQL's source code. Remove that
  // part.
  for (auto at = out.find("\nLOCATION:"); at != out.npos; at = out.find("\nLOCATION:", at))
    out.erase(at, std::min(out.find('\n', at + 1), out.size()) - at);
  boost::trim_right(out);
  std::ranges::replace(out, '\n', ' ');
  return out;
}

// Makes a call of libpq with English messages, even if the program has chosen another locale. libpq's
// own errors have no SQLSTATE, so only their text tells them apart.
template <class Call>
auto untranslated(Call call) {
  static const locale_t plain = ::newlocale(LC_ALL_MASK, "C", nullptr);
  const locale_t chosen = ::uselocale(plain);
  const auto result = call();
  ::uselocale(chosen);
  return result;
}

void ignore_notice(void*, const char*) {}

// Waits until libpq's socket is ready. Waits on a duplicate of the socket, because libpq might
// close its socket meanwhile, and open another one with the same number.
asio::awaitable<bool> wait_socket(Clock& clock,
                                  int socket,
                                  Descriptor::wait_type direction,
                                  TimePoint deadline) {
  auto executor = co_await asio::this_coro::executor;
  const int copy = withhold(::fcntl(withhold(socket), F_DUPFD_CLOEXEC, 0));
  if (copy < 0) co_return false;
  Descriptor descriptor(executor, copy);
  auto group = asio::experimental::make_parallel_group(
      descriptor.async_wait(direction, asio::deferred),
      asio::co_spawn(executor, sleep_until(clock, deadline), asio::deferred));
  auto outcome = co_await group.async_wait(asio::experimental::wait_for_one(), asio::use_awaitable);
  co_return std::get<0>(outcome)[0] == 0 && !std::get<1>(outcome);
}

}  // namespace

std::string_view refused_login_cure(std::string_view message) {
  const auto has = [&](std::string_view part) { return message.contains(part); };
  // The output of PostgreSQL's programs has no SQLSTATE.
  if (sqlstate_in(message) == "28P01" || has("password authentication failed"))
    return "; the password under postgresql.authentication is not the one that this server has: "
           "correct it there, or with ALTER ROLE on the primary";
  if (has("no password supplied"))
    return "; this account has no password under postgresql.authentication: set one there on every "
           "node, and with ALTER ROLE on the primary";
  // Each translation has the name of the file. But errors about that file itself have it, too.
  if ((sqlstate_in(message) == "28000" && has("pg_hba.conf")) || has("no pg_hba.conf entry") ||
      has("pg_hba.conf rejects"))
    return "; that server lets it in with a line in its postgresql.pg_hba";
  if (has("certificate verify failed"))
    return "; the certificate of that server has expired, or the file sslrootcert does not have "
           "its authority";
  return {};
}

namespace {

// True if the TLS handshake ended with a refusal by one side. The server has answered before, so it
// is alive. libpq gives such an error no SQLSTATE.
bool tls_refused(std::string_view message) {
  return std::ranges::any_of(
      std::array{"certificate", "SSL error: tlsv1", "SSL error: sslv3", "does not support SSL"},
      [&](std::string_view part) { return message.contains(part); });
}

errc connect_errc(std::string_view message) {
  const auto state = sqlstate_in(message);
  if (state == "57P03" || state == "57P01" || state == "57P02") return errc::unavailable;
  if (state.starts_with("28")) return errc::denied;
  if (!state.empty()) return errc::command_failed;
  // This error comes from libpq itself, not from the server, so it has no SQLSTATE.
  if (message.contains("no password supplied")) return errc::denied;
  if (tls_refused(message)) return errc::command_failed;
  return errc::unavailable;
}

// Returns the addresses of a host. If `host` is an address already, returns it unchanged.
Async<std::vector<std::string>> resolve(Clock& clock, std::string host, TimePoint deadline) {
  std::vector<std::string> out;
  boost::system::error_code ec;
  asio::ip::make_address(host, ec);
  if (!ec) {
    out.push_back(host);
    co_return out;
  }
  if (host == "localhost") {
    out.emplace_back("127.0.0.1");
    out.emplace_back("::1");
    co_return out;
  }
  const auto found = co_await with_deadline(
      clock, deadline, find_addresses(host, std::string()), "resolve " + host + ": no answer");
  if (found.has_error()) co_return found.error();
  std::set<std::string> seen;
  for (const auto& endpoint : *found) {
    auto text = endpoint.address().to_string();
    if (seen.insert(text).second) out.push_back(std::move(text));
  }
  co_return out;
}

// Looks up the host names, and gives libpq the addresses (`hostaddr`). If libpq looked up a name
// itself, it would block the agent.
Async<ConnectParams> with_addresses(Clock& clock, ConnectParams params, TimePoint deadline) {
  const auto* host = params.find("host");
  if (host == nullptr || host->empty() || params.find("hostaddr") != nullptr) co_return params;
  const auto* port = params.find("port");
  std::vector<std::string> hosts, ports;
  boost::split(hosts, *host, boost::is_any_of(","));
  boost::split(ports, port != nullptr ? *port : std::string(), boost::is_any_of(","));
  std::string names;
  std::string addresses;
  std::string numbers;
  Error last;
  bool any_name = false;
  for (std::size_t i = 0; i < hosts.size(); ++i) {
    std::vector<std::string> found;
    if (hosts[i].starts_with('/')) {
      found.emplace_back();
    } else {
      auto resolved = co_await resolve(clock, hosts[i], deadline);
      if (resolved.has_error()) {
        last = resolved.error();
        continue;
      }
      found = std::move(*resolved);
    }
    for (const auto& address : found) {
      const char* comma = any_name ? "," : "";
      names += comma + hosts[i];
      addresses += comma + address;
      numbers += comma + (ports.size() == 1 ? ports[0] : ports[std::min(i, ports.size() - 1)]);
      any_name = true;
    }
  }
  if (!any_name) co_return last;
  params.set("host", names);
  if (addresses.find_first_not_of(',') != std::string::npos) params.set("hostaddr", addresses);
  if (port != nullptr) params.set("port", numbers);
  co_return params;
}

}  // namespace

std::size_t Rows::size() const noexcept {
  return static_cast<std::size_t>(PQntuples(result_.get()));
}
std::size_t Rows::columns() const noexcept {
  return static_cast<std::size_t>(PQnfields(result_.get()));
}
std::string Rows::column_name(std::size_t column) const {
  return PQfname(result_.get(), static_cast<int>(column));
}
std::uint32_t Rows::column_type(std::size_t column) const noexcept {
  return PQftype(result_.get(), static_cast<int>(column));
}
bool Rows::is_null(std::size_t row, std::size_t column) const noexcept {
  return PQgetisnull(result_.get(), static_cast<int>(row), static_cast<int>(column)) != 0;
}
std::string_view Rows::text(std::size_t row, std::size_t column) const noexcept {
  if (row >= size() || column >= columns()) return {};
  const auto length = PQgetlength(result_.get(), static_cast<int>(row), static_cast<int>(column));
  return {PQgetvalue(result_.get(), static_cast<int>(row), static_cast<int>(column)),
          static_cast<std::size_t>(length)};
}

ConnectParams& ConnectParams::set(std::string keyword, std::string value) & {
  for (auto& [key, present] : params_) {
    if (key != keyword) continue;
    present = std::move(value);
    return *this;
  }
  params_.emplace_back(std::move(keyword), std::move(value));
  return *this;
}

const std::string* ConnectParams::find(std::string_view keyword) const noexcept {
  for (const auto& [key, value] : params_)
    if (key == keyword) return &value;
  return nullptr;
}

std::string ConnectParams::where() const {
  const auto value = [&](std::string_view key) {
    const auto* found = find(key);
    return found != nullptr ? *found : std::string();
  };
  return fmt::format(
      "{}:{}/{} as {}", value("host"), value("port"), value("dbname"), value("user"));
}

struct Connection::Impl {
  Impl(Clock& c, std::string text) : clock(c), where(std::move(text)) {}
  Clock& clock;
  std::string where;
  ConnectionPtr pg;
  std::string sqlstate;
  std::set<std::string> prepared;

  void drop() { pg.reset(); }

  Async<Rows> lost(std::string why, bool cancelled) {
    sqlstate.clear();
    const auto text = fmt::format("PostgreSQL at {}: {}", where, why);
    drop();
    co_return Error(cancelled ? errc::cancelled : errc::ambiguous, text);
  }

  static bool is_cancelled(const asio::cancellation_state& state) {
    return state.cancelled() != asio::cancellation_type::none;
  }

  // Waits for more of the answer. A failure closes the connection.
  Async<Rows> receive(TimePoint deadline) {
    const bool ready =
        co_await wait_socket(clock, PQsocket(pg.get()), Descriptor::wait_read, deadline);
    const auto state = co_await asio::this_coro::cancellation_state;
    if (!ready) co_return co_await lost("no answer by the deadline", is_cancelled(state));
    if (PQconsumeInput(pg.get()) == 0)
      co_return co_await lost(one_line(PQerrorMessage(pg.get())), false);
    co_return Rows();
  }

  // Waits for the first message after START_REPLICATION, because the server opens the WAL only after
  // it has accepted that command. If the message is an error, it is the next result. If it is WAL,
  // closes the connection, and returns no rows.
  Async<Rows> try_stream(TimePoint deadline) {
    for (;;) {
      char* message = nullptr;
      const int length = PQgetCopyData(pg.get(), &message, 1);
      PQfreemem(message);
      if (length > 0) drop();
      if (length != 0) co_return Rows();
      auto received = co_await receive(deadline);
      if (received.has_error()) co_return received;
    }
  }

  // Sends the query, and reads all results. If there are several errors, returns the first one.
  Async<Rows> finish(TimePoint deadline) {
    co_await asio::this_coro::throw_if_cancelled(false);
    Rows rows;
    std::string failure;
    for (int left = 1; left == 1;) {
      left = PQflush(pg.get());
      if (left < 0) co_return co_await lost(one_line(PQerrorMessage(pg.get())), false);
      if (left == 0) break;
      const bool ready =
          co_await wait_socket(clock, PQsocket(pg.get()), Descriptor::wait_write, deadline);
      const auto state = co_await asio::this_coro::cancellation_state;
      if (!ready) co_return co_await lost("could not send by the deadline", is_cancelled(state));
    }
    sqlstate.clear();
    for (bool streams = false;;) {
      while (PQisBusy(pg.get()) != 0) {
        auto received = co_await receive(deadline);
        if (received.has_error()) co_return received;
      }
      ResultPtr result(PQgetResult(pg.get()));
      if (!result) break;
      const auto status = PQresultStatus(result.get());
      if (status == PGRES_COPY_BOTH && !std::exchange(streams, true)) {
        auto tried = co_await try_stream(deadline);
        if (tried.has_error() || !pg) co_return tried;
        continue;
      }
      // Close this connection: before the data of COPY are transferred, the server answers no other
      // query.
      if (status == PGRES_COPY_OUT || status == PGRES_COPY_IN || status == PGRES_COPY_BOTH)
        co_return co_await lost("COPY from or to the client is not possible here", false);
      if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK || status == PGRES_EMPTY_QUERY) {
        if (PQnfields(result.get()) > 0) rows = Rows(std::move(result));
      } else if (failure.empty()) {
        const char* code = PQresultErrorField(result.get(), PG_DIAG_SQLSTATE);
        if (code != nullptr) sqlstate = code;
        failure = one_line(PQresultErrorMessage(result.get()));
        if (failure.empty()) failure = "it answered nothing that can be used";
      }
    }
    if (PQstatus(pg.get()) != CONNECTION_OK) {
      const auto state = sqlstate;
      if (failure.empty()) failure = "the connection was lost";
      auto answer = co_await lost(failure, false);
      sqlstate = state;
      co_return answer;
    }
    if (!failure.empty())
      co_return Error(errc::command_failed, fmt::format("PostgreSQL at {}: {}", where, failure));
    co_return std::move(rows);
  }
};

Connection::Connection(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Connection::~Connection() = default;

Async<std::unique_ptr<Connection>> Connection::open(Clock& clock,
                                                    ConnectParams wanted,
                                                    TimePoint deadline) {
  co_await asio::this_coro::throw_if_cancelled(false);
  // If the agent's user has a Kerberos ticket, libpq tries GSSAPI encryption by default. It then asks
  // the Kerberos servers itself, and if they do not answer, it blocks the agent for 40 s. So try this
  // encryption only if it is configured, or if the server refuses a connection without it (28000).
  if (wanted.find("gssencmode") == nullptr && std::getenv("PGGSSENCMODE") == nullptr) {
    auto without = wanted;
    without.set("gssencmode", "disable");
    auto opened = co_await open(clock, std::move(without), deadline);
    if (opened.has_value() || sqlstate_in(opened.error().detail()) != "28000") co_return opened;
  }
  const auto where = wanted.where();
  if (const auto* database = wanted.find("dbname")) wanted.set("dbname", original_bytes(*database));
  if (const auto* account = assumed_account()) {
    const auto used = use_files_of(*account, wanted);
    if (used.has_error()) co_return used.error().in("connect to PostgreSQL at " + where);
  }
  auto resolved = co_await with_addresses(clock, std::move(wanted), deadline);
  if (resolved.has_error()) co_return resolved.error().in("connect to PostgreSQL at " + where);
  const ConnectParams params = std::move(*resolved);
  std::vector<const char*> keywords;
  std::vector<const char*> values;
  for (const auto& [keyword, value] : params.all()) {
    keywords.push_back(keyword.c_str());
    values.push_back(value.c_str());
  }
  keywords.push_back(nullptr);
  values.push_back(nullptr);
  auto impl = std::make_unique<Impl>(clock, where);
  impl->pg.reset(
      untranslated([&] { return PQconnectStartParams(keywords.data(), values.data(), 0); }));
  PGconn* pg = impl->pg.get();
  if (pg == nullptr) throw std::bad_alloc();
  // In the verbose form, an error message contains the SQLSTATE. It distinguishes a server that is
  // starting from one that refuses the login, whatever the language of the message.
  PQsetErrorVerbosity(pg, PQERRORS_VERBOSE);
  PQsetNoticeProcessor(pg, ignore_notice, nullptr);
  auto polled = PQstatus(pg) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;
  // PQconnectPoll() ignores connect_timeout, so only `deadline` limits this loop.
  while (polled != PGRES_POLLING_OK && polled != PGRES_POLLING_FAILED) {
    const auto direction =
        polled == PGRES_POLLING_READING ? Descriptor::wait_read : Descriptor::wait_write;
    const bool ready = co_await wait_socket(clock, PQsocket(pg), direction, deadline);
    const auto state = co_await asio::this_coro::cancellation_state;
    if (state.cancelled() != asio::cancellation_type::none)
      co_return Error(errc::cancelled, "connect to PostgreSQL at " + where);
    if (!ready)
      co_return Error(errc::timed_out,
                      fmt::format("connect to PostgreSQL at {}: no answer in time", where));
    polled = untranslated([pg] { return PQconnectPoll(pg); });
  }
  if (polled == PGRES_POLLING_FAILED) {
    const auto message = one_line(PQerrorMessage(pg));
    co_return Error(
        connect_errc(message),
        fmt::format(
            "connect to PostgreSQL at {}: {}{}", where, message, refused_login_cure(message)));
  }
  PQsetErrorVerbosity(pg, PQERRORS_DEFAULT);
  PQsetnonblocking(pg, 1);
  co_return std::unique_ptr<Connection>(new Connection(std::move(impl)));
}

Async<Rows> Connection::query(std::string sql, TimePoint deadline) {
  if (!usable()) co_return Error(errc::unavailable, "the connection is closed");
  if (PQsendQuery(impl_->pg.get(), sql.c_str()) == 0)
    co_return co_await impl_->lost(one_line(PQerrorMessage(impl_->pg.get())), false);
  co_return co_await impl_->finish(deadline);
}

Async<Rows> Connection::query(std::string sql,
                              std::vector<std::string> params,
                              TimePoint deadline) {
  if (!usable()) co_return Error(errc::unavailable, "the connection is closed");
  const auto values = null_terminated(params);
  if (PQsendQueryParams(impl_->pg.get(),
                        sql.c_str(),
                        static_cast<int>(params.size()),
                        nullptr,
                        values.data(),
                        nullptr,
                        nullptr,
                        0) == 0)
    co_return co_await impl_->lost(one_line(PQerrorMessage(impl_->pg.get())), false);
  co_return co_await impl_->finish(deadline);
}

Async<Rows> Connection::query_prepared(std::string name,
                                       std::string sql,
                                       std::vector<std::string> params,
                                       TimePoint deadline) {
  if (!usable()) co_return Error(errc::unavailable, "the connection is closed");
  if (!impl_->prepared.contains(name)) {
    if (PQsendPrepare(impl_->pg.get(), name.c_str(), sql.c_str(), 0, nullptr) == 0)
      co_return co_await impl_->lost(one_line(PQerrorMessage(impl_->pg.get())), false);
    auto ready = co_await impl_->finish(deadline);
    if (ready.has_error()) co_return ready;
    impl_->prepared.insert(name);
  }
  const auto values = null_terminated(params);
  if (PQsendQueryPrepared(impl_->pg.get(),
                          name.c_str(),
                          static_cast<int>(params.size()),
                          values.data(),
                          nullptr,
                          nullptr,
                          0) == 0)
    co_return co_await impl_->lost(one_line(PQerrorMessage(impl_->pg.get())), false);
  co_return co_await impl_->finish(deadline);
}

Async<Rows> query_once(Clock& clock, ConnectParams params, std::string sql, TimePoint deadline) {
  const auto opened = co_await Connection::open(clock, std::move(params), deadline);
  if (opened.has_error()) co_return opened.error();
  co_return co_await (*opened)->query(std::move(sql), deadline);
}

bool Connection::usable() const noexcept {
  return impl_->pg && PQstatus(impl_->pg.get()) == CONNECTION_OK;
}
std::string Connection::address() const {
  const char* text = usable() ? PQhostaddr(impl_->pg.get()) : nullptr;
  return text != nullptr ? text : "";
}
const std::string& Connection::sqlstate() const noexcept {
  return impl_->sqlstate;
}

std::string sql_literal(std::string_view text) {
  std::string out = text.contains('\\') ? " E'" : "'";
  for (const char c : text) {
    if (c == '\'' || c == '\\') out += c;
    out += c;
  }
  return out + "'";
}

std::string sql_identifier(std::string_view text) {
  return '"' + boost::replace_all_copy(std::string(text), "\"", "\"\"") + '"';
}

std::string sqlstate_in(std::string_view message) {
  // The message has the form "SEVERITY:  SQLSTATE: text". The severity may be translated. If
  // several addresses were tried, there is one message for each, and the last SQLSTATE is returned.
  // But 57P03, a server that is starting, takes precedence.
  std::string found;
  for (std::size_t at = message.find(":  "); at != std::string_view::npos;
       at = message.find(":  ", at + 1)) {
    const auto code = message.substr(at + 3, 6);
    if (code.size() < 6 || code[5] != ':') continue;
    if (std::all_of(code.begin(), code.begin() + 5, [](char c) {
          return std::isdigit(static_cast<unsigned char>(c)) || (c >= 'A' && c <= 'Z');
        })) {
      found = std::string(code.substr(0, 5));
      if (found == "57P03") return found;
    }
  }
  return found;
}

}  // namespace spilo::pg
