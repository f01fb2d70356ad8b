// The steps of a major upgrade for which no supervisor runs. Each step begins with what the store and
// the workspace show, so a restarted agent goes on where the last one has ended.
#include <algorithm>
#include <boost/asio/this_coro.hpp>

#include "context.hpp"
#include "pg/base/warn_of.hpp"

namespace spilo::node {

using namespace std::chrono_literals;
using boost::asio::awaitable;
using upgrade::Phase;

namespace {

using Linking = upgrade::Report::Data;
using Move = pg::Workspace::Move;

SystemId id_of_data(const Result<pg::ControlData>& control) {
  return control.has_value() ? control->system_id : SystemId();
}

std::ptrdiff_t replicas_with(const upgrade::Record& record, Linking data) {
  return std::ranges::count_if(record.members, [&](const auto& member) {
    return member.first != record.leader && member.second.data == data;
  });
}

bool awaits_replica(const upgrade::Record& record, const ClusterView& view) {
  return std::ranges::any_of(record.members, [&](const auto& member) {
    return member.first != record.leader && member.second.data == Linking::pending &&
           view.member(member.first) != nullptr;
  });
}

// Whether the kept member may still stop at the checkpoint, and leave the cluster.
bool awaits_kept(const upgrade::Record& record, const ClusterView& view) {
  return view.member(record.kept) != nullptr && record.members.contains(record.kept) &&
         record.members.at(record.kept).data != Linking::copied;
}

// The cluster never has only one copy of the new data, unless it had only one of the old data,
// or the operator keeps the second one.
// Changed relations are the exception: the new version may have written to the files that both
// versions share, so the leader must not roll back.
Result<void> change_version(upgrade::Record& record, const ClusterView& view) {
  const bool keeps = record.keeps(record.kept) && kept_member(record, view) != nullptr;
  if (!record.kept.empty() && !keeps) {
    const auto failure = record.kept.str() + " could not be kept on the old version";
    if (!record.relations_changed) {
      call_off(record, failure);
      return {};
    }
    release_kept(record);
    record.members[record.leader].warn(failure + ", so only a backup leads back");
  }

  if (record.members.size() == (keeps ? 2U : 1U) || record.relations_changed ||
      replicas_with(record, Linking::linked) > 0)
    enter(record, Phase::start);
  else
    call_off(record, "no replica has linked its data to the new version");
  return {};
}

class Outage {
 public:
  Outage(UpgradeContext& context, std::function<void(std::string)> say, std::string last_words)
      : context_(context),
        say_(std::move(say)),
        last_words_(std::move(last_words)),
        host_(*context.host) {}

  Async<void> pass() {
    for (bool ended = false; !ended;) {
      const bool cancelled = co_await is_cancelled();
      if (cancelled) co_return Error(errc::cancelled);
      const auto record = context_.record();
      const auto phase = record.phase();
      const bool leads = record.leader == context_.me();
      if (is_abandoned(record, context_.view()))
        co_await context_.give_up(record);
      else if (leads && phase == Phase::stop)
        co_await convert(record);
      else if (leads && phase == Phase::convert)
        co_await context_.call_off(record, "the leader's agent was restarted during pg_upgrade");
      else if (leads && phase == Phase::link)
        co_await wait_for_replicas(record);
      else if (leads && phase == Phase::start)
        ended = co_await start_primary(record);
      else if (record.holds_replicas())
        co_await follow(record);
      else if (is_kept(record, context_.me(), host_))
        co_await stay_kept(context_);
      else if (phase == Phase::rollback_stop && holds_lock())
        co_await confirm_stop(context_);
      else
        ended = co_await settle(record);
    }
    co_return Result<void>{};
  }

 private:
  // ---- the leader -------------------------------------------------------------------------------
  bool holds_lock() const {
    const auto& lock = context_.view().leader;
    return lock && lock->holder == context_.me();
  }

