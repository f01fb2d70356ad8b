#include "control/plan/planner.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "control/handover/fit_candidate.hpp"
#include "control/handover/handover_checks.hpp"
#include "control/handover/lost_rows.hpp"
#include "control/members/next_logins.hpp"
#include "control/members/version_number.hpp"
#include "control/rolling/statuses.hpp"
#include "model/codec.hpp"
#include "model/zone_candidate.hpp"

namespace spilo::control {

void Planner::hand_over(HandoverRequest request) {
  const auto named = request.candidate.empty() ? require_candidates(view_, request)
                                               : std::vector{request.candidate};
  // A scheduled switchover looks for its candidate only when it is due.
  const auto ready = request.at ? named : ready_candidates(named, request.switchover);
  if (request.switchover && !request.at)
    if (const auto lost = logins_lost_by_switchover(cluster_, view_, request.candidate);
        !lost.empty())
      throw Stop(
          Exit::refused, Reason::login_mismatch, fmt::format("Switchover refused: {}.", lost));

  auto sentence = ready.size() > 1 ? fmt::format("the best of {}", fmt::join(ready, ", "))
                  : ready.empty()  ? request.candidate
                                   : ready.front();
  sentence += leader_.empty() ? " is promoted" : " takes over from " + leader_;
  if (request.at) sentence += " at " + codec::dump_wall_time(*request.at);
  add_handover(std::move(request), std::move(sentence));
}

std::vector<std::string> Planner::ready_candidates(const std::vector<std::string>& named,
                                                   bool switchover) {
  const auto statuses = rolling::ask_statuses(cluster_, view_, named);
  std::vector<std::string> ready;
  std::vector<std::string> obstacles;
  for (const auto& name : named) {
    const auto& status = statuses.at(name);
    std::string obstacle;
    if (status.find("xlog") == nullptr)
      obstacle = status.is_null() ? "does not answer" : "does not run";
    else if (switchover)
      obstacle = obstacle_to_switchover(view_, *view_.member(NodeName(name)));
    if (obstacle.empty())
      ready.push_back(name);
    else
      obstacles.push_back(fmt::format("{} {}", name, obstacle));
  }
  if (!ready.empty()) return ready;

  // Some members start their server only when a failover names them.
  if (!switchover) {
    add_risks("candidate", obstacles);
    return {};
  }
  throw Stop(Exit::refused,
             Reason::candidate_not_ready,
             fmt::format("No candidate can lead yet: {}.", fmt::join(obstacles, "; ")));
}

void Planner::add_handover(HandoverRequest request, std::string sentence) {
  if (const auto* leader = view_.member(NodeName(leader_));
      leader != nullptr && request.switchover && !request.at)
    add_running_work(*leader, request.no_terminate);
  plan.steps.push_back({request.action(), request.candidate, std::move(sentence)});

  const auto [commits, slots] = losses_of(cluster_, view_, request);
  add_risks("commits", {commits});
  add_risks("slot", slots);
  add_risks("candidate", examine_candidates(cluster_, view_, {}, request));
  add_risks("failback", {undone_by_failback(view_, request)});
  if (request.switchover) {
    add_risks("unlogged_tables", rows_lost_by_switchover(cluster_, view_));
    add_risks("sessions", sessions_lost_by_switchover(cluster_, view_));
  } else {
    add_risks("unlogged_tables", {"a failover empties all unlogged tables"});
  }
  leader_ = request.candidate;
}

void Planner::restart(const Member& member, const RestartPlan& order) {
  const auto& name = member.name.str();
  const int older_than = minor_version_number(order.body.get_string("postgres_version"));
  const auto status = rolling::ask_statuses(cluster_, view_, {name}).at(name);
  if (status.is_null())
    throw Stop(Exit::error, Reason::member_unavailable, name + " does not answer.");
  if (order.scheduled) return add_restart(member, "at " + order.body.get_string("schedule"));

  const auto skip = [&](const char* sentence) { plan.steps.push_back({"skip", name, sentence}); };
  if (older_than != 0 && status.get_int("server_version") >= older_than)
    return skip("its PostgreSQL is not older than that version");
  if (order.body.get_bool("restart_pending") &&
      !needs_restart(cluster_, member, view_.config_version))
    return skip("it has no pending restart");

  if (const auto lost = logins_lost_by_restart(cluster_, view_, member); !lost.empty())
    throw Stop(Exit::refused,
               Reason::login_mismatch,
               fmt::format("{} would not be restarted: {}.", name, lost));
  add_restart(member, "PostgreSQL stops and starts");
}

void Planner::add_restart(const Member& member, std::string sentence) {
  const auto& name = member.name.str();
  add_running_work(member, false);
  plan.steps.push_back({"restart", name, std::move(sentence)});

  const auto is_other_standby = [&](const Member& one) {
    return one.name != member.name && one.name.str() != leader_ && !one.tags.nosync &&
           (reports_stream(one) || is_leader(one, view_));
  };
  const auto& config = view_.config;
  const bool is_strict = config && config->synchronous_mode && config->synchronous_mode_strict;
  if (config && config->standby_cluster) return;
  if (name == leader_)
    add_risks("outage", {"no member accepts writes while the leader " + name + " restarts"});
  else if (is_strict && std::ranges::none_of(view_.members, is_other_standby))
    add_risks("outage", {"commits wait while the only standby " + name + " restarts"});
}

void Planner::add_running_work(const Member& member, bool gives_up) {
  const auto& name = member.name.str();
  SparedWork work(cluster_, patience_);
  if (const auto awaited = work.obstacle(member); !awaited.empty())
    plan.steps.push_back(
        {"wait", name, fmt::format("up to {:.0f} s for {}", in_seconds(patience_.wait), awaited)});

  const auto running = work.look(member);
  if (running.all == running.spared_by(patience_.spares)) return;
  add_risks("running_work",
            {fmt::format("the stop of {} may {} {}",
                         name,
                         gives_up ? "be called off for" : "terminate",
                         running.all)});
}

void Planner::add_risks(const char* kind, const std::vector<std::string>& sentences) {
  for (const auto& sentence : sentences)
    if (!sentence.empty()) plan.risks.push_back({kind, sentence});
}

}  // namespace spilo::control
