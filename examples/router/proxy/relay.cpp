#include "proxy/relay.hpp"

#include "proxy/admission.hpp"
#include "proxy/hints.hpp"

namespace router::proxy {
namespace {

// Only notifications reach the client of a parked session, and they must not delay the hold.
constexpr std::size_t room_for_notifications = 4 << 20;
constexpr const char* cancelled_by_user = "canceling statement due to user request";

// An idle buffer has no memory, and would grow in many steps for a run of short messages.
void expect_bytes(std::string& buffer, std::size_t count) {
  const auto size = buffer.size() + std::min(count, buffer_size);
  if (size > buffer.capacity()) buffer.reserve(size);
}

}  // namespace

Relay::Relay(Hub& hub, std::string key, Client client, Backend backend, Parameters reported)
    : hub_(hub),
      key_(std::move(key)),
      is_script_(reported.contains("application_name") &&
                 is_script(reported.at("application_name"))),
      client_(std::move(client)),
      backend_(std::move(backend)),
      conversation_(std::move(reported)) {
  client_.stream->owner = backend_.stream->owner = this;
  client_.stream->reset_if_killed();
  if (reads(service()))
    fresh_ = std::make_unique<FreshRead>(hub_, *this, client_, backend_, conversation_);
  join_server();
  check_admission();
}

void Relay::check_admission() {
  ban_ = why_client_is_refused(hub_.plan, client_.peer, client_.identity);
  if (ban_ && !backend_.stream) close(Reason::login, *ban_);
}

// The loop must look at a session in its new stage, and only a parked one waits for a turn.
void Relay::enter(Stage next) {
  place_.leave_queue();
  place_.stir();
  stage_ = std::move(next);
}

void Relay::rest() {
  if (can_rest())
    place_.rest({service(), backend_.stream ? std::optional(backend_.endpoint) : std::nullopt});
}

void Relay::check_client() {
  const bool has_sent = !finished && client_.stream->awaits_acknowledgement();
  place_.set_sender(has_sent);
  if (!has_sent) return;
  client_.stream->end_if_peer_is_gone();
  if (client_.stream->ended) advance();
}

void Relay::join_server() {
  listed_.set(backend_.endpoint, process(), client_.peer);
  last_answer_ = clock_now();
  run_ = hub_.run_of(backend_.state);
  sent_after_ = run_->position;
  joined_at_ = std::max(run_->position, backend_.state.position().lsn);
  note_position();
  if (fresh_) fresh_->join();
}

void Relay::note_position() {
  const auto& state = backend_.state;
  place_.note_answer();
  if (state.has(Risk::unmarked) || state.has(Risk::unconfirmed)) return;
  run_->acknowledged = std::max(run_->acknowledged, state.position());
  run_->position = std::max(run_->position, state.position().lsn);
  sent_after_ = std::max(sent_after_, state.position().lsn);
}

void Relay::advance() try {
  if (finished) return;
  // A new stage may have work at once, and so may a connection that has ended in a write.
  for (bool again = true; again && !finished;) {
    const auto stage = stage_.index();
    step();
    if (stage != stage_.index()) hub_.review_soon();
    again = !finished && (!flush() || stage != stage_.index());
  }
  if (place_.rests() && !can_rest()) stir();
} catch (const Obstacle& obstacle) {
  close(obstacle.reason, obstacle.what());
} catch (const std::exception& error) {
  const auto* refusal = dynamic_cast<const Refusal*>(&error);
  if (!is<Relaying>()) return close(Reason::restore, error.what());
  log_line("WARNING", fmt::format("closed a session: {}", error.what()));
  end(refusal != nullptr ? refusal->code : "XX000", error.what());
}

void Relay::take_order() {
  order_ = hub_.plan.order_for(service(), backend_.endpoint);
  if (fresh_) order_ = fresh_->amend(order_);
}

void Relay::step() {
  take_order();
  if (backend_.stream) read_answers();
  if (finished) return;
  if (absence_ && absence_->is_silent) judge_silence();
  if (!remainder_.is_over()) discard_requests();

  // A request that was held is dropped with its client.
  if (!is<Relaying>()) {
    const auto held = next_request();
    if (client_.stream->ended || (held && held->type == 'X')) return end("", "");
  }
  if (hub_.plan.closing && conversation_.at_safe_point()) throw Obstacle(Reason::router_stop);

  if (auto* parked = std::get_if<Parked>(&stage_)) stay_parked(*parked);
  if (auto* restoring = std::get_if<std::unique_ptr<Restoring>>(&stage_)) restore(**restoring);
  if (auto* restored = std::get_if<Restored>(&stage_)) await_turn(*restored);
  if (!is<Relaying>()) return;

  if (order_ == Order::go) episode_ = {};
  if (episode_.refusal == Reason::behind && (!may_stay() || hub_.reached(episode_.next_try)))
    episode_.refusal.reset();
  if (remainder_.is_over()) forward_requests();
  if (client_.stream->ended) return end("", "");
  if (order_ != Order::go && order_ != Order::wait) park_if_idle();
}

void Relay::forward_requests() {
  if (client_.stream->in.empty()) return;
  expect_bytes(backend_.stream->out, client_.stream->in.size());
  const auto forward = [&](const Piece& piece) {
    if (order_ != Order::go && holds(piece)) return false;
    if (fresh_ && !fresh_->admits(piece)) return false;
    if (lost_) check_repetition(piece);
    if (!conversation_.unanswered()) sent_after_ = run_->position;
    if (conversation_.awaited() == 0) timing_.request = clock_now();
    conversation_.from_client(piece);
    transcript_.from_client(piece);
    note_passage();
    leaves_ |= piece.type == 'X';
    backend_.stream->out += piece.raw;
    return true;
  };
  consume(client_.framer, client_.stream->in, whole_request(), forward, rows_of_client);
}

void Relay::check_repetition(const Piece& piece) {
  const auto next = lost_->judge(piece, backend_.state);
  if (next == LostStatement::Next::differs)
    throw Obstacle(Reason::lost_statement, "the client has not repeated it");
  if (next == LostStatement::Next::repeats) lost_.reset();
}

bool Relay::holds(const Piece& piece) {
  if (piece.type == 'X' || !conversation_.must_wait(piece) || may_pass() || stays()) return false;
  if (conversation_.unanswered() || !may_complete_insert(piece)) return true;
  ++episode_.completions;
  return false;
}

bool Relay::may_pass() {
  return order_ == Order::drain && passage_.admits(hub_, server(), process());
}

void Relay::note_passage() {
  using State = Passage::State;
  passage_.follow(hub_,
                  conversation_.unanswered()      ? State::runs_request
                  : conversation_.at_safe_point() ? State::idle
                                                  : State::awaits_client);
  if (order_ == Order::drain) hub_.review_soon();
}

// A request that waits for the end of a replay fails with it.
void Relay::note_cancel() {
  must_not_repeat_ |= conversation_.has_open_work();
  if (conversation_.has_open_work() || (absence_ && has_request()))
    transcript_.drop(Replayed::forbidden);
  if (replays()) hub_.review_soon();
}

void Relay::cancel_held_request() {
  if (finished || !remainder_.is_over() || conversation_.awaits_ready_for_query()) return;
  try {
    const auto request = next_request();
    if (!request) return;
    // Without its BEGIN, the next request would commit alone. The protocol lets a cancel have no effect.
    if (!conversation_.at_safe_point() ||
        may_begin_transaction(client_.stream->in, backend_.state)) {
      if (fresh_ && fresh_->holds_request()) end_with_cancelled(*request);
      return;
    }
    remainder_ = {error_message("ERROR", "57014", cancelled_by_user), message('Z', "I")};
  } catch (const Refusal&) {
    // advance() meets the same message.
  }
  advance();
}

// The server has not seen the request, so only the end of the session fails its transaction.
void Relay::end_with_cancelled(const Piece& request) {
  log_line("WARNING",
           fmt::format("closed a session of role {} in database {}: its waiting read was cancelled",
                       client_.identity.user,
                       client_.identity.database));
  conversation_.from_client(request);
  client_.framer.take(request);
  client_.stream->in.erase(0, request.raw.size());
  end("57P01",
      "terminating connection because a waiting read of a transaction was cancelled",
      Failure{.code = "57014", .text = cancelled_by_user});
}

void Relay::discard_requests() {
  consume(client_.framer, client_.stream->in, buffer_size, [&](const Piece& piece) {
    if (remainder_.is_over()) return false;
    client_.stream->out += remainder_.skip(piece);
    return true;
  });
}

void Relay::count_wide_buffers() {
  const auto bytes =
      client_.stream->out.capacity() + (backend_.stream ? backend_.stream->in.capacity() : 0);
  while (wide_seats_.size() < bytes / wide_unit) wide_seats_.push_back(hub_.wide_rows.take());
  while (wide_seats_.size() > bytes / wide_unit) wide_seats_.pop_back();
}

void Relay::read_answers() {
  auto& stream = *backend_.stream;
  if (order_ == Order::abandon) stream.drain();
  if (!stream.in.empty()) last_answer_ = clock_now();
  count_wide_buffers();
  const auto whole = hub_.wide_rows.taken() < most_wide_units ? whole_answer : buffer_size;

  // After a ReadyForQuery, the client may expect the next answers at once.
  for (std::size_t due = 0;
       due == 0 && (due = due_answers(conversation_, backend_.framer, stream.in)) > 0;) {
    const auto take = [&](const Piece& piece) {
      if (due == 0 || ends_connection(piece)) return false;
      due -= piece.raw.size();
      take_answer(piece);
      return true;
    };
    expect_bytes(client_.stream->out, due);
    consume(backend_.framer, stream.in, whole, take, rows_of_server);
  }
  check_server();
}

void Relay::take_answer(const Piece& piece) {
  if (backend_.state.take(piece, conversation_.awaited_parse())) return;
  if (is<Relaying>() || piece.type == 'A' || piece.type == 'S') {
    conversation_.from_server(piece);
    transcript_.from_server(piece, conversation_);
    client_.stream->out += piece.raw;
    if (piece.type != 'Z') return;
    timing_.work += last_answer_ - std::exchange(timing_.request, last_answer_);
    if (conversation_.status() == 'I') timing_ = {.request = last_answer_};
    if (backend_.state.has(ReplayFact::row_locks))
      timing_.row_locks = std::min(timing_.row_locks, last_answer_);
    note_passage();
    note_position();
    must_not_repeat_ &= conversation_.has_open_work();
    if (conversation_.at_safe_point()) ++hub_.counts.ports[service()].transactions;
  } else if (is<Syncing>() && piece.type == 'Z' && piece.body == "I") {
    conversation_.synced();
    transcript_.restart(conversation_);
    note_passage();
    enter(Parked{std::get<Syncing>(stage_).hold});
  } else if (piece.type != 'N') {
    violation("the server has sent an unexpected message");
  }
}

// Returns false if a connection has ended only now.
bool Relay::flush() {
  auto& client = *client_.stream;
  auto* upstream = backend_.stream.get();
  const auto ended = [&] { return client.ended + (upstream != nullptr && upstream->ended); };
  const int before = ended();

  const auto room = is<Relaying>() ? buffer_size : room_for_notifications;
  if (!client.out.empty()) place_.set_sender(true);
  if (relays_freely()) {
    const bool client_waits = client.postpone();
    if (upstream->postpone() || client_waits) return true;
  }
  // A later write could empty a buffer that has stopped the reads, and no event would resume them.
  client.keeps_buffers = conversation_.unanswered();
  client.send();
  if (upstream != nullptr) {
    upstream->keeps_buffers = client.keeps_buffers;
    upstream->flush(client.out.size() < room);
  }
  client.await(client.in.size() < whole_request() &&
               (upstream == nullptr || upstream->out.size() < buffer_size));
  count_wide_buffers();
  return ended() == before;
}

void Relay::close(Reason reason, const std::string& detail) {
  if (finished) return;
  const auto& sentence = text_of(reason).sentence;
  ++hub_.counts.closed.at(static_cast<std::size_t>(reason));
  log_line("WARNING",
           fmt::format("closed a session of role {} in database {}: {}{}",
                       client_.identity.user,
                       client_.identity.database,
                       sentence,
                       detail.empty() ? "" : " (" + detail + ")"));

  // A request may have been done, unless the server itself has said that it ends the session, or
  // the request was kept from running.
  std::optional<Failure> failure;
  if (absence_ || (reason != Reason::busy && reason != Reason::lost_statement))
    failure = absence_ ? failure_for(absence_->outcome, absence_->is_planned)
                       : failure_for(Outcome::unknown);
  if (awaits_verdict()) ++hub_.counts.interrupted.back();
  if (absence_ && backend_.state.has(Risk::acted_outside)) {
    const auto outside = failure_for(Outcome::outside, absence_->is_planned);
    return end(outside.code, outside.text, failure);
  }
  end("57P01", fmt::format("terminating connection because {}", sentence), failure);
}

void Relay::end(std::string_view code, const std::string& text, std::optional<Failure> failure) {
  finished = true;
  hub_.spares.forget(client_.identity);
  const bool tells = !code.empty() && !conversation_.within_answer();
  const bool runs = conversation_.unanswered();
  const auto to_open_requests = [&](std::string_view severity) {
    return error_message(severity, failure ? failure->code : code, failure ? failure->text : text);
  };
  auto fatal = tells ? error_message("FATAL", code, text) : "";
  if (tells && conversation_.has_open_work() && is_script_) {
    // After an ERROR in its last statement, psql would exit with 0.
    client_.stream->out += to_open_requests("FATAL");
    say_farewell(hub_, std::move(client_.stream));
  } else if (tells && conversation_.has_open_work()) {
    auto failures = conversation_.fail_open_requests(to_open_requests("ERROR"));
    client_.stream->out += failures.now;
    say_farewell_later(
        hub_, std::move(client_.stream), client_.framer, failures.remainder, std::move(fatal));
  } else {
    client_.stream->out += fatal;
    say_farewell(hub_, std::move(client_.stream));
  }

  // A request that is still in the buffer must not run after the client was told of the end.
  if (auto stream = std::move(backend_.stream); stream && (code.empty() || stream->out.empty())) {
    if (!runs) stream->out += message('X');
    say_farewell(hub_, std::move(stream));
  }
  enter(Relaying());
  leave_replay_order();
  client_.seats.clear();
  listed_.clear();
  hub_.review_by(clock_now() + Duration(10));
}

void Relay::report(Progress& progress, Counts& counts) const {
  if (finished) return;
  auto& port = counts.ports[service()];
  const bool is_held = order_ != Order::go || !is<Relaying>();
  ++(is_held && has_request() && !runs_request() ? port.waiting : port.active);
  if (!backend_.stream) {
    if (sleeps()) ++port.sleeping;
    if (goes_first()) progress.resumed = 0;
    return;
  }

  ++port.servers;
  progress.used.insert(backend_.endpoint);
  const auto reason = obstacle();
  if (reason && server().survey != 0)
    progress.surveys.at(backend_.endpoint).stuck.emplace(process(), *reason);
  const auto found = progress.drains.find(backend_.endpoint);
  if (found == progress.drains.end()) return;

  auto& drain = found->second;
  const auto* parked = std::get_if<Parked>(&stage_);
  const auto* syncing = std::get_if<Syncing>(&stage_);
  if (reason && (parked != nullptr || order_ == Order::leave)) {
    drain.stuck.emplace(process(), *reason);
    drain.ready &= !server().no_terminate;
  } else if (syncing != nullptr && syncing->hold != 0) {
    drain.ready = false;
    drain.works = true;
  } else if (parked == nullptr || order_ != Order::drain) {
    drain.idle = drain.ready = false;
    passage_.report(hub_, server(), drain);
  } else if (backend_.state.listens()) {
    drain.ready &= parked->flushed_in == drain.hold;
  }
}

}  // namespace router::proxy
