#include <limits>

#include "model/spelling.hpp"
#include "rest/status_json.hpp"
#include "status_facts.hpp"

namespace spilo::rest {
namespace {

constexpr std::int64_t unlimited = std::numeric_limits<std::int64_t>::max();

// Returns the highest lag that the request allows. As in Patroni, a value that can't be read means
// that there is no limit.
std::int64_t lag_limit(const Target& target, std::int64_t otherwise) {
  const auto text = target.find("lag");
  if (!text) return otherwise;
  return parse_bytes(json::Value(*text)).value_or(unlimited);
}

bool lags(Lsn leader, Lsn have, std::int64_t limit) noexcept {
  if (to_int(leader) <= to_int(have)) return false;
  const auto behind = to_int(leader) - to_int(have);
  return limit < 0 || behind > static_cast<std::uint64_t>(limit);
}

// `lag` can also be a time with a unit, such as 10s.
bool replays_late(const NodeView& node, const Target& target) {
  const json::Value text(target.find("lag").value_or(""));
  if (node.replay_delay.count() == 0 || parse_bytes(text)) return false;
  const auto limit = parse_duration(text);
  return limit && node.replay_delay > *limit;
}

bool replica_ok(const PublicStatus& status, const Target& target) {
  if (role_of(status) != "replica" || state_of(status) != "running") return false;
  if (status.identity.tags.noloadbalance) return false;
  // This server has commits that the cluster lacks. Clients that read from it would see different
  // data.
  const auto* self = status.cluster ? status.cluster->member(status.identity.node) : nullptr;
  if (self != nullptr && !self->own_history.empty()) return false;
  if (lags(leader_lsn(status), status.node->replayed, lag_limit(target, unlimited))) return false;
  if (replays_late(*status.node, target)) return false;
  const auto wanted = target.find("replication_state");
  return !wanted || *wanted == replication_state_of(status);
}

// Returns the value of a tag for the comparison with a request. Text stays as it is. Other values
// become lower-case text: "true", "1".
std::string tag_text(const json::Value& value) {
  if (const auto* text = value.as_string()) return *text;
  return lower_case(value.scalar_text());
}

bool tags_match(const PublicStatus& status, const Target& target) {
  const auto tags = published_tags(status.identity.tags);  // as GET /patroni shows them
  for (const auto& [name, wanted] : target.parameters()) {
    if (name.rfind("tag_", 0) != 0) continue;
    const auto* value = tags.find(std::string_view(name).substr(4));
    if (value == nullptr || tag_text(*value) != wanted) return false;
  }
  return true;
}

struct Roles {
  bool leader = false;
  bool primary = false;
  bool standby_leader = false;
};

Roles roles_of(const PublicStatus& status, Instant at) {
  Roles out;
  const auto role = role_of(status);
  if (holds_lock(status, at)) {
    out.leader = true;
    const auto* config = config_of(status);
    const bool standby = config != nullptr && config->standby_cluster && role != "primary";
    out.primary = !standby;
    out.standby_leader = standby && (role == "replica" || role == "standby_leader");
  } else if (!has_fresh_view(status, at) && is_paused(status)) {
    // While the cluster is paused, a server keeps its role even if the store does not answer. So
    // use the role of the running server.
    out.primary = role == "primary";
    out.standby_leader = role == "standby_leader";
    out.leader = out.primary || out.standby_leader;
  }
  return out;
}

// True if this server is about to shut down, so that load balancers must stop using it now:
// PostgreSQL refuses new clients as soon as its shutdown begins. False for a primary that still
// writes the checkpoint before its shutdown. Until that is complete, it serves its clients, and no
// other node can take over.
bool leaves(const PublicStatus& status) noexcept {
  const bool serves = status.node && status.node->accepts_writes();
  return status.stopping && !serves && !is_paused(status);
}

struct Verdict {
  bool ok = false;
  bool by_lock = false;  // the check is about the leader: tag filters don't apply
};

// These are Patroni's rules in Patroni's order. The first rule that matches the path decides.
Verdict judge(const PublicStatus& status, Instant at, const Target& target) {
  const std::string_view path = target.path();
  const Roles roles = roles_of(status, at);
  if (path.contains("standby_leader") || path.contains("standby-leader"))
    return {roles.standby_leader, true};
  if (path.contains("leader")) return {roles.leader, true};
  if (path.contains("master") || path.contains("primary") || path.contains("read-write") ||
      path == "/")
    return {roles.primary, true};
  if (path.contains("replica")) return {replica_ok(status, target)};
  const bool leads = roles.primary || roles.standby_leader;
  if (path.contains("read-only") && !path.contains("sync") && !path.contains("quorum"))
    return {leads || replica_ok(status, target)};
  if (path.contains("health")) return {state_of(status) == "running"};
  if (!has_fresh_view(status, at)) return {};
  const auto sync = sync_role(status, status.identity.node);
  const bool replica = replica_ok(status, target);
  if (path == "/sync" || path == "/synchronous") return {sync == "sync_standby" && replica};
  if (path == "/quorum") return {sync == "quorum_standby" && replica};
  if (path == "/async" || path == "/asynchronous") return {sync.empty() && replica};
  if (path == "/read-only-quorum") return {leads || (sync == "quorum_standby" && replica)};
  if (path == "/read-only-sync" || path == "/read-only-synchronous")
    return {leads || (sync == "sync_standby" && replica)};
  return {};
}

}  // namespace

int health_status(const PublicStatus& status, Instant at, const Target& target) {
  if (leaves(status)) return 503;
  const Verdict verdict = judge(status, at, target);
  return verdict.ok && (verdict.by_lock || tags_match(status, target)) ? 200 : 503;
}

int liveness_status(const PublicStatus& status, Instant at) noexcept {
  return is_paused(status) || at.now < status.alive_until ? 200 : 503;
}

int readiness_status(const PublicStatus& status, Instant at, const Target& target) {
  if (leaves(status)) return 503;
  if (holds_lock(status, at)) return 200;
  const Lsn leader = leader_lsn(status);
  if (!has_fresh_view(status, at) && told_by_upstream(status) == Lsn{})
    return status.failsafe_active ? 200 : 503;
  if (state_of(status) != "running" || replication_state_of(status) != "streaming") return 503;
  if (replays_late(*status.node, target)) return 503;
  const auto* config = config_of(status);
  const std::int64_t otherwise =
      config != nullptr ? config->maximum_lag_on_failover : DynamicConfig().maximum_lag_on_failover;
  const bool written = target.find("mode") == std::string_view("write");
  const Lsn have = written ? status.node->received : status.node->replayed;
  return lags(leader, have, lag_limit(target, otherwise)) ? 503 : 200;
}

}  // namespace spilo::rest
