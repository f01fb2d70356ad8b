// Rules for a primary whose cluster is configured to follow an external server.
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

bool outside_was_asked(const Situation& s) {
  return s.f.outside_asked_at != TimePoint{} && !s.busy(InFlight::ask_outside);
}

// Records our timeline if it has a higher number than the store expects. Otherwise the other nodes
// would take it for the timeline of a Patroni leader: see note_outdated_term().
//
// `beside`: also records that this primary goes on beside the external server. Otherwise the next
// leader would ask that server, and accept no writes if it leads.
void note_going_on(Plan& plan, bool beside) {
  const auto& term = plan.cluster->term;
  const bool stays = beside || site::goes_on_beside(plan);
  const bool noted = plan.node->timeline <= std::max(term.timeline, term.reserved) &&
                     term.beside == (stays ? plan.outside->endpoint() : std::string());
  if (!noted && plan.lock_view_current() && !plan.busy(InFlight::acquire))
    request_grant(plan, Amended{.beside = beside});
}

// Asks the external server whether it leads, too. Until it leads, this primary must not record that
// it goes on beside it: the other site can be promoted later, while all nodes of this site are
// down. For the same reason this record is deleted once the server is a standby. So while there is
// a record, or if the server was starting, it is asked every minute. Otherwise it is asked once.
void ask_whether_outside_leads(Plan& plan) {
  const auto& asked_at = plan.f.outside_asked_at;
  const bool repeats = site::goes_on_beside(plan) || plan.f.outside_starts_since != TimePoint{};
  const auto again = repeats ? asked_at + 1min : TimePoint::max();
  if (asked_at != TimePoint{} && plan.now < again)
    plan.wake_at(again);
  else if (!plan.outside->host.empty())
    site::ask_outside(plan);
}

}  // namespace

bool demotion_comes_first(const Situation& s) {
  if (s.outside == nullptr || s.paused || site::goes_on_beside(s)) return false;
  return !outside_was_asked(s) || s.f.outside_leads;
}

bool retries_demotion(const Situation& s) {
  return s.outside != nullptr && !s.paused && s.mem.demotion_refused.empty();
}

// After this primary has refused to follow the external server, it does not try again until
// `standby_cluster` changes: each attempt interrupts the service.
bool demotion_refused(Plan& plan) {
  if (plan.outside == nullptr || plan.mem.demotion_refused.empty()) return false;
  if (plan.paused || !plan.leads_as_primary()) return false;
  const bool is_member = site::member_as_outside(plan) != nullptr;
  if (!is_member) ask_whether_outside_leads(plan);
  note_going_on(plan, is_member || (outside_was_asked(plan) && plan.f.outside_leads));
  return plan.alert("going on as the primary, though standby_cluster is set: {}",
                    plan.mem.demotion_refused);
}

// The configuration tells this cluster to follow an external server. That might be a mistake, so
// the primary is stopped only after the external server has answered and has this cluster's
// history.
bool demote_cluster(Plan& plan) {
  if (plan.outside == nullptr || plan.paused || !plan.leads_as_primary()) return false;
  if (const auto* member = site::member_as_outside(plan)) {
    site::refuse_demotion(plan.memory,
                          fmt::format("it names {}, a member of this cluster", member->name.str()));
    return demotion_refused(plan);
  }
  const auto* failed = plan.failed_task(TaskKind::stop);
  if (failed && failed->task.upstream.remote &&
      plan.waits_until(failed->finished + std::max<Duration>(plan.t.loop_wait, 2s))) {
    ask_whether_outside_leads(plan);
    note_going_on(plan, false);
    return plan.alert("going on as the primary, though standby_cluster is set: {}",
                      failed->failure->text());
  }
  auto upstream = site::remote_of(*plan.outside);
  upstream.may_take_over = site::begin_demotion(plan, plan.memory);
  plan.start(Task{.kind = TaskKind::stop,
                  .upstream = std::move(upstream),
                  .checkpoint_first = true,
                  .reason = "standby_cluster is set",
                  .hold = HoldMode::usual});
  return plan.say("demoting this cluster: it is to follow {}",
                  plan.outside->host.empty() ? "an archive" : plan.outside->host);
}

