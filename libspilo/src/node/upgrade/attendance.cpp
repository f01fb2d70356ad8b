// The steps of a major upgrade for which PostgreSQL runs under its supervisor.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <boost/asio/this_coro.hpp>

#include "context.hpp"
#include "pg/base/warn_of.hpp"
#include "runtime/is_cancelled.hpp"

namespace spilo::node {

using namespace std::chrono_literals;
using boost::asio::awaitable;
using upgrade::Phase;

namespace {

// Whether the leader has all reports that it can get.
bool checks_have_ended(const upgrade::Record& record, const ClusterView& view) {
  return std::ranges::all_of(record.members, [&](const auto& member) {
    return member.second.checked || view.member(member.first) == nullptr;
  });
}

// The cluster may have changed during the checks.
Result<void> conclude_checks(upgrade::Record& record, const ClusterView& view) {
  auto reasons = upgrade::obstacles(view);
  if (auto why = upgrade::obstacle_of_keeping(record.kept, view); !why.empty())
    reasons.push_back(std::move(why));
  std::vector<std::string> failed;
  for (const auto& [name, report] : record.members) {
    if (!report.checked) reasons.push_back(name.str() + " has left during the checks");
    if (!report.problems.empty()) failed.push_back(name.str());
  }
  for (const auto& member : view.members)
    if (!record.members.contains(member.name))
      reasons.push_back(member.name.str() + " has joined during the checks: try again");
  if (!failed.empty())
    reasons.push_back(fmt::format("the checks have failed on {}", fmt::join(failed, ", ")));
  if (reasons.empty())
    enter(record, record.only_check ? Phase::checked : Phase::stop);
  else
    call_off(record, fmt::format("{}", fmt::join(reasons, "; ")));
  return {};
}

bool all_follow(const upgrade::Record& record, const ClusterView& view) {
  return std::ranges::all_of(view.members, [&](const Member& member) {
    const bool follows =
        member.role == "primary" || member.replication_state == "streaming" || member.tags.nostream;
    return follows && member.timeline >= record.new_checkpoint.timeline;
  });
}

class Attendance {
 public:
  explicit Attendance(UpgradeContext& context)
      : context_(context), has_files_(context.host->has_workspace()) {}

  awaitable<void> run() {
    const UpgradeContext::Condition due = [this] { return next_step() != nullptr; };
    for (;;) {
      const bool waited = co_await context_.until(due);
      if (!waited) co_return;
      auto step = (this->*next_step())(context_.record());  // g++ 15 crashes without the name
      co_await std::move(step);
    }
  }

 private:
  using Step = awaitable<void> (Attendance::*)(upgrade::Record);

  bool is_primary() const {
    const auto status = context_.board.get();
    return status->holds_lock && status->node && status->node->accepts_writes();
  }

  // After the way back, the old server may need the room of the new cluster to start.
  bool may_tidy(const NodeView& node) {
    const bool went_back = context_.record().phase() == Phase::undone &&
                           context_.view().initialize == node.system_id.str();
    return went_back || is_primary() || node.streaming;
  }

  Step next_step() {
    const auto& record = context_.record();
    const auto& node = context_.board.get()->node;
    if (!node) return nullptr;
    if (record.has_way_back() && !record.rolls_back() && record.kept == context_.me() &&
        node->system_id == record.new_id)
      return &Attendance::end_choice;
    if (!record.runs()) return has_files_ && may_tidy(*node) ? &Attendance::tidy : nullptr;
    if (is_abandoned(record, context_.view())) return &Attendance::give_up;
    if (record.phase() == Phase::finish) return is_primary() ? &Attendance::finish : nullptr;
    const bool leads = record.leader == context_.me();
    if (record.phase() == Phase::start) return leads && is_primary() ? &Attendance::open : nullptr;
    const auto mine = record.members.find(context_.me());
    if (record.phase() != Phase::check || mine == record.members.end()) return nullptr;
    if (!mine->second.checked) return &Attendance::check;
    return leads && checks_have_ended(record, context_.view()) ? &Attendance::conclude : nullptr;
  }

