#include "control/administer/maintenance.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "control/administer/patch_config.hpp"
#include "model/upgrade.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

bool is_paused(const Cluster& cluster, const Picture& picture) {
  if (cluster.has_store()) require_config(cluster, picture);
  return picture.view.config && picture.view.config->pause;
}

std::optional<Report> write_pause(Cluster& cluster, const Picture& picture, bool wanted) {
  // No agent starts a server during a pause.
  const auto run = upgrade::parse_record(picture.view.upgrade);
  if (wanted && run.stops_writes())
    return Report{Exit::refused,
                  "A pause would prolong the outage of the upgrade. To end that upgrade: "
                  "`spiloctl upgrade --abort`",
                  {},
                  Reason::upgrade_running};
  json::Value patch = json::Value::object();
  patch.set("pause", wanted ? json::Value(true) : json::Value());
  const auto refusal = patch_config(cluster, picture, patch);
  if (!refusal) return std::nullopt;
  return refusal_of(exit_of_refusal(cluster.caller(), *refusal),
                    fmt::format("Failed: {} cluster management status code={}, ({})",
                                wanted ? "pause" : "resume",
                                refusal->status,
                                brief(*refusal)),
                    *refusal);
}

std::vector<std::string> wait_for_members(Cluster& cluster, const ClusterView& view, bool wanted) {
  auto& caller = cluster.caller();
  const auto loop_wait = view.config ? view.config->timing.loop_wait : Timing{}.loop_wait;
  const TimePoint until = caller.in(std::max<Duration>(10s, loop_wait + 1s));
  ClusterView last = view;
  for (;;) {
    // The change is made. If the store can't be read now, the members have not confirmed it yet.
    const auto now = caller.wait(cluster.read(std::max(until, caller.in(1s))));
    if (now.has_value()) last = now->view;
    auto behind = last.unaware_of(wanted);
    if (behind.empty() || caller.clock().now() >= until) return behind;
    caller.wait(cluster.changed(last.index, std::min(until, caller.in(1s)))).value();
  }
}

}  // namespace spilo::control
