#include "control/cluster_document.hpp"

#include <algorithm>

#include "model/upgrade.hpp"
#include "spilo/model/codec.hpp"

namespace spilo::control {

namespace {

std::string role_of(const Member& member, const ClusterView& view) {
  if (view.leader && view.leader->holder == member.name) {
    const bool standby = member.role == "standby_leader" ||
                         (view.config && view.config->standby_cluster && member.role != "primary");
    return standby ? "standby_leader" : "leader";
  }
  const bool in_sync = view.config && view.config->synchronous_mode &&
                       !view.config->standby_cluster && !view.sync.leader.empty() &&
                       view.sync.names(member.name);
  if (!in_sync) return "replica";
  return view.config->quorum_mode ? "quorum_standby" : "sync_standby";
}

void set_position(json::Value& item, const std::string& prefix, Lsn lsn, Lsn optime) {
  const std::string lsn_key = prefix.empty() ? "lsn" : prefix + "_lsn";
  const std::string lag_key = prefix.empty() ? "lag" : prefix + "_lag";
  if (lsn == Lsn{}) {
    item.set(lsn_key, "unknown").set(lag_key, "unknown");
    return;
  }
  const std::int64_t lag =
      static_cast<std::int64_t>(to_int(optime)) - static_cast<std::int64_t>(to_int(lsn));
  item.set(lsn_key, to_text(lsn)).set(lag_key, std::max<std::int64_t>(0, lag));
}

json::Value member_document(const Member& member, const ClusterView& view) {
  json::Value item = json::Value::object();
  const std::string role = role_of(member, view);
  const bool shows_replication = role != "leader" && !member.replication_state.empty();
  item.set("name", member.name.str());
  item.set("role", role);
  item.set("state", shows_replication ? member.replication_state : member.state);
  item.set("api_url", member.api_url);
  if (const auto at = codec::parse_conn_url(member.conn_url))
    item.set("host", at->host).set("port", at->port);
  if (member.timeline != TimelineId{})
    item.set("timeline", static_cast<std::int64_t>(to_int(member.timeline)));
  if (member.pending_restart) item.set("pending_restart", true);
  if (!member.pending_restart_reason.is_null())
    item.set("pending_restart_reason", member.pending_restart_reason);
  if (!member.scheduled_restart.is_null()) item.set("scheduled_restart", member.scheduled_restart);
  if (!member.configuration_problem.empty())
    item.set("configuration_problem", member.configuration_problem);
  if (!member.sync_problem.empty()) item.set("sync_problem", member.sync_problem);
  if (!member.disk_problem.empty()) item.set("disk_problem", member.disk_problem);
  if (member.backup.is_object()) item.set("backup", member.backup);
  const auto* tags = member.tags.all.as_object();
  if (tags && !tags->empty()) item.set("tags", member.tags.all);
  const bool leads = view.leader && view.leader->holder == member.name;
  // The leader of a standby cluster has a lag, too: it can be behind the external server.
  const bool lags_outside = role == "standby_leader" && member.outside_end != Lsn{};
  if (!member.own_history.empty() && (!leads || role == "standby_leader"))
    item.set("own_history", member.own_history);
  if (!leads || lags_outside) {
    const Lsn newest = leads ? member.outside_end : view.status.optime;
    set_position(item, "receive", member.receive_lsn, newest);
    set_position(item, "replay", member.replay_lsn, newest);
    const Lsn last = std::max({member.receive_lsn, member.replay_lsn, member.xlog_location});
    set_position(item, "", last, newest);
  }
  return item;
}

}  // namespace

json::Value cluster_document(const ClusterView& view, const Scope& scope) {
  json::Value members = json::Value::array();
  for (const auto* list : {&view.members, &view.left})
    for (const auto& member : *list) members.push(member_document(member, view));
  json::Value document = json::Value::object();
  document.set("members", std::move(members));
  if (view.config && view.config->pause) document.set("pause", true);
  if (view.failover.requested() && view.failover.scheduled_at) {
    json::Value scheduled = json::Value::object();
    scheduled.set("at", codec::dump_wall_time(*view.failover.scheduled_at));
    if (!view.failover.leader.empty()) scheduled.set("from", view.failover.leader.str());
    if (!view.failover.candidate.empty()) scheduled.set("to", view.failover.candidate.str());
    document.set("scheduled_switchover", std::move(scheduled));
  }
  if (const auto record = upgrade::parse_record(view.upgrade); record.runs())
    document.set("upgrade", upgrade::describe(record, view));
  document.set("scope", scope.str());
  return document;
}

}  // namespace spilo::control
