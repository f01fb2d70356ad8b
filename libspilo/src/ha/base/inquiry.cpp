#include "base/inquiry.hpp"

namespace spilo::ha {

void Inquiry::emit_once(InFlight kind, Effect effect) {
  if (!may_send(kind)) return;
  sent_.insert(kind);
  effects.push_back(std::move(effect));
}

// Do not ask the same member twice in one decision. Each answer leads to a new decision, so the
// number of questions would double again and again.
void Inquiry::ask_agent(ProbePeer question) {
  const bool asks = std::ranges::any_of(effects, [&](const Effect& effect) {
    const auto* earlier = std::get_if<ProbePeer>(&effect);
    return earlier != nullptr && earlier->node == question.node;
  });
  if (!asks && !f.asked.contains(question.node)) effects.emplace_back(std::move(question));
}

void Inquiry::ask_server(AskLastPrimary question) {
  // Several of these can be open at a time: see ServerOfPause::asked_at.
  if (question.after_pause) return effects.push_back(std::move(question));
  const auto kind = question.outside ? InFlight::ask_outside : InFlight::ask_last_primary;
  emit_once(kind, std::move(question));
}

bool Inquiry::heeds(const Finding& finding) {
  for (const auto& effect : finding.effects) {
    if (const auto* question = std::get_if<ProbePeer>(&effect)) ask_agent(*question);
    if (const auto* question = std::get_if<AskLastPrimary>(&effect)) ask_server(*question);
    if (std::holds_alternative<ObservePostgres>(effect)) observe();
    if (std::holds_alternative<ReadCluster>(effect)) read_store();
  }
  wake_at(finding.wake);
  if (!finding.blocks) return false;
  outcome = finding.outcome;
  summary = finding.summary;
  conclusion = finding.conclusion;
  interim = finding.interim;
  return true;
}

}  // namespace spilo::ha
