// The commands pause and resume, for maintenance mode.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "cli/cluster.hpp"
#include "cli/commands/commands.hpp"
#include "cli/interrupt.hpp"
#include "cli/patch_config.hpp"

namespace spilo::cli {
namespace {

using namespace std::chrono_literals;

// For --wait: waits until the members have confirmed the change, and returns those that have not
// done so in time. A member usually confirms the change with its next heartbeat. A busy member may
// need longer.
std::vector<std::string> wait_for_members(Cluster& cluster, const ClusterView& view, bool wanted) {
  auto& app = cluster.app();
  const auto loop_wait = view.config ? view.config->timing.loop_wait : Timing{}.loop_wait;
  const TimePoint until = app.in(std::max<Duration>(10s, loop_wait + 1s));
  ClusterView last = view;
  for (;;) {
    // The change is made. If the store can't be read now, the members have not confirmed it yet.
    const auto now = app.wait(cluster.read(std::max(until, app.in(1s))));
    if (now.has_value()) last = now->view;
    auto behind = last.unaware_of(wanted);
    if (behind.empty() || app.clock().now() >= until) return behind;
    app.wait(cluster.changed(last.index, std::min(until, app.in(1s)))).value();
  }
}

Exit set_pause(App& app, const VerbOptions& options, bool wanted) {
  Cluster cluster(app, load_settings(app), cluster_word(options));
  // Only the store shows which members have confirmed the change. With --node there is no store, so
  // store() refuses --wait.
  if (options.wait) cluster.store();
  const Picture picture = cluster.load();
  if (cluster.has_store()) require_config(cluster, picture);
  if ((picture.view.config && picture.view.config->pause) == wanted)
    throw Stop(Exit::error, wanted ? "Cluster is already paused" : "Cluster is not paused");

  const std::string verb = wanted ? "pause" : "resume";
  json::Value patch = json::Value::object();
  patch.set("pause", wanted ? json::Value(true) : json::Value());
  const InterruptNotice notice(change_was_sent, app.options().compat);
  if (const auto refusal = patch_config(cluster, picture, patch)) {
    app.say(fmt::format("Failed: {} cluster management status code={}, ({})",
                        verb,
                        refusal->status,
                        brief(*refusal)));
    return exit_of_refusal(app, *refusal);
  }

  if (options.wait) {
    app.say(fmt::format("'{}' request sent, waiting until it is recognized by all nodes", verb));
    const auto behind = wait_for_members(cluster, picture.view, wanted);
    if (!behind.empty()) {
      app.say(fmt::format("{} members didn't recognize {} state: {}",
                          behind.size(),
                          verb,
                          fmt::join(behind, ", ")));
      if (!app.options().compat) return Exit::unknown;
    }
  }
  app.say(fmt::format("Success: cluster management is {}", wanted ? "paused" : "resumed"));
  return Exit::done;
}

}  // namespace

Exit pause(App& app, const VerbOptions& options) {
  return set_pause(app, options, true);
}

Exit resume(App& app, const VerbOptions& options) {
  return set_pause(app, options, false);
}

}  // namespace spilo::cli
