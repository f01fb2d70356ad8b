#include "control/rolling/rolling_restart.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include "control/handover/handover.hpp"
#include "control/handover/lost_rows.hpp"
#include "control/handover/lost_slots.hpp"
#include "control/members/restart.hpp"
#include "control/members/version_number.hpp"
#include "control/plan/planner.hpp"
#include "control/rolling/statuses.hpp"
#include "model/codec.hpp"
#include "model/upgrade.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

class RollingRestart {
  using Step = rolling::Step;
  using Kind = Step::Kind;

 public:
  RollingRestart(Cluster& cluster, const RollingRequest& request)
      : caller_(cluster.caller()),
        cluster_(cluster),
        request_(request),
        older_than_(minor_version_number(request.older_than)),
        picture_(cluster.load()) {
    require_members(cluster, picture_.view);
    caller_.phases_since = caller_.clock().wall_now();
  }

  RollingReport run() {
    for (;;) {
      const Step step = await_step();
      if (step.kind == Kind::done) return completed();
      if (is_delay(step) || step.kind == Kind::fail) return stopped(refusal(step));
      if (step.kind == Kind::switch_over && loses_slots(step.member)) {
        progress_.may_switch_over = false;
        continue;
      }

      auto report = spare_work_in(step);
      if (!report) continue;
      if (report->code != Exit::done) return stopped(std::move(*report));
      progress_.note(step, now_);
      // note_start() misses a member that was down from the beginning.
      if (!first_start_.contains(step.member) && !has_restarted(step.member))
        restarted_.push_back(step.member);
      has_begun_ = true;

      // For three seconds, a restarted primary lets no synchronous standby give up its role.
      if (step.member == now_.leader && now_.synchronous_mode)
        caller_.run_until([] { return false; }, caller_.in(3s));
    }
  }

  Plan plan() {
    observe();
    auto steps = rolling::foresee_steps(now_, progress_);
    if (const auto handover = std::ranges::find(steps, Kind::switch_over, &Step::kind);
        handover != steps.end() &&
        !slots_lost_by_handover(cluster_, picture_.view, {handover->member}).empty())
      steps = rolling::foresee_steps(now_, {.may_switch_over = false});

    Planner planner(cluster_, picture_.view, request_.patience);
    for (const auto& step : steps) {
      if (step.kind == Kind::degraded || step.kind == Kind::fail) {
        const auto report = refusal(step);
        throw Stop(report.code, report.reason, "The rolling restart would stop: " + report.text);
      }
      const auto* member = picture_.view.member(NodeName(step.member));
      if (step.kind == Kind::switch_over)
        planner.add_handover({.leader = now_.leader, .candidate = step.member}, step.reason);
      else if (step.kind != Kind::wait && member != nullptr)
        planner.add_restart(*member, step.reason);
      else
        planner.plan.steps.push_back(
            {step.kind == Kind::wait ? "wait" : "restart", step.member, step.reason});
    }
    return std::move(planner.plan);
  }

 private:
  static bool is_delay(const Step& step) {
    return step.kind == Kind::wait || step.kind == Kind::degraded;
  }

  // Returns the next step, or the delay that has lasted too long.
  Step await_step() {
    const TimePoint began = caller_.clock().now();
    const TimePoint to_recover = caller_.in(5min);
    const auto timing = picture_.view.config ? picture_.view.config->timing : Timing();
    // A cluster also looks degraded for a moment after the last step of an interrupted command.
    const TimePoint to_return = has_begun_ ? to_recover : caller_.in(2 * timing.loop_wait + 2s);

    mark_ = Lsn{};
    Kind at_limit = Kind::fail;  // after a delay, the refusal has the delay's reason
    for (std::string told;;) {
      observe();
      const TimePoint now = caller_.clock().now();
      // After the caller's limit each question fails, and all members would seem to be down.
      if (caller_.in(1s) <= now)
        return {at_limit, {}, "the time limit has passed" + (told.empty() ? "" : ", and " + told)};

      Step step = rolling::next_step(now_, progress_);
      if (!is_delay(step) || now >= (step.kind == Kind::wait ? to_recover : to_return)) return step;
      at_limit = step.kind;

      if (now > began + 1s && std::exchange(told, step.reason) != step.reason)
        tell(step.member, "waiting", step.reason);
      // A replica's progress changes no key in time, so a watch of the store would not do.
      caller_.run_until([] { return false; }, caller_.in(now < began + 5s ? 200ms : 1000ms));
    }
  }

