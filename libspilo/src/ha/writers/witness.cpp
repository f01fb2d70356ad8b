// Notes what the answers of servers show: those of the last leader, and of the members of a pause.
#include "writers/parts.hpp"

namespace spilo::ha::writers {
namespace {

// Whether our replica streams from the last leader's server. A frozen postmaster falls silent when
// its queue of connections is full, but its sessions go on, and so does this WAL sender.
bool streams_from_last_primary(const Update& u) {
  if (!u.f.node || !u.f.node->streaming || !u.id.tags.replicatefrom.empty()) return false;
  if (streams_for_fetch(*u.f.node)) return false;
  return u.f.node->upstream.empty() || u.f.node->upstream != u.mem.outside.endpoint();
}

// What the result of one question says about a server.
enum class Sign {
  may_write,  // it answers as a primary, or refuses to tell its role
  standby,    // it answers as a standby
  frozen,     // its kernel accepts the connection, and nothing follows
  down,       // its address refuses the connection, or another server answers there
  silent,
};

Sign sign_of(const LastPrimaryAnswered& event) {
  if (event.leads == false) return event.instead.empty() ? Sign::standby : Sign::down;
  if (event.refusal == LastPrimaryAnswered::frozen) return Sign::frozen;
  return event.leads || !event.refusal.empty() ? Sign::may_write : Sign::silent;
}

// Notes whether the last leader's server may accept writes, and since when.
void note_role(Update& u, LastPrimaryAnswered event) {
  auto& led_at = owned(u.facts).last_primary_led_at;
  auto& refusal = owned(u.facts).last_primary_refusal;
  // If its address refuses the connection, the server is down. But it has run without its agent
  // until now, and the person who stopped it might only be restarting it.
  constexpr Duration restart = 5s;
  const auto sign = sign_of(event);
  const bool refused = sign == Sign::down;
  const bool heard = sign == Sign::may_write || sign == Sign::standby;
  const bool sends = !refused && streams_from_last_primary(u);
  const bool lately = u.now < led_at + (refused ? restart : times::silent_primary);
  // The queue can be full before our first question. A lost machine has sent nothing for two thirds
  // of a lease when its lock expires. So later WAL counts as an answer.
  // A lock that was deleted by hand has not expired, so then only WAL since the deletion counts.
  const auto since = u.mem.lease_may_last == TimePoint{}
                         ? u.now - lease::length_of_lease(u.id, u.f) / 2
                         : u.mem.unlocked_since;
  const bool writes = sends && event.instead.empty() && u.f.wal_came_after > since;
  const bool leads =
      heard ? sign == Sign::may_write : writes || (led_at != TimePoint{} && (lately || sends));
  const bool found_before = led_at != TimePoint{} && led_at >= u.mem.unlocked_since;
  if (heard || writes) {
    led_at = leads ? u.f.last_primary_asked_at : TimePoint{};
    refusal = heard ? std::move(event.refusal) : std::string();
  } else if (sign == Sign::frozen && !(leads && found_before)) {
    // `led_at` keeps the start of the silence. A question lasts 2 s, unless this agent was frozen.
    if (!found_before) led_at = std::max(u.f.last_primary_asked_at, u.now - 2s);
    refusal = std::move(event.refusal);
  } else if (!leads) {
    led_at = TimePoint{};
    refusal.clear();
  }
}

}  // namespace

void note_observation(Update& u, const NodeView& view) {
  if (!u.f.node || u.f.node->end_of_wal_files() != view.end_of_wal_files() ||
      u.f.node->timeline != view.timeline)
    owned(u.facts).wal_came_before = u.now;
  if (!view.streaming) return;
  owned(u.facts).has_streamed = true;
  if (u.f.node && u.f.node->streaming && u.f.node->received < view.received)
    owned(u.facts).wal_came_after = u.f.node->observed_at;
}

void note_answer(Update& u, LastPrimaryAnswered event) {
  const auto asked_at = u.f.last_primary_asked_at;
  // A late result may be outdated, because this agent may have been frozen. So it counts only after
  // another late one: each question is late while the name service is silent.
  const bool was_late =
      u.f.last_primary_late_at != TimePoint{} && u.f.last_primary_late_at >= u.mem.unlocked_since;
  if (!event.refusal.empty() || was_late) owned(u.facts).last_primary_answered_at = u.now;
  owned(u.facts).last_primary_late_at = u.now >= asked_at + 1500ms ? asked_at : TimePoint{};
  const bool denied = sign_of(event) == Sign::standby;
  (denied ? owned(u.facts).last_primary_denied_at : owned(u.facts).last_primary_undenied_at) =
      asked_at;
  if (event.leads == true && event.refusal.empty())
    owned(u.facts).last_primary_affirmed_at = asked_at;
  owned(u.facts).last_primary_instead = event.instead;
  note_role(u, std::move(event));
}

void note_role_after_pause(Update& u, const LastPrimaryAnswered& event) {
  const auto found = owned(u.memory).servers_of_pause.find(event.after_pause);
  // Ignore the answer if another pause has begun since the question.
  if (found == u.mem.servers_of_pause.end() || found->second.asked_at == TimePoint{}) return;
  auto& server = found->second;
  server.asked_at = TimePoint{};
  server.answered_at = u.now;
  server.refusal = event.refusal;
  // A refusal does not show a promotion, but a known primary stays one.
  const bool leads = event.refusal.empty() || server.led_at != TimePoint{};
  if (sign_of(event) == Sign::may_write && leads) server.led_at = u.now;
  if (sign_of(event) == Sign::standby) server.led_at = TimePoint{};
}

}  // namespace spilo::ha::writers
