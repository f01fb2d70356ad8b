// Values that several answers compute from the published status. Private to rest/ and page/.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>

#include "rest/status_json.hpp"

namespace spilo::rest {

inline const DynamicConfig* config_of(const PublicStatus& status) noexcept {
  return status.cluster && status.cluster->config ? &*status.cluster->config : nullptr;
}

// True if the server answered the last observation with data. False if it only refused the
// connection.
inline bool server_answers(const PublicStatus& status) noexcept {
  return status.node && status.node->running() && status.node->server_version != 0;
}

inline std::string state_of(const PublicStatus& status) {
  if (status.state.empty()) return "unknown";
  if (status.state == "running" && !server_answers(status)) return "unknown";
  return status.state;
}

// The server's role. While the server answers, this is the role that SQL reports. SQL does not show
// whether a replica is a standby leader, so that is taken from the published status.
inline std::string role_of(const PublicStatus& status) {
  if (!server_answers(status)) return status.role.empty() ? "uninitialized" : status.role;
  if (status.node->role == NodeView::Role::primary) return "primary";
  return status.role == "standby_leader" ? "standby_leader" : "replica";
}

inline std::string replication_state_of(const PublicStatus& status) {
  if (!server_answers(status) || status.node->role != NodeView::Role::replica) return {};
  if (status.node->streaming) return "streaming";
  return status.node->restore_command.empty() ? std::string() : "in archive recovery";
}

// The role of a member according to the store's key `sync`: "sync_standby", "quorum_standby" or
// nothing.
inline std::string_view sync_role(const PublicStatus& status, const NodeName& name) noexcept {
  const auto* config = config_of(status);
  if (config == nullptr || !(config->synchronous_mode || config->quorum_mode)) return {};
  if (!status.cluster->sync.names(name)) return {};
  return config->quorum_mode ? "quorum_standby" : "sync_standby";
}

inline Lsn told_by_upstream(const PublicStatus& status) noexcept {
  return status.node ? status.node->upstream_end : Lsn{};
}

// The highest WAL position that the primary is known to have written. It comes from the store or
// from this server's upstream.
inline Lsn leader_lsn(const PublicStatus& status) noexcept {
  const Lsn optime = status.cluster ? status.cluster->status.optime : Lsn{};
  return std::max(optime, told_by_upstream(status));
}

// How many bytes of the WAL up to `end` are missing at the position `have`.
inline std::uint64_t bytes_behind(Lsn end, Lsn have) noexcept {
  return end > have ? to_int(end) - to_int(have) : 0;
}

}  // namespace spilo::rest
