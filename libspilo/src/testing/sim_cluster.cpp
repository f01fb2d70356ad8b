#include "spilo/testing/sim_cluster.hpp"

#include "testing/world/simulation.hpp"

namespace spilo::testing {

SimCluster::SimCluster(const Options& options) {
  Simulation::Options all;
  all.seed = options.seed;
  all.nodes = options.nodes;
  all.timing = {options.timing.ttl, options.timing.loop_wait, options.timing.retry_timeout};
  simulation_ = std::make_unique<Simulation>(std::move(all));
}

SimCluster::~SimCluster() = default;

// Passes `restart_after` on before a call in which an agent can end.
Simulation& SimCluster::updated() {
  simulation_->restart_after = restart_after;
  return *simulation_;
}

TimePoint SimCluster::World::now() const {
  return cluster_.simulation_->world().now();
}

void SimCluster::World::run_for(Duration time) {
  cluster_.updated().world().run_for(time);
}

bool SimCluster::World::run_until(const std::function<bool()>& done, Duration at_most) {
  return cluster_.updated().world().run_until(done, at_most);
}

const std::vector<std::string>& SimCluster::World::violations() const {
  return cluster_.simulation_->world().violations();
}

std::uint64_t SimCluster::World::hash() const {
  return cluster_.simulation_->world().hash();
}

SimCluster::Commits SimCluster::commits() const {
  return {simulation_->commits().acknowledged_count(), simulation_->commits().lost_count()};
}

SimCluster::Server SimCluster::server(std::size_t host) const {
  auto& server = simulation_->server(host);
  return {server.writable(), {server.data().timeline()}};
}

const std::string& SimCluster::name(std::size_t host) const {
  return simulation_->name(host);
}

std::optional<std::size_t> SimCluster::leader() const {
  return simulation_->leader();
}

std::string SimCluster::unhealthy() const {
  return simulation_->unhealthy();
}

std::uint64_t SimCluster::promotions() const {
  return simulation_->promotions();
}

void SimCluster::start_all() {
  updated().start_all();
}

void SimCluster::kill_host(std::size_t host) {
  updated().kill_host(host);
}

void SimCluster::freeze_agent(std::size_t host, Duration how_long) {
  simulation_->freeze_agent(host, how_long);
}

void SimCluster::request_switchover(const std::string& leader, const std::string& candidate) {
  simulation_->request_switchover(leader, candidate);
}

}  // namespace spilo::testing
