#include "routing.hpp"

#include <algorithm>
#include <map>

namespace router {
namespace {

// For a router that has connected after the notification.
constexpr Duration unannounced_hold_limit = std::chrono::seconds(30);

// The lock moves before the promotion, so the store's word alone is not enough.
bool is_ready(const Server& leader) {
  using enum Observation::Status;
  return leader.seen.status == primary ||
         (leader.seen.status == standby && leader.member.part == Member::Part::standby_leader);
}

bool is_primary(const Server& server) {
  using enum Observation::Status;
  return server.seen.status == primary || server.seen.status == resuming;
}

// PgBouncer takes several hosts, but only one port. Returns the largest group that it can use, and
// among equal groups the one in use.
Endpoints best_group(const Endpoints& candidates, const Endpoints& in_use, bool several) {
  std::map<Endpoint, Endpoints> groups;
  for (const auto& one : candidates) groups[{several ? "" : one.host, one.port}].insert(one);

  Endpoints best;
  for (const auto& [key, group] : groups)
    if (group.size() > best.size() || (group.size() == best.size() && group == in_use))
      best = group;
  return best;
}

}  // namespace

std::vector<Member> keep_leader(const std::vector<Member>& before, std::vector<Member> now) {
  const auto last = std::ranges::find_if(before, &Member::leads);
  if (last == before.end() || std::ranges::any_of(now, &Member::leads)) return now;

  std::erase_if(now, [&](const Member& member) { return member.endpoint == last->endpoint; });
  now.push_back({.endpoint = last->endpoint, .part = last->part, .lost_lock = true});
  return now;
}

std::vector<Member> keep_departed(const std::vector<Member>& before, std::vector<Member> now) {
  for (const auto& member : before)
    if (!std::ranges::contains(now, member.endpoint, &Member::endpoint))
      now.push_back({member.endpoint, Member::Part::departed});
  return now;
}

bool expects_other_leader(const Routes& routes, const std::vector<Server>& servers) {
  return routes.write.paused() || std::ranges::any_of(servers, [](const Server& server) {
           return !server.member.leads() && is_primary(server);
         });
}

Routes Routing::decide(const std::vector<Server>& servers, const Policy& policy, Time now) {
  const auto found = std::ranges::find_if(servers, &Member::leads, &Server::member);
  const Server* leader = found == servers.end() ? nullptr : &*found;
  decide_writes(leader, policy, now);
  if (write_.phase == Phase::serving) note_position(leader->seen.position, policy, now);

  Endpoints local;
  Endpoints others;
  Endpoints lagging;
  for (const auto& server : servers) {
    const bool is_local = !policy.zone.empty() && server.member.zone == policy.zone;
    if (can_read(server, leader, policy, now))
      (is_local ? local : others).insert(server.member.endpoint);
    else if (server.member.part == Member::Part::reader &&
             server.seen.status == Observation::Status::standby)
      lagging.insert(server.member.endpoint);
  }
  readers_ = best_group(local.empty() ? others : local, readers_, policy.several_readers);
  reserve_ = std::move(others);
  reserve_.merge(local);
  std::erase_if(reserve_, [&](const Endpoint& server) { return readers_.contains(server); });

  return {.write = write_,
          .read = readers_.empty() ? write_ : Route{readers_, Phase::serving},
          .spare = reserve_,
          .lagging = std::move(lagging),
          .is_standby_cluster = leader != nullptr &&
                                leader->member.part == Member::Part::standby_leader &&
                                std::ranges::none_of(servers, is_primary)};
}

Time Routing::deadline() const {
  return write_.paused() && paused_since_ ? *paused_since_ + write_.limit : Time::max();
}

void Routing::decide_writes(const Server* leader, const Policy& policy, Time now) {
  if (leader != nullptr) write_.servers = {leader->member.endpoint};
  if (leader != nullptr && is_ready(*leader)) {
    write_.phase = Phase::serving;
    paused_since_.reset();
    return;
  }

  const bool asked = leader != nullptr && leader->seen.status == Observation::Status::stopping;
  if (!paused_since_) {
    paused_since_ = now;
    write_.phase = asked ? Phase::holding : Phase::waiting;
    write_.limit = asked ? unannounced_hold_limit : policy.failover_timeout;
  }
  if (asked) write_.limit = leader->seen.hold_limit.value_or(write_.limit);
  if (now >= deadline()) write_.phase = Phase::failing;
}

void Routing::note_position(std::int64_t position, const Policy& policy, Time now) {
  // A new leader may lack the last WAL of the old one.
  while (!positions_.empty() && positions_.back().first > position) positions_.pop_back();
  const auto age = [now](const auto& one) {
    return std::chrono::floor<Duration>(now - one.second);
  };
  if (positions_.empty() ||
      (positions_.back().first < position && age(positions_.back()) >= policy.max_lag_time / 100))
    positions_.emplace_back(position, now);
  while (positions_.size() > 1 && age(positions_[1]) > policy.max_lag_time) positions_.pop_front();
}

// For how long the leader has had WAL that this server has not replayed.
Duration Routing::time_behind(const Server& server, Time now) const {
  for (const auto& [position, seen] : positions_)
    if (position > server.seen.position) return std::chrono::floor<Duration>(now - seen);
  return {};
}

bool Routing::can_read(const Server& server,
                       const Server* leader,
                       const Policy& policy,
                       Time now) const {
  using enum Observation::Status;
  const bool in_use =
      readers_.contains(server.member.endpoint) || reserve_.contains(server.member.endpoint);
  // Without a primary no replica streams, and no lag is known.
  if (write_.phase != Phase::serving)
    return in_use && server.seen.status != unreachable && server.seen.status != stopping;
  // In an election the standbys stop streaming, maybe before this router misses a silent leader.
  const bool votes = in_use && leader->member.lost_lock && server.member.part == Member::Part::none;
  if ((server.member.part != Member::Part::reader && !votes) || server.seen.status != standby)
    return false;

  // Each change of the route renews the pool, so a replica near the limit must not come and go.
  const auto lag = leader->seen.position - server.seen.position;
  const int share = in_use ? 1 : 2;
  return lag <= policy.max_lag / share && time_behind(server, now) <= policy.max_lag_time / share;
}

}  // namespace router
