#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/algorithm/string/replace.hpp>
#include <limits>

#include "forecast.hpp"
#include "model/codec.hpp"
#include "model/verification.hpp"
#include "rest/status_json.hpp"
#include "status_facts.hpp"

namespace spilo::rest {
namespace {

// This is Patroni's order. The metric shows a state as its number in this list, and dashboards rely
// on these numbers.
constexpr std::array<std::string_view, 15> states = {"initializing new cluster",
                                                     "initdb failed",
                                                     "running custom bootstrap script",
                                                     "custom bootstrap failed",
                                                     "creating replica",
                                                     "running",
                                                     "starting",
                                                     "starting after custom bootstrap",
                                                     "start failed",
                                                     "restarting",
                                                     "restart failed",
                                                     "stopping",
                                                     "stopped",
                                                     "stop failed",
                                                     "crashed"};
constexpr std::string_view state_values =
    "# Values: 0=initdb, 1=initdb_failed, 2=custom_bootstrap, 3=custom_bootstrap_failed, "
    "4=creating_replica, 5=running, 6=starting, 7=bootstrap_starting, 8=start_failed, "
    "9=restarting, 10=restart_failed, 11=stopping, 12=stopped, 13=stop_failed, 14=crashed\n";

std::string escaped(std::string label) {
  boost::replace_all(label, "\\", "\\\\");
  boost::replace_all(label, "\"", "\\\"");
  boost::replace_all(label, "\n", "\\n");
  return label;
}

class Page {
 public:
  explicit Page(const PublicStatus& status)
      : labels_(fmt::format(R"({{scope="{}",name="{}"}})",
                            escaped(status.identity.scope.str()),
                            escaped(status.identity.node.str()))) {}

  void gauge(std::string_view name, std::string_view help, std::string_view value) {
    sample(name, help, "gauge", value);
  }
  void gauge(std::string_view name, std::string_view help, bool value) {
    sample(name, help, "gauge", value ? "1" : "0");
  }
  void counter(std::string_view name, std::string_view help, Lsn value) {
    sample(name, help, "counter", fmt::to_string(to_int(value)));
  }
  void by_volume(std::string_view name, std::string_view help, const Usage& usage) {
    if (usage.free_bytes.empty()) return;
    text_ += fmt::format("# HELP {0} {1}\n# TYPE {0} gauge\n", name, help);
    for (const auto& [volume, bytes] : usage.free_bytes)
      text_ += fmt::format("{}{},volume=\"{}\"}} {}\n",
                           name,
                           labels_.substr(0, labels_.size() - 1),
                           escaped(volume),
                           bytes);
  }
  std::string take() && { return std::move(text_); }

  void sample(std::string_view name,
              std::string_view help,
              std::string_view type,
              std::string_view value,
              std::string_view remark = {}) {
    text_ += fmt::format("# HELP {0} {1}\n{2}# TYPE {0} {3}\n{0}{4} {5}\n",
                         name,
                         help,
                         remark,
                         type,
                         labels_,
                         value);
  }

