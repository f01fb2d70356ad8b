// Cases for the table tests of what a node knows of the last leader.
#pragma once

#include "rows.hpp"

namespace spilo::tables {

inline void all_answer(Case& c) {
  c.nobody_leads();
  c.unreachable("n2");
  c.answered("n3", 900);
}

struct Reader {
  ha::Machine machine{healthy().id};
  TimePoint at = t0;
  void read(ClusterView view) {
    at += 1s;
    view.read_started = at;
    machine.step(at, {}, ha::ClusterRead{std::move(view)});
  }
};

inline void remove(ClusterView& view, const char* member) {
  std::erase_if(view.members, [&](const Member& one) { return one.name == NodeName(member); });
}

}  // namespace spilo::tables
