// Reports logical slots that PostgreSQL has invalidated.
#pragma once

#include <map>
#include <set>
#include <string>

#include "model/slot_plan.hpp"
#include "spilo/core/log.hpp"

namespace spilo::pg {

// Reports each invalidated slot once, with its last known reader.
class LostSlots {
 public:
  explicit LostSlots(Logger log) : log_(std::move(log)) {}

  // Call this for each logical slot in each observation. `reader`: describes the session that reads
  // the slot. Empty: no session reads it.
  void look(const LogicalSlot& slot,
            const std::string& reason,
            const std::string& reader,
            bool is_copy);

 private:
  Logger log_;
  std::map<std::string, std::string> readers_;
  std::set<std::string> reported_;
};

}  // namespace spilo::pg
