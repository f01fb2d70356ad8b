#include "control/site/site_change.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "control/administer/patch_config.hpp"
#include "control/base/member_word.hpp"
#include "control/handover/lost_slots.hpp"
#include "control/inspect/phase_watch.hpp"
#include "control/site/promotion_losses.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

const Member* leader_of(const ClusterView& view) {
  return view.leader ? view.member(view.leader->holder) : nullptr;
}

bool reached(const ClusterView& view, const Goal& goal, const NodeName& old_leader) {
  const auto runs = [](const Member* member) {
    return member != nullptr && member->state == "running";
  };
  const auto* leader = leader_of(view);
  const auto* old = view.member(old_leader);
  return runs(leader) && leader->role == goal.role && (old == nullptr || runs(old));
}

constexpr const char* refusing_rule = "demotion-refused";

std::optional<Answer> set_section(Cluster& cluster, const Picture& picture, json::Value section) {
  // A patch keeps the keys that it omits, but an order must not inherit an earlier --discard.
  const auto& config = picture.view.config;
  const bool discards = config && config->document.find_path("standby_cluster.discard") != nullptr;
  if (discards && section.is_object() && section.find("discard") == nullptr)
    section.set("discard", json::Value());
  return patch_config(cluster, picture, json::Value::object().set("standby_cluster", section));
}

// Removes `standby_cluster` from the configuration after the leader has refused the demotion.
// Otherwise the next leader would try to demote the cluster again.
Report take_back(Cluster& cluster, const Word& refusal) {
  auto& caller = cluster.caller();
  const auto now = caller.wait(cluster.read(caller.in(5s)));
  const bool removed = now.has_value() && !set_section(cluster, *now, json::Value());
  return {caller.refused(),
          fmt::format("The cluster was not demoted, and still accepts writes. {}{}",
                      refusal.summary,
                      removed ? ""
                              : ". `standby_cluster` could not be removed from the configuration: "
                                "run `spiloctl promote-cluster`")};
}

// Removes the `standby_cluster` of an earlier demotion, and waits until the leader has noticed.
// Otherwise a second request with the same settings would not change the configuration, and the
// leader would not try again.
void forget_order(Cluster& cluster, const Picture& picture, const Member& leader) {
  auto& caller = cluster.caller();
  if (set_section(cluster, picture, json::Value())) return;
  const auto limit = caller.in(5s);
  while (caller.clock().now() < limit) {
    const auto rule = word_of(cluster, leader).rule;
    if (rule != refusing_rule && rule != "demote-cluster") return;
    caller.wait(cluster.changed(picture.view.index, caller.in(200ms))).value();
  }
}

Duration time_limit(Caller& caller, const SiteOrder& order) {
  if (order.limit > Duration{}) return order.limit;
  return caller.compat() ? Duration(24h) : Duration(2min);
}

