// The processes of a simulated server: they start, stop, are promoted, hang and end.
#include "testing/world/sim_server.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace spilo::testing {
namespace {

using Process = NodeView::Process;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration sender_timeout = seconds(6);  // a stopping primary gives a silent standby up

}  // namespace

SimServer::SimServer(SimServers& group, std::size_t host, std::string name)
    : group_(group),
      world_(group.world_),
      network_(group.network_),
      watcher_(group.watcher_),
      host_(host),
      name_(std::move(name)),
      application_name_(name_),
      slot_owner_(name_),
      rng_(world_.rng().fork("server")) {}

SimServer& SimServers::add(std::string name) {
  owned_.push_back(std::make_unique<SimServer>(*this, owned_.size(), std::move(name)));
  list_.push_back(owned_.back().get());
  return *list_.back();
}

SimServer* SimServers::find(std::string_view name) noexcept {
  for (auto* server : list_)
    if (server->name() == name) return server;
  return nullptr;
}

Error SimServer::failed(std::string_view what) const {
  return Error(errc::command_failed, fmt::format("simulated PostgreSQL of {}: {}", name_, what));
}

void SimServer::on_host(Duration delay, std::function<void()> work) {
  world_.after(delay, [this, work = std::move(work)] {
    if (suspended_) {
      overslept_.push_back(work);
    } else {
      work();
    }
  });
}

void SimServer::later(Duration delay, std::function<void()> continuation) {
  on_host(delay, [this, epoch = epoch_, continuation = std::move(continuation)] {
    if (epoch_ == epoch) continuation();
  });
}

// Changes the state of the server's process. This cancels all work that was scheduled with later()
// in the previous state.
void SimServer::enter(Process process) {
  ++epoch_;
  replay_ends_ = TimePoint{};
  faults.replay_paused_at = Lsn{};
  waits_for_primary_ = false;
  heard_later_ = {};
  process_ = process;
  if (process != Process::running) {
    announce_not_writable();
    unacknowledged_.clear();
    confirmed_ = Lsn{};
    gate_open_ = false;
    answers_until_ = TimePoint{};
  }
  world_.trace(name_ + "/pg",
               fmt::format("{} timeline {} at {}{}",
                           process == Process::running
                               ? (in_recovery_ ? "runs as standby" : "runs as primary")
                           : process == Process::starting ? "starts"
                           : process == Process::stopping ? "stops"
                           : process == Process::crashed  ? "is killed"
                                                          : "is stopped",
                           to_int(data_.timeline()),
                           to_text(data_.end()),
                           hung_ ? " (hung)" : ""));
  if (down()) {
    stop_streaming();
    hung_ = false;
    if (found_) {
      data_ = *std::exchange(found_, std::nullopt);
      process_ = data_.shut_down() ? Process::stopped : Process::crashed;
    }
    wake_downstreams();
    for (const auto& [waiting, well] : std::exchange(answered_at_end_, {}))
      if (const auto done = waiting.lock())
        done->set(well ? Result<void>() : failed("the server has ended"));
  }
  if (wake_) wake_();
}

void SimServer::answer_at_end(const Done& done, bool well) {
  std::erase_if(answered_at_end_, [](const auto& one) { return one.first.expired(); });
  answered_at_end_.emplace_back(done, well);
}

void SimServer::announce_writable() {
  writable_announced_ = true;
  opened_at_ = world_.now();
  period_ = group_.next_period_++;
  watcher_.became_writable(*this);
}

void SimServer::announce_not_writable() {
  if (!writable_announced_) return;
  writable_announced_ = false;
  watcher_.no_longer_writable(*this);
}

bool SimServer::serves() const noexcept {
  return (process_ == Process::running || process_ == Process::stopping) && !hung_ && !suspended_;
}

void SimServer::append(std::uint64_t row) {
  data_.wal.push_back(group_.record_after(data_.end(), row));
  wake_downstreams();
}

