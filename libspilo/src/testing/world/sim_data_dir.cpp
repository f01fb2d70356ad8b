// The data directory of a simulated server: it is created, copied, rewound, lost and compared.
#include <fmt/format.h>

#include <algorithm>

#include "core/assert.hpp"
#include "sim_logs.hpp"
#include "testing/world/sim_server.hpp"

namespace spilo::testing {
namespace {

using Process = NodeView::Process;
using std::chrono::milliseconds;
using std::chrono::seconds;

}  // namespace

bool SimDataDir::has_row(std::uint64_t row) const noexcept {
  return std::ranges::any_of(wal, [&](const WalRecord& record) { return record.row == row; });
}

WalRecord SimServers::record_after(Lsn end, std::uint64_t row) {
  constexpr std::uint64_t record_bytes = 256;
  return WalRecord{.end = Lsn{to_int(end) + record_bytes}, .id = next_record_++, .row = row};
}

bool SimServer::can_follow(const SimServer& upstream) const {
  const auto& ours = directory();
  const auto& theirs = upstream.data_;
  if (ours.system_id != theirs.system_id) return false;
  return ours.end() <= common_ancestor(ours, theirs);
}

void SimServer::install(SystemId system_id) {
  auto& data = place();
  data = SimDataDir{};
  data.initialized = true;
  data.system_id = std::move(system_id);
  data.copy = group_.next_copy_++;
  data.history.push_back({TimelineId{1}, data.end()});
  data.newest_seen = TimelineId{1};
  data.wal.push_back(group_.record_after(data.end(), 0));
  data.checkpoint = data.end();
  data.checkpoint_end = data.end();
}

void SimServer::install_copy_of(const SimServer& primary) {
  receive(primary.data_, group_.next_copy_++);
}

void SimServer::init(Child done, std::string system_id) {
  on_host(rng_.between(milliseconds(300), seconds(2)), [this, done, id = std::move(system_id)] {
    const auto waiting = done.lock();
    if (!waiting) return;
    install(SystemId(id));
    place().being_created = true;
    waiting->set({});
  });
}

void SimServer::created(bool well) {
  if (well) {
    place().being_created = false;
    return;
  }
  if (!out_of_sight()) {
    kill("creating the cluster failed, its directory is set aside");
    process_ = Process::stopped;
  }
  place() = SimDataDir{};
}

// Replaces the data of this directory by those of `source`. The node's copy of the cluster's
// configuration stays.
void SimServer::receive(const SimDataDir& source, std::uint64_t copy) {
  auto& data = place();
  auto config = std::move(data.config);
  data = source;
  data.copy = copy;
  data.config = std::move(config);
  data.memory = {};
  data.fenced_in = 0;
  data.standby = true;
  data.torn = data.being_created = data.from_backup = false;
  data.control_state = "in archive recovery";
}

void SimServer::copy_from(SimServer& source, Child done) {
  const auto takes = rng_.between(milliseconds(200), faults.copy_max);
  const bool fails = rng_.chance(faults.copy_fails_permille);
  on_host(takes, [this, &source, done, fails] {
    const auto waiting = done.lock();
    if (!waiting) return;
    if (!network_.connected(host_, source.host_) || !source.serves() ||
        source.process_ != Process::running || source.faults.refuses_replication ||
        source.is_walled_off(*this)) {
      waiting->set(failed(fmt::format("pg_basebackup: lost the connection to {}", source.name_)));
    } else if (fails || faults.disk_full || faults.disk_hangs) {
      waiting->set(failed("pg_basebackup: no space left on device (planned)"));
    } else if (!seen_down()) {
      waiting->set(failed("a full copy can't replace the directory of a running server"));
    } else {
      receive(source.data_, group_.next_copy_++);
      waiting->set({});
    }
  });
}

void SimServer::rewind_from(SimServer& source, Child done, bool keep) {
  const auto takes = rng_.between(milliseconds(100), faults.copy_max);
  const bool fails = rng_.chance(faults.rewind_fails_permille);
  const auto usable = [this, &source] {
    return network_.connected(host_, source.host_) && source.process_ == Process::running &&
           source.serves() && !source.in_recovery_ && seen_down() && place().initialized &&
           source.data_.system_id == place().system_id && !source.is_walled_off(*this);
  };
  if (!usable()) {
    if (const auto waiting = done.lock())
      waiting->set(failed(fmt::format("pg_rewind: can't use {} as a source", source.name_)));
    return;
  }
  if (fails) {
    on_host(takes / 2, [this, done] {
      if (const auto waiting = done.lock())
        waiting->set(failed("pg_rewind: could not find the common ancestor (planned)"));
    });
    return;
  }
  // While pg_rewind writes, the directory contains a mixture of old and new files, and no server
  // can start in it.
  const auto before = std::make_shared<SimDataDir>();
  on_host(takes / 2, [this, done, keep, before] {
    if (done.expired()) return;
    if (keep) *before = place();
    place().torn = true;
  });
  on_host(takes, [this, &source, done, usable, before] {
    const auto waiting = done.lock();
    const bool complete = waiting != nullptr && usable();
    // Restore the old data after an interrupted rewind. If a real agent has ended meanwhile, it
    // does this at its next start.
    if (!complete && place().torn && before->initialized && before->copy == place().copy) {
      world_.trace(name_ + "/pg", "its data from before the rewind are restored");
      place() = *before;
    }
    if (!waiting) return;
    if (!usable()) {
      waiting->set(failed(fmt::format("pg_rewind: lost the connection to {}", source.name_)));
      return;
    }
    // After a rewind, a real server is consistent only when it has replayed the source's WAL up to
    // this moment. The simulation copies data and WAL in one step, so the server is consistent
    // immediately.
    receive(source.data_, place().copy);
    waiting->set({});
  });
}

void SimServer::lose_data() {
  kill("its disk is replaced by an empty one");
  data_ = SimDataDir{};
  process_ = Process::stopped;
}

void SimServer::set_back(SimDataDir to) {
  SPILO_ASSERT(down(), name_ + " runs on this directory");
  data_ = std::move(to);
  process_ = data_.shut_down() ? Process::stopped : Process::crashed;
  watcher_.data_replaced(*this);
}

void SimServer::recover_backup() {
  // PostgreSQL skips the timelines that are in the WAL archive, which all servers share.
  for (const auto* other : group_.all())
    data_.newest_seen = std::max(data_.newest_seen, other->data_.newest_seen);
  data_.newest_seen = TimelineId{to_int(data_.newest_seen) + 1};
  data_.history.push_back({data_.newest_seen, data_.end()});
  data_.wal.push_back(group_.record_after(data_.end(), 0));
  data_.control_state = "shut down";
  data_.checkpoint = data_.checkpoint_end = data_.end();
  process_ = Process::stopped;
}

void SimServer::replace_data(SimDataDir with) {
  world_.trace(name_ + "/pg",
               fmt::format("its directory is replaced by {}",
                           with.initialized ? fmt::format("one that ends at {} on timeline {}",
                                                          to_text(with.end()),
                                                          to_int(with.timeline()))
                                            : "an empty one"));
  with.copy = group_.next_copy_++;
  with.memory = {};
  if (!down()) {
    found_ = std::move(with);
  } else {
    data_ = std::move(with);
    process_ = data_.shut_down() ? Process::stopped : Process::crashed;
  }
  watcher_.data_replaced(*this);
}

}  // namespace spilo::testing
