#include "consul_wire.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>

#include "../../open_store/src/transactions.hpp"
#include "core/numbers.hpp"
#include "model/json_parts.hpp"

namespace spilo::consul::wire {
namespace {

using Change = dcs::Transaction::Change;

std::uint64_t number(const json::Value& object, std::string_view name) noexcept {
  const auto value = object.get_int(name);
  return value && *value > 0 ? static_cast<std::uint64_t>(*value) : 0;
}

std::optional<std::string> key_below(const json::Value& kv, std::string_view base) {
  const auto* name = kv.find("Key");
  const auto* text = name != nullptr ? name->as_string() : nullptr;
  if (text == nullptr || !text->starts_with(base)) return {};
  return text->substr(base.size());
}

dcs::Version version_of(const json::Value& kv) noexcept {
  return dcs::Version{number(kv, "CreateIndex"), number(kv, "ModifyIndex")};
}

// Collects the operations of a Consul transaction, each with its purpose (Plan::Part).
class Operations {
 public:
  explicit Operations(std::string_view base) : base_(base) {}
  void add(Plan::Part part, std::string_view verb, std::string_view key, std::string_view more) {
    if (!list_.empty()) list_ += ',';
    list_ += fmt::format(R"({{"KV":{{"Verb":"{}","Key":{}{}}}}})",
                         verb,
                         json::dump(std::string(base_).append(key)),
                         more);
    parts_.push_back(part);
  }
  Plan take() {
    Plan out;
    out.body = "[" + std::move(list_) + "]";
    out.parts = std::move(parts_);
    return out;
  }

