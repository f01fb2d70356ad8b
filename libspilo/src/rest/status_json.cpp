#include "rest/status_json.hpp"

#include "model/cluster_document.hpp"
#include "model/codec.hpp"
#include "model/fitness.hpp"
#include "model/leaderless.hpp"
#include "model/public_settings.hpp"
#include "runtime/election_facts.hpp"
#include "spilo/version.hpp"
#include "status_facts.hpp"

namespace spilo::rest {
namespace {

json::Value lsn_json(Lsn lsn) {
  return json::Value(to_int(lsn));
}

json::Value text_or_null(const std::string& text) {
  return text.empty() ? json::Value() : json::Value(text);
}

json::Value xlog_json(const NodeView& node) {
  auto out = json::Value::object();
  if (node.role == NodeView::Role::primary) {
    out.set("location", lsn_json(node.flushed));
    return out;
  }
  const Lsn received = to_int(node.received) != 0 ? node.received : node.replayed;
  out.set("received_location", lsn_json(received));
  out.set("replayed_location", lsn_json(node.replayed));
  out.set("replayed_timestamp", text_or_null(node.replayed_timestamp));
  out.set("paused", node.replay_paused);
  return out;
}

json::Value replication_json(const std::vector<WalSender>& senders) {
  auto out = json::Value::array();
  for (const auto& sender : senders) {
    auto row = json::Value::object();
    row.set("usename", sender.user);
    row.set("application_name", sender.application_name);
    row.set("client_addr", text_or_null(sender.client_addr));
    row.set("state", sender.state);
    row.set("sync_state", sender.sync_state);
    row.set("sync_priority", sender.sync_priority);
    out.push(std::move(row));
  }
  return out;
}

void set_server_part(json::Value& out, const PublicStatus& status) {
  const NodeView& node = *status.node;
  out.set("postmaster_start_time", text_or_null(node.start_time));
  out.set("role", role_of(status));
  out.set("server_version", node.server_version);
  out.set("xlog", xlog_json(node));
  if (node.role == NodeView::Role::replica) {
    const auto sync = sync_role(status, status.identity.node);
    if (!sync.empty()) out.set(std::string(sync), true);
  }
  out.set("timeline",
          to_int(node.timeline) == 0 ? json::Value()
                                     : json::Value(std::int64_t{to_int(node.timeline)}));
  const auto replication_state = replication_state_of(status);
  if (!replication_state.empty()) out.set("replication_state", replication_state);
  if (!node.wal_senders.empty()) out.set("replication", replication_json(node.wal_senders));
}

// The logical slots from which a reader can continue on this server.
json::Value logical_slots_json(const NodeView& node) {
  auto out = json::Value::array();
  for (const auto& slot : node.logical_slots) {
    if (slot.lost) continue;
    auto row = json::Value::object();
    row.set("name", slot.name).set("database", slot.database).set("plugin", slot.plugin);
    out.push(std::move(row));
  }
  return out;
}

json::Value own_part(const PublicStatus& status, Instant at) {
  auto out = json::Value::object();
  out.set("version", SPILO_VERSION);
  out.set("can_hold", true);
  out.set("can_sign", true);
  out.set("rule", status.rule);
  out.set("summary", status.summary);
  out.set("outcome", std::string(ha::to_text(status.outcome)));
  if (status.needs_operator) out.set("needs_operator", true);
  if (status.config_loaded) out.set("config_loaded", codec::dump_version(*status.config_loaded));
  if (status.hands_over) out.set("hands_over", true);
  if (!status.task.empty()) out.set("task", status.task);
  if (status.copy != 0) {
    auto copy = json::Value::object();
    copy.set("id", status.copy);
    if (!status.copy_problem.empty()) copy.set("problem", status.copy_problem);
    out.set("reinitialize", std::move(copy));
  }
  if (!status.store_answers && !status.store_problem.empty())
    out.set("store_problem", status.store_problem);
  add_election_facts(out, status);
  if (status.node && !status.node->configuration_problem.empty())
    out.set("configuration_problem", status.node->configuration_problem);
  if (!status.sync_problem.empty()) out.set("sync_problem", status.sync_problem);
  if (!status.disk_problem.empty()) out.set("disk_problem", status.disk_problem);
  if (!status.failback.empty()) out.set("failback", status.failback);
  if (server_answers(status) && status.node->delays_replay) out.set("delays_replay", true);
  if (server_answers(status)) out.set("logical_slots", logical_slots_json(*status.node));
  const auto* key = status.cluster ? status.cluster->member(status.identity.node) : nullptr;
  if (key != nullptr && !key->unfit.empty()) out.set("unfit", lacks_json(key->unfit));
  if (holds_lock(status, at)) {
    if (status.token != 0) out.set("token", status.token);
    const auto left = status.lock_valid_until - at.now;
    out.set("lease_ms",
            std::int64_t{std::chrono::duration_cast<std::chrono::milliseconds>(left).count()});
  }
  return out;
}

}  // namespace

bool holds_lock(const PublicStatus& status, Instant at) noexcept {
  return status.holds_lock && at.now < status.lock_valid_until;
}

bool has_fresh_view(const PublicStatus& status, Instant at) noexcept {
  if (!status.cluster) return false;
  const auto* config = config_of(status);
  const Duration ttl = (config != nullptr ? config->timing : status.identity.timing).ttl;
  // While renewals and the watch show that nothing has changed, the agent does not read the store
  // again. So the last read can be old. Use the time of the store's last answer.
  return at.now < status.store_answered_at + ttl;
}

bool is_paused(const PublicStatus& status) noexcept {
  const auto* config = config_of(status);
  return config != nullptr && config->pause;
}

json::Value patroni_json(const PublicStatus& status, Instant at) {
  auto out = json::Value::object();
  out.set("state", state_of(status));
  if (server_answers(status)) {
    set_server_part(out, status);
  } else {
    out.set("role", role_of(status));
    // Other nodes compare their WAL with this replica's, although it accepts no connections yet.
    if (status.node && status.node->waits_for_primary && status.node->has_started()) {
      out.set("xlog", xlog_json(*status.node));
      out.set("timeline", std::int64_t{to_int(status.node->timeline)});
      if (status.node->streaming) out.set("replication_state", "streaming");
    }
  }
  if (is_paused(status)) out.set("pause", true);
  if (!has_fresh_view(status, at) || !status.cluster->leader) out.set("cluster_unlocked", true);
  if (status.failsafe_active) out.set("failsafe_mode_is_active", true);
  if (status.watchdog_failed) out.set("watchdog_failed", true);
  const auto seen =
      std::chrono::duration_cast<std::chrono::seconds>(status.store_last_seen.time_since_epoch());
  out.set("dcs_last_seen", std::int64_t{seen.count()});
  if (!status.identity.zone.empty()) out.set("site", status.identity.zone);
  const auto tags = published_tags(status.identity.tags);
  if (const auto* object = tags.as_object(); object != nullptr && !object->empty())
    out.set("tags", tags);
  if (status.node && !status.node->system_id.empty())
    out.set("database_system_identifier", status.node->system_id.str());
  if (status.node && status.node->pending_restart) {
    out.set("pending_restart", true);
    if (status.node->pending_restart_reason.is_object())
      out.set("pending_restart_reason",
              public_restart_reasons(status.node->pending_restart_reason));
  }
  auto about = json::Value::object();
  about.set("version", status.identity.version);
  about.set("scope", status.identity.scope.str());
  about.set("name", status.identity.node.str());
  out.set("patroni", std::move(about));
  if (status.cluster) {
    const auto* self = status.cluster->member(status.identity.node);
    if (self != nullptr && self->scheduled_restart.is_object()) {
      auto planned = self->scheduled_restart;
      planned.erase("postmaster_start_time");  // used only in the store
      out.set("scheduled_restart", std::move(planned));
    }
  }
  out.set("spilo", own_part(status, at));
  return out;
}

json::Value cluster_json(const PublicStatus& status) {
  // This node knows its own problems before the store does.
  ClusterView view = *status.cluster;
  for (auto* list : {&view.members, &view.left})
    for (auto& member : *list) {
      member.pending_restart_reason = public_restart_reasons(member.pending_restart_reason);
      if (member.name != status.identity.node) continue;
      member.sync_problem = status.sync_problem;
      member.disk_problem = status.disk_problem;
    }

  auto out = cluster_document(view, status.identity.scope, DocumentForm::rest);
  if (auto basis = leaderless_json(view); !basis.is_null()) out.set("leaderless", std::move(basis));
  if (!status.store_answers && !status.store_problem.empty())
    out.set("store_problem", status.store_problem);
  return out;
}

json::Value history_json(const PublicStatus& status) {
  auto out = json::Value::array();
  if (!status.cluster || !status.cluster->history) return out;
  for (const auto& line : *status.cluster->history) {
    auto row = json::Value::array();
    row.push(std::int64_t{to_int(line.timeline)});
    row.push(lsn_json(line.switch_lsn));
    row.push(line.reason);
    if (!line.timestamp.empty()) row.push(line.timestamp);
    if (!line.timestamp.empty() && !line.new_leader.empty()) row.push(line.new_leader);
    out.push(std::move(row));
  }
  return out;
}

std::optional<json::Value> failsafe_json(const PublicStatus& status) {
  if (!status.cluster || !status.cluster->failsafe) return std::nullopt;
  const auto* config = config_of(status);
  if (config != nullptr && !config->failsafe_mode) return std::nullopt;
  auto out = json::Value::object();
  for (const auto& [name, url] : *status.cluster->failsafe) out.set(name.str(), url);
  return out;
}

json::Value why_json(const PublicStatus& status,
                     const std::deque<DecisionRecord>& records,
                     std::uint64_t since) {
  auto rows = json::Value::array();
  std::uint64_t last = since;
  for (const auto& record : records) {
    if (record.sequence <= since) continue;
    last = record.sequence;
    auto row = json::Value::object();
    row.set("sequence", record.sequence);
    row.set("time", codec::dump_wall_time(record.wall));
    row.set("node", record.node.str());
    row.set("rule", record.rule);
    row.set("sentence", record.sentence);
    if (!record.last_sentence.empty() && record.last_sentence != record.sentence)
      row.set("last_sentence", record.last_sentence);
    row.set("event", record.event);
    row.set("inputs", record.inputs);
    rows.push(std::move(row));
  }
  auto out = json::Value::object();
  out.set("node", status.identity.node.str());
  out.set("scope", status.identity.scope.str());
  out.set("next", last);
  out.set("records", std::move(rows));
  return out;
}

json::Value tasks_json(const PublicStatus& status) {
  auto out = json::Value::object();
  out.set("task", status.task.empty() ? json::Value() : json::Value(status.task));
  out.set("state", state_of(status));
  out.set("role", role_of(status));
  out.set("rule", status.rule);
  out.set("summary", status.summary);
  return out;
}

}  // namespace spilo::rest
