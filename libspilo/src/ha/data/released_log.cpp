// Remembers where the WAL of a leader ends that has stopped in order. The next grant removes this
// position from the key `term`.
#include "data/parts.hpp"

namespace spilo::ha::data {

void note_released_log(Update& u, const Term& term) {
  if (term.released && term.end != Lsn{})
    owned(u.memory).released_log = {term.number, {term.end_timeline, term.end}};
}

bool shares_released_log(const Situation& s) {
  const auto& released = s.mem.released_log;
  const auto& term = s.cluster->term;
  if (s.restored || s.paused || released.grant == 0 || term.number != released.grant + 1)
    return false;

  const LogPosition of_leader{term.timeline, term.lsn};
  const LogPosition own{s.node->timeline, s.node->last_lsn()};
  return term.lsn_timeline == TimelineId{} && of_leader == released.end && own == released.end;
}

}  // namespace spilo::ha::data
