#include "appliance/settings/wording.hpp"

#include <fmt/format.h>

#include <string_view>
#include <utility>

namespace appliance {
namespace {

constexpr std::string_view suffix = "WAL_BUCKET_SCOPE_SUFFIX";

std::string with_chart_values(std::string message) {
  constexpr std::pair<std::string_view, std::string_view> values[] = {
      {"CLONE_WAL_BUCKET_SCOPE_SUFFIX", "clone.suffix"},
      {suffix, "backups.suffix"},
      {"CLONE_TARGET_TIME", "clone.time"},
      {"CLONE_SCOPE", "clone.release"},
      {"SCOPE", "release name"}};
  for (const auto& [from, to] : values)
    for (auto at = message.find(from); at != message.npos; at = message.find(from, at + to.size()))
      message.replace(at, from.size(), to);
  return message;
}

}  // namespace

Reword wording_for(const std::string& variable) {
  if (variable == "HELM_RELEASE") return with_chart_values;
  if (!variable.ends_with("PREFIX")) return std::identity();

  return [variable](const std::string& message) {
    if (message.find(suffix) == message.npos) return message;
    return fmt::format(
        "{}. {} names the whole path, so put the suffix at the end of that path instead",
        message,
        variable);
  };
}

}  // namespace appliance
