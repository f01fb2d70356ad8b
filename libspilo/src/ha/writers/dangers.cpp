// The list of dangers, and the proof that none of them is left.
#include "writers/parts.hpp"

namespace spilo::ha::writers {
namespace {

bool waits_for(Danger danger, Inquiry& s) {
  switch (danger) {
    case Danger::promised:
      return keeps_promise(s);
    case Danger::unknown_promise:
      return may_lead_elsewhere(s);
    case Danger::outlived:
      return server_has_outlived(s);
    case Danger::lost_lease:
      return may_have_lost_lease(s);
    case Danger::deleted_key:
      return key_was_deleted(s);
    case Danger::paused_leader:
      return leader_was_paused(s);
    case Danger::unasked_after_pause:
      return awaits_roles_after_pause(s);
    case Danger::promoted_by_hand:
      return member_was_promoted(s);
    case Danger::unanswered:
      return last_primary_may_answer(s);
    case Danger::count:
      break;
  }
  return true;
}

}  // namespace

Finding judge(Danger danger, const Situation& situation) {
  Inquiry s(situation);
  return s.conclude(waits_for(danger, s));
}

Verdict<NoOtherWriter> rule_out(const Situation& situation) {
  Inquiry s(situation);
  for (int one = 0; one < static_cast<int>(Danger::count); ++one)
    if (waits_for(Danger{one}, s)) return {s.conclude(true), std::nullopt};
  return {s.conclude(false), NoOtherWriter()};
}

Finding judge_creator(const Situation& situation) {
  Inquiry s(situation);
  return s.conclude(creator_may_write(s));
}

void note_possible_writer(Writable<Memory> memory) {
  owned(memory).positions_count_from = TimePoint::max();
}

void note_writer_beside(const Situation& s, Writable<Memory> memory) {
  note_possible_writer(memory);
  owned(memory).led_beside_at = s.now;
}

TimePoint quiet_since(const Situation& s, Writable<Memory> memory) {
  return owned(memory).positions_count_from = std::min(s.mem.positions_count_from, s.now);
}

}  // namespace spilo::ha::writers
