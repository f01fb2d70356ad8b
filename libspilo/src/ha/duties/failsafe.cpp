// Sends and answers the requests for failsafe promises.
#include "duties/duties.hpp"

namespace spilo::ha::duties {

void ask_failsafe(Plan& plan) {
  auto question = lease::renew_promises(plan, plan.memory);
  if (!question) return;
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

}  // namespace spilo::ha::duties
