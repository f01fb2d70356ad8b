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

}  // namespace spilo::tables
