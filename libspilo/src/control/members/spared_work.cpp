#include "control/members/spared_work.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "control/base/member_word.hpp"
#include "model/json_parts.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

Patience patience_of(bool no_terminate, bool terminate, Duration wait) {
  if (no_terminate && terminate)
    throw Stop(Exit::usage, "no_terminate and terminate exclude each other.");
  return {no_terminate ? Spares::all : terminate ? Spares::nothing : Spares::ddl, wait, !terminate};
}

RunningWork SparedWork::look(const Member& member) {
  const Duration age = cluster_.caller().clock().now() - began_;
  const auto answers = ask_current_agents(cluster_, {member}, "/work", 3s);
  before_.reset();
  long_jobs_.clear();
  if (answers.empty()) return {};

  const auto& body = answers.begin()->second;
  before_ = PlannedStops{body.get_int("called_off").value_or(0),
                         body.get_int("stops").value_or(0),
                         body.get_string("terminated")};
  for (const auto& job : json::items_of(body.find("jobs")))
    if (std::chrono::milliseconds(job.get_int("long_for_ms").value_or(0)) >= age)
      long_jobs_.push_back(job.get_string("backend"));
  return {body.get_string("ddl"), body.get_string("all")};
}

std::string SparedWork::obstacle(const Member& member) {
  auto work = look(member).spared_by(patience_.spares);
  if (!work.empty() || !patience_.for_long_jobs) return work;
  return fmt::format("{}", fmt::join(long_jobs_, ", "));
}

void SparedWork::schedule(const Member& member) {
  look(member);
  if (before_ || patience_.spares != Spares::all) return;
  throw Stop(Exit::refused,
             Reason::member_too_old,
             fmt::format("--no-terminate needs libspilo 0.5 or later on {}, but that member runs "
                         "another agent, refuses this client or does not answer.",
                         member.name.str()));
}

bool SparedWork::await(const Member& member) {
  auto& caller = cluster_.caller();
  const TimePoint began = caller.clock().now();
  // The stop gets at least half of the caller's limit.
  const TimePoint end = began + (caller.in(2 * patience_.wait) - began) / 2;
  const TimePoint until = until_.try_emplace(member.name, end).first->second;
  if (patience_.spares == Spares::all) schedule(member);

  for (bool waited = false;; waited = true) {
    const auto work = obstacle(member);
    if (work.empty()) return waited;

    const TimePoint now = caller.clock().now();
    if (now >= until)
      throw Stop(Exit::refused,
                 Reason::running_work,
                 fmt::format("{} was not stopped, because that would terminate {}. Repeat the "
                             "command later, or with a longer --wait.",
                             member.name.str(),
                             work));
    if (!waited) {
      const auto time = caller.clock().wall_now();
      const auto sentence = fmt::format("up to {:.0f} s for {}", in_seconds(until - now), work);
      caller.phase(
          {.time = time, .node = member.name.str(), .rule = "waiting", .sentence = sentence},
          caller.phases_since.value_or(time));
    }
    caller.run_until([] { return false; }, std::min<TimePoint>(until, now + 500ms));
  }
}

bool SparedWork::was_called_off(const Member& member, Report& outcome) {
  const auto before = before_;
  if (!before) return false;
  look(member);
  if (!before_) return false;

  if (before_->done > before->done && !before_->terminated.empty())
    terminated_.push_back(fmt::format("on {}: {}", member.name.str(), before_->terminated));
  const bool called_off = before_->called_off > before->called_off &&
                          before_->done == before->done &&
                          (outcome.code == Exit::failed || outcome.code == Exit::refused);
  if (called_off) outcome.reason = Reason::running_work;
  return called_off;
}

bool SparedWork::must_repeat(const Member& member, Report& outcome) {
  if (!was_called_off(member, outcome)) return false;

  // Each attempt can hold the routers' clients.
  auto& caller = cluster_.caller();
  const TimePoint next = caller.clock().now() + 5s;
  if (next >= until_[member.name]) return false;
  caller.note(outcome.text + "\nTrying again.");
  caller.run_until([] { return false; }, next);
  return true;
}

Report SparedWork::around(const Member& member, const std::function<Report()>& stop) {
  for (;;) {
    try {
      await(member);
    } catch (const Stop& refusal) {
      return {refusal.code(), refusal.message(), {}, refusal.reason()};
    }
    auto outcome = stop();
    if (!must_repeat(member, outcome)) return outcome;
  }
}

std::string SparedWork::terminated() const {
  if (terminated_.empty()) return {};
  return fmt::format("Terminated {}.", fmt::join(terminated_, "; "));
}

}  // namespace spilo::control
