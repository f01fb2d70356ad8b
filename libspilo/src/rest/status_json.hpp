// The answers of the REST interface, as pure functions of the node's published status. No I/O and
// no clock: the caller gives the time.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "rest/target.hpp"
#include "runtime/status_board.hpp"
#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"

namespace spilo::rest {

// The time at which a status is read: `now` is on the same clock as the leases, `wall` is date and
// time for display.
struct Instant {
  TimePoint now{};
  WallTime wall{};
};

// Whether we hold the lock at this moment: the status says so, and the lease has not expired since.
bool holds_lock(const PublicStatus& status, Instant at) noexcept;

// Whether the store has answered within the last ttl, so that the cluster's data in the status are
// current.
bool has_fresh_view(const PublicStatus& status, Instant at) noexcept;

bool is_paused(const PublicStatus& status) noexcept;

// GET /patroni, and the body of every health check. Patroni's keys come first, in Patroni's order.
// Keys that only libspilo has are below "spilo", among them rule, summary, task, token, lease_ms
// and reinitialize.
json::Value patroni_json(const PublicStatus& status, Instant at);

// GET /cluster. `status` must have a view of the cluster. While the store does not answer, this is
// the view that was read before, and the answer also has the key "store_problem".
json::Value cluster_json(const PublicStatus& status);

// GET /history: the rows of the key `history`; [] if there are none.
json::Value history_json(const PublicStatus& status);

// GET /failsafe: an object with the api_url of each member by name. Nothing if failsafe_mode is off
// or the key `failsafe` can't be used.
std::optional<json::Value> failsafe_json(const PublicStatus& status);

// GET /why: which rules decided on this node. Each record has a number. The answer has the records
// after the number `since`, oldest first, and the number to pass as `since` next time.
json::Value why_json(const PublicStatus& status,
                     const std::deque<DecisionRecord>& records,
                     std::uint64_t since);

// GET /tasks: the running task on PostgreSQL, and its progress.
json::Value tasks_json(const PublicStatus& status);

// What the node measures only for GET /metrics.
struct Usage {
  std::vector<std::pair<std::string, std::uint64_t>> free_bytes;  // by the name of the volume
  json::Value server;                                             // as pg::survey_usage(), or null
};

// GET /metrics: text for Prometheus.
std::string metrics_text(const PublicStatus& status, Instant at, const Usage& usage = Usage());

// The HTTP status of a health check, 200 or 503. An unknown path gets 503.
int health_status(const PublicStatus& status, Instant at, const Target& target);
int liveness_status(const PublicStatus& status, Instant at) noexcept;
int readiness_status(const PublicStatus& status, Instant at, const Target& target);

}  // namespace spilo::rest