void SimServer::launch(bool as_primary, Done done) {
  const auto refuse = [&](std::string_view why) { done->set(failed(why)); };
  if (out_of_sight()) return refuse("could not bind its address: another server has the port");
  if (!down()) return refuse("a server is running in this directory already");
  if (!data_.initialized) return refuse("the data directory is empty");
  if (faults.disk_hangs) return refuse("processes of the old server still wait for the disk");
  if (data_.torn) return refuse("the directory is inconsistent after an interrupted pg_rewind");
  const bool crashed = process_ == Process::crashed;
  if (as_primary) watcher_.promotion_began(*this);
  if (faults.forgets_fence && !as_primary && dropped_upstream_ != nullptr)
    upstream_ = std::exchange(dropped_upstream_, nullptr);
  ++pid_;
  in_recovery_ = true;
  enter(Process::starting);
  answer_at_end(done, false);
  data_.standby = !as_primary;
  data_.from_backup = false;
  listens_at_ = world_.now() + faults.listen_delay + milliseconds(30);
  const auto takes =
      faults.listen_delay +
      rng_.between(milliseconds(50), crashed ? faults.recovery_max : Duration(milliseconds(400)));
  if (rng_.chance(faults.start_fails_permille) || faults.disk_full) {
    later(takes, [this, done] {
      enter(Process::crashed);
      done->set(failed("the server did not start (planned)"));
    });
    return;
  }
  later(takes, [this, as_primary, done] {
    in_recovery_ = !as_primary;
    data_.control_state = as_primary ? "in production" : "in archive recovery";
    data_.checkpoint_end = Lsn{};
    opened_ = done;
    if (!as_primary && faults.needs_primary_permille > 0 &&
        rng_.chance(faults.needs_primary_permille)) {
      waits_for_primary_ = true;
      replays_own_log_ = false;
      if (upstream_ != nullptr) schedule_pull(rng_.between(milliseconds(5), milliseconds(50)));
      return;
    }
    if (!as_primary) return open_standby();
    append(0);
    enter(Process::running);
    replays_own_log_ = false;
    announce_writable();
    std::exchange(opened_, {})->set({});
  });
}

void SimServer::open_standby() {
  enter(Process::running);
  replays_own_log_ = true;
  begin_replay(data_.checkpoint);
  if (upstream_ != nullptr) {
    last_contact_ = world_.now();
    schedule_pull(rng_.between(milliseconds(5), milliseconds(50)));
  }
  if (const auto done = std::exchange(opened_, {})) done->set({});
}

void SimServer::stop(ha::StopMode mode, Done done) {
  if (seen_down()) {
    done->set({});
    return;
  }
  answer_at_end(done, true);
  if (mode == ha::StopMode::immediate) {
    enter(Process::stopping);
    later(rng_.between(milliseconds(20), milliseconds(200)), [this, done] {
      kill("immediate stop");
      done->set({});
    });
    return;
  }
  const bool was_starting = process_ == Process::starting;
  if (process_ != Process::stopping) enter(Process::stopping);
  // A hung server handles the request to stop only when it no longer hangs. In half of the cases it
  // never handles the request, as if one of its processes was stuck for good.
  if (hung_ || faults.disk_hangs) {
    if (rng_.chance(500))
      heard_later_ = [this, was_starting, done] { stop_now(was_starting, done); };
    return;
  }
  stop_now(was_starting, done);
}

void SimServer::stop_now(bool was_starting, Done done) {
  auto takes = rng_.between(milliseconds(20), milliseconds(300));
  if (rng_.chance(faults.slow_stop_permille))
    takes = rng_.between(seconds(3), faults.slow_stop_max);
  if (was_starting) in_recovery_ = true;
  later(takes, [this, done] {
    // The standbys receive the shutdown checkpoint, too. The server waits for them, but not longer
    // than `sender_timeout`.
    if (!in_recovery_) append(0);
    data_.control_state = in_recovery_ ? "shut down in recovery" : "shut down";
    data_.checkpoint = data_.end();
    data_.checkpoint_end = in_recovery_ ? Lsn{} : data_.end();
    settle_stop(world_.now() + sender_timeout, epoch_, done);
  });
}

void SimServer::settle_stop(TimePoint give_up, std::uint64_t epoch, Done done) {
  if (epoch != epoch_) return;
  const bool settled = std::ranges::none_of(group_.all(), [&](const SimServer* other) {
    return other->upstream_ == this && other->streaming_ && other->data_.end() < data_.end();
  });
  if (settled || world_.now() >= give_up) {
    const bool archives = !in_recovery_ && rng_.chance(faults.slow_archiver_permille);
    const auto rest = archives ? rng_.between(seconds(1), seconds(30)) : Duration{};
    later(rest, [this, done] {
      enter(Process::stopped);
      done->set({});
    });
    return;
  }
  on_host(milliseconds(10), [this, give_up, epoch, done] { settle_stop(give_up, epoch, done); });
}

