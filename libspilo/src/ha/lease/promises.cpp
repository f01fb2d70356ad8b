// Failsafe mode: while the store does not answer, the leader asks the other members to promise that
// they do not take the lock for some time. These promises replace its lease.
#include "lease/lease.hpp"

namespace spilo::ha::lease {
namespace {

// Returns the members whose promises the leader needs: those in the list that we last read from the
// key `failsafe`, and those in the lists that we have written to this key since.
std::map<NodeName, std::string> promisers(const Situation& s) {
  auto all = *s.cluster->failsafe;
  for (const auto& list : s.mem.failsafe_offered)
    for (const auto& [name, url] : list) all[name] = url;
  return all;
}

// Whether `failsafe` lists this node, whichever of our writes the store has carried out.
bool is_listed(const Situation& s) {
  const auto listed = [&](const auto& list) { return list.contains(s.id.node); };
  return s.cluster->failsafe && listed(*s.cluster->failsafe) &&
         std::ranges::all_of(s.mem.failsafe_offered, listed);
}

// Whether the store has just ended the session of our lock. A store that was emptied or restored
// may not grant the lock again before `reclaim_until`. The round of questions begins at once, and
// continues when the next session is open.
bool has_lost_session(const Situation& s) {
  return !s.lock_held && s.now < s.mem.reclaim_until &&
         (s.f.session.empty() || s.mem.failsafe_asked_at != TimePoint{});
}

// Whether this node can ask for promises that replace its lease: it leads, it is listed in
// `failsafe`, and its only problem is the store.
bool may_ask(Inquiry& s) {
  if (!s.failsafe_is_stored() || s.unfenced() || !s.writable || s.f.stop_requested) return false;
  if (s.cluster == nullptr || s.mem.promises_given_up) return false;
  // After the deadline, an operator may have promoted a node that is not listed. A leader that
  // needs no promises must not extend its lease then.
  if (s.deadline && s.now >= *s.deadline) return false;
  if (leads_without_key(s)) return is_listed(s);
  if (!s.lock_mine) return false;
  // The lock must have been granted to this run of the agent. Otherwise a late write of the
  // previous run, such as a release of the lock, might still take effect in the store.
  const bool granted_to_us =
      s.mem.last_term.number == s.cluster->term.number || s.cluster->leader->session == s.f.session;
  if (!granted_to_us) return false;
  if (s.store_speaks() && !has_lost_session(s)) {
    // While the store answers, ask the other members for promises only if a renewal of the lease is
    // overdue.
    const auto overdue = s.f.session_valid_until - s.f.watchdog_margin -
                         times::left_if_renewed(s.lease_length - s.f.watchdog_margin);
    if (!s.lock_held) return false;
    s.wake_at(overdue);
    if (s.now < overdue) return false;
  }
  return is_listed(s);
}

// The time for which the other members are asked to promise. It is never longer than the ttl that
// the store has recorded with our grant of the lock. A member that restarts forgets its promise,
// but waits at least for that recorded ttl before it takes the lock.
Duration promise_ttl(const Situation& s) {
  const auto granted = s.cluster->term.ttl;
  return granted > Duration{} ? std::min(s.t.ttl, granted) : s.t.ttl;
}

// Extends `failsafe_until` once all members have promised.
void count_promises(const Situation& s, Writable<Memory> memory) {
  // A member's promise starts when the question that it has answered was sent, and lasts for the
  // ttl in that question. A slow member may have answered an earlier question than the others.
  auto begin = s.mem.failsafe_asked_at;
  for (const auto& [name, url] : promisers(s)) {
    if (name == s.id.node) continue;
    const auto answer = s.f.failsafe_answers.find(name);
    if (answer == s.f.failsafe_answers.end() || !answer->second.accepted) return;
    begin = std::min(begin, answer->second.asked_at);
  }
  if (begin < s.mem.failsafe_since) return;
  const auto ttl = s.mem.failsafe_asked_ttl;
  owned(memory).failsafe_until = begin + ttl - long_lease_margin(ttl);
  owned(memory).failsafe_asked_at = TimePoint{};
}

}  // namespace

void drop_promises(Writable<Memory> memory) {
  owned(memory).failsafe_until = owned(memory).failsafe_asked_at = TimePoint{};
}

void give_up_promises(Writable<Memory> memory) {
  owned(memory).promises_given_up = true;
}

void note_offered_list(const Situation& s,
                       Writable<Memory> memory,
                       std::map<NodeName, std::string> members) {
  owned(memory).failsafe_offered_at = s.cluster->failsafe_version;
  owned(memory).failsafe_offered.push_back(std::move(members));
}

void note_refused_list(Writable<Memory> memory) {
  if (!owned(memory).failsafe_offered.empty()) owned(memory).failsafe_offered.pop_back();
}

void note_promise(Update& u, FailsafeAnswered event) {
  auto& last = owned(u.facts).failsafe_answers[event.answer.node];
  event.answer.asked_at = event.asked_at;
  if (event.asked_at >= last.asked_at) last = std::move(event.answer);
}

std::optional<AskFailsafe> renew_promises(Inquiry& s, Writable<Memory> memory) {
  if (s.lock_held) owned(memory).promises_given_up = false;
  if (!may_ask(s)) {
    // While the store does not answer, still accept late answers to the last round of questions.
    // Once the store answers, the lease applies again, and the promises are no longer needed.
    if (s.store_speaks()) owned(memory).failsafe_asked_at = TimePoint{};
    return {};
  }
  if (s.mem.failsafe_asked_at != TimePoint{}) count_promises(s, memory);
  const auto ttl = promise_ttl(s);
  const auto margin = s.f.watchdog_margin;
  s.deadline = guard_deadline(s.id, s.f, s.mem);
  if (s.waits_until(safe_until(s.id, s.f, s.mem) - margin - times::promises_left(ttl - margin)))
    return {};
  // If a member has not promised, ask all members again.
  const bool asked = s.mem.failsafe_asked_at != TimePoint{};
  if (asked && s.waits_until(s.mem.failsafe_asked_at + times::promise_retry(ttl))) return {};
  auto members = promisers(s);
  members.erase(s.id.node);
  owned(memory).patroni_bound_until = s.now + s.t.ttl + 1s;  // the question may arrive late
  // Earlier promises do not count if they were given for another ttl.
  if (!asked || s.mem.failsafe_asked_ttl != ttl) owned(memory).failsafe_since = s.now;
  owned(memory).failsafe_asked_at = s.now;
  owned(memory).failsafe_asked_ttl = ttl;
  if (members.empty()) {
    count_promises(s, memory);
    s.deadline = guard_deadline(s.id, s.f, s.mem);
    s.wake_at(s.now + times::renewal_period(ttl));
    return {};
  }
  s.wake_at(s.now + times::promise_retry(ttl));
  const auto& term = s.cluster->term;
  if (conn_url(s.id, s.f) != term.conn_url) owned(memory).address_told_in = term.version;
  return AskFailsafe{
      .members = std::move(members), .asked_at = s.now, .ttl = ttl, .term = term.number};
}

}  // namespace spilo::ha::lease