// Records in the key `term` that the cluster follows an external server. After a migration from
// Patroni this record is missing, because Patroni's leaders do not write `term`. The record also
// says whether the cluster has commits that the external server may lack.
bool note_standby(Plan& plan) {
  const auto& term = plan.cluster->term;
  if (!plan.leads_standby || !plan.lock_held) return false;
  const bool noted = term.follows_outside && (term.own_history ? !site::streams_from_outside(plan)
                                                               : !site::keeps_from_outside(plan));
  // A restored external server can begin a timeline with the same number at another position.
  const auto began = data::timeline_began(plan, plan.id.node, plan.node->timeline);
  const bool differs =
      plan.node->timeline != term.followed || (began != Lsn{} && began != term.followed_began);
  const bool moved = term.followed != TimelineId{} && site::streams_from_outside(plan) && differs;
  // This leader has restored the other site's timeline from an archive, so `status` has a position
  // on that timeline. Record the timeline, or lags_behind() would let no member on it lead.
  const bool from_archive = term.own_history && data::has_left_timeline_after(plan, term.lsn);
  if (noted && !moved && !from_archive) return false;
  request_grant(plan, Amended{});
  return plan.say("noting that this cluster follows an external server");
}

// Records in the store that the cluster follows the external server, which can be on a lower
// timeline than ours. From then on, a member on a lower timeline can lead, too. Our timeline number
// stays reserved, so a later promotion begins a higher one.
bool note_following(Plan& plan) {
  const bool was_primary = plan.standby != nullptr && plan.is_primary();
  if (!plan.lock_mine || !plan.node->down() || !(site::stopped_to_follow(plan) || was_primary))
    return false;
  const auto& term = plan.cluster->term;
  if (term.follows_outside && term.reserved > plan.node->timeline) return false;
  // Only the files of this data directory show that the cluster had a primary of its own, and
  // following the external server may overwrite them. So wait until the store has recorded it.
  if (!plan.lock_held)
    return plan.say("waiting for the store before following the external server: {}",
                    plan.f.store_problem);
  request_grant(plan, Amended{});
  return plan.say("noting that this cluster follows an external server");
}

// After a failure of this site, the other site may have been promoted. If the configuration now
// names the other site as the external server, this cluster must not have a primary of its own
// again. So before this node opens its server for writes, it asks the external server whether it
// leads. If there is no answer, this node opens its server: a mistake in the configuration must not
// stop the cluster.
bool yield_to_outside(Plan& plan) {
  const auto& node = *plan.node;
  const bool opens =
      node.down() ? was_in_production(node) : node.has_started() && plan.is_replica();
  if (!opens || !plan.lock_held || plan.mem.handover) return false;
  // During a pause only a named candidate is promoted. That candidate must ask, too.
  if (plan.paused && plan.request.candidate != plan.id.node) return false;
  if (plan.outside == nullptr || plan.standby != nullptr || plan.outside->host.empty() ||
      site::goes_on_beside(plan))
    return false;
  // A starting server does not tell its role yet. Do not wait for long: it may need our WAL.
  const auto& asked_at = plan.f.outside_asked_at;
  const auto starts = plan.f.outside_starts_since;
  const bool waits = starts != TimePoint{} && plan.now < starts + plan.t.retry_timeout;
  const auto again = asked_at + (waits ? 1s : times::answer_of_outside);
  const bool old = asked_at == TimePoint{} || plan.now >= again;
  if (old) site::ask_outside(plan);
  if (old || waits || plan.busy(InFlight::ask_outside)) {
    plan.wake_at(again);
    return plan.say("asking {} whether it leads, because standby_cluster is set",
                    plan.outside->host);
  }
  if (!plan.f.outside_leads) return false;
  request_grant(plan, Amended{});
  return plan.say("{} leads, and standby_cluster names it: this cluster follows that server",
                  plan.outside->host);
}

}  // namespace spilo::ha::rules
