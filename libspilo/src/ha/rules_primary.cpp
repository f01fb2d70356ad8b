// Rules for the holder of the lock: switchover, manual failover, keeping the lock, promotion.
#include <array>

#include "plan.hpp"
#include "spilo/model/keys.hpp"

namespace spilo::ha {
namespace {

bool refuse(Plan& plan, std::string why) {
  write(plan, InFlight::failover, keys::failover, "{}", plan.cluster->failover.version);
  return plan.say("switchover refused: {}", why);
}

// The time until the scheduled switchover. Negative: its time has passed. Zero: it has no schedule.
Duration until_switchover(const Plan& plan) {
  const auto& at = plan.cluster->failover.scheduled_at;
  return at ? Duration(*at - plan.f.wall) : Duration{};
}

// Whether a handover must wait, because this node has not both read and written the store just now.
// Without the store, a stopped primary can't release its lock, and the cluster has no primary.
bool waits_for_store(Plan& plan, const NodeName& candidate) {
  // If the network drops large packets, only reads fail, and each renewal clears `store_problem`.
  if (plan.f.read_failed_at != TimePoint{})
    return plan.say("not handing the lock over to {}: this node can't read the store{}{}",
                    candidate.str(),
                    plan.f.store_problem.empty() ? "" : ": ",
                    plan.f.store_problem);
  // A slow read can take retry_timeout.
  if (plan.now >= plan.cluster->read_started + plan.t.retry_timeout + 1s) {
    plan.read_store();
    return plan.say("reading the store before handing the lock over to {}", candidate.str());
  }
  // The grant of the lock counts as a write, unless the first write of the member key hangs.
  const bool hangs = plan.busy(InFlight::publish) && plan.now >= plan.f.lock_changed_at + 1s;
  const bool just_locked = plan.mem.published_at == TimePoint{} && !hangs;
  const bool published =
      plan.mem.published_session == plan.f.session && plan.now < plan.mem.published_at + 1s;
  if (plan.f.store_answers && (just_locked || published)) return false;
  plan.must_publish = true;
  // Each read clears `store_problem`, so the message omits it. warn_if_refused() logs the error.
  return plan.say("waiting until the store takes a write, before handing the lock over to {}",
                  candidate.str());
}

// Stops the server for a handover. If `named` is empty, any member with the whole log may lead.
void hand_over(Plan& plan, const NodeName& named) {
  plan.mem.handover = Handover{.candidate = named, .started = plan.now};
  plan.start(Task{
      .kind = TaskKind::stop,
      .checkpoint_first = true,
      .reason = "the lock is handed over to " + (named.empty() ? "another member" : named.str())});
}

// Names the next leader in a message. Without a named candidate, an election chooses it.
std::string next_leader(const Plan& plan, const PeerStatus& fit) {
  return fit.node.str() + (plan.request.candidate.empty() ? " or another member" : "");
}

// When the switchover was to begin: when this node saw the request, or at its scheduled time.
TimePoint due_since(const Plan& plan) {
  const auto& at = plan.cluster->failover.scheduled_at;
  const auto seen = plan.mem.request_seen_at;
  return at ? std::max<TimePoint>(seen, plan.now - (plan.f.wall - *at)) : seen;
}

// Hands a standby cluster over. It may be promoted immediately afterwards, and the external server
// may be gone by then. So the next leader must have everything that this server has received.
bool hand_standby_over(Plan& plan) {
  // Use only a WAL position that was observed after the request and after its scheduled time.
  const auto begun = due_since(plan);
  if (plan.node->observed_at < begun) {
    plan.observe();
    return plan.say("switchover: reading PostgreSQL's WAL position before giving the lock away");
  }
  const auto candidates = find_candidate(plan,
                                         plan.cluster->failover.candidate,
                                         plan.node->end_of_wal_files(),
                                         plan.node->observed_at);
  if (candidates.best != nullptr) {
    if (waits_for_store(plan, candidates.best->node)) return true;
    plan.release();
    return plan.say("switchover: giving the lock of the standby leader away, {} can lead",
                    next_leader(plan, *candidates.best));
  }
  const auto patience = begun + times::lasting_problem(plan.t.loop_wait);
  if (candidates.waiting_for.empty() && plan.now >= patience)
    return refuse(plan, candidates.problems);
  // Observe PostgreSQL again after a while. After each observation, the members are asked again.
  if (!plan.waits_until(plan.node->observed_at + times::observe_changes) &&
      candidates.waiting_for.empty())
    plan.observe();
  return plan.say(
      "switchover: waiting for a member that has received everything: {}",
      candidates.waiting_for.empty() ? candidates.problems : candidates.waiting_for.str());
}

// Returns why the candidate can't receive the end of this server's log now. Empty if it can. This
// server must not be stopped before: it would have to start again as the primary.
std::string cannot_receive(const Plan& plan, const PeerStatus& candidate) {
  if (candidate.busy)
    return fmt::format("the server of {} is being restarted or copied", candidate.node.str());
  // A manual failover permits a candidate that lacks the end of the log.
  if (plan.cluster->failover.leader.empty()) return {};
  // Patroni's nodes do not all tell whether they stream. Their `home` is empty.
  const auto* member = plan.cluster->member(candidate.node);
  const bool restores = member != nullptr && member->replication_state == "in archive recovery";
  if (candidate.streaming || restores || candidate.home.empty()) return {};
  return fmt::format("{} receives no WAL: check the server that it follows, and its own log",
                     candidate.node.str());
}

// Returns true if the candidate runs Patroni, and would not take the lock yet.
bool waits_for_promise(Plan& plan, const PeerStatus& candidate) {
  const auto bound = plan.mem.patroni_bound_until;
  if (!candidate.home.empty() || !plan.waits_until(bound)) return false;
  return plan.say(
      "switchover: {} runs Patroni, and keeps its failsafe promise to this leader for another "
      "{:.1f}s",
      candidate.node.str(),
      in_seconds(bound - plan.now));
}

bool switchover(Plan& plan) {
  const auto& request = plan.cluster->failover;
  const bool leads = plan.node->accepts_writes() || (plan.leads_standby && plan.node->running());
  if (!plan.lock_held || !leads || !request.requested() || plan.mem.handover) return false;
  if (request.version == plan.mem.served_request) return false;  // fulfilled by our grant
  const auto left = until_switchover(plan);
  if (request.scheduled_at && plan.paused) return false;
  if (left > Duration{}) {
    plan.wake_at(plan.now + left);
    return false;
  }
  if (request.scheduled_at && -left > times::late_schedule(plan.t.loop_wait))
    return refuse(plan, fmt::format("it was scheduled for {:.0f}s ago", in_seconds(-left)));
  if (!request.leader.empty() && request.leader != plan.id.node)
    return refuse(plan, fmt::format("{} does not lead, this node does", request.leader.str()));
  if (request.candidate == plan.id.node) return refuse(plan, "this node is the leader already");
  if (request.candidate.empty() && plan.paused)
    return refuse(plan, "paused, and no candidate is named");

  const auto since = std::max(due_since(plan), plan.mem.started_at);
  // Ask a Patroni node only once during its promise, because one slow answer ends the switchover.
  if (plan.now < plan.mem.patroni_bound_until && !plan.leads_standby && !plan.disk_hangs()) {
    const auto first = find_candidate(plan, request.candidate, Lsn{}, since);
    if (first.best != nullptr && waits_for_promise(plan, *first.best)) return true;
  }
  // The candidate can fail while the switchover waits, so ask it again in each round.
  const auto round = times::round_start(since, times::least_round, plan.now);
  const auto candidates =
      find_candidate(plan, request.candidate, plan.within_lag_of(plan.node->last_lsn()), round);
  const auto& name = candidates.best != nullptr ? candidates.best->node : candidates.waiting_for;
  if (name.empty()) return refuse(plan, candidates.problems);
  // While the store fails or hangs, do not log the steps of each round.
  const bool store_in_doubt = plan.f.read_failed_at != TimePoint{} ||
                              plan.mem.published_session.empty() || plan.busy(InFlight::publish);
  if (store_in_doubt && waits_for_store(plan, name)) return true;
  if (candidates.best == nullptr)
    return plan.say("switchover: asking {} whether it can lead", name.str());
  // The orderly stop would hang. A manual failover is left to the rule makes-room, except in pause.
  if (plan.disk_hangs() && (plan.paused || !request.leader.empty()))
    return refuse(plan,
                  fmt::format("{}. {}`spiloctl failover --candidate {}` does not wait for the disk",
                              plan.disk_problem(),
                              plan.paused ? "Resume the cluster first. Then " : "",
                              candidates.best->node.str()));
  if (plan.disk_hangs())
    return plan.say("manual failover: PostgreSQL is ended soon. {}", plan.disk_problem());
  // There is nothing to stop in a standby cluster, because no client can write here.
  if (plan.leads_standby) return hand_standby_over(plan);
  if (auto why = cannot_receive(plan, *candidates.best); !why.empty()) {
    if (plan.now >= since + times::lasting_problem(plan.t.loop_wait))
      return refuse(plan, std::move(why));
    ask_again(plan, candidates.best->node, times::observe_changes);
    return plan.say("switchover: waiting for the candidate: {}", why);
  }
  if (waits_for_promise(plan, *candidates.best) || waits_for_store(plan, name)) return true;
  hand_over(plan, request.candidate);
  return plan.say("{}: demoting myself, {} can lead",
                  request.leader.empty() ? "manual failover" : "switchover",
                  next_leader(plan, *candidates.best));
}

// Ends a handover if PostgreSQL still runs, and this node still holds the lock.
bool handover_failed(Plan& plan) {
  if (!plan.mem.handover || !plan.lock_held || plan.node->down()) return false;
  const auto& last = plan.f.last_task;
  plan.mem.handover.reset();
  auto why = last && last->failure ? "PostgreSQL did not stop: " + last->failure->text()
                                   : std::string("PostgreSQL is running again");
  if (!plan.request.requested()) return plan.say("not handing the lock over: {}", why);
  return refuse(plan, std::move(why));
}

bool outside_was_asked(const Plan& plan) {
  return plan.f.outside_asked_at != TimePoint{} && !plan.busy(InFlight::ask_outside);
}

// Whether this primary must first try to follow the external server in `standby_cluster`. If that
// has failed, it may hand over once the external server was asked and does not lead, or once the
// store says that this cluster goes on beside it: see note_going_on().
bool demotion_comes_first(const Plan& plan) {
  if (plan.outside == nullptr || plan.paused || plan.goes_on_beside()) return false;
  return !outside_was_asked(plan) || plan.f.outside_leads;
}

// Whether a later rule tries again to follow the external server. So a rule that only reports a
// problem must not decide.
bool retries_demotion(const Plan& plan) {
  return plan.outside != nullptr && !plan.paused && plan.mem.demotion_refused.empty();
}

// The guard kills PostgreSQL if the agent hangs and its lease expires. So a primary without a guard
// hands over. If no other member can lead, the primary continues without a guard.
bool unguarded(Plan& plan) {
  if (!plan.guard_missing() || plan.paused || plan.mem.handover) return false;
  if (!plan.leads_as_primary() || demotion_comes_first(plan)) return false;
  const auto round = plan.unguarded_round();
  plan.wake_at(round + plan.t.loop_wait);
  // Without a guard this server can't start again if the handover fails. So the candidate must
  // already have all WAL that this server has flushed.
  const auto since = std::max(round, plan.node->observed_at);
  const auto candidates = find_candidate(plan, {}, plan.node->flushed, since);
  if (candidates.best == nullptr && retries_demotion(plan)) return false;
  if (candidates.best == nullptr)
    return plan.say(
        "leading without a guard, so nothing ends PostgreSQL in time if this agent hangs ({}); {}",
        plan.f.guard_problem,
        candidates.waiting_for.empty()
            ? "no other node can lead: " + candidates.problems
            : fmt::format("asking {} whether it can lead", candidates.waiting_for.str()));
  if (waits_for_store(plan, candidates.best->node)) return true;
  hand_over(plan, {});
  return plan.say(
      "demoting myself, no guard can be started here ({}); {} or another member can lead",
      plan.f.guard_problem,
      candidates.best->node.str());
}

// Records our timeline if it has a higher number than the store expects. Otherwise the other nodes
// would take it for the timeline of a Patroni leader: see note_outdated_term().
//
// `beside`: also records that this primary goes on beside the external server. Otherwise the next
// leader would ask that server, and accept no writes if it leads.
void note_going_on(Plan& plan, bool beside) {
  const auto& term = plan.cluster->term;
  const bool stays = beside || plan.goes_on_beside();
  const bool noted = plan.node->timeline <= std::max(term.timeline, term.reserved) &&
                     term.beside == (stays ? plan.outside->endpoint() : std::string());
  if (!noted && plan.lock_view_current() && !plan.busy(InFlight::acquire))
    plan.take_lock(plan.cluster->leader->version, {}, beside);
}

// Asks the external server whether it leads, too. Until it leads, this primary must not record that
// it goes on beside it: the other site can be promoted later, while all nodes of this site are
// down. For the same reason this record is deleted once the server is a standby. So while there is
// a record, or if the server was starting, it is asked every minute. Otherwise it is asked once.
void ask_whether_outside_leads(Plan& plan) {
  const auto& asked_at = plan.f.outside_asked_at;
  const bool repeats = plan.goes_on_beside() || plan.f.outside_starts_since != TimePoint{};
  const auto again = repeats ? asked_at + 1min : TimePoint::max();
  if (asked_at != TimePoint{} && plan.now < again)
    plan.wake_at(again);
  else if (!plan.outside->host.empty())
    ask_outside(plan);
}

// After this primary has refused to follow the external server, it does not try again until
// `standby_cluster` changes: each attempt interrupts the service.
bool demotion_refused(Plan& plan) {
  if (plan.outside == nullptr || plan.mem.demotion_refused.empty()) return false;
  if (plan.paused || !plan.leads_as_primary()) return false;
  const bool is_member = member_as_outside(plan) != nullptr;
  if (!is_member) ask_whether_outside_leads(plan);
  note_going_on(plan, is_member || (outside_was_asked(plan) && plan.f.outside_leads));
  return plan.say("going on as the primary, though standby_cluster is set: {}",
                  plan.mem.demotion_refused);
}

// The configuration tells this cluster to follow an external server. That might be a mistake, so
// the primary is stopped only after the external server has answered and has this cluster's
// history.
bool demote_cluster(Plan& plan) {
  if (plan.outside == nullptr || plan.paused || !plan.leads_as_primary()) return false;
  if (const auto* member = member_as_outside(plan)) {
    plan.mem.demotion_refused =
        fmt::format("it names {}, a member of this cluster", member->name.str());
    return demotion_refused(plan);
  }
  const auto* failed = plan.failed_task(TaskKind::stop);
  if (failed && failed->task.upstream.remote &&
      plan.waits_until(failed->finished + std::max<Duration>(plan.t.loop_wait, 2s))) {
    ask_whether_outside_leads(plan);
    note_going_on(plan, false);
    return plan.say("going on as the primary, though standby_cluster is set: {}",
                    failed->failure->text());
  }
  auto upstream = remote_of(*plan.outside);
  auto& until = plan.mem.hand_over_outside_until;
  until = std::min<TimePoint>(until, plan.now + times::hand_over_outside);
  upstream.may_take_over = plan.now < until;
  plan.start(Task{.kind = TaskKind::stop,
                  .upstream = std::move(upstream),
                  .checkpoint_first = true,
                  .reason = "standby_cluster is set"});
  return plan.say("demoting this cluster: it is to follow {}",
                  plan.outside->host.empty() ? "an archive" : plan.outside->host);
}

// Whether our timeline has a higher number than the store shows. The store's key `history` names
// only the timeline from which ours branched off, and its readers add 1 to that number. If our
// promotion has skipped some numbers, a member on a timeline with a skipped number would seem new
// enough to lead.
bool skipped_numbers(const Plan& plan) {
  const auto& known = plan.cluster->history;
  const auto& lines = plan.node->history;
  if (!known || known->empty() || lines.empty()) return false;
  return known->back().timeline == lines.back().timeline &&
         plan.cluster->newest_timeline() < plan.node->timeline;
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
  plan.take_lock(plan.cluster->leader->version);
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
        find_candidate(plan, member.name, plan.node->flushed, plan.node->observed_at);
    if (candidates.best != nullptr) {
      if (waits_for_store(plan, member.name)) return true;
      plan.mem.disk_full_left_at = plan.now;
      hand_over(plan, member.name);
      plan.mem.handover->disk_full = true;
      return plan.say("demoting myself, the disk is full; {} has room and can lead",
                      member.name.str());
    }
    if (!candidates.waiting_for.empty()) asked = candidates.waiting_for;
  }
  if (!asked.empty() || retries_demotion(plan)) return false;
  return plan.say(
      "the disk is full, so writes fail, and no other member with free disk space can lead. Free "
      "some space here");
}

// Only reports the problem: makes_room() ends the primary if the disk is not back soon.
bool disk_hangs(Plan& plan) {
  if (!plan.lock_held || !plan.disk_hangs() || demotion_comes_first(plan)) return false;
  if (plan.paused)
    return plan.say("{}. No other member takes over, because the cluster is paused",
                    plan.disk_problem());
  return plan.say(
      "{}. After primary_start_timeout ({:.0f}s) another member takes over if it can. "
      "`spiloctl failover --candidate NAME` hurries this",
      plan.disk_problem(),
      in_seconds(plan.config.primary_start_timeout));
}

// Returns a synchronous standby that can lead without this node. It reports that it does not reach
// this node, but reaches enough other members to know every acknowledged commit. If there is no
// such standby, returns null, because the network fault might be elsewhere.
const Member* leads_without_us(const Plan& plan) {
  const auto& sync = plan.cluster->sync;
  for (const auto& member : plan.cluster->members) {
    if (member.name == plan.id.node || member.state != "running") continue;
    if (member.tags.nofailover || member.unguarded) continue;
    const auto& reaches = member.reaches;
    if (reaches.empty() || std::ranges::count(reaches, plan.id.node) > 0) continue;
    const auto votes =
        std::ranges::count_if(reaches, [&](const NodeName& other) { return sync.names(other); });
    const int own_vote = sync.names(member.name) ? 1 : 0;
    if (has_all_commits(plan, member.name) && votes + own_vote > sync.quorum) return &member;
  }
  return nullptr;
}

bool unconfirmed(Plan& plan) {
  if (!plan.mem.unconfirmed || !plan.lock_mine || !plan.node->accepts_writes()) return false;
  // Without the store, a leader can neither replace a standby nor hand over.
  if (!plan.lock_held)
    return plan.say("{}. This leader can't choose another standby without the store",
                    plan.mem.sync_problem);
  if (demotion_comes_first(plan)) return false;
  // Each attempt to hand over interrupts the service. If no other node takes the lock, this node
  // leads again, and waits ten minutes before the next attempt.
  constexpr Duration pause_between = 10min;
  const auto last = plan.mem.unconfirmed_left_at;
  const bool may_leave = last == TimePoint{} || plan.now >= last + pause_between;
  const auto* candidate = plan.paused || !may_leave ? nullptr : leads_without_us(plan);
  if (candidate == nullptr) return !retries_demotion(plan) && plan.say("{}", plan.mem.sync_problem);
  if (waits_for_store(plan, candidate->name)) return true;
  plan.mem.unconfirmed_left_at = plan.now;
  plan.mem.handover =
      Handover{.candidate = candidate->name, .started = plan.now, .unconfirmed = true};
  plan.start(
      Task{.kind = TaskKind::stop,
           .reason = "no standby confirms commits here, but the other members reach each other"});
  return plan.say("demoting myself: {}, and {} reaches other members, but not this node",
                  plan.mem.sync_problem,
                  candidate->name.str());
}

bool keep_lock(Plan& plan) {
  if (!plan.leads_as_primary()) return false;
  const bool commits_wait =
      plan.mem.too_few_standbys_since != TimePoint{} || !plan.node->problem.empty() ||
      std::ranges::any_of(plan.node->wal_senders,
                          [&](const WalSender& sender) { return is_silent(plan, sender); });
  if ((!plan.config.synchronous_mode || plan.mem.sync_names_failed || commits_wait) &&
      !plan.mem.sync_problem.empty())
    return plan.say("{}", plan.mem.sync_problem);
  return plan.say("no action. I am ({}), the leader with the lock", plan.id.node.str());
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
  return plan.say("paused: this standby leader is promoted after `spiloctl resume`");
}

bool give_back(Plan& plan) {
  if (!plan.lock_mine || plan.leads_standby || !plan.is_replica()) return false;
  if (plan.paused && plan.request.candidate != plan.id.node) {
    // A person has made the paused primary a replica, so `status` must not name it any longer.
    const bool named = plan.cluster->status.paused == plan.id.node;
    plan.release(named ? codec::dump_status(status_after(plan)) : std::string());
    return plan.say("removed leader lock because postgres is not running as primary");
  }
  if (plan.guard_missing()) {
    plan.release();
    return plan.say("giving the lock away: no guard can be started here: {}", plan.f.guard_problem);
  }
  const auto* last = plan.failed_task(TaskKind::promote);
  const bool failed = last && plan.mem.promote_failed_at >= plan.f.lock_changed_at;
  if (!failed && !plan.timeline_too_old()) return false;
  if (plan.timeline_too_old()) plan.mem.promote_failed_at = plan.now;
  plan.release();
  if (failed)
    return plan.say("giving the lock away: the promotion failed: {}", last->failure->text());
  return plan.say("giving the lock away: our timeline {} is older than the cluster's {}",
                  to_int(plan.node->timeline),
                  to_int(plan.cluster_timeline()));
}

bool promote(Plan& plan) {
  if (!plan.lock_held || plan.leads_standby || !plan.is_replica()) return false;
  if (!plan.f.guard_ready)
    return plan.say("not promoting yet, the guard is not ready: {}", plan.f.guard_problem);
  if (!plan.may_open_for_writes()) return plan.say("not promoting before the lease is renewed");
  // PostgreSQL does not change to a newer timeline during a promotion, and the other site's archive
  // may have one. An archive that hangs ends this wait, too.
  const auto& node = *plan.node;
  if (restores_other_site(plan)) {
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
  if (used || term.keeps_timeline || plan.lost_standby_term()) {
    plan.take_lock(plan.cluster->leader->version);
    return plan.say("reserving a timeline for our promotion");
  }
  // If commits are to wait for standbys, `sync` must name this node before the first commit. The
  // leader of a standby cluster is not named there. If it failed right after its promotion, a
  // standby without its commits could lead.
  if (plan.config.synchronous_mode && plan.cluster->sync.leader != plan.id.node) {
    plan.take_lock(plan.cluster->leader->version);
    return plan.say("noting that no standby has every commit yet, before our promotion");
  }
  // PostgreSQL chooses the new timeline's number. Set a minimum only if a higher one is reserved.
  const bool raised = to_int(term.reserved) > to_int(node.timeline) + 1;
  // A logical reader may have WAL that this server lacks, and skips commits before its position.
  const bool has_readers = plan.config.synchronous_mode || !plan.config.logical_slots.empty();
  Task task{.kind = TaskKind::promote,
            .timeline_min = raised ? term.reserved : TimelineId{},
            .reason = "we hold the lock",
            .others_may_be_ahead = has_readers && !plan.mem.had_whole_log};
  // An operator may have stopped the replay on purpose, to rescue old rows.
  task.removes_target = !plan.named_in_failover() && !node.recovers_backup && !term.follows_outside;
  // A site that may have commits of its own must not connect to the external server. But it still
  // restores the rest of the archive.
  if (term.follows_outside && plan.outside == nullptr)
    task.upstream = term.own_history ? Upstream{.remote = true} : remote_of(plan.mem.outside);
  plan.start(std::move(task));
  for (const auto& name : slots_to_copy(plan))
    plan.emit(Warn{fmt::format(
        "this server has no usable copy of logical slot {}, so the slot's reader can miss changes. "
        "Compare the reader's data with this server's, or copy them anew",
        name)});
  return plan.say("promoted self to leader by acquiring session lock (token {})",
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
              Outcome::varies},
    RuleEntry{"unguarded",
              "A primary without a working guard hands over if another member can lead.",
              unguarded,
              Outcome::needs_operator},
    RuleEntry{"note-timeline",
              "The leader records the cluster's timeline in the store if the key history does not "
              "show it, and its own address if that has changed.",
              note_timeline},
    RuleEntry{"disk-full",
              "A primary whose disk is full hands over to a member that has room.",
              disk_full,
              Outcome::needs_operator},
    RuleEntry{"disk-hangs",
              "A primary whose disk does not finish a write is reported.",
              disk_hangs,
              Outcome::needs_operator},
    RuleEntry{"unconfirmed",
              "A leader whose commits wait for standbys that are silent hands over to one that "
              "reaches the others.",
              unconfirmed,
              Outcome::needs_operator},
    RuleEntry{"demotion-refused",
              "A primary goes on if the external server lacks its commits, or does not lead.",
              demotion_refused},
    RuleEntry{"demote-cluster",
              "If the cluster is configured to follow an external server, its primary stops once "
              "that server can be followed.",
              demote_cluster,
              Outcome::varies},
    RuleEntry{"keep-lock", "The leader with the lock goes on.", keep_lock, Outcome::varies},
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

}  // namespace spilo::ha