 private:
  std::string labels_;
  std::string text_;
};

// Writes each part of a version with two digits: "4.1.4" becomes "040104".
std::string version_digits(std::string_view version) {
  std::string out;
  while (!version.empty()) {
    const auto dot = version.find('.');
    out += fmt::format("{:0>2}", version.substr(0, dot));
    if (dot == std::string_view::npos) break;
    version.remove_prefix(dot + 1);
  }
  return out;
}

// Converts a time to seconds since 1970, with three decimals. Returns "0" if the text is not a
// time.
std::string epoch(std::string text) {
  const auto space = text.find(' ');
  if (space != std::string::npos) text[space] = 'T';
  const auto time = codec::parse_wall_time(text);
  if (!time) return "0";
  return fmt::format("{:.3f}", static_cast<double>(time->time_since_epoch().count()) / 1000.0);
}

std::string state_index(const PublicStatus& status) {
  const auto state = state_of(status);
  for (std::size_t i = 0; i < states.size(); ++i)
    if (states[i] == state) return fmt::to_string(i);
  return "-1";
}

void add_server(Page& page, const PublicStatus& status) {
  const NodeView node = server_answers(status) ? *status.node : NodeView{};
  const auto role = role_of(status);
  const bool primary = server_answers(status) && node.role == NodeView::Role::primary;
  const bool replica = server_answers(status) && node.role == NodeView::Role::replica;
  page.gauge(
      "patroni_postgres_running", "1 if PostgreSQL is running.", state_of(status) == "running");
  page.gauge("patroni_postmaster_start_time",
             "When PostgreSQL was started, in seconds since the epoch.",
             epoch(node.start_time));
  page.gauge("patroni_primary", "1 if this node is the primary.", role == "primary");
  page.gauge("patroni_master", "The name of patroni_primary up to Patroni 3.", role == "primary");
  page.counter("patroni_xlog_location",
               "Write-ahead log position of the primary, 0 on others.",
               primary ? node.flushed : Lsn{});
  page.gauge("patroni_standby_leader",
             "1 if this node leads a standby cluster.",
             role == "standby_leader");
  page.gauge("patroni_replica", "1 if this node is a replica.", role == "replica");
  const auto sync = replica ? sync_role(status, status.identity.node) : std::string_view();
  page.gauge(
      "patroni_sync_standby", "1 if this node is a synchronous standby.", sync == "sync_standby");
  page.gauge(
      "patroni_quorum_standby", "1 if this node is a quorum standby.", sync == "quorum_standby");
  const Lsn received = to_int(node.received) != 0 ? node.received : node.replayed;
  page.counter("patroni_xlog_received_location",
               "Write-ahead log position received, 0 on a primary.",
               replica ? received : Lsn{});
  page.counter("patroni_xlog_replayed_location",
               "Write-ahead log position replayed, 0 on a primary.",
               replica ? node.replayed : Lsn{});
  page.gauge("patroni_xlog_replayed_timestamp",
             "Commit time of the last replayed transaction, in seconds since the epoch.",
             replica ? epoch(node.replayed_timestamp) : "0");
  page.gauge("patroni_xlog_paused", "1 if replay is paused.", replica && node.replay_paused);
  if (node.server_version >= 90600) {
    const auto replication = replication_state_of(status);
    page.gauge("patroni_postgres_streaming",
               "1 if this replica streams its write-ahead log.",
               replication == "streaming");
    page.gauge("patroni_postgres_in_archive_recovery",
               "1 if this replica restores from the archive.",
               replication == "in archive recovery");
  }
  page.gauge("patroni_postgres_server_version",
             "Version of PostgreSQL, 0 if it is not running.",
             fmt::to_string(node.server_version));
  page.gauge("patroni_postgres_timeline",
             "Timeline of this node, 0 if unknown.",
             fmt::to_string(to_int(node.timeline)));
}

void add_cluster(Page& page, const PublicStatus& status, Instant at) {
  const auto* config = config_of(status);
  const bool failsafe_on = config == nullptr || config->failsafe_mode;
  const auto* failsafe =
      status.cluster && status.cluster->failsafe ? &*status.cluster->failsafe : nullptr;
  page.gauge("patroni_cluster_unlocked",
             "1 if no node holds the lock, as far as this node knows.",
             !has_fresh_view(status, at) || !status.cluster->leader);
  page.gauge("patroni_failsafe_mode_is_active",
             "1 if the node goes on without its store.",
             status.failsafe_active);
  page.gauge("patroni_failsafe_mode_enabled", "1 if failsafe_mode is on.", failsafe_on);
  page.gauge("patroni_failsafe_member",
             "1 if this node is listed in the failsafe key.",
             failsafe != nullptr && failsafe->count(status.identity.node) > 0);
  const auto seen =
      std::chrono::duration_cast<std::chrono::seconds>(status.store_last_seen.time_since_epoch());
  page.gauge("patroni_dcs_last_seen",
             "When the store answered last, in seconds since the epoch.",
             fmt::to_string(seen.count()));
  page.gauge("patroni_pending_restart",
             "1 if PostgreSQL needs a restart.",
             status.node && status.node->pending_restart);
  page.gauge(
      "spilo_logical_slots_lost",
      "Logical slots that PostgreSQL has invalidated: their consumers have lost changes.",
      fmt::to_string(
          status.node ? std::ranges::count_if(status.node->logical_slots, &LogicalSlot::lost) : 0));
  page.gauge("spilo_configuration_refused",
             "1 if PostgreSQL refuses a part of its configuration, or if a server refuses a login "
             "of this agent.",
             status.node && !status.node->configuration_problem.empty());
  page.gauge("spilo_sync_problem",
             "1 if this leader lacks a synchronous standby, or one does not confirm commits.",
             !status.sync_problem.empty());
  page.gauge("spilo_disk_problem",
             "1 if commits of this leader wait for a disk that hangs.",
             !status.disk_problem.empty());
  page.gauge("patroni_is_paused", "1 if automatic failover is paused.", is_paused(status));
}

// The node judges only itself, because a scrape asks no other member.
bool is_candidate(const PublicStatus& status, Instant at) {
  if (!status.cluster || is_paused(status) || holds_lock(status, at)) return false;
  Positions running;
  for (const auto& member : status.cluster->members)
    if (member.state == "running") running[member.name] = member.xlog_location;
  const auto& self = status.identity.node;
  return election_obstacle(*status.cluster, self, patroni_json(status, at), running).empty();
}

// Adds further facts that the rules in examples/prometheus need.
void add_risks(Page& page, const PublicStatus& status, Instant at) {
  page.gauge("spilo_failover_candidate",
             "1 if this node could be elected if the leader failed now.",
             is_candidate(status, at));
  page.gauge("spilo_needs_operator",
             "1 if the last decision of this node asks for an operator.",
             status.needs_operator);
  page.gauge("spilo_store_problem", "1 if the store does not answer.", !status.store_answers);
  page.gauge("spilo_guard_problem",
             "1 if the guard or a required watchdog does not work, so this node can't lead.",
             status.watchdog_failed);
  page.gauge("spilo_certificate_problem",
             "1 if a certificate of the agent has expired, or expires soon.",
             !status.identity.certificate_problem.empty());
  if (!status.node) return;
  const auto& node = *status.node;
  if (server_answers(status) && node.role == NodeView::Role::replica)
    page.gauge("spilo_replay_lag_bytes",
               "WAL of the leader that this replica has not replayed.",
               fmt::to_string(bytes_behind(leader_lsn(status), node.replayed)));
  if (server_answers(status) && node.role == NodeView::Role::replica && !node.delays_replay)
    page.gauge("spilo_replay_lag_seconds",
               "For how long this replica has had WAL that it has not replayed.",
               fmt::to_string(node.replay_delay.count()));
  page.gauge("spilo_archive_problem",
             "1 if the archiving of WAL fails, or has made no progress for a minute.",
             !node.archive_problem.empty());
  if (node.wal_room != std::numeric_limits<std::uint64_t>::max())
    page.gauge("spilo_wal_disk_free_bytes",
               "Free space on the disk of the WAL.",
               fmt::to_string(node.wal_room));
}

void add_usage(Page& page, const PublicStatus& status, const Usage& usage) {
  if (!status.node) return;
  const auto is_low = [](const auto& volume) { return volume.second < (64 << 20); };
  page.gauge("spilo_disk_low",
             "1 if the disk of the data, of the WAL or of a tablespace is almost full.",
             status.node->disk_low || std::ranges::any_of(usage.free_bytes, is_low));
  page.by_volume("spilo_disk_free_bytes",
                 "Free space for each volume: data, wal, and pg_tblspc/OID for a tablespace.",
                 usage);

  const auto number = [&](const char* key, std::string_view name, std::string_view help) {
    if (const auto value = usage.server.get_int(key))
      page.gauge(name, help, fmt::to_string(*value));
  };
  number("xid_age",
         "spilo_wraparound_age",
         "Age of the oldest transaction id or multixact id that is not frozen.");
  number("connections", "spilo_connections", "Connections of clients.");
  number("connection_limit",
         "spilo_connection_limit",
         "max_connections without the reserved connections.");
  number("slot_bytes", "spilo_slot_retained_bytes", "WAL that the oldest replication slot keeps.");
}

// Adds the ages of the last backup and of the last archived WAL, if the node has the setting
// `postgresql.backup_status`. An unknown age is left out.
void add_backup(Page& page, const PublicStatus& status, Instant at) {
  if (!status.node || !reports_backups(status.node->backup)) return;
  const auto& backup = status.node->backup;
  const auto now =
      std::chrono::duration_cast<std::chrono::seconds>(at.wall.time_since_epoch()).count();
  const auto age = [&](const char* key, std::string_view name, std::string_view help) {
    if (const auto time = backup.get_int(key))
      page.gauge(name, help, fmt::to_string(std::max<std::int64_t>(now - *time, 0)));
  };
  age("last", "spilo_backup_age_seconds", "Age of the last backup.");
  age("archived", "spilo_archived_wal_age_seconds", "Age of the last archived WAL.");
  page.gauge("spilo_backup_problem",
             "1 if backups or the archiving of WAL are late or fail.",
             !backup.get_string("problem").empty());
}

// Each node shows the state of the whole cluster, because any replica may verify the backups.
void add_verification(Page& page, const PublicStatus& status, Instant at) {
  if (!status.cluster) return;
  const auto all = cluster_verification(*status.cluster);
  if (!all.last && !all.failed) return;
  const auto now = std::chrono::floor<std::chrono::seconds>(at.wall.time_since_epoch()).count();
  if (all.last)
    page.gauge("spilo_backup_verified_age_seconds",
               "Time since a backup was last restored and checked by spilo-backup verify.",
               fmt::to_string(std::max<std::int64_t>(now - *all.last, 0)));
  page.gauge("spilo_backup_verification_problem",
             "1 if the last verification of a backup has failed.",
             !all.open_problem().empty());
}

}  // namespace

std::string metrics_text(const PublicStatus& status, Instant at, const Usage& usage) {
  Page page(status);
  page.gauge("patroni_version",
             "Version of the protocol, two digits a component.",
             version_digits(status.identity.version));
  add_server(page, status);
  add_cluster(page, status, at);
  add_risks(page, status, at);
  add_usage(page, status, usage);
  add_backup(page, status, at);
  add_verification(page, status, at);
  page.sample("patroni_postgres_state",
              "State of PostgreSQL as a number, -1 if unknown.",
              "gauge",
              state_index(status),
              state_values);
  page.gauge("patroni_failover_priority",
             "Failover priority of this node.",
             fmt::to_string(status.identity.tags.failover_priority));
  return std::move(page).take();
}

}  // namespace spilo::rest
