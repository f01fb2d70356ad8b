#include "rest/routes.hpp"

#include <algorithm>
#include <array>

namespace spilo::rest {
namespace {

constexpr auto anybody = Caller::anybody;
constexpr auto authorised = Caller::authorised;

constexpr std::array table = {
    Route{"GET",
          "liveness",
          Action::liveness,
          anybody,
          "whether the agent still works; the answer is only a status line",
          "200, 503"},
    Route{"GET",
          "readiness",
          Action::readiness,
          anybody,
          "whether the node leads, or streams with little lag (`?lag=10MB`, `?mode=write`); the "
          "answer is only a status line",
          "200, 503"},
    Route{"GET", "patroni", Action::show_node, anybody, "the node's status", "200"},
    Route{
        "GET",
        "cluster",
        Action::show_cluster,
        anybody,
        "all members with role, state, timeline and lag; `store_problem` while the store does not "
        "answer",
        "200, 503"},
    Route{"GET",
          "history",
          Action::show_history,
          anybody,
          "earlier timelines and their leaders",
          "200"},
    Route{"GET",
          "config",
          Action::show_config,
          anybody,
          "the cluster's configuration; only authorised clients see [all "
          "values](../security.md#secrets-in-the-configuration)",
          "200, 502"},
    Route{"GET",
          "failsafe",
          Action::show_failsafe,
          anybody,
          "members whose promises a leader without a store needs",
          "200, 502"},
    Route{"GET", "metrics", Action::show_metrics, anybody, "metrics for Prometheus", "200"},
    Route{"GET",
          "why",
          Action::show_decisions,
          anybody,
          "the latest decisions of the node and their reasons (`?since=N`)",
          "200"},
    Route{"GET",
          "tasks",
          Action::show_tasks,
          anybody,
          "long work on PostgreSQL, such as a copy, and its progress",
          "200"},
    Route{"GET",
          "upgrade",
          Action::show_upgrade,
          anybody,
          "phases, problems and notes of the last major upgrade",
          "200, 503"},
    // A node answers this path in page/. Without a node, RestApi treats it as an unknown path.
    Route{"GET",
          "status",
          Action::health_check,
          anybody,
          "the [status page](../monitoring.md#status-page) and its files",
          "200, 302, 404"},
    // A node answers the next paths in node/doctor/.
    Route{"GET",
          "work",
          Action::health_check,
          authorised,
          "the [running work](../operating.md#running-work) that a stop would terminate (`ddl`, "
          "`all`, `jobs`), and what the last planned stop has terminated",
          "200"},
    Route{"GET",
          "unlogged",
          Action::health_check,
          authorised,
          "on the primary, the unlogged tables that have rows (`databases`)",
          "200"},
    Route{"GET",
          "logins",
          Action::health_check,
          authorised,
          "the servers that [refuse](../security.md#refused-logins) this node's replication login "
          "(`refused`), the number of connected `routers`, and whether it has the `module`",
          "200"},
    Route{"GET",
          "overrides",
          Action::health_check,
          authorised,
          "the settings in which the node's `file` or `alter_system` overrides the cluster's "
          "configuration",
          "200"},
    Route{"GET",
          "doctor",
          Action::health_check,
          authorised,
          "the node's [findings](../doctor.md)",
          "200"},
    Route{"GET",
          "fitness",
          Action::health_check,
          authorised,
          "checks again what the node [lacks](../operating.md#unfit-members) (`unfit`); "
          "`incomplete` tells why the list may lack entries",
          "200"},
    Route{"GET",
          "sessions",
          Action::health_check,
          authorised,
          "on the leader, the sessions that the routers [can't "
          "move](../connecting.md#sessions-in-a-switchover) (`unmovable`), and whether each router "
          "has answered (`complete`)",
          "200, 503"},
    Route{
        "GET",
        "backends",
        Action::health_check,
        authorised,
        "the [sessions](../monitoring.md#sessions) of the node's server (`backends`), and whether "
        "each router has named its clients (`complete`)",
        "200, 503"},
    // A node answers this path in node/event_recorder.cpp.
    Route{"GET",
          "events",
          Action::health_check,
          authorised,
          "the cluster's [events](../monitoring.md#events), as this node has read them last",
          "200"},
    Route{"PATCH",
          "config",
          Action::patch_config,
          authorised,
          "changes the given keys of the cluster's configuration; `null` removes a key",
          "200, 400, 409, 422, 503"},
    Route{"PUT",
          "config",
          Action::replace_config,
          authorised,
          "replaces the cluster's configuration",
          "200, 400, 409, 422, 503"},
    Route{"POST",
          "reload",
          Action::reload,
          authorised,
          "reads the node's configuration file again",
          "202"},
    Route{"POST",
          "restart",
          Action::restart,
          authorised,
          "restarts PostgreSQL, now or later (`schedule`), under conditions (`role`, "
          "`postgres_version`, `restart_pending`); `no_terminate` and `spare_ddl` as for a "
          "switchover",
          "200, 202, 400, 409, 422, 500, 503"},
    Route{"DELETE",
          "restart",
          Action::cancel_restart,
          authorised,
          "cancels a scheduled restart",
          "200, 404"},
    Route{"POST",
          "switchover",
          Action::switchover,
          authorised,
          "hands over from `leader`, to `candidate` or to the best member of the zone `site` if "
          "given, now or later (`scheduled_at`); with "
          "`no_terminate`, gives up instead of terminating a long transaction, and with "
          "`spare_ddl` instead of terminating DDL; with `terminate`, the routers do not run the "
          "terminated work again",
          "200, 202, 400, 412, 422, 503"},
    Route{"DELETE",
          "switchover",
          Action::cancel_switchover,
          authorised,
          "cancels a scheduled switchover",
          "200, 404, 409, 503"},
    Route{"POST",
          "failover",
          Action::failover,
          authorised,
          "promotes `candidate`, also without a leader; with `led_by`, only if that member still "
          "leads",
          "200, 400, 412, 503"},
    Route{"POST",
          "upgrade",
          Action::begin_upgrade,
          authorised,
          "begins an upgrade `to` a major version, or only its `check`; `keep` names a member. "
          "Ends the choice with `finalize`, or with `rollback` and `accept_loss`",
          "200, 202, 400, 409, 422, 503"},
    Route{
        "DELETE", "upgrade", Action::abort_upgrade, authorised, "aborts it", "200, 404, 409, 503"},
    Route{"POST",
          "reinitialize",
          Action::reinitialize,
          authorised,
          "replaces the node's data with a new base backup (`force`, `from_leader`)",
          "200, 400, 503"},
    Route{"DELETE",
          "members",
          Action::remove_member,
          authorised,
          "with `/NAME`, on the leader: forgets a member that is gone, and drops its slots",
          "200, 404, 409, 503"},
    Route{"POST",
          "wakeup",
          Action::wake_up,
          Caller::member,
          "makes the agent read the store and decide now",
          "202"},
    Route{"POST",
          "failsafe",
          Action::promise,
          Caller::member,
          "asks for the promise not to take the lock; agents use it among themselves",
          "200, 400, 500, 502, 503"},
};

constexpr Route health_check{"GET", "", Action::health_check, anybody, "", ""};

bool is_read(std::string_view method) noexcept {
  return method == "GET" || method == "HEAD" || method == "OPTIONS";
}

}  // namespace

std::span<const Route> routes() noexcept {
  return table;
}

const Route* find_route(std::string_view method, std::string_view segment) noexcept {
  const bool read = is_read(method);
  if (read) method = "GET";
  const auto* const found = std::ranges::find_if(table, [&](const Route& route) {
    return route.method == method && route.segment == segment;
  });
  if (found != table.end()) return found;
  return read ? &health_check : nullptr;
}

}  // namespace spilo::rest
