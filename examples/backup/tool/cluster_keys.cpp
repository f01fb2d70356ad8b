#include "backup/tool/cluster_keys.hpp"

#include <filesystem>
#include <functional>

#include "common/system/failure.hpp"
#include "common/system/process.hpp"
#include "config/store_settings.hpp"
#include "control/administer/removal.hpp"
#include "control/base/cluster.hpp"
#include "control/base/silent_caller.hpp"
#include "model/upgrade.hpp"

namespace backup {
namespace {

using namespace common;
namespace control = spilo::control;

// If the store is a file, the first agent creates it.
bool has_store(const NodeBackups& node) {
  const auto* kind = spilo::config::store_of(node.config.store);
  if (kind == nullptr || !kind->is_file) return true;
  const auto* file = node.config.document.find_path(node.config.store.own_section + ".path");
  return file == nullptr || std::filesystem::exists(file->scalar_text());
}

void with_cluster(const std::string& file, const std::function<void(control::Cluster&)>& work) {
  control::Sources sources;
  sources.file = file;
  try {
    control::SilentCaller caller;
    control::Cluster cluster(caller, control::read_settings(sources, read_environment()), {});
    work(cluster);
  } catch (const control::Stop& stop) {
    fail("{}", one_line(stop.message() + stop.advice()));
  }
}

}  // namespace

spilo::ClusterView read_cluster(const NodeBackups& node) {
  return has_store(node) ? read_cluster(node.plan.server.node_file) : spilo::ClusterView();
}

spilo::ClusterView read_cluster(const std::string& node_file) {
  spilo::ClusterView out;
  with_cluster(node_file, [&](control::Cluster& cluster) { out = cluster.load().view; });
  return out;
}

void erase_stopped_cluster(const NodeBackups& node) {
  if (!has_store(node)) return;
  with_cluster(node.plan.server.node_file, [](control::Cluster& cluster) {
    require_no_member(cluster.load().view);
    control::remove_cluster(cluster);
  });
}

void require_no_member(const spilo::ClusterView& view) {
  // In an empty store, the kept member of an upgrade could lead with its old data.
  auto running = view.members;
  if (const auto* kept = kept_member(spilo::upgrade::parse_record(view.upgrade), view))
    running.push_back(*kept);

  if (running.empty() && !view.leader) return;
  fail(
      "these members run: {}. Stop their agents, the leader last. The key of a lost member expires "
      "after `ttl`",
      running.empty() ? control::holder(view) : control::names_of(running));
}

}  // namespace backup
