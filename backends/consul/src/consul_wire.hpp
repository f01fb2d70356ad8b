// Requests and answers of Consul's HTTP interface as text, without any I/O. No function here
// throws. Private to the adapter and its tests.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "core/base64.hpp"
#include "net/http.hpp"
#include "spilo/core/error.hpp"
#include "spilo/core/json.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::consul::wire {

// ---- addresses and durations --------------------------------------------------------------------
// Joins a path and the non-empty parts of a query:
// "/v1/kv/service/batman/?recurse&consistent&dc=east".
std::string target(std::string_view path, const std::vector<std::string>& query);
// Writes a duration as Go reads it: "30s", "1500ms".
std::string duration_text(Duration duration);
// Reads a duration as Go writes it: "10s", "24h0m0s", "1.5s", "500ms". Returns nothing if the text
// is no duration.
std::optional<Duration> parse_duration(std::string_view text);

// ---- sessions -----------------------------------------------------------------------------------
// Name of the node in Consul's catalogue that our sessions live on, such as "spilo-batman-n1"; see
// "Nodes" in consul_store.hpp. Characters other than letters, digits and "-" become "-". So two
// session names can give the same node. This does no harm, because the node is never removed.
std::string node_name(std::string_view session_name);
// The request that registers a node in Consul's catalogue. Consul reads the data centre only from
// the body of this request, not from the query.
std::string node_request(std::string_view node, std::string_view dc);
// True if Consul refused a session because the catalogue does not know the session's node. A wrong
// result does no harm, because registering an existing node again changes nothing.
bool is_node_unknown(std::string_view refusal) noexcept;

// Consul keeps keys locked for at most this time after the end of a session, whatever lock-delay it
// is given.
constexpr Duration lock_delay_max = std::chrono::seconds(60);
// The request that creates a session. If `checks` is empty, only the ttl ends the session, and not
// a flapping health check of the agent's node.
//
// With `node`, the session lives on our own node. It needs no lock-delay, because its holder stops
// before the lease ends.
//
// Without `node`, the session lives on the node of the server that answers, and can end with that
// node at any time. Its keys then stay locked for one ttl, until our lease has certainly expired.
// So the ttl must not be longer than lock_delay_max.
std::string session_request(std::string_view name,
                            std::string_view node,
                            Duration ttl,
                            const std::vector<std::string>& checks);
// Reads the ID of a new session from Consul's answer.
Result<SessionId> parse_session(std::string_view body);
// True if the answer of /v1/session/info lists the session.
Result<bool> parse_session_info(std::string_view body, const SessionId& session);
// The shortest ttl that the server accepts, if the refusal of a session names it ("…must be between
// [10s=24h0m0s]"). This is only a hint: the store tries that ttl, and the server decides.
std::optional<Duration> ttl_min_hint(std::string_view refusal);
// The shortest ttl that the server accepts, according to its answer to /v1/agent/self.
std::optional<Duration> parse_ttl_min(std::string_view body);

// ---- reading ------------------------------------------------------------------------------------
// Reads the header X-Consul-Index. Returns nothing if it is missing or no number: then the answer
// does not come from Consul.
std::optional<std::uint64_t> parse_index(std::string_view header);
// The times of a blocking query.
struct Wait {
  Duration time;    // how long Consul may wait
  Duration answer;  // how long we wait for the answer
  bool whole;       // the query takes all the time that is left: no answer means no change
};
// Plans a blocking query. `left` is the time until the deadline. If this is 10 s or more, the query
// ends before the deadline, so that its answer shows that the server is still alive. If it is less,
// the query takes all the time, and a missing answer means "no change".
Wait wait_within(Duration left) noexcept;
// Parses a list of keys. Error `protocol` names the entry that can't be understood.
Result<dcs::Snapshot> parse_list(std::string_view body, std::string_view base, std::uint64_t index);

// ---- transactions -------------------------------------------------------------------------------
// The session that each existing key is bound to, as far as we know. An empty ID: the key is not
// bound to a session. Each transaction checks these assumptions, so an outdated map only costs
// another attempt.
using Owners = std::map<std::string, SessionId, std::less<>>;
Owners owners_of(const dcs::Snapshot& snapshot);

// True if plan() has to know which session each key is bound to. The reason: a permanent put must
// release the key from its session, and Consul's operation "set" does not do that.
bool needs_owners(const dcs::Transaction& transaction) noexcept;

class Plan {
 public:
  enum class Part {
    requirement,  // what the caller requires
    belief,       // checks that the map of owners is right
    lock,         // binds the key to our session
    other,        // can't fail by itself
  };
  std::string body;
  std::vector<Part> parts;  // the part of each operation
};
// Translates a transaction into Consul's operations. If it changes a key several times, only the
// final change is sent. `flags` returns a new number for the field "Flags" of each write. Otherwise
// Consul would skip a write of the same value, but each put must give the key a new version.
Plan plan(const dcs::Transaction& transaction,
          std::string_view base,
          const SessionId& session,
          const Owners& owners,
          const std::function<std::uint64_t()>& flags);

// Returns the keys that a transaction wrote, and updates `owners`.
Result<dcs::Committed> parse_txn(std::string_view body,
                                 std::string_view base,
                                 const dcs::Transaction& transaction,
                                 Owners& owners);

// Why Consul did not carry out a transaction.
class Refusal {
 public:
  // If several operations failed, the reason that comes last here is reported. A wrong belief
  // outranks a refused lock, because it can be its cause.
  enum class Why {
    not_understood,  // the answer does not come from Consul
    lock,            // our session is gone, another one holds the key, or a lock-delay runs
    belief,          // a key is not bound as we assumed: read again
    requirement,     // a requirement did not hold
    denied,          // the token lacks a permission
  };
  Why why = Why::not_understood;
  std::string text;
};
Refusal parse_refusal(std::string_view body, const Plan& plan);

// ---- statuses -----------------------------------------------------------------------------------
// Creating, renewing and destroying a session are repeatable writes.
using Kind = net::Effect;
// The error for an HTTP status that does not answer the request. The text of the response is
// ignored. An unknown status is treated like a missing answer: unavailable for a read, ambiguous
// for a change.
errc meaning(int status, Kind kind) noexcept;
// True if Consul's leader refused the request because of its rate limit, so that nothing was
// changed. The status is 503, which proxies use for other errors, so the text decides.
bool is_rate_limit(int status, std::string_view body) noexcept;

}  // namespace spilo::consul::wire
