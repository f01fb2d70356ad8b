#include "backup/cluster_keys.hpp"

#include <fmt/format.h>

#include <filesystem>
#include <functional>
#include <stdexcept>

#include "common/library/control.hpp"
#include "common/system/process.hpp"
#include "control/base/silent_caller.hpp"

namespace appliance {
namespace {

namespace control = spilo::control;

void with_cluster(const NodeBackups& node, const std::function<void(control::Cluster&)>& work) {
  // The first agent creates the file of an SQLite store.
  const auto* file = node.config.document.find_path("sqlite.path");
  if (file != nullptr && !std::filesystem::exists(file->scalar_text())) return;

  control::Sources sources;
  sources.file = node.plan.server.node_file;
  try {
    control::SilentCaller caller;
    control::Cluster cluster(caller, control::read_settings(sources, read_environment()), {});
    work(cluster);
  } catch (const control::Stop& stop) {
    throw std::runtime_error(one_line(stop.message() + stop.advice()));
  }
}

}  // namespace

spilo::ClusterView read_cluster(const NodeBackups& node) {
  spilo::ClusterView out;
  with_cluster(node, [&](control::Cluster& cluster) { out = cluster.load().view; });
  return out;
}

void erase_stopped_cluster(const NodeBackups& node) {
  with_cluster(node, [](control::Cluster& cluster) {
    require_no_member(cluster.load().view);
    control::remove_cluster(cluster);
  });
}

void require_no_member(const spilo::ClusterView& view) {
  if (view.members.empty() && !view.leader) return;
  throw std::runtime_error(fmt::format(
      "these members run: {}. Stop their agents, the leader last. The key of a lost member expires "
      "after `ttl`",
      view.members.empty() ? control::holder(view) : control::names_of(view.members)));
}

}  // namespace appliance
