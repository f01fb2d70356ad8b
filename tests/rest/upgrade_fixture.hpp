// A simulated cluster that can be upgraded.
#pragma once

#include "played_upgrade.hpp"
#include "sim_fixture.hpp"

namespace spilo::test {

template <class Fixture>
struct Upgradable : Fixture {
  Upgradable() {
    this->put("initialize", "555");
    this->put("term", R"({"number":4,"holder":"n1","system_id":"555","timeline":2})");
    this->put("members/n1", upgradable_member(true));
    this->put("members/n2", upgradable_member(false));
  }
  TimePoint soon() { return this->store.clock().now() + std::chrono::seconds(5); }
  ClusterView view() { return parse_cluster(this->dcs.snapshot(this->scope), TimePoint{}); }
  upgrade::Record record() { return upgrade::parse_record(view().upgrade); }
  Result<upgrade::Record> begin(int to = 18) {
    return this->run(upgrade::begin(this->store, to, false, soon()));
  }
  Result<upgrade::Record> abort() { return this->run(upgrade::abort(this->store, soon())); }
  Result<upgrade::Record> amend(std::string id, upgrade::Phase phase, upgrade::Change change) {
    return this->run(upgrade::amend(this->store, std::move(id), phase, std::move(change), soon()));
  }
  // Begins an upgrade unless one runs, and plays it up to this phase.
  void reach(upgrade::Phase last) {
    if (!record().runs()) REQUIRE(begin().has_value());
    for (auto now = record(); now.phase() < last; now = record())
      REQUIRE(amend(now.id, now.phase(), entering(phase_after(now.phase()))).has_value());
  }
  void lose_lock() { this->dcs.erase(this->scope, "leader"); }
  // The grant under which the leader starts the new primary.
  void grant_again() {
    this->put("term", R"({"number":5,"holder":"n1","system_id":"777","timeline":3})");
  }
};

}  // namespace spilo::test
