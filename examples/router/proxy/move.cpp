// The stages of a Relay from the capture to the new server.
#include <algorithm>

#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

// A client that has just got an answer often has more to say.
constexpr Duration silence_before_capture{20};
constexpr Duration longest_script = std::chrono::seconds(10);
constexpr Duration catalog_lifetime = std::chrono::seconds(5);
// The wait for a replica's replay delays the client, so it is short if the session can stay.
constexpr Duration short_wait_for_replay{100};
constexpr Duration long_wait_for_replay = std::chrono::seconds(10);
constexpr Duration between_positions{20};
constexpr Duration longest_between_tries = std::chrono::seconds(16);
constexpr int most_completions = 8;
constexpr int most_restores = 8;
constexpr int most_examinations = 8;
// The checkpoint before a hold can take some time.
constexpr Duration snapshot_lifetime = std::chrono::minutes(1);

}  // namespace

// PDO's lastInsertId() is a request of its own, and would fail on the next server.
bool Relay::may_complete_insert(const Piece& piece) const {
  if (order_ == Order::wait || move_->completions >= most_completions) return false;
  const auto drain = hub_.progress.drains.find(backend_.endpoint);
  const bool promised = drain != hub_.progress.drains.end() && drain->second.idle &&
                        drain->second.hold == hub_.plan.server(backend_.endpoint).hold;
  return !promised && conversation_.follows_insert(piece);
}

Catalog& Relay::catalog() const {
  const auto encoding = conversation_.reported().find("client_encoding");
  return hub_.catalogs[{backend_.endpoint,
                        client_.identity.database,
                        encoding == conversation_.reported().end() ? "" : encoding->second}];
}

// A session that can't be examined at once goes on, and tries again at its next safe point.
void Relay::begin_examination() {
  if (surveyed_.number == survey() || !conversation_.at_safe_point()) return;
  if (hub_.examinations.taken() >= most_examinations) return;
  surveyed_.snapshot.reset();
  move_ = std::make_unique<Move>();
  move_->examination.emplace(hub_.examinations.take());
  begin_capture();
}

void Relay::end_examination() {
  surveyed_ = {.number = survey(), .expires = clock_now() + snapshot_lifetime};
  if (move_->obstacle) surveyed_.obstacle = move_->obstacle->reason;
  // The snapshot lacks the counts of the locks.
  if (move_->snapshot && move_->snapshot->locks.empty())
    surveyed_.snapshot = std::make_unique<Snapshot>(std::move(*move_->snapshot));

  move_ = std::make_unique<Move>();
  stage_ = Stage::relaying;
  hub_.last_examination = clock_now();
  hub_.review_soon();
}

// Other sessions can have changed the database since the survey. A new policy can read a parameter
// that the snapshot lacks. The restore notices a broken statement, but too late to call the stop off.
bool Relay::reuse_snapshot(const Names& custom_parameters) {
  const auto kept = std::move(surveyed_.snapshot);
  if (!kept || hub_.plan.server(backend_.endpoint).no_terminate) return false;
  if (!std::ranges::includes(kept->examined_names, custom_parameters)) return false;
  move_->snapshot = std::move(*kept);
  return true;
}

void Relay::begin_capture() {
  if (order_ == Order::leave && move_->obstacle) return;
  if (cancels.taken() > 0) return;
  const bool may_say_more = !surveyed_.snapshot && client_.stream->in.empty();
  if (may_say_more && !hub_.reached(last_answer_ + silence_before_capture)) return;
  if (const auto reason = conversation_.obstacle()) return park(Obstacle(*reason));

  auto& known = catalog();
  if (clock_now() > known.found + catalog_lifetime) known.names.reset();
  if (!known.names && known.searching.taken() > 0) return;
  if (!known.names) move_->search.emplace(known.searching.take());

  Findings further{known.names.value_or(Names())};
  for (const auto& name : hub_.plan.custom_parameters) further.add_name(name);
  if (further.obstacle) return park(Obstacle(*further.obstacle));

  if (known.names && reuse_snapshot(further.names)) return park(std::nullopt);

  surveyed_.snapshot.reset();
  move_->obstacle.reset();
  move_->capture.emplace(conversation_,
                         client_.identity.user,
                         further.names,
                         !known.names,
                         is_examined() ? Capture::For::survey : Capture::For::move);
  move_->deadline = clock_now() + longest_script;
  backend_.stream->out += move_->capture->script().take_output();
  stage_ = Stage::capturing;
}

