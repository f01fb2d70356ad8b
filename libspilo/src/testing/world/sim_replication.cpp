// Commits of clients on a simulated server, and the standbys that receive and confirm them.
#include <algorithm>
#include <iterator>
#include <span>

#include "core/assert.hpp"
#include "ha/times.hpp"
#include "sim_logs.hpp"
#include "testing/world/sim_server.hpp"

namespace spilo::testing {
namespace {

using Process = NodeView::Process;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration receiver_timeout = seconds(6);  // a standby notices a silent upstream
constexpr Duration receiver_retry = milliseconds(500);
constexpr Duration receiver_heartbeat = seconds(1);

}  // namespace

void SimServer::commit(std::uint64_t row) {
  if (!writable() || faults.disk_full) return;
  if (!waits_for_disk_) waits_for_disk_since_ = world_.now();
  waits_for_disk_ = faults.disk_hangs;
  if (waits_for_disk_) return;
  append(row);
  const Waiting waiting{row, data_.end(), world_.now()};
  later(rng_.between(milliseconds(1), milliseconds(4)),
        [this, waiting, epoch = epoch_] { acknowledge(waiting, epoch); });
}

bool SimServer::answers() const noexcept {
  return writable() && (!is_gated() || world_.now() < answers_until_);
}

bool SimServer::flushed_by_standbys(Lsn end) const {
  if (end <= confirmed_) return true;
  std::size_t count = 0;
  int named = 0;
  for (const auto* other : group_.all()) {
    const bool streams = other->streaming_ || other == greeting_;
    if (other->upstream_ != this || !streams || other->data_.end() < end) continue;
    if (other->application_name_ == other->name_) ++count;
    if (sync_names_.names.contains(NodeName(other->application_name_))) ++named;
  }
  return count >= standbys_required_ && named >= sync_names_.count;
}

// The first reply of a standby contains the end position of the standby's WAL. PostgreSQL then
// considers all WAL of this server before that position as flushed by the standby. This is wrong if
// the standby has followed an old timeline further than this server has (see is_unmatched() in
// rules_replica.cpp).
void SimServer::greet(const SimServer& standby) {
  const auto end = standby.data_.end();
  greeting_ = &standby;
  if (sync_names_.names.contains(NodeName(standby.application_name_)) && flushed_by_standbys(end))
    confirmed_ = end;
  greeting_ = nullptr;
  acknowledge_waiting();
}

// Whether another standby already streams through the slot of `standby`. This happens if two
// machines have the same member name.
bool SimServer::slot_in_use(const SimServer& standby) const {
  return !standby.slot_owner_.empty() &&
         std::ranges::any_of(group_.all(), [&](const SimServer* other) {
           return other != &standby && other->upstream_ == this && other->streaming_ &&
                  other->slot_owner_ == standby.slot_owner_;
         });
}

void SimServer::acknowledge_waiting() {
  for (const auto& one : std::exchange(unacknowledged_, {})) acknowledge(one, epoch_);
}

void SimServer::set_sync_names(SyncNames names) {
  sync_names_ = std::move(names);
  acknowledge_waiting();
}

void SimServer::acknowledge(const Waiting& commit, std::uint64_t epoch) {
  if (epoch != epoch_ || !writable()) return;
  if (flushed_by_standbys(commit.end)) {
    if (sync_names_.count > 0)
      answers_until_ = std::max(answers_until_, commit.began + ha::times::answer_lease);
    watcher_.acknowledged(*this, commit.row);
  } else {
    unacknowledged_.push_back(commit);
  }
}

void SimServer::wake_downstreams() {
  for (auto* other : group_.all())
    if (other->upstream_ == this && other->streaming_)
      other->schedule_pull(network_.delay() + other->faults.replication_lag);
}

void SimServer::stop_streaming() {
  if (!streaming_) return;
  streaming_ = false;
  if (wake_) wake_();
}

void SimServer::schedule_pull(Duration delay) {
  const auto when = world_.now() + delay;
  if (pull_ && pull_at_ <= when) return;
  if (pull_) world_.cancel(*pull_);
  pull_at_ = when;
  pull_ = world_.at(when, [this] {
    pull_.reset();
    pull();
  });
}

void SimServer::begin_replay(Lsn from) {
  if (faults.replay_max == Duration{} || replays()) return;
  replay_from_ = from;
  replay_began_ = world_.now();
  replay_ends_ = replay_began_ + rng_.between(milliseconds(1), faults.replay_max);
}

bool SimServer::replays() const noexcept {
  return world_.now() < replay_ends_;
}

Duration SimServer::replay_left() const noexcept {
  return replays() ? replay_ends_ - world_.now() : Duration{};
}

Lsn SimServer::replayed() const {
  if (faults.replay_paused_at != Lsn{}) return faults.replay_paused_at;
  if (!replays()) return data_.end();
  const auto all = data_.wal.end();
  const auto first = std::ranges::upper_bound(data_.wal, replay_from_, {}, &WalRecord::end);
  const auto count = (all - first) * ((world_.now() - replay_began_) / milliseconds(1)) /
                     ((replay_ends_ - replay_began_) / milliseconds(1) + 1);
  return count == 0 ? replay_from_ : (first + count - 1)->end;
}

void SimServer::pull() {
  if (!(running() || waits_for_primary_) || !in_recovery_ || upstream_ == nullptr || suspended_)
    return;
  if (replays_own_log_ && replays()) return schedule_pull(replay_ends_ - world_.now());
  replays_own_log_ = false;
  auto& up = *upstream_;
  if (!streaming_ && dropped_upstream_ != nullptr) return follow(nullptr);
  if (!streaming_ && up.is_walled_off(*this)) return schedule_pull(receiver_retry);
  if (faults.disk_hangs) return schedule_pull(receiver_retry);
  if (faults.disk_full) {
    stop_streaming();
    schedule_pull(receiver_retry);
    return;
  }
  if (!network_.connected(host_, up.host_) || up.suspended_) {
    if (world_.now() - last_contact_ > receiver_timeout) stop_streaming();
    schedule_pull(milliseconds(200));
    return;
  }
  // Apply PostgreSQL's own condition for streaming: the upstream's history contains our timeline,
  // and did not leave that timeline before our position.
  const auto known =
      std::ranges::find(up.data_.history, data_.timeline(), &TimelineStart::timeline);
  bool follows =
      up.serves() && data_.system_id == up.data_.system_id && known != up.data_.history.end();
  if (follows) {
    const auto next = known + 1;
    follows = data_.end() <= (next == up.data_.history.end() ? up.data_.end() : next->begin);
  }
  if (follows && !streaming_ && (up.faults.refuses_replication || up.slot_in_use(*this))) {
    schedule_pull(receiver_retry);
    return;
  }
  if (!follows) {
    const bool forked = up.serves() && !up.faults.refuses_replication &&
                        data_.system_id == up.data_.system_id && known != up.data_.history.end() &&
                        known + 1 != up.data_.history.end();
    if (forked) up.greet(*this);
    stop_streaming();
    schedule_pull(receiver_retry);
    return;
  }
  if (!is_prefix(data_, up.data_)) {
    watcher_.diverged_unnoticed(*this, up);
    stop_streaming();
    schedule_pull(receiver_retry);
    return;
  }
  last_contact_ = world_.now();
  if (waits_for_primary_ && rng_.chance(200)) return open_standby();
  const bool news = data_.wal.size() != up.data_.wal.size();
  if (news) begin_replay(data_.end());
  receive_wal(up.data_);
  if (!streaming_) {
    streaming_ = true;
    if (wake_) wake_();
  }
  if (news) {
    wake_downstreams();
    if (!up.unacknowledged_.empty()) {
      // The confirmation arrives even if this standby stops its stream meanwhile.
      if (up.flushed_by_standbys(data_.end())) up.confirmed_ = std::max(up.confirmed_, data_.end());
      up.later(network_.delay() + up.faults.confirmation_delay,
               [&up] { up.acknowledge_waiting(); });
    }
  }
  const bool has_all = data_.wal.size() == up.data_.wal.size();
  schedule_pull(has_all ? receiver_heartbeat : network_.delay() + faults.replication_lag);
}

void SimServer::receive_wal(const SimDataDir& source) {
  auto count = source.wal.size() - data_.wal.size();
  if (faults.records_at_once != 0) count = std::min(count, faults.records_at_once);
  std::ranges::copy(std::span(source.wal).subspan(data_.wal.size(), count),
                    std::back_inserter(data_.wal));
  data_.history = source.history;
  while (data_.end() < source.end() && data_.history.size() > 1 &&
         data_.end() <= data_.history.back().begin)
    data_.history.pop_back();
  data_.newest_seen = std::max(data_.newest_seen, source.newest_seen);
}

void SimServer::reset_stream() {
  if (!streaming_) return;
  stop_streaming();
  schedule_pull(rng_.between(milliseconds(5), milliseconds(30)));
}

void SimServer::fence_standby(std::uint64_t grant, Child done) {
  const auto waiting = done.lock();
  if (faults.disk_full || faults.disk_hangs || seen_down())
    return waiting->set(failed("the fence can't be written"));
  answer_at_end(waiting, false);
  data_.fenced_in = grant;
  on_host(rng_.between(milliseconds(1), milliseconds(10)), [this, done] {
    if (!done.expired()) drop_upstream(done);
  });
}

// Empties primary_conninfo. PostgreSQL stops the WAL receiver only when the replay has nothing left
// to do. Until then the standby confirms commits, unless the agent signals the receiver.
void SimServer::drop_upstream(Child done) {
  if (upstream_ != nullptr) dropped_upstream_ = upstream_;
  const auto stop_receiver = [this] {
    if (dropped_upstream_ != nullptr) follow(nullptr);
  };
  if (faults.replay_paused_at == Lsn{})
    later(replay_left() + rng_.between(milliseconds(1), milliseconds(30)), stop_receiver);
  on_host(rng_.between(milliseconds(1), faults.fence_max), [this, done, stop_receiver] {
    const auto waiting = done.lock();
    if (!waiting || hung_) return;
    if (!faults.fence_ends_early) stop_receiver();
    waiting->set({});
  });
}

void SimServer::fetch_wal(SimServer& source, Lsn end, Child done) {
  if (seen_down()) return done.lock()->set(failed("the server is down"));
  const auto grant = data_.fenced_in;
  follow(&source);
  data_.fenced_in = grant;
  application_name_.insert(0, fetch_prefix);
  await_wal(end, std::move(done));
}

void SimServer::await_wal(Lsn end, Child done) {
  const auto waiting = done.lock();
  if (!waiting) return;
  if (data_.end() >= end) return waiting->set({});
  later(milliseconds(3), [this, end, done] { await_wal(end, done); });
}

void SimServer::follow(SimServer* upstream) {
  SPILO_ASSERT(upstream != this, name_ + " can't follow itself");
  if (out_of_sight()) return;
  if (upstream != nullptr) {
    dropped_upstream_ = nullptr;
    data_.fenced_in = 0;
    if (application_name_.starts_with(fetch_prefix))
      application_name_.erase(0, fetch_prefix.size());
  }
  if (upstream_ == upstream) return;
  upstream_ = upstream;
  stop_streaming();
  if ((running() || waits_for_primary_) && in_recovery_ && upstream_ != nullptr)
    schedule_pull(rng_.between(milliseconds(5), milliseconds(30)));
}

void SimServer::impersonate(const SimServer& member, SimServer& primary, bool with_slot) {
  application_name_ = member.application_name_;
  slot_owner_ = with_slot ? member.slot_owner_ : std::string();
  receive(member.data_, group_.next_copy_++);
  in_recovery_ = true;
  upstream_ = nullptr;
  enter(Process::running);
  follow(&primary);
}

bool SimServer::may_be_newer_than(const SimServer& other,
                                  const std::vector<LogPosition>& losses) const {
  const auto& theirs = other.data_;
  if (data_.system_id != theirs.system_id) return false;
  // See may_be_begun_twice() in src/pg: equal histories, but another WAL.
  if (const auto count = data_.history.size(); count > 1 && data_.history == theirs.history) {
    const LogPosition begin{data_.history[count - 2].timeline, data_.history.back().begin};
    if (std::ranges::contains(losses, begin) && !is_prefix(data_, theirs)) return true;
  }
  if (can_follow(other)) return false;
  LogPosition parted;
  parted.lsn = common_ancestor(data_, theirs);
  for (std::size_t i = 0; i < data_.history.size() && i < theirs.history.size(); ++i)
    if (data_.history[i] == theirs.history[i]) parted.timeline = data_.history[i].timeline;
  const bool own_timeline =
      !std::ranges::contains(theirs.history, data_.timeline(), &TimelineStart::timeline);
  return may_be_newer(losses, parted, {data_.timeline(), data_.end()}, own_timeline);
}

}  // namespace spilo::testing
