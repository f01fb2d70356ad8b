// The commands pause and resume, for maintenance mode.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <string>

#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "control/administer/maintenance.hpp"
#include "control/base/cluster.hpp"

namespace spilo::cli {
namespace {

Exit set_pause(App& app, const VerbOptions& options, bool wanted) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  // Only the store shows which members have confirmed the change. With --node there is no store, so
  // store() refuses --wait.
  if (options.wait) cluster.store();
  const Picture picture = cluster.load();
  if (is_paused(cluster, picture) == wanted)
    throw Stop(Exit::error,
               Reason::already_done,
               wanted ? "Cluster is already paused" : "Cluster is not paused");

  const std::string verb = wanted ? "pause" : "resume";
  const InterruptNotice notice(change_was_sent, app.compat());
  if (const auto refusal = write_pause(cluster, picture, wanted))
    return app.tell({refusal->code, refusal->text, {}, refusal->reason});

  if (options.wait) {
    app.say(fmt::format("'{}' request sent, waiting until it is recognized by all nodes", verb));
    const auto behind = wait_for_members(cluster, picture.view, wanted);
    if (!behind.empty()) {
      const auto text = fmt::format(
          "{} members didn't recognize {} state: {}", behind.size(), verb, fmt::join(behind, ", "));
      if (!app.compat()) return app.tell({Exit::unknown, text, {}, Reason::unconfirmed});
      app.say(text);
    }
  }
  return app.tell(
      {Exit::done,
       fmt::format("Success: cluster management is {}", wanted ? "paused" : "resumed")});
}

}  // namespace

Exit pause(App& app, const VerbOptions& options) {
  return set_pause(app, options, true);
}

Exit resume(App& app, const VerbOptions& options) {
  return set_pause(app, options, false);
}

}  // namespace spilo::cli
