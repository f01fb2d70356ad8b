#include "model/reported_decisions.hpp"

#include <algorithm>
#include <tuple>
#include <utility>

#include "model/codec.hpp"

namespace spilo {
namespace {

// The rules that take part in a switchover, in the order in which they apply, each with the name of
// the phase that is printed for it.
constexpr std::pair<std::string_view, std::string_view> phases[] = {
    {"switchover", "candidate checked"},
    {"task-running", "working"},
    {"handover-failed", "called off"},
    {"handover-release", "handing over"},
    {"wait-for-heir", "lock released"},
    {"race-outlived", "waiting"},
    {"race-promoted-by-hand", "waiting"},
    {"race-by-request", "election"},
    {"acquire-lock", "election"},
    {"promote", "promoting"},
    {"keep-lock", "leading"},
    {"start-server", "rejoining"},
};

}  // namespace

std::optional<std::vector<ReportedDecision>> parse_decisions(std::string_view body) {
  const auto document = json::parse(body);
  if (document.has_error()) return std::nullopt;
  const auto* list = document->as_array();
  if (const auto* records = document->find("records")) list = records->as_array();
  if (!list) return std::nullopt;
  std::vector<ReportedDecision> out;
  for (const auto& item : *list) {
    const auto time = codec::parse_wall_time(item.get_string("time"));
    if (!time) continue;
    ReportedDecision decision;
    decision.sequence = static_cast<std::uint64_t>(item.get_int("sequence").value_or(0));
    decision.time = *time;
    decision.node = item.get_string("node");
    decision.rule = item.get_string("rule");
    decision.sentence = item.get_string("sentence");
    decision.last_sentence = item.get_string("last_sentence", decision.sentence);
    decision.event = item.get_string("event");
    if (const auto* inputs = item.find("inputs")) decision.inputs = *inputs;
    out.push_back(std::move(decision));
  }
  return out;
}

void sort_decisions(std::vector<ReportedDecision>& decisions) {
  std::ranges::sort(decisions, [](const ReportedDecision& a, const ReportedDecision& b) {
    return std::tie(a.time, a.node, a.sequence) < std::tie(b.time, b.node, b.sequence);
  });
}

void erase_before(std::vector<ReportedDecision>& decisions, WallTime begun) {
  std::erase_if(decisions, [&](const ReportedDecision& decision) {
    return decision.time < begun - std::chrono::seconds(1);
  });
}

std::string_view phase_of(std::string_view rule) noexcept {
  if (rule == "hold") return "draining";  // the task that stops PostgreSQL makes these records
  for (const auto& [name, phase] : phases)
    if (name == rule) return phase;
  return {};
}

std::string_view ReportedDecision::phase() const noexcept {
  const auto name = phase_of(rule);
  return name.empty() ? rule : name;
}

std::vector<std::string_view> phase_rules() {
  std::vector<std::string_view> out;
  for (const auto& [rule, phase] : phases) out.push_back(rule);
  return out;
}

}  // namespace spilo
