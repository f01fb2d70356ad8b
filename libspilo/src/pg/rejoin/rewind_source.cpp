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
  source.set("options",
             *source.find("options") + " -c search_path=pg_catalog -c statement_timeout=60s");
  const auto opened = co_await Connection::open(clock, source, clock.now() + 5s);
  if (opened.has_error()) co_return false;
  const auto answer = co_await (*opened)->query(open_all_files, clock.now() + 60s);
  co_return answer.has_value();
}

}  // namespace spilo::pg