  void observe() {
    auto picture = caller_.wait(cluster_.read(caller_.in(to_read_a_cluster)));
    unread_.reset();
    if (picture.has_error()) {
      unread_ = picture.error();
      now_.obstacle = fmt::format("{} can't be read: {}", cluster_.where(), picture.error().text());
      return;
    }
    picture_ = std::move(*picture);

    const auto seen = std::ranges::to<std::vector>(std::views::keys(first_start_));
    const auto statuses = rolling::ask_statuses(cluster_, picture_.view, request_.members, seen);
    if (const auto leader = statuses.find(holder(picture_.view));
        mark_ == Lsn{} && leader != statuses.end())
      mark_ = rolling::applied_position(leader->second);
    now_ = rolling::observe(picture_.view, statuses, mark_);

    for (auto& server : now_.servers) {
      note_start(server.name, statuses.at(server.name));
      if (is_chosen(server.name))
        server.outdated = is_outdated(server, statuses.at(server.name));
      else
        server.pending = server.lowers = server.changes_other = false;
    }
  }

  bool is_chosen(const std::string& name) const {
    return request_.members.empty() || std::ranges::contains(request_.members, name);
  }

  // A switchover restarts the old primary, but not always the old leader of a standby cluster.
  void note_start(const std::string& name, const json::Value& status) {
    const auto start = codec::parse_wall_time(status.get_string("postmaster_start_time"));
    if (start && first_start_.try_emplace(name, *start).first->second != *start &&
        !has_restarted(name))
      restarted_.push_back(name);
  }

  bool has_restarted(const std::string& name) const {
    return std::ranges::contains(restarted_, name);
  }

  bool is_outdated(const rolling::Server& server, const json::Value& status) const {
    if (request_.renewal.is_outdated) return request_.renewal.is_outdated(server.name);
    if (request_.only_pending || server.health == rolling::Health::down) return false;
    if (older_than_ != 0) return status.get_int("server_version") < older_than_;
    return !has_restarted(server.name);
  }

  bool loses_slots(const std::string& candidate) {
    const auto lost = slots_lost_by_handover(cluster_, picture_.view, {candidate});
    for (const auto& sentence : lost) tell(candidate, "no switchover", sentence);
    return !lost.empty();
  }

  // Returns nothing if the step was put off. The cluster may have changed during the wait.
  std::optional<Report> spare_work_in(const Step& step) try {
    const bool switches = step.kind == Kind::switch_over;
    const auto* member = picture_.view.member(NodeName(switches ? now_.leader : step.member));
    if (member == nullptr) return carry_out(step);
    if (work_.await(*member)) return std::nullopt;

    auto report = carry_out(step);
    if (work_.must_repeat(*member, report)) return std::nullopt;
    return report;
  } catch (const Stop& stop) {
    return Report{stop.code(), stop.message() + stop.advice(), {}, stop.reason()};
  }

  Report carry_out(const Step& step) {
    const bool switches = step.kind == Kind::switch_over;
    if (switches)
      for (const auto& warning : rows_lost_by_switchover(cluster_, picture_.view))
        caller_.note("Warning: " + warning);
    tell(step.member, switches ? "switching over" : "restarting", step.reason);
    if (switches)
      return hand_over(cluster_,
                       picture_,
                       {.leader = now_.leader,
                        .candidate = step.member,
                        .no_terminate = work_.for_agent() == Spares::all,
                        .spare_ddl = work_.for_agent() == Spares::ddl,
                        .terminate = work_.for_agent() == Spares::nothing});
    if (step.kind == Kind::renew && request_.renewal.renew)
      return request_.renewal.renew(step.member);

    RestartPlan plan;
    plan.spares = work_.for_agent();
    // A failover may have promoted the member since it was observed. Then the member refuses.
    if (step.member != now_.leader) plan.body.set("role", "replica");
    return restart_member(
        cluster_, picture_.view, plan, *picture_.view.member(NodeName(step.member)));
  }

