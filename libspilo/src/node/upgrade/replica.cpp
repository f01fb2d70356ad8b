// Gives a replica the new version's data without a copy of its tables.
#include <fmt/format.h>

#include "../parts.hpp"
#include "context.hpp"
#include "pg/base/files.hpp"
#include "pg/base/long_disk_work.hpp"
#include "pg/upgrade/offer.hpp"
#include "spilo/net/http.hpp"
#include "spilo/pg/control_file.hpp"

namespace spilo::node {

using namespace std::chrono_literals;
using upgrade::Phase;

namespace {

// How long a replay may stand still, and how long the leader's agent may be away.
constexpr Duration replica_patience = 15s;

bool is_stopped_at(const std::string& data, const upgrade::Record& record) {
  const auto control = pg::read_control_file(data);
  return control.has_value() && control->clean() && control->system_id == record.old_id &&
         LogPosition{control->timeline, control->checkpoint} == record.old_checkpoint;
}

// A standby that stops after the primary's last checkpoint has the same tables as the primary.
Async<void> stop_at_checkpoint(UpgradeContext& context, upgrade::Record record) {
  auto& clock = context.clock;
  const auto data = context.space().data();
  Lsn replayed{};
  auto limit = clock.now() + replica_patience;
  for (bool started = false; replayed <= record.old_checkpoint.lsn && clock.now() < limit;) {
    const auto node = co_await context.host.postgres().observe(clock.now() + 2s);
    if (node.has_error()) co_return node.error();
    if (node->down() && (started || is_stopped_at(data, record))) break;
    if (node->down()) {
      // The server may have received the checkpoint before its crash.
      started = true;
      ha::Task start;
      start.kind = ha::TaskKind::start;
      start.newest_timeline = record.old_checkpoint.timeline;
      const auto done = co_await context.host.postgres().perform(start);
      if (done.has_error() && !done.error().is(errc::timed_out)) co_return done;
    }
    if (node->replayed > replayed) limit = clock.now() + replica_patience;
    replayed = node->replayed;
    if (!co_await sleep_until(clock, clock.now() + 20ms)) co_return Error(errc::cancelled);
  }
  const auto stopped = co_await stop_server(context);
  if (stopped.has_error() || is_stopped_at(data, record)) co_return stopped;
  co_return Error(errc::command_failed, "it has not replayed the old primary's last checkpoint");
}

Async<std::string> fetch_part(UpgradeContext& context,
                              net::HttpClient& client,
                              NodeName leader,
                              std::uint64_t number) {
  auto& clock = context.clock;
  Error failure(errc::not_found, leader.str() + " is no member any more");
  for (const auto limit = clock.now() + replica_patience; clock.now() < limit;) {
    const auto* member = context.view().member(leader);
    if (member == nullptr) break;
    const auto url = net::Url::parse(member->api_url);
    if (url.has_error()) co_return url.error();
    const net::HttpRequest request("GET", fmt::format("/upgrade/files/{}", number));
    const auto answer = co_await client.request(*url, request, clock.now() + replica_patience);
    if (answer.has_value() && answer->ok()) co_return answer->body();
    if (answer.has_value() && answer->status() == 404)
      co_return Error(errc::not_found, leader.str() + " does not offer its files");
    failure = answer.has_error() ? answer.error() : Error(errc::protocol, answer->body());
    const bool cancelled = co_await is_cancelled();
    if (cancelled || !co_await sleep_until(clock, clock.now() + 100ms))
      co_return Error(errc::cancelled);
  }
  co_return failure.in("fetching the new catalogs");
}

Async<void> build_new_cluster(UpgradeContext& context) {
  auto record = context.record();
  const auto space = context.space();
  if (space.belongs_to(record.id) && pg::exists(space.path("linked"))) co_return Result<void>{};
  auto done = co_await stop_at_checkpoint(context, record);
  pg::LongDiskWork step = [space, run = record.id](const auto&) { return space.create(run); };
  if (done.has_value()) done = co_await pg::run_disk_work(context.clock, step, TimePoint::max());
  if (done.has_error()) co_return done;

  const UpgradeContext::Condition offered = [&] { return context.record().parts != 0; };
  if (!co_await context.until(offered)) co_return Error(errc::cancelled);
  record = context.record();
  const auto secret = pg::offer_secret(record.secret, context.config.postgresql);
  net::HttpClient client(context.executor, context.clock, peer_options(context.config).http);
  for (std::uint64_t number = 0; number < record.parts; ++number) {
    auto part = co_await fetch_part(context, client, record.leader, number);
    if (part.has_error()) co_return part.error();
    step = [space, secret, number, sealed = std::move(*part)](const auto&) {
      return pg::take_part(space, secret, number, sealed);
    };
    done = co_await pg::run_disk_work(context.clock, std::move(step), TimePoint::max());
    if (done.has_error()) co_return done;
  }
  step = [space](const auto&) {
    const auto flushed = space.flush();
    return flushed.has_error() ? flushed : space.mark("linked");
  };
  co_return co_await pg::run_disk_work(context.clock, step, TimePoint::max());
}

}  // namespace

Async<void> stop_server(UpgradeContext& context) {
  ha::Task stop;
  stop.kind = ha::TaskKind::stop;
  stop.timeout = 10min;
  auto done = co_await context.host.postgres().perform(stop);
  if (done.has_error() && !done.error().is(errc::cancelled))
    done = context.host.postgres().kill_now();
  co_return done;
}

Async<void> link_replica(UpgradeContext& context) {
  const UpgradeContext::Condition ended = [&context, id = context.record().id] {
    const auto& now = context.record();
    return now.id != id || !now.runs() || is_abandoned(now, context.view());
  };
  const auto built = co_await context.unless(ended, build_new_cluster(context));
  if (ended() || (built.has_error() && built.error().is(errc::cancelled))) co_return built;
  const auto note = built.has_error() ? "it gets a full copy: " + built.error().detail() : "";
  if (built.has_error()) context.logger.warning("this replica can't be upgraded, so {}", note);
  const upgrade::Change report = [&](upgrade::Record& run, const ClusterView&) {
    auto& mine = run.members[context.me()];
    if (mine.data != upgrade::Report::Data::pending) return Result<void>{};
    mine.data = built.has_error() ? upgrade::Report::Data::copied : upgrade::Report::Data::linked;
    if (built.has_error()) mine.notes.push_back(note);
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
