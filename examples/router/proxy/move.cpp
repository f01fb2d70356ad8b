// The stages of a Relay from its last safe point to the new server.
#include <algorithm>

#include "proxy/hints.hpp"
#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

// A client that has just got an answer often has more to say.
constexpr Duration silence_before_parking{20};
constexpr Duration longest_restore = std::chrono::seconds(10);
// The wait for a replica's replay delays the client, so it is short if the session can stay.
constexpr Duration short_wait_for_replay{100};
constexpr Duration long_wait_for_replay = std::chrono::seconds(10);
constexpr Duration between_restores{20};
constexpr Duration longest_between_tries = std::chrono::seconds(16);
constexpr std::size_t longest_parameter = 4 << 20;
constexpr int most_completions = 8;
constexpr int most_restores = 8;

}  // namespace

Relay::Restoring::Restoring(Seat seat, Relay& relay)
    : turn(std::move(seat)),
      dial(relay.hub_, relay, relay.service(), relay.client_.identity, Dial::For::move) {}

std::optional<Reason> Relay::obstacle() const {
  const auto& state = backend_.state;
  if (const auto reason = state.obstacle()) return reason;
  // Only on the primary do the routers keep other clients from overtaking.
  if (reads(service()) && state.goes_first())
    return state.has_locks() ? Reason::advisory_lock : Reason::notifications;
  return order_ == Order::leave ? episode_.refusal : std::nullopt;
}

// PDO's lastInsertId() is a request of its own, and would fail on the next server.
bool Relay::may_complete_insert(const Piece& piece) const {
  if (order_ == Order::wait || episode_.completions >= most_completions) return false;
  const auto drain = hub_.progress.drains.find(backend_.endpoint);
  const bool promised = drain != hub_.progress.drains.end() && drain->second.idle &&
                        drain->second.hold == server().hold;
  return !promised && follows_insert(piece, backend_.state);
}

void Relay::park_if_idle() {
  const bool is_safe = conversation_.at_safe_point();
  if (stays() || !(is_safe || conversation_.lacks_only_sync())) return;
  if (client_.stream->in.empty() && !hub_.reached(last_answer_ + silence_before_parking)) return;
  if (is_safe)
    stage_ = Parked{0};
  else
    send_sync(0);
}

void Relay::send_sync(int hold) {
  if (cancels.taken() > 0) return;
  backend_.stream->out += message('S');
  stage_ = Syncing{hold};
}

void Relay::stay_parked(Parked& parked) {
  if (backend_.stream) {
    const auto request = discard_ == Discard::nothing ? next_request() : std::nullopt;
    if (order_ == Order::go || stays() ||
        (request && (may_pass() || may_complete_insert(*request)))) {
      stage_ = Relaying();
      return;
    }

    // The answer to a Sync follows all notifications that were committed before it.
    if (server().hold != 0 && server().hold != parked.flushed_in) parked.flushed_in = 0;
    if (order_ == Order::drain && server().quiet && parked.flushed_in == 0 &&
        backend_.state.listens() && !obstacle())
      return send_sync(server().hold);
    if (order_ != Order::leave) return;
  }

  if (backend_.state.goes_first() && !hub_.plan.route(service()).paused())
    throw Obstacle(Reason::overtaken);
  if (!may_restore() || hub_.restores.taken() >= most_restores) return;
  if (hub_.request_awaits_restore && client_.stream->in.empty()) return;
  stage_ = std::make_unique<Restoring>(hub_.restores.take(), *this);
}

bool Relay::may_restore() const {
  const bool paused = hub_.plan.route(service()).paused();
  return backend_.state.goes_first() ? paused && hub_.plan.resuming != 0 : !paused;
}

bool Relay::has_request_and_awaits_restore() const {
  return is<Parked>() && !client_.stream->in.empty() && !obstacle() &&
         (!backend_.stream || order_ == Order::leave) && may_restore();
}

void Relay::restore(Restoring& restoring) {
  if (!may_restore() || (backend_.stream && order_ != Order::leave)) {
    stage_ = Parked{0};
    return;
  }

  try {
    if (is_restored(restoring)) adopt_new_server(restoring);
  } catch (const Obstacle& obstacle) {
    if (!backend_.stream) throw;
    episode_.refusal = obstacle.reason;
    stage_ = Relaying();
  }
}

