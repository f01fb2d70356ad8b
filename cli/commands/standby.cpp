// The command demote-cluster makes the cluster follow an external server. promote-cluster makes the
// cluster independent again.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "control/site/site_change.hpp"

namespace spilo::cli {
namespace {

void warn_in_output(App& app, std::string_view warning) {
  const auto line = fmt::format("Warning: {}", warning);
  app.say(line);
  app.result().add_note(line);
}

Exit withdraw_order(App& app,
                    Cluster& cluster,
                    const Picture& picture,
                    const VerbOptions& options,
                    const SiteOrder& order) {
  const Goal& pending = order.goal.standby ? promotion : demotion;
  if (!order.goal.standby) warn_in_output(app, risk_of_withdrawn_demotion);
  const auto question =
      fmt::format("The {} of {} is pending. Withdraw it?", pending.noun, cluster.name());
  require_yes(app, options, question, fmt::format("Aborted cluster {}", order.goal.noun));
  const InterruptNotice notice(change_was_sent, app.compat());
  return app.tell(withdraw_opposite(cluster, picture, order));
}

Exit change(App& app, const VerbOptions& options, const Goal& goal, const json::Value& section) {
  const SiteOrder order{
      .goal = goal,
      .section = section,
      .discards = !options.discard.empty(),
      .limit = options.timeout_s > 0 ? from_seconds(options.timeout_s) : Duration{},
      .no_wait = options.no_wait};
  Cluster cluster(app, load_settings(app), cluster_word(options));
  const Picture picture = load_settled(cluster, order);
  if (opposite_is_pending(picture.view, goal))
    return withdraw_order(app, cluster, picture, options, order);
  const Member& leader = check_order(picture.view, order);
  if (!options.force) show_members(app, cluster, picture);
  for (const auto& warning : losses_of_order(cluster, picture.view, goal, leader)) {
    if (goal.standby)
      app.note("Warning: " + warning);
    else
      warn_in_output(app, warning);
  }
  const auto consequence = goal.standby ? ": it accepts no writes then" : "";
  const auto question = fmt::format(
      "Are you sure you want to {} {} cluster{}?", goal.verb, cluster.name(), consequence);
  require_yes(app, options, question, fmt::format("Aborted cluster {}", goal.noun));
  const InterruptNotice notice(change_was_sent, app.compat());
  const auto report = give_order(cluster, picture, order);
  if (report.reached) show_members(app, cluster, *report.reached);
  return app.tell(report);
}

}  // namespace

Exit demote_cluster(App& app, const VerbOptions& options) {
  if (options.host.empty() && options.port.empty() && options.restore_command.empty())
    throw WrongArguments(
        "--host, --port or --restore-command is needed: where the cluster is to get its WAL from");
  const auto section = standby_section(
      options.host, options.port, options.restore_command, options.slot, options.discard);
  return change(app, options, demotion, section);
}

Exit promote_cluster(App& app, const VerbOptions& options) {
  return change(app, options, promotion, json::Value());
}

}  // namespace spilo::cli
