#include "cli/result.hpp"

#include "control/base/as_failure.hpp"

namespace spilo::cli {
namespace {

json::Value outcome_json(bool ok, const Failure& failure) {
  return json::Object{{"ok", ok},
                      {"code", ok ? "" : to_text(static_cast<Reason>(failure.code))},
                      {"reason", ok ? "" : to_text(failure.reason)},
                      {"message", failure.message}};
}

}  // namespace

void CommandResult::add(const Report& report) {
  if (!report.text.empty()) message_ += (message_.empty() ? "" : "\n") + report.text;
  if (!worst_ || report.code > worst_->code) worst_ = report;
}

void CommandResult::add(const Report& report, const std::string& member) {
  add(report);
  results_.push_back(
      outcome_json(report.code == Exit::done, as_failure(report)).set("member", member));
}

json::Value CommandResult::document(Exit code, bool changed) const {
  auto failure = as_failure(Report{code, message_, {}, worst_ ? worst_->reason : Reason::conflict});
  auto out = outcome_json(code == Exit::done, failure_.value_or(std::move(failure)));
  out.set("changed", changed).set("notes", notes_);
  if (!results_.empty()) out.set("results", results_);
  for (const auto& [key, value] : *fields_.as_object()) out.set(key, value);
  return out;
}

}  // namespace spilo::cli
