#include "slots/subscriptions.hpp"

#include <fmt/format.h>

#include <chrono>

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

// The catalogue keeps the value as a person has spelled it.
constexpr const char* first_unprotected = R"(
SELECT quote_ident(subname), quote_ident(datname)
FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
WHERE subenabled AND lower(subsynccommit) NOT IN ('on', 'true', 'yes', '1', 'remote_apply')
ORDER BY 2, 1 LIMIT 1)";

}  // namespace

const std::string& Subscriptions::warning() {
  if (clock_.now() >= next_query_ && !background_.closed()) {
    next_query_ = clock_.now() + 30s;
    background_.spawn(ask(), "check the subscriptions");
  }
  return warning_;
}

Async<void> Subscriptions::ask() {
  const auto rows = co_await session_.ask(first_unprotected, clock_.now() + 5s);
  if (rows.has_error()) co_return rows.error();
  std::string found;
  if (!rows->empty())
    found = fmt::format(
        "a failover can lose rows of the subscription {0}. In the database {1}, run `ALTER "
        "SUBSCRIPTION {0} SET (synchronous_commit = on)`",
        rows->text(0, 0),
        rows->text(0, 1));
  if (!found.empty() && found != warning_ && !background_.closed()) log_.warning("{}", found);
  warning_ = std::move(found);
  co_return Result<void>{};
}

}  // namespace spilo::pg
