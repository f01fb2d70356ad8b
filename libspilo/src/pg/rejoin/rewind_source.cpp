#include "rejoin/rewind_source.hpp"

#include <fmt/format.h>

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// Opens each file, with the functions that pg_rewind needs, too. A file may vanish meanwhile.
constexpr const char* open_all_files = R"(
WITH RECURSIVE files(path, isdir) AS (
  SELECT '.'::text, true
  UNION ALL
  SELECT below, (pg_stat_file(below, true)).isdir
  FROM (SELECT path FROM files WHERE isdir OFFSET 0) directories,
    pg_ls_dir(path, true, false) entry, concat(path, '/', entry) below)
SELECT count(pg_read_binary_file(path, 0, 0, true)) FROM files WHERE NOT isdir)";

}  // namespace

boost::asio::awaitable<bool> has_only_readable_files(Clock& clock, ConnectParams source) {
  source.set("options", *source.find("options") + " -c statement_timeout=60s");
  const auto opened = co_await Connection::open(clock, source, clock.now() + 5s);
  if (opened.has_error()) co_return false;
  const auto answer = co_await (*opened)->query(open_all_files, clock.now() + 60s);
  co_return answer.has_value();
}

boost::asio::awaitable<bool> has_complete_standby(Clock& clock,
                                                  ConnectParams source,
                                                  std::set<NodeName> members) {
  const auto deadline = clock.now() + 5s;
  const auto opened = co_await Connection::open(clock, source, deadline);
  if (opened.has_error()) co_return false;
  const auto start = co_await (*opened)->query(
      "SELECT pg_current_wal_flush_lsn(), extract(epoch FROM now())", deadline);
  if (start.has_error()) co_return false;

  // A standby that was copied or rewound before this moment is consistent at this position.
  const auto question = fmt::format(
      "SELECT application_name FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid, "
      "application_name) "
      "WHERE a.datid IS NULL AND r.state = 'streaming' AND replay_lsn >= {} AND extract(epoch FROM "
      "r.backend_start) < {}",
      sql_literal(start->text(0, 0)),
      sql_literal(start->text(0, 1)));
  for (int round = 0; round < 10; ++round) {
    const auto rows = co_await (*opened)->query(question, deadline);
    if (rows.has_error()) break;
    for (std::size_t row = 0; row < rows->size(); ++row)
      if (members.contains(NodeName(std::string(rows->text(row, 0))))) co_return true;
    if (!co_await sleep_until(clock, clock.now() + 20ms)) break;
  }
  co_return false;
}

}  // namespace spilo::pg
