// The output of --dry-run.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "model/plan_json.hpp"

namespace spilo::cli {

Exit show_plan(App& app, const Plan& plan) {
  for (const auto& [key, value] : plan_json(plan)) app.result().set(key, value);
  int number = 0;
  for (const auto& [action, member, sentence] : plan.steps)
    app.say(fmt::format(
        "{}. {}{}: {}", ++number, action, member.empty() ? "" : " " + member, sentence));
  if (plan.steps.empty()) app.say("No step is needed.");
  for (const auto& [kind, sentence] : plan.risks)
    app.say(fmt::format("Risk ({}): {}", kind, sentence));
  if (plan.risks.empty()) app.say("No risk is known.");
  return app.tell({Exit::done, "This was a dry run: nothing was changed."});
}

}  // namespace spilo::cli
