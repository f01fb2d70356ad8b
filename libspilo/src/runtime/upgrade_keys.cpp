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

void require_unchanged(dcs::Transaction& transaction, const char* key, dcs::Version read) {
  transaction.require(key,
                      read == dcs::Version{} ? dcs::Condition::absent() : dcs::Condition::at(read));
}

// The leader's supervisor writes `term` with its next grant, and the other keys once its server
// runs. The members' data are new, so `sync` can't identify them any more.
void change_to_new(Record& record, const ClusterView& view, dcs::Transaction& transaction) {
  transaction.put(keys::initialize, record.new_id.str());
  record.old_term = codec::dump_term(view.term);
  if (view.sync.version == dcs::Version{}) return;
  record.old_sync = codec::dump_sync(view.sync);
  auto sync = view.sync;
  sync.homes.clear();
  transaction.put(keys::sync, codec::dump_sync(sync));
}

// Takes back what the new primary may have written. The numbers of its grant and of its timeline
// stay used.
void change_to_old(Record& record, const ClusterView& view, dcs::Transaction& transaction) {
  transaction.put(keys::initialize, record.old_id.str());
  if (!record.old_sync.empty()) transaction.put(keys::sync, record.old_sync);
  if (view.term.number == record.grant) return;
  auto term = codec::parse_term(record.old_term);
  term.number = record.grant = view.term.number;
  term.reserved = std::max(view.term.reserved, record.new_checkpoint.timeline);
  term.keeps_timeline = true;
  transaction.put(keys::term, codec::dump_term(term));
  ClusterStatus status;
  status.optime = record.old_checkpoint.lsn;
  status.retain_slots = view.status.retain_slots;
  transaction.put(keys::status, codec::dump_status(status));
  if (!view.history) return;
  auto history = *view.history;
  std::erase_if(history, [&](const HistoryLine& line) {
    return line.timeline >= record.old_checkpoint.timeline;
  });
  transaction.put(keys::history, codec::dump_history(history));
}

// Each change of the phase relies on the lock and its grant as they were read.
dcs::Transaction transaction_for(Record& record, Phase before, const ClusterView& view) {
  dcs::Transaction out;
  require_unchanged(out, keys::upgrade, view.upgrade_version);
  if (record.phase() != before) {
    require_unchanged(out, keys::leader, view.leader ? view.leader->version : dcs::Version{});
    require_unchanged(out, keys::term, view.term.version);
    if (record.phase() == Phase::start) change_to_new(record, view, out);
    if (before == Phase::start && record.phase() == Phase::undone) change_to_old(record, view, out);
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
  if (phase != Phase::finish) return;
  record.major = record.to;
  record.former.push_back(record.old_id);
}

void call_off(Record& record, std::string reason) {
  // pg_upgrade can list more objects than the store takes.
  if (constexpr std::size_t longest = 8000; reason.size() > longest) {
    reason.resize(std::min(reason.find_last_of(" \n", longest), longest));
    reason += " ... (the log of the leader has the rest)";
  }
  record.reason = std::move(reason);
  enter(record, record.phase() == Phase::check ? Phase::refused : Phase::undone);
}

Async<Record> begin(
    ClusterStore& store, int to, bool only_check, TimePoint deadline, Spares spares) {
  if (auto problem = problem_of_target(to); !problem.empty())
    co_return Error(errc::invalid_argument, std::move(problem));
  const auto now = store.clock().wall_now();
  Change change = [=](Record& record, const ClusterView& view) -> Result<void> {
    if (record.runs()) return Error(errc::conflict, "an upgrade runs: " + describe(record, view));
    if (const auto found = obstacles(view); !found.empty())
      return Error(errc::conflict, fmt::format("{}", fmt::join(found, "\n")));
    Record next;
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
    if (record.phase() == Phase::undone &&
        std::ranges::count(steps, Phase::start, &Step::phase) > 0)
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
