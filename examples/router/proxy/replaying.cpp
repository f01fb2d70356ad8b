// The steps of a Relay that replays its lost transaction on the new server.
#include "proxy/relay.hpp"

namespace router::proxy {
namespace {

// A replay can wait for a lock of new work, and its caches are cold.
constexpr Duration extra_time = std::chrono::seconds(10);

}  // namespace

std::string Relay::request_before_replay(Restoring& restoring) {
  auto& replay = *absence_->replay;
  if (const auto reason = replay.refusal(backend_.state, restoring.dial.backend.state))
    throw FailedReplay{*reason};
  return replay.restore_request(backend_.state, needed_position());
}

// Returns false if the connection ends with its server.
bool Relay::continue_replay(Restoring& restoring) {
  auto& replay = *absence_->replay;
  auto& next = restoring.dial.backend;
  if (!restoring.answer_due) {
    const auto& ticket = absence_->ticket;
    if (ticket && !ticket->may_begin() && !hub_.reached(hub_.replay_order.ends())) return true;
    send_to_new_server(restoring, replay.begin());
    const auto open =
        conversation_.has_open_work() ? absence_->began - timing_.request : Time::duration();
    restoring.answer_due = clock_now() + extra_time + 2 * (timing_.work + open);
  }

  auto word = LastWord::none;
  consume(next.framer, next.stream->in, longest_message, [&](const Piece& piece) {
    if (replay.is_complete()) return false;
    if (piece.type == last_word_message) word = last_word_in(piece.body);
    if (word != LastWord::none) return false;
    if (next.state.take(piece, restoring.talk.awaited_parse())) return true;
    // The module ends a replay that must not go on. The text of another error can quote a value.
    if (ends_connection(piece)) {
      const ServerError error(piece.body);
      throw FailedReplay{
          Replayed::forbidden,
          error.constraint == "spilo.replay" ? error.text : "SQLSTATE " + error.code};
    }
    if (!replay.matches(piece))
      throw FailedReplay{Replayed::differs, replay.describe_statement(backend_.state)};
    restoring.talk.from_server(piece);
    if (piece.type == 'S') restoring.dial.login->answer(piece);
    return true;
  });

  if (replay.is_complete()) {
    restoring.answer_due.reset();
    restoring.step = Restoring::Step::done;
  } else if (word == LastWord::termination) {
    throw FailedReplay{Replayed::forbidden};
  } else if (word == LastWord::crash_of_worker || (word == LastWord::none && next.stream->ended)) {
    throw FailedReplay{Replayed::suspect};
  } else if (next.stream->in.size() > longest_transcript) {
    throw FailedReplay{Replayed::differs, replay.describe_statement(backend_.state)};
  } else if (hub_.reached(*restoring.answer_due)) {
    throw FailedReplay{Replayed::timeout, replay.describe_statement(backend_.state)};
  }
  return word == LastWord::none;
}

// The end of the connection rolls the replay back. The next one gets a transaction that can only fail.
void Relay::give_up_replay(const FailedReplay& failure) {
  enter(Parked{0});
  count_replay(failure.reason, failure.detail);
  absence_->replay.reset();
  settle_requests("", Evidence(std::in_place), nullptr);
}

void Relay::count_replay(Replayed result, const std::string& detail) {
  ++hub_.counts.replays.at(static_cast<std::size_t>(result));
  if (result == Replayed::same) return;
  log_line("LOG",
           fmt::format("a transaction of role {} in database {} was lost with its server: {}{}",
                       client_.identity.user,
                       client_.identity.database,
                       text_of(result).sentence,
                       detail.empty() ? "" : " (" + detail + ")"));
}

// A session that has all its state waits for the replays of the others.
bool Relay::may_go_on(Restoring& restoring) {
  if (!absence_ || reads(service()) || goes_first()) return true;
  leave_replay_order();
  hub_.replay_order.note_new_work(clock_now());
  if (hub_.reached(hub_.replay_order.ends())) return true;
  restoring.turn.reset();
  return false;
}

void Relay::leave_replay_order() {
  if (!absence_ || !absence_->ticket) return;
  absence_->ticket.reset();
  hub_.review_soon();
}

}  // namespace router::proxy
