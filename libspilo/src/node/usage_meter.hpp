// Measures what only GET /metrics shows. A scrape needs no login, so one result serves for some
// seconds. A disk or a server that hangs delays a scrape by a second at most.
#pragma once

#include <memory>

#include "pg/base/options.hpp"
#include "rest/status_json.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::node {

class UsageMeter {
 public:
  boost::asio::awaitable<rest::Usage> measure(Clock& clock,
                                              pg::PgOptions options,
                                              bool asks_server);

 private:
  struct FromDisks;
  rest::Usage last_;
  TimePoint next_{};
  std::weak_ptr<FromDisks> reading_;  // not expired while a thread waits for a disk
};

}  // namespace spilo::node
