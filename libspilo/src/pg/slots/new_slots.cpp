#include "slots/new_slots.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/answer_due.hpp"
#include "base/files.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

std::string release_file(const std::string& data_dir, const std::string& slot) {
  return fmt::format("{}/pg_replslot/{}/spilo.released", data_dir, slot);
}

bool lists_copy(const Rows& copies, const LogicalSlot& slot) {
  for (std::size_t row = 0; row < copies.size(); ++row)
    if (copies.text(row, 0) == slot.name && copies.text(row, 1) == slot.plugin) return true;
  return false;
}

}  // namespace

bool is_new_slot(const std::string& data_dir, const std::string& slot) {
  return !exists(release_file(data_dir, slot));
}

void NewSlots::look_after(const NewSlotPlan& plan) {
  for (const auto& slot : plan.released) release(slot);
  if (plan.copied.empty() || plan.replicas.empty() || std::exchange(awaits_, true)) return;
  background_.spawn(await_copies(plan), "look for copies of new logical slots");
}

Async<void> NewSlots::await_copies(NewSlotPlan plan) {
  const auto done = co_await release_copied(std::move(plan));
  awaits_ = false;
  co_return done;
}

// Each replica must have the copy, because any of them can win the election. The next observation
// leads to another attempt.
Async<void> NewSlots::release_copied(NewSlotPlan plan) {
  for (const auto& url : plan.replicas) {
    const auto deadline = answer_due(clock_, options_, 2s);
    ha::Upstream replica;
    replica.conn_url = url;
    const auto params = others_.params_for(replica, others_.rewind_account());
    const auto opened = co_await Connection::open(clock_, params, deadline);
    if (opened.has_error()) co_return opened.error();
    const auto copies = co_await (*opened)->query(
        "SELECT slot_name, plugin FROM pg_catalog.pg_replication_slots "
        "WHERE NOT temporary AND wal_status IS DISTINCT FROM 'lost'",
        deadline);
    if (copies.has_error()) co_return copies.error();
    std::erase_if(plan.copied, [&](const LogicalSlot& slot) { return !lists_copy(*copies, slot); });
    if (plan.copied.empty()) break;
  }
  for (const auto& slot : plan.copied) release(slot.name);
  co_return Result<void>{};
}

// The write fails if the slot was dropped meanwhile.
void NewSlots::release(const std::string& slot) const {
  const auto written = write_unsynced(release_file(places_.data_dir(), slot), "");
  if (written.has_error()) log_.debug("{}", written.error().text());
}

}  // namespace spilo::pg
