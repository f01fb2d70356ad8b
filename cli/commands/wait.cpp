// The command `wait`.
#include "control/wait/wait.hpp"

#include <fmt/format.h>

#include "cli/commands/commands.hpp"

namespace spilo::cli {

Exit wait_for_cluster(App& app, const VerbOptions& options) {
  const WaitCondition condition{
      options.only_leader, options.member, options.state, options.member_count};
  const auto deadline = app.in(from_seconds(options.timeout_s > 0 ? options.timeout_s : 300));
  const auto view = wait_for(app, load_settings(app), cluster_word(options), condition, deadline);
  if (!view) {
    app.result().fail(view.error());
    throw Stop(Exit::unknown, view.error().message);
  }

  const auto leader = holder(*view);
  app.result().set("leader", leader);
  if (condition.leader) return app.tell({Exit::done, leader + " leads."});
  if (condition.member.empty())
    return app.tell({Exit::done, fmt::format("The cluster is healthy, and {} leads.", leader)});
  const auto state = condition.state.empty() ? "ready" : condition.state;
  return app.tell({Exit::done, fmt::format("{} is {}.", condition.member, state)});
}

}  // namespace spilo::cli
