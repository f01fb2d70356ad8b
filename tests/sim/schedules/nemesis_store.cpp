// Random faults of the store.
#include <fmt/format.h>

#include "model/keys.hpp"
#include "nemesis.hpp"
#include "runtime/cluster_store.hpp"

namespace spilo::testing {

using std::chrono::milliseconds;
using std::chrono::seconds;

void Nemesis::store_down() {
  const auto how = rng_.chance(500) ? SimDcs::Down::refusing : SimDcs::Down::silent;
  say(how == SimDcs::Down::refusing ? "takes the store down, refusing"
                                    : "takes the store down, silent");
  cluster_.dcs().set_down(how);
  undo_later([this] {
    say("brings the store back");
    cluster_.dcs().set_down(SimDcs::Down::no);
  });
}

// The agent is back so soon that a leader in failsafe mode can get its promise.
void Nemesis::start_without_store() {
  const auto host = rng_.below(cluster_.size());
  if (cluster_.suspended(host)) return;

  store_down();
  cluster_.restart_after = rng_.between(milliseconds(50), seconds(1));
  if (unguarded(host) || rng_.chance(500))
    cluster_.kill_host(host);
  else
    cluster_.crash_agent(host);
}

void Nemesis::store_flaky() {
  const auto node = cluster_.node(victim());
  auto& link = cluster_.dcs().link(node);
  link.refuse_permille = static_cast<unsigned>(rng_.below(200));
  link.lose_request_permille = static_cast<unsigned>(rng_.below(300));
  link.lose_answer_permille = static_cast<unsigned>(rng_.below(300));
  link.stale_permille = static_cast<unsigned>(rng_.below(500));
  link.loses_reads = link.stale_permille >= 450;  // in one of ten faults; no read is stale then
  link.stale_max = rng_.between(milliseconds(1), seconds(10));
  link.slow_permille = static_cast<unsigned>(rng_.below(300));
  link.slow_max = rng_.between(milliseconds(10), ttl());
  say(fmt::format("makes the store unreliable for {}", world_.name(node)));
  undo_later([this, node] {
    const bool cut = cluster_.dcs().link(node).cut;
    cluster_.dcs().link(node) = StoreLink{};
    cluster_.dcs().link(node).cut = cut;
  });
}

// A wrong MTU lasts until a person finds it, so this fault is longer than the others.
void Nemesis::lose_reads() {
  const auto node = cluster_.node(victim());
  say(fmt::format("drops the store's large answers to {}", world_.name(node)));
  cluster_.dcs().link(node).loses_reads = true;
  world_.after(ttl() + 2 * length(),
               [this, node] { cluster_.dcs().link(node).loses_reads = false; });
}

// One account loses its rights, or the store's database is full.
void Nemesis::lose_writes() {
  const auto chosen = victim();
  const bool all = rng_.chance(400);
  say("lets the store refuse the writes of " + (all ? "all nodes" : cluster_.name(chosen)));
  const auto set = [this, chosen, all](bool refuses) {
    for (std::size_t host = 0; host < cluster_.size(); ++host)
      if (all || host == chosen) cluster_.dcs().link(cluster_.node(host)).read_only = refuses;
  };
  set(true);
  world_.after(ttl() + 2 * length(), [set] { set(false); });
}

void Nemesis::expire_early() {
  const auto host = victim();
  say(fmt::format("lets the store forget the sessions of {}", cluster_.name(host)));
  cluster_.truth().break_promises();
  cluster_.dcs().expire_sessions(cluster_.node(host));
}

void Nemesis::wipe_store() {
  say("wipes the store");
  auto& truth = cluster_.truth();
  truth.store_was_emptied = true;
  // A later backup can bring the leader's session back, but not its key: see put_back().
  const auto lock = cluster_.dcs().peek(cluster_.scope(), keys::leader);
  if (lock && !truth.lock_is_old())
    truth.deleted_lock = {.holder = truth.holder(), .session = lock->owner};
  cluster_.dcs().wipe(rng_.chance(500));
}

// Replaces the store by an empty one at the end of an outage. At that time, the leader can still
// rely on the failsafe promises that the members gave during the outage.
void Nemesis::replace_store() {
  store_down();
  undo_later([this] {
    if (is_over_) return;
    say("replaces the store by an empty one");
    cluster_.truth().store_was_emptied = true;
    cluster_.dcs().replace();
    cluster_.dcs().set_down(SimDcs::Down::no);
  });
}

void Nemesis::put_back(const SimDcs::Backup& backup) {
  say("puts a backup in the store's place");
  cluster_.restore_store(backup);
}

void Nemesis::restore_store() {
  // Operators hardly ever restore a store twice. A third backup within a minute would only hide what
  // the others do.
  if (store_backups_.empty() || restores_ == 2) return;
  ++restores_;
  store_down();
  undo_later([this, backup = rng_.pick(store_backups_)] {
    if (is_over_) return;
    put_back(*backup);
    cluster_.dcs().set_down(SimDcs::Down::no);
  });
}

// Powers all machines off. In half of the cases their agents are first stopped in order.
void Nemesis::stop_all() {
  const auto before = std::exchange(cluster_.restart_after, Duration(0));
  if (rng_.chance(500)) {
    for (std::size_t host = 0; host < cluster_.size(); ++host) cluster_.stop_agent(host);
    world_.run_until([this] { return !cluster_.agent_stops(); }, ttl());
  }
  cluster_.end_namesake();
  for (std::size_t host = 0; host < cluster_.size(); ++host) cluster_.kill_host(host);
  cluster_.restart_after = before;
}

// Restores the store while all machines are down, and starts them in a random order. In half of the
// cases one machine has failed right after the backup, and is the first to start.
void Nemesis::restore_cold() {
  if (restores_ == 2) return;
  std::shared_ptr<const SimDcs::Backup> backup;
  std::optional<std::size_t> first;
  if (cluster_.leader() && rng_.chance(500)) {
    backup = cluster_.dcs().back_up();
    first = victim();
    say(fmt::format("backs the store up, and powers {} off", cluster_.name(*first)));
    stay_down(*first);
    world_.run_for(ttl() + rng_.between(seconds(5), ttl()));
  } else if (!store_backups_.empty()) {
    backup = rng_.pick(store_backups_);
  } else {
    return;
  }
  ++restores_;
  say("stops all machines, to restore the store");
  stop_all();
  put_back(*backup);
  auto& cold = cluster_.truth().cold_restore.emplace(Truth::ColdRestore{});
  const auto view = parse_cluster(cluster_.dcs().snapshot(cluster_.scope()), TimePoint{});
  const auto is_newer = [](const dcs::Version& noted, const dcs::Version& stored) {
    return stored != dcs::Version{} && noted.count > stored.count;
  };
  const auto spread = rng_.between(seconds(1), ttl() * 3);
  for (std::size_t host = 0; host < cluster_.size(); ++host) {
    const auto& notes = cluster_.server(host).data().memory;
    if (notes.newest_grant > view.term.number || is_newer(notes.sync, view.sync.version) ||
        is_newer(notes.status, view.status_version) || is_newer(notes.config, view.config_version))
      cold.witnesses.insert(cluster_.name(host));
    const auto away = host == first ? seconds(1) : rng_.between(seconds(1), spread);
    world_.after(away, [this, host] { boot(host); });
  }
}

void Nemesis::delete_key() {
  const auto key = cluster_.dcs().peek(cluster_.scope(), keys::leader);
  if (!key) return;
  say("deletes the leader's key");
  cluster_.truth().deleted_lock = {.holder = key->value, .session = key->owner};
  cluster_.dcs().erase(cluster_.scope(), keys::leader);
}

// Each run deletes or damages only one kind of key. The guarantees do not hold without `sync` or `initialize`.
void Nemesis::spoil_key() {
  const std::string names[] = {keys::term,
                               keys::status,
                               keys::failsafe,
                               keys::history,
                               keys::member(NodeName(cluster_.name(victim())))};
  const auto& key = names[plan_.cluster.seed % std::size(names)];
  if (!cluster_.dcs().peek(cluster_.scope(), key)) return;
  // Without one of these keys, the nodes may wait for an operator as after the loss of all keys.
  if (key == keys::term || key == keys::status) cluster_.truth().store_was_emptied = true;
  if (rng_.chance(500)) {
    say("deletes the key " + key);
    cluster_.dcs().erase(cluster_.scope(), key);
  } else {
    say("damages the key " + key);
    cluster_.dcs().put(cluster_.scope(), key, "{");
  }
}

// All machines lose power, and the store loses its data. The first machine to come back is a former
// primary that another node had already replaced.
void Nemesis::blackout() {
  const auto old = cluster_.leader();
  if (!old || blackout_) return;
  blackout_ = true;
  say(fmt::format("powers {} off, and later all machines and the store", cluster_.name(*old)));
  stay_down(*old);
  world_.after(ttl() + rng_.between(seconds(5), ttl()), [this, old = *old] {
    blackout_ = false;
    if (is_over_) return;
    say("powers all machines off, and replaces the store by an empty one");
    auto& truth = cluster_.truth();
    truth.store_was_emptied = true;
    truth.known_when_lost.clear();
    for (std::size_t host = 0; host < cluster_.size(); ++host) {
      stay_down(host);
      const auto& data = cluster_.server(host).data();
      truth.known_when_lost[data.copy] = data.memory.members;
      const auto away = host == old ? seconds(1) : rng_.between(seconds(1), ttl() * 3);
      world_.after(away, [this, host] { boot(host); });
    }
    cluster_.dcs().replace();
  });
}

}  // namespace spilo::testing
