// The role of this site, and the answers of the external server.
#include "site/site.hpp"

namespace spilo::ha::site {
namespace {

void forget_outside_answer(Update& u) {
  owned(u.facts) = SiteFacts{};
}

}  // namespace

bool last_followed_outside(const Situation& s) {
  if (s.is_primary()) return false;
  if (s.node->running()) {
    if (!s.node->upstream.empty() && s.node->upstream == s.mem.outside.endpoint()) return true;
    // A stream proves nothing: a restarted agent does not know the external server's address.
    const auto* leader = s.leader_other ? s.leader_member() : nullptr;
    if (leader != nullptr && s.node->timeline == leader->timeline) return false;
  }
  // While no node leads, a server starts without an upstream.
  return (s.mem.remembered.newest_grant != 0 ? s.mem.remembered : s.node->remembered).from_outside;
}

const Member* member_as_outside(const Situation& s) {
  for (const auto& member : s.cluster->members)
    if (const auto at = codec::parse_conn_url(member.conn_url);
        at && codec::to_text(*at) == s.outside->endpoint())
      return &member;
  return nullptr;
}

Upstream remote_of(const StandbyCluster& standby) {
  return Upstream{.name = NodeName(standby.host),
                  .conn_url = standby.conninfo(),
                  .remote = true,
                  .slot = standby.primary_slot_name,
                  .discard = standby.discard};
}

const StandbyCluster* standby_in_force(const DynamicConfig& config, const StoreFacts& facts) {
  if (!config.standby_cluster) return nullptr;
  // If the last leader ran Patroni, `term` names no holder: see note_outdated_term(). Patroni's
  // leaders demote themselves as soon as the section exists. Then no node may be promoted.
  const auto* term = facts.cluster ? &facts.cluster->term : nullptr;
  const bool noted = term != nullptr && term->has_grant();
  const bool own_history =
      noted ? !term->follows_outside && !term->holder.empty() : facts.led_itself;
  // Patroni's nodes do not write `term`. In their clusters, a member with the role standby_leader
  // shows that the cluster follows the external server.
  const bool has_standby_leader = std::ranges::any_of(facts.known_members, [](const auto& member) {
    return member.second.role == "standby_leader";
  });
  return own_history && !has_standby_leader ? nullptr : &*config.standby_cluster;
}

bool stopped_to_follow(const Situation& s) {
  const auto& last = s.f.last_task;
  return s.outside != nullptr && last && !last->failure && last->task.kind == TaskKind::stop &&
         last->task.upstream.remote;
}

bool streams_from_outside(const Situation& s) {
  return s.leads_standby && s.node->streaming && !s.node->upstream.empty() &&
         s.node->upstream == s.standby->endpoint();
}

bool keeps_from_outside(const Situation& s) {
  return s.leads_standby && s.mem.own_history && s.mem.own_history->outside;
}

bool yields_to_outside(const Situation& s) {
  return s.outside != nullptr && s.standby == nullptr && !goes_on_beside(s) && s.f.outside_leads &&
         s.now < s.f.outside_asked_at + times::answer_of_outside;
}

bool goes_on_beside(const Situation& s) {
  // A host name can lead to a standby for some seconds while the other site changes its primary. So
  // the record counts until the external server has answered twice that it is a standby.
  const auto& since = s.f.outside_stands_since;
  const bool stands_by =
      since != TimePoint{} && s.f.outside_asked_at > since && !s.busy(InFlight::ask_outside);
  return s.outside != nullptr && s.cluster->term.beside == s.outside->endpoint() && !stands_by;
}

void ask_outside(Inquiry& s) {
  s.ask_server(AskLastPrimary{.conn_url = s.outside->conninfo(), .patience = 1s, .outside = true});
}

void note_followed_server(const Situation& s, Writable<Memory> memory) {
  if (s.standby != nullptr) owned(memory).outside = *s.standby;
}

void note_read(Update& u, const ClusterView& view, bool leads) {
  if (!view.config || !u.f.cluster || !u.f.cluster->config) return;
  const auto& order = view.config->standby_cluster;
  if (order == u.f.cluster->config->standby_cluster) return;
  owned(u.memory).demotion_refused.clear();
  forget_outside_answer(u);  // it may be from another server
  owned(u.memory).hand_over_outside_until = order && leads ? TimePoint::max() : TimePoint{};
}

void note_answer(Update& u, const LastPrimaryAnswered& event) {
  // PostgreSQL is starting or stopping, so it does not tell its role yet.
  const bool starts = event.refusal.contains("57P03");
  owned(u.facts).outside_leads = event.leads.value_or(!event.refusal.empty() && !starts);
  note_since(owned(u.facts).outside_starts_since, starts, u.now);
  note_since(
      owned(u.facts).outside_stands_since, event.leads == false && event.instead.empty(), u.now);
}

void refuse_demotion(Writable<Memory> memory, std::string why) {
  owned(memory).demotion_refused = std::move(why);
}

void note_task(Update& u, const FinishedTask& done) {
  if (!done.failure || done.task.kind != TaskKind::stop || !done.task.upstream.remote) return;
  if (!done.failure->is(errc::conflict) && !done.failure->is(errc::invalid_argument)) return;
  refuse_demotion(u.memory, done.failure->detail());
  owned(u.memory).hand_over_outside_until = TimePoint{};
  forget_outside_answer(u);  // the server is asked again
}

bool begin_demotion(const Situation& s, Writable<Memory> memory) {
  auto& until = owned(memory).hand_over_outside_until;
  until = std::min<TimePoint>(until, s.now + times::hand_over_outside);
  return s.now < until;
}

}  // namespace spilo::ha::site
