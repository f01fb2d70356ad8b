#include "base/passwords.hpp"

#include <string>

namespace spilo::pg {

Async<void> prepare_for_passwords(Connection* session, TimePoint deadline) {
  // The first settings keep passwords out of the server's log and of pg_stat_activity. DDL triggers must
  // not refuse the grants. A login compares the bytes of names and passwords, so the server should not
  // convert them. But only a single-byte encoding accepts all bytes.
  const std::string settings = R"(
SET log_statement = none;
SET log_min_duration_statement = -1;
SET log_min_error_statement = panic;
SET log_min_duration_sample = -1;
SET log_transaction_sample_rate = 0;
SET track_activities = off;
SET session_replication_role = replica;
SELECT set_config('client_encoding', 'UTF8', false)
WHERE pg_encoding_max_length(pg_char_to_encoding(getdatabaseencoding())) > 1)";
  const auto done = co_await session->query(settings, deadline);
  if (done.has_error()) co_return done.error();
  co_return Result<void>{};
}

}  // namespace spilo::pg
