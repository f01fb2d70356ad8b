// Rules for the holder of the lock: keeping it, giving it back, and the promotion.
#include <array>

#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// The guard kills PostgreSQL if the agent hangs and its lease expires. So a primary without a guard
// hands over. If no other member can lead, the primary continues without a guard.
bool unguarded(Plan& plan) {
  if (!lease::guard_missing(plan) || plan.paused || plan.mem.handover) return false;
  if (!plan.leads_as_primary() || demotion_comes_first(plan)) return false;
  const auto round = lease::unguarded_round(plan);
  plan.wake_at(round + plan.t.loop_wait);
  // Without a guard this server can't start again if the handover fails. So the candidate must
  // already have all WAL that this server has flushed.
  const auto since = std::max(round, plan.node->observed_at);
  const auto candidates = data::find_candidate(plan, {}, plan.node->flushed, since);
  if (candidates.best == nullptr && retries_demotion(plan)) return false;
  if (candidates.best == nullptr)
    return plan.alert(
        "leading without a guard, so nothing ends PostgreSQL in time if this agent hangs ({}); {}",
        plan.f.guard_problem,
        candidates.waiting_for.empty()
            ? "no other node can lead: " + candidates.problems
            : fmt::format("asking {} whether it can lead", candidates.waiting_for.str()));
  if (waits_for_store(plan, candidates.best->node)) return true;
  hand_over(plan, {}, HoldMode::none);
  return plan.alert(
      "demoting myself, no guard can be started here ({}); {} or another member can lead",
      plan.f.guard_problem,
      candidates.best->node.str());
}

// Whether our timeline has a higher number than the store shows. The store's key `history` names
// only the timeline from which ours branched off, and its readers add 1 to that number. If our
// promotion has skipped some numbers, a member on a timeline with a skipped number would seem new
// enough to lead.
bool skipped_numbers(const Situation& s) {
  const auto& known = s.cluster->history;
  const auto& lines = s.node->history;
  if (!known || known->empty() || lines.empty()) return false;
  return known->back().timeline == lines.back().timeline &&
         s.cluster->newest_timeline() < s.node->timeline;
}

// Records the cluster's timeline and this leader's address in the store, together with a new grant
// of the lock. This is needed if the key `history` does not show the timeline, if the cluster
// followed an external server before this promotion, if a person has deleted `term`, or if the
// address has changed. The other members would take a member key with another address than the
// grant's for the key of a new machine.
bool note_timeline(Plan& plan) {
  if (!plan.leads_as_primary()) return false;
  // An operator may have set `standby_cluster` again during the promotion. This primary has commits
  // of its own all the same.
  const auto& term = plan.cluster->term;
  if (plan.outside != nullptr && !term.follows_outside) return false;
  // If `standby_cluster` is not configured, this grant also clears Term::beside. Otherwise, if an
  // operator later configures the same external server again, the cluster would not follow it after
  // a power failure.
  const auto address = conn_url(plan.id, plan.f);
  // The members use an address from a request for a promise until `term` is written again.
  const bool moved = !term.conn_url.empty() &&
                     (term.conn_url != address || plan.mem.address_told_in == term.version);
  const bool deleted = !term.has_grant() && plan.mem.last_term.has_grant();
  // The next election needs a new address, a deleted `term` and a promotion, even during a pause.
  const bool can_wait = !moved && !deleted && !term.follows_outside;
  if (can_wait && term.beside.empty() && !skipped_numbers(plan)) return false;
  if ((plan.paused && can_wait) || !plan.lock_view_current() || plan.busy(InFlight::acquire))
    return false;
  request_grant(plan, Amended{});
  return plan.say("noting that this cluster is on timeline {} now, and its leader at {}",
                  to_int(plan.node->timeline),
                  address);
}

