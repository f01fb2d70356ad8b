#include "leader_change.hpp"

#include <algorithm>
#include <utility>

namespace spilo::page {
namespace {

using Decisions = std::vector<ReportedDecision>;

// The holder of the lock, as the deciding node saw it.
std::string holder_at(const ReportedDecision& decision) {
  return decision.inputs.get_string("leader");
}

bool is_leading(const ReportedDecision& decision) {
  return decision.rule == "keep-lock" || decision.rule == "keep-without-store" ||
         decision.rule == "standby-leader";
}

// The decisions of the new leader that mark a change.
struct Takeover {
  const ReportedDecision* followed = nullptr;  // the last one under another leader
  const ReportedDecision* free = nullptr;      // the first one after that
  const ReportedDecision* granted = nullptr;   // the first one with the lock
  const ReportedDecision* leads = nullptr;
};

Takeover last_takeover(const Decisions& decisions) {
  Takeover done;
  Takeover next;
  for (const auto& decision : decisions) {
    const auto holder = holder_at(decision);
    if (!holder.empty() && holder != decision.node) {
      next = Takeover{.followed = &decision};
      continue;
    }
    if (next.followed == nullptr) continue;
    if (next.free == nullptr) next.free = &decision;
    if (holder.empty()) next.granted = nullptr;
    if (!holder.empty() && next.granted == nullptr) next.granted = &decision;
    if (next.granted == nullptr || !is_leading(decision)) continue;
    next.leads = &decision;
    done = std::exchange(next, Takeover());
  }
  return done;
}

struct Milestone {
  std::string phase;  // the phase that begins here
  WallTime time;
};

// The old leader's first and last decision on the way from leading to losing the lock.
std::vector<Milestone> milestones_of_stop(const Decisions& decisions, WallTime granted) {
  std::vector<Milestone> out;
  for (const auto& decision : decisions) {
    if (decision.time > granted || holder_at(decision) != decision.node) continue;
    if (is_leading(decision)) {
      out.clear();
    } else if (out.empty()) {
      out.push_back({decision.node + " stops", decision.time});
    } else {
      out.resize(1);
      out.push_back({decision.node + " gives up the lock", decision.time});
    }
  }
  return out;
}

}  // namespace

std::optional<LeaderChange> last_leader_change(const std::vector<Report>& reports) {
  Takeover last;
  for (const auto& report : reports) {
    const auto takeover = last_takeover(report.decisions);
    if (takeover.leads != nullptr &&
        (last.leads == nullptr || takeover.leads->time > last.leads->time))
      last = takeover;
  }
  if (last.leads == nullptr) return std::nullopt;
  LeaderChange out{holder_at(*last.followed), last.leads->node, last.leads->time, {}};
  std::vector<Milestone> milestones;
  for (const auto& report : reports)
    if (report.name.str() == out.from)
      milestones = milestones_of_stop(report.decisions, last.granted->time);
  out.whole = !milestones.empty();
  milestones.push_back({"election", last.free->time});
  milestones.push_back({out.to + " is promoted", last.granted->time});
  milestones.push_back({"", last.leads->time});
  // The times are from the clocks of two machines, so a short phase can seem to end before it began.
  for (std::size_t i = milestones.size() - 1; i > 0; --i)
    milestones[i - 1].time = std::min(milestones[i - 1].time, milestones[i].time);
  for (std::size_t i = 1; i < milestones.size(); ++i)
    out.phases.push_back({milestones[i - 1].phase, milestones[i].time - milestones[i - 1].time});
  return out;
}

}  // namespace spilo::page
