#include "session.hpp"

#include <poll.h>
#include <unistd.h>

#include "config/rotation_label.hpp"
#include "system.hpp"

namespace router {
namespace {

constexpr Duration overdue_after = std::chrono::seconds(3);
constexpr Duration lost_after = std::chrono::seconds(7);

// The search_path overrides that of the role and the database, so each name in the statements of this
// session means that of pg_catalog. With the keepalives, the server frees the lock of a router whose machine has died.
constexpr const char* session_options =
    "-c search_path=pg_catalog -c tcp_keepalives_idle=5 -c tcp_keepalives_interval=1 "
    "-c tcp_keepalives_count=5 -c tcp_user_timeout=10000 -c default_transaction_read_only=off ";
// With the timeout, a locked catalog does not look like a silent server. Clients wait for the router's
// one write, so that commit waits for nothing.
constexpr const char* link_options =
    "-c lock_timeout=200 -c spilo.internal=on -c synchronous_commit=off";

}  // namespace

Session::Session(const Endpoint& server, const Account& account, std::function<void()> on_silence)
    : on_silence_(std::move(on_silence)) {
  if (log_in(server, account, account.password)) return;
  const bool has_other =
      !account.former_password.empty() && PQconnectionUsedPassword(connection_.get()) != 0;
  if (!has_other || !log_in(server, account, account.former_password)) throw_error();
}

void Session::show_rotation(const Account& account) {
  const auto label = spilo::config::rotation_label(account.former_password, account.password);
  if (label == rotation_) return;
  query(fmt::format("SET application_name = 'spilo-router{}{}'", label.empty() ? "" : " ", label));
  rotation_ = label;
}

PGconn* begin_login(const Endpoint& server,
                    const Account& account,
                    const std::string& password,
                    Values further) {
  further["options"].insert(0, session_options);
  further.insert({{"host", server.host},
                  {"port", std::to_string(server.port)},
                  {"dbname", "spilo_router"},
                  {"user", account.username},
                  {"password", password},
                  {"sslmode", account.sslmode},
                  {"sslrootcert", account.sslrootcert},
                  {"sslcert", account.sslcert},
                  {"sslkey", account.sslkey},
                  {"gssencmode", "disable"},
                  {"target_session_attrs", "any"}});
  std::vector<const char*> names, values;
  for (const auto& [name, value] : further) {
    names.push_back(name.c_str());
    values.push_back(value.c_str());
  }
  names.push_back(nullptr);

  auto* connection = PQconnectStartParams(names.data(), values.data(), 0);
  PQsetNoticeProcessor(connection, [](void*, const char*) {}, nullptr);
  return connection;
}

bool Session::log_in(const Endpoint& server, const Account& account, const std::string& password) {
  connection_.reset(begin_login(server,
                                account,
                                password,
                                {{"application_name", "spilo-router"}, {"options", link_options}}));
  for (auto next = PGRES_POLLING_WRITING; next != PGRES_POLLING_OK;
       next = PQconnectPoll(connection_.get())) {
    if (next == PGRES_POLLING_FAILED || PQstatus(connection_.get()) == CONNECTION_BAD) return false;
    if (!wait(next == PGRES_POLLING_READING ? POLLIN : POLLOUT, lost_after))
      fail("the server does not answer");
  }
  return true;
}

Session::Table Session::query(const std::string& statement) {
  if (PQsendQuery(connection_.get(), statement.c_str()) == 0) throw_error();

  Table table;
  bool failed = false;
  for (;;) {
    while (PQisBusy(connection_.get()) != 0) {
      if (!wait(POLLIN, overdue_after)) {
        on_silence_();
        if (!wait(POLLIN, lost_after)) fail("the server does not answer");
      }
      if (PQconsumeInput(connection_.get()) == 0) throw_error();
    }

    const std::unique_ptr<PGresult, decltype(&PQclear)> result(PQgetResult(connection_.get()),
                                                               PQclear);
    if (!result) break;
    failed |= PQresultStatus(result.get()) == PGRES_FATAL_ERROR;
    for (int row = 0; row < PQntuples(result.get()); ++row) {
      table.emplace_back();
      for (int column = 0; column < PQnfields(result.get()); ++column)
        table.back().emplace_back(PQgetvalue(result.get(), row, column));
    }
  }
  if (failed) throw_error();
  return table;
}

std::map<std::string, std::string> Session::take_notifications() {
  std::map<std::string, std::string> payloads;
  while (auto* next = PQnotifies(connection_.get())) {
    const std::unique_ptr<PGnotify, decltype(&PQfreemem)> message(next, PQfreemem);
    payloads[message->relname] = message->extra;
  }
  return payloads;
}

bool Session::wait(short event, Duration limit) const {
  pollfd wanted{.fd = socket(), .events = event};
  return TEMP_FAILURE_RETRY(::poll(&wanted, 1, static_cast<int>(limit.count()))) > 0;
}

void Session::throw_error() const {
  const std::string_view text = PQerrorMessage(connection_.get());
  fail("{}", text.substr(0, text.find('\n')));
}

}  // namespace router
