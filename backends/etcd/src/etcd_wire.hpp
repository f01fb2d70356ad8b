// etcd's JSON requests and answers, without any I/O. No function here throws. Private to the
// adapter and its tests.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "core/base64.hpp"
#include "net/http.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/json.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::etcd::wire {

using spilo::base64;
using spilo::from_base64;
// The first key after all keys that begin with `prefix`. This is `prefix` with its last byte
// increased by one, with carry.
std::string prefix_end(std::string_view prefix);

// ---- requests -----------------------------------------------------------------------------------
std::string range_request(std::string_view base, bool serializable);
std::string key_request(std::string_view key);  // a linearizable read
// Asks for one page of the keys below `base`, from the key `first` on, without their values.
std::string keys_request(std::string_view base, std::string_view first);
std::string count_request(std::string_view key);  // a linearizable read
// Deletes a key that never exists. This changes nothing, but it succeeds only if a quorum logs it.
std::string proof_request(std::string_view base);
// If the transaction changes a key several times, only the final change is sent, because etcd
// refuses to change a key twice in one transaction.
std::string txn_request(std::string_view base,
                        const dcs::Transaction& transaction,
                        const SessionId& session);
std::string grant_request(std::int64_t ttl_seconds);
std::string lease_request(const SessionId& session);  // for keepalive and revoke
// Watches the prefix `base`. If it does not end with a slash, watches only that key. Revision 0: from
// now on. `fragments`: etcd splits long messages. Only etcd 3.4 and later can do that.
std::string watch_request(std::string_view base, std::uint64_t start_revision, bool fragments);
std::string authenticate_request(std::string_view user, std::string_view password);

// ---- answers ------------------------------------------------------------------------------------
// proto3 JSON: 64-bit numbers are texts, and fields with default values are left out.
struct Header {
  std::uint64_t cluster_id = 0;
  std::uint64_t revision = 0;
  std::uint64_t raft_term = 0;
  std::uint64_t member_id = 0;
};
// A member of etcd, as etcd's own list of members shows it.
class MemberInfo {
 public:
  MemberInfo() = default;
  std::uint64_t id = 0;
  bool learner = false;  // it has no vote yet and refuses our requests
  std::vector<std::string> client_urls;
};
struct LeaseAnswer {
  SessionId id;
  std::int64_t ttl_seconds = 0;  // 0: the lease is gone
};
struct WatchMessage {
  Header header;
  bool created = false;
  bool canceled = false;
  // Not 0: etcd has ended the watch, because it no longer stores the revision at which the watch
  // was to begin.
  std::uint64_t compact_revision = 0;
  std::uint64_t newest = 0;  // the greatest revision of its events; 0: no events
  std::string reason;
  std::uint64_t watch_id = 0;
  // The events, if all are writes below `base`, and no event up to `newest` is still to come.
  std::vector<dcs::Entry> writes;
};
// etcd 3.4.23 has the version (3, 4).
struct ServerVersion {
  int major = 0;
  int minor = 0;
};

// The content of an answer with status 200. In a stream this is the object below "result",
// otherwise the whole document.
const json::Value& payload(const json::Value& document) noexcept;
Header header_of(const json::Value& answer) noexcept;
// Parses a list of keys. Error `protocol` names the entry that can't be understood.
Result<dcs::Snapshot> parse_range(const json::Value& answer, std::string_view base);
// Error `conflict`: a requirement of the transaction did not hold, so nothing was changed.
Result<dcs::Committed> parse_txn(const json::Value& answer,
                                 std::string_view base,
                                 const dcs::Transaction& transaction);
LeaseAnswer parse_lease(const json::Value& answer);
Result<WatchMessage> parse_watch(std::string_view line, std::string_view base = {});
Result<ServerVersion> parse_version(std::string_view body);
// The members that serve clients, from the answer of cluster/member/list, or from the page /members
// that a member shows at its peer address. Entries that can't be understood are left out, so the
// list may be empty.
std::vector<MemberInfo> parse_members(const json::Value& answer);
std::vector<MemberInfo> parse_peer_members(std::string_view body);
// Reads the answer of maintenance/status: the member's id (0: not given), and whether it is a
// learner. The answer has no URLs.
MemberInfo parse_status(std::string_view body);

// ---- refusals -----------------------------------------------------------------------------------
class Refusal {
 public:
  Refusal() = default;
  Refusal(int status, int code, std::string words)
      : http_status(status), grpc_code(code), text(std::move(words)) {}
  int http_status = 0;
  int grpc_code = -1;  // -1: none, so the answer does not come from etcd itself
  std::string text;
};
Refusal parse_refusal(int http_status, std::string_view body);

// The calls about a lease are repeatable writes.
using Kind = net::Effect;
// The error for a refusal. Only the gRPC code and the HTTP status decide, not the text. An unknown
// code is treated like a missing answer: ambiguous for a write, unavailable for a read.
errc meaning(const Refusal& refusal, Kind kind) noexcept;
// Returns the text of the refusal, with advice for the operator.
std::string with_advice(const Refusal& refusal);
// True if the request may succeed with a new authentication token.
bool wants_authentication(const Refusal& refusal) noexcept;

}  // namespace spilo::etcd::wire
