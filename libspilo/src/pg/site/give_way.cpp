#include "pg/site/give_way.hpp"

#include <fmt/format.h>

namespace spilo::pg {

GiveWayDecision decide_give_way(const GiveWayFacts& facts, const std::string& name) {
  GiveWayDecision out;
  const auto answer = [&out](GiveWay way, std::string why) {
    out.answer = way;
    out.why = std::move(why);
    return out;
  };
  const auto timeline = to_int(facts.timeline);
  const bool same_timeline = facts.outside_timeline == facts.timeline && !facts.begun_twice;
  if (same_timeline && !facts.outside_in_recovery)
    return answer(
        GiveWay::same,
        fmt::format("{} is a primary on our own timeline {}: it is this server itself, or a copy "
                    "that was started without a promotion. Name the primary of the other site",
                    name,
                    timeline));
  if (same_timeline) {
    const bool complete = facts.outside_flush >= facts.end;
    return answer(
        complete ? GiveWay::stands_by : GiveWay::lags,
        complete
            ? fmt::format("{} is a standby of this cluster, not a primary", name)
            : fmt::format("{} is a standby of this cluster, but has not received all WAL: it is at "
                          "{}, and this primary is at {}. The commits in between would be lost",
                          name,
                          to_text(facts.outside_flush),
                          to_text(facts.end)));
  }
  const auto parted =
      facts.begun_twice
          ? facts.begun_twice
          : find_divergence(
                facts.timeline, facts.history, facts.outside_timeline, facts.outside_history);
  if (!parted)
    return answer(GiveWay::never,
                  fmt::format("{} is on timeline {}, and has no timeline in common with this "
                              "cluster, which is on {}",
                              name,
                              to_int(facts.outside_timeline),
                              timeline));
  if (parted->timeline == facts.timeline && facts.end <= parted->at) {
    out.answer = GiveWay::follow;
    return out;
  }
  if (facts.outside_in_recovery)
    return answer(GiveWay::never,
                  fmt::format("{} is a standby whose history differs from ours after {}: name the "
                              "primary of its site instead. If this cluster has just changed its "
                              "leader, that standby may only lag: then try again",
                              name,
                              to_text(*parted)));
  out.parted = *parted;
  return answer(GiveWay::parted,
                fmt::format("{} lacks what was written here after {}", name, to_text(out.parted)));
}

}  // namespace spilo::pg
