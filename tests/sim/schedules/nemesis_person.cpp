// A person promotes a replica with PostgreSQL's own tools. The promises for this assume that the agents
// work, so no other fault happens meanwhile. The next fault can follow before the cluster is healthy.
#include <fmt/format.h>

#include <algorithm>

#include "nemesis.hpp"
#include "runtime/cluster_store.hpp"

namespace spilo::testing {

using std::chrono::milliseconds;
using std::chrono::seconds;

bool Nemesis::heal_for_work() {
  if (works_ == 2) return false;
  ++works_;
  say("heals everything, before a person works by hand");
  // The later steps of earlier faults are dropped if they come due while `is_over_` is set.
  is_over_ = true;
  cluster_.restart_after = seconds(1);
  cluster_.heal();
  world_.run_for(std::max(plan_.fault_length_max, ttl() * 4));
  const bool healthy = cluster_.run_until_healthy(ttl() * 2);
  is_over_ = false;
  cluster_.dcs().linger(plan_.linger_max);
  const auto view = parse_cluster(cluster_.dcs().snapshot(cluster_.scope()), TimePoint{});
  return healthy && !view.failover.requested() && !cluster_.agent_stops();
}

std::optional<std::size_t> Nemesis::prepare_work() {
  if (cluster_.size() < 2 || !heal_for_work()) return {};
  return (*cluster_.leader() + 1 + rng_.below(cluster_.size() - 1)) % cluster_.size();
}

bool Nemesis::strikes_alone(Action action) const {
  const Action mistakes[] = {&Nemesis::wipe_store,
                             &Nemesis::replace_store,
                             &Nemesis::restore_store,
                             &Nemesis::restore_cold,
                             &Nemesis::blackout,
                             &Nemesis::delete_key,
                             &Nemesis::spoil_key,
                             &Nemesis::add_namesake};
  return plan_.plant == Plant::none && std::ranges::contains(mistakes, action);
}

bool Nemesis::strike_alone(Action action) {
  if (!heal_for_work()) return true;
  (this->*action)();
  world_.run_for(plan_.fault_length_max + ttl() * 2 + seconds(5));
  return cluster_.run_until_healthy(ttl() * 4);
}

// Does what `spiloctl pause --wait` does.
bool Nemesis::pause_and_wait() {
  say("pauses the cluster");
  cluster_.configure("pause", true);
  return world_.run_until(
      [this] {
        const auto view = parse_cluster(cluster_.dcs().snapshot(cluster_.scope()), TimePoint{});
        return std::ranges::all_of(view.members, &Member::pause);
      },
      ttl());
}

// Calls pg_promote(), and hides this call from the checkers. Returns false if the server refuses.
bool Nemesis::promote(std::size_t host) {
  auto& server = cluster_.server(host);
  if (!server.running() || !server.in_recovery()) return false;
  say(fmt::format("promotes {} by hand", server.name()));
  cluster_.watchers().ignore(&server);
  server.promote({}, std::make_shared<SimAnswer<Result<void>>>(world_, cluster_.node(host)));
  cluster_.watchers().ignore(nullptr);
  return true;
}

// The leader continues. The agent of the promoted server must end that server, but not during a pause.
// Until then two servers accept writes, and the commits of the promoted one are lost.
void Nemesis::promote_by_hand() {
  const auto host = prepare_work();
  if (!host) return;
  auto& server = cluster_.server(*host);
  const auto leader = cluster_.leader();
  const bool paused = rng_.chance(300);
  if ((!paused || pause_and_wait()) && promote(*host)) {
    cluster_.watchers().ignore(&server);
    world_.run_until([&] { return server.writable(); }, seconds(1));
    if (paused) {
      world_.run_for(length());
      if (!server.writable())
        world_.violation(fmt::format("by hand: {} is ended during a pause", server.name()));
    }
  }
  if (cluster_.configure("pause", json::Value())) say("resumes");
  if (!world_.run_until([&] { return !server.writable(); }, seconds(1)))
    world_.violation(fmt::format("by hand: {} remains a second primary", server.name()));
  cluster_.watchers().ignore(nullptr);
  if (cluster_.leader() != leader)
    world_.violation(fmt::format("by hand: {} no longer leads", cluster_.name(*leader)));
}

// The person stops the primary, promotes a replica, and often resumes before that replica has the lock.
void Nemesis::switch_by_hand() {
  const auto host = prepare_work();
  if (!host) return;
  const auto leader = *cluster_.leader();
  auto& old = cluster_.server(leader);
  auto& server = cluster_.server(*host);
  // After the pause, a member with the tag `nofailover` does not lead even if it is named.
  const auto view = parse_cluster(cluster_.dcs().snapshot(cluster_.scope()), TimePoint{});
  const auto* member = view.member(NodeName(server.name()));
  if (member != nullptr && member->tags.nofailover) return;
  bool promoted = false;
  if (pause_and_wait()) {
    // Without its agent, the old leader keeps the lock until its session ends.
    if (rng_.chance(600)) {
      say(fmt::format("stops agent {} in order", old.name()));
      cluster_.restart_after = rng_.between(seconds(1), ttl() * 2);
      cluster_.stop_agent(leader);
      world_.run_for(milliseconds(100));
    }
    if (rng_.chance(400)) {
      say(fmt::format("stops agent {} in order", server.name()));
      cluster_.restart_after = rng_.between(seconds(1), ttl() * 3);
      cluster_.stop_agent(*host);
      world_.run_for(milliseconds(100));
    }
    say(fmt::format("stops the server of {} by hand", old.name()));
    old.stop(ha::StopMode::fast,
             std::make_shared<SimAnswer<Result<void>>>(world_, cluster_.node(leader)));
    world_.run_until([&] { return old.down(); }, seconds(10));
    world_.run_for(rng_.between(milliseconds(100), ttl() / 2));
    promoted = old.down() && server.data().end() == old.data().end() && promote(*host) &&
               world_.run_until([&] { return server.writable(); }, seconds(1));
    world_.run_for(rng_.between(milliseconds(1), rng_.chance(500) ? seconds(1) : ttl()));
  }
  if (cluster_.configure("pause", json::Value())) say("resumes");
  if (promoted) expect_to_lead(*host);
}

// The next leader must continue the timeline of the server that a person has promoted.
void Nemesis::expect_to_lead(std::size_t host) {
  const auto& server = cluster_.server(host);
  const auto timeline = server.data().history.back();
  const auto leads = [this] { return cluster_.leader().has_value(); };
  if (!world_.run_until(leads, ttl() * 3 + seconds(30))) {
    // A member that has not taken the lock during the pause waits until it is named.
    const auto view = parse_cluster(cluster_.dcs().snapshot(cluster_.scope()), TimePoint{});
    const auto* member = view.member(NodeName(server.name()));
    if (member == nullptr || member->own_history != Member::by_hand)
      return world_.violation(fmt::format("by hand: {} does not take the lock", server.name()));
    say(fmt::format("names {} to lead", server.name()));
    cluster_.request_switchover("", server.name());
    if (!world_.run_until(leads, ttl() * 3 + seconds(30)))
      return world_.violation(
          fmt::format("by hand: {} is named, but does not lead", server.name()));
  }
  const auto& leader = cluster_.server(*cluster_.leader());
  if (!std::ranges::contains(leader.data().history, timeline))
    world_.violation(
        fmt::format("by hand: {} leads without the commits of {}", leader.name(), server.name()));
}

}  // namespace spilo::testing
