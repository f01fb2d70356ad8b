// A cluster in a store file. The test does the work of its agents in an upgrade.
#pragma once

#include "cli_world.hpp"
#include "rest/played_upgrade.hpp"

namespace spilo::test {

struct PlayedAgents : CliWorld {
  PlayedAgents() {
    put("initialize", "555");
    put("config", R"({"ttl":10,"loop_wait":2,"retry_timeout":4})");
    put("leader", "n1");
    for (const std::string name : {"n1", "n2", "n3"})
      put("members/" + name, upgradable_member(name == "n1"));
  }

  upgrade::Record record() {
    return upgrade::parse_record(json::parse(get("upgrade").value_or("null")).value());
  }
  void await_run(bool only_check) {
    const auto runs = [&] {
      const auto now = record();
      return now.runs() && now.only_check == only_check;
    };
    REQUIRE(wait_until(runs, std::chrono::seconds(120)));
  }
  void amend(const upgrade::Change& change) {
    const auto now = record();
    const auto done = with_store([&](ClusterStore& store, TimePoint deadline) {
      return upgrade::amend(store, now.id, now.phase(), change, deadline);
    });
    REQUIRE_MESSAGE(done.has_value(), done.error().text());
  }
  void change(const std::function<void(upgrade::Record&)>& edit) {
    amend([&](upgrade::Record& record, const ClusterView&) {
      edit(record);
      return Result<void>();
    });
  }
  void reach(upgrade::Phase last) {
    for (auto phase = record().phase(); phase < last; phase = phase_after(phase))
      amend(entering(phase_after(phase)));
  }
  void pass_checks() { amend(entering(upgrade::Phase::checked)); }
  // Each member reports this note.
  void note(const std::string& text) {
    change([&](upgrade::Record& record) {
      for (auto& [name, report] : record.members) report.notes.push_back(text);
    });
  }
  void refuse(const std::string& problem_of_n2) {
    change([&](upgrade::Record& record) {
      record.members[NodeName("n2")].problems.push_back(problem_of_n2);
      upgrade::call_off(record, "a member has a problem");
    });
  }
};

}  // namespace spilo::test