  void tell(const std::string& member, const char* phase, const std::string& sentence) {
    ReportedDecision decision;
    decision.time = caller_.clock().wall_now();
    decision.node = member;
    decision.rule = phase;
    decision.sentence = sentence;
    caller_.phase(decision, *caller_.phases_since);
  }

  Reason reason_of_delay() const {
    const auto& view = picture_.view;
    if (upgrade::parse_record(view.upgrade).runs()) return Reason::upgrade_running;
    if (view.config && view.config->pause) return Reason::paused;
    if (view.failover.requested()) return Reason::busy;
    return view.leader ? Reason::degraded : Reason::no_leader;
  }

  Report refusal(const Step& step) const {
    Report out{Exit::error, step.reason + "."};
    if (is_delay(step)) out.reason = unread_ ? reason_of_store(*unread_) : reason_of_delay();
    if (is_delay(step) && !step.member.empty())
      out.advice = fmt::format(
          "`spiloctl why` shows the cause. To go on without a replica, name the other members: "
          "`spiloctl restart {} MEMBER... --rolling`.",
          cluster_.name());
    return out;
  }

  RollingReport conclusion(Report report) const {
    if (const auto last = work_.terminated(); !last.empty()) report.text += "\n" + last;
    return {std::move(report), restarted_, now_.leader};
  }

  RollingReport stopped(Report report) const {
    if (has_begun_ && report.code != Exit::unknown) report.code = Exit::failed;
    report.text = "The rolling restart has stopped: " + report.text;
    if (!restarted_.empty())
      report.text += fmt::format("\nRestarted so far: {}.", fmt::join(restarted_, ", "));
    return conclusion(std::move(report));
  }

  RollingReport completed() const {
    Report report{Exit::done, "No member needs a restart."};
    if (has_begun_)
      report.text = fmt::format(
          "Success: restarted {}. The leader is {}.", fmt::join(restarted_, ", "), now_.leader);
    for (const auto& server : now_.servers)
      if (server.pending)
        report.text += fmt::format(
            "\n{} can lower its parameter only after its recovery_min_apply_delay. Repeat this "
            "command then.",
            server.name);
    return conclusion(std::move(report));
  }

  Caller& caller_;
  Cluster& cluster_;
  const RollingRequest& request_;
  const int older_than_;
  Picture picture_;
  std::optional<Error> unread_;  // why the last read of the store has failed
  SparedWork work_{cluster_, request_.patience};
  rolling::Observation now_;
  rolling::Progress progress_;
  Lsn mark_{};                                   // the leader's position after the last step
  std::map<std::string, WallTime> first_start_;  // of each server, when it was first observed
  std::vector<std::string> restarted_;
  bool has_begun_ = false;
};

void check_request(const RollingRequest& request) {
  const bool renews = request.renewal.renew != nullptr;
  if (renews != (request.renewal.is_outdated != nullptr))
    throw Stop(Exit::usage, "Set both is_outdated and renew, or neither.");
  if (request.only_pending + !request.older_than.empty() + renews > 1)
    throw Stop(Exit::usage,
               "A rolling restart takes only one condition. It always finishes pending restarts.");
}

}  // namespace

RollingReport restart_rolling(Cluster& cluster, const RollingRequest& request) {
  check_request(request);
  return RollingRestart(cluster, request).run();
}

Plan plan_rolling(Cluster& cluster, const RollingRequest& request) {
  check_request(request);
  return RollingRestart(cluster, request).plan();
}

}  // namespace spilo::control
