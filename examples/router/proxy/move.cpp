// The stages of a Relay from its last safe point to the new server.
#include <algorithm>

#include "proxy/hints.hpp"
#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

// A client that has just got an answer often has more to say.
constexpr Duration silence_before_parking{20};
constexpr Duration longest_restore = std::chrono::seconds(10);
// A verdict needs a standby of the new primary.
constexpr Duration longest_verdict = std::chrono::seconds(60);
// A server ends its other sessions a moment after the crash of one.
constexpr Duration to_notice_crash = std::chrono::seconds(1);
constexpr int most_broken_restores = 2;
// The wait for a replica's replay delays the client, so it is short if the session can stay.
constexpr Duration short_wait_for_wal{100};
constexpr Duration long_wait_for_wal = std::chrono::seconds(10);
constexpr Duration between_restores{20};
constexpr Duration longest_between_tries = std::chrono::seconds(16);
constexpr std::size_t longest_parameter = 4 << 20;
constexpr int most_completions = 8;

}  // namespace

Relay::Restoring::Restoring(Seat seat, Relay& relay)
    : turn(std::move(seat)),
      dial(relay.hub_,
           relay,
           relay.service(),
           relay.client_.identity,
           relay.wakes() ? Dial::For::waking : Dial::For::move) {}

std::optional<Reason> Relay::obstacle() const {
  const auto& state = backend_.state;
  if (const auto reason = state.obstacle()) return reason;
  if (ban_) return Reason::login;
  // Only on the primary do the routers keep other clients from overtaking.
  if (reads(service()) && state.goes_first())
    return state.has_locks() ? Reason::advisory_lock : Reason::notifications;
  return order_ == Order::leave ? episode_.refusal : std::nullopt;
}

// A replay can run for long, and delays the new logins only as it delays other new work.
bool Relay::is_on_its_way() const {
  const auto* restoring = std::get_if<std::unique_ptr<Restoring>>(&stage_);
  if (restoring != nullptr && (*restoring)->step == Restoring::Step::replay)
    return !reads(service()) && !hub_.reached(hub_.replay_order.ends());
  return absence_ && !wakes();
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
    enter(Parked{0});
  else
    send_sync(0);
}

void Relay::send_sync(int hold) {
  if (cancels.taken() > 0) return;
  backend_.stream->out += message('S');
  enter(Syncing{hold});
}

void Relay::stay_parked(Parked& parked) {
  if (backend_.stream) {
    const auto request = remainder_.is_over() ? next_request() : std::nullopt;
    if (order_ == Order::go || stays() ||
        (request && (may_pass() || may_complete_insert(*request)))) {
      enter(Relaying());
      return;
    }

    // The answer to a Sync follows all notifications that were committed before it.
    if (server().hold != 0 && server().hold != parked.flushed_in) parked.flushed_in = 0;
    if (order_ == Order::drain && server().quiet && parked.flushed_in == 0 &&
        backend_.state.listens() && !obstacle())
      return send_sync(server().hold);
    if (order_ != Order::leave) return;
  }

  if (sleeps()) return;
  if (goes_first() && !hub_.plan.route(service()).paused()) throw Obstacle(Reason::overtaken);
  if (!may_restore()) return;
  using enum Scheduler::Need;
  if (std::exchange(is_called_, false))
    enter(std::make_unique<Restoring>(hub_.scheduler.take_turn(), *this));
  else
    place_.queue(absence_ && absence_->ticket ? replay : has_request() ? request : none);
}

bool Relay::may_restore() const {
  if (absence_ && absence_->is_silent) return false;
  const bool paused = hub_.plan.route(service()).paused();
  return goes_first() ? paused && hub_.plan.resuming != 0 : !paused;
}

void Relay::take_turn() {
  place_.leave_queue();
  is_called_ = true;
  advance();
  is_called_ = false;
}

void Relay::restore(Restoring& restoring) {
  if (!may_restore() || (backend_.stream && order_ != Order::leave)) {
    enter(Parked{0});
    return;
  }

  try {
    if (ban_) throw Obstacle(Reason::login, *ban_);
    if (replays() && transcript_.gap()) throw FailedReplay{*transcript_.gap()};
    if (is_restored(restoring)) adopt_new_server(restoring);
  } catch (const FailedReplay& failure) {
    give_up_replay(failure);
  } catch (const Obstacle& obstacle) {
    if (!backend_.stream) throw;
    episode_.refusal = obstacle.reason;
    enter(Relaying());
  }
}

