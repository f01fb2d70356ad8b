// The commands switchover and failover.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "control/handover/fit_candidate.hpp"
#include "control/handover/handover.hpp"
#include "control/handover/handover_checks.hpp"
#include "control/handover/lost_rows.hpp"
#include "control/plan/planner.hpp"
#include "model/codec.hpp"

namespace spilo::cli {
namespace {

// Asks the same questions as patronictl, in the same order. With --force it asks nothing.
void choose_leader(App& app,
                   Cluster& cluster,
                   const VerbOptions& options,
                   const ClusterView& view,
                   HandoverRequest& request) {
  const std::string current = holder(view);
  if (!request.switchover) {
    request.leader = current;
    return;
  }
  require_leader(cluster, view);
  request.leader = options.leader;
  if (request.leader.empty())
    request.leader = options.force ? current : app.ask("Primary", current);
  require_leader_is(cluster, view, request.leader);
}

void choose_candidate(App& app,
                      Cluster& cluster,
                      const VerbOptions& options,
                      const ClusterView& view,
                      HandoverRequest& request) {
  const auto names = require_candidates(view, request);
  request.candidate = options.candidate;
  if (request.candidate.empty() && options.site.empty() && !options.force)
    request.candidate = app.ask(fmt::format("Candidate {}", quoted_list(names)), "");
  if (options.site.empty()) check_candidate(cluster, view, request);

  const auto warnings = examine_candidates(cluster, view, options.site, request);
  if (!options.site.empty())
    app.say(fmt::format("The candidate in zone {} is {}.", options.site, request.candidate));
  if (options.dry_run) return;  // the plan has the warnings
  for (const auto& warning : warnings) app.note("Warning: " + warning);
}

void ask_consent(App& app,
                 Cluster& cluster,
                 const VerbOptions& options,
                 const ClusterView& view,
                 const HandoverRequest& request) {
  const auto [lost, slots] = losses_of(cluster, view, request);
  for (const auto& slot : slots) app.note("Warning: " + slot);
  if (const auto undone = undone_by_failback(view, request); !undone.empty())
    app.note("Warning: " + undone);
  if (request.switchover && !app.compat())
    for (const auto& warning : rows_lost_by_switchover(cluster, view))
      app.note("Warning: " + warning);
  if (options.force && !lost.empty() && !app.compat()) app.note(lost + ".");
  if (options.force) return;
  // Without a question, the drain names these sessions.
  if (request.switchover && !app.compat())
    for (const auto& warning : sessions_lost_by_switchover(cluster, view))
      app.note("Warning: " + warning);
  const auto refusal = "Aborted " + request.action();
  if (!lost.empty())
    require_yes(
        app, options, fmt::format("{}. Fail over to {} anyway?", lost, request.candidate), refusal);
  const std::string demoting =
      request.leader.empty() ? "" : ", demoting current leader " + request.leader;
  const std::string question =
      request.at ? fmt::format("Are you sure you want to schedule {} of cluster {} at {}{}?",
                               request.action(),
                               cluster.name(),
                               codec::dump_wall_time(*request.at),
                               demoting)
                 : fmt::format("Are you sure you want to {} cluster {}{}?",
                               request.action(),
                               cluster.name(),
                               demoting);
  require_yes(app, options, question, refusal);
}

Exit run(App& app, const VerbOptions& options, bool is_switchover) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  const Picture picture = cluster.load();
  require_members(cluster, picture.view);
  app.say("Current cluster topology");
  show_members(app, cluster, picture);
  require_no_upgrade(picture.view);

  HandoverRequest request;
  request.switchover = is_switchover;
  if (options.timeout_s > 0)
    request.limit = std::chrono::ceil<std::chrono::seconds>(from_seconds(options.timeout_s));
  request.no_wait = options.no_wait;
  request.no_terminate = options.no_terminate;
  choose_leader(app, cluster, options, picture.view, request);
  choose_candidate(app, cluster, options, picture.view, request);
  const auto when = is_switchover ? schedule_text(app, options, "switchover") : std::string("now");
  if (when != "now") {
    request.at = scheduled_time(app, when);
    check_time(app, picture.view, *request.at, when);
  }
  auto patience = options.work_wait_s ? patience_in(app, options) : Patience{Spares::nothing, {}};
  patience.for_long_jobs = false;
  if (options.dry_run) {
    Planner planner(cluster, picture.view, patience);
    planner.hand_over(request);
    return show_plan(app, planner.plan);
  }
  ask_consent(app, cluster, options, picture.view, request);
  // Without a leader, the candidate may lack any number of commits. Patroni ignores `led_by`.
  if (!is_switchover && !options.force && holder(cluster.load().view) != holder(picture.view))
    throw Stop(app.refused(),
               Reason::leader_mismatch,
               "The leader has changed or was lost while the question was open. Nothing was "
               "changed: repeat the command.");

  const InterruptNotice notice(request_goes_on, app.compat());
  SparedWork work(cluster, patience);
  const bool stops_now = is_switchover && !request.at && !request.no_wait && !app.compat();
  const auto* leader = stops_now ? picture.view.member(NodeName(request.leader)) : nullptr;
  HandoverReport outcome;
  do {
    if (leader != nullptr) work.await(*leader);
    request.spare_ddl = work.for_agent() == Spares::ddl;
    request.terminate = options.terminate;
    outcome = hand_over(cluster, picture, request);
  } while (leader != nullptr && work.must_repeat(*leader, outcome));
  app.result().add(outcome);
  app.result().set("old_leader", request.leader);
  app.result().set("leader", outcome.leader);
  if (!outcome.advice.empty()) app.note(outcome.advice);
  const bool stamped = outcome.code == Exit::done || outcome.table;
  if (!outcome.text.empty()) app.say((stamped ? app.stamp() + " " : "") + outcome.text);
  if (!app.compat() && !request.at)
    app.say(fmt::format("It took {:.3f} s.", in_seconds(outcome.took)));
  if (outcome.table) {
    // The outcome is known. It does not depend on whether the cluster can be shown.
    const auto now = app.wait(cluster.read(app.in(to_read_a_cluster)));
    if (now.has_value()) {
      show_members(app, cluster, *now);
    } else {
      app.note(fmt::format("{} can't be read: {}", cluster.where(), now.error().text()));
    }
  }
  app.tell({Exit::done, work.terminated()});
  return outcome.code == Exit::done ? Exit::done : app.refused(outcome.code);
}

}  // namespace

Exit switchover(App& app, const VerbOptions& options) {
  return run(app, options, true);
}

Exit failover(App& app, const VerbOptions& options) {
  // In Patroni 3 a failover that names the leader is a switchover. Old scripts still use it.
  return run(app, options, !options.leader.empty());
}

}  // namespace spilo::cli
