// Race rules for a free lock whose last leader might still lead: on its lease, on promises, in a
// pause, or with a server that has outlived its agent.
#include "race.hpp"

namespace spilo::ha {
namespace {

// True if our server follows neither the server of the last recorded leader nor an external server.
bool follows_another(const Plan& plan) {
  const auto& upstream = plan.node->upstream;
  const auto holder = codec::parse_conn_url(plan.cluster->term.conn_url);
  return !upstream.empty() && upstream != plan.mem.outside.endpoint() &&
         (!holder || upstream != fmt::format("{}:{}", holder->host, holder->port));
}

const NodeName& last_leader(const Plan& plan) {
  return last_leader(*plan.cluster, plan.mem);
}

// Whether `term` has a grant to the last leader with an address, and this agent did not get it.
bool is_grant_of_other_run(const Plan& plan) {
  const auto& term = plan.cluster->term;
  return term.holder == last_leader(plan) && !term.conn_url.empty() &&
         term.version != plan.mem.last_term.version;
}

// Returns the last leader's member key. Null: there is none, or it has another address than the
// leader had when it was granted the lock. Then a new machine may have taken the name, while the
// old server still runs.
const Member* key_of_last_leader(const Plan& plan) {
  const auto& term = plan.cluster->term;
  const auto known = plan.f.known_members.find(last_leader(plan));
  if (known == plan.f.known_members.end()) return nullptr;
  const bool moved = term.holder == known->first && !term.conn_url.empty() &&
                     known->second.conn_url != term.conn_url;
  return moved ? nullptr : &known->second;
}

// Returns the question whether the last leader's PostgreSQL is still a primary. That server might
// have outlived its agent and its guard, and still accept writes. An empty address means the server
// that our replica follows.
// Returns nothing if no address is known, or if the question is of no use: an agent that has just
// released the lock has stopped its server, and an external server always remains a primary.
std::optional<AskLastPrimary> last_primary(const Plan& plan) {
  const auto& term = plan.cluster->term;
  const auto& last = last_leader(plan);
  // Ask even if `term` says that the cluster follows an external server: the last leader records
  // its promotion only afterwards.
  if (plan.standby != nullptr || plan.id.plant.no_primary_check) return {};
  // An agent that has just started knows only the last grant that is recorded in `term`. A Patroni
  // node, which does not write `term`, might have led after that grant. Our server shows this: it
  // then follows that node instead of the grant's holder.
  const bool released = term.released_by(last);
  // If the cluster followed an external server, our server may still follow it. Do not ask an
  // external server whether it is a primary: it always remains one.
  const bool upstream_counts = !term.follows_outside;
  // The leader may also have moved without a new grant, for example while the store was away.
  const bool may_be_newer =
      plan.mem.last_leader.empty() || (plan.node->streaming && !released && !term.conn_url.empty());
  const bool followed = upstream_counts && may_be_newer && plan.id.tags.replicatefrom.empty() &&
                        follows_another(plan);
  // The grant has our name, but this agent did not get it. So another machine may have led under
  // this name, even with our address: a clone has the same configuration.
  if (!released && last == plan.id.node && is_grant_of_other_run(plan))
    return AskLastPrimary{.conn_url = term.conn_url, .member = last, .followed = followed};
  if (has_just_released(plan) || last == plan.id.node)
    return followed ? std::optional(AskLastPrimary{}) : std::nullopt;
  AskLastPrimary question{.member = last};
  const auto* key = key_of_last_leader(plan);
  if (key != nullptr) question.conn_url = key->conn_url;
  if (auto moved = moved_address(plan, last); !moved.empty()) question.conn_url = std::move(moved);
  // An agent that started after the loss of the last leader has never seen that leader's key.
  if (question.conn_url.empty() && term.holder == last) question.conn_url = term.conn_url;
  if (question.conn_url.empty() && (!upstream_counts || plan.node->upstream.empty() ||
                                    plan.node->upstream == plan.mem.outside.endpoint()))
    return {};
  // An agent that has just started can't tell which of the two servers has led last.
  question.followed = followed && !question.conn_url.empty();
  return question;
}

// Returns the answer of the last leader's agent if it says that its server is no primary; otherwise
// null. The agent's answer is needed because a server that is starting does not tell its role. The
// answer can be relied on, because the agent does not promote the server without the lock.
const PeerStatus* agents_denial(Plan& plan) {
  const auto* last = key_of_last_leader(plan);
  if (last == nullptr || last->api_url.empty()) return nullptr;
  const auto probes = probe(plan, {last}, round_began(plan));
  const auto found = std::ranges::find_if(probes.answers, &PeerStatus::answered);
  return found == probes.answers.end() ? nullptr : *found;
}

// Whether the last leader's agent has denied in an earlier round that it leads, and still has time
// to answer in this round.
bool awaits_next_denial(Plan& plan) {
  const auto* last = key_of_last_leader(plan);
  if (last == nullptr || last->api_url.empty()) return false;
  const auto earlier = plan.f.peers.find(last->name);
  return earlier != plan.f.peers.end() && earlier->second.answered &&
         earlier->second.asked_at >= plan.mem.unlocked_since &&
         !probe(plan, {last}, round_began(plan)).waiting_for.empty();
}

// When to ask the last leader's PostgreSQL again: without its agent, no event reports its end. A
// question to a frozen server takes 2 s, so its result must count for a moment after its arrival.
TimePoint answer_expires(const Plan& plan) {
  return std::max(plan.f.last_primary_asked_at + 2s, plan.f.last_primary_answered_at + 500ms);
}

bool last_primary_asked(const Plan& plan) {
  const auto at = plan.f.last_primary_asked_at;
  const bool fresh = plan.busy(InFlight::ask_last_primary) || plan.now < answer_expires(plan);
  // The last question found no server, but our replica streams: it may have been started since.
  const bool outdated = plan.cluster->term.released && plan.node->streaming &&
                        !plan.f.last_primary_instead.empty() && at < plan.node->observed_at;
  return at >= plan.mem.unlocked_since && fresh && !outdated;
}

// Whether the last leader's server accepts connections, but has neither answered nor sent WAL.
bool seems_frozen(const Plan& plan) {
  return plan.f.last_primary_refusal == LastPrimaryAnswered::frozen &&
         plan.f.last_primary_led_at >= plan.mem.unlocked_since;
}

// A server that is only slow gets one ttl to answer. After that it counts like a silent machine: if
// it wakes up, its guard wakes up too, and ends it.
TimePoint frozen_wait_ends(const Plan& plan) {
  return plan.f.last_primary_led_at + plan.t.ttl;
}

// Whether the questions since the loss of the lock have found a server that may accept writes.
bool last_primary_counts(Plan& plan) {
  const auto led_at = plan.f.last_primary_led_at;
  if (led_at == TimePoint{} || led_at < plan.mem.unlocked_since) return false;
  plan.wake_at(answer_expires(plan));
  if (!seems_frozen(plan)) return true;
  return plan.waits_until(frozen_wait_ends(plan)) && !plan.named_in_failover();
}

// Whether the last leader's server has answered the latest question as a standby. An earlier answer
// proves nothing, because a promotion may have ended since.
bool last_primary_denies(const Plan& plan) {
  return plan.f.last_primary_denied_at >=
         std::max(plan.mem.unlocked_since, plan.f.last_primary_undenied_at);
}

// Whether the last leader's server answers as a standby, although its promotion may have begun.
// PostgreSQL completes a promotion without agent and guard. An agent that has come back ends it.
bool may_become_primary(Plan& plan) {
  const auto& last = last_leader(plan);
  const auto denied_at = plan.f.last_primary_denied_at;
  // If that standby falls silent, it counts for as long as a primary would.
  const bool stands_by = denied_at != TimePoint{} && denied_at >= plan.mem.unlocked_since &&
                         plan.now < denied_at + times::silent_primary &&
                         plan.f.last_primary_instead.empty();
  const auto* key = key_of_last_leader(plan);
  const bool promoted = key != nullptr && key->role == "promoted";
  const auto& term = plan.cluster->term;
  const bool unrecorded = term.holder == last && term.reserved > TimelineId{1} &&
                          term.reserved > plan.cluster->newest_timeline() && !term.keeps_timeline &&
                          plan.cluster->member(last) == nullptr;
  if (!stands_by || last == plan.id.node || term.released_by(last)) return false;
  return (promoted || unrecorded) && agents_denial(plan) == nullptr;
}

// Whether the last leader might still lead without the store, because the members listed in
// `failsafe` have promised not to take the lock.
bool failsafe_counts(const Plan& plan) {
  return failsafe_is_kept(plan) && !plan.cluster->term.released;
}

// Whether the cluster was paused when the last leader was lost, and that leader ran as a primary or
// was being promoted. `status.paused` names this leader until another node leads. The member key
// can change earlier, if the leader reaches the store too briefly to get the lock.
bool lost_in_pause(const Plan& plan) {
  const auto& last = last_leader(plan);
  if (!last.empty() && plan.cluster->status.paused == last) return true;
  const auto* key = key_of_last_leader(plan);
  return key != nullptr && key->pause && (key->role == "primary" || key->role == "promoted");
}

// Whether the last leader's session lives, and its agent has not reported the loss of the lock. An
// agent that can't read the store misses a deleted leader key, and still renews its lease.
bool may_renew_lease(const Plan& plan) {
  const auto* key = plan.cluster->member(last_leader(plan));
  if (key == nullptr || key->imported() || plan.cluster->term.released_by(key->name)) return false;
  if (key->role == "primary" || key->role == "promoted") return true;
  // A restored member key has the role from the backup. An idle leader does not write it again.
  if (!plan.restored || key->name == plan.id.node) return false;
  // A replacement without data, or at another address, could never deny that it leads. Such a
  // replacement has another session than the leader.
  return key->session == plan.mem.last_leader_session ||
         (key->role != "uninitialized" && key_of_last_leader(plan) != nullptr);
}

// Whether the last leader's data now belong to a replica with another name, whose agent has read
// that the pause is over. `home` names the data, the device and the boot of the machine.
bool is_renamed_replica(const Plan& plan) {
  const auto* key = key_of_last_leader(plan);
  if (key == nullptr || key->home.empty() || key->home.find("@-") != std::string::npos)
    return false;
  return std::ranges::any_of(plan.cluster->members, [&](const Member& member) {
    const bool same_server = member.home == key->home && member.conn_url == key->conn_url;
    return same_server && member.name != key->name && member.role == "replica" && !member.pause;
  });
}

// Waits for all members if a restored store has forgotten a grant, and this agent has seen no
// leader since its start. The backup then names the wrong leader, or lacks the right one's address.
bool any_member_may_lead(Plan& plan) {
  const bool knows_leader = !plan.mem.last_leader_session.empty() || plan.mem.last_term.has_grant();
  if (!plan.restored || knows_leader || plan.standby != nullptr ||
      plan.cluster->term.number >= plan.mem.newest_grant)
    return false;
  const auto silent = members_to_hear(plan, round_began(plan));
  return !silent.empty() &&
         plan.say(
             "not taking the lock: the restored store does not know the last leader, and {} has "
             "not reported its WAL position. That member may still lead in failsafe mode. If its "
             "server is certainly stopped, let this node lead: `spiloctl failover --candidate {}`",
             silent,
             plan.id.node.str());
}

// Lets this replica follow a leader that has lost the store, if it follows no server. This node's
// agent or server has restarted since that leader's key expired. Commits may wait for this standby.
bool follow_without_lock(Plan& plan, const NodeName& leader, const FailsafePromise& promise) {
  const Upstream upstream{.name = leader, .conn_url = promise.conn_url};
  if (upstream.conn_url.empty() || plan.cluster->term.holder != leader || plan.restored ||
      plan.paused || plan.standby != nullptr || plan.id.tags.nostream)
    return false;
  // The task compares the histories, and needs the end of this server's log for that.
  if (!plan.is_replica() || !plan.server_answers() || plan.node->replays) return false;
  // A synchronous standby ignores its tag replicatefrom: the leader can't choose another one now.
  const bool has_source = !plan.is_voter() && !upstream_of(plan).conn_url.empty();
  if (plan.node->streaming || has_source || follows(plan, upstream)) return false;
  const auto& last = plan.f.last_task;
  const bool has_failed = last && last->task.unchanged && last->failure;
  if (plan.waits_until(has_failed ? last->finished + plan.t.loop_wait : TimePoint{})) return false;
  plan.start(Task{.kind = TaskKind::rejoin,
                  .upstream = upstream,
                  .unchanged = true,
                  .reason = "its leader has lost the store"});
  return plan.say(
      "following {}, which leads without the store: its commits may wait for this standby",
      leader.str());
}

// Without the key `failsafe`, other rules keep all nodes but a named one from taking the lock.
bool is_named_without_list(const Plan& plan) {
  // A backup from a time without failsafe mode has an empty list.
  const auto& list = plan.cluster->failsafe;
  const bool unlisted = !list || list->empty();
  return unlisted && plan.config.failsafe_mode && plan.named_in_failover() &&
         !plan.cluster->term.released;
}

// The leader's own list may still have this node, so the previous agent's promise may count.
bool keeps_forgotten_promise(Plan& plan) {
  const auto until = plan.forgotten_promises_end();
  if (!is_named_without_list(plan) || last_leader(plan) == plan.id.node ||
      plan.mem.remembered.newest_grant == 0 || !plan.waits_until(until))
    return false;
  return plan.say(
      "not taking the lock yet: this agent has just started, and the last leader may rely on this "
      "node's failsafe promise for another {:.1f}s",
      in_seconds(until - plan.now));
}

// Returns true if this node must wait because another member might still lead.
//
// In failsafe mode, a leader that does not reach the store relies on the promises of the members
// listed in `failsafe`. A node that is not listed was never asked for a promise, and an agent that
// has just started may have forgotten its own. Such a node waits until every listed member has
// answered that it does not lead.
//
// An agent whose lease has expired may have missed the latest grant of the lock, if the store was
// restored from a backup since. So even without failsafe mode, or if the store shows that the last
// leader has released the lock, this agent asks the other members, but waits for one ttl at most.
bool may_live_elsewhere(Plan& plan) {
  const bool kept = failsafe_is_kept(plan);
  const bool listed = !kept || plan.cluster->failsafe->contains(plan.id.node);
  if (!failsafe_counts(plan) && !(listed && plan.mem.was_cut_off)) return false;
  if (overrides_failsafe(plan) && plan.request.candidate == plan.id.node) return false;
  const auto remembers = plan.forgotten_promises_end();
  if (listed && plan.now >= remembers) return false;
  auto others = kept ? listed_in_failsafe(plan) : std::vector<Member>();
  if (!kept)
    for (const auto* member : other_members(plan)) others.push_back(*member);
  const auto* silent = silent_one(others, probe_now(plan, others));
  if (silent == nullptr) return false;
  if (listed) plan.wake_at(remembers);
  return plan.say(
      "not taking the lock: {} has not confirmed that it no longer leads. {}",
      silent->name.str(),
      listed
          ? std::string("This agent has just started or was cut off from the store, and does not "
                        "know yet whether that member leads")
          : fmt::format(
                "This node is not listed in failsafe, so the leader does not need its promise. If "
                "{} is certainly stopped, let this node lead: `spiloctl failover --candidate {}`",
                silent->name.str(),
                plan.id.node.str()));
}

}  // namespace

// Whether a member may stream from the last leader's address, but not from our server. Then this
// address leads to another machine, even if our configuration has it, too.
bool others_stream_elsewhere(Plan& plan) {
  const auto probes = probe(plan, other_members(plan), round_began(plan));
  return !probes.waiting_for.empty() || std::ranges::any_of(probes.answers, [&](const auto* peer) {
    const auto known = plan.f.known_members.find(peer->node);
    return peer->streaming && known->second.tags.replicatefrom.empty() &&
           std::ranges::none_of(plan.node->wal_senders, [&](const WalSender& sender) {
             return same_nodes({peer->node}, {NodeName(sender.application_name)});
           });
  });
}

bool race_promised(Plan& plan) {
  const auto* leader = plan.unlocked ? plan.promised_leader() : nullptr;
  if (leader == nullptr) return false;
  const auto& promise = plan.mem.promises.at(*leader);
  plan.wake_at(promise.until);
  plan.mem.compared_since = TimePoint{};  // the election begins after the promise
  if (follow_without_lock(plan, *leader, promise)) return true;
  return plan.say(
      "not taking the lock: {} leads without the store, and this node has promised not to take the "
      "lock for another {:.1f}s",
      leader->str(),
      in_seconds(promise.until - plan.now));
}

bool race_outlived(Plan& plan) {
  auto question = plan.unlocked ? last_primary(plan) : std::nullopt;
  if (!question) return false;
  // Ask the last leader's server now. Its answer then arrives while this node also waits for the
  // other members. If our replica still streams, that server might only be slow, so wait longer.
  question->patience = plan.node->streaming ? 300ms : 200ms;
  if (!last_primary_asked(plan)) plan.emit_once(InFlight::ask_last_primary, *question);
  if (may_become_primary(plan)) {
    plan.wake_at(answer_expires(plan));
    return plan.say(
        "not taking the lock: the PostgreSQL of {}, the last leader, was being promoted, and may "
        "become a primary at any time. If its agent does not come back, start the agent, or stop "
        "that server",
        last_leader(plan).str());
  }
  if (!last_primary_counts(plan)) return false;
  const auto& refusal = plan.f.last_primary_refusal;
  if (!refusal.empty()) {
    // The refusal may be from the server that ours follows. The agent of the last recorded leader
    // knows nothing about that server.
    const bool denied = !question->followed && agents_denial(plan) != nullptr;
    // At our own address, the refusal is probably from our own server.
    const bool ours = !question->followed && question->member == plan.id.node &&
                      question->conn_url == conn_url(plan.id, plan.f) &&
                      !others_stream_elsewhere(plan);
    if (plan.id.plant.no_refusal_check || denied || ours) return false;
    if (seems_frozen(plan))
      return plan.say(
          "not taking the lock yet: the PostgreSQL of {}, the last leader, seems frozen: {}. This "
          "node waits for another {:.1f}s. To skip the wait: `spiloctl failover --candidate {}`",
          last_leader(plan).str(),
          refusal,
          in_seconds(frozen_wait_ends(plan) - plan.now),
          plan.id.node.str());
    return plan.say(
        "not taking the lock: a server answers at the address of {}, the last leader, and may "
        "still be a primary ({}). If its agent does not come back, start the agent, or stop that "
        "server",
        last_leader(plan).str(),
        refusal);
  }
  if (question->followed && plan.last_followed_outside())
    return plan.say(
        "not taking the lock: {0} or the PostgreSQL of {1} answers that it is a primary. {0} may "
        "belong to the other site. Start the agents of this site's other members",
        plan.node->upstream,
        last_leader(plan).str());
  const bool silent = plan.f.last_primary_affirmed_at < plan.f.last_primary_undenied_at;
  return plan.say(
      "not taking the lock: the PostgreSQL of {}, the last leader, {}. If its agent does not come "
      "back, start the agent, or stop that server",
      plan.mem.last_leader.empty() && !plan.node->upstream.empty() ? plan.node->upstream
                                                                   : last_leader(plan).str(),
      silent ? "no longer answers, but may still be a primary"
             : "answers that it is still a primary");
}

// Handles a leader key that was deleted before the lease expired. The leader may still rely on its
// lease, so wait for the end of the lease. Do not wait if the leader's server or agent answers that
// the server runs as a standby. A server that is down is not enough: until its agent has read that
// the key is gone, it may start this server as the primary again.
bool race_deleted(Plan& plan) {
  const auto until = plan.mem.lease_may_last;
  if (plan.id.plant.no_expiry_wait) return false;
  if (!plan.unlocked || until == TimePoint{} || plan.standby != nullptr) return false;
  const auto* denial = agents_denial(plan);
  if (plan.now >= until) {
    // An agent reports failed reads only after a ttl, so an earlier answer does not show them.
    const bool gave_up = denial != nullptr &&
                         (denial->reachable || (!denial->read_failed && denial->asked_at >= until));
    if (!may_renew_lease(plan) || gave_up || plan.id.plant.no_renewal_check) return false;
    plan.wake_at(round_began(plan) + round_of(plan));
    plan.interim = awaits_next_denial(plan);
    return plan.say(
        "not taking the lock: the lock of {} was deleted, but its session still lives, and that "
        "node may still be a primary. If this lasts, that node may be unable to read the store. "
        "Then stop its agent",
        last_leader(plan).str());
  }
  const bool standby = (denial != nullptr && denial->reachable) ||
                       plan.f.last_primary_denied_at >= plan.mem.unlocked_since;
  // A server that is being promoted still answers that it is a standby.
  const auto last = plan.f.known_members.find(last_leader(plan));
  const bool promoted = last != plan.f.known_members.end() && last->second.role == "promoted";
  if (standby && !promoted) return false;
  // A Patroni leader deletes its key in an orderly stop, too, and does not note this in `term`. So
  // for such a leader it is enough that its server was not found.
  const bool answered = last_primary_asked(plan) && !plan.busy(InFlight::ask_last_primary);
  const bool runs_patroni = plan.cluster->term.holder != last_leader(plan);
  if (runs_patroni && answered && !plan.f.last_primary_instead.empty()) return false;
  plan.wake_at(until);
  if (runs_patroni && !answered)
    return plan.ask("no node leads; asking the last leader's PostgreSQL whether it takes writes");
  plan.interim = awaits_next_denial(plan);
  return plan.say(
      "not taking the lock: the lock of {} was deleted before its lease expired, by its agent or "
      "by a person. {} does not run as a standby and may still lead for {:.1f}s. Deleting keys "
      "does not speed up a failover. Use `spiloctl failover --candidate {}`: it takes effect as "
      "soon as that is safe",
      last_leader(plan).str(),
      last_leader(plan).str(),
      in_seconds(until - plan.now),
      plan.id.node.str());
}

// Handles the loss of a leader while the cluster was paused. During a pause, neither the agent nor
// the guard stops the leader's server when the lease expires. If the leader is cut off from the
// store, it does not learn that the pause is over, so its server can go on accepting writes. A
// server that does not answer might therefore still be a primary. This is also so if its address
// refuses the connection, because a firewall can do that, too.
bool race_paused(Plan& plan) {
  const auto& last = last_leader(plan);
  if (!plan.unlocked || plan.paused || plan.standby != nullptr || plan.id.plant.no_pause_wait)
    return false;
  // Our name does not show that this machine has led: the grant may have another address.
  const auto& term = plan.cluster->term;
  const bool elsewhere = is_grant_of_other_run(plan) && term.conn_url != conn_url(plan.id, plan.f);
  if (last == plan.id.node && !elsewhere) return false;
  if (!lost_in_pause(plan) || term.released_by(last) || is_renamed_replica(plan)) return false;
  // A request from the time when this leader held the lock does not say that its server is stopped.
  const bool by_hand = plan.named_in_failover() && plan.request.led_by != last;
  const auto* denial = agents_denial(plan);
  if (by_hand || last_primary_denies(plan)) return false;
  // The answer must have the leader's name, because the address might lead to another agent by now.
  if (denial != nullptr && denial->named) {
    // A person can start a stopped server as a primary again. Its agent ends that server only if it
    // has read that the pause is over, and its member key shows this.
    if (denial->reachable || has_resumed(*plan.cluster, last)) return false;
    return plan.say(
        "not taking the lock: the PostgreSQL of {} is down, but its agent does not know that the "
        "pause is over, and would not end it after a start. If that server stays stopped, let this "
        "node lead: `spiloctl failover --candidate {}`",
        last.str(),
        plan.id.node.str());
  }
  const auto& instead = plan.f.last_primary_instead;
  plan.interim = awaits_next_denial(plan);
  return plan.say(
      "not taking the lock: {} does not answer{}{}. It was paused when it was lost, so its "
      "PostgreSQL may still be a primary. If that server is certainly stopped, let this node lead: "
      "`spiloctl failover --candidate {}`",
      last.str(),
      instead.empty() ? "" : ": ",
      instead,
      plan.id.node.str());
}

// If `failsafe` is missing or restored, the leader's own list may lack this node. That leader needs
// no promise of this node, so its silence does not show that it has stopped.
bool doubts_failsafe_list(Plan& plan) {
  if (plan.id.plant.no_list_check) return false;
  const bool missing = !plan.cluster->failsafe && !plan.store_is_blank();
  if (!(plan.restored || missing) || !plan.failsafe_is_stored() || must_hear_all(plan))
    return false;
  if (any_member_may_lead(plan)) return true;
  const auto& last = last_leader(plan);
  if (last.empty() || last == plan.id.node || plan.cluster->term.released_by(last) ||
      plan.standby != nullptr)
    return false;
  // A restored store may lack the address of a leader that joined after the backup.
  if (!plan.restored && !last_primary(plan)) return false;
  // A refused connection is weak evidence: the leader may be restarting its server. It counts in
  // two cases: a restored list is usually still right, and a Patroni leader may keep no list.
  const bool refused =
      !plan.f.last_primary_instead.empty() && (plan.restored || plan.cluster->term.holder != last);
  if (refused || last_primary_denies(plan) || agents_denial(plan) != nullptr) return false;
  plan.wake_at(answer_expires(plan));
  plan.interim = awaits_next_denial(plan);
  return plan.say(
      "not taking the lock: {}, and {} does not answer. That node may still lead in failsafe mode. "
      "If its server is certainly stopped, let this node lead: `spiloctl failover --candidate {}`",
      plan.restored ? "the store was restored from a backup" : "the key `failsafe` is missing",
      last.str(),
      plan.id.node.str());
}

bool last_primary_may_answer(Plan& plan) {
  if (!last_primary(plan) || plan.busy(InFlight::acquire)) return false;
  // A question to a frozen server is open most of the time, so rely on the previous result.
  const bool just_found = seems_frozen(plan) && plan.now < plan.f.last_primary_answered_at + 3s;
  if (last_primary_asked(plan) && (just_found || !plan.busy(InFlight::ask_last_primary)))
    return false;
  return plan.ask("no node leads; asking the last leader's PostgreSQL whether it takes writes");
}

bool creator_may_write(Plan& plan) {
  // Ask only the last creator: before its own claim, that node has asked the previous one.
  const Member* creator = nullptr;
  for (const auto& [name, member] : plan.f.known_members) {
    const bool creates = member.state == "initializing new cluster" ||
                         member.state == "running custom bootstrap script";
    if (!creates || name == plan.id.node || member.conn_url.empty()) continue;
    if (creator == nullptr || member.key_version.count > creator->key_version.count)
      creator = &member;
  }
  if (creator == nullptr) return false;
  const bool asked = last_primary_asked(plan);
  if (!asked)
    plan.emit_once(
        InFlight::ask_last_primary,
        AskLastPrimary{.conn_url = creator->conn_url, .patience = 200ms, .member = creator->name});
  if (last_primary_counts(plan))
    return plan.say(
        "not creating a cluster: {0} has begun to create one, and a server still accepts "
        "connections at its address. Start the agent of {0}, or stop that server",
        creator->name.str());
  if (asked && !plan.busy(InFlight::ask_last_primary)) return false;
  return plan.ask("checking the PostgreSQL of {} before creating a cluster", creator->name.str());
}

std::vector<Member> listed_in_failsafe(const Plan& plan) {
  std::vector<Member> listed;
  for (const auto& [name, api_url] : *plan.cluster->failsafe)
    if (name != plan.id.node) listed.push_back({.name = name, .api_url = api_url});
  return listed;
}

Probes probe_now(Plan& plan, const std::vector<Member>& who) {
  std::vector<const Member*> asked;
  for (const auto& member : who) asked.push_back(&member);
  const auto since = round_began(plan);
  plan.wake_at(since + round_of(plan));
  return probe(plan, asked, since);
}

const Member* silent_one(const std::vector<Member>& asked, const Probes& probes) {
  for (const auto& member : asked)
    if (!probes.has_answer_of(member.name)) return &member;
  return nullptr;
}

bool overrides_failsafe(const Plan& plan) {
  const auto& request = plan.request;
  // A request from the time when a leader held the lock does not say that its server is stopped.
  const bool says_stopped = request.leader.empty() && request.led_by.empty();
  return failsafe_counts(plan) && says_stopped && !request.candidate.empty() &&
         !plan.cluster->failsafe->contains(request.candidate);
}

// Returns true if this node must wait because a leader relies on the promises of other members. If
// this node is a clone, that leader asks the first machine with this name, and never this node.
bool others_have_promised(Plan& plan) {
  // An agent that has led is no clone. A replica that streams asks the leader's server itself.
  const bool has_followed = !plan.mem.last_leader.empty() && plan.node->streaming;
  // If `failsafe` is missing or restored, the leader's own list may lack this node, and have other
  // members. An agent that has missed an election can't recognise a restore. A member's newer
  // timeline then keeps this node from leading, but not always if an operator names this node.
  const bool unknown_list = plan.restored || (plan.named_in_failover() && !has_just_released(plan));
  // The backup may be from a time without failsafe mode.
  const bool possible = failsafe_counts(plan) || unknown_list;
  if (!possible || plan.standby != nullptr || plan.busy(InFlight::acquire)) return false;
  // The leader asks a new machine that has our name, so even an agent that led or streams must ask.
  const auto& list = plan.cluster->failsafe;
  const auto listed_at =
      list && list->contains(plan.id.node) ? list->at(plan.id.node) : plan.id.api_url;
  const bool replaced = listed_at != plan.id.api_url;
  const bool unasked = replaced || unknown_list;
  if (!unasked && (plan.mem.last_term.has_grant() || has_followed)) return false;
  auto others = list ? listed_in_failsafe(plan) : std::vector<Member>();
  if (unknown_list)
    for (const auto* member : other_members(plan))
      if (!list || !list->contains(member->name)) others.push_back(*member);
  // Ask the new machine, too. In a cluster of two nodes it is the only one that gives a promise.
  if (replaced) others.push_back({.name = plan.id.node, .api_url = listed_at});
  const auto probes = probe_now(plan, others);
  const auto promised = std::ranges::find_if(probes.answers, &PeerStatus::promised);
  if (promised != probes.answers.end()) {
    ask_again(plan, (*promised)->node, times::observe_changes);  // the promise may end soon
    if ((*promised)->node == plan.id.node)
      return plan.say(
          "not taking the lock: a leader that does not reach the store relies on the failsafe "
          "promise of the machine at {}, which has this node's name",
          listed_at);
    return plan.say(
        "not taking the lock: a leader that does not reach the store relies on the failsafe "
        "promise of {}",
        (*promised)->node.str());
  }
  // An agent forgets its promise when it restarts, and may not answer for a moment. The leader
  // relies on that promise all the same, and soon gets a new one.
  const auto reported_at = plan.mem.promise_reported_at;
  const auto over = reported_at + plan.longest_lease();
  if (unasked && reported_at != TimePoint{} && reported_at >= plan.mem.unlocked_since &&
      plan.waits_until(over))
    return plan.say(
        "not taking the lock: a member has reported a failsafe promise, on which the last leader "
        "may rely for another {:.1f}s",
        in_seconds(over - plan.now));
  return !probes.waiting_for.empty() &&
         plan.ask("no node leads; asking {} whether it has promised", probes.waiting_for.str());
}

bool race_elsewhere(Plan& plan) {
  if (!plan.unlocked || plan.standby != nullptr || !plan.is_replica()) return false;
  return !plan.id.tags.nofailover && (may_live_elsewhere(plan) || keeps_forgotten_promise(plan));
}

}  // namespace spilo::ha