SiteReport await_goal(Cluster& cluster, const Picture& before, const SiteOrder& order) {
  const Goal& goal = order.goal;
  auto& caller = cluster.caller();
  const NodeName old_leader = before.view.leader->holder;
  Member leader = *before.view.member(old_leader);
  const Duration limit = time_limit(caller, order);
  const TimePoint start = caller.clock().now();
  PhaseWatch watch(cluster, before.view.members, PhaseWatch::Shows::everything);
  const bool follows = !caller.compat();
  if (follows) watch.begin();
  dcs::Index seen = before.view.index;
  const TimePoint until = caller.in(limit);
  while (caller.clock().now() < until) {
    caller.wait(cluster.changed(seen, std::min(until, caller.in(1s)))).value();
    if (follows) watch.report_new(1s);
    const auto word = word_of(cluster, leader);
    if (goal.standby && word.rule == refusing_rule) return {take_back(cluster, word)};
    const auto now = caller.wait(cluster.read(caller.in(5s)));
    if (now.has_error()) continue;
    seen = now->view.index;
    const auto* holder = leader_of(now->view);
    if (holder != nullptr && holder->name != leader.name) {
      leader = *holder;  // it can still refuse the order, so ask it first
      continue;
    }
    if (!reached(now->view, goal, old_leader)) continue;
    // With --discard, the leader can already have the role of a standby leader while it still keeps
    // its own commits. So wait until it follows the external server.
    if (goal.standby && order.discards && !word.rule.empty() && word.rule != "standby-leader")
      continue;
    // Only a running primary checks that the other site has its commits.
    // `word.rule` is empty for a Patroni leader.
    if (goal.standby && !order.discards && leader.name != old_leader && !word.rule.empty()) {
      return {
          {Exit::unknown,
           "The cluster is demoted, but its leader has changed meanwhile, so the other site may "
           "lack commits. "
           "Promote that site only once pg_last_wal_replay_lsn() is equal at both sites."}};
    }
    caller.announce(fmt::format("cluster is successfully {}", goal.done));
    // Without an external server, the agent can neither compare the histories nor run pg_rewind.
    const auto& config = now->view.config;
    if (goal.standby && config && config->standby_cluster && config->standby_cluster->host.empty())
      caller.say(fmt::format(
          "Without --host this site keeps all its commits, even with --discard. If the other site "
          "already has a primary, replace the data here: set "
          "standby_cluster.create_replica_methods, "
          "and run `spiloctl reinit --force {} {}`. Until then this site gets no WAL from there.",
          cluster.name(),
          leader.name.str()));
    if (follows)
      caller.say(fmt::format("It took {:.3f} s.", in_seconds(caller.clock().now() - start)));
    return {{}, *now};
  }
  // `promote-cluster` does not withdraw `--discard`: the other site has a primary of its own.
  std::string withdrawal =
      "To withdraw the order: `spiloctl demote-cluster` with the other site's address. "
      "Give --restore-command and --primary-slot-name again if this site has used them. ";
  if (goal.standby && !order.discards)
    withdrawal =
        fmt::format("To withdraw the order: `spiloctl promote-cluster {}`. ", cluster.name());
  else if (goal.standby)
    withdrawal = "Do not run `spiloctl promote-cluster` here while the other site has a primary. ";
  return {{Exit::unknown,
           fmt::format("The cluster is not {} after {:.0f} s. This may still happen: check with "
                       "`spiloctl list`. "
                       "{}{}",
                       goal.done,
                       in_seconds(limit),
                       withdrawal,
                       word_of(cluster, leader).summary)}};
}

// Whether `standby_cluster` is set, but no leader has carried out the demotion yet.
bool demotion_is_pending(const ClusterView& view) {
  const auto follows = [](const Member& member) { return member.role == demotion.role; };
  return view.config && view.config->standby_cluster && !view.term.holder.empty() &&
         !view.term.follows_outside && std::ranges::none_of(view.members, follows);
}

Report site_refusal(Cluster& cluster, const Goal& goal, const Answer& refusal) {
  return refusal_of(
      exit_of_refusal(cluster.caller(), refusal),
      fmt::format(
          "Failed: {} cluster, status code={}, ({})", goal.verb, refusal.status, brief(refusal)),
      refusal);
}

}  // namespace

json::Value standby_section(const std::string& host,
                            const std::string& port,
                            const std::string& restore_command,
                            const std::string& slot,
                            const std::string& discard) {
  auto section = json::Value::object();
  const std::pair<const char*, const std::string&> given[] = {{"host", host},
                                                              {"port", port},
                                                              {"restore_command", restore_command},
                                                              {"primary_slot_name", slot},
                                                              {"discard", discard}};
  for (const auto& [key, text] : given)
    if (!text.empty()) section.set(key, text);

  // In the configuration, a port is usually a number and not a text. So convert it if possible.
  const bool number =
      !port.empty() && port.size() < 6 && port.find_first_not_of("0123456789") == std::string::npos;
  if (number) section.set("port", std::int64_t{std::stoi(port)});
  return section;
}

