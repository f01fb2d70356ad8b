// Random faults of data: disks, directories, and the connections through which servers copy them.
#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "nemesis.hpp"
#include "runtime/cluster_store.hpp"

namespace spilo::testing {

using std::chrono::milliseconds;
using std::chrono::seconds;

void Nemesis::make_lag(std::size_t host, Duration how_long) {
  cluster_.server(host).faults.replication_lag = rng_.between(milliseconds(50), seconds(5));
  say(fmt::format("makes {} lag", cluster_.name(host)));
  world_.after(how_long,
               [this, host] { cluster_.server(host).faults.replication_lag = Duration(0); });
}

void Nemesis::lose_data() {
  const auto leader = cluster_.leader();
  const auto host = rng_.below(cluster_.size());
  if (host == leader || !has_copy(host)) return;
  if (cluster_.suspended(host)) return;
  say(fmt::format("replaces the disk of {}", cluster_.name(host)));
  cluster_.server(host).lose_data();
}

void Nemesis::refuse() {
  const auto host = victim();
  say(fmt::format("lets the server of {} refuse replication", cluster_.name(host)));
  cluster_.server(host).faults.refuses_replication = true;
  undo_later([this, host] { cluster_.server(host).faults.refuses_replication = false; });
}

bool Nemesis::has_copy(std::size_t host) {
  const auto leader = cluster_.leader();
  // A primary whose data directory was replaced loses its data when its process ends. So these data
  // do not count as a copy.
  if (!leader || cluster_.server(*leader).out_of_sight()) return false;
  if (host != *leader) return cluster_.server(host).streaming();
  const auto voters = cluster_.sync_standbys();
  std::size_t copies = 0;
  std::size_t complete = 0;
  for (std::size_t other = 0; other < cluster_.size(); ++other) {
    const auto& server = cluster_.server(other);
    if (!server.streaming() || server.upstream() != &cluster_.server(host)) continue;
    ++copies;
    if (std::ranges::contains(voters, NodeName(server.name()))) ++complete;
  }
  const bool synchronous = !plan_.cluster.synchronous_mode.empty();
  return synchronous ? complete > 0 && complete == voters.size() : copies > 0;
}

// Returns a data directory that an operator could put in place of the host's own: an empty one, or
// an older backup.
SimDataDir Nemesis::some_directory(std::size_t host) {
  if (backups_.empty() || rng_.chance(500)) return {};
  auto backup = rng_.pick(backups_);
  const bool fits = backup.system_id == cluster_.server(host).data().system_id;
  backup.from_backup = to_int(backup.end()) / 256 % 2 == 0;
  return fits && !backup.torn && !backup.being_created ? backup : SimDataDir();
}

void Nemesis::move_data() {
  const auto host = victim();
  if (cluster_.suspended(host) || !cluster_.agent_runs(host) || !has_copy(host)) return;
  cluster_.restart_after = rng_.between(milliseconds(50), ttl());
  cluster_.crash_agent(host);
  auto& server = cluster_.server(host);
  // An operator has to stop a server before moving its data directory. Here the operator stops a
  // standby, but forgets to stop a primary. This is the fault.
  if (server.in_recovery()) server.kill("stopped by hand");
  const bool configured = rng_.chance(300);
  say(fmt::format("{} {}",
                  configured ? "gives another data_dir to" : "moves the data directory of",
                  cluster_.name(host)));
  cluster_.truth().disk_was_lost = true;
  server.replace_data(some_directory(host));
  if (configured) cluster_.guard(host).leave_behind();
}

// Restores the volume of a server from an older snapshot, which keeps the identity of the data
// directory. The machine and its agent may keep running. The WAL in the snapshot must end before
// the position that the store has for this server. Otherwise no node could notice that WAL is
// missing.
void Nemesis::set_disk_back() {
  const auto host = victim();
  auto& server = cluster_.server(host);
  if (cluster_.suspended(host) || !server.running() || !has_copy(host)) return;
  const auto status = parse_cluster(cluster_.dcs().snapshot(cluster_.scope()), TimePoint{}).status;
  const auto replayed = status.replayed.find(NodeName(server.name()));
  const auto known = host == cluster_.leader()           ? status.optime
                     : replayed != status.replayed.end() ? replayed->second
                                                         : Lsn{};
  std::vector<SimDataDir> older;
  std::ranges::copy_if(backups_, std::back_inserter(older), [&](const SimDataDir& backup) {
    return backup.copy == server.data().copy && !backup.torn && !backup.being_created &&
           backup.end() < known;
  });
  if (older.empty()) return;
  cluster_.restart_after = rng_.between(milliseconds(500), ttl() * 2);
  if (rng_.chance(500)) cluster_.kill_host(host);
  server.kill("its disk fails");
  say(fmt::format("sets the disk of {} back to a snapshot", cluster_.name(host)));
  cluster_.truth().disk_was_lost = true;
  server.set_back(rng_.pick(older));
}

void Nemesis::delay_mount(std::size_t host) {
  if (is_over_ || cluster_.agent_runs(host) || !cluster_.server(host).down()) return;
  say(fmt::format("delays the mount of the volume of {}", cluster_.name(host)));
  cluster_.server(host).faults.volume_missing = true;
  world_.after(ttl() + length(), [this, host] {
    if (std::exchange(cluster_.server(host).faults.volume_missing, false))
      say(fmt::format("mounts the volume of {}", cluster_.name(host)));
  });
}

void Nemesis::boot(std::size_t host) {
  if (plan_.weights.mount_late > 0 && rng_.chance(600)) delay_mount(host);
  cluster_.start_agent(host);
}

void Nemesis::mount_late() {
  const auto host = victim();
  cluster_.restart_after = rng_.between(milliseconds(500), ttl());
  cluster_.kill_host(host);
  delay_mount(host);
}

void Nemesis::fill_disk() {
  const auto host = victim();
  if (cluster_.suspended(host)) return;
  say(fmt::format("fills the disk of {}", cluster_.name(host)));
  cluster_.server(host).faults.disk_full = true;
  if (rng_.chance(300)) cluster_.server(host).kill("PANIC: no space left on device");
  undo_later([this, host] { cluster_.server(host).faults.disk_full = false; });
}

void Nemesis::hang_disk() {
  const auto host = victim();
  if (cluster_.suspended(host)) return;
  say(fmt::format("hangs the disk of {}", cluster_.name(host)));
  cluster_.server(host).faults.disk_hangs = true;
  undo_later([this, host] { cluster_.server(host).disk_works(); });
}

void Nemesis::slow_disk() {
  const auto host = victim();
  if (cluster_.suspended(host)) return;
  say(fmt::format("slows the disk of {} down", cluster_.name(host)));
  disk_stalls(host, world_.now() + length() * 3);
}

// Lets a disk finish writes only between stalls of up to 3 s.
void Nemesis::disk_stalls(std::size_t host, TimePoint until) {
  if (is_over_ || world_.now() >= until) return;
  cluster_.server(host).faults.disk_hangs = true;
  const auto stall = rng_.between(milliseconds(50), seconds(3));
  world_.after(stall, [this, host] { cluster_.server(host).disk_works(); });
  world_.after(stall + rng_.between(milliseconds(10), milliseconds(300)),
               [this, host, until] { disk_stalls(host, until); });
}

// Starts a copy of a synchronous standby outside the cluster, as made with pg_basebackup or from a
// snapshot. The copy streams under the member's name, so the leader takes it for the member.
// Meanwhile the member itself lags, or is disconnected while the copy uses its slot. In half of the
// cases the leader then fails, too.
void Nemesis::impersonate() {
  const auto leader = cluster_.leader();
  if (!leader) return;
  auto& copy = cluster_.stranger();
  auto& primary = cluster_.server(*leader);
  if (copy.running()) {
    say(fmt::format("lets the external server stream from {}", primary.name()));
    return copy.follow(&primary);
  }
  const auto standbys = cluster_.sync_standbys();
  if (standbys.empty()) return;
  const auto& name = rng_.pick(standbys).str();
  const auto host = cluster_.host_of(name);
  const auto& data = cluster_.server(host).data();
  if (host == *leader || !data.initialized || data.torn) return;
  const bool with_slot = rng_.chance(500);
  say(fmt::format(
      "lets a copy of {} stream under its name{}", name, with_slot ? ", through its slot" : ""));
  copy.impersonate(cluster_.server(host), primary, with_slot);
  cluster_.truth().stranger_has_slot = with_slot;
  const auto stays = ttl() + length();
  world_.after(stays, [this] { cluster_.stranger().lose_data(); });
  if (with_slot) {
    disconnect(host, *leader);
  } else {
    make_lag(host, stays);
  }
  if (rng_.chance(500)) return;
  world_.after(rng_.between(seconds(3), stays), [this, lost = *leader] {
    if (is_over_) return;
    cluster_.restart_after = ttl() * 2;
    cluster_.kill_host(lost);
  });
}

void Nemesis::disconnect(std::size_t host, std::size_t from) {
  cluster_.restart_after = rng_.between(milliseconds(500), ttl() * 2);
  const auto how = rng_.below(3);
  if (how == 0) return cluster_.kill_host(host);
  if (how == 1) return cluster_.server(host).kill("kill -9");
  say(fmt::format("cuts {} and {}", cluster_.name(host), cluster_.name(from)));
  cluster_.network().cut_both(host, from);
  undo_later([this] { cluster_.network().heal(); });
}

// Crashes the primary, so that it has to be rewound when it comes back. During the rewind, the
// server that it copies from crashes, too, and sometimes loses its disk.
void Nemesis::lose_source() {
  const auto leader = cluster_.leader();
  if (!leader || awaits_rewind_) return;
  awaits_rewind_ = true;
  cluster_.restart_after = rng_.between(ttl(), ttl() * 2);
  cluster_.kill_host(*leader);
  await_rewind(world_.now() + ttl() * 4 + seconds(10));
}

void Nemesis::await_rewind(TimePoint give_up) {
  awaits_rewind_ = !is_over_ && world_.now() < give_up;
  if (!awaits_rewind_) return;
  const auto source = cluster_.leader();
  std::size_t torn = 0;
  std::size_t whole = 0;
  for (std::size_t host = 0; host < cluster_.size(); ++host) {
    const auto& data = cluster_.server(host).directory();
    if (host == source || !data.initialized) continue;
    ++(data.torn ? torn : whole);
  }
  if (!source || torn == 0) {
    world_.after(milliseconds(50), [this, give_up] { await_rewind(give_up); });
    return;
  }
  awaits_rewind_ = false;
  cluster_.restart_after = rng_.between(milliseconds(500), ttl() * 2);
  cluster_.kill_host(*source);
  // The source keeps its disk if no other member has complete data, except in a cluster of two
  // members.
  if (rng_.chance(500) || (cluster_.size() > 2 && whole == 0)) return;
  say(fmt::format("replaces the disk of {}, from which another server is rewound",
                  cluster_.name(*source)));
  cluster_.truth().disk_was_lost = true;
  cluster_.server(*source).lose_data();
}

// Adds a second machine with the name of an existing member: a clone of the member's machine, or a
// new machine with a copy of its configuration. The agent on the member's own machine is often
// restarted at the same moment.
void Nemesis::add_namesake() {
  const auto host = victim();
  if (cluster_.has_namesake() || cluster_.suspended(host)) return;
  say(fmt::format("starts another machine with the name {}", cluster_.name(host)));
  if (rng_.chance(600)) crash_agent_of(host);
  cluster_.start_namesake(host, some_directory(host));
  // After the store has lost its data, a node is promoted only when all members that it knew have
  // reported their data. The new machine can now report in the name of the member. So the checker
  // must not demand a report of the member's own machine.
  for (auto& [copy, members] : cluster_.truth().known_when_lost)
    members.erase(NodeName(cluster_.name(host)));
  undo_later([this] {
    if (cluster_.has_namesake()) say("removes the machine again");
    cluster_.truth().disk_was_lost = true;
    cluster_.end_namesake();
  });
}

}  // namespace spilo::testing
