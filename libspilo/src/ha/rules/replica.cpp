// Rules for a replica while another node holds the lock, and for the leader of a standby cluster.
#include <array>

#include "model/receiver_library.hpp"
#include "model/replication_defaults.hpp"
#include "rules/rules.hpp"

namespace spilo::ha::rules {
namespace {

// The same as streaming_patience for a replica with a restore_command, and the time between two of
// its checks. Such a replica looks into the archive before it connects again, and the archive may
// get the next segment late.
constexpr Duration archive_patience = 1min;
// Time between attempts to follow the external server in a better way. If another connection still
// uses our replication slot there, an attempt interrupts replication for some seconds.
constexpr Duration follow_pause = 5min;
// Time between two comparisons with a server that lacks data of this one.
constexpr Duration compare_pause = 1min;

bool leader_ready(Plan& plan) {
  if (plan.leads_standby) return true;  // the external server is asked before anything is done
  const auto* leader = plan.leader_member();
  if (leader == nullptr) return false;
  const bool leads =
      leader->role == "primary" || leader->role == "promoted" || leader->role == "standby_leader";
  return (leads && leader->state == "running") || server::answers_as_primary(plan, *leader);
}

bool has_upstream(const Situation& s) {
  return (s.leader_other && s.is_replica()) || (s.leads_standby && s.cluster->term.follows_outside);
}

// Whether this standby may have WAL beyond the end of its timeline in the key `history`. An
// observation from before the last read of the store proves nothing, because more WAL may have
// arrived since.
bool may_exceed_history(const Situation& s) {
  const auto& node = *s.node;
  if (const auto& history = s.cluster->history)
    for (const auto& line : *history)
      if (line.timeline == node.timeline)
        return line.switch_lsn < node.last_lsn() || node.may_have_split_record ||
               node.replays_own_log || node.observed_at < s.cluster->read_started;
  // A new leader writes `history` shortly after its grant.
  return node.timeline < s.cluster->term.timeline;
}

// Whether the leader's agent has answered that its server is a primary on this term's timeline.
bool has_told_promotion(const Situation& s) {
  const auto answer = s.f.peers.find(s.cluster->leader->holder);
  return answer != s.f.peers.end() && runs_as_primary(answer->second) &&
         answer->second.timeline >= s.cluster->term.reserved;
}

// Whether this server was observed since the latest news of the leader. It may have received more
// WAL meanwhile, from the last primary or from the archive.
bool is_freshly_observed(const Situation& s) {
  const auto& leader = s.cluster->leader->holder;
  const auto asked_at = has_told_promotion(s) ? s.f.peers.at(leader).asked_at : TimePoint{};
  return s.node->observed_at >= std::max(s.cluster->read_started, asked_at);
}

// Commits wait for this standby, and the leader's agent tells of its promotion sooner than the
// store does. A promotion usually ends soon after this node's fence, so the pause grows from then.
void ask_for_promotion(Plan& plan, const Member& leader) {
  const auto& last = plan.f.last_task;
  if (!last || last->task.fences == 0) return;
  const auto pace = growing_pause((plan.now - last->finished) / 3);
  ask_again(plan, leader.name, std::max<Duration>(pace, 15ms));
}

// Whether this server's history must be compared with the leader's before this server connects. Its
// log might go on beyond the start of the leader's timeline: if it ran without a leader, perhaps on
// an old primary's data, or if it received more WAL from the last primary than the new leader did.
//
// Without the comparison, the first reply of this standby would report the end of its own log as
// flushed. The leader's WalSndLoop() treats a standby at the end of an old timeline as streaming.
// So it would take the reply as a confirmation of the leader's own commits up to that position,
// although this standby lacks them.
bool is_unmatched(const Situation& s, const Upstream& upstream) {
  const auto& node = *s.node;
  const auto& term = s.cluster->term;
  if (!s.leader_other || upstream.conn_url.empty()) return false;
  // The stream would overwrite the last WAL segment of data from before a loss of the store.
  // After a restore, the leader may also have begun another timeline with our number.
  const auto at_leader = [&] { return server::follows(s, server::leader_of(s)); };
  if (store::needs_leader_to_compare(s) && !at_leader()) return true;
  // Otherwise compare the histories in two cases only. If commits wait for standbys, this server
  // could confirm commits that it lacks. If the store has ever lost all its data, this server may
  // have commits that the leader lacks. The members of a standby cluster have no commits of their
  // own.
  if (!s.synchronous && (s.cluster->losses.empty() || s.standby != nullptr)) return false;
  // The histories can't be compared during a pause, or if the server refuses the agent's login.
  // Then hold back a standby that commits wait for.
  const bool waited_for = s.is_voter();
  if (!node.problem.empty()) return waited_for;
  // During a pause, also hold back an asynchronous replica that may have WAL which the leader
  // lacks. The leader could choose this replica as a synchronous standby.
  const bool suspect = s.synchronous && !s.id.tags.nosync &&
                       (node.may_have_split_record || node.last_lsn() > term.lsn);
  if (s.paused && !waited_for && !suspect) return false;
  // `term` has no position if a person has promoted the leader, or has deleted that key.
  if (s.paused && term.lsn == Lsn{})
    return (waited_for || node.may_have_split_record) && !at_leader() && may_exceed_history(s);
  // A fenced standby has no upstream either, but its position shows what it has. That needs a
  // stream since the server's start: otherwise only its files show a split record.
  const bool knows_end = node.fenced_in != 0 && node.received != Lsn{};
  if (node.upstream.empty() && !knows_end && !s.paused) return true;
  // The task `follow` fails if it finds a split record from the archive. Only a rejoin removes it.
  const auto* failed = s.failed_task(TaskKind::follow);
  if (failed && failed->failure->is(errc::unavailable) && !s.paused && !at_leader()) return true;
  if (term.holder != s.cluster->leader->holder) return false;  // Patroni's leaders write no term
  if (at_leader() || node.timeline >= term.reserved) return false;
  // The leader's timeline begins before an incomplete record, even if `term.lsn` includes it.
  if (node.may_have_split_record) return true;
  // Until its promotion is complete, the leader itself can send such a record to this server.
  const auto* leader = s.leader_member();
  const bool promotes = s.standby == nullptr && leader != nullptr && leader->role != "primary";
  if (s.synchronous && promotes && !has_told_promotion(s) && !data::shares_released_log(s))
    return true;
  // A server that still replays its own WAL has more than its position shows.
  return node.replays_own_log || node.timeline < term.timeline || node.last_lsn() > term.lsn ||
         !is_freshly_observed(s);
}

// Whether the leader's commits may wait for this standby. No query may then hold up its replay.
bool may_delay_commits(const Situation& s) {
  return s.synchronous && !s.id.tags.nosync && !s.paused;
}

bool match_history(Plan& plan) {
  if (!plan.node->problem.empty())
    return plan.alert(
        "this replica follows no new leader until its agent can read its WAL position: {}",
        plan.node->problem);
  if (!is_freshly_observed(plan)) {
    plan.observe();
    return plan.mention("checking PostgreSQL before it follows {}",
                        plan.cluster->leader->holder.str());
  }
  const auto* leader = plan.leader_member();
  // Wait until the leader runs as a primary. During its promotion it is still on the old timeline,
  // so a comparison would find no difference.
  const std::string_view role = plan.standby != nullptr ? "standby_leader" : "primary";
  const bool runs = leader != nullptr && ((leader->state == "running" && leader->role == role) ||
                                          server::answers_as_primary(plan, *leader));
  if (!runs && leader != nullptr) ask_for_promotion(plan, *leader);
  if (!runs)
    return plan.say("waiting for {}, the leader, to run as a {}, to compare histories",
                    plan.cluster->leader->holder.str(),
                    plan.standby != nullptr ? "standby" : "primary");
  // A query may hold up the replay for hours, while commits wait for a standby. The rejoin ends it.
  const auto stands = plan.mem.replay_stands_since;
  const bool stuck = stands != TimePoint{} && plan.now >= stands + streaming_patience;
  const bool held_up = stuck && may_delay_commits(plan);
  if ((plan.node->replays_own_log || plan.node->replays) && !held_up) {
    if (!plan.waits_until(plan.node->observed_at + 200ms)) plan.observe();
    return plan.say("replaying the WAL that this server has, before following {}",
                    leader->name.str());
  }
  if (plan.paused)
    return plan.alert(
        "not following {}: this server may have WAL that the leader lacks, and is not rewound "
        "during a pause. Run `spiloctl resume`",
        leader->name.str());
  plan.start(Task{.kind = TaskKind::rejoin,
                  .upstream = server::leader_of(plan),
                  .synchronous = held_up,
                  .reason = "its log may hold more than the leader's"});
  return plan.say("comparing histories with {} before following it", leader->name.str());
}

// A new standby leader still streams from a member, which now gets its WAL from this leader.
// PostgreSQL does not read the archive while it streams. So end this stream once it brings no WAL.
bool leave_circle(Plan& plan) {
  const auto& node = *plan.node;
  if (plan.paused || !node.streaming || node.replays || node.replay_paused) return false;
  // Wait after each task, so that a failing attempt neither spins nor blocks match_outside().
  if (plan.f.last_task && plan.now < plan.f.last_task->finished + plan.t.loop_wait) return false;
  for (const auto& member : plan.cluster->members) {
    if (member.replication_state != "streaming" || node.last_lsn() < member.xlog_location ||
        !server::follows(plan, Upstream{.conn_url = member.conn_url}))
      continue;
    plan.start(Task{.kind = TaskKind::follow, .reason = "this leader streams from a replica"});
    return plan.say("ending the stream from {}, which has no more WAL", member.name.str());
  }
  return false;
}

// A demotion restarts this server, and the operator usually promotes the other site right after it.
bool promotion_is_overdue(const Situation& s) {
  const auto started = codec::parse_wall_time(s.node->start_time);
  return started && s.f.wall >= *started + 1min;
}

// The last commits of this cluster's former primary may exist only on this server. So this server
// follows the external server only when that server is a primary and has these commits.
bool match_outside(Plan& plan, const Upstream& upstream) {
  const auto* last = plan.last_task(TaskKind::rejoin);
  const bool asked = last && last->task.upstream == upstream;
  // After a conflict only an operator can decide, and each comparison reads much WAL.
  const bool kept = asked && last->failure && last->failure->is(errc::conflict);
  const auto again =
      asked ? last->finished + (kept ? compare_pause : plan.t.loop_wait) : TimePoint{};
  if (plan.waits_until(again) || plan.paused) {
    if (kept)
      return plan.alert(
          "not following {0}: {1}. To go on with the data of this site, stop the other one and run "
          "`spiloctl promote-cluster` here. To give them up: `spiloctl reinit --force {2} {3} "
          "--from-leader`",
          upstream.name.str(),
          last->failure->detail(),
          plan.id.scope.str(),
          plan.id.node.str());
    // The agent does not ask the external server during a pause, so it may be a primary by now.
    if (plan.paused)
      return plan.alert("not following {} during a pause. Run `spiloctl resume {}`",
                        upstream.name.str(),
                        plan.id.scope.str());
    if (asked && last->failure)
      return plan.alert(
          "not following {}: {}. If you are certain that the other site has no primary, run "
          "`spiloctl promote-cluster` here",
          upstream.name.str(),
          last->failure->text());
    return plan.say_as(
        promotion_is_overdue(plan) ? Outcome::needs_operator : Outcome::routine,
        "waiting until {} is promoted. To promote it, run `spiloctl promote-cluster` at that site. "
        "To undo the change, check that the other site has no primary, and run the same command "
        "here",
        upstream.name.str());
  }
  plan.start(Task{.kind = TaskKind::rejoin,
                  .upstream = upstream,
                  .reason = "it may lack commits of this cluster"});
  return plan.say("comparing histories with {} before following it", upstream.name.str());
}

// When this server began to follow the external server, the previous leader of this cluster may
// still have used our replication slot there. Then this server streams without the slot, and the
// unused slot makes the external server keep all its WAL. So try from time to time to use the slot.
//
// If several hosts are configured and none accepted writes at that time, the chosen host might get
// no new WAL. The other site's commits may also wait for this server, and our slot on that site's
// primary stands still. So look for a writable primary again. A failover there takes only seconds,
// so the pause is short at first, and doubles.
bool follow_again(Plan& plan, const Upstream& upstream) {
  const auto& last = plan.f.last_task;
  const bool rejoined = last && last->task.kind == TaskKind::rejoin && !last->failure;
  // A later rejoin can fail, and PostgreSQL can then connect again by itself.
  const bool may_lack_slot =
      !upstream.slot.empty() && plan.config.use_slots && (rejoined || plan.node->names_no_slot);
  const bool to_standby = plan.node->upstream_is_standby;
  auto& since = owned(plan.memory).follows_standby_since;
  note_since(since, to_standby, plan.now);
  if (!may_lack_slot && !to_standby) return false;
  if (!upstream.remote || !plan.node->streaming || plan.paused) return false;
  const auto tried = last ? last->finished : plan.mem.started_at;
  const auto at =
      tried + (to_standby ? std::clamp<Duration>(tried - since, 5s, follow_pause) : follow_pause);
  if (plan.waits_until(at)) return false;
  plan.start(Task{.kind = TaskKind::follow,
                  .upstream = upstream,
                  .reason = to_standby ? "no host there accepted writes"
                                       : "the slot there may have been in use"});
  return plan.say("following {} again", upstream.name.str());
}

// Whether another member streams from the leader, and can be its synchronous standby.
bool has_other_standby(const Situation& s) {
  return std::ranges::any_of(other_members(s), [&](const Member* member) {
    const auto* source = server::source_of(*s.cluster, member->name, member->tags);
    return member->replication_state == "streaming" && may_be_synchronous(member->tags, s.config) &&
           (source == nullptr || source == s.leader_member());
  });
}

// For example, the server refuses its agent's login.
bool hides_upstream(const Situation& s) {
  return s.node->upstream.empty() && !s.node->problem.empty();
}

// Returns the server that this replica is to follow now. The member in its tag replicatefrom may
// lack hours of WAL after its return, and can't send any before it has caught up. So a replica that
// follows the leader stays there until that member has the replica's WAL. But the two may share a
// slow link to the leader, on which that member never catches up. So the time is limited, unless
// commits wait for this replica.
Upstream next_upstream(Plan& plan) {
  constexpr Duration patience = 30min;
  auto wanted = server::upstream_of(plan);
  auto leader = server::leader_of(plan);
  const auto* source = plan.cluster->member(wanted.name);
  auto& since = owned(plan.memory).source_lags_since;
  const bool waited_for = plan.is_voter();
  const bool at_leader =
      server::follows(plan, leader) || (since != TimePoint{} && hides_upstream(plan));
  const bool cascades = source != nullptr && !leader.conn_url.empty() && wanted.name != leader.name;
  // A synchronous standby can confirm commits only at the leader, so it returns there.
  const bool may_stay = cascades && (at_leader || waited_for);
  note_since(since, may_stay, plan.now);
  if (!may_stay) return wanted;
  // Without the server's answer, only an old position from the control file is known.
  if (hides_upstream(plan)) return leader;
  // In strict mode the leader keeps its last standby in `sync`.
  if (waited_for && plan.config.synchronous_mode_strict && !has_other_standby(plan)) return leader;
  const auto probes = probe(plan, {source}, plan.node->observed_at);
  const bool has_our_wal = std::ranges::any_of(probes.answers, [&](const PeerStatus* peer) {
    return peer->reachable && peer->lsn >= plan.within_lag_of(plan.node->last_lsn());
  });
  if (!has_our_wal && (waited_for || plan.now < since + patience)) return leader;
  // While `sync` names this standby, commits wait for it. Perhaps the store takes no writes now.
  return sync::leave_sync(plan) || waited_for ? leader : wanted;
}

// Whether this replica streams under another name than this node's, because the node was renamed
// while its server ran. A replica that a person has started can also lack the name or the slot. The
// leader can't make such a replica a synchronous standby.
bool streams_as_stranger(const Situation& s, const Upstream& upstream) {
  const auto& name = s.node->streams_as;
  const bool renamed = !name.empty() && name != s.id.node.str();
  // Without synchronous_mode, a person's synchronous_standby_names may need the present name.
  const bool unnamed = s.config.synchronous_mode && s.node->lacks_name_or_slot;
  return s.node->streaming && !upstream.remote && (renamed || unnamed);
}

// The promotion, or the first commit after it, would wait for this standby's replay, and would end
// the queries that hold it up. End them now, so that the replay catches up while the leader serves.
bool catch_up_for_switchover(Plan& plan, const Upstream& upstream) {
  const auto& request = plan.request;
  const bool due = request.requested() && plan.f.wall >= request.scheduled_at.value_or(plan.f.wall);
  if (!due || request.no_terminate || plan.paused || plan.standby != nullptr) return false;
  // Without a synchronous mode or a named candidate, this standby may not be needed.
  if (request.candidate != plan.id.node && !may_delay_commits(plan)) return false;
  if (!plan.node->streaming || !plan.node->replays) return false;
  const auto* last = plan.last_task(TaskKind::follow);
  if (last != nullptr && last->finished >= plan.mem.request_seen_at) return false;

  plan.start(Task{.kind = TaskKind::follow,
                  .upstream = upstream,
                  .unchanged = true,
                  .synchronous = true,
                  .reason = "a switchover would wait for its replay"});
  return plan.say("switchover: replaying the received WAL before the leader stops");
}

bool follow(Plan& plan) {
  if (!has_upstream(plan)) return false;
  if (end_abandoned_fetch(plan)) return true;
  const auto upstream = next_upstream(plan);  // empty if the node is tagged nostream
  if (upstream.conn_url.empty() && !plan.leads_standby && !plan.id.tags.nostream)
    return plan.say("waiting for {}, the leader, to publish its address",
                    plan.cluster->leader->holder.str());
  const bool same = server::follows(plan, upstream);
  if (same && !streams_as_stranger(plan, upstream))
    return catch_up_for_switchover(plan, upstream) || follow_again(plan, upstream);
  if (!same && leave_old_primary(plan)) return true;
  const bool unmatched = is_unmatched(plan, upstream);
  // Wait after a failure only if the failed attempt was with the same upstream server.
  const auto& last = plan.f.last_task;
  const auto& next = unmatched ? plan.cluster->leader->holder : upstream.name;
  if (last && last->task.upstream.name == next && !upstream.own_history && plan.backing_off())
    return false;
  if (unmatched) return match_history(plan);
  if (upstream.own_history) return leave_circle(plan) || match_outside(plan, upstream);
  const auto* failed = plan.failed_task(TaskKind::follow);
  if (failed && failed->task.upstream == upstream &&
      plan.waits_until(failed->finished + plan.t.loop_wait)) {
    return plan.say(
        "could not follow {}: {}{}",
        upstream.name.str(),
        failed->failure->text(),
        plan.node->disk_full ? ". The disk of this server is full: free some space" : "");
  }
  // A rejoin restarts a server that does not read the agent's configuration file.
  const bool restarts = plan.has_other_file() && !plan.paused && !upstream.conn_url.empty();
  const char* change =
      same ? "the server streams without this node's name or slot" : "the leader has changed";
  if (hides_upstream(plan)) change = "the agent can't read this server's upstream";
  plan.start(
      Task{.kind = restarts ? TaskKind::rejoin : TaskKind::follow,
           .upstream = upstream,
           .synchronous = !restarts && !plan.node->streaming && may_delay_commits(plan),
           .reason = restarts ? "another program has started it with other settings" : change});
  if (upstream.name.empty()) return plan.say("disconnecting this server from its upstream");
  return plan.say("following {}", upstream.name.str());
}

// Returns a member that streams from `upstream` through the slot of this node, because both names
// give the same slot name (db-1, db_1). Null: there is none.
const Member* user_of_our_slot(const Situation& s, const Upstream& upstream) {
  if (!s.config.use_slots || upstream.remote) return nullptr;
  for (const auto& member : s.cluster->members) {
    if (member.name == s.id.node || member.name == upstream.name ||
        member.replication_state != "streaming" ||
        codec::slot_name(member.name) != codec::slot_name(s.id.node))
      continue;
    const auto* source = server::source_of(*s.cluster, member.name, member.tags);
    if ((source != nullptr ? source->name : s.cluster->leader->holder) == upstream.name)
      return &member;
  }
  return nullptr;
}

// A replica with the tag nostream may have restored WAL of a lost primary that the leader lacks.
// PostgreSQL then refuses the leader's timeline. Such a replica never streams, so only its position
// shows this.
bool rejoin_without_stream(Plan& plan) {
  if (!server::has_passed_timeline_end(plan) || !leader_ready(plan)) return false;
  const auto leader = server::leader_of(plan);
  if (!plan.node->problem.empty() || leader.conn_url.empty()) return false;
  const auto* last = plan.last_task(TaskKind::rejoin);
  if (last && plan.waits_until(last->finished + compare_pause))
    return last->failure && plan.say_as(server::outcome_of_attempts(plan),
                                        "not following {}: {}",
                                        leader.name.str(),
                                        last->failure->text());
  plan.start(Task{.kind = TaskKind::rejoin,
                  .upstream = leader,
                  .follow = false,
                  .reason = "it has restored WAL that the leader lacks"});
  return plan.say("comparing histories with {}, before this server goes on from the archive",
                  leader.name.str());
}

// A restored external server may have overwritten the standby leader's WAL. So a replica that lacks
// nothing keeps its data until the leader streams again. Patroni's nodes may not report enough.
bool has_all_of_cut_off_leader(const Situation& s, const Member& leader) {
  if (s.standby == nullptr || s.standby->host.empty() || !s.leader_other) return false;
  const bool reports = !leader.home.empty() && leader.replay_lsn != Lsn{};
  return reports && leader.replication_state != "streaming" &&
         leader.timeline == s.node->timeline && leader.replay_lsn <= s.node->last_lsn();
}

// Whether an observation shows that this replica still has no stream after `patience`. No event
// reports the start of a stream, and the last observation can be as old as loop_wait.
bool still_lacks_stream(Inquiry& s, Duration patience) {
  const auto end = s.mem.not_streaming_since + patience;
  if (s.waits_until(end)) return false;
  if (s.node->observed_at >= end) return true;

  s.observe();
  return false;
}

bool rejoin(Plan& plan) {
  if (!has_upstream(plan) || plan.paused) return false;
  if (plan.id.tags.nostream && server::upstream_of(plan).conn_url.empty())
    return rejoin_without_stream(plan);
  const bool streams = plan.node->streaming && !plan.mem.ahead_of_primary;
  if (streams || plan.mem.not_streaming_since == TimePoint{} || !leader_ready(plan)) return false;
  const auto* leader = plan.leader_member();
  if (leader != nullptr && has_all_of_cut_off_leader(plan, *leader)) return false;
  // If the replica stays on an older timeline than its leader, the archive does not help it.
  const bool left_behind =
      plan.leads_standby || (leader != nullptr && plan.node->timeline < leader->timeline);
  // No wait brings such a server a stream, and commits may need it.
  const bool needs_restart = cannot_load_receiver(*plan.node) && !plan.node->replays_own_log;
  const bool restores = !plan.node->restore_command.empty() && !left_behind &&
                        !plan.mem.ahead_of_primary && !needs_restart;
  Duration patience = restores ? archive_patience : streaming_patience;
  if (needs_restart) patience = 200ms;
  if (!still_lacks_stream(plan, patience)) return false;
  auto upstream = next_upstream(plan);
  auto name = plan.leads_standby ? upstream.name.str() : plan.cluster->leader->holder.str();
  const auto& last = plan.f.last_task;
  const bool checked = restores && plan.failed_task(TaskKind::rejoin) &&
                       plan.waits_until(last->finished + archive_patience);
  if (plan.backing_off() || checked) {
    if (const auto* other = user_of_our_slot(plan, upstream))
      return plan.alert(
          "not streaming from {}: {} has the same slot name as this node. Rename one of the two",
          name,
          other->name.str());
    return last && last->failure &&
           plan.say_as(server::outcome_of_attempts(plan),
                       "not streaming from {}: {}",
                       name,
                       last->failure->text());
  }
  plan.start(Task{.kind = TaskKind::rejoin,
                  .upstream = std::move(upstream),
                  .synchronous = plan.synchronous && !plan.id.tags.nosync,
                  .reason = "the server does not stream from its leader"});
  return plan.say("not streaming from {} since {:.0f}s, checking for diverged timelines",
                  name,
                  in_seconds(plan.now - plan.mem.not_streaming_since));
}

// Restarts a server that gets WAL only from the archive, but was started without it. A standby
// leader is also restarted if newer timelines were hidden from it: they are the other site's.
bool restore_again(Plan& plan) {
  const auto& node = *plan.node;
  if (!node.lacks_archive || !server::upstream_of(plan).conn_url.empty()) return false;
  const bool nostream = plan.leader_other && plan.id.tags.nostream && node.restore_command.empty();
  if (!plan.leads_standby && !nostream) return false;
  // The next start may fail in the same way, and each restart ends the readers' sessions.
  const auto& last = plan.f.last_task;
  const auto pause = plan.last_task(TaskKind::restart) ? follow_pause : archive_patience / 2;
  // A new standby leader restarts at once: `promote-cluster` would not restore the hidden WAL.
  const bool new_leader = plan.leads_standby && plan.last_task(TaskKind::follow);
  const bool waits = last && !new_leader && plan.waits_until(last->finished + pause);
  if (waits || plan.paused || plan.may_lead_next())
    return plan.say_as(
        plan.paused ? Outcome::needs_operator : Outcome::routine,
        "this server gets no new WAL: its restore_command is off, or hides newer timelines. The "
        "agent restarts PostgreSQL {}",
        plan.paused ? "after `spiloctl resume`" : "within five minutes");
  plan.start(Task{.kind = TaskKind::restart,
                  .timeout = plan.config.primary_start_timeout,
                  .reason = "it was started without a part of the archive"});
  return plan.say("restarting PostgreSQL, so that it restores from the archive again");
}

bool standby_leader(Plan& plan) {
  if (!plan.leads_standby) return false;
  if (const auto* member = site::member_as_outside(plan))
    return plan.alert(
        "this site gets no WAL by streaming: standby_cluster names {}, a member of this cluster. "
        "Name the other site with `spiloctl edit-config`",
        member->name.str());
  return plan.say_as(
      Outcome::idle, "no action. I am ({}), the standby leader with the lock", plan.id.node.str());
}

bool secondary(Plan& plan) {
  if (!plan.leader_other) return false;
  // The rule lock-taken has killed a primary without the lock, unless the cluster is paused.
  if (plan.is_primary())
    return plan.say("continue to run as primary without lock: {} has it",
                    plan.cluster->leader->holder.str());
  if (!plan.f.store_answers)
    return plan.say("DCS is not accessible ({}); still following {}",
                    plan.f.store_problem,
                    plan.cluster->leader->holder.str());
  // Without synchronous_mode the agent keeps a person's settings: see streams_as_stranger().
  if (plan.node->streaming && plan.node->lacks_name_or_slot && plan.config.use_slots)
    return plan.alert(
        "this server does not stream with the name {0} and its slot. That slot may keep all WAL on "
        "the leader. Check that the leader's synchronous_standby_names does not need another name "
        "for this server. Then run {1}`pg_ctl stop` here: the agent starts the server again as {0}",
        plan.id.node.str(),
        plan.paused ? "`spiloctl resume`, and after that " : "");
  const auto since = plan.mem.not_streaming_since;
  const bool stands = !plan.node->streaming && !plan.id.tags.nostream && since != TimePoint{};
  if (stands && plan.node->disk_low && !plan.paused)
    return plan.say_as(
        server::outcome_of_attempts(plan),
        "this replica does not stream, and its disk is almost full. Free some space");
  // The rule rejoin does not run during a pause.
  if (plan.paused && stands && still_lacks_stream(plan, streaming_patience))
    return plan.alert(
        "this replica does not stream, and the agent does not repair it during a pause. Run "
        "`spiloctl resume`");
  return plan.say_as(Outcome::idle,
                     "no action. I am ({}), a secondary, and following a {} ({})",
                     plan.id.node.str(),
                     plan.standby != nullptr ? "standby leader" : "leader",
                     plan.cluster->leader->holder.str());
}

// This server has commits that the leader lacks, so an operator must choose between the two. A new
// leader might have them, so compare the histories again every minute and for each new leader.
bool own_history(Plan& plan) {
  const auto& own = plan.mem.own_history;
  if (!own || !plan.leader_other) return false;
  if (plan.paused && (own->promoted_by_hand() || !plan.is_replica())) return false;
  const auto again = own->compared_at + compare_pause;
  if (!plan.paused && (own->term != plan.cluster->term.number || plan.now >= again)) {
    const auto leader = server::leader_of(plan);
    if (leader.conn_url.empty() || !leader_ready(plan)) return false;
    if (plan.backing_off()) return plan.say("waiting before comparing histories again");
    plan.start(Task{.kind = TaskKind::rejoin,
                    .upstream = leader,
                    .follow = !plan.id.tags.nostream,
                    .reason = "it has data that the last leader lacked"});
    return plan.say("comparing histories with {} again", leader.name.str());
  }
  if (!plan.paused) plan.wake_at(again);
  return plan.alert(
      "not following {}, which lacks data of this server: {}. To go on with this server's data: "
      "`spiloctl failover --candidate {}`. To give them up: `spiloctl reinit --force {} {} "
      "--from-leader`",
      plan.cluster->leader->holder.str(),
      own->what,
      plan.id.node.str(),
      plan.id.scope.str(),
      plan.id.node.str());
}

constexpr std::array replica_table = {
    RuleEntry{"revoke-lock",
              "A synchronous standby deletes the leader key if the leader's server and agent both "
              "refuse connections, and no member reaches them. It also does so if a majority finds "
              "that the leader's disk hangs, or with silence_timeout that its machine or its "
              "server is silent.",
              revoke_lock},
    RuleEntry{"note-standby",
              "The leader of a standby cluster records in the store that the cluster follows an "
              "external server.",
              note_standby},
    RuleEntry{"own-history",
              "After a loss of the store, data that the leader lacks are kept until an operator "
              "decides.",
              own_history},
    RuleEntry{
        "follow", "A replica follows the leader, or the member in its tag replicatefrom.", follow},
    RuleEntry{
        "rejoin", "A replica that does not stream is checked, rewound or reinitialized.", rejoin},
    RuleEntry{"copy-slots", "A replica gets copies of the permanent logical slots.", copy_slots},
    RuleEntry{"restore-again",
              "A server that gets WAL only from an archive is restarted if it was started without "
              "that archive.",
              restore_again},
    RuleEntry{"standby-leader",
              "The leader of a standby cluster follows the external server.",
              standby_leader},
    RuleEntry{"secondary", "A replica that already follows the leader needs no action.", secondary},
};

}  // namespace

std::span<const RuleEntry> replica_rules() noexcept {
  return replica_table;
}

}  // namespace spilo::ha::rules