bool Relay::is_restored(Restoring& restoring) try {
  if (!restoring.dial.advance(true)) {
    restoring.answer_due.reset();
    restoring.notifications.clear();
    return false;
  }

  auto& next = restoring.dial.backend;
  if (!next.state.has_module()) throw Obstacle(Reason::no_module, describe({next.endpoint}));
  // The server has not stopped, so pg_terminate_backend() has ended the old connection.
  if (next.state.server_start() == backend_.state.server_start())
    throw Obstacle(Reason::terminated);

  if (restoring.answer_due) {
    read_restore_answers(restoring);
    if (!restoring.answer_due && next.state.restore() == SessionState::Restore::done) return true;
    if (!restoring.answer_due) await_replay(restoring);
  }
  if (!restoring.answer_due && hub_.reached(restoring.next_request)) {
    next.stream->out += backend_.state.restore_request();
    restoring.answer_due = clock_now() + longest_restore;
  }

  next.stream->flush();
  if (next.stream->ended)
    throw Obstacle(Reason::restore, "the new server has closed the connection");
  if (restoring.answer_due && hub_.reached(*restoring.answer_due))
    throw Obstacle(Reason::restore, "the server does not answer");
  return false;
} catch (const Refusal& refusal) {
  throw Obstacle(restoring.answer_due ? Reason::restore : Reason::login, refusal.what());
}

void Relay::read_restore_answers(Restoring& restoring) {
  auto& next = restoring.dial.backend;
  consume(next.framer, next.stream->in, longest_parameter, [&](const Piece& piece) {
    if (!restoring.answer_due) return false;
    next.state.take(piece);
    if (piece.type == 'S') restoring.dial.login->answer(piece);
    if (piece.type == 'A') restoring.notifications += piece.raw;
    if (piece.type == 'Z') restoring.answer_due.reset();
    if (piece.type != 'E') return true;
    // The server's text can quote the client's data.
    const auto code = ServerError(piece.body).code;
    throw Obstacle(code == "55P03" ? Reason::advisory_lock : Reason::restore, "SQLSTATE " + code);
  });
}

// A session must not read older data than it has read before.
void Relay::await_replay(Restoring& restoring) {
  if (restoring.dial.backend.state.restore() != SessionState::Restore::behind)
    throw Obstacle(Reason::restore, "the server's module has ignored the state");

  restoring.turn.reset();
  restoring.next_request = clock_now() + between_restores;
  if (!restoring.behind_since) restoring.behind_since = clock_now();
  const auto patience = may_stay() ? short_wait_for_replay : long_wait_for_replay;
  if (clock_now() < *restoring.behind_since + patience) return;
  episode_.next_try = clock_now() + episode_.between_tries;
  episode_.between_tries = std::min(2 * episode_.between_tries, longest_between_tries);
  throw Obstacle(Reason::behind);
}

void Relay::adopt_new_server(Restoring& restoring) {
  auto& reported = restoring.dial.login->reported;
  for (const auto& [name, value] : reported) {
    const auto known = conversation_.reported().find(name);
    if (known == conversation_.reported().end() || known->second != value)
      client_.stream->out += message('S', zero_ended(name) + zero_ended(value));
  }
  client_.stream->out += restoring.notifications;
  conversation_ = Conversation(std::move(reported));

  if (backend_.stream) {
    backend_.stream->out += message('X');
    say_farewell(hub_, std::move(backend_.stream));
  }
  const auto last = std::exchange(backend_, std::move(restoring.dial.backend)).state;
  episode_ = {};
  listed_.set(backend_.endpoint, process(), client_.stream->socket());
  order_ = hub_.plan.order_for(service(), backend_.endpoint);

  if (last.goes_first()) {
    stage_ = Restored{last.server_start()};
  } else {
    stage_ = Relaying();
    ++hub_.counts.ports[service()].moved;
  }
}

// The session has its locks and channels again. It goes on if no client has run since its last
// server stopped: neither on this server, nor on a primary that this router has missed.
void Relay::await_turn(const Restored& restored) {
  if (order_ == Order::wait) return;
  const auto& plan = hub_.plan;
  if (order_ != Order::go || plan.overtaken ||
      (!plan.served.empty() && plan.served != restored.origin))
    throw Obstacle(Reason::overtaken);
  ++hub_.counts.ports[service()].moved;
  stage_ = Relaying();
}

}  // namespace router::proxy
