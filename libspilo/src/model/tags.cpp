#include "model/tags.hpp"

#include <algorithm>
#include <cstdint>
#include <limits>
#include <optional>
#include <string_view>

#include "known_tags.hpp"
#include "model/json_parts.hpp"
#include "model/written_values.hpp"

namespace spilo {
namespace {

// Reads a tag as Patroni does, because all nodes of a mixed cluster must interpret it in the same
// way. So any text that is not empty counts as true, even "false". This differs from
// parse_switch().
bool truthy(const json::Value* value) noexcept {
  return value != nullptr && is_set(*value);
}

std::optional<int> whole_number(const json::Value* value) {
  constexpr std::int64_t limit = std::numeric_limits<int>::max();
  const auto number = value == nullptr ? std::nullopt : parse_integer(*value);
  return number ? std::optional(static_cast<int>(std::clamp(*number, -limit, limit)))
                : std::nullopt;
}

// If both a flag and its priority are written, the flag decides: `nofailover` overrides
// `failover_priority`, and `nosync` overrides `sync_priority`.
void read_flag_tag(const json::Value& object, const FlagTag& tag, Tags& out) {
  const auto* flag = object.find(tag.name);
  if (truthy(flag)) out.*tag.field = true;
  if (tag.priority == nullptr) return;

  const int priority = whole_number(object.find(tag.priority_name)).value_or(1);
  out.*tag.priority = truthy(flag) ? 0 : priority;
  if ((flag == nullptr || flag->is_null()) && priority <= 0) out.*tag.field = true;
}

// A false flag is published only if it overrides a priority.
bool is_published_tag(const json::Value& all, std::string_view name, const json::Value& value) {
  const auto* tag = std::ranges::find(flag_tags, name, &FlagTag::name);
  if (tag == std::end(flag_tags) || truthy(&value)) return true;
  return tag->priority != nullptr && all.find(tag->priority_name) != nullptr;
}

}  // namespace

std::vector<std::string_view> known_tag_names() {
  std::vector<std::string_view> names;
  for (const auto& tag : flag_tags) {
    names.push_back(tag.name);
    if (tag.priority != nullptr) names.push_back(tag.priority_name);
  }
  names.push_back(upstream_tag);
  return names;
}

Tags parse_tags(const json::Value& object) {
  Tags out;
  if (!object.is_object()) return out;

  out.all = object;
  for (const auto& tag : flag_tags) read_flag_tag(object, tag, out);
  if (const auto* from = object.find(upstream_tag)) {
    if (from->is_string() || from->is_int()) out.replicatefrom = NodeName(from->scalar_text());
  }
  return out;
}

json::Value published_tags(const Tags& tags) {
  json::Value out = json::Value::object();
  for (const auto& [name, value] : json::members_of(&tags.all))
    if (is_published_tag(tags.all, name, value)) out.as_object()->emplace_back(name, value);
  return out;
}

}  // namespace spilo
