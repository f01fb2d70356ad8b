// Additional machines of a simulation, beside the cluster's own: a second machine with a member's
// name, an external primary, and a copy of a member.
#include <algorithm>
#include <span>
#include <utility>

#include "model/keys.hpp"
#include "testing/world/simulation.hpp"

namespace spilo::testing {

using std::chrono::seconds;

void Simulation::start_namesake(std::size_t host, SimDataDir data) {
  if (hosts_.size() == size()) {
    add_host("clone");
    watchers_.watch(*hosts_.back()->server);
  }
  auto& at = *hosts_.back();
  at.member = name(host);
  at.server->belong_to(at.member);
  at.server->replace_data(std::move(data));
  start_agent(size());
}

void Simulation::end_namesake() {
  if (!has_namesake()) return;
  const auto before = std::exchange(restart_after, Duration(0));
  kill_host(size());
  restart_after = before;
  auto& clone = *hosts_.back();
  // If only the second machine has complete data, an operator would not discard them. So its disk
  // is moved to the machine that had the member's name first. Data of a cluster that the store no
  // longer knows do not count: the second machine may have created another one.
  const auto known = dcs_.peek(truth_.scope, keys::initialize);
  const auto has_data = [&](const SimDataDir& data) {
    const bool counts = !known || known->value.empty() || data.system_id.str() == known->value;
    return data.initialized && !data.torn && counts;
  };
  const auto others = std::span(hosts_).first(size());
  if (has_data(clone.server->data()) && std::ranges::none_of(others, [&](const auto& host) {
        return has_data(host->server->directory());
      })) {
    const auto first = host_of(clone.member);
    crash_agent(first);
    server(first).replace_data(clone.server->data());
  }
  clone.member.clear();
  clone.server->lose_data();
}

bool Simulation::has_namesake() const {
  return hosts_.size() > size() && !hosts_.back()->member.empty();
}

void Simulation::start_outside() {
  const std::string name = "outside";
  outside_made_ = std::make_shared<SimAnswer<Result<void>>>(world_, world_.add_node(name));
  outside_ = &servers_.add(name);
  outside_->init(outside_made_, "7100000000000000001");
  world_.after(seconds(3), [this] {
    outside_->created(true);
    outside_->launch(true, outside_made_);
  });
}

SimServer& Simulation::stranger() {
  if (stranger_ == nullptr) truth_.stranger = stranger_ = &servers_.add("stranger");
  return *stranger_;
}

}  // namespace spilo::testing
