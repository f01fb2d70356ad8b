#include "control/handover/lost_rows.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "control/base/member_word.hpp"
#include "model/json_parts.hpp"

namespace spilo::control {
namespace {

// Users choose these names, so the JSON form keeps their control characters from the terminal.
std::string shown_name(const json::Value& name) {
  const auto text = name.scalar_text();
  const bool plain = !text.contains('\xC2') && std::ranges::none_of(text, [](unsigned char letter) {
    return letter < ' ' || letter == 0x7f;
  });
  return plain ? text : json::dump(name);
}

std::string first_names(const json::Array& names, std::int64_t count) {
  constexpr std::ptrdiff_t most = 20;
  std::vector<std::string> shown;
  for (const auto& name : names)
    if (std::ssize(shown) < most) shown.push_back(shown_name(name));
  const auto more = count - std::ssize(shown);
  return fmt::format(
      "{}{}", fmt::join(shown, ", "), more > 0 ? fmt::format(" and {} more", more) : "");
}

}  // namespace

std::vector<std::string> rows_lost_by_switchover(Cluster& cluster, const ClusterView& view) {
  const auto* leader = view.member(NodeName(holder(view)));
  if (leader == nullptr) return {};
  const auto answers = ask_current_agents(cluster, {*leader}, "/unlogged", std::chrono::seconds(4));
  if (answers.empty()) return {};
  const auto& answer = answers.begin()->second;
  if (const auto problem = answer.get_string("problem"); !problem.empty())
    return {"the switchover empties all unlogged tables, which could not be listed: " + problem};

  std::vector<std::string> out;
  json::Array unread;
  for (const auto& row : json::items_of(answer.find("databases"))) {
    const json::Value database = row.get_string("database");
    if (const auto count = row.get_int("count"))
      out.push_back(
          fmt::format("the switchover loses the rows of these unlogged tables in database {}: {}",
                      shown_name(database),
                      first_names(json::items_of(row.find("tables")), *count)));
    else
      unread.push_back(database);
  }
  if (!unread.empty())
    out.push_back("the switchover may lose the rows of unlogged tables in these databases: " +
                  first_names(unread, std::ssize(unread)));
  return out;
}

}  // namespace spilo::control