  awaitable<void> give_up(upgrade::Record record) { return context_.give_up(std::move(record)); }

  // This node has lost the old data, and has got a copy of the new ones.
  awaitable<void> end_choice(upgrade::Record record) {
    context_.logger.error(
        "this node no longer has the data of PostgreSQL {}, so only a backup leads back",
        record.from);
    return context_.amend(std::move(record), [](upgrade::Record& run, const ClusterView&) {
      if (run.has_way_back()) release_kept(run);
      return Result<void>{};
    });
  }

  awaitable<void> check(upgrade::Record record) {
    has_files_ = true;
    context_.logger.info("checking this node for an upgrade to PostgreSQL {}", record.to);
    const auto found =
        co_await context_.unless(context_.has_left(record), context_.host->examine(record));
    if (found.has_error()) co_return;
    context_.log_findings(fmt::format("no upgrade to PostgreSQL {}", record.to),
                          found->report.problems);
    context_.log_findings("note on the upgrade", found->report.notes);

    const upgrade::Change report = [&](upgrade::Record& run, const ClusterView&) {
      run.members[context_.me()] = found->report;
      fit_report(run, context_.me());
      if (run.leader != context_.me()) return Result<void>{};
      run.from = found->major;
      run.slots = found->slots;
      return Result<void>{};
    };
    co_await context_.amend(record, report);
    // Another member's report may have ended the wait in amend().
    const UpgradeContext::Condition shown = [this] { return next_step() != &Attendance::check; };
    (void)co_await context_.until(shown, context_.clock.now() + 5s);
  }

  awaitable<void> conclude(upgrade::Record record) {
    if (!record.only_check && record.spares != Spares::nothing && context_.check_work) {
      const auto work = co_await context_.check_work(record.spares);
      const bool cancelled = co_await is_cancelled();
      if (cancelled) co_return;
      if (work.has_error()) co_return co_await context_.call_off(record, work.error().detail());
    }
    const upgrade::Change change = conclude_checks;
    co_await context_.amend(std::move(record), change);
  }

  awaitable<void> open(upgrade::Record record) {
    return context_.advance(std::move(record), Phase::finish);
  }

  Async<std::vector<std::string>> look_after_cluster(upgrade::Record record) {
    auto notes = co_await context_.host->look_after_new_primary(record);
    if (notes.has_error()) co_return notes;
    const UpgradeContext::Condition whole = [this] {
      return all_follow(context_.record(), context_.view());
    };
    const bool waited = co_await context_.until(whole);
    if (!waited) co_return Error(errc::cancelled);
    co_return notes;
  }

  awaitable<void> finish(upgrade::Record record) {
    const UpgradeContext::Condition ends = [this, left = context_.has_left(record)] {
      return left() || !is_primary();
    };
    const auto notes = co_await context_.unless(ends, look_after_cluster(record));
    if (notes.has_error()) {
      if (notes.error().is(errc::cancelled)) co_return;
      if (!ends()) context_.logger.warning("after the upgrade: {}", notes.error().text());
      (void)co_await context_.until(ends, context_.clock.now() + 5s);
      co_return;
    }
    context_.log_findings("after the upgrade", *notes);

    const upgrade::Change complete = [&](upgrade::Record& run, const ClusterView&) {
      auto& mine = run.members[context_.me()].notes;
      mine.insert(mine.end(), notes->begin(), notes->end());
      fit_report(run, context_.me());
      enter(run, Phase::done);
      return Result<void>{};
    };
    co_await context_.amend(record, complete);
  }

  awaitable<void> tidy(upgrade::Record) {
    has_files_ = false;
    const auto done = co_await context_.host->discard();
    pg::warn_of(context_.logger, done);
  }

  UpgradeContext& context_;
  bool has_files_;  // a workspace may exist
};

}  // namespace

awaitable<void> attend_upgrades(UpgradeContext& context) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  Attendance attendance(context);
  co_await attendance.run();
}

}  // namespace spilo::node
