// Reads and writes the fields that occur both in the store's keys and in the members' messages.
#pragma once

#include <charconv>
#include <limits>

#include "core/numbers.hpp"
#include "core/trimmed.hpp"
#include "model/codec.hpp"
#include "model/json_parts.hpp"

namespace spilo::codec {

inline std::optional<std::int64_t> digits(std::string_view text) {
  return exact_number<std::int64_t>(trimmed(text, " \n"));
}

// Reads a whole number, even if it was written as text. On Kubernetes all values are stored as
// text.
inline std::optional<std::int64_t> integer(const json::Value* value) {
  if (value == nullptr) return {};
  if (const auto number = value->as_int()) return number;
  if (const auto* text = value->as_string()) return digits(*text);
  return {};
}

inline bool empty_object(const json::Value& value) {
  return json::members_of(&value).empty();
}

inline Lsn lsn_of(const json::Value* value) {
  const auto number = integer(value);
  return number && *number > 0 ? Lsn{static_cast<std::uint64_t>(*number)} : Lsn{};
}

inline TimelineId timeline_of(const json::Value* value) {
  const auto number = integer(value);
  if (!number || *number <= 0 || *number > std::numeric_limits<std::uint32_t>::max()) return {};
  return TimelineId{static_cast<std::uint32_t>(*number)};
}

inline json::Value number(Lsn lsn) {
  return json::Value(to_int(lsn));
}

inline json::Value number(TimelineId timeline) {
  return json::Value(std::int64_t{to_int(timeline)});
}

inline std::map<NodeName, Lsn> replayed_in(const json::Value& object) {
  std::map<NodeName, Lsn> out;
  for (const auto& [name, position] : json::members_of(object.find("replayed")))
    if (const auto lsn = lsn_of(&position); lsn != Lsn{}) out[NodeName(name)] = lsn;
  return out;
}

inline json::Value dump_positions(const std::map<NodeName, Lsn>& positions) {
  auto out = json::Value::object();
  for (const auto& [name, lsn] : positions) out.set(name.str(), number(lsn));
  return out;
}

// Reads the ttl of a promise. Ignores a ttl of more than a day, which no store grants: with an
// endless promise, the cluster could stay without a leader for ever.
inline Duration parse_promise_ttl(const json::Value& data) {
  constexpr std::int64_t longest = 86'400;
  const auto ttl = data.get_int("ttl").value_or(0);
  return std::chrono::seconds(ttl > 0 && ttl <= longest ? ttl : 0);
}

}  // namespace spilo::codec
