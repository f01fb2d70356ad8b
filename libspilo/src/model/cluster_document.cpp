#include "cluster_document.hpp"

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

#include "fitness.hpp"
#include "model/codec.hpp"
#include "upgrade.hpp"
#include "zones.hpp"

namespace spilo {
namespace {

bool holds_leader_key(const Member& member, const ClusterView& view) {
  return view.leader && view.leader->holder == member.name;
}

std::string role_in_document(const Member& member, const ClusterView& view, DocumentForm form) {
  const bool listing = form == DocumentForm::listing;
  const bool standby_cluster = view.config && view.config->standby_cluster;
  if (holds_leader_key(member, view)) {
    if (listing && member.role == "standby_leader") return "standby_leader";
    // If standby_cluster is configured but the leader can't be demoted, it is still a primary.
    return standby_cluster && member.role != "primary" ? "standby_leader" : "leader";
  }

  const bool synchronous =
      view.config && (view.config->synchronous_mode || view.config->quorum_mode);
  if (!synchronous || !view.sync.names(member.name)) return "replica";
  if (listing && (standby_cluster || view.sync.leader.empty())) return "replica";
  return view.config->quorum_mode ? "quorum_standby" : "sync_standby";
}

// Adds a WAL position and its lag. Both are "unknown" if the member reports no position.
void set_lsn_and_lag(json::Value& row, const std::string& prefix, Lsn lsn, Lsn newest) {
  if (lsn == Lsn{}) {
    row.set(prefix + "lsn", "unknown").set(prefix + "lag", "unknown");
    return;
  }
  const std::uint64_t lag = newest > lsn ? to_int(newest) - to_int(lsn) : 0;
  row.set(prefix + "lsn", to_text(lsn)).set(prefix + "lag", lag);
}

void set_member_details(json::Value& row, const Member& member) {
  if (member.pending_restart) row.set("pending_restart", true);
  if (member.pending_restart_reason.is_object())
    row.set("pending_restart_reason", member.pending_restart_reason);
  if (member.scheduled_restart.is_object()) row.set("scheduled_restart", member.scheduled_restart);
  if (const auto* tags = member.tags.all.as_object(); tags != nullptr && !tags->empty())
    row.set("tags", member.tags.all);
  if (member.left) row.set("left", true);
  if (!member.zone.empty()) row.set("site", member.zone);
  if (!member.unfit.empty()) row.set("unfit", lacks_json(member.unfit));
  if (member.replay_delay.count() > 0)
    row.set("replay_delay", std::int64_t{member.replay_delay.count()});
  if (!member.pending_version.empty()) row.set("pending_version", member.pending_version);

  if (!member.configuration_problem.empty())
    row.set("configuration_problem", member.configuration_problem);
  if (!member.sync_problem.empty()) row.set("sync_problem", member.sync_problem);
  if (!member.disk_problem.empty()) row.set("disk_problem", member.disk_problem);
  if (member.backup.is_object()) row.set("backup", member.backup);
}

json::Value member_document(const Member& member, const ClusterView& view, DocumentForm form) {
  const auto role = role_in_document(member, view, form);
  const bool shows_replication = role != "leader" && !member.replication_state.empty();
  auto row = json::Value::object();
  row.set("name", member.name.str()).set("role", role);
  row.set("state", shows_replication ? member.replication_state : member.state);
  row.set("api_url", member.api_url);
  if (const auto address = codec::parse_conn_url(member.conn_url))
    row.set("host", address->host).set("port", address->port);
  if (member.timeline != TimelineId{}) row.set("timeline", std::int64_t{to_int(member.timeline)});
  set_member_details(row, member);
  if (role == "leader") return row;

  if (!member.own_history.empty()) row.set("own_history", member.own_history);
  // The leader of a standby cluster can lag behind the external server.
  const bool leads = holds_leader_key(member, view);
  if (leads && member.outside_end == Lsn{}) return row;

  const Lsn newest = leads ? member.outside_end : view.status.optime;
  const Lsn highest = std::max({member.receive_lsn, member.replay_lsn, member.xlog_location});
  set_lsn_and_lag(row, "receive_", member.receive_lsn, newest);
  set_lsn_and_lag(row, "replay_", member.replay_lsn, newest);
  set_lsn_and_lag(row, "", form == DocumentForm::rest ? member.xlog_location : highest, newest);
  return row;
}

}  // namespace

json::Value cluster_document(const ClusterView& view, const Scope& scope, DocumentForm form) {
  std::vector<const Member*> members;
  for (const auto* list : {&view.members, &view.left})
    for (const auto& member : *list) members.push_back(&member);
  if (form == DocumentForm::rest) std::ranges::sort(members, std::less<>(), &Member::name);

  auto rows = json::Value::array();
  for (const auto* member : members) rows.push(member_document(*member, view, form));
  auto document = json::Value::object();
  document.set("members", std::move(rows));

  if (view.config && view.config->pause) document.set("pause", true);
  if (view.failover.requested() && view.failover.scheduled_at) {
    auto scheduled = json::Value::object();
    scheduled.set("at", codec::dump_wall_time(*view.failover.scheduled_at));
    if (!view.failover.leader.empty()) scheduled.set("from", view.failover.leader.str());
    if (!view.failover.candidate.empty()) scheduled.set("to", view.failover.candidate.str());
    document.set("scheduled_switchover", std::move(scheduled));
  }
  if (auto now = upgrade::describe(upgrade::parse_record(view.upgrade), view); !now.empty())
    document.set("upgrade", std::move(now));
  if (const auto fallback = zone_fallback(view); !fallback.empty())
    document.set("zone_problem", fallback);
  if (const auto vacant = view.config ? vacant_zones(*view.config, view) : ""; !vacant.empty())
    document.set("vacant_zones", vacant);
  document.set("scope", scope.str());
  return document;
}

}  // namespace spilo
