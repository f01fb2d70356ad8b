// Tells the server module when a new logical slot may give its first data. The module looks for a
// file in the slot's directory: see module/README.md.
#pragma once

#include <string>
#include <vector>

#include "model/slot_plan.hpp"
#include "pg/part.hpp"
#include "upstream/other_servers.hpp"

namespace spilo::pg {

// The value of LogicalSlot::is_new.
bool is_new_slot(const std::string& data_dir, const std::string& slot);

class NewSlots : Part {
 public:
  NewSlots(const Context& context, const OtherServers& others) : Part(context), others_(others) {}

  // Releases `plan.released` at once, and looks for the copies of `plan.copied` in the background.
  void look_after(const NewSlotPlan& plan);

 private:
  Async<void> await_copies(NewSlotPlan plan);
  Async<void> release_copied(NewSlotPlan plan);
  void release(const std::string& slot) const;

  const OtherServers& others_;
  bool awaits_ = false;
};

}  // namespace spilo::pg