// PostgreSQL runs on a full disk, but most writes fail. So hand over if the disk stays full.
bool disk_full(Plan& plan) {
  const auto since = plan.mem.disk_full_since;
  if (since == TimePoint{} || !plan.leads_as_primary()) return false;
  if (plan.paused || plan.mem.handover || demotion_comes_first(plan)) return false;
  // The temporary files of one query can fill the disk for a moment, so wait before handing over.
  const auto patience =
      std::max(since + times::lasting_problem(plan.t.loop_wait), plan.mem.disk_full_left_at + 1min);
  if (plan.waits_until(patience)) return false;
  NodeName asked;
  for (const auto& member : plan.cluster->members) {
    // Patroni's nodes, whose `home` is empty, do not report their free disk space.
    if (member.name == plan.id.node || member.home.empty() || member.disk_low) continue;
    // On a full disk an orderly shutdown might fail, and then the rest of the WAL is not sent. So
    // the candidate must already have all WAL that this server has flushed.
    const auto candidates =
        data::find_candidate(plan, member.name, plan.node->flushed, plan.node->observed_at);
    if (candidates.best != nullptr) {
      if (waits_for_store(plan, member.name)) return true;
      owned(plan.memory).disk_full_left_at = plan.now;
      hand_over(plan, member.name, HoldMode::none);
      owned(plan.memory).handover->disk_full = true;
      return plan.alert("demoting myself, the disk is full; {} has room and can lead",
                        member.name.str());
    }
    if (!candidates.waiting_for.empty()) asked = candidates.waiting_for;
  }
  if (!asked.empty() || retries_demotion(plan)) return false;
  return plan.alert(
      "the disk is full, so writes fail, and no other member with free disk space can lead. Free "
      "some space here");
}

// Only reports the problem: makes_room() ends the primary if the disk is not back soon.
bool disk_hangs(Plan& plan) {
  if (!plan.lock_held || !plan.disk_hangs() || demotion_comes_first(plan)) return false;
  if (plan.paused)
    return plan.alert("{}. No other member takes over, because the cluster is paused",
                      plan.disk_problem());
  return plan.alert(
      "{}. After primary_response_timeout ({:.0f}s) another member takes over if it can. "
      "`spiloctl failover --candidate NAME` hurries this",
      plan.disk_problem(),
      in_seconds(response_limit(plan)));
}

bool unconfirmed(Plan& plan) {
  if (!plan.mem.unconfirmed || !plan.lock_mine || !plan.node->accepts_writes()) return false;
  // Without the store, a leader can neither replace a standby nor hand over.
  if (!plan.lock_held)
    return plan.alert("{}. This leader can't choose another standby without the store",
                      plan.mem.sync_problem);
  if (demotion_comes_first(plan)) return false;
  // Each attempt to hand over interrupts the service. If no other node takes the lock, this node
  // leads again, and waits ten minutes before the next attempt.
  constexpr Duration pause_between = 10min;
  const auto last = plan.mem.unconfirmed_left_at;
  const bool may_leave = last == TimePoint{} || plan.now >= last + pause_between;
  const auto* candidate = plan.paused || !may_leave ? nullptr : data::leads_without_us(plan);
  if (candidate == nullptr)
    return !retries_demotion(plan) && plan.alert("{}", plan.mem.sync_problem);
  if (waits_for_store(plan, candidate->name)) return true;
  sync::note_unconfirmed_handover(plan);
  owned(plan.memory).handover =
      Handover{.candidate = candidate->name, .started = plan.now, .unconfirmed = true};
  plan.start(
      Task{.kind = TaskKind::stop,
           .reason = "no standby confirms commits here, but the other members reach each other"});
  return plan.alert("demoting myself: {}, and {} reaches other members, but not this node",
                    plan.mem.sync_problem,
                    candidate->name.str());
}

bool keep_lock(Plan& plan) {
  if (!plan.leads_as_primary()) return false;
  const bool commits_wait =
      plan.mem.too_few_standbys_since != TimePoint{} || !plan.node->problem.empty() ||
      std::ranges::any_of(plan.node->wal_senders,
                          [&](const WalSender& sender) { return sync::is_silent(plan, sender); });
  if ((!plan.config.synchronous_mode || plan.mem.sync_names_failed || commits_wait) &&
      !plan.mem.sync_problem.empty())
    return plan.say("{}", plan.mem.sync_problem);
  return plan.say_as(
      Outcome::idle, "no action. I am ({}), the leader with the lock", plan.id.node.str());
}