  awaitable<void> convert(upgrade::Record record) {
    const auto old = host_.control();
    TimelineId timeline{};
    const upgrade::Change begin = [&](upgrade::Record& run, const ClusterView& view) {
      run.grant = view.term.number;
      if (old.has_error() || !old->shut_down()) {
        call_off(run, "the primary has not stopped in order");
      } else if (view.config && view.config->pause) {
        call_off(run, "the cluster was paused");
      } else {
        run.old_id = old->system_id;
        run.old_checkpoint = {old->timeline, old->checkpoint};
        timeline = TimelineId{to_int(std::max(old->timeline, view.term.reserved)) + 1};
        enter(run, Phase::convert);
      }
      return Result<void>{};
    };
    co_await context_.amend(record, begin);

    const auto begun = context_.record();
    if (begun.id != record.id || begun.phase() != Phase::convert) co_return;
    const auto left = context_.has_left(begun);
    const auto made = co_await context_.unless(left, host_.convert(begun, timeline));
    if (made.has_value())
      context_.log_findings("note on the upgrade", made->warnings);
    else if (made.error().is(errc::command_failed))
      context_.log_findings("the upgrade has failed", {made.error().detail()});

    const upgrade::Change end = [&](upgrade::Record& run, const ClusterView&) {
      if (made.has_error()) {
        call_off(run, made.error().detail());
        return Result<void>{};
      }
      run.new_id = made->id;
      run.new_checkpoint = made->checkpoint;
      run.secret = made->secret;
      run.parts = made->parts;
      run.relations_changed = made->relations_changed;
      for (const auto& warning : made->warnings) run.members[run.leader].warn(warning);
      fit_report(run, run.leader);
      enter(run, Phase::link);
      return Result<void>{};
    };
    co_await amend_phase(begun, end);

    // The replicas link their data meanwhile.
    const auto offered = context_.record();
    if (offered.id != record.id || offered.phase() != Phase::link) co_return;
    const auto flushed = co_await host_.mark_linked();
    if (flushed.has_error()) co_await context_.call_off(offered, flushed.error().detail());
  }

  // Replicas also write the record, so amend() can return before the board shows the next phase.
  awaitable<void> amend_phase(upgrade::Record record, upgrade::Change change) {
    co_await context_.amend(record, std::move(change));
    co_await context_.until(context_.has_left(record));
  }

  // A slower replica can still link its data while the new primary runs.
  awaitable<void> wait_for_replicas(upgrade::Record record) {
    if (!host_.is_linked())
      co_return co_await context_.call_off(
          record, "the leader's agent was restarted before the new cluster was on the disk");

    auto& clock = context_.clock;
    const auto began = clock.now();
    const UpgradeContext::Condition all = [this, left = context_.has_left(record)] {
      const auto& now = context_.record();
      return left() || !(awaits_replica(now, context_.view()) || awaits_kept(now, context_.view()));
    };
    const UpgradeContext::Condition one = [this, all] {
      const auto& now = context_.record();
      return all() ||
             (replicas_with(now, Linking::linked) > 0 && !awaits_kept(now, context_.view()));
    };
    const auto converting = record.steps.back().began - record.steps.end()[-2].began;
    const auto first = co_await context_.until(one, began + 1min + 2 * converting);
    if (first.has_value()) (void)co_await context_.until(all, clock.now() + 1s);
    if (id_of_data(host_.new_control()) == record.new_id)
      co_await amend_phase(record, change_version);
    else
      co_await context_.call_off(record, "the leader has lost the new cluster's files");
  }

  // Whether the new version's server may have changed its files, which are the old version's, too.
  bool has_run(const upgrade::Record& record) const {
    const auto control = host_.control();
    if (control.has_error() || control->system_id != record.new_id) return false;
    return !control->shut_down() || control->checkpoint != record.new_checkpoint.lsn ||
           host_.server_runs();
  }

  // True: the supervisor is to start the new primary.
  awaitable<bool> start_primary(upgrade::Record record) {
    if (has_run(record)) {
      co_await context_.advance(record, Phase::finish);
      co_return false;
    }
    auto problem = last_words_;
    if (problem.empty()) problem = "the leader's agent was restarted before the new primary ran";
    if (context_.view().term.number == record.grant) {
      const auto moved = co_await host_.move(Move::to_new);
      if (moved.has_value() && id_of_data(host_.control()) == record.new_id) co_return true;
      if (moved.has_error()) problem = moved.error().detail();
    }
    co_await context_.call_off(record, problem);
    co_return false;
  }

