// The calls of spilo::Client that only show a cluster.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <sstream>

#include "client_call.hpp"
#include "control/inspect/activity.hpp"
#include "control/inspect/overview.hpp"
#include "control/inspect/versions.hpp"
#include "control/inspect/why.hpp"
#include "control/wait/wait.hpp"

namespace spilo {

using front::call_cluster;
using front::ClientCall;

namespace {

Client::Decision client_decision(const ReportedDecision& one, const std::string& sentence) {
  return {front::client_time(one.time),
          one.node,
          one.rule,
          sentence,
          one.event,
          json::dump(one.inputs)};
}

Client::Session client_session(const json::Value& row) {
  std::vector<int> blockers;
  if (const auto* list = row.find("blocked_by"); list != nullptr && list->is_array())
    for (const auto& pid : *list->as_array())
      blockers.push_back(static_cast<int>(pid.as_int().value_or(0)));
  return {.member = row.get_string("member"),
          .pid = static_cast<int>(row.get_int("pid").value_or(0)),
          .user = row.get_string("user"),
          .database = row.get_string("database"),
          .application = row.get_string("application"),
          .client = row.get_string("client"),
          .port = static_cast<int>(row.get_int("port").value_or(0)),
          .router = row.get_string("router"),
          .state = row.get_string("state"),
          .statement = row.get_string("statement"),
          .transaction_seconds = row.get_int("transaction_seconds").value_or(-1),
          .waits_for = row.get_string("waits_for"),
          .blocked_by = std::move(blockers)};
}

Expected<Client::Explanation> explain_cluster(front::ClientCaller& caller) {
  control::Overview overview(caller, caller.settings, caller.cluster_name());
  const auto picture = overview.load();
  auto& cluster = overview.cluster();
  const auto state = front::state_of(picture.view, caller.settings.store.scope, cluster.where());
  if (!state) return state.error();
  control::require_members(cluster, picture.view);

  const auto why = control::ask_why(cluster, picture.view.members);
  if (why.silent.size() == picture.view.members.size())
    return Failure{Code::unavailable,
                   fmt::format("{}", fmt::join(why.silent, "\n")),
                   Reason::member_unavailable};

  Client::Explanation out;
  for (const auto& one : why.story) out.decisions.push_back(client_decision(one, one.sentence));
  for (const auto& one : why.present)
    out.current.push_back(client_decision(one, one.last_sentence));

  out.notes = why.silent;
  std::istringstream outage(overview.outage());
  for (std::string line; std::getline(outage >> std::ws, line);) out.notes.push_back(line);
  out.notes.push_back(picture.document.get_string("upgrade"));
  out.notes.push_back(picture.document.get_string("zone_problem"));
  out.notes.push_back(picture.document.get_string("vacant_zones"));
  out.notes.push_back(control::state_of_failback(cluster, picture.view));
  out.notes.push_back(control::missing_fence(picture.view));
  out.notes.push_back(control::strict_without_spare(picture.view));
  std::erase(out.notes, std::string());
  return out;
}

}  // namespace

Expected<std::vector<std::string>> Client::clusters(TimeLimit limit) const {
  return front::run_call<front::ClientCaller>(*impl_, limit, [](front::ClientCaller& caller) {
    return Expected(control::list_clusters(caller, caller.settings, caller.deadline));
  });
}

Expected<Client::State> Client::state(TimeLimit limit) const {
  return call_cluster(
      *impl_, limit, [](ClientCall& call) { return Expected(std::move(call.state)); });
}

Expected<Client::State> Client::wait(const WaitOptions& options) const {
  const auto await = [&](front::ClientCaller& caller) -> Expected<State> {
    const auto& name = caller.cluster_name();
    const control::WaitCondition condition{
        options.leader, options.member, options.state, options.members};
    const auto view = control::wait_for(caller, caller.settings, name, condition, caller.deadline);
    if (!view) return view.error();
    return front::state_of(*view, Scope(name), "the store");
  };
  return front::run_call<front::ClientCaller>(*impl_, options.limit, await);
}

Expected<std::vector<Client::Member>> Client::members(TimeLimit limit) const {
  auto now = state(limit);
  if (!now) return now.error();
  return std::move(now->members);
}

Expected<Client::Member> Client::leader(TimeLimit limit) const {
  const auto now = state(limit);
  if (!now) return now.error();
  const auto found = std::ranges::find(now->members, now->leader, &Member::name);
  if (found != now->members.end()) return *found;
  return Failure{
      Code::not_found, "no member leads; `spiloctl why` shows the reason", Reason::no_leader};
}

Expected<std::vector<Client::TimelineSwitch>> Client::history(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) {
    std::vector<TimelineSwitch> out;
    for (const auto& line : call.picture.view.history.value_or(std::vector<HistoryLine>()))
      out.push_back({to_int(line.timeline),
                     to_int(line.switch_lsn),
                     line.reason,
                     front::parse_client_time(line.timestamp),
                     line.new_leader});
    return Expected(std::move(out));
  });
}

Expected<Client::Explanation> Client::why(TimeLimit limit) const {
  return front::run_call<front::ClientCaller>(*impl_, limit, explain_cluster);
}

Expected<std::vector<Client::Event>> Client::events(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) {
    std::vector<Event> out;
    for (const auto& one : control::read_events(call.cluster))
      out.push_back({front::client_time(one.time),
                     one.kind,
                     one.what,
                     one.old_value,
                     one.new_value,
                     one.outcome,
                     one.user,
                     one.login,
                     one.address,
                     one.node,
                     one.reason});
    return Expected(std::move(out));
  });
}

Expected<Client::Sessions> Client::sessions(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) {
    control::require_members(call.cluster, call.picture.view);
    auto found = control::ask_sessions(call.cluster, call.picture.view.members, false);
    Sessions out{{}, std::move(found.notes)};
    for (const auto& row : found.rows) out.sessions.push_back(client_session(row));
    return Expected(std::move(out));
  });
}

Expected<std::vector<Client::MemberVersion>> Client::versions(TimeLimit limit) const {
  return call_cluster(*impl_, limit, [](ClientCall& call) {
    std::vector<MemberVersion> out;
    for (const auto& one : control::ask_versions(call.cluster, call.picture.view.members))
      out.push_back({one.member, one.libspilo, one.patroni, one.postgres, one.problem});
    return Expected(std::move(out));
  });
}

}  // namespace spilo
