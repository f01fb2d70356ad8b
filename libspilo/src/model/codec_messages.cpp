// The messages between members: the request for a promise, and the answer to GET /patroni.
#include <fmt/format.h>

#include <algorithm>

#include "codec_fields.hpp"
#include "model/codec.hpp"
#include "wal_padding.hpp"

namespace spilo::codec {
namespace {

Ballot ballot_in(const json::Value& own) {
  const auto grant = [&](std::string_view key) {
    return static_cast<std::uint64_t>(std::max<std::int64_t>(0, own.get_int(key).value_or(0)));
  };
  Ballot out{.fenced_in = grant("fenced_in"), .silent_in = grant("silent_in")};
  if (own.find("reaches_leader") != nullptr) out.reaches_leader = own.get_bool("reaches_leader");
  return out;
}

// True if the answer proves that the node does not lead. The role "demoted" proves it only while
// the server is down and no task works on it, because a leader that can't reach the store may be
// restarting its server. As long as it relies on failsafe promises, it may also restart a server that
// has crashed. A node that does not know the state of its server reports no role.
bool says_that_it_does_not_lead(const json::Value& answer) {
  const auto role = answer.get_string("role");
  const auto state = answer.get_string("state");
  if (role == "demoted")
    return (state == "stopped" || state == "crashed" || state == "start failed") &&
           !answer.get_bool("failsafe_mode_is_active");
  return !role.empty() && role != "primary" && role != "master" && role != "promoted" &&
         role != "uninitialized";
}

}  // namespace

json::Value dump_promise_ttl(Duration ttl) {
  return json::Value(std::int64_t{std::chrono::ceil<std::chrono::seconds>(ttl).count()});
}

FailsafeQuestion parse_failsafe_question(const json::Value& body) {
  FailsafeQuestion out;
  out.leader = NodeName(body.get_string("name"));
  out.conn_url = body.get_string("conn_url");
  out.ttl = parse_promise_ttl(body);
  out.optime = lsn_of(body.find("optime"));
  out.padding = padding_in(body);
  out.term =
      static_cast<std::uint64_t>(std::max<std::int64_t>(0, body.get_int("term").value_or(0)));
  for (const auto& [name, position] : json::members_of(body.find("slots")))
    if (const auto at = position.as_int(); at && *at > 0)
      out.slots[name] = Lsn{static_cast<std::uint64_t>(*at)};
  return out;
}

// Another node may answer, because its configuration file was copied with this address, or because the
// address has a new owner.
std::string other_node(const json::Value& status, const NodeName& node, const Scope& scope) {
  const auto* about = status.find("patroni");
  if (about == nullptr) return {};
  const auto name = about->get_string("name");
  if (!name.empty() && name != node.str())
    return name + " answers at the address of " + node.str() +
           ": check restapi.connect_address of both";
  const auto cluster = about->get_string("scope");
  if (!cluster.empty() && !scope.empty() && cluster != scope.str())
    return "a node of cluster " + cluster + " answers at its address";
  return {};
}

PeerStatus parse_peer_status(NodeName node, std::string_view body, const Scope& scope) {
  PeerStatus out;
  out.node = std::move(node);
  const auto parsed = json::parse(body);
  if (!parsed) {
    out.problem = "its answer is " + parsed.error().detail();
    return out;
  }
  out.problem = other_node(*parsed, out.node, scope);
  if (!out.problem.empty()) return out;
  const auto* about = parsed->find("patroni");
  out.named = about != nullptr && !about->get_string("name").empty();
  out.answered = parsed->is_object() && says_that_it_does_not_lead(*parsed);
  out.promised = parsed->get_bool("failsafe_mode_is_active");
  const auto* own = parsed->find("spilo");
  // libspilo also reports this role before it has looked at its data directory.
  out.no_data =
      own != nullptr ? own->get_bool("no_data") : parsed->get_string("role") == "uninitialized";
  if (own != nullptr) {  // reported even if the server is down
    out.home = own->get_string("home");
    out.timeline = timeline_of(own->find("timeline"));
    out.wal_timeline = timeline_of(own->find("wal_timeline"));
    out.starts_if_named = own->get_bool("starts_if_named");
    out.from_backup = own->get_bool("from_backup");
    out.read_failed = own->get_bool("read_failed");
    out.ballot = ballot_in(*own);
  }
  const auto* wal = parsed->find("wal");
  if (wal == nullptr || empty_object(*wal)) wal = parsed->find("xlog");
  if (wal == nullptr || !wal->is_object()) {
    const auto role = parsed->get_string("role");
    const auto state = parsed->get_string("state", "unknown");
    out.late = state == "running";
    out.starting = !role.empty() && role != "uninitialized" && state != "start failed" &&
                   state != "creating replica";
    out.problem = fmt::format("its answer shows no WAL position (state {})", state);
    return out;
  }
  out.reachable = true;
  const auto role = parsed->get_string("role");
  const bool primary =
      lsn_of(wal->find("location")) != Lsn{} || role == "primary" || role == "master";
  out.in_recovery = !primary;
  if (out.in_recovery) {
    out.replayed = lsn_of(wal->find("replayed_location"));
    out.lsn = std::max(lsn_of(wal->find("received_location")), out.replayed);
  }
  out.timeline = timeline_of(parsed->find("timeline"));
  out.watchdog_failed = parsed->get_bool("watchdog_failed");
  out.streaming = parsed->get_string("replication_state") == "streaming";
  out.busy = parsed->get_string("state", "running") != "running";
  if (own != nullptr) out.has_more = out.in_recovery && own->get_bool("replays_own_log");
  if (own != nullptr) out.wal_end = lsn_of(own->find("wal_end"));
  if (const auto* tags = parsed->find("tags")) {
    const auto read = parse_tags(*tags);
    out.nofailover = read.nofailover;
    out.failover_priority = read.failover_priority;
  }
  return out;
}

}  // namespace spilo::codec
