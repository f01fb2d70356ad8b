// Gives a replica the new version's data without a copy of its tables.
#include "context.hpp"

namespace spilo::node {

using namespace std::chrono_literals;

namespace {

// How long a replay may stand still, and how long the leader's agent may be away.
constexpr Duration replica_patience = 15s;

// A standby that stops after the primary's last checkpoint has the same tables as the primary.
Async<void> stop_at_checkpoint(UpgradeContext& context, upgrade::Record record) {
  auto& clock = context.clock;
  auto& host = *context.host;
  Lsn replayed{};
  auto limit = clock.now() + replica_patience;
  for (bool started = false; replayed <= record.old_checkpoint.lsn && clock.now() < limit;) {
    const auto node = co_await host.postgres().observe(clock.now() + 2s);
    if (node.has_error()) co_return node.error();
    if (node->down() && (started || is_stopped_at(host, record))) break;
    if (node->down()) {
      // The server may have received the checkpoint before its crash.
      started = true;
      ha::Task start;
      start.kind = ha::TaskKind::start;
      start.newest_timeline = record.old_checkpoint.timeline;
      const auto done = co_await host.postgres().perform(start);
      if (done.has_error() && !done.error().is(errc::timed_out)) co_return done;
    }

    // A query can hold the replay back for max_standby_streaming_delay. The stop ends it anyway.
    if (node->running() && node->replayed == replayed && node->received > replayed)
      (void)co_await host.end_sessions(clock.now() + 5s);
    if (node->replayed > replayed) limit = clock.now() + replica_patience;
    replayed = node->replayed;
    if (!co_await sleep_until(clock, clock.now() + 20ms)) co_return Error(errc::cancelled);
  }
  const auto stopped = co_await stop_server(context);
  if (stopped.has_error() || is_stopped_at(host, record)) co_return stopped;
  co_return Error(errc::command_failed, "it has not replayed the old primary's last checkpoint");
}

Async<std::string> fetch_part(UpgradeContext& context, NodeName leader, std::uint64_t number) {
  auto& clock = context.clock;
  Error failure(errc::not_found, leader.str() + " is no member any more");
  for (const auto limit = clock.now() + replica_patience; clock.now() < limit;) {
    const auto* member = context.view().member(leader);
    if (member == nullptr) break;
    auto part =
        co_await context.host->fetch_part(member->api_url, number, clock.now() + replica_patience);
    if (part.has_value()) co_return part;
    failure = part.error();
    if (failure.is(errc::not_found)) break;
    const bool cancelled = co_await is_cancelled();
    if (cancelled || !co_await sleep_until(clock, clock.now() + 100ms))
      co_return Error(errc::cancelled);
  }
  co_return failure.in("fetching the new catalogs");
}

Async<void> build_new_cluster(UpgradeContext& context) {
  auto record = context.record();
  auto& host = *context.host;
  if (host.belongs_to(record.id) && host.is_linked()) co_return Result<void>{};
  auto done = co_await stop_at_checkpoint(context, record);
  if (done.has_value()) done = co_await host.create(record.id);
  if (done.has_error() || record.kept == context.me()) co_return done;

  const UpgradeContext::Condition offered = [&] { return context.record().parts != 0; };
  if (!co_await context.until(offered)) co_return Error(errc::cancelled);
  record = context.record();
  for (std::uint64_t number = 0; number < record.parts; ++number) {
    auto part = co_await fetch_part(context, record.leader, number);
    if (part.has_error()) co_return part.error();
    done = co_await host.take_part(record, number, std::move(*part));
    if (done.has_error()) co_return done;
  }
  co_return co_await host.mark_linked();
}

}  // namespace

bool is_stopped_at(const UpgradeHost& host, const upgrade::Record& record) {
  const auto control = host.control();
  return control.has_value() && control->clean() && control->system_id == record.old_id &&
         LogPosition{control->timeline, control->checkpoint} == record.old_checkpoint;
}

Async<void> stop_server(UpgradeContext& context) {
  auto& postgres = context.host->postgres();
  const bool ran = context.host->server_runs();
  const auto control = context.host->control();
  const bool was_primary = control.has_value() && !control->was_in_recovery();

  ha::Task stop;
  stop.kind = ha::TaskKind::stop;
  stop.timeout = 10min;
  if (!was_primary) stop.hold = ha::HoldMode::upgrade;
  auto done = co_await postgres.perform(stop);
  if (done.has_error() && !done.error().is(errc::cancelled)) done = postgres.kill_now();

  if (ran && done.has_value())
    postgres.run_callback("on_stop", was_primary ? "primary" : "replica");
  co_return done;
}

Async<void> link_replica(UpgradeContext& context) {
  const UpgradeContext::Condition ended = [&context, id = context.record().id] {
    const auto& now = context.record();
    return now.id != id || !now.goes_forward() || is_abandoned(now, context.view());
  };
  const auto built = co_await context.unless(ended, build_new_cluster(context));
  if (ended() || (built.has_error() && built.error().is(errc::cancelled))) co_return built;
  const auto note = built.has_error() ? "it gets a full copy: " + built.error().detail() : "";
  if (built.has_error()) context.logger.warning("this replica can't be upgraded, so {}", note);
  const upgrade::Change report = [&](upgrade::Record& run, const ClusterView&) {
    auto& mine = run.members[context.me()];
    if (mine.data != upgrade::Report::Data::pending) return Result<void>{};
    mine.data =
        run.kept == context.me() ? upgrade::Report::Data::kept : upgrade::Report::Data::linked;
    if (built.has_value()) return Result<void>{};
    mine.data = upgrade::Report::Data::copied;
    mine.notes.push_back(note);
    return Result<void>{};
  };
  // The leader may enter the next phase meanwhile.
  while (!ended() &&
         context.record().members.at(context.me()).data == upgrade::Report::Data::pending) {
    const bool cancelled = co_await is_cancelled();
    if (cancelled) co_return Error(errc::cancelled);
    co_await context.amend(context.record(), report);
  }
  co_return built;
}

}  // namespace spilo::node
