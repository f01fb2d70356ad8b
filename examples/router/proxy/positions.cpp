#include "proxy/positions.hpp"

#include <algorithm>

#include "proxy/relay.hpp"
#include "proxy/room.hpp"

namespace router::proxy {
namespace {

constexpr Duration between_ticks{100};
// A standby with the module takes this time itself before it answers that it is behind.
constexpr Duration between_vain_questions{5};
// A longer answer can be the fault of the router's own machine.
constexpr Duration longest_counted_miss{20};
constexpr Duration between_samples{100};
constexpr Duration samples_after_read = std::chrono::minutes(1);
constexpr Duration targets_after_stale_read = std::chrono::minutes(10);
constexpr Duration least_between_targets{10}, most_between_targets = std::chrono::seconds(1);
constexpr Duration longest_poll = std::chrono::seconds(1);

}  // namespace

Positions::Station::Station(Hub& hub, const Endpoint& server, const Endpoint& address)
    : endpoint(server), gauge(hub.poller, hub.plan, server, address) {}

Positions::Wait::Wait(Positions& positions,
                      Task& task,
                      std::shared_ptr<Station> server,
                      const Read& its_read)
    : owner(task),
      station(std::move(server)),
      read(its_read),
      positions_(positions),
      entry_(positions.waits_.insert(positions.waits_.end(), this)) {
  update(began);
  positions.next_ask_ = {};
}

void Positions::Wait::update(Time now) {
  need = positions_.need(*station, read);
  // Without a primary, a replica can lack WAL until the failover is over.
  if (positions_.hub_.plan.routes.write.phase != Phase::serving)
    behind_since.reset();
  else if (need.is_behind() && !behind_since)
    behind_since = now;
}

std::shared_ptr<Positions::Station> Positions::station(const Endpoint& endpoint,
                                                       const Endpoint& address) {
  auto& known = stations_[{endpoint, address}];
  if (!known) known = std::make_shared<Station>(hub_, endpoint, address);
  return known;
}

std::shared_ptr<Positions::Station> Positions::station(const Endpoint& endpoint) {
  return station(endpoint, hub_.plan.server(endpoint).address);
}

bool Positions::is_leader(const Station& station) const {
  return hub_.plan.routes.write.servers.contains(station.endpoint);
}

// While the leader of a standby cluster answers, it tells at once when the site is promoted.
Need Positions::need(const Station& station, const Read& read) const {
  const auto& routes = hub_.plan.routes;
  if (routes.is_standby_cluster && routes.write.phase != Phase::serving) return {};
  return need_of(read, station.seen, is_leader(station), targets_);
}

bool Positions::replicas_have(Time since) const {
  return std::ranges::all_of(hub_.plan.routes.read.servers, [&](const Endpoint& server) {
    const auto found = stations_.find({server, hub_.plan.server(server).address});
    return found != stations_.end() && need(*found->second, {.since = since}).is_met();
  });
}

void Positions::note_read(Duration staleness, Time now) {
  if (staleness == Duration::max()) return;
  last_read_ = now;
  if (staleness == Duration(0)) return;
  const auto interval = std::clamp(staleness / 4, least_between_targets, most_between_targets);
  if (now < collects_until_ && interval > between_targets_) return;
  between_targets_ = interval;
  collects_until_ = now + targets_after_stale_read;
}

// ---- The servers for fresh reads

bool Positions::has_room() const {
  if (timely_ != hub_.plan.routes.write.servers || timely_.empty()) return true;
  const auto& primary = hub_.plan.server(*timely_.begin());
  return primary.free - places_taken_ > 2 * primary.reserve;
}

bool Positions::take_place() {
  if (!has_room()) return false;
  if (timely_ == hub_.plan.routes.write.servers) ++places_taken_;
  return true;
}

const Endpoints& Positions::for_login(std::string_view startup, bool needs_timely) const {
  if (is_dump(startup)) return for_dumps_;
  return needs_timely && has_room() ? timely_ : hub_.plan.routes.read.servers;
}

void Positions::choose_servers() {
  auto& late = hub_.counts.reads.late;
  late.clear();
  for (const auto& [key, station] : stations_)
    if (station->lateness.is_late() && key.second == hub_.plan.server(key.first).address)
      late.insert(station->endpoint);

  auto timely = timely_servers(hub_.plan.routes, late);
  const bool was_detour = std::exchange(is_detour_, timely != hub_.plan.routes.read.servers);
  if (timely == timely_) return;
  if (was_detour || is_detour_) log_line("LOG", "fresh reads go to " + describe(timely));
  timely_ = std::move(timely);
  const auto& resting = hub_.scheduler.resting();
  for (auto* relay : std::vector(resting.begin(), resting.end()))
    if (reads(relay->service())) relay->stir();
  hub_.review_soon();
}

void Positions::follow_plan(const Plan& before) {
  const auto& plan = hub_.plan;
  const auto& readers = plan.routes.read.servers;
  for_dumps_ = readers.empty() ? Endpoints() : Endpoints{*readers.begin()};
  for (const auto& primary : plan.routes.write.servers)
    if (plan.server(primary).free != before.server(primary).free) places_taken_ = 0;
  std::erase_if(hub_.counts.reads.by_server,
                [&](const auto& entry) { return !plan.servers.contains(entry.first); });
  if (plan.routes != before.routes)
    for (const auto& [key, station] : stations_) station->gauge.hurry();
  choose_servers();
  has_news_ = true;

  const auto now = clock_now();
  if (!plan.leaderless || plan.leaderless == before.leaderless) return;
  if (plan.leaderless->needed == 0) return targets_.add(plan.leaderless->asked, {});
  if (!poll_ || now >= poll_->began + longest_poll)
    poll_ = Poll{.basis = *plan.leaderless, .began = now, .unasked = plan.leaderless->voters};
}

// ---- The answers

void Positions::wake() {
  if (stations_.empty()) return;
  const auto now = clock_now();
  for (const auto& [key, station] : stations_)
    if (const auto answer = station->gauge.take_answer()) take(*station, *answer, now);
  const bool ticks = now >= next_tick_;
  if (ticks) tick(now);
  if (!std::exchange(has_news_, false) && !ticks) return;

  // An owner can end its wait, but it destroys no other owner.
  std::vector<Task*> due;
  for (auto* wait : waits_) {
    wait->update(now);
    if (ticks || wait->need.is_met() || wait->station->lateness.is_late())
      due.push_back(&wait->owner);
  }
  for (auto* owner : due) owner->advance();
  next_ask_ = {};
}

void Positions::take(Station& station, const Gauge::Answer& answer, Time now) {
  has_news_ = true;
  if (answer.lacks_room) make_room(hub_, station.endpoint, Limit::server, {});
  if (answer.question.of_received) return count_vote(station, answer);
  const auto& seen = answer.seen;
  const bool was_sample = std::exchange(station.is_sampling, false);
  if (seen) station.seen = seen;
  if (seen && is_leader(station) && (!seen->is_standby || hub_.plan.routes.is_standby_cluster))
    return targets_.add(seen->asked, seen->is_standby ? Position() : seen->position);

  auto awaited = targets_.newest().position;
  awaited.lsn = answer.question.awaited;
  if (seen && !is_leader(station) &&
      (awaited.lsn == 0 || (seen->is_standby && has_reached(seen->position, awaited))))
    return;
  station.next_question = answer.asked + between_vain_questions;
  if (awaited.lsn == 0 || is_leader(station)) return;

  // A sample stands for its whole interval. It takes several to make a replica late.
  const bool was_late = station.lateness.is_late();
  station.lateness.add(was_sample
                           ? (was_late ? between_samples : between_samples / 2)
                           : std::clamp<Time::duration>(
                                 now - answer.asked, between_vain_questions, longest_counted_miss),
                       now);
  if (station.lateness.is_late() != was_late) choose_servers();
}

void Positions::count_vote(const Station& station, const Gauge::Answer& answer) {
  if (!poll_ || answer.asked < poll_->began || !answer.seen || !answer.seen->is_standby) return;
  if (!poll_->basis.voters.contains(station.endpoint)) return;
  poll_->furthest = std::max(poll_->furthest, answer.seen->position);
  if (++poll_->answers < poll_->basis.needed) return;
  targets_.add(poll_->basis.asked, poll_->furthest);
  poll_.reset();
}

void Positions::tick(Time now) {
  next_tick_ = now + between_ticks;
  const bool is_used = hub_.clients[Service::session_read].taken() > 0 ||
                       now < last_read_ + samples_after_read || now < collects_until_;
  std::erase_if(stations_, [&](const auto& entry) {
    const auto& [endpoint, address] = entry.first;
    // A full primary might not admit the gauge again.
    const bool stays = is_used || (is_leader(*entry.second) && entry.second->gauge.is_open());
    return entry.second.use_count() == 1 && (!stays || !hub_.plan.servers.contains(endpoint) ||
                                             hub_.plan.server(endpoint).address != address);
  });

  for (const auto& [key, station] : stations_) {
    station->gauge.check(now);
    if (!is_leader(*station) && station->gauge.is_overdue(now) &&
        now < last_read_ + samples_after_read)
      station->lateness.add(between_ticks, now);
    station->lateness.update(now);
  }
  if (poll_ && now >= poll_->began + longest_poll) poll_.reset();
  choose_servers();
}

// ---- The questions

// No read shows when a late replica is back, or whether the others would be any better.
Endpoints Positions::watched_replicas(Time now) const {
  const auto& routes = hub_.plan.routes;
  if (now >= last_read_ + samples_after_read) return {};
  auto watched = routes.lagging;
  if (hub_.counts.reads.late.empty()) return watched;
  if (routes.read != routes.write) watched.insert_range(routes.read.servers);
  watched.insert_range(routes.spare);
  return watched;
}

void Positions::ask() {
  if (stations_.empty()) return;
  const auto now = clock_now();
  if (now < next_ask_) return hub_.review_by(next_ask_);

  bool lacks_target = false, is_behind = false;
  for (const auto& [key, station] : stations_) station->awaited.reset();
  for (const auto* wait : waits_) {
    lacks_target |= wait->need.lacks_target;
    is_behind |= wait->need.is_behind();
    auto& least = wait->station->awaited;
    if (const auto its = wait->need.awaited;
        its && (least.value_or(0) == 0 || (*its != 0 && *its < *least)))
      least = its;
  }

  // A read that is behind needs a later target if a failover has come in between.
  const auto watched = watched_replicas(now);
  auto interval = is_behind || !watched.empty() ? between_samples : Duration::max();
  if (now < collects_until_) interval = std::min(interval, between_targets_);
  const bool is_busy = !waits_.empty() || interval != Duration::max();
  next_ask_ = is_busy ? std::min(next_tick_, now + std::min(interval, between_ticks)) : Time::max();
  if (lacks_target || (interval != Duration::max() && targets_.newest().time <= now - interval))
    ask_for_target(now);
  ask_replicas(watched, now);
  hub_.review_by(next_ask_);
}

bool Positions::send(Station& station, const Gauge::Question& question, Time now) {
  if (now >= station.next_question && station.gauge.ask(question, now)) return true;
  for (const auto time : {station.next_question, station.gauge.next_login()})
    if (time > now) next_ask_ = std::min(next_ask_, time);
  return false;
}

void Positions::ask_for_target(Time now) {
  const auto& route = hub_.plan.routes.write;
  for (const auto& leader : route.servers) send(*station(leader), {}, now);
  if (route.phase == Phase::serving || waits_.empty()) return;
  if (!asks_store()) hub_.review_soon();
  asks_store_until_ = now + longest_poll;
}

void Positions::ask_replicas(const Endpoints& watched, Time now) {
  if (poll_)
    std::erase_if(poll_->unasked, [&](const Endpoint& voter) {
      return !hub_.plan.servers.contains(voter) ||
             send(*station(voter), {.of_received = true}, now);
    });
  for (const auto& [key, station] : stations_)
    if (station->awaited) send(*station, {.awaited = *station->awaited}, now);

  // A sample follows its target at once, so it shows the wait that a read would have.
  const auto newest = targets_.newest();
  for (const auto& replica : watched) {
    auto& its = *station(replica);
    if (its.awaited || newest.time < its.next_sample ||
        !send(its, {.awaited = newest.position.lsn}, now))
      continue;
    its.is_sampling = true;
    its.next_sample = newest.time + between_samples;
  }
}

}  // namespace router::proxy
