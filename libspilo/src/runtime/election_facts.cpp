#include "election_facts.hpp"

namespace spilo {

void add_election_facts(json::Value& out, const PublicStatus& status) {
  if (!status.store_answers && status.cluster && status.cluster->sync.version != dcs::Version{}) {
    const auto& read = status.cluster->sync.version;
    out.set("sync_era", json::Value(read.era)).set("sync_count", json::Value(read.count));
  }
  if (status.read_failed) out.set("read_failed", true);
  if (!status.node) return;
  const auto& node = *status.node;
  if (node.running() && node.replays_own_log) out.set("replays_own_log", true);
  if (node.down() && node.from_backup && status.cluster && !status.cluster->leader)
    out.set("from_backup", true);
  if (!node.home.empty()) out.set("home", node.home);
  if (node.down() && node.timeline != TimelineId{})
    out.set("timeline", std::int64_t{to_int(node.timeline)});
}

}  // namespace spilo
