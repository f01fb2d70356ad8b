// The command `upgrade`: moves the cluster to another major version of PostgreSQL.
#include <fmt/format.h>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "control/administer/major_upgrade.hpp"
#include "core/numbers.hpp"
#include "model/upgrade.hpp"

namespace spilo::cli {
namespace {

constexpr const char* upgrade_goes_on =
    "\nInterrupted: only this program has ended, and the upgrade or its check goes on.\n"
    "To follow it, repeat this command without --force. To end it: `spiloctl upgrade --abort`\n";

constexpr const char* rollback_goes_on =
    "\nInterrupted: only this program has ended, and the rollback goes on. To follow it, repeat\n"
    "this command.\n";

int target_of(const VerbOptions& options) {
  if (options.to.empty())
    throw WrongArguments("--to VERSION or --abort is needed, as in `spiloctl upgrade --to 18`");
  const auto major = exact_number<int>(options.to);
  if (!major)
    throw WrongArguments(
        fmt::format("--to {}: give a major version of PostgreSQL, such as 18", options.to));
  return *major;
}

Exit end_upgrade(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  cluster.store();  // throws Stop with --node, which does not show the record
  auto view = cluster.load().view;
  const auto record = require_upgrade(cluster, view);
  const bool may_lose = upgrade::waits_for_operator(record, view);
  if (may_lose)
    app.note(fmt::format("Warning: the commits that PostgreSQL {} has accepted on {} will be lost.",
                         record.to,
                         record.leader.str()));
  if (!options.force) {
    if (!app.confirm(fmt::format("Are you sure you want to abort the {} of cluster {} to "
                                 "PostgreSQL {}?",
                                 record.rolls_back() ? "rollback" : "upgrade",
                                 cluster.name(),
                                 record.rolls_back() ? record.from : record.to)))
      throw Stop(Exit::error, Reason::cancelled, "Nothing was changed: the upgrade goes on");
    view = cluster.load().view;
    const auto now = require_upgrade(cluster, view);
    if (now.id != record.id || (!may_lose && upgrade::waits_for_operator(now, view)))
      throw Stop(Exit::refused,
                 "The upgrade has changed while the question was open. Nothing was changed: repeat "
                 "the command.");
  }
  const InterruptNotice notice(request_goes_on, app.compat());
  return app.tell(abort_upgrade(cluster, view));
}

Exit roll_upgrade_back(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  cluster.store();  // throws Stop with --node
  const auto view = cluster.load().view;
  const auto record = upgrade::parse_record(view.upgrade);
  if (const auto loss = control::loss_of_rollback(view); !loss.empty()) {
    app.note("Warning: " + loss);
    const auto question =
        fmt::format("Are you sure you want to roll cluster {} back to PostgreSQL {}?",
                    cluster.name(),
                    record.from);
    require_yes(app, options, question, "Nothing was changed");
  }

  const InterruptNotice notice(rollback_goes_on, app.compat());
  return app.tell(
      MajorUpgrade(cluster, record.to, from_seconds(options.timeout_s)).roll_back(view));
}

Exit make_upgrade_final(App& app, const VerbOptions& options) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  cluster.store();  // throws Stop with --node
  const auto record = upgrade::parse_record(cluster.load().view.upgrade);
  if (record.has_way_back() && !options.force &&
      !app.confirm(fmt::format("Are you sure you want to replace the data of {}? Afterwards only a "
                               "backup leads back to PostgreSQL {}",
                               record.kept.str(),
                               record.from)))
    throw Stop(Exit::error, Reason::cancelled, "Nothing was changed");

  const InterruptNotice notice(request_goes_on, app.compat());
  return app.tell(finalize_upgrade(cluster));
}

}  // namespace

Exit upgrade_cluster(App& app, const VerbOptions& options) {
  if (options.abort) return end_upgrade(app, options);
  if (options.rollback) return roll_upgrade_back(app, options);
  if (options.finalize) return make_upgrade_final(app, options);
  const int to = target_of(options);
  Cluster cluster(app, load_settings(app), cluster_word(options));
  MajorUpgrade upgrade(cluster, to, from_seconds(options.timeout_s));
  upgrade.keep(options.keep);
  upgrade.patience = patience_in(app, options);
  const auto run = [&](bool only_check) {
    const auto view = cluster.load().view;
    require_members(cluster, view);
    const InterruptNotice notice(upgrade_goes_on, app.compat());
    auto report = upgrade.run(view, only_check);
    app.tell(report);
    const auto problems = problems_of(report.record);
    app.result().set("problems", json::Array(problems.begin(), problems.end()));
    for (const auto& note : notes_of(report.record)) app.result().add_note(note);
    return report;
  };
  if (options.check) return run(true).code;
  if (!options.force) {
    const auto checks = run(true);
    if (checks.record.phase() != upgrade::Phase::checked) return checks.code;
    if (!app.confirm(fmt::format(
            "Are you sure you want to upgrade cluster {} to PostgreSQL {}? Its servers stop "
            "meanwhile, and afterwards {}",
            cluster.name(),
            to,
            options.keep.empty() ? "only a backup leads back"
                                 : options.keep + " is no replica until you finalize the upgrade")))
      throw Stop(Exit::error, Reason::cancelled, "Aborted upgrade");
  }
  return run(false).code;
}

}  // namespace spilo::cli
