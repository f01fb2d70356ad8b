// The command `restart --rolling`.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "control/rolling/rolling_restart.hpp"

namespace spilo::cli {

Exit rolling_restart(App& app, const VerbOptions& options) {
  // With --compat a refused restart counts as done, and the next member would follow.
  if (app.compat())
    throw WrongArguments("patronictl has no --rolling. Use spiloctl without --compat.");
  const RollingRequest request{
      member_words(options), options.pending, options.pg_version, {}, patience_in(app, options)};

  Cluster cluster(app, load_settings(app), cluster_word(options));
  const Picture picture = cluster.load();
  const auto members = select_members(cluster, picture.view, "", request.members);
  show_members(app, cluster, picture);
  if (options.dry_run) return show_plan(app, plan_rolling(cluster, request));
  const auto question = fmt::format(
      "Restart members {} one by one, with a switchover if it is needed?", names_of(members));
  require_yes(app, options, question, "Aborted restart");

  const InterruptNotice notice(
      "\nInterrupted: the cluster completes the current step, and begins no other. You can repeat "
      "the command.\n",
      false);
  const auto report = restart_rolling(cluster, request);
  app.result().set("restarted", json::Array(report.restarted.begin(), report.restarted.end()));
  app.result().set("leader", report.leader);
  return app.tell(report);
}

}  // namespace spilo::cli
