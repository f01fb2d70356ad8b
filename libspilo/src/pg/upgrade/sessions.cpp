#include "upgrade/sessions.hpp"

#include "base/conninfo.hpp"
#include "base/versions.hpp"
#include "model/session_timeouts.hpp"
#include "server/local_session.hpp"
#include "settings/settings.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

std::string upgrade_session_options(int major) {
  std::string out = internal_session_options(major) + own_names_option +
                    " -c session_preload_libraries= -c local_preload_libraries= -c role=none "
                    "-c lock_timeout=10s "
                    "-c temp_file_limit=-1 -c exit_on_error=off -c jit=off "
                    "-c lc_messages=C -c client_min_messages=warning "
                    "-c synchronous_commit=local -c default_transaction_read_only=off ";
  if (major >= 17) out += "-c event_triggers=off ";
  return out + isolation_option;
}

Sessions::Sessions(Clock& clock, const PgOptions& options)
    : Sessions(
          clock,
          local_login(options, read_postmaster_file(options.data_dir).value_or(PostmasterFile{})),
          major_of_data(options.data_dir)) {}

Async<Rows> Sessions::ask(std::string sql, std::string database, std::string settings) const {
  const bool cancelled = co_await is_cancelled();
  if (cancelled) co_return Error(errc::cancelled);

  auto params = server_;
  if (!database.empty()) params.set("dbname", database);
  params.set("application_name", "libspilo upgrade");
  params.set("options", upgrade_session_options(major_) + " " + settings);
  params.set("client_encoding", unconverted);
  const auto connection = co_await Connection::open(clock_, params, clock_.now() + 30s);
  if (connection.has_error()) co_return connection.error();
  co_return co_await (*connection)->query(std::move(sql), clock_.now() + 24h);
}

Async<std::vector<std::string>> Sessions::list(std::string sql, std::string database) const {
  const auto rows = co_await ask(std::move(sql), std::move(database));
  if (rows.has_error()) co_return rows.error();
  std::vector<std::string> out;
  for (std::size_t row = 0; row < rows->size(); ++row) out.emplace_back(rows->text(row, 0));
  co_return out;
}

Async<std::vector<std::string>> Sessions::databases() const {
  // The limit -2 marks a database whose removal was interrupted.
  return list("SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2");
}

std::string Sessions::conninfo() const {
  auto pairs = server_.all();
  std::erase_if(pairs, [](const Assignment& one) { return one.first.ends_with("password"); });
  return conninfo_text(pairs);
}

}  // namespace spilo::pg
