// Converts the values of the keys in the store (libspilo/manual/reference/keys.md) from and to text. The parse
// functions accept any text: what can't be parsed counts as absent. The dump functions write the
// form that Patroni expects.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "model/cluster_view.hpp"
#include "model/peer_status.hpp"

namespace spilo::codec {

Member parse_member(NodeName name, std::string_view text);
std::string dump_member(const Member& member);

FailoverRequest parse_failover(std::string_view text);      // also the old form "leader:candidate"
std::string dump_failover(const FailoverRequest& request);  // {} when nothing is requested

SyncState parse_sync(std::string_view text);
std::string dump_sync(const SyncState& sync);

std::optional<std::vector<HistoryLine>> parse_history(std::string_view text);
std::string dump_history(const std::vector<HistoryLine>& lines);

ClusterStatus parse_status(std::string_view text);  // also a bare integer (legacy)
std::string dump_status(const ClusterStatus& status);

std::optional<std::map<NodeName, std::string>> parse_failsafe(std::string_view text);
std::string dump_failsafe(const std::map<NodeName, std::string>& members);
// The ttl in the body of POST /failsafe, in seconds, rounded up.
json::Value dump_promise_ttl(Duration ttl);
// Reads the body of POST /failsafe. A ttl of more than a day counts as absent, because no store
// grants one.
FailsafeQuestion parse_failsafe_question(const json::Value& body);

Term parse_term(std::string_view text);
std::string dump_term(const Term& term);
std::vector<LogPosition> parse_losses(std::string_view text);
std::string dump_losses(const std::vector<LogPosition>& losses);

// `status` is the answer to GET `api_url` of `node`. If it comes from another node, returns a sentence
// that names that node, else an empty text. Patroni before 3.1 does not tell its name.
std::string other_node(const json::Value& status, const NodeName& node, const Scope& scope);

// Reads the answer to GET `api_url`. If the answer has neither a `wal` nor an `xlog` object, it
// shows no WAL position, and the node counts as unreachable.
PeerStatus parse_peer_status(NodeName node, std::string_view body, const Scope& scope = {});

// Reads a date and time in ISO 8601 with an offset, the form that Patroni writes.
std::optional<WallTime> parse_wall_time(std::string_view text);
// Returns the version of a key as text, which may only be compared for equality.
std::string dump_version(dcs::Version version);
// Returns a text such as 2026-05-06T07:08:09.123000+00:00, without the fraction if it is zero.
std::string dump_wall_time(WallTime time);

// The server in a URL like postgres://host:port/database. parse_conn_url() returns nothing for text
// of another form.
struct HostPort {
  std::string host;
  int port = 5432;
  bool operator==(const HostPort&) const = default;
};
std::optional<HostPort> parse_conn_url(std::string_view url);
std::string to_text(const HostPort& at);  // "host:port", IPv6 in brackets

// The name of a member's physical slot (libspilo/manual/replication.md, "Slots").
std::string slot_name(const NodeName& member);
// Whether PostgreSQL accepts the text as the name of a slot.
bool is_slot_name(std::string_view text) noexcept;

}  // namespace spilo::codec
