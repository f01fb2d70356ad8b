#include "proxy/fresh_read.hpp"

#include <algorithm>

namespace router::proxy {
namespace {

// After this time a move that finds no server gives way to the wait on the present one.
constexpr Duration longest_move = std::chrono::seconds(2);
constexpr Duration between_vain_moves = std::chrono::seconds(3);

void count_read(Counts::Reads& reads, const Endpoint& server, Time::duration waited) {
  const double seconds = std::chrono::duration<double>(waited).count();
  ++reads.by_server[server];
  ++reads.waits.at(static_cast<std::size_t>(std::ranges::lower_bound(reads.bounds, seconds) -
                                            reads.bounds.begin()));
  reads.seconds += seconds;
}

}  // namespace

void FreshRead::join() {
  wait_.reset();
  station_ = hub_.positions.station(backend_.endpoint, backend_.address);
  joined_ = clock_now();
  cleared_ = 0;
  leaves_until_ = next_move_ = {};
}

Duration FreshRead::staleness() const {
  return staleness_in(conversation_.reported, hub_.plan.max_staleness);
}

bool FreshRead::admits(const Piece& piece) {
  const auto offset = client_.framer.offset();
  if (offset < cleared_ || !can_begin_read(piece)) return true;
  const auto now = clock_now();
  if (!ticket_) {
    const auto& in = client_.stream->in;
    const std::string_view requests(piece.raw.data(), in.data() + in.size());
    if (takes_no_snapshot(requests, conversation_, backend_.state)) {
      cleared_ = offset + requests.size();
      return true;
    }
    ticket_ = Ticket{now, offset + requests.size()};
    const auto allowed = staleness();
    if (!conversation_.unanswered()) since_.reset();
    if (allowed != Duration::max()) since_ = std::max(since_, std::optional(now - allowed));
    hub_.positions.note_read(allowed, now);
  }

  if (!is_fresh(station_, joined_)) return false;
  count_read(hub_.counts.reads, backend_.endpoint, now - ticket_->began);
  cleared_ = std::exchange(ticket_, std::nullopt)->end;
  return true;
}

bool FreshRead::admits_repetition(const Backend& next) {
  if (!conversation_.has_open_work()) return true;
  const auto key = next.state.server_run() + next.cancel_key;
  if (std::exchange(next_key_, key) != key) {
    wait_.reset();
    is_next_fresh_ = false;
  }
  if (!is_next_fresh_)
    is_next_fresh_ = is_fresh(hub_.positions.station(next.endpoint, next.address), clock_now());
  return is_next_fresh_;
}

// A wait keeps the arguments with which it began.
bool FreshRead::is_fresh(const std::shared_ptr<Positions::Station>& station, Time joined) {
  if (!since_) return true;
  if (!wait_) {
    const Read read{*since_, joined};
    if (hub_.positions.need(*station, read).is_met()) return true;
    wait_.emplace(hub_.positions, owner_, station, read);
  }
  if (wait_->need.is_met()) {
    wait_.reset();
    return true;
  }

  // A running request of this session can itself hold the replay up.
  if (backend_.stream && conversation_.awaits_ready_for_query()) return false;
  const auto now = clock_now();
  if (hub_.plan.routes.write.phase == Phase::serving && wait_->behind_since &&
      now >= *wait_->behind_since + hub_.plan.wait_for_replay)
    throw Obstacle(Reason::stale, describe({station->endpoint}) + " is late");
  if (now >= wait_->began + hub_.plan.wait_for_leader)
    throw Obstacle(Reason::stale, "no primary answers");
  return false;
}

Order FreshRead::amend(Order order) {
  // A cancel request can have removed the requests.
  if (ticket_ && client_.framer.offset() >= ticket_->end) {
    ticket_.reset();
    if (backend_.stream) wait_.reset();
  }
  if (order != Order::go && order != Order::leave) return order;
  const auto& timely = hub_.positions.timely();
  const bool is_timely = timely.contains(backend_.endpoint);
  if (order == Order::go && is_timely && !is_detoured_) return order;

  const auto now = clock_now();
  follow_detour(now);
  if (!needs_timely()) return order;
  if (is_timely) return Order::go;
  return !hub_.reached(leaves_until_) || begins_to_leave(now) ? Order::leave : order;
}

// Without targets from the past, the router can't tell a small lag from a large one. So a session
// that allows a staleness first waits about as long.
void FreshRead::follow_detour(Time now) {
  const auto allowed = staleness();
  if (allowed == Duration(0) || allowed == Duration::max())
    is_detoured_ = false;
  else if (wait_ && wait_->behind_since)
    is_detoured_ |= now >= *wait_->behind_since + std::min(allowed, hub_.plan.wait_for_replay / 2);
  else if (is_detoured_)
    is_detoured_ = !hub_.positions.replicas_have(now - allowed / 2);
}

// An idle session stays, so a bulk load moves only the sessions that it delays.
bool FreshRead::begins_to_leave(Time now) {
  const auto& state = backend_.state;
  if (!wait_ || !wait_->need.is_behind() || now < next_move_ || !backend_.stream ||
      conversation_.status() != 'I' || state.obstacle() || state.goes_first() ||
      !hub_.positions.take_place())
    return false;
  leaves_until_ = now + longest_move;
  next_move_ = leaves_until_ + between_vain_moves;
  return true;
}

const Endpoints& FreshRead::servers_for_login() const {
  if (clock_now() < leaves_until_) return hub_.positions.timely();
  return hub_.positions.for_login(client_.identity.startup, needs_timely());
}

}  // namespace router::proxy
