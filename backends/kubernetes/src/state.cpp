#include "state.hpp"

#include <fmt/format.h>

#include <charconv>
#include <utility>

#include "spilo/core/base64.hpp"
#include "spilo/core/json.hpp"

namespace spilo::kubernetes {
namespace {

// A renewal changes only the second annotation, so its request stays small.
constexpr const char* keys_annotation = "libspilo/keys";
constexpr const char* sessions_annotation = "libspilo/sessions";
constexpr int state_format = 1;

std::uint64_t count_in(const json::Value& object, std::string_view name) {
  return static_cast<std::uint64_t>(object.get_int(name).value_or(0));
}

const json::Object& members_of(const json::Value* object) {
  static const json::Object none;
  return object != nullptr && object->is_object() ? *object->as_object() : none;
}

}  // namespace

const std::string& value_of(const Annotations& annotations, std::string_view name) {
  static const std::string none;
  const auto found = annotations.find(name);
  return found == annotations.end() ? none : found->second;
}

std::uint64_t number_in(std::string_view text) {
  std::uint64_t number = 0;
  const auto* end = text.data() + text.size();
  return std::from_chars(text.data(), end, number).ptr == end ? number : 0;
}

const State::Key* State::find(std::string_view key) const {
  const auto found = keys.find(key);
  return found == keys.end() ? nullptr : &found->second;
}

void State::put(const std::string& key, std::string value, std::string owner) {
  auto& entry = keys[key];
  if (entry.version.era == 0) entry.version.era = revision;
  entry.version.count = changed = revision;
  entry.value = std::move(value);
  entry.owner = std::move(owner);
}

void State::erase(const std::string& key) {
  if (keys.erase(key) > 0) changed = revision;
}

void State::end_session(const std::string& name) {
  if (std::erase_if(keys, [&](const auto& one) { return one.second.owner == name; }) > 0)
    changed = revision;
  sessions.erase(name);
}

Result<State> state_in(const Annotations& annotations) {
  State out;
  if (!annotations.contains(keys_annotation) && !annotations.contains(sessions_annotation))
    return out;
  const auto keys = json::parse(value_of(annotations, keys_annotation));
  const auto head = json::parse(value_of(annotations, sessions_annotation));
  if (!keys || !head || head->get_int("format") != state_format)
    return Error(errc::protocol,
                 fmt::format("the annotations {} and {} are damaged, or from a later version of "
                             "libspilo; upgrade this program, or delete the object",
                             keys_annotation,
                             sessions_annotation));
  out.revision = count_in(*head, "revision");
  out.changed = count_in(*head, "changed");
  for (const auto& [name, one] : members_of(&*keys))
    out.keys[name] = {
        .value = one.get_string("value", from_base64(one.get_string("base64")).value_or("")),
        .version = {count_in(one, "era"), count_in(one, "count")},
        .owner = one.get_string("session")};
  for (const auto& [name, one] : members_of(head->find("sessions")))
    out.sessions[name] = {one.get_string("beat"),
                          std::chrono::milliseconds(one.get_int("ttl_ms").value_or(0))};
  for (const auto& [name, one] : members_of(head->find("agreed")))
    out.agreed[name] = one.scalar_text();
  return out;
}

void store_state(const State& state, Annotations& annotations) {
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
  auto sessions = json::Value::object();
  for (const auto& [name, session] : state.sessions) {
    if (name.starts_with(patroni_session)) continue;
    const std::int64_t ttl = std::chrono::ceil<std::chrono::milliseconds>(session.ttl).count();
    sessions.set(name, json::Value::object().set("beat", session.beat).set("ttl_ms", ttl));
  }
  auto agreed = json::Value::object();
  for (const auto& [name, fingerprint] : state.agreed) agreed.set(name, fingerprint);
  auto head = json::Value::object();
  head.set("format", state_format).set("revision", state.revision).set("changed", state.changed);
  head.set("sessions", std::move(sessions)).set("agreed", std::move(agreed));
  annotations[keys_annotation] = json::dump(keys);
  annotations[sessions_annotation] = json::dump(head);
}

std::size_t size_of(const Annotations& annotations) {
  std::size_t size = 0;
  for (const auto& [name, value] : annotations) size += name.size() + value.size();
  return size;
}

}  // namespace spilo::kubernetes