void SimServer::promote(TimelineId timeline_min, Done done) {
  if (!(running() || waits_for_primary_) || !in_recovery_ || hung_ || out_of_sight()) {
    done->set(failed("pg_promote(): not a running standby"));
    return;
  }
  watcher_.promotion_began(*this);
  answer_at_end(done, false);
  if (faults.disk_hangs) return;  // no answer
  // A promotion first replays all WAL that the standby has.
  const auto takes = replay_left() + rng_.between(milliseconds(20), faults.promote_max);
  if (rng_.chance(faults.promote_fails_permille) || faults.disk_full) {
    later(takes, [this, done] { done->set(failed("pg_promote() returned false (planned)")); });
    return;
  }
  later(takes, [this, timeline_min, done] { finish_promotion(timeline_min, done); });
}

void SimServer::finish_promotion(TimelineId timeline_min, Done done) {
  if (!in_recovery_) {
    done->set({});
    return;
  }
  stop_streaming();
  const auto own_choice = TimelineId{to_int(std::max(data_.newest_seen, data_.timeline())) + 1};
  const auto next = std::max(own_choice, timeline_min);
  data_.history.push_back({next, data_.end()});
  data_.newest_seen = next;
  data_.standby = false;
  data_.control_state = "in production";
  data_.fenced_in = 0;
  faults.replay_paused_at = Lsn{};
  upstream_ = dropped_upstream_ = nullptr;
  in_recovery_ = waits_for_primary_ = false;
  process_ = Process::running;
  replay_ends_ = TimePoint{};
  append(0);
  // Do not call enter(): the process continues in its new role, so its pending work must not be
  // cancelled.
  world_.trace(name_ + "/pg",
               fmt::format("is promoted to timeline {} at {}", to_int(next), to_text(data_.end())));
  announce_writable();
  if (wake_) wake_();
  done->set({});
}

void SimServer::checkpoint(Done done) {
  answer_at_end(done, false);
  if (hung_ || faults.disk_hangs || !running() || out_of_sight()) return;  // no answer
  later(rng_.between(milliseconds(5), milliseconds(100)), [this, done] {
    data_.checkpoint = data_.end();
    done->set({});
  });
}

void SimServer::kill(std::string_view why) {
  if (down()) return;
  world_.trace(name_ + "/pg", fmt::format("killed: {}", why));
  // A server that is killed after its shutdown checkpoint counts as stopped, not as crashed.
  const bool shut_down = process_ == Process::stopping && data_.shut_down();
  enter(shut_down ? Process::stopped : Process::crashed);
}

void SimServer::fence(std::string_view why) {
  if (down()) return;
  watcher_.fenced(*this);
  kill(why);
}

// ---- faults ------------------------------------------------------------------------------------

void SimServer::hang(Duration how_long) {
  if (down()) return;
  hung_ = true;
  world_.after(how_long, [this, round = ++hang_round_] {
    if (hang_round_ == round) hang_no_more();
  });
}

void SimServer::disk_works() {
  faults.disk_hangs = waits_for_disk_ = false;
  if (!hung_) hang_no_more();
}

void SimServer::hang_no_more() {
  hung_ = false;
  if (faults.disk_hangs) return;
  if (const auto heard = std::exchange(heard_later_, {})) heard();
}

// Work that came due during the suspension is now done within milliseconds, in the original order.
void SimServer::wake_up() {
  suspended_ = false;
  Duration after{};
  for (auto& work : std::exchange(overslept_, {})) {
    after += rng_.between(Duration(0), milliseconds(5));
    on_host(after, std::move(work));
  }
  if (in_recovery_ && upstream_ != nullptr)
    schedule_pull(rng_.between(milliseconds(5), milliseconds(50)));
}

void SimServer::set_slots(const SlotPlan& plan) {
  std::map<std::string, Lsn> next;
  for (const auto& [name, at] : slots_)
    if (!plan.drop_others || std::ranges::contains(plan.spared, name)) next[name] = at;
  for (const auto& name : plan.unused) next.erase(name);
  for (const auto& slot : plan.wanted) {
    const auto present = slots_.find(slot.name);
    next[slot.name] =
        std::max(present == slots_.end() ? data_.end() : present->second, slot.position);
  }
  slots_ = std::move(next);
}

}  // namespace spilo::testing