 private:
  std::string_view base_;
  std::string list_;
  std::vector<Plan::Part> parts_;
};

std::string bound_to(std::string_view session) {
  return fmt::format(R"(,"Session":{})", json::dump(json::Value(session)));
}

}  // namespace

// ---- addresses and durations --------------------------------------------------------------------

std::string target(std::string_view path, const std::vector<std::string>& query) {
  std::string out(path);
  char separator = '?';
  for (const auto& part : query) {
    if (part.empty()) continue;
    out += std::exchange(separator, '&');
    out += part;
  }
  return out;
}

std::string duration_text(Duration duration) {
  const auto ms = std::chrono::ceil<std::chrono::milliseconds>(duration).count();
  return ms % 1000 == 0 ? fmt::format("{}s", ms / 1000) : fmt::format("{}ms", ms);
}

std::optional<Duration> parse_duration(std::string_view text) {
  struct Unit {
    std::string_view name;
    double seconds;
  };
  // "ms" must come before "m", because the first unit that matches is used.
  constexpr Unit units[] = {
      {"ns", 1e-9}, {"us", 1e-6}, {"ms", 1e-3}, {"h", 3600}, {"m", 60}, {"s", 1}};
  double seconds = 0;
  if (text.empty()) return {};
  while (!text.empty()) {
    double amount = 0;
    const auto [at, ec] =
        std::from_chars(text.data(), text.data() + text.size(), amount, std::chars_format::fixed);
    if (ec != std::errc() || amount < 0) return {};
    text.remove_prefix(static_cast<std::size_t>(at - text.data()));
    const auto* unit =
        std::ranges::find_if(units, [&](const Unit& one) { return text.starts_with(one.name); });
    if (unit == std::end(units)) return {};
    text.remove_prefix(unit->name.size());
    seconds += amount * unit->seconds;
  }
  if (seconds > 1e9) return {};
  return from_seconds(seconds);
}

// ---- sessions -----------------------------------------------------------------------------------

std::string node_name(std::string_view session_name) {
  // Consul warns about node names that are longer than a DNS label, so longer names are cut off.
  constexpr std::size_t length_max = 63;
  auto out = "spilo-" + std::string(session_name.substr(0, session_name.find_last_not_of('/') + 1));
  std::ranges::replace_if(
      out,
      [](char c) {
        return !((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9'));
      },
      '-');
  return out.substr(0, length_max);
}

std::string node_request(std::string_view node, std::string_view dc) {
  auto request = json::Value::object();
  // The address is a placeholder: no program connects to this node. SkipNodeUpdate leaves an
  // existing node as it is, so the token needs no permission to change it.
  request.set("Node", node).set("Address", "127.0.0.1").set("SkipNodeUpdate", true);
  if (!dc.empty()) request.set("Datacenter", dc);
  return json::dump(request);
}

bool is_node_unknown(std::string_view refusal) noexcept {
  return refusal.contains("Missing node registration");
}

std::string session_request(std::string_view name,
                            std::string_view node,
                            Duration ttl,
                            const std::vector<std::string>& checks) {
  const json::Array list(checks.begin(), checks.end());
  auto request = json::Value::object();
  request.set("Name", name);
  if (!node.empty()) request.set("Node", node);
  request.set("TTL", duration_text(ttl))
      .set("LockDelay", node.empty() ? duration_text(ttl) : "0s")
      .set("Behavior", "delete");
  // Consul before 1.7 calls this field "Checks", and newer versions still accept that name. If
  // there are no checks, an empty list must be sent. Otherwise Consul adds the node's own health
  // check.
  request.set("Checks", list);
  if (checks.empty()) request.set("NodeChecks", list);
  return json::dump(request);
}

Result<SessionId> parse_session(std::string_view body) {
  const auto document = json::parse(body);
  if (document.has_error()) return document.error();
  const auto id = document->get_string("ID");
  if (id.empty()) return Error(errc::protocol, "the answer names no session");
  return SessionId(id);
}

Result<bool> parse_session_info(std::string_view body, const SessionId& session) {
  const auto document = json::parse(body);
  if (document.has_error()) return document.error();
  const auto* list = document->as_array();
  if (list == nullptr) return Error(errc::protocol, "the answer is no list of sessions");
  return std::ranges::any_of(
      *list, [&](const json::Value& one) { return one.get_string("ID") == session.str(); });
}

std::optional<Duration> ttl_min_hint(std::string_view refusal) {
  // If an agent has passed the request on to Consul's leader, the refusal may begin with a text of
  // the agent.
  const auto begin = refusal.find("Invalid Session TTL");
  if (begin == std::string_view::npos) return {};
  const auto from = refusal.find('[', begin);
  const auto to = refusal.find('=', from);
  if (from == std::string_view::npos || to == std::string_view::npos) return {};
  return parse_duration(refusal.substr(from + 1, to - from - 1));
}

std::optional<Duration> parse_ttl_min(std::string_view body) {
  const auto document = json::parse(body);
  if (document.has_error()) return {};
  // Up to Consul 1.0, Config contains session_ttl_min as a number of nanoseconds. Later versions
  // show it as text in DebugConfig, whose format can change with any version.
  if (const auto* value = document->find_path("Config.SessionTTLMin"))
    if (const auto nanoseconds = value->as_int(); nanoseconds && *nanoseconds > 0)
      return std::chrono::nanoseconds(*nanoseconds);
  const auto* value = document->find_path("DebugConfig.SessionTTLMin");
  const auto* text = value != nullptr ? value->as_string() : nullptr;
  if (text == nullptr) return {};
  const auto least = parse_duration(*text);
  if (!least || *least <= Duration::zero()) return {};
  return least;
}

// ---- reading ------------------------------------------------------------------------------------

std::optional<std::uint64_t> parse_index(std::string_view header) {
  return exact_number<std::uint64_t>(header);
}

Wait wait_within(Duration left) noexcept {
  using namespace std::chrono_literals;
  // The longest wait of one query. Each query costs a call, and Consul waits for ten minutes at
  // most. A dead server is noticed sooner, by the connection's keepalive or by the next call to it.
  constexpr Duration longest = 5min;
  if (left < 10s) return {std::max<Duration>(left, 1ms), left, true};
  // Consul adds up to a sixteenth to the requested wait, so that its clients don't all come back
  // together. The answer must still arrive before the deadline.
  const Duration time = std::min<Duration>((left - 1s) * 16 / 17, longest);
  return {time, time * 17 / 16 + 1s, false};
}

Result<dcs::Snapshot> parse_list(std::string_view body,
                                 std::string_view base,
                                 std::uint64_t index) {
  const auto document = json::parse(body);
  if (document.has_error()) return document.error();
  const auto* list = document->as_array();
  if (list == nullptr) return Error(errc::protocol, "the answer is no list of keys");
  std::vector<dcs::Entry> entries;
  entries.reserve(list->size());
  for (std::size_t i = 0; i < list->size(); ++i) {
    const auto& kv = (*list)[i];
    auto key = key_below(kv, base);
    // Consul sends null for an empty value.
    auto value = from_base64(kv.get_string("Value"));
    const auto version = version_of(kv);
    if (!key || !value || version.era == 0 || version.count == 0)
      return Error(
          errc::protocol,
          fmt::format("key {} of {} is not below {}, or lacks its indexes", i, list->size(), base));
    if (key->empty()) continue;  // the "folder" itself, which Consul's own interface may create
    entries.emplace_back(
        std::move(*key), std::move(*value), version, SessionId(kv.get_string("Session")));
  }
  return dcs::Snapshot(std::move(entries), dcs::Index{index}, true);
}

// ---- transactions -------------------------------------------------------------------------------

Owners owners_of(const dcs::Snapshot& snapshot) {
  Owners out;
  for (const auto& entry : snapshot.all()) out.emplace(entry.key, entry.owner);
  return out;
}

bool needs_owners(const dcs::Transaction& transaction) noexcept {
  return std::ranges::any_of(transaction.changes(), [&](const Change& change) {
    return change.value && change.binding == dcs::Binding::permanent &&
           !dcs::requires_absent(transaction, change.key);
  });
}

Plan plan(const dcs::Transaction& transaction,
          std::string_view base,
          const SessionId& session,
          const Owners& owners,
          const std::function<std::uint64_t()>& flags) {
  Operations out(base);
  for (const auto& [key, condition] : transaction.requirements()) {
    if (condition.kind() == dcs::Condition::Kind::absent) {
      out.add(Plan::Part::requirement, "check-not-exists", key, "");
    } else {
      out.add(Plan::Part::requirement,
              "check-index",
              key,
              fmt::format(R"(,"Index":{})", condition.version().count));
    }
  }
  for (const auto& [key, value, binding] : dcs::final_changes(transaction)) {
    if (!value) {
      out.add(Plan::Part::other, "delete", key, "");
      continue;
    }
    const bool absent = dcs::requires_absent(transaction, key);
    const auto known = absent ? owners.end() : owners.find(key);
    const auto held_by = known != owners.end() ? known->second : SessionId();
    const auto content = fmt::format(R"(,"Value":"{}","Flags":{})", base64(*value), flags());
    if (binding == dcs::Binding::session) {
      // Consul refuses to lock a key that another session holds. So unlock the key and lock it for
      // our session in the same transaction.
      if (!held_by.empty() && held_by != session)
        out.add(Plan::Part::belief, "unlock", key, content + bound_to(held_by.str()));
      out.add(Plan::Part::lock, "lock", key, content + bound_to(session.str()));
    } else if (!held_by.empty()) {
      out.add(Plan::Part::belief, "unlock", key, content + bound_to(held_by.str()));
    } else {
      if (known != owners.end()) {
        out.add(Plan::Part::belief, "check-session", key, R"(,"Session":"")");
      } else if (!absent) {
        out.add(Plan::Part::belief, "check-not-exists", key, "");
      }
      out.add(Plan::Part::other, "set", key, content);
    }
  }
  return out.take();
}

Result<dcs::Committed> parse_txn(std::string_view body,
                                 std::string_view base,
                                 const dcs::Transaction& transaction,
                                 Owners& owners) {
  const auto document = json::parse(body);
  if (document.has_error()) return document.error();
  std::vector<std::pair<std::string, dcs::Version>> written;
  for (const auto& [key, value, binding] : dcs::final_changes(transaction)) {
    if (!value) {
      owners.erase(key);
      continue;
    }
    // The results can contain a key several times: first its old state, from checks, and at the end
    // the state that was written.
    const json::Value* last = nullptr;
    for (const auto& result : json::items_of(document->find("Results")))
      if (const auto* kv = result.find("KV"); kv != nullptr && key_below(*kv, base) == key)
        last = kv;
    const auto version = last != nullptr ? version_of(*last) : dcs::Version{};
    if (version.era == 0 || version.count == 0)
      return Error(
          errc::protocol,
          fmt::format("the transaction was done, but its answer does not show the indexes of {}",
                      key));
    owners.insert_or_assign(key, SessionId(last->get_string("Session")));
    written.emplace_back(key, version);
  }
  return dcs::Committed(std::move(written));
}

Refusal parse_refusal(std::string_view body, const Plan& plan) {
  Refusal out;
  const auto document = json::parse_or_null(body);
  for (const auto& error : json::items_of(document.find("Errors"))) {
    const auto at = error.get_int("OpIndex");
    if (!at || *at < 0 || *at >= static_cast<std::int64_t>(plan.parts.size())) continue;
    const auto what = error.get_string("What");
    out.text.append(out.text.empty() ? "" : "; ").append(what);
    // If Consul returns errors, the transaction was certainly not done. The text is only used to
    // tell a missing permission from a condition that did not hold.
    const bool denied = what.contains("ermission denied");
    const auto part = plan.parts[static_cast<std::size_t>(*at)];
    const auto why = denied                            ? Refusal::Why::denied
                     : part == Plan::Part::requirement ? Refusal::Why::requirement
                     : part == Plan::Part::lock        ? Refusal::Why::lock
                                                       : Refusal::Why::belief;
    out.why = std::max(out.why, why);
  }
  if (out.why == Refusal::Why::not_understood) out.text = std::string(body.substr(0, 200));
  return out;
}

// ---- statuses -----------------------------------------------------------------------------------

namespace {

struct Meaning {
  int status;
  errc error;
};

constexpr Meaning meanings[] = {
    // the server did not understand the request, so nothing was done
    {400, errc::invalid_argument},
    {401, errc::denied},  // a proxy in front of Consul refuses the client
    {403, errc::denied},  // the token is unknown or lacks a permission
    // the server does not know the path, so nothing was done (if the 404 is an answer from Consul
    // itself, the caller has already handled it)
    {404, errc::unavailable},
    {405, errc::unavailable},
    {413, errc::invalid_argument},  // the request is too large or has too many operations
    // there are too many connections or requests, so the server refused before anything was done
    {429, errc::unavailable},
};

}  // namespace

bool is_rate_limit(int status, std::string_view body) noexcept {
  return status == 503 && body.contains("rate limit exceeded");
}

errc meaning(int status, Kind kind) noexcept {
  for (const auto& row : meanings)
    if (row.status == status) return row.error;
  // Status 500 can mean anything from "no leader" to "leadership lost while committing". In the
  // second case the change may already be in Consul's log.
  return kind == Kind::read ? errc::unavailable : errc::ambiguous;
}

}  // namespace spilo::consul::wire
