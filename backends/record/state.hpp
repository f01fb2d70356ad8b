// All keys and sessions of a cluster as one record, and their form as JSON. No I/O.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "core/base64.hpp"
#include "model/json_parts.hpp"
#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"
#include "spilo/core/version.hpp"

namespace spilo::record {

struct State {
  struct Key {
    std::string value;
    dcs::Version version;
    std::string owner;  // a session; empty: the key is permanent
    bool operator==(const Key&) const = default;
  };
  struct Session {
    std::string beat;  // changes with each renewal, and never repeats
    Duration ttl{};
    bool operator==(const Session&) const = default;
  };

  // The number of the write that stores this state; 0: libspilo has not written the record yet.
  // The versions of keys are such numbers.
  std::uint64_t revision = 0;
  std::uint64_t changed = 0;  // the revision of the last change of a key
  std::map<std::string, Key, std::less<>> keys;
  std::map<std::string, Session> sessions;
  // Only in Kubernetes. For a key that Patroni's layout shows: a fingerprint of what it showed when
  // the two agreed.
  std::map<std::string, std::string, std::less<>> agreed;

  const Key* find(std::string_view key) const;
  void put(const std::string& key, std::string value, std::string owner = {});
  void erase(const std::string& key);
  void end_session(const std::string& name);  // also erases its keys
  bool operator==(const State&) const = default;
};

inline const State::Key* State::find(std::string_view key) const {
  const auto found = keys.find(key);
  return found == keys.end() ? nullptr : &found->second;
}

inline void State::put(const std::string& key, std::string value, std::string owner) {
  auto& entry = keys[key];
  if (entry.version.era == 0) entry.version.era = revision;
  entry.version.count = changed = revision;
  entry.value = std::move(value);
  entry.owner = std::move(owner);
}

inline void State::erase(const std::string& key) {
  if (keys.erase(key) > 0) changed = revision;
}

inline void State::end_session(const std::string& name) {
  if (std::erase_if(keys, [&](const auto& one) { return one.second.owner == name; }) > 0)
    changed = revision;
  sessions.erase(name);
}

// A record has at most 256 KiB. Large values may fill only a part of that, so that there is always
// room for sessions, members and the lock.
inline constexpr std::size_t room_for_large_values = 208 * 1024;
inline constexpr std::size_t room_for_small_values = 248 * 1024;

// Returns the limit that a write would exceed, if any.
inline std::optional<std::size_t> exceeded_room(std::size_t old_size, std::size_t size) {
  const std::size_t room = size > old_size + 4096 ? room_for_large_values : room_for_small_values;
  if (size <= room || size <= old_size) return {};
  return room;
}

// ---- The stored form has two parts, because a renewal changes only the head. ----

inline constexpr int state_format = 1;

inline std::uint64_t count_in(const json::Value& object, std::string_view name) {
  return static_cast<std::uint64_t>(object.get_int(name).value_or(0));
}

inline State state_of(const json::Value& keys, const json::Value& head) {
  State out;
  out.revision = count_in(head, "revision");
  out.changed = count_in(head, "changed");
  for (const auto& [name, one] : json::members_of(&keys))
    out.keys[name] = {
        .value = one.get_string("value", from_base64(one.get_string("base64")).value_or("")),
        .version = {count_in(one, "era"), count_in(one, "count")},
        .owner = one.get_string("session")};
  for (const auto& [name, one] : json::members_of(head.find("sessions")))
    out.sessions[name] = {one.get_string("beat"),
                          std::chrono::milliseconds(one.get_int("ttl_ms").value_or(0))};
  for (const auto& [name, one] : json::members_of(head.find("agreed")))
    out.agreed[name] = one.scalar_text();
  return out;
}

inline json::Value keys_json(const State& state) {
  auto keys = json::Value::object();
  for (const auto& [name, key] : state.keys) {
    auto one = json::Value::object();
    if (json::first_bad_utf8(key.value) == std::string::npos)
      one.set("value", key.value);
    else
      one.set("base64", base64(key.value));
    one.set("era", key.version.era).set("count", key.version.count);
    if (!key.owner.empty()) one.set("session", key.owner);
    keys.set(name, std::move(one));
  }
  return keys;
}

inline json::Value head_json(const State& state) {
  auto sessions = json::Value::object();
  for (const auto& [name, session] : state.sessions) {
    const std::int64_t ttl = std::chrono::ceil<std::chrono::milliseconds>(session.ttl).count();
    sessions.set(name, json::Value::object().set("beat", session.beat).set("ttl_ms", ttl));
  }
  auto agreed = json::Value::object();
  for (const auto& [name, fingerprint] : state.agreed) agreed.set(name, fingerprint);
  auto head = json::Value::object();
  head.set("format", state_format).set("revision", state.revision).set("changed", state.changed);
  head.set("sessions", std::move(sessions)).set("agreed", std::move(agreed));
  return head;
}

}  // namespace spilo::record
