#include "model/site_timelines.hpp"

#include <algorithm>

namespace spilo {

bool is_given_up(const ClusterView& cluster, const MemberTimeline& timeline) {
  const auto& [number, began, kept_end] = timeline;
  const auto& term = cluster.term;
  if (term.followed == TimelineId{}) return false;
  // Both sites can use one number for different timelines, so compare where the timelines began.
  const bool compares = began != Lsn{} && term.followed_began != Lsn{};
  if (number == term.followed) return compares && began != term.followed_began;
  // A later timeline of the other site can't begin before the followed one.
  if (number > term.followed && compares && began < term.followed_began) return true;
  // The next number is probably that of the other site's next primary: a promoted site skips it.
  if (number > term.followed)
    return number == term.timeline ||
           (number < term.timeline && to_int(number) > to_int(term.followed) + 1);
  // `history` may lack its oldest lines.
  const auto& history = cluster.history;
  if (!history || history->empty() || number < history->front().timeline) return false;
  const auto line = std::ranges::find(*history, number, &HistoryLine::timeline);
  if (line == history->end() || line->switch_lsn < kept_end) return true;
  return began != Lsn{} && line != history->begin() && began != (line - 1)->switch_lsn;
}

bool is_missed_by_leader(const ClusterView& cluster,
                         const MemberTimeline& timeline,
                         TimelineId of_leader) {
  // A leader that was just rewound to the other site has not recorded `followed` yet. A leader that keeps
  // its own WAL was not rewound. For such a leader, `term.timeline` may belong to the other site.
  const auto& term = cluster.term;
  const auto* leader = cluster.member(term.holder);
  const bool keeps_wal = leader != nullptr && !leader->own_history.empty();
  const bool is_own = term.own_history && !keeps_wal && timeline.number <= term.timeline;
  return of_leader != TimelineId{} && timeline.number > of_leader && !is_own &&
         !is_given_up(cluster, timeline);
}

}  // namespace spilo
