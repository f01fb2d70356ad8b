// The mistakes that tests/model plants in the fence, with their numbers there. The simulator must
// find each of them, too.
#pragma once

#include "spilo/ha/facts.hpp"

namespace spilo::ha {

enum class Mistake {
  none,
  vote_while_receiving,  // in the simulated server
  fence_not_durable,     // in the simulated server
  one_vote_too_few,
  follow_without_key,
  relax_before_write,
  vote_of_earlier_term,
  ignore_timelines,  // Identity::Plant::no_timeline_check
  last_leader_no_voter,
  complete_too_early,
};

inline bool makes(const Identity& id, Mistake mistake) noexcept {
  return id.plant.mistake == static_cast<int>(mistake);
}

}  // namespace spilo::ha
