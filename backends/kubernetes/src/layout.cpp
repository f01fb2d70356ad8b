#include "layout.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "model/codec.hpp"
#include "model/keys.hpp"

namespace spilo::kubernetes {
namespace {

// How Patroni's layout shows a key. Without `fields`, one annotation with the key's name has the
// value. Otherwise the value is a JSON object, and each of these fields is an annotation.
struct Shown {
  const char* key;
  Place place;
  std::array<const char*, 3> fields = {};

  bool has_fields() const noexcept { return fields.front() != nullptr; }
};
constexpr std::array<Shown, 7> shown_keys = {{
    {keys::status, lock_place, {"optime", "slots", "retain_slots"}},
    {keys::failsafe, lock_place},
    {keys::config, config_place},
    {keys::initialize, config_place},
    {keys::history, config_place},
    {keys::failover, failover_place, {"leader", "member", "scheduled_at"}},
    {keys::sync, sync_place, {"leader", "sync_standby", "quorum"}},
}};

// An object with copies has this annotation. It has an id of libspilo's last write, and the
// fingerprints of the keys in that write. So an outdated copy can be told from a changed one.
constexpr const char* copy_annotation = "libspilo/copy";
constexpr std::uint64_t patronis_default_ttl = 30;

// The annotations that belong to the key.
Annotations part_of(const Shown& shown, const Annotations& all) {
  Annotations out;
  for (const auto& [name, value] : all) {
    const auto is_name = [&text = name](const char* field) { return text == field; };
    if (shown.has_fields() ? std::ranges::any_of(shown.fields, is_name) : name == shown.key)
      out[name] = value;
  }
  return out;
}

// The annotations that show the key's value in `state`.
Annotations part_for(const Shown& shown, const State& state) {
  Annotations out;
  const auto* key = state.find(shown.key);
  if (key == nullptr || json::first_bad_utf8(key->value) != std::string::npos) return out;
  if (!shown.has_fields()) return {{shown.key, key->value}};
  const auto document = json::parse(key->value);
  for (const char* name : shown.fields) {
    const auto* field = document ? document->find(name) : nullptr;
    if (field == nullptr || field->is_null()) continue;
    out[name] = field->is_string() ? *field->as_string() : json::dump(*field);
  }
  return out;
}

void replace_part(const Shown& shown, const Annotations& part, Annotations& all) {
  for (const auto& old : part_of(shown, all)) all.erase(old.first);
  all.insert(part.begin(), part.end());
}

// FNV-1a. Fingerprints are stored, so they must not depend on the standard library.
std::string fingerprint(const Annotations& part) {
  if (part.empty()) return {};
  std::uint64_t hash = 0xcbf29ce484222325;
  for (const auto& [name, value] : part)
    for (const char letter : fmt::format("{}={}:{}", name, value.size(), value))
      hash = (hash ^ static_cast<unsigned char>(letter)) * 0x100000001b3;
  return fmt::format("{:x}", hash);
}

void take_over_key(const Objects& objects, const Shown& shown, State& draft) {
  const auto& object = objects.at[shown.place];
  if (!object.exists()) return;
  const auto written = json::parse_or_null(value_of(object.annotations, copy_annotation));
  const auto id = shown.place == lock_place ? "" : written.get_string("id", object.uid) + " ";
  // The last agreement is a takeover since libspilo's last write of the object, or else that write.
  // A new lock object takes over everything: the copies are then all that is left of the cluster.
  std::string agreed;
  if (const auto& taken = value_of(draft.agreed, shown.key); taken.starts_with(id))
    agreed = taken.substr(id.size());
  else if (objects.state.revision != 0)
    agreed = written.get_string(shown.key);
  const auto part = part_of(shown, object.annotations);
  if (fingerprint(part) == agreed) return;

  State changed = draft;
  changed.agreed[shown.key] = id + fingerprint(part);
  if (part != part_for(shown, draft)) {
    auto document = json::Value::object();
    for (const auto& [name, value] : part) document.set(name, value);
    if (shown.has_fields())
      changed.put(shown.key, json::dump(document));
    else if (part.empty())
      changed.erase(shown.key);
    else
      changed.put(shown.key, part.begin()->second);
  }
  // A value without room would make each later write fail. It is replaced by the stored one.
  const auto room =
      size_of(part) > 4096 ? record::room_for_large_values : record::room_for_small_values;
  if (size_of(lock_annotations(objects, changed, WallTime{})) <= room) draft = std::move(changed);
}

// Changes with each acquisition and each renewal of the lock. Empty: the lock is free.
std::string lock_record(const Annotations& annotations) {
  const auto& holder = value_of(annotations, "leader");
  return holder.empty() ? holder : holder + " " + value_of(annotations, "renewTime");
}

void add_patronis_session(const Annotations& annotations, State& state) {
  const auto ttl = number_in(value_of(annotations, "ttl"));
  state.sessions[state.find(keys::leader)->owner] = {
      lock_record(annotations),
      std::chrono::seconds(ttl == 0 ? patronis_default_ttl : std::min<std::uint64_t>(ttl, 86400))};
}

void take_over_lock(const Annotations& annotations, State& draft) {
  const auto& holder = value_of(annotations, "leader");
  const bool unchanged = patroni_leads(draft)
                             ? draft.find(keys::leader)->value == holder
                             : value_of(draft.agreed, keys::leader) == lock_record(annotations);
  if (unchanged) return;
  draft.erase(keys::leader);  // another holder gets another era
  draft.agreed.erase(keys::leader);
  if (holder.empty()) return;
  // The key gets a session, because a leader key without one counts as imported from a backup.
  draft.put(keys::leader, holder, std::string(patroni_session) + holder);
  add_patronis_session(annotations, draft);
}

void show_lock(const State& before, const State& draft, WallTime now, Annotations& out) {
  const auto* key = draft.find(keys::leader);
  const auto* old = before.find(keys::leader);
  if (key == nullptr) {
    out.erase("leader");
    return;
  }
  const auto session = draft.sessions.find(key->owner);
  const auto old_session = before.sessions.find(key->owner);
  const bool renewed = session != draft.sessions.end() &&
                       (old_session == before.sessions.end() || *old_session != *session);
  if (old != nullptr && *old == *key && !renewed) return;
  out["leader"] = key->value;
  out["renewTime"] = codec::dump_wall_time(now);
  out["ttl"] =
      session == draft.sessions.end()
          ? std::to_string(patronis_default_ttl)
          : std::to_string(std::chrono::ceil<std::chrono::seconds>(session->second.ttl).count());
  if (old != nullptr && old->version.era == key->version.era) return;
  out["acquireTime"] = out["renewTime"];
  const auto& transitions = value_of(out, "transitions");
  out["transitions"] = std::to_string(transitions.empty() ? 0 : number_in(transitions) + 1);
}

Annotations texts_in(const json::Value* object) {
  Annotations out;
  for (const auto& [name, value] : json::members_of(object)) out[name] = value.scalar_text();
  return out;
}

}  // namespace

Object object_in(const json::Value& document) {
  const auto* metadata = document.find("metadata");
  if (metadata == nullptr) return {};
  return {.name = metadata->get_string("name"),
          .uid = metadata->get_string("uid"),
          .version = metadata->get_string("resourceVersion"),
          .labels = texts_in(metadata->find("labels")),
          .annotations = texts_in(metadata->find("annotations"))};
}

std::string name_of(Place place, const std::string& scope, bool use_endpoints) {
  constexpr std::array<const char*, place_count> ends = {
      "-leader", "-config", "-failover", "-sync"};
  return place == lock_place && use_endpoints ? scope : scope + ends[place];
}

Result<void> Objects::set(Place place, Object object) {
  if (place == lock_place) {
    auto stored = state_in(object.annotations);
    if (!stored) return stored.error().in("kubernetes: " + object.name);
    state = std::move(*stored);
    if (patroni_leads(state)) add_patronis_session(object.annotations, state);
  }
  position = std::max(position, number_in(object.version));
  at[place] = std::move(object);
  return {};
}

State Objects::draft() const {
  State out = state;
  out.revision = std::max(state.revision + 1, number_in(at[lock_place].version));
  return out;
}

bool patroni_leads(const State& state) {
  const auto* key = state.find(keys::leader);
  return key != nullptr && key->owner.starts_with(patroni_session);
}

bool has_copy(std::string_view key) {
  return std::ranges::any_of(
      shown_keys, [&](const Shown& one) { return one.key == key && one.place != lock_place; });
}

void take_over_changes(const Objects& objects, State& draft) {
  take_over_lock(objects.at[lock_place].annotations, draft);
  for (const auto& shown : shown_keys) take_over_key(objects, shown, draft);
}

Annotations lock_annotations(const Objects& objects, State draft, WallTime now) {
  auto out = objects.at[lock_place].annotations;
  if (!patroni_leads(draft)) {
    show_lock(objects.state, draft, now, out);
    draft.agreed[keys::leader] = lock_record(out);
  }
  for (const auto& shown : shown_keys) {
    if (shown.place != lock_place) continue;
    const auto part = part_for(shown, draft);
    replace_part(shown, part, out);
    draft.agreed[shown.key] = fingerprint(part);
  }
  store_state(draft, out);
  return out;
}

std::optional<Annotations> copy_annotations(const Objects& objects, Place place) {
  const auto& object = objects.at[place];
  auto out = object.annotations;
  auto written = json::Value::object();
  written.set("id", fmt::format("{}.{}", objects.state.revision, object.version));
  for (const auto& shown : shown_keys) {
    if (shown.place != place) continue;
    const auto part = part_for(shown, objects.state);
    replace_part(shown, part, out);
    written.set(shown.key, fingerprint(part));
  }
  if (out == object.annotations) return {};
  out[copy_annotation] = json::dump(written);
  return out;
}

json::Value difference(const Annotations& before, const Annotations& after) {
  auto out = json::Value::object();
  for (const auto& old : before)
    if (!after.contains(old.first)) out.set(old.first, nullptr);
  for (const auto& [name, value] : after)
    if (const auto old = before.find(name); old == before.end() || old->second != value)
      out.set(name, value);
  return out;
}

}  // namespace spilo::kubernetes
