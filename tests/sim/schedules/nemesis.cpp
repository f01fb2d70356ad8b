#include "nemesis.hpp"

#include <fmt/format.h>

#include "model/keys.hpp"
#include "spilo/core/json.hpp"

namespace spilo::testing {

using std::chrono::milliseconds;
using std::chrono::seconds;

Nemesis::Nemesis(Simulation& cluster, const SwarmPlan& plan)
    : cluster_(cluster), plan_(plan), world_(cluster.world()), rng_(world_.rng().fork("nemesis")) {
  cluster.truth().disorder = ttl() * 2 + plan.linger_max + seconds(5);
  const auto& w = plan.weights;
  add(w.crash_agent, &Nemesis::crash_agent);
  add(w.freeze_agent, &Nemesis::freeze_agent);
  add(w.kill_server, &Nemesis::kill_server);
  add(w.hang_server, &Nemesis::hang_server);
  add(w.kill_host, &Nemesis::kill_host);
  add(w.stop_agent, &Nemesis::stop_agent);
  add(w.cut_store, &Nemesis::cut_store);
  add(w.cut_hosts, &Nemesis::cut_hosts);
  add(w.isolate, &Nemesis::isolate);
  add(w.store_down, &Nemesis::store_down);
  add(w.store_flaky, &Nemesis::store_flaky);
  add(w.guard_dies, &Nemesis::guard_dies);
  add(w.step_wall, &Nemesis::step_wall);
  add(w.bad_server, &Nemesis::bad_server);
  add(w.lag, &Nemesis::lag);
  add(w.lose_data, &Nemesis::lose_data);
  add(w.switchover, &Nemesis::switchover);
  add(w.request, &Nemesis::request);
  add(w.expire_early, &Nemesis::expire_early);
  add(w.wipe_store, &Nemesis::wipe_store);
  add(w.change_ttl, &Nemesis::change_ttl);
  add(w.suspend, &Nemesis::suspend);
  add(w.freeze_guard, &Nemesis::freeze_guard);
  add(w.pause, &Nemesis::pause);
  add(w.replace_store, &Nemesis::replace_store);
  add(w.change_site, &Nemesis::change_site);
  add(w.lose_agent, &Nemesis::lose_agent);
  add(w.refuse, &Nemesis::refuse);
  add(w.move_data, &Nemesis::move_data);
  add(w.old_store, &Nemesis::restore_store);
  add(w.delete_key, &Nemesis::delete_key);
  add(w.fill_disk, &Nemesis::fill_disk);
  add(w.hang_disk, &Nemesis::hang_disk);
  add(w.impersonate, &Nemesis::impersonate);
  add(w.lose_source, &Nemesis::lose_source);
  add(w.blackout, &Nemesis::blackout);
  add(w.add_namesake, &Nemesis::add_namesake);
  add(w.set_back, &Nemesis::set_disk_back);
  add(w.change_sync, &Nemesis::change_sync);
  add(w.change_settings, &Nemesis::change_settings);
  add(w.change_tags, &Nemesis::change_tags);
  add(w.slow_replay, &Nemesis::slow_replay);
  add(w.restart_all, &Nemesis::restart_all);
  add(w.slow_disk, &Nemesis::slow_disk);
  add(w.insist, &Nemesis::insist);
  add(w.open_transaction, &Nemesis::open_transaction);
  add(w.lose_reads, &Nemesis::lose_reads);
  add(w.lose_writes, &Nemesis::lose_writes);
  add(w.restore_cold, &Nemesis::restore_cold);
  add(w.mount_late, &Nemesis::mount_late);
  add(w.promote_by_hand, &Nemesis::promote_by_hand);
  add(w.switch_by_hand, &Nemesis::switch_by_hand);
  add(w.spoil_key, &Nemesis::spoil_key);
  add(w.start_without_store, &Nemesis::start_without_store);
}

std::uint64_t Nemesis::strike_until(TimePoint end) {
  std::uint64_t count = 0;
  while (world_.now() < end && world_.violations().empty()) {
    world_.run_for(rng_.between(milliseconds(100), plan_.fault_gap_max));
    if (total_ == 0) continue;
    auto chosen = rng_.below(total_);
    for (const auto& [weight, action] : actions_) {
      if (chosen < weight) {
        // Some faults have several steps, and let time pass. The phase is longer by that time.
        const auto began = world_.now();
        bool goes_on = true;
        if (strikes_alone(action))
          goes_on = strike_alone(action);
        else
          (this->*action)();
        end = goes_on ? end + (world_.now() - began) : began;
        ++count;
        break;
      }
      chosen -= weight;
    }
    note_unreachable_orphans();
    const auto& weights = plan_.weights;
    if (weights.move_data + weights.add_namesake + weights.set_back > 0 && rng_.chance(300))
      backups_.push_back(cluster_.server(victim()).data());
    // A backup from before the cluster existed would let the nodes create another one.
    const auto named = cluster_.dcs().peek(cluster_.scope(), keys::initialize);
    if (weights.old_store + weights.restore_cold > 0 && named && !named->value.empty() &&
        rng_.chance(300))
      store_backups_.push_back(cluster_.dcs().back_up());
  }
  is_over_ = true;
  return count;
}

void Nemesis::may_restore_ttl() {
  if (plan_.weights.change_ttl > 0 && rng_.chance(500)) set_ttl(plan_.cluster.timing.ttl);
}

void Nemesis::add(unsigned weight, Action action) {
  if (weight == 0) return;
  actions_.emplace_back(weight, action);
  total_ += weight;
}

std::size_t Nemesis::victim() {
  if (const auto leader = cluster_.leader(); leader && rng_.chance(500)) return *leader;
  return rng_.below(cluster_.size());
}

void Nemesis::crash_agent() {
  const auto host = victim();
  if (!cluster_.suspended(host)) crash_agent_of(host);
}

void Nemesis::crash_agent_of(std::size_t host) {
  cluster_.restart_after = rng_.between(milliseconds(50), ttl());
  if (unguarded(host)) cluster_.truth().break_promises();
  cluster_.crash_agent(host);
}

void Nemesis::freeze_agent() {
  const auto host = victim();
  if (cluster_.suspended(host)) return;
  const auto span = rng_.between(milliseconds(100), ttl() * 2);
  say(fmt::format("freezes agent {} for {:.1f}s", cluster_.name(host), in_seconds(span)));
  if (unguarded(host)) cluster_.truth().break_promises();
  cluster_.freeze_agent(host, span);
}

void Nemesis::kill_server() {
  const auto host = victim();
  if (!cluster_.suspended(host)) cluster_.server(host).kill("kill -9");
}

void Nemesis::hang_server() {
  const auto host = victim();
  if (cluster_.suspended(host)) return;
  say(fmt::format("hangs the server of {}", cluster_.name(host)));
  cluster_.server(host).hang(length());
}

void Nemesis::kill_host() {
  cluster_.restart_after = rng_.between(milliseconds(500), ttl() * 2);
  cluster_.kill_host(victim());
}

void Nemesis::stay_down(std::size_t host) {
  const auto before = std::exchange(cluster_.restart_after, Duration(0));
  cluster_.kill_host(host);
  cluster_.restart_after = before;
}

void Nemesis::stop_agent() {
  const auto host = victim();
  say(fmt::format("stops agent {} in order", cluster_.name(host)));
  cluster_.restart_after = rng_.between(milliseconds(50), ttl());
  cluster_.stop_agent(host);
}

void Nemesis::cut_store() {
  const auto node = cluster_.node(victim());
  say(fmt::format("cuts {} from the store", world_.name(node)));
  cluster_.dcs().link(node).cut = true;
  undo_later([this, node] { cluster_.dcs().link(node).cut = false; });
}

void Nemesis::cut_hosts() {
  const auto a = victim();
  const auto b = rng_.below(cluster_.size());
  if (a == b) return;
  const bool both = rng_.chance(600);
  say(fmt::format("cuts {} {} {}", cluster_.name(a), both ? "and" : "to", cluster_.name(b)));
  cluster_.network().cut(a, b);
  if (both) cluster_.network().cut(b, a);
  undo_later([this] { cluster_.network().heal(); });
}

void Nemesis::isolate() {
  const auto host = victim();
  const auto node = cluster_.node(host);
  say(fmt::format("isolates {}", cluster_.name(host)));
  cluster_.dcs().link(node).cut = true;
  for (std::size_t other = 0; other < cluster_.size(); ++other)
    if (other != host) cluster_.network().cut_both(host, other);
  undo_later([this, node] {
    cluster_.dcs().link(node).cut = false;
    cluster_.network().heal();
  });
}

void Nemesis::guard_dies() {
  const auto host = victim();
  if (!cluster_.agent_runs(host) || world_.paused(cluster_.node(host))) return;
  if (rng_.chance(300)) {
    say(fmt::format("lets no guard start on {}", cluster_.name(host)));
    cluster_.guard(host).broken = true;
    undo_later([this, host] { cluster_.guard(host).broken = false; });
  }
  cluster_.guard(host).die();
}

void Nemesis::step_wall() {
  const auto host = victim();
  const auto by = milliseconds(rng_.between(-3'600'000, 3'600'000));
  say(fmt::format("steps the wall clock of {} by {} ms", cluster_.name(host), by.count()));
  world_.clock(cluster_.node(host)).step_wall(by);
}

void Nemesis::bad_server() {
  const auto host = victim();
  auto& faults = cluster_.server(host).faults;
  faults.promote_fails_permille = static_cast<unsigned>(rng_.below(600));
  faults.rewind_fails_permille = static_cast<unsigned>(rng_.below(600));
  faults.copy_fails_permille = static_cast<unsigned>(rng_.below(600));
  faults.start_fails_permille = static_cast<unsigned>(rng_.below(600));
  faults.slow_stop_permille = static_cast<unsigned>(rng_.below(600));
  faults.slow_archiver_permille = static_cast<unsigned>(rng_.below(600));
  faults.recovery_max = rng_.between(seconds(1), seconds(20));
  faults.promote_max = rng_.between(milliseconds(500), ttl());
  say(fmt::format("makes the server of {} unreliable", cluster_.name(host)));
  undo_later([this, host] { cluster_.server(host).faults = ServerFaults{}; });
}

void Nemesis::switchover() {
  const auto leader = cluster_.leader();
  const bool named = rng_.chance(700);
  const auto candidate = named ? cluster_.name(rng_.below(cluster_.size())) : std::string();
  const auto from = leader && rng_.chance(800) ? cluster_.name(*leader) : std::string();
  if (candidate.empty() && from.empty()) return;
  // If the cluster has no leader, the operator names the new leader, and first makes sure that no
  // other server accepts writes.
  if (!leader && from.empty() && writable_elsewhere(candidate)) return;
  say(fmt::format("asks for a switchover from '{}' to '{}'", from, candidate));
  cluster_.request_switchover(from, candidate);
}

bool Nemesis::writable_elsewhere(const std::string& candidate) {
  for (std::size_t host = 0; host < cluster_.size(); ++host)
    if (cluster_.name(host) != candidate && cluster_.server(host).writable()) return true;
  return false;
}

void Nemesis::request() {
  ha::OperatorRequest request;
  const auto kind = rng_.below(3);
  request.kind = kind == 0   ? ha::OperatorRequest::Kind::restart
                 : kind == 1 ? ha::OperatorRequest::Kind::reinitialize
                             : ha::OperatorRequest::Kind::reload;
  request.force = rng_.chance(300);
  const auto host = victim();
  say(fmt::format("asks {} for {}",
                  cluster_.name(host),
                  kind == 0   ? "a restart"
                  : kind == 1 ? "a reinitialize"
                              : "a reload"));
  cluster_.ask(host, request);
}

void Nemesis::change_ttl() {
  set_ttl(plan_.cluster.timing.ttl *
          static_cast<int>(rng_.between(1, plan_.cluster.ttl_factor_max)));
}

void Nemesis::set_ttl(Duration ttl) {
  if (cluster_.configure("ttl", std::int64_t{ttl / seconds(1)}))
    say(fmt::format("sets the ttl to {} s", ttl / seconds(1)));
}

// Changes one of the settings that say which standbys commits wait for. In half of the cases the
// primary is lost before all nodes have carried out the change.
void Nemesis::change_sync() {
  const auto kind = rng_.below(6);
  if (kind == 0) {
    const auto mode = std::string(rng_.chance(200) ? "off" : rng_.chance(500) ? "on" : "quorum");
    if (cluster_.configure("synchronous_mode", mode)) say("sets synchronous_mode to " + mode);
  } else if (kind == 1) {
    const bool strict = rng_.chance(500);
    if (cluster_.configure("synchronous_mode_strict", strict))
      say(fmt::format("switches strict mode {}", strict ? "on" : "off"));
  } else if (kind == 2) {
    const auto count = static_cast<std::int64_t>(rng_.between(1, 3));
    if (cluster_.configure("synchronous_node_count", count))
      say(fmt::format("lets commits wait for {} standbys", count));
  } else {
    constexpr const char* names[] = {
        "nosync", "sync_priority", "nofailover", "failover_priority", "noloadbalance"};
    const std::string name = names[rng_.below(std::size(names))];
    auto tags = json::Value::object();
    if (name.starts_with("no"))
      tags.set(name, true);
    else
      tags.set(name, static_cast<std::int64_t>(rng_.between(0, 3)));
    const auto host = victim();
    say(fmt::format("gives {} the tags {}", cluster_.name(host), json::dump(tags)));
    cluster_.set_tags(host, parse_tags(tags));
  }
  if (rng_.chance(500)) return;
  world_.after(rng_.between(milliseconds(1), milliseconds(500)), [this] {
    const auto leader = cluster_.leader();
    if (is_over_ || !leader) return;
    cluster_.restart_after = rng_.between(milliseconds(500), ttl() * 2);
    cluster_.kill_host(*leader);
  });
}

void Nemesis::restore_sync() {
  if (plan_.weights.change_sync == 0) return;
  const auto& planned = plan_.cluster;
  if (planned.mode_is_default) {
    for (const char* key :
         {"synchronous_mode", "synchronous_mode_strict", "synchronous_node_count"})
      cluster_.configure(key, json::Value());
  } else {
    cluster_.configure("synchronous_mode", planned.synchronous_mode);
    cluster_.configure("synchronous_mode_strict", planned.synchronous_mode_strict);
    cluster_.configure("synchronous_node_count", std::int64_t{planned.synchronous_node_count});
  }
  // The operator may still write a member's configuration into a restored store. So set the planned
  // values until a node leads.
  if (cluster_.truth().store_was_set_back && !cluster_.leader())
    world_.after(seconds(1), [this] { restore_sync(); });
}

void Nemesis::restore_tags() {
  if (plan_.weights.change_sync + plan_.weights.change_tags == 0) return;
  for (std::size_t host = 0; host < cluster_.size(); ++host) cluster_.set_tags(host, {});
}

// In half of the cases the store or the leader's network fails before all nodes have carried out the
// change.
void Nemesis::change_settings() {
  const auto kind = rng_.below(3);
  const auto& timing = plan_.cluster.timing;
  if (kind == 0) {
    const bool on = rng_.chance(500);
    if (cluster_.configure("failsafe_mode", on))
      say(fmt::format("switches failsafe mode {}", on ? "on" : "off"));
  } else if (kind == 1) {
    const auto wait = rng_.between(seconds(1), timing.ttl - 2 * timing.retry_timeout) / seconds(1);
    if (cluster_.configure("loop_wait", std::int64_t{wait}))
      say(fmt::format("sets loop_wait to {} s", wait));
  } else {
    const auto limit = static_cast<std::int64_t>(rng_.between(0, 60));
    if (cluster_.configure("primary_start_timeout", limit))
      say(fmt::format("sets primary_start_timeout to {} s", limit));
  }
  if (rng_.chance(500)) return;
  world_.after(rng_.between(milliseconds(1), milliseconds(500)), [this] {
    if (is_over_) return;
    if (rng_.chance(500))
      store_down();
    else
      isolate();
  });
}

void Nemesis::change_tags() {
  constexpr const char* names[] = {"nofailover", "nostream", "clonefrom"};
  auto tags = json::Value::object();
  if (rng_.chance(500))
    tags.set("replicatefrom", cluster_.name(rng_.below(cluster_.size())));
  else
    tags.set(names[rng_.below(std::size(names))], true);
  const auto host = victim();
  const bool removes = rng_.chance(300);
  say(removes ? fmt::format("removes the tags of {}", cluster_.name(host))
              : fmt::format("gives {} the tags {}", cluster_.name(host), json::dump(tags)));
  cluster_.set_tags(host, removes ? std::nullopt : std::optional(parse_tags(tags)));
}

// In half of the cases, a standby starts again, and first has to replay the WAL that it has.
void Nemesis::slow_replay() {
  const auto longest = rng_.between(seconds(1), ttl() * 2);
  say(fmt::format("lets standbys replay WAL for up to {:.1f}s", in_seconds(longest)));
  const auto set = [this](Duration to) {
    for (std::size_t host = 0; host < cluster_.size(); ++host)
      cluster_.server(host).faults.replay_max = to;
  };
  set(longest);
  undo_later([set] { set(Duration{}); });
  if (rng_.chance(500)) cluster_.server(rng_.below(cluster_.size())).kill("kill -9");
}

// Restarts one machine after the other, without waiting until the cluster is healthy again. This is
// a mistake that scripts for updates make.
void Nemesis::restart_all() {
  const bool in_order = rng_.chance(700);
  say(in_order ? "restarts one agent after the other" : "restarts one machine after the other");
  restart_from(0, in_order, rng_.between(milliseconds(200), ttl() * 2));
}

void Nemesis::restart_from(std::size_t host, bool in_order, Duration gap) {
  if (is_over_ || host >= cluster_.size()) return;
  cluster_.restart_after = rng_.between(milliseconds(50), ttl());
  if (in_order)
    cluster_.stop_agent(host);
  else
    cluster_.kill_host(host);
  world_.after(gap, [this, host, in_order, gap] { restart_from(host + 1, in_order, gap); });
}

// Repeats the request of an operator who is not patient. Meanwhile another node may have become the
// leader.
void Nemesis::insist() {
  const auto leader = cluster_.leader();
  const auto candidate = rng_.below(cluster_.size());
  if (!leader || candidate == *leader) return;
  const bool switchover = rng_.chance(500);
  const auto from = switchover ? cluster_.name(*leader) : std::string();
  const auto pace = rng_.between(milliseconds(100), ttl());
  say(fmt::format("asks again and again for {} to lead", cluster_.name(candidate)));
  for (int i = 0; i < 5; ++i)
    world_.after(pace * i, [this, candidate, from] {
      const auto& name = cluster_.name(candidate);
      if (is_over_ || cluster_.leader() == candidate) return;
      // An operator who names a leader first makes sure that no other server accepts writes.
      if (from.empty() && !cluster_.leader() && writable_elsewhere(name)) return;
      cluster_.request_switchover(from, name);
    });
}

// A transaction with many subtransactions is open for a while. Often a standby starts again
// meanwhile, and then needs a primary before it accepts connections.
void Nemesis::open_transaction() {
  say("leaves a transaction with many subtransactions open");
  const auto set = [this](unsigned permille) {
    for (std::size_t host = 0; host < cluster_.size(); ++host)
      cluster_.server(host).faults.needs_primary_permille = permille;
  };
  set(800);
  undo_later([set] { set(0); });
  for (std::size_t host = 0; host < cluster_.size(); ++host)
    if (rng_.chance(500)) cluster_.server(host).kill("kill -9");
}

// Suspends one host, or all hosts at the same time, as if they were virtual machines on one
// suspended machine.
void Nemesis::suspend() {
  const auto chosen = victim();
  const bool all = rng_.chance(200);
  const auto span = rng_.between(milliseconds(100), ttl() * 3);
  for (std::size_t host = 0; host < cluster_.size(); ++host)
    if (all || host == chosen) cluster_.suspend_host(host, span);
}

bool Nemesis::unguarded(std::size_t host) const {
  return !cluster_.guard(host).alive() || cluster_.guard(host).frozen();
}

void Nemesis::freeze_guard() {
  const auto host = victim();
  if (!cluster_.agent_runs(host) || world_.paused(cluster_.node(host))) return;
  say(fmt::format("freezes the guard of {}", cluster_.name(host)));
  cluster_.guard(host).freeze();
  undo_later([this, host] { cluster_.guard(host).thaw(); });
}

void Nemesis::pause() {
  if (!cluster_.configure("pause", true)) return;
  say("pauses the cluster");
  undo_later([this] {
    if (cluster_.configure("pause", json::Value())) say("resumes");
  });
}

void Nemesis::change_site() {
  if (cluster_.configure("standby_cluster", json::Value()))
    return say("gives the cluster a primary of its own");
  // Do not make this cluster follow an external server while one of its own servers runs without
  // agent and guard. Such a server would continue to accept writes, and the external server would
  // never get them. A real operator ends such a server first.
  if (!cluster_.truth().orphans.empty()) return;
  const auto outside = json::Value::object().set("host", cluster_.outside().name());
  if (cluster_.configure("standby_cluster", outside)) say("lets the cluster follow another one");
}

void Nemesis::lose_agent() {
  const auto host = victim();
  if (cluster_.suspended(host) || !cluster_.agent_runs(host)) return;
  say(fmt::format("kills agent and guard of {}", cluster_.name(host)));
  cluster_.restart_after = rng_.between(milliseconds(500), ttl() * 3);
  cluster_.crash_agent(host);
  cluster_.guard(host).die();
  cluster_.truth().orphans.insert(cluster_.name(host));
}

void Nemesis::note_unreachable_orphans() {
  auto& truth = cluster_.truth();
  for (std::size_t host = 0; host < cluster_.size(); ++host) {
    const auto& server = cluster_.server(host);
    const bool opens_later = !server.down() && !server.listens();
    const bool answers = cluster_.network().whole() && !cluster_.suspended(host) && !opens_later &&
                         server.process() != NodeView::Process::hung;
    if (truth.orphans.contains(server.name()) && !answers) truth.unfenced.insert(server.name());
  }
}

}  // namespace spilo::testing