Picture load_settled(Cluster& cluster, const SiteOrder& order) {
  const Goal& goal = order.goal;
  auto& caller = cluster.caller();
  const TimePoint start = caller.clock().now();
  const Duration limit = time_limit(caller, order);
  const bool patient =
      !goal.standby && (order.limit > Duration{} || (!caller.compat() && !order.no_wait));
  for (bool told = caller.compat();; told = true) {
    Picture now = cluster.load();
    require_members(cluster, now.view);
    const auto* leader = leader_of(now.view);
    const bool settled = leader != nullptr && leader->role != "replica";
    const bool elects = leader == nullptr && now.view.config && now.view.config->standby_cluster &&
                        !demotion_is_pending(now.view);
    const TimePoint until = start + (patient && elects ? limit : std::min<Duration>(limit, 5s));
    if (settled || caller.clock().now() >= until) return now;
    if (!told) caller.say("Waiting for the cluster's leader");
    caller.wait(cluster.changed(now.view.index, std::min(until, caller.in(1s)))).value();
  }
}

bool opposite_is_pending(const ClusterView& view, const Goal& goal) {
  const auto* leader = leader_of(view);
  if (!goal.standby) return leader == nullptr && demotion_is_pending(view);
  const bool still_follows =
      leader != nullptr ? leader->role == demotion.role : view.term.follows_outside;
  return still_follows && view.config && !view.config->standby_cluster;
}

Report withdraw_opposite(Cluster& cluster, const Picture& picture, const SiteOrder& order) {
  if (const auto refusal = set_section(cluster, picture, order.section))
    return site_refusal(cluster, order.goal, *refusal);
  if (order.goal.standby)
    return {
        Exit::unknown,
        "`standby_cluster` is set again. A promotion that has already begun can still complete: "
        "check with `spiloctl list` before you promote the other site."};
  return {Exit::unknown,
          "The demotion is withdrawn, so the next leader runs as a primary. If no member leads, "
          "`spiloctl why` tells the reason."};
}

const Member& check_order(const ClusterView& view, const SiteOrder& order) {
  const Goal& goal = order.goal;
  const auto* leader = leader_of(view);
  if (leader == nullptr)
    throw Stop(Exit::error,
               Reason::no_leader,
               fmt::format("Cluster has no leader, {} is not possible", goal.noun));
  // If the leader cannot follow the configured external server, it remains a primary although
  // `standby_cluster` is set. Then allow another demotion, and also a promotion, which removes the
  // setting.
  const bool configured = view.config && view.config->standby_cluster;
  const bool follows = leader->role == demotion.role;
  // A standby cluster may have kept commits that the external server lacks. So with --discard,
  // allow another demotion, which removes these commits.
  if (goal.standby ? follows && !order.discards : !follows && !configured)
    throw Stop(Exit::error, Reason::already_done, "Cluster is already in the required state");
  return *leader;
}

std::vector<std::string> losses_of_order(Cluster& cluster,
                                         const ClusterView& view,
                                         const Goal& goal,
                                         const Member& leader) {
  const bool follows = leader.role == demotion.role;
  if (goal.standby && !follows) return slots_lost_by_demotion(cluster, leader);
  if (!goal.standby && (follows || view.term.follows_outside))
    return commits_lost_by_promotion(cluster, view, leader);
  return {};
}

SiteReport give_order(Cluster& cluster, const Picture& picture, const SiteOrder& order) {
  auto& caller = cluster.caller();
  const Goal& goal = order.goal;
  const Member& leader = *leader_of(picture.view);
  const bool configured = picture.view.config && picture.view.config->standby_cluster;
  // Withdraw the order only if the leader has refused it. A leader that already carries it out would
  // start as a primary again, or be promoted.
  const bool repeated =
      goal.standby && configured && word_of(cluster, leader).rule == refusing_rule;
  if (repeated) forget_order(cluster, picture, leader);
  if (const auto refusal = set_section(cluster, repeated ? cluster.load() : picture, order.section))
    return {site_refusal(cluster, goal, *refusal)};
  if (picture.view.config && picture.view.config->pause && !caller.compat())
    caller.say(fmt::format(
        "The cluster is paused: it is {} after `spiloctl resume {}`", goal.done, cluster.name()));
  if (!order.no_wait) return await_goal(cluster, picture, order);
  return {
      {Exit::done,
       fmt::format("Requested: {} of the cluster; it goes on without this program", goal.noun)}};
}

}  // namespace spilo::control