  // ---- a replica --------------------------------------------------------------------------------
  bool may_link(const upgrade::Record& record) const {
    const auto mine = record.members.find(context_.me());
    return record.goes_forward() && mine != record.members.end() &&
           mine->second.data == Linking::pending && id_of_data(host_.control()) == record.old_id;
  }

  awaitable<void> follow(upgrade::Record record) {
    if (may_link(record))
      (void)co_await link_replica(context_);
    else
      co_await context_.until(context_.has_left(record));
  }

  // ---- each node, once the store shows which version the cluster keeps ----------------------------
  // False: the node must try again.
  awaitable<bool> settle(upgrade::Record record) {
    auto done = host_.recover();
    if (done.has_value() && record.disowns(id_of_data(host_.control()))) {
      if (may_link(record)) {
        (void)co_await link_replica(context_);
        co_return false;
      }
      done = co_await replace_data(record);
    }
    if (done.has_value()) co_return true;
    if (done.error().is(errc::cancelled)) co_return false;
    say_("this node can't change its version: " + done.error().text());
    co_await sleep_until(context_.clock, context_.clock.now() + 5s);
    co_return false;
  }

  Async<void> replace_data(upgrade::Record record) {
    // After a rollback the workspace has nothing of use: the new version has written the old files.
    const bool rolled_back = record.phase() == Phase::rolled_back;
    const bool ours = host_.belongs_to(record.id) && !rolled_back;
    const bool goes_back = !record.replaced(id_of_data(host_.control()));
    if (ours && goes_back && !has_run(record)) co_return co_await host_.move(Move::to_old);
    auto done = co_await stop_server(context_);
    if (done.has_error()) co_return done;
    if (ours && !goes_back && host_.is_linked()) {
      done = co_await host_.move(Move::to_new);
      if (done.has_value()) co_await start_standby();
      co_return done;
    }
    // These may be the last usable data, so they stay until a leader can replace them.
    say_("the cluster has changed its version without this node, which waits for a leader to copy");
    const UpgradeContext::Condition led = [this] {
      return other_leader() != nullptr && other_leader()->role == "primary";
    };
    if (!co_await wait_stopped(context_, led)) co_return Error(errc::cancelled);
    if (rolled_back || !host_.has_workspace()) done = co_await host_.create(record.id);
    if (done.has_value()) done = co_await host_.move(Move::aside);
    co_return done;
  }

  const Member* other_leader() const {
    const auto& view = context_.view();
    const bool other = view.leader && view.leader->holder != context_.me();
    return other ? view.member(view.leader->holder) : nullptr;
  }

  // Until its first start, the control file is a primary's, and an election would exclude the data.
  // They end where the new version's WAL begins, so they can follow each leader without a comparison.
  awaitable<void> start_standby() {
    ha::Task start;
    start.kind = ha::TaskKind::start;
    if (const auto* leader = other_leader()) {
      start.upstream.name = leader->name;
      start.upstream.conn_url = leader->conn_url;
      start.upstream.api_url = leader->api_url;
    }
    pg::warn_of(context_.logger, co_await host_.postgres().perform(start));
  }

  UpgradeContext& context_;
  std::function<void(std::string)> say_;
  const std::string last_words_;
  UpgradeHost& host_;
};

}  // namespace

bool upgrade_holds_node(const ClusterView& view, const UpgradeHost& host) {
  if (view.upgrade.is_null()) return false;
  const auto record = upgrade::parse_record(view.upgrade);
  return record.holds_replicas() || record.disowns(id_of_data(host.control()));
}

Async<void> pass_outage(UpgradeContext& context,
                        std::function<void(std::string)> say,
                        std::string last_words) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);
  Outage outage(context, std::move(say), std::move(last_words));
  co_return co_await outage.pass();
}

}  // namespace spilo::node
