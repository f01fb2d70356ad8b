// The steps of a Relay when its server connection ends, or is given up for a sleep.
#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

// A client that has just got an answer often has more to say.
constexpr Duration silence_before_sleep{100};
// The other sessions of a server that was killed end within this time.
constexpr Duration to_hear_others{50};

std::size_t counter_of(Outcome outcome, char status) {
  // Inside a transaction, the new server fails the request that it gets again.
  if (outcome == Outcome::repeated) return status == 'I' ? 0 : 1;
  if (outcome == Outcome::rolled_back) return 1;
  return outcome == Outcome::committed ? 2 : 3;
}

}  // namespace

// Looks for the end of the connection in the answers that the client has not got.
void Relay::check_server() {
  auto& stream = *backend_.stream;
  std::optional<Piece> last;
  std::size_t withheld = 0;
  for (auto framer = backend_.framer;
       (last = framer.peek(std::string_view(stream.in).substr(withheld), whole_answer)) &&
       !ends_connection(*last);
       withheld += last->raw.size())
    framer.take(*last);
  if (!last && !stream.ended && order_ != Order::abandon) return;
  if (leaves_ || client_.stream->ended) return end("", "");

  const auto fatal = last && last->type == 'E' ? ServerError(last->body) : ServerError("");
  const auto word = last && last->type != 'E' ? last_word_in(last->body) : LastWord::none;
  const bool is_shutdown = word == LastWord::shutdown || word == LastWord::termination;
  const bool stops = is_shutdown || (fatal.code == "57P01" && order_ != Order::go);
  if (fatal.fatal && !fatal.panic && !stops) {
    // Only this session ends, and the client gets the server's own message.
    if (conversation_.unanswered()) return end(fatal.code, fatal.text);
    client_.stream->out += last->raw;
    return end("", "");
  }

  if (stops && leaves_stopping_server(is_shutdown)) return;
  // A session that crashes says nothing. On a silent machine, none does.
  const bool is_lost_machine = !last && !stream.ended;
  stream.in.resize(withheld);
  if (fatal.fatal)
    lose_server(stops ? LastWord::termination : LastWord::crash_of_worker, stops);
  else
    lose_server(is_lost_machine ? std::nullopt : std::optional(word), stops);
}

// Only a session that was parked in a hold knows that the next server has all its commits.
bool Relay::leaves_stopping_server(bool is_shutdown) {
  const auto* parked = std::get_if<Parked>(&stage_);
  if (const auto reason = obstacle(); reason && (parked != nullptr || stays()))
    throw Obstacle(*reason, ban_.value_or(backend_.state.obstacle_detail()));
  if (is<Relaying>() || is<Restored>() || conversation_.unanswered()) {
    if (is_shutdown) return false;
    throw Obstacle(Reason::busy);
  }
  if (backend_.state.listens() && (parked == nullptr || parked->flushed_in == 0))
    throw Obstacle(Reason::notifications);
  leave_server(Absence::Cause::stop);
  return true;
}

void Relay::leave_server(Absence::Cause cause) {
  backend_.stream.reset();
  absence_ = std::make_unique<Absence>(cause, clock_now(), conversation_.at_safe_point());
  place_.leave_server();
  listed_.clear();
  stir();
  if (cause != Absence::Cause::stop || is<Syncing>()) enter(Parked{0});
  hub_.review_soon();
}

// Without `word`, the connection has not ended.
void Relay::lose_server(std::optional<LastWord> word, bool is_planned) {
  const auto now = clock_now();
  const bool was_calm = conversation_.awaited() == 0 && now - timing_.request > to_hear_others;
  if (word) run_->endings.note(*word, was_calm, now);
  if (conversation_.within_answer()) throw Obstacle(Reason::server_lost, backend_.stream->failure);
  auto withheld = std::move(backend_.stream->in);
  leave_server(Absence::Cause::loss);
  absence_->is_planned = is_planned;
  absence_->withheld = std::move(withheld);
  absence_->is_terminated = word == LastWord::termination;
  must_not_repeat_ |= absence_->is_terminated || word == LastWord::crash_of_worker;
  if (conversation_.in_transaction() && !transcript_.gap() && !reads(service()))
    absence_->ticket.emplace(hub_.replay_order, timing_.row_locks);

  absence_->is_silent = word == LastWord::none && !absence_->was_idle;
  if (!absence_->is_silent) use_own_evidence();
}

void Relay::judge_silence() {
  if (!hub_.reached(absence_->began + to_hear_others)) return;
  absence_->is_silent = false;
  must_not_repeat_ |= run_->endings.is_suspect(
      conversation_.awaited() != 0 ? std::optional(absence_->began - timing_.request)
                                   : std::nullopt,
      server().stalled);
  use_own_evidence();
}

void Relay::use_own_evidence() {
  if (const auto evidence = own_evidence(conversation_, backend_.state, *absence_->withheld))
    take_evidence(*evidence);
}

Loss Relay::loss() const {
  return {.is_suspect = must_not_repeat_,
          .of_script = is_script_,
          .is_planned = absence_->is_planned,
          .is_terminated = absence_->is_terminated};
}

void Relay::take_evidence(const Evidence& evidence) {
  const auto withheld = *std::exchange(absence_->withheld, std::nullopt);
  settle_requests(withheld, evidence, &transcript_);
}

void Relay::settle_requests(std::string_view withheld,
                            const Evidence& evidence,
                            const Transcript* transcript) {
  auto settlement = settle(conversation_, backend_.state, withheld, evidence, loss(), transcript);
  absence_->outcome = settlement.if_closed;
  if (settlement.replays) {
    absence_->replay.emplace(transcript_);
    return;
  }

  if (settlement.no_replay) count_replay(*settlement.no_replay);
  leave_replay_order();
  transcript_.restart(conversation_);
  client_.stream->out += settlement.answers;
  for (const auto outcome : settlement.outcomes)
    ++hub_.counts.interrupted.at(counter_of(outcome, conversation_.status()));
  if (settlement.end) throw Obstacle(*settlement.end, backend_.state.obstacle_detail());

  if (!settlement.remainder.is_over()) remainder_ = std::move(settlement.remainder);
  if (!lost_ && settlement.lost)
    lost_ = std::make_unique<LostStatement>(std::move(*settlement.lost));
  absence_->statements = std::move(settlement.statements);
  must_not_repeat_ = conversation_.has_open_work();
  note_passage();
}

bool Relay::can_sleep() const {
  return relays_freely() && conversation_.at_safe_point() && client_.stream->in.empty() &&
         backend_.stream->in.empty() && remainder_.is_over() && cancels.taken() == 0 &&
         clock_now() >= last_answer_ + silence_before_sleep && !obstacle() &&
         !backend_.state.goes_first();
}

void Relay::fall_asleep() {
  hub_.spares.forget(client_.identity);
  backend_.stream->out += message('X');
  say_farewell(hub_, std::move(backend_.stream));
  leave_server(Absence::Cause::sleep);
  listed_.set_sleeping({client_.peer.address, client_.identity.user, client_.identity.database});
}

}  // namespace router::proxy
