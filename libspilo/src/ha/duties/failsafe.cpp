// Sends and answers the requests for failsafe promises.
#include "duties/duties.hpp"

namespace spilo::ha {
namespace {

// Notes the positions of the standbys for the next request for a failsafe promise.
void note_standby_positions(Plan& plan) {
  if (plan.id.plant.no_failsafe_positions) return;
  // A promotion or a recovery can still shorten the log.
  if (plan.node == nullptr || !plan.node->accepts_writes()) return;
  auto positions = replayed_by_standbys(plan);
  // The standbys' positions are read after the leader's, so they can be higher. While its disk
  // hangs, a crashed leader knows only its last read position, and must not look like a snapshot.
  if (const auto own = positions.find(plan.id.node); own != positions.end())
    own->second = std::min(own->second, plan.node->last_lsn());
  data::note_unrecorded(plan.memory, {plan.cluster->term.number, std::move(positions)});
}

}  // namespace

void ask_failsafe(Plan& plan) {
  auto question = lease::renew_promises(plan, plan.memory);
  if (!question) return;
  note_standby_positions(plan);
  question->slots = slot_positions(plan);
  plan.emit(std::move(*question));
}

void answer_failsafe(Plan& plan) {
  if (plan.node == nullptr) return;  // the server may turn out to be a primary
  for (const auto& question : plan.f.failsafe_questions) {
    const auto refusal = writers::give_promise(plan, plan.memory, question);
    plan.reply(
        question.request, refusal.empty() ? 200 : 500, refusal.empty() ? "Accepted" : refusal);
  }
}

}  // namespace spilo::ha
