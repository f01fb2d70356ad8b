// The command demote-cluster makes the cluster follow an external server. promote-cluster makes the
// cluster independent again.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "control/lost_slots.hpp"
#include "control/promotion_losses.hpp"
#include "control/site_change.hpp"

namespace spilo::cli {
namespace {

Exit withdraw_order(App& app,
                    Cluster& cluster,
                    const Picture& picture,
                    const VerbOptions& options,
                    const SiteOrder& order) {
  const Goal& pending = order.goal.standby ? promotion : demotion;
  if (!order.goal.standby)
    app.say(
        "Warning: the withdrawal gives this site a primary, even if the demotion completes in the "
        "meantime. If the other site has a primary, both sites then accept writes.");
  if (!options.force && !app.confirm(fmt::format(
                            "The {} of {} is pending. Withdraw it?", pending.noun, cluster.name())))
    throw Stop(Exit::error, fmt::format("Aborted cluster {}", order.goal.noun));
  const InterruptNotice notice(change_was_sent, app.options().compat);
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
  const bool follows = leader.role == demotion.role;
  if (!options.force) show_members(app, cluster, picture);
  if (!goal.standby && (follows || picture.view.term.follows_outside))
    for (const auto& warning : commits_lost_by_promotion(cluster, picture.view, leader))
      app.say("Warning: " + warning);
  if (goal.standby && !follows)
    for (const auto& warning : slots_lost_by_demotion(cluster, leader))
      app.note("Warning: " + warning);
  if (!options.force) {
    const auto consequence = goal.standby ? ": it accepts no writes then" : "";
    if (!app.confirm(fmt::format(
            "Are you sure you want to {} {} cluster{}?", goal.verb, cluster.name(), consequence)))
      throw Stop(Exit::error, fmt::format("Aborted cluster {}", goal.noun));
  }
  const InterruptNotice notice(change_was_sent, app.options().compat);
  const auto report = give_order(cluster, picture, order);
  if (report.reached) show_members(app, cluster, *report.reached);
  return app.tell(report);
}

}  // namespace

Exit demote_cluster(App& app, const VerbOptions& options) {
  auto section = json::Value::object();
  const std::pair<const char*, const std::string&> given[] = {
      {"host", options.host},
      {"port", options.port},
      {"restore_command", options.restore_command},
      {"primary_slot_name", options.slot}};
  for (const auto& [key, text] : given)
    if (!text.empty()) section.set(key, text);
  if (options.host.empty() && options.port.empty() && options.restore_command.empty())
    throw WrongArguments(
        "--host, --port or --restore-command is needed: where the cluster is to get its WAL from");
  if (!options.discard.empty()) section.set("discard", options.discard);
  // In the configuration, a port is usually a number and not a text. So convert it if possible.
  const bool number = !options.port.empty() && options.port.size() < 6 &&
                      options.port.find_first_not_of("0123456789") == std::string::npos;
  if (number) section.set("port", std::int64_t{std::stoi(options.port)});
  return change(app, options, demotion, section);
}

Exit promote_cluster(App& app, const VerbOptions& options) {
  return change(app, options, promotion, json::Value());
}

}  // namespace spilo::cli
