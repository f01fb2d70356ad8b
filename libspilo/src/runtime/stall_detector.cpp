#include "stall_detector.hpp"

#include <algorithm>
#include <utility>

#include "ha/writers/silence.hpp"
#include "is_cancelled.hpp"

namespace spilo {
namespace {

using namespace std::chrono_literals;
using ha::LeaderFault;
using ha::LeaderProbe;

constexpr Duration usual_pace = 1s;
constexpr Duration urgent_pace = 100ms;
constexpr Duration suspicious_wait = 1s;
// Load follows the leader, so it would stall each successor, too.
constexpr Duration rest_after_failover = 10min;

}  // namespace

void StallDetector::update(bool is_armed) {
  is_armed_ = is_armed;
  const auto& facts = machine.facts();
  std::optional<Target> wanted;
  if (const auto* leader = ha::writers::leader_to_watch(machine.identity(), facts))
    wanted = Target{facts.cluster->term.number,
                    leader->name,
                    leader->conn_url,
                    facts.cluster->config->silence_timeout};
  if (wanted == target_) return;

  const bool was_replaced = finding_.result == LeaderProbe::silent && facts.cluster &&
                            facts.cluster->term.holder != target_->name;
  if (was_replaced) rests_until_ = within(rest_after_failover);
  // A stalled leader may have taken its lock again, and would admit no new session.
  if (!wanted || !target_ || wanted->conn_url != target_->conn_url) ports.postgres.leave_leader();

  ++round_;
  target_ = std::move(wanted);
  finding_ = {};
  unanswered_ = {};
  watches_own_disk_ = false;
  own_disk_works_since_ = TimePoint::max();
  changed_();
  if (target_) start(run(round_));
}

boost::asio::awaitable<void> StallDetector::run(std::uint64_t round) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  for (auto next = rests_until_;;) {
    const bool slept = co_await sleep_until(ports.clock, next);
    if (!slept || round != round_) co_return;

    const auto asked_at = ports.clock.now();
    const auto patience =
        unanswered_ == Duration{} ? suspicious_wait : ha::times::stalled_leader - suspicious_wait;
    const auto answer = co_await ports.postgres.ask_leader(target_->conn_url, asked_at + patience);
    const bool cancelled = co_await is_cancelled();
    if (cancelled || round != round_) co_return;

    const bool is_missing = answer.has_error() && answer.error().is(errc::timed_out) && is_armed_;
    unanswered_ = is_missing ? unanswered_ + patience : Duration{};
    // The leader's agent kills a stalled server when the lock is revoked. The finding must last.
    const bool has_ended = answer.has_error() && answer.error().is(errc::unavailable) &&
                           finding_.result == LeaderProbe::silent;
    const auto flush_wait = answer.has_value() ? *answer : Duration{};
    if (is_missing)
      note_wait(LeaderFault::server, unanswered_);
    else if (!has_ended)
      note_wait(LeaderFault::disk, flush_wait);
    next = asked_at + (flush_wait > Duration{} ? urgent_pace : usual_pace);
  }
}

// If all disks stall, no failover helps. They can also wake up one after the other.
boost::asio::awaitable<void> StallDetector::watch_own_disk(std::uint64_t round) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  while (round == round_ && finding_.result != LeaderProbe::off) {
    const auto began = ports.clock.now();
    const auto flushed = co_await ports.postgres.test_disk(began + suspicious_wait);
    const bool cancelled = co_await is_cancelled();
    if (cancelled || round != round_) co_return;

    own_disk_works_since_ =
        flushed.has_value() ? std::min(own_disk_works_since_, ports.clock.now()) : TimePoint::max();
    const bool slept = co_await sleep_until(ports.clock, began + 3 * urgent_pace);
    if (!slept) co_return;
  }
  if (round != round_) co_return;
  watches_own_disk_ = false;
  own_disk_works_since_ = TimePoint::max();
}

void StallDetector::note_wait(LeaderFault fault, Duration length) {
  // A longer silence_timeout says that the leader's machine can pause for that long.
  const auto limit = std::max(ha::times::stalled_leader,
                              fault == LeaderFault::server ? target_->silence_timeout : Duration{});
  const bool can_take_over = own_disk_works_since_ <= ports.clock.now() - suspicious_wait;
  const auto result = length < suspicious_wait           ? LeaderProbe::off
                      : length < limit || !can_take_over ? LeaderProbe::suspected
                                                         : LeaderProbe::silent;
  const auto before = std::exchange(finding_, {target_->grant, result, fault});
  if (result != LeaderProbe::off && !std::exchange(watches_own_disk_, true))
    start(watch_own_disk(round_));
  if (result == LeaderProbe::silent && before.result != result)
    logger.warning(
        "{}, the leader, is stalled: {}", target_->name.str(), ha::writers::to_text(fault));
  changed_();
}

}  // namespace spilo
