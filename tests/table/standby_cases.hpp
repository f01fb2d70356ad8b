// Cases for the table tests of standby clusters.
#pragma once

#include "rows.hpp"

namespace spilo::tables {

inline void standby(Case& c,
                    const char* section = R"({"host":"10.9.9.9","primary_slot_name":"site_b"})") {
  auto document = json::Value::object();
  document.set("standby_cluster", *json::parse(section));
  c.config() = *parse_dynamic_config(document);
  for (auto& member : c.cluster().members)
    if (member.role == "primary") member.role = "standby_leader";
}

inline void failed(Case& c, ha::Task task) {
  c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{3},
                                       .task = std::move(task),
                                       .finished = t0 - 50ms,
                                       .failure = Error(errc::unavailable, "no answer")};
  c.memory.last_callback_task = ha::TaskId{3};
}

// n1 leads the standby cluster, which is healthy.
inline void i_lead_it(Case& c) {
  standby(c);
  c.lead("n1", "s1");
  c.node().upstream = "10.9.9.9:5432";
  c.cluster().term.holder = c.id.node;
  c.cluster().term.reserved = TimelineId{3};
  c.cluster().term.follows_outside = true;
  c.cluster().history = std::vector<HistoryLine>{};
  c.cluster().history->push_back({.timeline = TimelineId{1}, .switch_lsn = Lsn{900}});
  c.node().history = *c.cluster().history;
  c.cluster().status.timeline = c.node().timeline;
  c.memory.status_written = c.cluster().status;
  c.memory.status_written.slots = {{"n1", Lsn{1000}}, {"n2", Lsn{1000}}, {"n3", Lsn{1000}}};
  c.memory.status_written.retain_slots = {"n1", "n2", "n3"};
  c.memory.slots_planned.wanted = {{"n2"}, {"n3"}};
  c.memory.last_callback_role = "standby_leader";
}

}  // namespace spilo::tables
