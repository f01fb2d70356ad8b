// The paths of the REST interface: one table for routing, for access control and for the page
// libspilo/manual/reference/rest.md.
#pragma once

#include <span>
#include <string_view>

namespace spilo::rest {

// The kinds of requests. RestApi has one branch for each.
enum class Action {
  health_check,
  liveness,
  readiness,
  show_node,
  show_cluster,
  show_history,
  show_config,
  show_failsafe,
  show_metrics,
  show_decisions,
  show_tasks,
  patch_config,
  replace_config,
  reload,
  restart,
  cancel_restart,
  switchover,
  cancel_switchover,
  failover,
  reinitialize,
  promise,
  show_upgrade,
  begin_upgrade,
  abort_upgrade,
  remove_member,
  wake_up,
};

enum class Caller {
  anybody,     // each client that reaches the port
  authorised,  // AccessControl decides
  member,      // authorised clients, and the members of the cluster
};

struct Route {
  std::string_view method;   // GET also means HEAD and OPTIONS
  std::string_view segment;  // the first part of the path
  Action action;
  Caller caller;
  std::string_view answer;    // for the table in libspilo/manual/reference/rest.md
  std::string_view statuses;  // for the same table
};

std::span<const Route> routes() noexcept;

// Returns the route of a request. A GET, HEAD or OPTIONS of an unknown path is a health check.
// Null: the request is not supported.
const Route* find_route(std::string_view method, std::string_view segment) noexcept;

}  // namespace spilo::rest
