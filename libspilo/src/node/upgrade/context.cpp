#include "context.hpp"

#include <boost/asio/this_coro.hpp>
#include <memory>

#include "runtime/signal.hpp"

namespace spilo::node {

using namespace std::chrono_literals;
using boost::asio::awaitable;

namespace {

Async<void> as_result(awaitable<bool> wait) {
  const bool ended = co_await std::move(wait);
  if (!ended) co_return Error(errc::cancelled);
  co_return Result<void>{};
}

}  // namespace

const ClusterView& UpgradeContext::view() const {
  static const ClusterView unread;
  const auto& cluster = board.get()->cluster;
  return cluster ? *cluster : unread;
}

const upgrade::Record& UpgradeContext::record() {
  const auto& now = view();
  if (std::exchange(parsed_, now.upgrade_version) != now.upgrade_version)
    record_ = upgrade::parse_record(now.upgrade);
  return record_;
}

awaitable<bool> UpgradeContext::until(Condition holds) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  bool cancelled = co_await is_cancelled();
  const auto changed = std::make_shared<Signal>(executor);
  const int subscription = board.subscribe([changed, holds] {
    if (holds()) changed->notify();
  });
  while (!cancelled && !holds()) cancelled = !co_await changed->wait();
  board.unsubscribe(subscription);
  co_return !cancelled;
}

Async<void> UpgradeContext::until(Condition holds, TimePoint limit) {
  return with_deadline(clock, limit, as_result(until(std::move(holds))));
}

UpgradeContext::Condition UpgradeContext::has_left(const upgrade::Record& seen) {
  return [this, id = seen.id, phase = seen.phase()] {
    return record().id != id || record().phase() != phase || is_abandoned(record(), view());
  };
}

awaitable<void> UpgradeContext::amend(upgrade::Record seen, upgrade::Change change) {
  const upgrade::Change guarded = [&change](upgrade::Record& run, const ClusterView& cluster) {
    if (!is_abandoned(run, cluster)) return change(run, cluster);
    upgrade::call_off(
        run,
        run.rolls_back() ? run.kept.str() + " has left" : run.leader.str() + " has lost the lock");
    return Result<void>{};
  };
  const bool abandoned = is_abandoned(seen, view());
  for (bool told = false;; told = true) {
    const bool cancelled = co_await is_cancelled();
    if (cancelled) co_return;
    const auto done =
        co_await upgrade::amend(store, seen.id, seen.phase(), guarded, clock.now() + 5s);
    if (done.has_value() && !done->runs())
      logger.log(done->reason.empty() ? LogLevel::info : LogLevel::error,
                 "upgrade to PostgreSQL {}: {}{}",
                 done->to,
                 meaning_of(done->phase()),
                 done->reason.empty() ? "" : ": " + done->reason);
    if (done.has_value() || done.error().is(errc::conflict)) break;
    if (done.error().is(errc::cancelled)) co_return;
    if (!told) logger.warning("the upgrade waits for the store: {}", done.error().text());
    if (!co_await sleep_until(clock, clock.now() + 200ms)) co_return;
  }
  const Condition shown = [&] {
    return record() != seen || abandoned != is_abandoned(seen, view());
  };
  co_await until(shown);
}

awaitable<void> UpgradeContext::advance(upgrade::Record seen, upgrade::Phase next) {
  return amend(std::move(seen), [next](upgrade::Record& run, const ClusterView&) {
    enter(run, next);
    return Result<void>{};
  });
}

awaitable<void> UpgradeContext::call_off(upgrade::Record seen, std::string reason) {
  return amend(std::move(seen), [reason](upgrade::Record& run, const ClusterView&) {
    upgrade::call_off(run, reason);
    return Result<void>{};
  });
}

awaitable<void> UpgradeContext::give_up(upgrade::Record seen) {
  return amend(std::move(seen), [](upgrade::Record&, const ClusterView&) -> Result<void> {
    return Error(errc::conflict, "the leader has the lock");
  });
}

void UpgradeContext::log_findings(std::string_view kind,
                                  const std::vector<std::string>& findings) const {
  constexpr std::size_t piece = 16'000;  // the log cuts much longer entries
  for (std::string_view rest : findings)
    while (!rest.empty()) {
      const auto line = rest.substr(0, rest.find('\n', piece));
      logger.warning("{}: {}", kind, line);
      rest.remove_prefix(line.size());
    }
}

}  // namespace spilo::node
