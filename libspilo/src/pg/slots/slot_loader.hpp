// Gives a running replica copies of logical slots, through the server module.
#pragma once

#include <string>
#include <vector>

#include "slots/slot_files.hpp"

namespace spilo::pg {

class SlotLoader : Part {
 public:
  SlotLoader(const Context& context, const SlotFiles& files) : Part(context), files_(files) {}

  // Fails with `unsupported` if this server needs a restart to get these slots.
  Async<void> can_load(std::vector<std::string> names) const;
  // Adds the slot, or replaces its old copy. After a failure no incomplete copy remains.
  Async<void> load(ha::Upstream upstream, SlotCopy copy) const;
  // Prepares the restart that replaces load(): lets the running transactions end, within a limit.
  Async<void> await_transactions() const;

 private:
  Async<void> outlast_removals(Connection& connection) const;

  const SlotFiles& files_;
};

}  // namespace spilo::pg
