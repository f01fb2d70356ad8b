#include "control/inspect/activity.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <unordered_set>

#include "control/base/member_word.hpp"
#include "runtime/event_store.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

std::string why_no_list(const Result<Answer>& answer) {
  if (answer.has_error()) return answer.error().text();
  // Other agents take an unknown path for a health check.
  if (status_in(answer).find("patroni") != nullptr) return "it needs libspilo 0.5.0 or later";
  const auto advice = refusal_of(Exit::error, {}, *answer).advice;
  return brief(*answer) + (advice.empty() ? "" : ". " + advice);
}

Reason reason_of_no_list(const Result<Answer>& answer) {
  if (answer.has_error()) return reason_of_member(answer.error());
  if (status_in(answer).find("patroni") != nullptr) return Reason::member_too_old;
  return reason_of(*answer) == Reason::member_denied ? Reason::member_denied : Reason::unavailable;
}

// Each waiter is blocked by all waiters before it, so a long queue names each process many times.
void keep_blocked(json::Array& rows) {
  std::unordered_set<std::int64_t> involved;
  for (const auto& row : rows)
    if (const auto* list = row.find("blocked_by"); list != nullptr && list->is_array()) {
      for (const auto& pid : *list->as_array()) involved.insert(pid.as_int().value_or(0));
      involved.insert(row.get_int("pid").value_or(0));
    }
  involved.erase(0);  // a prepared transaction has no row, but a sleeping session has this number
  std::erase_if(rows, [&](const json::Value& row) {
    return !involved.contains(row.get_int("pid").value_or(0));
  });
}

}  // namespace

std::vector<events::Entry> read_events(Cluster& cluster) {
  auto& caller = cluster.caller();
  const auto deadline = caller.in(to_read_a_cluster);
  if (cluster.has_store()) {
    auto& store = cluster.store().store();
    const auto snapshot = caller.wait(store.read(dcs::Freshness::linearizable, deadline));
    if (snapshot.has_error()) cluster.require(snapshot.error());
    return events::list_in(*snapshot).by_time();
  }

  const auto answer = caller.wait(cluster.call(cluster.node_url(), "GET", "/events", "", deadline));
  const auto rows = json::parse(answer.has_value() && answer->ok() ? answer->body : "");
  if (rows.has_error() || !rows->is_array())
    throw Stop(Exit::error,
               reason_of_no_list(answer),
               fmt::format("The {} tells no events: {}", cluster.where(), why_no_list(answer)));
  std::vector<events::Entry> out;
  for (const auto& row : *rows->as_array()) out.push_back(events::parse_entry(row));
  return out;
}

Sessions ask_sessions(Cluster& cluster, const std::vector<Member>& members, bool only_blocked) {
  const auto answers = ask_all(cluster, members, "/backends", 12s);
  Sessions out;
  bool answered = false;
  auto reason = Reason::member_unavailable;
  for (std::size_t i = 0; i < members.size(); ++i) {
    const auto& name = members[i].name.str();
    auto document = status_in(answers[i]);
    auto* rows = document.find("backends");
    if (rows == nullptr || !rows->is_array()) {
      out.notes.push_back(fmt::format("{} tells no sessions: {}", name, why_no_list(answers[i])));
      reason = reason_of_no_list(answers[i]);
      continue;
    }

    answered = true;
    if (!document.get_bool("complete"))
      out.notes.push_back(fmt::format(
          "A router has not named its clients on {}, so they have the router's address.", name));
    if (only_blocked) keep_blocked(*rows->as_array());
    for (auto& row : *rows->as_array()) out.rows.push_back(std::move(row.set("member", name)));
  }
  if (answered) return out;
  throw Stop(Exit::error, reason, fmt::format("{}", fmt::join(out.notes, "\n")));
}

}  // namespace spilo::control
