#include "proxy/relay.hpp"

#include <algorithm>

namespace router::proxy {
namespace {

bool is_whole_request(const Piece& first) {
  return first.type == 'Q' || first.type == 'F';
}

// `input` begins with a request. True if further bytes follow that request.
bool has_further_request(std::string_view input) {
  const bool one_message = is_whole_request(*Framer().peek(input));
  while (const auto piece = Framer().peek(input)) {
    input.remove_prefix(piece->raw.size());
    if (one_message || piece->type == 'S') return !input.empty();
  }
  return false;
}

std::string_view sql_of(const Piece& piece) {
  if (!piece.first || (piece.type != 'Q' && piece.type != 'P')) return "";
  return piece.type == 'Q' ? piece.body : piece.body.substr(piece.body.find('\0') + 1);
}

bool has_begin(std::string_view sql) {
  return std::ranges::any_of(split(sql, ";"), [](const std::string& part) {
    return has_verb(part, {"begin", "start"});
  });
}

}  // namespace

Relay::Relay(Hub& hub, Client client, Backend backend, Parameters reported)
    : hub_(hub),
      client_(std::move(client)),
      backend_(std::move(backend)),
      conversation_(std::move(reported)) {
  client_.stream->owner = backend_.stream->owner = this;
  client_.stream->reset_if_killed();
  listed_.set(backend_.endpoint, process(), client_.stream->socket());
  surveyed_.number = survey();  // otherwise new sessions could keep a survey going for ever
}

void Relay::advance() try {
  if (finished) return;
  const auto before = std::tuple(stage_, move_ && move_->script, move_ && move_->search);
  // A new stage may have work at once, and so may a connection that has ended in a write.
  for (bool again = true; again && !finished;) {
    const auto stage = stage_;
    step();
    again = !finished && (!flush() || stage != stage_);
  }
  if (before != std::tuple(stage_, move_ && move_->script, move_ && move_->search))
    hub_.review_soon();
} catch (const Obstacle& obstacle) {
  close(obstacle.reason, obstacle.what());
} catch (const std::exception& error) {
  const auto* refusal = dynamic_cast<const Refusal*>(&error);
  if (stage_ == Stage::restoring) return close(Reason::restore, error.what());
  if (stage_ != Stage::relaying) return close(Reason::capture, error.what());
  log_line("WARNING", fmt::format("closed a session: {}", error.what()));
  end(refusal != nullptr ? refusal->code : "XX000", error.what());
}

void Relay::step() {
  order_ = hub_.plan.order_for(service(), backend_.endpoint);
  if (order_ != Order::go && !move_) move_ = std::make_unique<Move>();
  if (backend_.stream) read_answers();
  if (finished) return;
  if (discard_ != Discard::nothing) discard_requests();

  // A request that was held is dropped with its client.
  if (stage_ != Stage::relaying && !is_examined()) {
    const auto held = next_request();
    if (client_.stream->ended || (held && held->type == 'X')) return end("", "");
  }
  if (surveyed_.snapshot && hub_.reached(surveyed_.expires)) surveyed_.snapshot.reset();
  if (backend_.stream && order_ == Order::abandon) throw Obstacle(Reason::server_lost);
  if (hub_.plan.closing && conversation_.at_safe_point()) throw Obstacle(Reason::router_stop);

  if (stage_ == Stage::capturing) continue_capture();
  if (stage_ == Stage::parked) stay_parked();
  if (stage_ == Stage::restoring) restore();
  if (stage_ == Stage::restored) await_turn();
  if (stage_ != Stage::relaying) return;

  if (order_ == Order::go) {
    if (survey() != 0) begin_examination();
    if (stage_ != Stage::relaying) return;
    move_.reset();
  }
  const bool behind = move_ && move_->obstacle && move_->obstacle->reason == Reason::behind;
  if (behind && (!may_stay() || hub_.reached(move_->next_try))) move_->obstacle.reset();
  if (discard_ == Discard::nothing) forward_requests();
  if (client_.stream->ended) return end("", "");
  if (move_ && order_ != Order::wait && conversation_.at_safe_point()) begin_capture();
}

void Relay::forward_requests() {
  consume(client_.framer, client_.stream->in, buffer_size, [&](const Piece& piece) {
    if (move_ && holds(piece)) return false;
    if (cancelled_begin_) check_after_cancelled_begin(piece);
    conversation_.from_client(piece);
    surveyed_.snapshot.reset();
    leaves_ |= piece.type == 'X';
    backend_.stream->out += piece.raw;
    return true;
  });
}

bool Relay::holds(const Piece& piece) {
  if (piece.type == 'X' || !conversation_.must_wait(piece)) return false;
  if (order_ == Order::leave && move_->obstacle) return false;
  if (conversation_.unanswered() || !may_complete_insert(piece)) return true;
  ++move_->completions;
  return false;
}

void Relay::cancel_held_request() {
  if (finished || !move_ || discard_ != Discard::nothing || !conversation_.at_safe_point()) return;
  try {
    const auto request = next_request();
    // Without a BEGIN, the next request would commit alone. The protocol lets a cancel have no effect.
    if (!request || has_further_request(client_.stream->in)) return;
    discard_ = is_whole_request(*request) ? Discard::message : Discard::batch;
    client_.stream->out +=
        error_message("ERROR", "57014", "canceling statement due to user request");
  } catch (const Refusal&) {
    // advance() meets the same message.
  }
  advance();
}

void Relay::discard_requests() {
  consume(client_.framer, client_.stream->in, buffer_size, [&](const Piece& piece) {
    if (discard_ == Discard::nothing) return false;
    cancelled_begin_ |= has_begin(sql_of(piece)) || conversation_.binds_begin(piece);
    if (piece.last && (discard_ == Discard::message || piece.type == 'S')) {
      discard_ = Discard::nothing;
      client_.stream->out += message('Z', "I");
    }
    return true;
  });
  // The client has sent these bytes before it could know the outcome of the cancelled request.
  if (discard_ == Discard::nothing && !client_.stream->in.empty())
    throw Obstacle(Reason::cancelled_begin);
}

// A statement can be on its way while its BEGIN is cancelled. Only a client that rolls back or begins
// again shows that it expects no open transaction.
void Relay::check_after_cancelled_begin(const Piece& piece) {
  if (std::string_view("CHSX").find(piece.type) != std::string_view::npos) return;
  if (!has_verb(sql_of(piece), {"begin", "start", "rollback", "abort"}) &&
      !conversation_.binds_begin(piece))
    throw Obstacle(Reason::cancelled_begin);
  cancelled_begin_ = false;
}

void Relay::read_answers() {
  auto& server = *backend_.stream;
  if (!server.in.empty() && (move_ || survey() != 0)) last_answer_ = clock_now();

  std::optional<ServerError> fatal;
  std::string last_words;
  const auto whole = stage_ == Stage::relaying ? buffer_size : largest_state + buffer_size;
  consume(backend_.framer, server.in, whole, [&](const Piece& piece) {
    if (piece.type == 'E' && piece.first && piece.last && ServerError(piece.body).fatal) {
      fatal.emplace(piece.body);
      last_words = piece.raw;
      return false;
    }
    take_answer(piece);
    return true;
  });

  // Outside a hold, the client gets the server's own message.
  if (fatal && (!move_ || order_ == Order::go || fatal->code != "57P01")) {
    if (conversation_.unanswered()) return end(fatal->code, fatal->text);
    client_.stream->out += last_words;
    end("", "");
  } else if (fatal || server.ended) {
    server_has_ended(fatal ? &*fatal : nullptr);
  }
}

void Relay::take_answer(const Piece& piece) {
  if (stage_ == Stage::relaying || piece.type == 'A' || piece.type == 'S') {
    conversation_.from_server(piece);
    client_.stream->out += piece.raw;
    if (piece.type == 'Z' && conversation_.at_safe_point())
      ++hub_.counts.ports[service()].transactions;
  } else if (stage_ == Stage::capturing) {
    move_->capture->script().answer(piece);
  } else if (stage_ == Stage::parked && move_->script) {
    move_->script->answer(piece);
  } else if (piece.type != 'N') {
    violation("the server has sent an unexpected message");
  }
}

// `error`: the server's 57P01, if it has sent one.
void Relay::server_has_ended(const ServerError* error) {
  if (error == nullptr && (leaves_ || client_.stream->ended)) return end("", "");
  if (error == nullptr) throw Obstacle(Reason::server_lost, backend_.stream->failure);
  if (move_->obstacle) throw *move_->obstacle;
  if (!move_->snapshot) throw Obstacle(Reason::busy);
  if (!move_->snapshot->channels.empty() && move_->flushed_in == 0)
    throw Obstacle(Reason::notifications);

  backend_.stream.reset();
  if (stage_ == Stage::parked) move_->script.reset();
}

// Returns false if a connection has ended only now.
bool Relay::flush() {
  auto& client = *client_.stream;
  auto* server = backend_.stream.get();
  const auto ended = [&] { return client.ended + (server != nullptr && server->ended); };
  const int before = ended();

  // Only notifications reach the client of a parked session, and they must not delay the hold.
  const auto room = stage_ == Stage::relaying ? buffer_size : largest_state;
  client.send();
  if (server != nullptr) server->flush(client.out.size() < room);
  client.flush(client.in.size() < buffer_size &&
               (server == nullptr || server->out.size() < buffer_size));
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

  // A request may have been done, unless the server itself has said that it ends the session.
  const bool unknown = conversation_.unanswered() && reason != Reason::busy;
  end(unknown ? "08006" : "57P01", fmt::format("terminating connection because {}", sentence));
}

void Relay::end(std::string_view code, const std::string& text) {
  finished = true;
  const bool tells = !code.empty() && !conversation_.within_answer();
  if (tells && conversation_.unanswered()) {
    fail_and_say_farewell(
        hub_, std::move(client_.stream), client_.framer, conversation_, code, text);
  } else {
    if (tells) client_.stream->out += error_message("FATAL", code, text);
    say_farewell(hub_, std::move(client_.stream));
  }

  // A request that is still in the buffer must not run after the client was told of the end.
  if (auto server = std::move(backend_.stream); server && (code.empty() || server->out.empty())) {
    if (!conversation_.unanswered()) server->out += message('X');
    say_farewell(hub_, std::move(server));
  }
  move_.reset();
  client_.seats.clear();
  hub_.review_by(clock_now() + Duration(10));
}

void Relay::report_to(Progress::Survey& survey) const {
  if (surveyed_.number != survey.number) {
    survey.has_all = false;
    survey.stuck.emplace(process(), conversation_.obstacle().value_or(Reason::busy));
  } else if (surveyed_.obstacle) {
    survey.stuck.emplace(process(), *surveyed_.obstacle);
  }
}

void Relay::report(Progress& progress, Counts& counts) const {
  auto& port = counts.ports[service()];
  ++(move_ && !client_.stream->in.empty() && !runs_request() ? port.waiting : port.active);
  const bool first = move_ && move_->snapshot && move_->snapshot->goes_first();
  if (!backend_.stream) {
    if (first) progress.resumed = 0;
    return;
  }

  ++port.servers;
  progress.used.insert(backend_.endpoint);
  if (survey() != 0) report_to(progress.surveys.at(backend_.endpoint));
  const auto found = progress.drains.find(backend_.endpoint);
  if (found == progress.drains.end()) return;

  auto& drain = found->second;
  if (move_ && move_->obstacle && (stage_ == Stage::parked || order_ == Order::leave)) {
    drain.stuck.emplace(process(), move_->obstacle->reason);
    drain.ready &= !hub_.plan.server(backend_.endpoint).no_terminate;
  } else if (stage_ != Stage::parked || order_ != Order::drain) {
    drain.idle = drain.ready = false;
  } else if (!move_->snapshot->channels.empty()) {
    drain.ready &= move_->flushed_in == drain.hold;
  }
}

}  // namespace router::proxy