// The leader key names this node, but the lock might not be valid any more, for example because the
// session could not be renewed. The primary continues until its lease is about to end. Then the
// rules lease-expiring and lease-over stop it in time.
bool keep_without_store(Plan& plan) {
  if (!plan.lock_mine || !plan.node->accepts_writes()) return false;
  const bool promised = plan.mem.failsafe_until > plan.now;
  if ((promised || plan.unfenced()) && !plan.mem.sync_problem.empty())
    return plan.say("leading without the store; {}", plan.mem.sync_problem);
  if (promised)
    return plan.say(
        "continue to run as a leader because failsafe mode is enabled and all members are "
        "accessible");
  if (plan.unfenced()) return plan.say("paused: going on as the primary: {}", plan.f.store_problem);
  return plan.say("leading until the lease expires in {:.1f}s; the store does not answer: {}",
                  plan.deadline ? in_seconds(*plan.deadline - plan.now) : 0.0,
                  plan.f.store_problem);
}

// Keeps the lock, because another member may not know the other site's restore_command.
bool promotion_paused(Plan& plan) {
  if (!plan.promotes_after_pause() || !plan.is_replica()) return false;
  return plan.alert("paused: this standby leader is promoted after `spiloctl resume`");
}

bool give_back(Plan& plan) {
  if (!plan.lock_mine || plan.leads_standby || !plan.is_replica()) return false;
  if (plan.paused && plan.request.candidate != plan.id.node) {
    // A person has made the paused primary a replica, so `status` must not name it any longer.
    const bool named = plan.cluster->status.paused == plan.id.node;
    release(plan, named ? Release::with_status : Release::plain);
    return plan.say("removed leader lock because postgres is not running as primary");
  }
  if (lease::guard_missing(plan)) {
    release(plan, Release::plain);
    return plan.say("giving the lock away: no guard can be started here: {}", plan.f.guard_problem);
  }
  const auto* last = plan.failed_task(TaskKind::promote);
  const bool failed = last && plan.mem.promote_failed_at >= plan.f.lock_changed_at;
  if (!failed && !data::timeline_too_old(plan)) return false;
  if (data::timeline_too_old(plan)) server::note_refused_promotion(plan, plan.memory);
  release(plan, Release::plain);
  if (failed)
    return plan.say("giving the lock away: the promotion failed: {}", last->failure->text());
  return plan.say("giving the lock away: our timeline {} is older than the cluster's {}",
                  to_int(plan.node->timeline),
                  to_int(data::cluster_timeline(plan)));
}

// Whether a reader with WAL that this server lacks may connect without a comparison of histories.
// A logical reader would skip commits, and a standby of Patroni would confirm them. Only libspilo's
// members have a `home`.
bool has_unchecked_readers(const Situation& s) {
  if (!s.config.logical_slots.empty() || !s.cluster->status.unlisted_slots.empty()) return true;
  if (!s.config.synchronous_mode) return false;
  const auto& sync = s.cluster->sync;
  const auto has_home = [&](const NodeName& voter) { return sync.homes.contains(voter); };
  return !s.node->logical_slots.empty() || !std::ranges::all_of(sync.voters, has_home) ||
         std::ranges::any_of(s.cluster->members, [](const Member& member) {
           return has_data(member) && member.home.empty();
         });
}

