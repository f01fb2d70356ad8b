// Collects what is wrong with a configuration of the cluster, and which values the nodes replace by
// others.
#pragma once

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cluster_settings.hpp"
#include "model/dynamic_config.hpp"
#include "model/postgresql_section.hpp"
#include "model/setting_places.hpp"
#include "model/spelling.hpp"
#include "model/written_values.hpp"

namespace spilo {

inline bool is_empty_text(const json::Value& value) {
  const auto* text = value.as_string();
  return text != nullptr && text->empty();
}

class Checker {
 public:
  explicit Checker(const json::Value& document) : document_(document) {}

  std::vector<Violation> take() { return std::move(found_); }
  std::vector<Violation> take_adjusted() { return std::move(adjusted_); }
  std::vector<std::string> take_unknown() { return std::move(unknown_); }
  std::size_t count() const noexcept { return found_.size(); }

  void say(std::string path, std::string message) {
    found_.push_back(Violation{std::move(path), std::move(message)});
  }
  // Like say(), for a message that says that the setting has no effect.
  void ignore(std::string path, std::string message) {
    found_.push_back(Violation{std::move(path), std::move(message), true});
  }
  // Reports a value that is accepted, but not used as it is. The message names the value that the
  // nodes use instead.
  void adjust(std::string path, std::string message) {
    adjusted_.push_back(Violation{std::move(path), std::move(message)});
  }

  const json::Value* get(std::string_view key) const {
    const auto* value = document_.find(key);
    return value == nullptr || value->is_null() ? nullptr : value;
  }
  // The same, but an empty text counts as not set, too. A template writes it if its user has set
  // nothing.
  const json::Value* filled(std::string_view key) const {
    const auto* value = get(key);
    return value == nullptr || is_empty_text(*value) ? nullptr : value;
  }

  // Checks a whole number without a unit. `counts`: the value that the nodes use instead of an
  // invalid one.
  void whole(const ClusterSetting& setting, std::int64_t counts) {
    const auto key = setting.name;
    const auto* value = filled(key);
    if (value == nullptr) return;
    const auto what = setting.unit;
    const auto least = setting.least;
    const auto number = parse_integer(*value);
    const auto must =
        number
            ? fmt::format("must be at least {} {}, but is {}", least, what, *number)
            : fmt::format(
                  "must be a whole number of {} without a unit, but {}", what, described(*value));
    if (!number && !parse_bytes(*value)) return say(std::string(key), must);
    if (!number || *number < least)
      adjust(std::string(key), fmt::format("{}; {} is used", must, counts));
  }

  // Checks a time. `counts`: the value that the nodes use instead of one that is too low.
  void time(std::string_view key, Duration least, Duration counts) {
    const auto* value = filled(key);
    if (value == nullptr) return;
    const auto found = parse_duration(*value);
    if (!found)
      return say(std::string(key),
                 fmt::format("must be a time such as 1800, 30min or 2h (units, in exactly this "
                             "spelling: us ms s min h d), but {}",
                             described(*value)));
    if (*found < least)
      adjust(std::string(key),
             fmt::format("must be at least {} seconds, but {}; {} is used",
                         std::chrono::floor<std::chrono::seconds>(least).count(),
                         described(*value),
                         std::chrono::floor<std::chrono::seconds>(counts).count()));
  }

  void boolean(std::string_view key) { boolean_in(document_, "", key); }
  void boolean_in(const json::Value& section, std::string_view prefix, std::string_view key) {
    const auto* value = section.find(key);
    if (value == nullptr || value->is_null() || parse_switch(*value)) return;
    say(fmt::format("{}{}", prefix, key),
        fmt::format("must be true or false, but {}", described(*value)));
  }

  void misspelt(const json::Value& section,
                std::string_view prefix,
                std::span<const std::string_view> known) {
    const auto* members = section.as_object();
    if (members == nullptr) return;
    for (const auto& [key, value] : *members) {
      const bool is_known = std::ranges::contains(known, key);
      if (is_known || is_replica_method(section, key)) continue;
      const bool is_unused =
          !value.is_null() && !key.starts_with("x-") && !may_describe_method(section, value);
      if (is_unused) unknown_.push_back(fmt::format("{}{}", prefix, key));

      auto unused = invisible_in_key(key);
      if (unused.empty()) unused = right_place(key, Document::cluster);
      if (!unused.empty()) {
        ignore(fmt::format("{}{}", prefix, key), std::move(unused));
        continue;
      }

      const std::string section_name = key.substr(0, key.find('.'));
      if (section_name != key && std::ranges::contains(known, section_name)) {
        say(fmt::format("{}{}", prefix, key),
            fmt::format("a key with dots does not name a setting inside a section: write "
                        "{{\"{}\": {{…}}}}, or use `spiloctl edit-config -s {}{}=VALUE`",
                        section_name,
                        prefix,
                        key));
        continue;
      }

      const auto meant = closest_name(key, known);
      if (!meant.empty())
        say(fmt::format("{}{}", prefix, key),
            fmt::format("unknown key, did you mean {}{}?", prefix, meant));
      else if (is_unused)
        adjust(fmt::format("{}{}", prefix, key), "unknown key, it has no effect");
    }
  }

 private:
  // True if `key` is the name of a method in create_replica_methods. The settings of such a method
  // are in a section with its name, so this key is not a mistake.
  static bool is_replica_method(const json::Value& section, std::string_view key) {
    return std::ranges::contains(parse_replica_methods(section), key, &DirectoryMethod::name);
  }

  // Any mapping directly below `postgresql` can belong to a method that a node's file lists.
  bool may_describe_method(const json::Value& section, const json::Value& value) const {
    return &section == document_.find("postgresql") && value.is_object();
  }

  const json::Value& document_;
  std::vector<std::string> unknown_;
  std::vector<Violation> found_;
  std::vector<Violation> adjusted_;
};

// Checks the permanent slots and `ignore_slots`.
void check_slots(Checker& check);

}  // namespace spilo
