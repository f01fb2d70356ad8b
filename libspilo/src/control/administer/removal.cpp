#include "control/administer/removal.hpp"

#include <fmt/format.h>

namespace spilo::control {

using namespace std::chrono_literals;

void require_keys(const Cluster& cluster, ClusterView view) {
  view.index = dcs::Index{};
  view.read_started = TimePoint{};
  if (view == ClusterView{})
    throw Stop(Exit::error,
               fmt::format("{} has nothing about a cluster {}. Are the name and the namespace "
                           "right?",
                           cluster.where(),
                           cluster.name()),
               Error(errc::not_found));
}

std::string unlisted_leader(const ClusterView& view) {
  const auto& last = view.term.holder;
  if (view.leader || view.term.released || !view.failsafe || !view.failsafe->contains(last))
    return {};
  return last.str();
}

void remove_cluster(Cluster& cluster) {
  auto& caller = cluster.caller();
  const auto erased = caller.wait(cluster.store().erase_all(caller.in(30s)));
  if (erased.has_error()) {
    const bool certain = is_certain(erased.error());
    throw Stop(certain ? Exit::error : Exit::unknown,
               fmt::format("Cluster {} could not be removed from {}: {}\n{}",
                           cluster.name(),
                           cluster.where(),
                           erased.error().text(),
                           certain ? "Nothing was changed." : "Some of it may be gone: try again."),
               erased.error());
  }
}

}  // namespace spilo::control