bool Relay::is_restored(Restoring& restoring) try {
  if (fresh_) restoring.dial.read_servers = &fresh_->servers_for_login();
  if (!restoring.dial.advance(true) || !accepts_server(restoring)) {
    restoring.step = Restoring::Step::verdict;
    restoring.talk = Conversation();
    restoring.answer_due.reset();
    restoring.notifications.clear();
    // Sessions of other roles need not wait for this one.
    if (restoring.dial.has_met_own_limit) restoring.turn.reset();
    return false;
  }

  auto& next = restoring.dial.backend;
  if (fresh_ && !next.stream->ended && !fresh_->admits_repetition(next)) {
    restoring.turn.reset();
    next.stream->flush();
    return false;
  }
  const auto compares = [&] { return restoring.step == Restoring::Step::replay; };
  bool runs = compares() || !restoring.answer_due || read_restore_answers(restoring);
  if (runs && !compares() && restoring.answer_due && !restoring.talk.unanswered() &&
      !take_restore_result(restoring)) {
    enter(Parked{0});
    return false;
  }
  if (runs && compares()) runs = continue_replay(restoring);
  if (runs && !compares() && !restoring.answer_due && hub_.reached(restoring.next_request) &&
      !send_next_request(restoring) && may_go_on(restoring))
    return true;

  // After a replay, the rest of a long result waits until the session goes on.
  next.stream->flush(restoring.answer_due || next.stream->in.size() < buffer_size);
  if (!runs || (next.stream->ended && !(compares() && restoring.answer_due))) {
    // The restore itself can be the cause.
    if (!absence_ || ++absence_->broken_restores > most_broken_restores)
      throw Obstacle(Reason::restore, "the new server has closed the connection");
    restoring.dial.retry("the server has closed the connection");
  } else if (next.stream->ended) {
    hub_.review_soon();  // continue_replay() looks for the last word
  } else if (!compares() && restoring.answer_due && hub_.reached(*restoring.answer_due)) {
    throw Obstacle(Reason::restore, "the server does not answer");
  }
  return false;
} catch (const Refusal& refusal) {
  throw Obstacle(restoring.answer_due ? Reason::restore : Reason::login, refusal.what());
}

bool Relay::accepts_server(Restoring& restoring) {
  const auto &last = backend_.state, &next = restoring.dial.backend.state;
  if (!next.has_module())
    throw Obstacle(Reason::no_module, describe({restoring.dial.backend.endpoint}));
  const bool is_same = next.server_run() == last.server_run();
  // After a restart in place, other WAL can have taken the position of a lost commit.
  if (wakes() && !is_same && last.has(Risk::unconfirmed) &&
      next.position().timeline == last.position().timeline)
    throw Obstacle(Reason::lost_commit);
  if (wakes() || !is_same) return true;

  // The server has not stopped: only the session has ended, or only its connection.
  if (!absence_ || absence_->cause == Absence::Cause::stop) throw Obstacle(Reason::terminated);
  if (clock_now() >= absence_->began + to_notice_crash) throw Obstacle(Reason::server_lost);
  restoring.dial.retry("the server has only lost the session");
  return false;
}

std::optional<Position> Relay::needed_position() const {
  const auto& state = backend_.state;
  if (reads(service())) return state.position();
  // The next leader of a standby cluster can be behind. Such a session has no commits.
  if (!absence_ || (absence_->cause == Absence::Cause::stop && state.has(Risk::unmarked)))
    return std::nullopt;
  // A planned stop can lose commits, too: `upgrade --rollback` gives them up.
  return std::max(state.position(), run_->acknowledged);
}

// Returns false if the new server needs no further request.
bool Relay::send_next_request(Restoring& restoring) {
  using enum Restoring::Step;
  if (restoring.step == verdict && !awaits_verdict()) restoring.step = state;
  const auto statements = absence_ ? absence_->statements : "";
  const bool begins_replay = restoring.step == state && replays();
  auto request =
      restoring.step == verdict ? backend_.state.verdict_request(*needed_position(), sent_after_)
      : begins_replay           ? request_before_replay(restoring)
      : restoring.step == state
          ? backend_.state.restore_request(needed_position(), !absence_ || absence_->was_idle)
      : restoring.step == transaction
          ? request_after_loss(statements, conversation_.status(), backend_.state.modes())
          : "";
  if (request.empty()) return false;

  send_to_new_server(restoring, std::move(request));
  restoring.error.clear();
  const bool needs_standby = restoring.step == verdict || begins_replay;
  restoring.answer_due = clock_now() + (needs_standby ? longest_verdict : longest_restore);
  if (needs_standby && restoring.turn) {
    restoring.turn.reset();
    hub_.review_soon();
  }
  return true;
}