void Relay::continue_capture() {
  auto& capture = *move_->capture;
  if (!capture.script().complete()) {
    if (!is_examined() && hub_.reached(move_->deadline))
      throw Obstacle(Reason::capture, "the server does not answer");
    return;
  }

  try {
    if (capture.finish_script()) {
      move_->snapshot = capture.take();
      return park(std::nullopt);
    }
  } catch (const Obstacle& obstacle) {
    return park(obstacle);
  }

  backend_.stream->out += capture.script().take_output();
  if (!move_->search) return;
  move_->search.reset();
  catalog().names = capture.searched();
  catalog().found = clock_now();
}

void Relay::park(std::optional<Obstacle> obstacle) {
  // Only on the primary do the routers keep other clients from overtaking.
  if (reads(service()) && move_->snapshot && move_->snapshot->goes_first())
    obstacle.emplace(move_->snapshot->locks.empty() ? Reason::notifications
                                                    : Reason::advisory_lock);
  if (obstacle) move_->snapshot.reset();
  move_->obstacle = std::move(obstacle);
  move_->capture.reset();
  move_->search.reset();
  stage_ = Stage::parked;
  if (is_examined()) end_examination();
}

void Relay::stay_parked() {
  if (backend_.stream) {
    flush_notifications();
    if (move_->script) return;
    if (order_ == Order::go || (order_ == Order::leave && move_->obstacle)) return resume();
    const auto request = discard_ == Discard::nothing ? next_request() : std::nullopt;
    if (request && may_complete_insert(*request)) return resume();
    if (order_ != Order::leave) return;
  }

  if (move_->snapshot->goes_first() && !hub_.plan.route(service()).paused())
    throw Obstacle(Reason::overtaken);
  if (!may_restore() || hub_.restores.taken() >= most_restores) return;
  if (hub_.request_awaits_restore && client_.stream->in.empty()) return;
  move_->turn.emplace(hub_.restores.take());
  move_->dial.emplace(hub_, *this, service(), client_.identity, Dial::For::move);
  stage_ = Stage::restoring;
}

// The answer to a Sync follows all notifications that were committed before it.
void Relay::flush_notifications() {
  const auto& server = hub_.plan.server(backend_.endpoint);
  if (move_->script && move_->script->complete()) {
    move_->script.reset();
    move_->flushed_in = move_->flushing_in;
  }
  if (server.hold != 0 && server.hold != move_->flushed_in) move_->flushed_in = 0;

  const bool listens = move_->snapshot && !move_->snapshot->channels.empty();
  if (!listens || order_ != Order::drain || !server.quiet) return;
  if (move_->script || move_->flushed_in != 0) return;
  move_->flushing_in = server.hold;
  move_->script.emplace().sync();
  backend_.stream->out += move_->script->take_output();
}

// The session goes on with its old connection.
void Relay::resume() {
  move_->snapshot.reset();
  move_->flushed_in = 0;
  stage_ = Stage::relaying;
}

bool Relay::may_restore() const {
  const bool paused = hub_.plan.route(service()).paused();
  return move_->snapshot->goes_first() ? paused && hub_.plan.resuming != 0 : !paused;
}

bool Relay::has_request_and_awaits_restore() const {
  return stage_ == Stage::parked && move_->snapshot && !client_.stream->in.empty() &&
         (!backend_.stream || order_ == Order::leave) && may_restore();
}

void Relay::restore() {
  const auto back_to_parked = [&] {
    move_->script.reset();
    move_->dial.reset();
    move_->turn.reset();
    stage_ = Stage::parked;
  };
  if (!may_restore() || (backend_.stream && order_ != Order::leave)) return back_to_parked();

  try {
    if (run_restore_script()) adopt_new_server();
  } catch (const Obstacle& obstacle) {
    if (!backend_.stream) throw;
    back_to_parked();
    park(obstacle);
  }
}

