#include "etcd_wire.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "../../open_store/src/transactions.hpp"
#include "core/numbers.hpp"
#include "model/json_parts.hpp"

namespace spilo::etcd::wire {
namespace {

// In proto3 JSON a 64-bit number is a text, and a 32-bit number is a number. A missing field means
// zero.
std::uint64_t number(const json::Value& object, std::string_view name) noexcept {
  const auto* value = object.find(name);
  if (value == nullptr) return 0;
  if (const auto integer = value->as_int())
    return *integer < 0 ? 0 : static_cast<std::uint64_t>(*integer);
  const auto* text = value->as_string();
  return text == nullptr ? 0 : exact_number<std::uint64_t>(*text).value_or(0);
}

dcs::Version version_of(const json::Value& kv) noexcept {
  return dcs::Version{number(kv, "create_revision"), number(kv, "mod_revision")};
}

std::string full_key(std::string_view base, std::string_view key) {
  return base64(std::string(base).append(key));
}

void append(std::string& list, std::string_view item) {
  if (!list.empty()) list += ',';
  list += item;
}

}  // namespace

std::string prefix_end(std::string_view prefix) {
  std::string end(prefix);
  while (!end.empty()) {
    const auto last = static_cast<unsigned char>(end.back());
    if (last < 0xff) {
      end.back() = static_cast<char>(last + 1);
      return end;
    }
    end.pop_back();
  }
  return std::string(1, '\0');  // etcd's way to say "to the end of all keys"
}

// ---- requests -----------------------------------------------------------------------------------

std::string range_request(std::string_view base, bool serializable) {
  return fmt::format(R"({{"key":"{}","range_end":"{}"{}}})",
                     base64(base),
                     base64(prefix_end(base)),
                     serializable ? R"(,"serializable":true)" : "");
}

std::string keys_request(std::string_view base, std::string_view first) {
  return fmt::format(R"({{"key":"{}","range_end":"{}","keys_only":true,"limit":2000}})",
                     base64(first),
                     base64(prefix_end(base)));
}

std::string count_request(std::string_view key) {
  return fmt::format(R"({{"key":"{}","count_only":true}})", base64(key));
}

std::string key_request(std::string_view key) {
  return fmt::format(R"({{"key":"{}"}})", base64(key));
}

std::string proof_request(std::string_view base) {
  return key_request(base);
}

std::string txn_request(std::string_view base,
                        const dcs::Transaction& transaction,
                        const SessionId& session) {
  std::string compare;
  for (const auto& [key, condition] : transaction.requirements()) {
    const auto name = full_key(base, key);
    const bool absent = condition.kind() == dcs::Condition::Kind::absent;
    append(
        compare,
        fmt::format(R"({{"key":"{}","result":"EQUAL","target":"CREATE","create_revision":"{}"}})",
                    name,
                    absent ? 0 : condition.version().era));
    if (!absent)
      append(compare,
             fmt::format(R"({{"key":"{}","result":"EQUAL","target":"MOD","mod_revision":"{}"}})",
                         name,
                         condition.version().count));
  }
  std::string success;
  for (const auto& [key, value, binding] : dcs::final_changes(transaction)) {
    const auto name = full_key(base, key);
    if (!value) {
      append(success, fmt::format(R"({{"request_delete_range":{{"key":"{}"}}}})", name));
      continue;
    }
    append(success,
           fmt::format(R"({{"request_put":{{"key":"{}","value":"{}","lease":"{}"}}}})",
                       name,
                       base64(*value),
                       binding == dcs::Binding::session ? session.str() : "0"));
    // Only etcd knows at which revision the key was created. Read this revision in the same
    // transaction, so that no other client can change the key in between.
    if (!dcs::requires_absent(transaction, key))
      append(success, fmt::format(R"({{"request_range":{{"key":"{}","keys_only":true}}}})", name));
  }
  // If a transaction has no operations, the member answers from its own state, which can be old. So
  // add a read, which makes etcd ask the quorum first.
  if (success.empty())
    success = fmt::format(R"({{"request_range":{{"key":"{}","keys_only":true}}}})", base64(base));
  return fmt::format(R"({{"compare":[{}],"success":[{}]}})", compare, success);
}

std::string grant_request(std::int64_t ttl_seconds) {
  return fmt::format(R"({{"TTL":"{}"}})", ttl_seconds);
}
std::string lease_request(const SessionId& session) {
  return fmt::format(R"({{"ID":"{}"}})", session.str());
}
std::string watch_request(std::string_view base, std::uint64_t start_revision, bool fragments) {
  return fmt::format(
      R"({{"create_request":{{"key":"{}","range_end":"{}","start_revision":"{}"{}}}}})",
      base64(base),
      base.ends_with('/') ? base64(prefix_end(base)) : "",
      start_revision,
      fragments ? R"(,"fragment":true)" : "");
}
std::string authenticate_request(std::string_view user, std::string_view password) {
  auto request = json::Value::object();
  request.set("name", user).set("password", password);
  return json::dump(request);
}

// ---- answers ------------------------------------------------------------------------------------

const json::Value& payload(const json::Value& document) noexcept {
  const auto* result = document.find("result");
  return result != nullptr && result->is_object() ? *result : document;
}

Header header_of(const json::Value& answer) noexcept {
  Header out;
  if (const auto* header = answer.find("header")) {
    out.cluster_id = number(*header, "cluster_id");
    out.revision = number(*header, "revision");
    out.raft_term = number(*header, "raft_term");
    out.member_id = number(*header, "member_id");
  }
  return out;
}

namespace {

// Returns nothing for a key that is not below `base`, or has no revisions.
std::optional<dcs::Entry> entry_of(const json::Value& kv, std::string_view base) {
  const auto key = from_base64(kv.get_string("key"));
  auto value = from_base64(kv.get_string("value"));
  const auto version = version_of(kv);
  if (!key || !value || !key->starts_with(base) || version.era == 0 || version.count == 0)
    return {};
  const auto lease = number(kv, "lease");
  return dcs::Entry(key->substr(base.size()),
                    std::move(*value),
                    version,
                    lease == 0 ? SessionId() : SessionId(std::to_string(lease)));
}

// Returns the events of a watch as entries. Empty: one of them is not a write.
std::vector<dcs::Entry> writes_in(const json::Array& events, std::string_view base) {
  std::vector<dcs::Entry> writes;
  for (const auto& event : events) {
    const auto* kv = event.find("kv");
    if (kv == nullptr || event.get_string("type") == "DELETE") return {};
    auto entry = entry_of(*kv, base);
    if (!entry) return {};
    writes.push_back(std::move(*entry));
  }
  return writes;
}

}  // namespace

Result<dcs::Snapshot> parse_range(const json::Value& answer, std::string_view base) {
  const auto header = header_of(answer);
  if (header.revision == 0)
    return Error(errc::protocol, "the answer to a range request has no revision in its header");
  std::vector<dcs::Entry> entries;
  const auto* kvs = answer.find("kvs");
  const auto* list = kvs != nullptr ? kvs->as_array() : nullptr;
  if (kvs != nullptr && list == nullptr)
    return Error(errc::protocol, "\"kvs\" of a range answer is no list");
  if (list != nullptr) entries.reserve(list->size());
  for (std::size_t i = 0; list != nullptr && i < list->size(); ++i) {
    auto entry = entry_of((*list)[i], base);
    if (!entry)
      return Error(
          errc::protocol,
          fmt::format(
              "key {} of {} in the answer to a range request is not below {}, or has no revisions",
              i,
              list->size(),
              base));
    entries.push_back(std::move(*entry));
  }
  return dcs::Snapshot(std::move(entries), dcs::Index{header.revision}, true);
}

Result<dcs::Committed> parse_txn(const json::Value& answer,
                                 std::string_view base,
                                 const dcs::Transaction& transaction) {
  const auto header = header_of(answer);
  if (header.revision == 0)
    return Error(errc::protocol, "the answer to a transaction has no revision in its header");
  if (!answer.get_bool("succeeded"))
    return Error(errc::conflict, "a requirement of the transaction did not hold");
  std::vector<std::pair<std::string, dcs::Version>> read;
  for (const auto& response : json::items_of(answer.find("responses"))) {
    const auto& found = json::items_of(response.find_path("response_range.kvs"));
    if (found.empty()) continue;
    const auto key = from_base64(found.front().get_string("key"));
    if (key && key->starts_with(base))
      read.emplace_back(key->substr(base.size()), version_of(found.front()));
  }
  std::vector<std::pair<std::string, dcs::Version>> written;
  for (const auto& [key, value, binding] : dcs::final_changes(transaction)) {
    if (!value) continue;
    if (dcs::requires_absent(transaction, key)) {
      written.emplace_back(key, dcs::Version{header.revision, header.revision});
      continue;
    }
    const auto at = std::ranges::find(read, key, &std::pair<std::string, dcs::Version>::first);
    if (at == read.end() || at->second.count != header.revision || at->second.era == 0)
      return Error(
          errc::protocol,
          fmt::format("the transaction was done at revision {}, but its answer does not show "
                      "the revisions of {}",
                      header.revision,
                      key));
    written.push_back(*at);
  }
  return dcs::Committed(std::move(written));
}

LeaseAnswer parse_lease(const json::Value& answer) {
  LeaseAnswer out;
  if (const auto id = number(answer, "ID"); id != 0) out.id = SessionId(std::to_string(id));
  // number() turns a negative TTL into zero. Both mean that the lease is gone.
  out.ttl_seconds =
      static_cast<std::int64_t>(std::min<std::uint64_t>(number(answer, "TTL"), 1u << 30));
  return out;
}

Result<WatchMessage> parse_watch(std::string_view line, std::string_view base) {
  const auto document = json::parse(line);
  if (document.has_error()) return document.error().in("a line of a watch");
  if (document->find("error") != nullptr) {
    const auto refusal = parse_refusal(200, line);
    return Error(meaning(refusal, Kind::read), "the watch ended: " + refusal.text);
  }
  const auto* result = document->find("result");
  if (result == nullptr || !result->is_object())
    return Error(errc::protocol, "a line of a watch has neither a result nor an error");
  WatchMessage out;
  out.header = header_of(*result);
  out.watch_id = number(*result, "watch_id");
  out.created = result->get_bool("created");
  out.canceled = result->get_bool("canceled");
  out.compact_revision = number(*result, "compact_revision");
  out.reason = result->get_string("cancel_reason");
  const auto& events = json::items_of(result->find("events"));
  for (const auto& event : events)
    if (const auto* kv = event.find("kv"))
      out.newest = std::max(out.newest, number(*kv, "mod_revision"));
  // More events up to the header's revision can follow a fragment, or a watch that catches up.
  if (out.newest == out.header.revision && !result->get_bool("fragment"))
    out.writes = writes_in(events, base);
  // An event is a change even if its revision can't be read. So use at least the revision in the
  // header.
  if (!events.empty()) out.newest = std::max(out.newest, out.header.revision);
  return out;
}

Result<ServerVersion> parse_version(std::string_view body) {
  const std::string text = json::parse_or_null(body).get_string("etcdserver");
  ServerVersion out;
  const auto* end = text.data() + text.size();
  const auto major = std::from_chars(text.data(), end, out.major);
  if (major.ec == std::errc() && major.ptr != end && *major.ptr == '.') {
    const auto minor = std::from_chars(major.ptr + 1, end, out.minor);
    if (minor.ec == std::errc() && out.major >= 0 && out.minor >= 0) return out;
  }
  // A server written in Go answers with this text if it expected TLS.
  constexpr std::string_view wrong_scheme = "HTTP request to an HTTPS server";
  if (body.contains(wrong_scheme))
    return Error(errc::protocol,
                 "it speaks TLS: its address must begin with https (protocol: https)");
  return Error(errc::protocol,
               "the answer to /version names no etcd version: is this an etcd server?");
}

namespace {

std::vector<MemberInfo> members_in(const json::Value* list, std::string_view id_name) {
  std::vector<MemberInfo> out;
  for (const auto& item : json::items_of(list)) {
    MemberInfo member;
    member.id = number(item, id_name);
    member.learner = item.get_bool("isLearner");
    for (const auto& url : json::items_of(item.find("clientURLs")))
      if (const auto* text = url.as_string()) member.client_urls.push_back(*text);
    // A member that was added but has not started yet has no client URL.
    if (!member.client_urls.empty()) out.push_back(std::move(member));
  }
  return out;
}

}  // namespace

std::vector<MemberInfo> parse_members(const json::Value& answer) {
  return members_in(answer.find("members"), "ID");
}

std::vector<MemberInfo> parse_peer_members(std::string_view body) {
  const auto document = json::parse(body);
  return members_in(document ? &*document : nullptr, "id");
}

MemberInfo parse_status(std::string_view body) {
  const auto document = json::parse_or_null(body);
  MemberInfo out;
  out.id = header_of(document).member_id;
  out.learner = document.get_bool("isLearner");
  return out;
}

// ---- refusals -----------------------------------------------------------------------------------

Refusal parse_refusal(int http_status, std::string_view body) {
  const auto document = json::parse(body);
  if (document.has_value()) {
    const auto* error = document->find("error");
    // In a stream "error" is an object that contains the code. Otherwise "error" is a text, and the
    // code stands beside it.
    const auto& holder = error != nullptr && error->is_object() ? *error : *document;
    auto text = holder.get_string("message");
    if (text.empty() && error != nullptr && error->as_string() != nullptr)
      text = *error->as_string();
    for (const auto* name : {"code", "grpc_code"})
      if (const auto code = holder.get_int(name); code && *code > 0 && *code < 1000)
        return Refusal(http_status, static_cast<int>(*code), std::move(text));
    if (!text.empty()) return Refusal(http_status, -1, std::move(text));
  }
  return Refusal(http_status, -1, std::string(body.substr(0, 200)));
}

namespace {

struct Meaning {
  int grpc_code;
  errc read;
  errc write;
  errc lease;
};
// All error codes of gRPC (google.golang.org/grpc/codes), one row each.
constexpr Meaning meanings[] = {
    // cancelled: etcd stopped waiting before the operation was complete, so a write may still take
    // effect
    {1, errc::unavailable, errc::ambiguous, errc::ambiguous},
    // unknown: etcd also answers this when it loses its leader, so a write may still take effect
    {2, errc::unavailable, errc::ambiguous, errc::ambiguous},
    // invalid argument: etcd refused the request before anything was done (too large, duplicate
    // key)
    {3, errc::invalid_argument, errc::invalid_argument, errc::invalid_argument},
    {4, errc::unavailable, errc::ambiguous, errc::ambiguous},  // deadline exceeded
    // not found: only a lease can be missing, because our requests name nothing else that must
    // exist
    {5, errc::unavailable, errc::session_lost, errc::session_lost},
    {6, errc::unavailable, errc::ambiguous, errc::ambiguous},  // already exists
    {7, errc::denied, errc::denied, errc::denied},             // permission denied
    // resource exhausted, for one of two reasons. Too many requests: etcd refused this one before
    // anything was done. No space left: the write that crosses this limit is done, but gets the
    // same answer.
    {8, errc::unavailable, errc::ambiguous, errc::unavailable},
    {9, errc::unavailable, errc::unavailable, errc::unavailable},  // failed precondition
    {10, errc::unavailable, errc::ambiguous, errc::ambiguous},     // aborted
    // out of range: the requested revision is compacted or in the future
    {11, errc::unavailable, errc::unavailable, errc::unavailable},
    // the server does not know this call
    {12, errc::unsupported, errc::unsupported, errc::unsupported},
    {13, errc::unavailable, errc::ambiguous, errc::ambiguous},  // internal
    // unavailable: no leader, leader changed, or "request timed out". A write may already be in the
    // log.
    {14, errc::unavailable, errc::ambiguous, errc::ambiguous},
    {15, errc::unavailable, errc::ambiguous, errc::ambiguous},  // data loss
    {16, errc::denied, errc::denied, errc::denied},             // unauthenticated
};

}  // namespace

errc meaning(const Refusal& refusal, Kind kind) noexcept {
  // etcd calls a missing login an invalid argument. In both cases nothing was done.
  if (refusal.grpc_code == 3 && refusal.text.contains("user name is empty")) return errc::denied;
  for (const auto& row : meanings)
    if (row.grpc_code == refusal.grpc_code)
      return kind == Kind::read ? row.read : kind == Kind::write ? row.write : row.lease;
  // An answer without a gRPC code comes from the HTTP server around etcd, or from a proxy. Status
  // 404: the server does not know the path, so nothing was changed. 400, 401 and 403: access was
  // denied.
  if (refusal.grpc_code == -1 && refusal.http_status == 404) return errc::unavailable;
  if (refusal.grpc_code == -1 &&
      (refusal.http_status == 400 || refusal.http_status == 401 || refusal.http_status == 403))
    return errc::denied;
  return kind == Kind::read ? errc::unavailable : errc::ambiguous;
}

std::string with_advice(const Refusal& refusal) {
  if (refusal.grpc_code == 8 && refusal.text.contains("space exceeded"))
    return refusal.text +
           " (etcd takes no writes, so no node can take the lock: compact and defragment etcd, and "
           "run `etcdctl alarm disarm`)";
  if (refusal.grpc_code != -1) return refusal.text;
  if (refusal.http_status == 404)
    return refusal.text +
           " (etcd's JSON gateway is off: set enable-grpc-gateway: true in its configuration file)";
  if (refusal.http_status == 400 && refusal.text.contains("CommonName"))
    return refusal.text +
           " (with authentication on, etcd's JSON gateway takes no client certificate that has a "
           "common name: use one without, and username and password)";
  return refusal.text;
}

bool wants_authentication(const Refusal& refusal) noexcept {
  // These gRPC codes may mean that the token is missing or outdated. 3: "user name is empty" or
  // "revision of auth store is old"; 16: "invalid auth token"; 7: the token was made before its
  // user got a role. One attempt with a new token does no harm in any case.
  return refusal.grpc_code == 3 || refusal.grpc_code == 7 || refusal.grpc_code == 16;
}

}  // namespace spilo::etcd::wire
