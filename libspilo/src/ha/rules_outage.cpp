// Failsafe mode: while the store does not answer, the leader asks the other members to promise that
// they do not take the lock for some time. These promises replace its lease.
#include "plan.hpp"

namespace spilo::ha {
namespace {

// Returns the members whose promises the leader needs: those in the list that we last read from the
// key `failsafe`, and those in the lists that we have written to this key since.
std::map<NodeName, std::string> promisers(const Plan& plan) {
  auto all = *plan.cluster->failsafe;
  for (const auto& list : plan.mem.failsafe_offered)
    for (const auto& [name, url] : list) all[name] = url;
  return all;
}

// Whether `failsafe` lists this node, whichever of our writes the store has carried out.
bool is_listed(const Plan& plan) {
  const auto listed = [&](const auto& list) { return list.contains(plan.id.node); };
  return plan.cluster->failsafe && listed(*plan.cluster->failsafe) &&
         std::ranges::all_of(plan.mem.failsafe_offered, listed);
}

// Whether the store has just ended the session of our lock. A store that was emptied or restored may
// not grant the lock again before `reclaim_until`. The round of questions begins at once, and
// continues when the next session is open.
bool has_lost_session(const Plan& plan) {
  return !plan.lock_held && plan.now < plan.mem.reclaim_until &&
         (plan.f.session.empty() || plan.mem.failsafe_asked_at != TimePoint{});
}

// Whether this node can ask for promises that replace its lease: it leads, it is listed in
// `failsafe`, and its only problem is the store.
bool may_ask(Plan& plan) {
  if (!plan.failsafe_is_stored() || plan.unfenced() || !plan.writable || plan.f.stop_requested)
    return false;
  if (plan.cluster == nullptr || plan.mem.promises_given_up) return false;
  // After the deadline, an operator may have promoted a node that is not listed. A leader that needs no
  // promises must not extend its lease then.
  if (plan.deadline && plan.now >= *plan.deadline) return false;
  if (plan.leads_without_key()) return is_listed(plan);
  if (!plan.lock_mine) return false;
  // The lock must have been granted to this run of the agent. Otherwise a late write of the
  // previous run, such as a release of the lock, might still take effect in the store.
  const bool granted_to_us = plan.mem.last_term.number == plan.cluster->term.number ||
                             plan.cluster->leader->session == plan.f.session;
  if (!granted_to_us) return false;
  if (plan.store_speaks() && !has_lost_session(plan)) {
    // While the store answers, ask the other members for promises only if a renewal of the lease is
    // overdue.
    const auto overdue = plan.f.session_valid_until - plan.f.watchdog_margin -
                         times::left_if_renewed(plan.lease_length - plan.f.watchdog_margin);
    if (!plan.lock_held) return false;
    plan.wake_at(overdue);
    if (plan.now < overdue) return false;
  }
  return is_listed(plan);
}

// The time for which the other members are asked to promise. It is never longer than the ttl that
// the store has recorded with our grant of the lock. A member that restarts forgets its promise,
// but waits at least for that recorded ttl before it takes the lock.
Duration promise_ttl(const Plan& plan) {
  const auto granted = plan.cluster->term.ttl;
  return granted > Duration{} ? std::min(plan.t.ttl, granted) : plan.t.ttl;
}

void evaluate(Plan& plan) {
  // A member's promise starts when the question that it has answered was sent, and lasts for the ttl
  // in that question. A slow member may have answered an earlier question than the others.
  auto begin = plan.mem.failsafe_asked_at;
  for (const auto& [name, url] : promisers(plan)) {
    if (name == plan.id.node) continue;
    const auto answer = plan.f.failsafe_answers.find(name);
    if (answer == plan.f.failsafe_answers.end() || !answer->second.accepted) return;
    begin = std::min(begin, answer->second.asked_at);
  }
  if (begin < plan.mem.failsafe_since) return;
  const auto ttl = plan.mem.failsafe_asked_ttl;
  plan.mem.failsafe_until = begin + ttl - long_lease_margin(ttl);
  plan.mem.failsafe_asked_at = TimePoint{};
}

}  // namespace

void ask_failsafe(Plan& plan) {
  if (plan.lock_held) plan.mem.promises_given_up = false;
  if (!may_ask(plan)) {
    // While the store does not answer, still accept late answers to the last round of questions.
    // Once the store answers, the lease applies again, and the promises are no longer needed.
    if (plan.store_speaks()) plan.mem.failsafe_asked_at = TimePoint{};
    return;
  }
  if (plan.mem.failsafe_asked_at != TimePoint{}) evaluate(plan);
  const auto ttl = promise_ttl(plan);
  const auto safe = safe_until(plan.id, plan.f, plan.mem);
  plan.deadline = guard_deadline(plan.id, plan.f, plan.mem);
  const auto begin =
      safe - plan.f.watchdog_margin - times::promises_left(ttl - plan.f.watchdog_margin);
  if (plan.waits_until(begin)) return;
  // If a member has not promised, ask all members again.
  const auto again = plan.mem.failsafe_asked_at + times::promise_retry(ttl);
  if (plan.mem.failsafe_asked_at != TimePoint{} && plan.now < again) {
    plan.wake_at(again);
    return;
  }
  auto members = promisers(plan);
  members.erase(plan.id.node);
  plan.mem.patroni_bound_until = plan.now + plan.t.ttl + 1s;  // the question may arrive late
  // Earlier promises do not count if they were given for another ttl.
  if (plan.mem.failsafe_asked_at == TimePoint{} || plan.mem.failsafe_asked_ttl != ttl)
    plan.mem.failsafe_since = plan.now;
  plan.mem.failsafe_asked_at = plan.now;
  plan.mem.failsafe_asked_ttl = ttl;
  if (members.empty()) {
    plan.mem.failsafe_until = plan.now + ttl - long_lease_margin(ttl);
    plan.mem.failsafe_asked_at = TimePoint{};
    plan.deadline = guard_deadline(plan.id, plan.f, plan.mem);
    plan.wake_at(plan.now + times::renewal_period(ttl));
    return;
  }
  plan.wake_at(plan.now + times::promise_retry(ttl));
  note_unrecorded(plan);
  if (conn_url(plan.id, plan.f) != plan.cluster->term.conn_url)
    plan.mem.address_told_in = plan.cluster->term.version;
  plan.emit(AskFailsafe{.members = std::move(members),
                        .asked_at = plan.now,
                        .ttl = ttl,
                        .term = plan.cluster->term.number,
                        .slots = slot_positions(plan)});
}

namespace {

// Returns the node that has led after `question.leader`. Empty: this node knows of none.
NodeName successor(const Plan& plan, const FailsafeQuestion& question) {
  if (plan.cluster == nullptr || plan.restored) return {};
  const auto& term = plan.cluster->term;
  // The sender was granted the lock after our last read of the store, so we know of no later
  // leader.
  if (question.term > term.number) return {};
  // Another node was granted the lock after the sender. The sender might not know this, for example
  // because its machine was suspended.
  if (question.term != 0 && question.term < term.number && term.holder != question.leader)
    return term.holder.empty() ? plan.mem.last_leader : term.holder;
  // Another machine with the sender's name was granted the lock after the sender.
  if (question.term != 0 && question.term < term.number && !term.conn_url.empty() &&
      !question.conn_url.empty() && term.conn_url != question.conn_url)
    return term.holder;
  // Patroni's leaders do not write the key `term`, so consider the last leader that this node has
  // seen, too.
  const auto& last = plan.leader_other ? plan.cluster->leader->holder : plan.mem.last_leader;
  return last == question.leader ? NodeName() : last;
}

}  // namespace

void answer_failsafe(Plan& plan) {
  if (plan.node == nullptr) return;  // the server may turn out to be a primary
  for (const auto& question : plan.f.failsafe_questions) {
    // This node can't promise to leave the lock alone if it leads or is just taking the lock. If it
    // has not read the store for long, the lock still seems to be its own. A question from a later
    // grant shows that it is not.
    const bool lock_mine = plan.lock_mine && !plan.lock_is_old() &&
                           (question.term <= plan.cluster->term.number ||
                            plan.now < safe_until(plan.id, plan.f, plan.mem));
    const bool leads = plan.writable || lock_mine || plan.busy(InFlight::acquire);
    const auto next = successor(plan, question);
    if (leads || !next.empty()) {
      plan.reply(
          question.request, 500, leads ? "Running as a leader" : next.str() + " has led since");
      continue;
    }
    plan.reply(question.request, 200, "Accepted");
    auto& promise = plan.mem.promises[question.leader];
    promise.given = plan.now;
    // The leader relies on the ttl in its question, which can be longer than the one that this node
    // has read. So promise for the longer of the two. A new promise never shortens an earlier one.
    // A Patroni leader sends no ttl, and relies on its own.
    const auto asked_for = question.ttl > Duration{} ? question.ttl : plan.patroni_ttl();
    promise.until = std::max(promise.until, plan.now + std::max(plan.t.ttl, asked_for));
    // The leader can have a newer grant than this node has read.
    const auto known = plan.cluster != nullptr ? plan.cluster->term.number : 0;
    promise.term = std::max(question.term, known);
    promise.conn_url = question.conn_url;
  }
}

}  // namespace spilo::ha
