#include "proxy/verdict.hpp"

#include <utility>

#include "proxy/hints.hpp"

namespace router::proxy {
namespace {

constexpr std::size_t server_buffer = 8192;  // PostgreSQL keeps back as much by itself

using Kind = Marker::Kind;

// Calls `use` for each whole message.
template <class Use>
void for_each_message(std::string_view bytes, Use use) {
  while (const auto piece = Framer().peek(bytes, longest_message)) {
    if (!use(*piece)) return;
    bytes.remove_prefix(piece->raw.size());
  }
}

void take_reports(SessionState& state, std::string_view withheld) {
  for_each_message(withheld, [&](const Piece& piece) {
    state.take(piece);
    return true;
  });
  state.catch_up("");
}

// The session as it would be if the request had been answered up to its commit.
struct Completion {
  Completion(Conversation talk, SessionState known, std::string_view withheld, const Marker& marker)
      : conversation(std::move(talk)), state(std::move(known)) {
    for_each_message(withheld, [&](const Piece& piece) {
      if (!state.take(piece, conversation.awaited_parse())) pass(piece);
      return true;
    });
    state.catch_up(conversation.awaited_parse());
    has_state = state.reports() >= marker.reports;
    is_whole = state.answers() >= marker.sent;
    if (!is_whole) return;

    const auto arrived = state.answers() - marker.sent;
    for (auto at = arrived; at < marker.tail.size(); ++at) pass_from_tail(marker.tail[at]);
    const char next = conversation.awaited();
    ends = marker.kind == Kind::final ? gets_ready_for_query(next)
                                      : arrived <= marker.tail.size() && (next == 'S' || next == 0);
  }

  void pass(const Piece& piece) {
    conversation.from_server(piece);
    answers += piece.raw;
  }

  // No report has shown the effect of such a Parse or Close.
  void pass_from_tail(const std::string& answer) {
    const auto journal = conversation.journal();
    if (answer.front() == '1' || answer.front() == '3') {
      const auto request = journal ? Framer().peek(*journal, longest_message) : std::nullopt;
      const auto name = conversation.awaited_parse();
      if (name) statements += message('C', 'S' + zero_ended(*name));
      if (request) statements += request->raw;
      has_state &= request.has_value();
    }
    pass(*Framer().peek(answer));
  }

  void finish() {
    state.commit();
    if (conversation.awaited() == 0) return conversation.commit_open_batch();
    const auto ready = message('Z', "I");
    state.take(*Framer().peek(ready));
    pass(*Framer().peek(ready));
  }