// Returns true when the new server has answered the whole script.
bool Relay::run_restore_script() try {
  auto& dial = *move_->dial;
  if (!dial.advance(true)) {
    move_->script.reset();
    return false;
  }

  auto& server = *dial.backend.stream;
  if (!move_->script) {
    move_->awaits_replay_since = reads(service()) ? std::optional(clock_now()) : std::nullopt;
    send_to_new_server(reads(service()) ? position_script() : restore_script(*move_->snapshot));
  }
  server.flush();

  bool lost = server.ended;
  consume(dial.backend.framer, server.in, largest_state, [&](const Piece& piece) {
    lost |= piece.type == 'E' && ServerError(piece.body).fatal;
    if (lost || move_->script->complete()) return false;
    Reader fields(piece.body);
    if (piece.type == 'S') {
      const std::string name(fields.text());
      dial.login->reported[name] = fields.text();
    } else if (piece.type == 'A') {
      move_->notifications += piece.raw;
    } else {
      move_->script->answer(piece);
    }
    return true;
  });

  if (lost) throw Obstacle(Reason::restore, "the new server has closed the connection");
  if (move_->script->complete() && move_->awaits_replay_since) await_replay();
  if (move_->script->complete()) return !move_->awaits_replay_since;
  if (hub_.reached(move_->deadline)) throw Obstacle(Reason::restore, "the server does not answer");
  return false;
} catch (const Refusal& refusal) {
  throw Obstacle(move_->script ? Reason::restore : Reason::login, refusal.what());
}

void Relay::send_to_new_server(Script script) {
  auto& server = *move_->dial->backend.stream;
  server.out += script.take_output();
  server.flush();
  move_->script = std::move(script);
  move_->deadline = clock_now() + longest_script;
  move_->next_try = clock_now() + between_positions;
}

// A session must not read older data than it has read before.
void Relay::await_replay() {
  if (has_caught_up(*move_->snapshot, *move_->script)) {
    move_->awaits_replay_since.reset();
    return send_to_new_server(restore_script(*move_->snapshot));
  }

  move_->turn.reset();
  const auto patience = may_stay() ? short_wait_for_replay : long_wait_for_replay;
  if (hub_.reached(*move_->awaits_replay_since + patience)) {
    move_->next_try = clock_now() + move_->between_tries;
    move_->between_tries = std::min(2 * move_->between_tries, longest_between_tries);
    throw Obstacle(Reason::behind);
  }
  if (hub_.reached(move_->next_try)) send_to_new_server(position_script());
}

void Relay::adopt_new_server() {
  const auto& snapshot = *move_->snapshot;
  auto& reported = move_->dial->login->reported;
  const bool with_unnamed = check_restore(snapshot, *move_->script, reported);

  for (const auto& [name, value] : reported) {
    const auto known = conversation_.reported().find(name);
    if (known == conversation_.reported().end() || known->second != value)
      client_.stream->out += message('S', zero_ended(name) + zero_ended(value));
  }
  client_.stream->out += move_->notifications;
  conversation_.moved(std::move(reported), snapshot.custom_names(), with_unnamed);

  if (backend_.stream) {
    backend_.stream->out += message('X');
    say_farewell(hub_, std::move(backend_.stream));
  }
  backend_ = std::move(move_->dial->backend);
  listed_.set(backend_.endpoint, process(), client_.stream->socket());
  const bool first = snapshot.goes_first();
  auto origin = snapshot.server_start;
  move_ = std::make_unique<Move>();
  move_->origin = std::move(origin);
  order_ = hub_.plan.order_for(service(), backend_.endpoint);
  hub_.review_soon();

  stage_ = first ? Stage::restored : Stage::relaying;
  if (!first) ++hub_.counts.ports[service()].moved;
}

// The session has its locks and channels again. It goes on if no client has run since its last
// server stopped: neither on this server, nor on a primary that this router has missed.
void Relay::await_turn() {
  if (order_ == Order::wait) return;
  const auto& plan = hub_.plan;
  if (order_ != Order::go || plan.overtaken ||
      (!plan.served.empty() && plan.served != move_->origin))
    throw Obstacle(Reason::overtaken);
  ++hub_.counts.ports[service()].moved;
  stage_ = Stage::relaying;
}

}  // namespace router::proxy