void Relay::send_to_new_server(Restoring& restoring, std::string requests) {
  restoring.dial.backend.stream->out += requests;
  Framer framer;
  consume(framer, requests, longest_message, [&](const Piece& piece) {
    restoring.talk.from_client(piece);
    return true;
  });
}

// Returns false if the connection ends.
bool Relay::read_restore_answers(Restoring& restoring) {
  auto& next = restoring.dial.backend;
  bool ends = false;
  consume(next.framer, next.stream->in, longest_parameter, [&](const Piece& piece) {
    if (!restoring.talk.unanswered() || (ends = ends_connection(piece))) return false;
    if (!next.state.take(piece, restoring.talk.awaited_parse())) restoring.talk.from_server(piece);
    if (piece.type == 'S') restoring.dial.login->answer(piece);
    if (piece.type == 'A') restoring.notifications += piece.raw;
    // The server's text can quote the client's data.
    if (piece.type == 'E') restoring.error = ServerError(piece.body).code;
    return true;
  });
  return !ends;
}

// Returns false if the session needs another connection: a module restores no state after an error.
bool Relay::take_restore_result(Restoring& restoring) {
  using enum Restoring::Step;
  const auto& next = restoring.dial.backend.state;
  const auto& error = restoring.error;
  const bool is_behind = error.empty() && next.restore() == SessionState::Restore::behind;
  restoring.answer_due.reset();
  if (is_behind && !backend_.state.has(Risk::unmarked)) throw Obstacle(Reason::lost_commit);

  if (restoring.step == verdict) {
    take_evidence(error.empty() && next.verdict()
                      ? Evidence(markers_in(*next.verdict()))
                      : evidence_without_wal(conversation_, backend_.state, *absence_->withheld));
    return error.empty();
  }
  if (restoring.step == transaction) {
    const char status = conversation_.status();
    if (restoring.talk.status() != status || (status != 'E' && !error.empty()))
      throw Obstacle(Reason::statement, "SQLSTATE " + error);
    restoring.step = done;
  } else if (!error.empty()) {
    if (replays()) throw FailedReplay{Replayed::forbidden, "SQLSTATE " + error};
    if (error == "55006") throw Obstacle(Reason::overtaken);
    throw Obstacle(error == "55P03" ? Reason::advisory_lock : Reason::restore, "SQLSTATE " + error);
  } else if (next.restore() == SessionState::Restore::done) {
    restoring.step = replays() ? replay : transaction;
    if (replays() && absence_->ticket) hub_.replay_order.note_answer(clock_now());
    if (replays()) hub_.review_soon();
  } else {
    await_wal(restoring);
  }
  return true;
}

// A session must not read older data than it has read before.
void Relay::await_wal(Restoring& restoring) {
  if (restoring.dial.backend.state.restore() != SessionState::Restore::behind)
    throw Obstacle(Reason::restore, "the server's module has ignored the state");

  restoring.turn.reset();
  restoring.next_request = clock_now() + between_restores;
  if (!restoring.behind_since) restoring.behind_since = clock_now();
  const auto patience = may_stay() ? short_wait_for_wal : long_wait_for_wal;
  if (clock_now() < *restoring.behind_since + patience) return;
  episode_.next_try = clock_now() + episode_.between_tries;
  episode_.between_tries = std::min(2 * episode_.between_tries, longest_between_tries);
  throw Obstacle(Reason::behind);
}

void Relay::adopt_new_server(Restoring& restoring) {
  auto& reported = restoring.dial.login->reported;
  for (const auto& [name, value] : reported) {
    const auto known = conversation_.reported.find(name);
    if (known == conversation_.reported.end() || known->second != value)
      client_.stream->out += message('S', zero_ended(name) + zero_ended(value));
  }
  client_.stream->out += restoring.notifications;
  conversation_.reported = std::move(reported);

  if (backend_.stream) {
    backend_.stream->out += message('X');
    say_farewell(hub_, std::move(backend_.stream));
  }
  const auto last = std::exchange(backend_, std::move(restoring.dial.backend)).state;
  const bool has_slept = wakes();
  if (replays()) {
    backend_.stream->out += absence_->replay->further_requests();
    count_replay(Replayed::same);
    must_not_repeat_ = conversation_.has_open_work();
    if (must_not_repeat_) ++hub_.counts.interrupted.front();
  } else {
    backend_.stream->out += conversation_.journal().value_or("");
  }
  absence_.reset();
  episode_ = {};
  join_server();
  take_order();

  if (last.goes_first()) {
    enter(Restored{last.server_start()});
  } else {
    enter(Relaying());
    if (!has_slept) ++hub_.counts.ports[service()].moved;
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
  enter(Relaying());
}

}  // namespace router::proxy