  Conversation conversation;
  SessionState state;
  std::string answers, statements;
  bool is_whole = false, ends = false, has_state = false;
};

std::string_view first_batch_of(std::string_view requests) {
  std::size_t size = 0;
  bool ends = false;
  for_each_message(requests, [&](const Piece& piece) {
    size += piece.raw.size();
    ends = gets_ready_for_query(piece.type);
    return !ends;
  });
  return ends ? requests.substr(0, size) : requests;
}

// Answers open requests with 40001. Returns a reason instead if the session can't go on then.
std::optional<Reason> fail_requests(Conversation& conversation,
                                    const SessionState& state,
                                    const Loss& loss,
                                    Settlement& settlement) {
  const auto requests = conversation.open_requests().value_or("");
  const auto batch = first_batch_of(requests);
  const bool begins = conversation.shown().begin || begins_transaction(batch, state);
  // A failed transaction makes the client's next statements fail. Other losses leave no such trace.
  if (conversation.status() == 'I' && (!begins || commits_transaction(batch, state))) {
    settlement.lost = LostStatement::first_in(batch, state);
    if (!settlement.lost ||
        (conversation.has_several_batches() && begins_transaction(requests, state)))
      return Reason::lost_statement;
  }

  const auto [code, text] = failure_for(Outcome::rolled_back, loss.is_planned);
  const auto error = error_message("ERROR", code, text);
  const auto& shown = conversation.shown();
  if (conversation.status() != 'I' || begins) {
    // The client would take the failed transaction for ended.
    if (shown.rollback || rolls_back_transaction(batch, state)) return Reason::lost_statement;
    // The next server fails the later batches in the lost transaction, until one of them ends it.
    if (conversation.has_several_batches()) {
      if (!conversation.journal() || shown.copy) return Reason::lost_statement;
      settlement.answers += conversation.fail_first_batch(error);
      return std::nullopt;
    }
  }

  auto failures = conversation.fail_open_requests(error, begins);
  settlement.answers += failures.now;
  settlement.remainder = std::move(failures.remainder);
  return std::nullopt;
}

}  // namespace

std::vector<Marker> markers_in(std::string_view verdict) {
  std::vector<Marker> markers;
  for (Reader fields(verdict); !fields.rest().empty();) {
    auto& marker = markers.emplace_back();
    marker.request = fields.int64();
    marker.kind = static_cast<Kind>(fields.bytes(1).front());
    marker.reports = fields.int32();
    marker.sent = fields.int64();
    for (Reader tail(fields.value().value_or("")); !tail.rest().empty();) {
      const char type = tail.bytes(1).front();
      marker.tail.push_back(message(type, type == 'C' ? zero_ended(tail.text()) : ""));
    }
  }
  return markers;
}

Outcome outcome_of(const Facts& facts) {
  if (!facts.has_evidence) return Outcome::unknown;
  switch (facts.marker) {
    case Kind::none:
      break;
    case Kind::final:
      if (!facts.has_whole_answer) return Outcome::without_rows;
      return facts.ends_with_commit ? Outcome::committed : Outcome::unknown;
    case Kind::execute:
      return facts.has_whole_answer && facts.ends_with_commit ? Outcome::committed
                                                              : Outcome::partial;
    case Kind::partial:
      return Outcome::partial;
    case Kind::outside:
      return Outcome::outside;
    default:
      return Outcome::unknown;
  }

  // The commit of a later request can include this one.
  if (facts.has_later_marker) return Outcome::unknown;
  const bool is_harmless = !facts.is_suspect || facts.only_controls_transaction;
  if (facts.can_be_sent_again && is_harmless) return Outcome::repeated;
  // After 40001, a transaction manager would give up a transaction that is still prepared.
  return facts.finishes_prepared_transaction ? Outcome::still_prepared : Outcome::rolled_back;
}

Failure failure_for(Outcome outcome, bool is_planned) {
  const std::string event = is_planned ? "its server was shut down" : "its server was lost";
  switch (outcome) {
    case Outcome::repeated:
    case Outcome::rolled_back:
      return {"40001", "the transaction was rolled back, because " + event};
    case Outcome::without_rows:
      return {"08007", "the request has committed, but its result did not arrive before " + event};
    case Outcome::partial:
      return {"08007", "the request has committed partly before " + event};
    case Outcome::outside:
      return {"08007", "the request may have acted outside its transaction before " + event};
    case Outcome::still_prepared:
      return {
          "08007",
          "the prepared transaction was not finished before " + event + "; send the command again"};
    default:
      return {"08007", "it is unknown whether the request has committed before " + event};
  }
}

std::optional<Reason> obstacle_after_loss(const SessionState& state) {
  if (const auto reason = state.obstacle()) return reason;
  if (state.has_locks()) return Reason::advisory_lock;
  if (state.listens()) return Reason::notifications;
  if (state.has(Risk::unsettled)) return Reason::busy;
  if (state.has(Risk::unconfirmed)) return Reason::lost_commit;
  return std::nullopt;
}

bool has_lost_transaction(const Conversation& conversation, const Evidence& evidence) {
  return conversation.in_transaction() && evidence && evidence->empty();
}

std::optional<Replayed> why_no_replay(const Conversation& conversation,
                                      const SessionState& state,
                                      const Transcript& transcript,
                                      const Loss& loss) {
  if (!state.has(ReplayFact::is_known) || state.has(ReplayFact::forbidden) ||
      state.has(Risk::acted_outside) || obstacle_after_loss(state) || conversation.shown().commit ||
      loss.is_terminated)
    return Replayed::forbidden;
  if (loss.is_suspect) return Replayed::suspect;
  return transcript.gap();
}

Settlement settle(Conversation& conversation,
                  SessionState& state,
                  std::string_view withheld,
                  const Evidence& evidence,
                  const Loss& loss,
                  const Transcript* transcript) {
  Settlement result{.end = obstacle_after_loss(state)};
  if (transcript != nullptr && has_lost_transaction(conversation, evidence)) {
    result.no_replay = why_no_replay(conversation, state, *transcript, loss);
    result.replays = !result.no_replay;
  }
  const auto end_if = [&](bool condition, Reason reason) {
    if (condition && !result.end) result.end = reason;
  };

  const std::size_t count = evidence ? evidence->size() : 0;
  for (std::size_t next = 0; conversation.has_open_work(); ++next) {
    const bool is_marked = next < count && evidence->at(next).request == state.request();
    const auto& marker = is_marked ? evidence->at(next) : Marker();
    std::optional<Completion> completion;
    if (is_marked) completion.emplace(conversation, state, std::exchange(withheld, {}), marker);
    // A commit without a marker can still have kept a SET.
    end_if(!is_marked && conversation.shown().commit, Reason::busy);

    const auto journal = conversation.journal();
    const auto& shown = conversation.shown();
    // After a BEGIN that the journal lacks, the client's next statements must not commit alone.
    end_if(!is_marked && !journal && !shown.result && conversation.status() == 'I',
           Reason::too_large);
    const bool has_later_marker = next + (is_marked ? 1 : 0) < count;
    const auto requests = conversation.open_requests();
    // A later batch begins only after the answer to the first one.
    const bool is_in_transaction = conversation.status() != 'I';
    Facts facts{
        .has_evidence = evidence.has_value(),
        .marker = !is_marked && state.has(Risk::acted_outside) ? Kind::outside : marker.kind,
        .has_later_marker = has_later_marker,
        .has_whole_answer = completion && completion->is_whole,
        .ends_with_commit = completion && completion->ends,
        .can_be_sent_again = !result.end && journal && !shown.result && !shown.parameters,
        .is_suspect = loss.is_suspect,
        .only_controls_transaction =
            journal && only_controls_transaction(
                           is_in_transaction ? first_batch_of(*journal) : *journal, state),
        .finishes_prepared_transaction =
            requests && finishes_prepared_transaction(*requests, state),
    };
    auto outcome = outcome_of(facts);
    // The error must not reach a later request, which may have committed nothing. A request that was
    // not kept can be a two-phase command.
    if (conversation.has_several_batches() &&
        (outcome == Outcome::without_rows ||
         (outcome == Outcome::rolled_back && !requests && conversation.status() == 'I')))
      outcome = Outcome::unknown;
    result.outcomes.push_back(outcome);
    facts.can_be_sent_again = false;
    result.if_closed = outcome == Outcome::repeated ? outcome_of(facts) : outcome;

    if (outcome == Outcome::repeated || result.replays) break;
    if (outcome == Outcome::committed) {
      completion->finish();
      conversation = std::move(completion->conversation);
      state = std::move(completion->state);
      result.answers += completion->answers;
      result.statements += completion->statements;
      if (!result.end) result.end = obstacle_after_loss(state);
      end_if(!completion->has_state, Reason::busy);
      continue;
    }

    end_if(outcome != Outcome::rolled_back, Reason::server_lost);
    end_if(loss.of_script, Reason::lost_statement);
    if (!result.end) result.end = fail_requests(conversation, state, loss, result);
    break;
  }
  // The next server would give 40001, and the client would repeat the outside action.
  end_if(state.has(Risk::acted_outside), Reason::server_lost);
  end_if(loss.of_script && conversation.status() != 'I', Reason::lost_statement);
  return result;
}

std::optional<Evidence> own_evidence(const Conversation& conversation,
                                     SessionState state,
                                     std::string_view withheld) {
  if (!conversation.has_open_work()) return Evidence(std::in_place);
  if (!state.has_module()) return Evidence();

  take_reports(state, withheld);
  if (state.has(Risk::has_effects)) return Evidence();
  if (state.has(Risk::unmarked)) return Evidence(std::in_place);
  return std::nullopt;
}

// The module's promise covers one request.
Evidence evidence_without_wal(const Conversation& conversation,
                              SessionState state,
                              std::string_view withheld) {
  const auto request = state.request();
  take_reports(state, withheld);
  return state.has(ReplayFact::quiet) && state.request() == request &&
                 !conversation.has_several_batches()
             ? Evidence(std::in_place)
             : Evidence();
}

std::size_t due_answers(const Conversation& conversation,
                        const Framer& framer,
                        std::string_view answers) {
  if (!conversation.awaits_whole_answer() || !framer.between_messages() ||
      answers.size() >= server_buffer)
    return answers.size();

  std::size_t due = 0, seen = 0;
  bool ends = false;
  for_each_message(answers, [&](const Piece& piece) {
    if ((ends = ends_connection(piece))) return false;
    seen += piece.raw.size();
    if (!is_among(piece.type, "D12CT~3ntIsV")) due = seen;
    return true;
  });
  // Without a Sync, a Flush can still ask for the answers, unless their server has ended.
  return ends || conversation.awaits_ready_for_query() ? due : answers.size();
}

}  // namespace router::proxy
