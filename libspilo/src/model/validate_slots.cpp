// Checks the settings of the cluster's replication slots.
#include <array>

#include "checker.hpp"
#include "model/codec.hpp"

namespace spilo {
namespace {

constexpr std::array<std::string_view, 4> slot_keys = {
    "type", "database", "plugin", "cluster_type"};
constexpr std::array<std::string_view, 4> matcher_keys = {"name", "type", "database", "plugin"};

void check_slot_type(Checker& check, const std::string& path, const json::Value& type) {
  const auto* text = type.as_string();
  if (text == nullptr || (*text != "physical" && *text != "logical"))
    check.say(path, fmt::format("must be physical or logical, but {}", described(type)));
}

void check_slot(Checker& check, const std::string& path, const json::Value& written) {
  const auto* text = written.as_string();
  if (!is_set(written) || parse_switch(written) == true || (text && *text == "physical")) return;
  const auto slot = parse_object(written);
  if (!slot.is_object())
    return check.say(
        path,
        fmt::format("must be an object such as {{type: physical}}, but {}", described(written)));
  check.misspelt(slot, path + ".", slot_keys);
  if (const auto* type = slot.find("type"); type != nullptr && !type->is_null())
    check_slot_type(check, path + ".type", *type);
  // Without `type`, a slot is logical only if it has both keys. So removing one would drop the logical slot.
  const bool has_plugin = !slot.get_string("plugin").empty();
  if (slot.get_string("type").empty() && has_plugin == slot.get_string("database").empty())
    check.ignore(path + (has_plugin ? ".plugin" : ".database"),
                 "has no effect: a logical slot needs both database and plugin");
  if (slot.get_string("type") != "logical") return;
  for (const char* key : {"database", "plugin"})
    if (slot.get_string(key).empty())
      check.say(fmt::format("{}.{}", path, key), "is not set, but a logical slot needs it");
}

// Checks an entry of `ignore_slots`. An invalid entry would match no slot, so the nodes would drop
// the slot of a backup tool. An empty entry would match every slot, so the nodes would never drop
// any.
void check_matcher(Checker& check, const std::string& path, const json::Value& matcher) {
  const auto* members = matcher.as_object();
  if (members == nullptr || members->empty())
    return check.say(path,
                     fmt::format("must be an object such as {{name: x, type: physical}}, but {}",
                                 members == nullptr ? described(matcher) : "is empty"));
  for (const auto& [key, value] : *members) {
    const auto path_of_key = fmt::format("{}.{}", path, key);
    const auto* text = value.as_string();
    if (!std::ranges::contains(matcher_keys, key))
      check.say(path_of_key, "unknown key: a matcher has name, type, database or plugin");
    else if (key == "type")
      check_slot_type(check, path_of_key, value);
    else if (text == nullptr || text->empty())
      check.say(path_of_key, fmt::format("must be a name, but {}", described(value)));
  }
}

}  // namespace

void check_slots(Checker& check) {
  const char* used = nullptr;
  for (const char* key : {"permanent_replication_slots", "permanent_slots", "slots"}) {
    const auto* section = check.get(key);
    if (section == nullptr || !is_set(*section)) continue;  // `slots: []` is as good as none
    const auto* slots = section->as_object();
    if (slots == nullptr) {
      check.say(key, fmt::format("must be an object of slot names, but {}", described(*section)));
      continue;
    }
    if (used != nullptr) {
      check.ignore(
          key,
          fmt::format("has no effect beside {}, so its slots would be dropped: use only one "
                      "of these sections",
                      used));
      continue;
    }
    used = key;
    for (const auto& [name, value] : *slots) {
      const auto path = fmt::format("{}.{}", key, name);
      if (!codec::is_slot_name(name))
        check.say(path,
                  "is no slot name: only lower-case letters, digits and underscores, at most 63");
      check_slot(check, path, value);
    }
  }
  const auto* list = check.get("ignore_slots");
  if (list == nullptr || !is_set(*list)) return;
  const auto* matchers = list->as_array();
  if (matchers == nullptr)
    return check.say("ignore_slots",
                     fmt::format("must be a list of matchers such as {{name: x, type: logical}}, "
                                 "but {}",
                                 described(*list)));
  for (std::size_t i = 0; i < matchers->size(); ++i)
    check_matcher(check, fmt::format("ignore_slots[{}]", i), (*matchers)[i]);
}

}  // namespace spilo