bool promote(Plan& plan) {
  if (!plan.lock_held || plan.leads_standby || !plan.is_replica()) return false;
  if (!plan.f.guard_ready)
    return plan.say("not promoting yet, the guard is not ready: {}", plan.f.guard_problem);
  if (!lease::may_open_for_writes(plan))
    return plan.say("not promoting before the lease is renewed");
  // PostgreSQL does not change to a newer timeline during a promotion, and the other site's archive
  // may have one. An archive that hangs ends this wait, too.
  const auto& node = *plan.node;
  if (data::restores_other_site(plan)) {
    if (!plan.waits_until(node.observed_at + 200ms)) plan.observe();
    return plan.say("not promoting yet: this server still restores WAL from the archive, now at {}",
                    spilo::to_text(node.replayed));
  }
  const auto& term = plan.cluster->term;
  // Each grant of the lock reserves the number of one new timeline. If an earlier promotion has
  // used that number, request a new grant before this promotion. Otherwise the next leader might
  // begin another timeline with the same number. If the cluster followed an external server, leave
  // one more number out, because that server might have used it for its own promotion.
  const std::uint32_t others = term.follows_outside ? 1 : 0;
  const bool used = to_int(term.reserved) <= to_int(node.timeline) + others;
  // With `keeps_timeline`, the other members expect no promotion under this grant.
  if (used || term.keeps_timeline) {
    request_grant(plan, Amended{});
    return plan.say("reserving a timeline for our promotion");
  }
  // If commits are to wait for standbys, `sync` must name this node before the first commit. The
  // leader of a standby cluster is not named there. If it failed right after its promotion, a
  // standby without its commits could lead.
  if (plan.config.synchronous_mode && plan.cluster->sync.leader != plan.id.node) {
    request_grant(plan, Amended{});
    return plan.say("noting that no standby has every commit yet, before our promotion");
  }
  // PostgreSQL chooses the new timeline's number. Set a minimum only if a higher one is reserved.
  const bool raised = to_int(term.reserved) > to_int(node.timeline) + 1;
  Task task{.kind = TaskKind::promote,
            .timeline_min = raised ? term.reserved : TimelineId{},
            .reason = "we hold the lock",
            .others_may_be_ahead = has_unchecked_readers(plan) && !plan.mem.had_whole_log};
  // An operator may have stopped the replay on purpose, to rescue old rows.
  task.removes_target = !plan.named_in_failover() && !node.recovers_backup && !term.follows_outside;
  // A site that may have commits of its own must not connect to the external server. But it still
  // restores the rest of the archive.
  if (term.follows_outside && plan.outside == nullptr)
    task.upstream = term.own_history ? Upstream{.remote = true} : site::remote_of(plan.mem.outside);
  plan.start(std::move(task));
  for (const auto& name : duties::slots_to_copy(plan))
    plan.emit(Warn{fmt::format(
        "this server has no current copy of logical slot {}, so the slot's consumer can miss "
        "changes. Compare the consumer's data with this server's, or resynchronise them",
        name)});
  return plan.mention("promoted self to leader by acquiring session lock (token {})",
                      plan.cluster->leader->version.era);
}

bool lock_without_lease(Plan& plan) {
  if (!plan.lock_mine || plan.leads_standby) return false;
  return plan.say("the lock names us, waiting for the store to confirm it");
}

constexpr std::array primary_table = {
    RuleEntry{"handover-failed",
              "A handover is called off if PostgreSQL does not stop.",
              handover_failed},
    RuleEntry{"switchover",
              "A requested switchover begins once a suitable candidate has answered. Without one "
              "it is refused.",
              switchover,
              Logged::each},
    RuleEntry{"unguarded",
              "A primary without a working guard hands over if another member can lead.",
              unguarded},
    RuleEntry{"note-timeline",
              "The leader records the cluster's timeline in the store if the key history does not "
              "show it, and its own address if that has changed.",
              note_timeline},
    RuleEntry{"disk-full",
              "A primary whose disk is full hands over to a member that has room.",
              disk_full},
    RuleEntry{
        "disk-hangs", "A primary whose disk does not finish a write is reported.", disk_hangs},
    RuleEntry{"unconfirmed",
              "A leader whose commits wait for standbys that are silent hands over to one that "
              "reaches the others.",
              unconfirmed},
    RuleEntry{"demotion-refused",
              "A primary goes on if the external server lacks its commits, or does not lead.",
              demotion_refused},
    RuleEntry{"demote-cluster",
              "If the cluster is configured to follow an external server, its primary stops once "
              "that server can be followed.",
              demote_cluster,
              Logged::each},
    RuleEntry{"keep-lock", "The leader with the lock goes on.", keep_lock, Logged::each},
    RuleEntry{
        "keep-without-store",
        "If the store does not answer, the leader goes on until another node could take the lock.",
        keep_without_store},
    RuleEntry{"promotion-paused",
              "A standby leader that is to be promoted keeps the lock during a pause.",
              promotion_paused},
    RuleEntry{"give-back", "A node that holds the lock but can't lead releases it.", give_back},
    RuleEntry{"promote", "A replica that holds the lock is promoted.", promote},
    RuleEntry{"lock-without-lease",
              "A replica with the lock is not promoted until its lease is valid.",
              lock_without_lease},
};

}  // namespace

std::span<const RuleEntry> primary_rules() noexcept {
  return primary_table;
}

}  // namespace spilo::ha::rules
