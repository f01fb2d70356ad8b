// A replica that a person has promoted during a pause. Its agent may be down, so that only its
// PostgreSQL can tell.
#include "writers/parts.hpp"

namespace spilo::ha::writers {
namespace {

// Whether these rules ask the server of `member`. The rule race-outlived asks the last leader.
bool is_checked(const Situation& s, const NodeName& member) {
  if (s.paused || s.standby != nullptr || member == s.id.node) return false;
  return s.unlocked && member != last_leader(*s.cluster, s.mem);
}

// Asks once a second, because no event reports the start or the end of a server without an agent.
void ask_for_role(Inquiry& s, const NodeName& member, ServerOfPause& server) {
  const auto again = server.answered_at + 1s;
  if (server.answered_at != TimePoint{} && s.now < again) return s.wake_at(again);
  if (server.asked_at != TimePoint{}) return;
  server.asked_at = s.now;
  s.ask_server(AskLastPrimary{
      .conn_url = server.conn_url, .patience = 300ms, .member = member, .after_pause = true});
}

// Whether this node must learn the role of `member` from its server, because its agent has not
// reported since the pause. If this node is a primary, it does not wait, because it needs its lock.
bool needs_answer(const Situation& s, const NodeName& member) {
  return !has_resumed(*s.cluster, member) && !s.node->accepts_writes();
}

// Whether a former primary may be restarting. Its agent restarts it as a standby, and only then
// reports its WAL position for the election.
bool may_be_restarting(const Situation& s, const NodeName& member, const ServerOfPause& server) {
  const auto* key = s.cluster->member(member);
  const bool back =
      has_resumed(*s.cluster, member) && key->role == "replica" && key->state == "running";
  return server.led_at != TimePoint{} && s.now < server.led_at + times::silent_primary && !back;
}

}  // namespace

void note_servers_of_pause(Update& u, bool paused) {
  auto& servers = owned(u.memory).servers_of_pause;
  // A leader may be about to lose its lock if its key shows the pause, a stopped server or a
  // replica.
  const auto& view = *u.f.cluster;
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  const bool leads = leader != nullptr && leader->state == "running" && leader->role != "replica";
  if (!paused && leads && !leader->pause) return servers.clear();
  if (paused)
    for (auto& [name, server] : servers) server = ServerOfPause{.conn_url = server.conn_url};
  for (const auto& member : view.members)
    if ((paused || member.pause) && !member.conn_url.empty())
      servers[member.name].conn_url = member.conn_url;
}

void ask_servers_of_pause(Inquiry& s, Writable<Memory> memory) {
  if (s.cluster == nullptr || s.node == nullptr) return;
  for (auto& [member, server] : owned(memory).servers_of_pause)
    if (is_checked(s, member) && (server.answered_at == TimePoint{} || needs_answer(s, member) ||
                                  server.led_at != TimePoint{}))
      ask_for_role(s, member, server);
}

bool awaits_roles_after_pause(Inquiry& s) {
  for (const auto& [member, server] : s.mem.servers_of_pause)
    if (is_checked(s, member) && server.answered_at == TimePoint{})
      return s.ask("no node leads; asking the PostgreSQL of {} whether it accepts writes",
                   member.str());
  return false;
}

bool member_was_promoted(Inquiry& s) {
  for (const auto& [member, server] : s.mem.servers_of_pause) {
    if (!is_checked(s, member)) continue;
    if (server.leads())
      return s.advise(
          "not taking the lock: the PostgreSQL of {0} runs as a primary after the pause. To keep "
          "its commits, start the agent of {0}. If {0} does not take the lock then, run `spiloctl "
          "failover --candidate {0}`. To give up these commits, stop that server",
          member.str());
    if (s.named_in_failover()) continue;
    if (!server.refusal.empty() && needs_answer(s, member))
      return s.advise(
          "not taking the lock: the PostgreSQL of {0} may have been promoted during the pause, and "
          "does not tell its role ({1}). Start the agent of {0}. If that server is certainly no "
          "primary, you can run `spiloctl failover --candidate {2}`",
          member.str(),
          server.refusal,
          s.id.node.str());
    if (!may_be_restarting(s, member, server)) continue;
    return s.advise(
        "not taking the lock: the PostgreSQL of {} may have accepted writes after the pause, and "
        "may be restarting. This node waits for up to a minute. If that server is certainly "
        "stopped, you can give up its commits now: `spiloctl failover --candidate {}`",
        member.str(),
        s.id.node.str());
  }
  return false;
}

void recall_servers_of_pause(Update& u, const ClusterMemory& notes) {
  for (const auto& [name, conn_url] : notes.servers_of_pause) {
    auto& server = owned(u.memory).servers_of_pause[name];
    if (server.conn_url.empty()) server.conn_url = conn_url;
    if (server.answered_at != TimePoint{}) continue;
    if (name == notes.promoted_in_pause) server.led_at = u.mem.started_at;
  }
}

}  // namespace spilo::ha::writers
