#include "election_facts.hpp"

#include <array>

#include "model/codec.hpp"

namespace spilo {

std::string_view leader_probe_name(ha::LeaderProbe result) {
  constexpr std::array names = {"off", "arming", "interrupted", "armed", "suspected", "silent"};
  return names.at(static_cast<std::size_t>(result));
}

void add_election_facts(json::Value& out, const PublicStatus& status) {
  if (status.read_failed) out.set("read_failed", true);
  if (status.ballot.fenced_in != 0) out.set("fenced_in", status.ballot.fenced_in);
  if (status.ballot.reaches_leader) out.set("reaches_leader", *status.ballot.reaches_leader);
  if (status.ballot.silent_in != 0) out.set("silent_in", status.ballot.silent_in);
  if (status.leader_probe != ha::LeaderProbe::off)
    out.set("leader_probe", leader_probe_name(status.leader_probe));
  if (!status.node) return;
  const auto& node = *status.node;
  if (node.running() && node.replays_own_log)
    out.set("replays_own_log", true).set("wal_end", json::Value(to_int(node.end_of_wal_files())));
  if (node.down() && node.from_backup && status.cluster && !status.cluster->leader)
    out.set("from_backup", true);
  if (node.down() && status.cluster && !status.cluster->leader &&
      ran_without_standby_signal(node, status.identity.node, status.cluster->term))
    out.set("starts_if_named", true);
  if (node.data_dir == NodeView::DataDir::empty && !node.volume_missing) out.set("no_data", true);
  if (node.wal_timeline != TimelineId{})
    out.set("wal_timeline", std::int64_t{to_int(node.wal_timeline)});
  if (!node.home.empty()) out.set("home", node.home);
  if (node.down() && node.timeline != TimelineId{})
    out.set("timeline", std::int64_t{to_int(node.timeline)});
}

}  // namespace spilo
