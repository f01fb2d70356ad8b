// The way back to the kept member. Only that member changes the store back, so it runs and has its
// data at that moment. Until then the rollback can be called off without a loss.
#include <algorithm>

#include "context.hpp"

namespace spilo::node {

using namespace std::chrono_literals;
using boost::asio::awaitable;
using upgrade::Phase;

namespace {

// Tries a change once. The caller repeats it while the board shows a reason.
awaitable<void> attempt_change(UpgradeContext& context,
                               upgrade::Record seen,
                               upgrade::Change change) {
  const auto done = co_await upgrade::amend(
      context.store, seen.id, seen.phase(), std::move(change), context.clock.now() + 5s);
  if (done.has_error() && !done.error().is(errc::conflict) && !done.error().is(errc::cancelled))
    context.logger.warning("the rollback waits for the store: {}", done.error().text());
  const UpgradeContext::Condition shown = [&] {
    return done.has_value() && *done != seen && context.record() != seen;
  };
  (void)co_await context.until(shown, context.clock.now() + 500ms);
}

awaitable<void> check_kept_data(UpgradeContext& context, upgrade::Record record) {
  auto& host = *context.host;
  Result<void> usable =
      Error(errc::conflict, "its server was started or its data were changed since the upgrade");
  if (is_stopped_at(host, record) && !host.server_runs())
    usable = co_await host.prepare_rollback(record);

  if (usable.has_value())
    co_await context.advance(record, Phase::rollback_stop);
  else if (!usable.error().is(errc::cancelled))
    co_await context.call_off(record, context.me().str() + ": " + usable.error().detail());
}

// Whether the holder of the last grant has stopped its server. It needs a new grant to start it.
bool has_confirmed_stop(const upgrade::Record& record, const ClusterView& view) {
  if (view.leader && view.leader->holder != view.term.holder) return false;
  return record.stopped == view.term.number || (!view.leader && view.term.released);
}

// A lost leader confirms nothing. Its lease gets time to expire, and the other members to elect a
// leader that confirms.
awaitable<void> change_store_back(UpgradeContext& context, upgrade::Record record) {
  const auto term = context.view().term;
  const bool leaderless = !context.view().leader;
  const UpgradeContext::Condition changed = [&, left = context.has_left(record)] {
    const auto& view = context.view();
    return left() || has_confirmed_stop(context.record(), view) ||
           view.term.version != term.version || !view.leader != leaderless;
  };
  const auto& config = context.view().config;
  const auto lease = std::max(term.ttl, config ? config->timing.ttl : Duration{}) + term.overlap;
  const auto waited = co_await context.until(changed, context.clock.now() + lease);
  const bool expired = leaderless && waited.has_error() && waited.error().is(errc::timed_out);
  record = context.record();
  if (record.phase() != Phase::rollback_stop) co_return;
  if (!expired && !has_confirmed_stop(record, context.view())) co_return;

  const upgrade::Change change = [&](upgrade::Record& run, const ClusterView& view) {
    const bool still_lost = expired && !view.leader && view.term.version == term.version;
    if (auto why = obstacle_of_rollback(run, view); !why.empty())
      call_off(run, std::move(why));
    else if (still_lost || has_confirmed_stop(run, view))
      enter(run, Phase::rolled_back);
    return Result<void>{};
  };
  co_await attempt_change(context, record, change);
}

}  // namespace

bool is_kept(const upgrade::Record& record, const NodeName& me, const UpgradeHost& host) {
  if (!record.keeps(me)) return false;
  const auto control = host.control();
  return control.has_value() && control->system_id == record.old_id;
}

awaitable<void> stay_kept(UpgradeContext& context) {
  const auto record = context.record();
  if (record.phase() == Phase::rollback_check) co_return co_await check_kept_data(context, record);
  if (record.phase() == Phase::rollback_stop) co_return co_await change_store_back(context, record);

  const UpgradeContext::Condition chosen = [&, left = context.has_left(record)] {
    return left() || !context.record().has_way_back();
  };
  co_await context.until(chosen);
}

awaitable<void> confirm_stop(UpgradeContext& context) {
  const auto record = context.record();
  const auto holds = [&context](const ClusterView& view) {
    return view.leader && view.leader->holder == context.me();
  };
  if (record.stopped == context.view().term.number) {
    const UpgradeContext::Condition ended = [&] {
      return context.record() != record || is_abandoned(record, context.view()) ||
             !holds(context.view()) || context.view().term.number != record.stopped;
    };
    co_await context.until(ended);
    co_return;
  }

  const upgrade::Change confirm = [&](upgrade::Record& run, const ClusterView& view) {
    if (context.host->server_runs())
      call_off(run, "the server of " + context.me().str() + " still runs");
    else if (holds(view) && view.term.holder == context.me())
      run.stopped = view.term.number;
    return Result<void>{};
  };
  co_await attempt_change(context, record, confirm);
}

awaitable<bool> wait_stopped(UpgradeContext& context, UpgradeContext::Condition ended) {
  const auto is_awaited = [&context](const upgrade::Record& run, const ClusterView& view) {
    return run.phase() == Phase::rolled_back && !view.leader && !view.term.released &&
           view.term.holder == context.me();
  };
  const UpgradeContext::Condition due = [&] {
    return ended() || is_awaited(context.record(), context.view());
  };
  const upgrade::Change confirm = [&](upgrade::Record& run, const ClusterView& view) {
    if (is_awaited(run, view)) run.stopped = view.term.number;
    return Result<void>{};
  };

  for (;;) {
    const bool waited = co_await context.until(due);
    if (!waited || ended()) co_return waited;
    co_await attempt_change(context, context.record(), confirm);
  }
}

}  // namespace spilo::node
