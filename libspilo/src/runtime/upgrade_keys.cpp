#include "upgrade_keys.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <utility>

#include "model/codec.hpp"
#include "model/keys.hpp"
#include "model/supported_versions.hpp"

namespace spilo::upgrade {
namespace {

// The leader's supervisor writes `term` with its next grant, and the other keys once its server
// runs. The members' data are new, so `sync` can't identify them any more.
void change_to_new(Record& record, const ClusterView& view, dcs::Transaction& transaction) {
  transaction.put(keys::initialize, record.new_id.str());
  record.old_term = codec::dump_term(view.term);
  // The kept member gives no promises, but the leader would not drop an agent that answers.
  if (auto listed = view.failsafe; listed && listed->erase(record.kept) > 0)
    transaction.put(keys::failsafe, codec::dump_failsafe(*listed));
  if (view.sync.version == dcs::Version{}) return;
  record.old_sync = codec::dump_sync(view.sync);
  auto sync = view.sync;
  sync.homes.clear();
  transaction.put(keys::sync, codec::dump_sync(sync));
}

// Takes back the positions that the new version has written. Its timeline numbers stay used.
void rewind_positions(const Record& record,
                      Term term,
                      const ClusterView& view,
                      dcs::Transaction& transaction,
                      std::map<std::string, TimelineId> lost_slots = {}) {
  term.reserved =
      std::max({view.term.reserved, view.term.timeline, record.new_checkpoint.timeline});
  term.keeps_timeline = true;
  transaction.put(keys::term, codec::dump_term(term));
  ClusterStatus status;
  status.optime = record.old_checkpoint.lsn;
  status.retain_slots = view.status.retain_slots;
  status.paused = view.status.paused;
  status.lost_slots = std::move(lost_slots);
  transaction.put(keys::status, codec::dump_status(status));
  if (!view.history) return;
  auto history = *view.history;
  std::erase_if(history, [&](const HistoryLine& line) {
    return line.timeline >= record.old_checkpoint.timeline;
  });
  transaction.put(keys::history, codec::dump_history(history));
}

// Takes back what the new primary may have written. The number of its grant stays used.
void change_to_old(Record& record, const ClusterView& view, dcs::Transaction& transaction) {
  transaction.put(keys::initialize, record.old_id.str());
  if (!record.old_sync.empty()) transaction.put(keys::sync, record.old_sync);
  if (view.term.number == record.grant) return;
  auto term = codec::parse_term(record.old_term);
  term.number = record.grant = view.term.number;
  rewind_positions(record, std::move(term), view, transaction);
}

// Leaves an ordinary election to the kept member. Unless the last leader has stopped its server,
// `term` still shows its lease and its promises, so the election must rule that leader out.
void change_to_kept(Record& record, const ClusterView& view, dcs::Transaction& transaction) {
  transaction.put(keys::initialize, record.old_id.str());
  if (view.leader) transaction.erase(keys::leader);
  if (view.failover.requested()) transaction.put(keys::failover, "{}");
  // A member that has missed the upgrade has old data, too, but can lack commits.
  if (view.sync.version != dcs::Version{})
    transaction.put(keys::sync,
                    codec::dump_sync({.leader = view.term.holder, .voters = {record.kept}}));

  auto term = view.term;
  if (std::exchange(record.stopped, 0) == term.number) term.released = true;
  // The list excludes the kept member from the election, until the last leader needs no promises.
  if (term.released && view.failsafe) transaction.put(keys::failsafe, "{}");
  term.system_id = record.old_id;
  term.timeline = record.old_checkpoint.timeline;
  term.lsn = term.end = Lsn{};
  term.lsn_timeline = term.end_timeline = TimelineId{};
  // The kept member must not create a listed slot that it lacks: its consumer would skip commits.
  auto lost_slots = view.status.lost_slots;
  if (view.config)
    for (const auto& slot : view.config->logical_slots)
      if (view.status.slots.contains(slot.name))
        lost_slots[slot.name] = record.new_checkpoint.timeline;
  rewind_positions(record, std::move(term), view, transaction, std::move(lost_slots));
}

// Each change of the phase relies on the lock and its grant as they were read.
dcs::Transaction transaction_for(Record& record, Phase before, const ClusterView& view) {
  dcs::Transaction out;
  out.require(keys::upgrade, at_or_absent(view.upgrade_version));
  const bool confirms_late = record.phase() == Phase::rolled_back && record.stopped != 0;
  if (record.phase() != before || confirms_late) {
    out.require(keys::leader, at_or_absent(view.leader ? view.leader->version : dcs::Version{}));
    out.require(keys::term, at_or_absent(view.term.version));
    if (record.phase() == Phase::start) change_to_new(record, view, out);
    if (before == Phase::start && record.phase() == Phase::undone) change_to_old(record, view, out);
    if (record.phase() == Phase::rolled_back) change_to_kept(record, view, out);
  }
  out.put(keys::upgrade, dump_record(record));
  return out;
}

Async<Record> apply(ClusterStore& store, Change change, TimePoint deadline) {
  for (;;) {
    const auto view = co_await store.load(dcs::Freshness::linearizable, deadline);
    if (view.has_error()) co_return view.error();
    auto record = parse_record(view->upgrade);
    const auto before = record;
    if (const auto changed = change(record, *view); changed.has_error()) co_return changed.error();
    if (record == before) co_return record;  // an attempt whose answer was lost has written it

    if (record.steps.back().began == WallTime{})
      record.steps.back().began = store.clock().wall_now();
    auto transaction = transaction_for(record, before.phase(), *view);
    const auto committed = co_await store.store().commit(std::move(transaction), deadline);
    if (committed.has_value()) co_return record;
    if (!committed.error().is(errc::conflict)) co_return committed.error().in("writing upgrade");
  }
}

Result<void> may_abort(const Record& record, const ClusterView& view) {
  if (!record.runs()) return Error(errc::not_found, "no upgrade runs");
  if (record.phase() == Phase::finish && record.has_way_back())
    return Error(errc::conflict,
                 fmt::format("PostgreSQL {} has accepted writes: see `spiloctl upgrade --rollback`",
                             record.to));
  if (record.phase() == Phase::finish)
    return Error(errc::conflict,
                 fmt::format("PostgreSQL {} has accepted writes, so only a backup leads back to {}",
                             record.to,
                             record.from));
  if (record.phase() == Phase::start && record.members.size() == 1)
    return Error(errc::conflict,
                 fmt::format("only {} has the data, and it may have started the new primary",
                             record.leader.str()));
  if (record.phase() == Phase::start && view.leader)
    return Error(errc::conflict,
                 fmt::format("{} may be starting the new primary. If that node is lost, repeat "
                             "this command after its lock has expired",
                             record.leader.str()));
  return {};
}

}  // namespace

std::string problem_of_target(int to) {
  return unsupported_version(to);
}

void enter(Record& record, Phase phase) {
  record.steps.push_back({phase});
  if (phase == Phase::finish) {
    record.major = record.to;
    record.former.push_back(record.old_id);
  } else if (phase == Phase::rolled_back) {
    record.major = record.from;
    std::ranges::replace(record.former, record.old_id, record.new_id);
  }
}

void release_kept(Record& record) {
  record.members[std::exchange(record.kept, NodeName())].data = Report::Data::copied;
  record.reason.clear();
}

void call_off(Record& record, std::string reason) {
  // pg_upgrade can list more objects than the store takes.
  if (constexpr std::size_t longest = 8000; reason.size() > longest) {
    reason.resize(std::min(reason.find_last_of(" \n", longest), longest));
    reason += " ... (the log of the leader has the rest)";
  }
  if (record.rolls_back()) {
    while (record.rolls_back()) record.steps.pop_back();
    record.stopped = 0;
    record.reason = "the rollback was called off: " + reason;
    return;
  }
  record.reason = std::move(reason);
  enter(record, record.phase() == Phase::check ? Phase::refused : Phase::undone);
}

Async<Record> begin(ClusterStore& store,
                    int to,
                    bool only_check,
                    TimePoint deadline,
                    NodeName keep,
                    Spares spares) {
  if (auto problem = problem_of_target(to); !problem.empty())
    co_return Error(errc::invalid_argument, std::move(problem));
  const auto now = store.clock().wall_now();
  Change change = [=](Record& record, const ClusterView& view) -> Result<void> {
    if (record.runs()) return Error(errc::conflict, "an upgrade runs: " + describe(record, view));
    if (record.has_way_back()) return Error(errc::conflict, describe(record, view));
    if (const auto found = obstacles(view); !found.empty())
      return Error(errc::conflict, fmt::format("{}", fmt::join(found, "\n")));
    if (auto why = obstacle_of_keeping(keep, view); !why.empty())
      return Error(errc::conflict, std::move(why));
    Record next;
    next.kept = keep;
    next.id = fmt::format("{}-{}", now.time_since_epoch().count(), view.upgrade_version.count);
    next.to = to;
    next.only_check = only_check;
    next.spares = spares;
    next.leader = view.leader->holder;
    for (const auto& member : view.members) next.members[member.name] = {};
    next.major = record.major;
    next.former = std::move(record.former);
    // A leader that was lost with the new version's data may return after this run.
    const auto& steps = record.steps;
    if (record.phase() == Phase::undone && std::ranges::contains(steps, Phase::start, &Step::phase))
      next.former.push_back(record.new_id);
    enter(next, Phase::check);
    record = std::move(next);
    return {};
  };
  co_return co_await apply(store, std::move(change), deadline);
}

Async<Record> abort(ClusterStore& store, TimePoint deadline) {
  Change change = [](Record& record, const ClusterView& view) {
    auto allowed = may_abort(record, view);
    if (allowed.has_value()) call_off(record, "an operator has aborted it");
    return allowed;
  };
  co_return co_await apply(store, std::move(change), deadline);
}

Async<Record> roll_back(ClusterStore& store, std::string id, TimePoint deadline) {
  Change change = [&id](Record& record, const ClusterView& view) -> Result<void> {
    if (record.id != id) return Error(errc::conflict, "another upgrade has begun meanwhile");
    if (record.rolls_back() || record.phase() == Phase::rolled_back) return {};
    if (auto why = obstacle_of_rollback(record, view); !why.empty())
      return Error(errc::conflict, std::move(why));
    record.reason.clear();
    enter(record, Phase::rollback_check);
    return {};
  };
  co_return co_await apply(store, std::move(change), deadline);
}

Async<Record> finalize(ClusterStore& store, TimePoint deadline) {
  Change change = [](Record& record, const ClusterView& view) -> Result<void> {
    if (record.phase() != Phase::finish && record.phase() != Phase::done)
      return Error(errc::conflict,
                   record.runs() ? "it is too early or too late. Now: " + describe(record, view)
                                 : "no upgrade is open");
    if (!record.has_way_back()) return {};
    // The kept member may have the only data that are left.
    if (!view.leader)
      return Error(errc::conflict, "the new version has no leader: see `spiloctl why`");
    release_kept(record);
    return {};
  };
  co_return co_await apply(store, std::move(change), deadline);
}

Async<Record> amend(
    ClusterStore& store, std::string id, Phase phase, Change change, TimePoint deadline) {
  Change guarded = [&](Record& record, const ClusterView& view) -> Result<void> {
    if (record.id != id || record.phase() != phase)
      return Error(errc::conflict, fmt::format("the phase {} has ended", to_text(phase)));
    return change(record, view);
  };
  co_return co_await apply(store, std::move(guarded), deadline);
}

}  // namespace spilo::upgrade
