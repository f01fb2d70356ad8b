#include "control/rolling/order.hpp"

#include <algorithm>
#include <optional>
#include <tuple>
#include <utility>

namespace spilo::control::rolling {
namespace {

class Order {
  using Kind = Step::Kind;

 public:
  Order(const Observation& now, const Progress& progress, const Server& leader)
      : now_(now), progress_(progress), leader_(leader) {
    for (const auto& server : now.servers)
      if (&server != &leader) replicas_.push_back(&server);

    // The end of a cascade comes first: a server must not be older than its upstream. Synchronous
    // standbys come last, so that their role moves only once.
    std::ranges::sort(replicas_, {}, [](const Server* one) {
      return std::tuple(-one->depth, one->synchronous, !one->has_replayed, one->name);
    });
  }

  Step next() const {
    if (auto step = for_health()) return *step;
    if (auto step = for_useless_restart()) return *step;
    if (auto step = for_replicas()) return *step;
    if (leader_.outdated || can_apply_parameters(leader_)) return for_leader();

    for (const auto& server : now_.servers)
      if (server.pending && !waits_for_delay(server)) return still_pending(server);
    return {};
  }

 private:
  bool can_apply_parameters(const Server& server) const {
    return server.pending && !progress_.restarted.contains(server.name);
  }

  // A replica can lower a parameter only after it has replayed the primary's change.
  static bool waits_for_delay(const Server& one) {
    return one.delayed && !one.has_replayed && one.lowers && !one.changes_other;
  }

  // A promoted replica keeps the high value. So only a restart of the primary can lower it.
  bool primary_must_lower() const {
    return !now_.standby_cluster && leader_.lowers && can_apply_parameters(leader_);
  }

  std::optional<Step> for_health() const {
    // A replica that is down has nothing to lose, and its renewal may be the repair.
    for (const auto* one : replicas_)
      if (one->health == Health::down && one->outdated && !progress_.renewed.contains(one->name))
        return Step{Kind::renew, one->name, "this replica is outdated and down"};

    const auto& worst = *std::ranges::max_element(now_.servers, {}, &Server::health);
    if (worst.health == Health::ready) return std::nullopt;
    return Step{worst.health == Health::recovering ? Kind::wait : Kind::degraded,
                worst.name,
                worst.problem};
  }

  std::optional<Step> for_useless_restart() const {
    for (const auto& one : now_.servers) {
      if (one.outdated && progress_.renewed.contains(one.name))
        return Step{Kind::fail,
                    one.name,
                    one.name + " is still outdated after its restart. Install the update there"};
      // A restart of the leader can still help, unless the primary is at another site.
      const bool is_final = one.changes_other || (one.lowers && now_.standby_cluster);
      if (is_final && progress_.restarted.contains(one.name)) return still_pending(one);
    }
    return std::nullopt;
  }

  std::optional<Step> for_replicas() const {
    for (const auto* one : replicas_) {
      if (one->outdated) return Step{Kind::renew, one->name, "replicas restart first"};
      if (!can_apply_parameters(*one)) continue;
      if (one->changes_other) return Step{Kind::restart, one->name, "a parameter needs a restart"};

      if (primary_must_lower()) continue;
      if (waits_for_delay(*one)) continue;
      if (!one->has_replayed && !one->delayed) return wait_for_replay(*one);
      return Step{Kind::restart, one->name, "a parameter needs a restart"};
    }
    return std::nullopt;
  }

  Step for_leader() const {
    if (primary_must_lower())
      return {
          Kind::restart, leader_.name, "a lowered parameter must take effect on the primary first"};

    const auto* candidate = best_candidate();
    if (candidate == nullptr || !progress_.may_switch_over)
      return {leader_.outdated ? Kind::renew : Kind::restart,
              leader_.name,
              "no member can take over, so the leader restarts in place"};

    const auto& name = candidate->name;
    if (now_.synchronous_mode && !candidate->synchronous)
      return {Kind::wait, name, name + " is not a synchronous standby"};
    if (!candidate->has_replayed) return wait_for_replay(*candidate);
    const auto caveat = candidate->lacks.empty() ? "" : ", although it lacks " + candidate->lacks;
    return {Kind::switch_over, name, "it takes over from " + leader_.name + caveat};
  }

  const Server* best_candidate() const {
    const auto best = std::ranges::max_element(replicas_, {}, [](const Server* one) {
      return std::tuple(one->can_lead, one->synchronous, one->rank, one->has_replayed, -one->depth);
    });
    return best != replicas_.end() && (*best)->can_lead ? *best : nullptr;
  }

  static Step wait_for_replay(const Server& one) {
    return {Kind::wait, one.name, one.name + " has not replayed the leader's WAL"};
  }

  static Step still_pending(const Server& one) {
    return {Kind::fail,
            one.name,
            one.name + " still has a pending restart. " +
                (one.lowers && !one.changes_other
                     ? "A standby can lower this parameter only after its primary"
                     : "`spiloctl list` shows the parameter")};
  }

  const Observation& now_;
  const Progress& progress_;
  const Server& leader_;
  std::vector<const Server*> replicas_;
};

}  // namespace

void Progress::note(const Step& completed, const Observation& before) {
  if (completed.kind == Step::Kind::switch_over) {
    may_switch_over = false;
    // As a primary it can lower a parameter, which it could not as a replica.
    if (!before.standby_cluster) restarted.erase(completed.member);
    return;
  }

  // After the primary, the replicas can lower their parameters.
  if (completed.member == before.leader && !before.standby_cluster) restarted.clear();
  restarted.insert(completed.member);
  if (completed.kind == Step::Kind::renew) renewed.insert(completed.member);
}

Step next_step(const Observation& now, const Progress& progress) {
  if (!now.obstacle.empty()) return {Step::Kind::degraded, {}, now.obstacle};
  const auto leader = std::ranges::find(now.servers, now.leader, &Server::name);
  if (leader == now.servers.end()) return {Step::Kind::degraded, {}, "no member leads"};
  return Order(now, progress, *leader).next();
}

std::vector<Step> foresee_steps(Observation now, Progress progress) {
  using enum Step::Kind;
  const auto named = [&now](const std::string& name) -> Server& {
    return *std::ranges::find(now.servers, name, &Server::name);
  };
  std::vector<Step> out;
  for (auto step = next_step(now, progress); step.kind != done; step = next_step(now, progress)) {
    out.push_back(step);
    if (step.kind == degraded || step.kind == fail) break;
    if (step.kind == wait) {
      auto& awaited = named(step.member);
      // A healthy member is awaited for its replay, or as the next synchronous standby.
      if (awaited.health == Health::ready && awaited.has_replayed) awaited.synchronous = true;
      awaited.health = Health::ready;
      awaited.has_replayed = true;
      continue;
    }

    progress.note(step, now);
    auto& stopped =
        named(step.kind == switch_over ? std::exchange(now.leader, step.member) : step.member);
    const bool is_primary = stopped.name == now.leader && !now.standby_cluster;
    if (is_primary || !named(now.leader).lowers) stopped.lowers = false;
    stopped.outdated = stopped.changes_other = false;
    stopped.pending = stopped.lowers;
    stopped.health = Health::ready;
  }
  return out;
}

}  // namespace spilo::control::rolling
