// Simulates crashes under a pipeline of requests. Each seed chooses the requests, how far the server
// has come, how much of its answers has arrived, and how much of its WAL the next primary has.
#include "proxy/verdict.hpp"

#include <doctest/doctest.h>

#include <random>

namespace router::proxy {
namespace {

using namespace std::string_literals;

// A text is "SQL NUMBER". Each write adds its number to the database.
enum Statement { reads, inserts, returns, half_commits, begins, commits, statement_count };
constexpr const char* sql_of[] = {"SELECT", "INSERT", "RETURNING", "DO", "BEGIN", "COMMIT"};

std::string request_for(Statement statement, int number, bool is_simple) {
  const auto text = zero_ended(fmt::format("{} {}", sql_of[statement], number));
  if (is_simple) return message('Q', text);
  return message('P', '\0' + text + int16(0)) + message('B', std::string(8, '\0')) + message('E') +
         message('S');
}

struct Commit {
  Marker marker;
  std::vector<int> rows;
  std::size_t sent;  // the bytes of answers before it
};

// Follows libspilo/module/outcome.md.
struct ModelServer {
  explicit ModelServer(char first_status) : status(first_status), is_lost(first_status != 'I') {}

  void run(std::string requests) {
    Framer framer;
    std::string text;
    consume(framer, requests, buffer_size, [&](const Piece& piece) {
      if (piece.type == 'Q' || piece.type == 'P') text = piece.body.substr(piece.type == 'P');
      if (piece.type == 'P' || piece.type == 'B') answer(piece.type == 'P' ? '1' : '2');
      if (piece.type == 'Q' || piece.type == 'E') execute(text, piece.type == 'Q');
      if (piece.type == 'S' && status == 'I') commit(Marker::Kind::final);
      if (gets_ready_for_query(piece.type)) {
        wire += message('Z', {&status, 1});
        marker = {.request = marker.request + 1};
      }
      return true;
    });
  }

  void execute(const std::string& text, bool is_simple) {
    const auto is = [&](Statement statement) { return text.starts_with(sql_of[statement]); };
    const int number = std::stoi(text.substr(text.find(' ')));
    if (is_lost) {
      wire += error_message("ERROR", "40001", "");
      is_lost = !is(commits);
      status = is_lost ? 'E' : 'I';
      return;
    }

    if (is(inserts) || is(returns) || is(half_commits)) rows.push_back(number);
    if (is(half_commits) && status == 'I') commit(Marker::Kind::partial);
    if (is(reads) || is(returns)) answer('D', text);
    if (is(begins) || is(commits)) status = is(begins) ? 'T' : 'I';
    const auto tag = zero_ended(text.substr(0, text.find(' ')));
    if (status == 'I' && (is_simple || is(commits)))
      commit(is_simple ? Marker::Kind::final : Marker::Kind::execute, message('C', tag));
    answer('C', tag);
  }

  void answer(char type, const std::string& body = "") {
    wire += marker.tail.emplace_back(message(type, body));
    if (type == 'D') marker.sent += std::exchange(marker.tail, {}).size();
  }

  void commit(Marker::Kind kind, const std::string& completion = "") {
    if (rows.empty()) return;
    auto& written = wal.emplace_back(Commit{marker, std::exchange(rows, {}), wire.size()}).marker;
    written.kind = kind;
    if (!completion.empty()) written.tail.push_back(completion);
  }

  char status;
  bool is_lost;
  std::string wire;
  Marker marker{.request = 1};
  std::vector<int> rows;
  std::vector<Commit> wal;
};

struct Simulation {
  explicit Simulation(unsigned seed) : chance(seed) {}
  std::size_t up_to(std::size_t limit) { return chance() % (limit + 1); }

  static SessionState new_state() {
    SessionState state;
    const auto entry = "\x08"s + int64(0) + int32(28) + std::string(28, 'x');
    state.take(*Framer().peek(message('~', int32(0) + entry)));
    state.take(*Framer().peek(message('Z', "I")));
    return state;
  }

  void send_requests() {
    for (int number = 0; statements.size() < 2 || up_to(3) > 0; ++number) {
      statements.push_back(static_cast<Statement>(up_to(statement_count - 1)));
      auto request = request_for(statements.back(), number, up_to(1) == 0);
      Framer framer;
      consume(framer, request, buffer_size, [&](const Piece& piece) {
        conversation.from_client(piece);
        return true;
      });
    }
  }

  // As Relay::read_answers(). Returns what it withholds.
  std::string receive(std::string bytes, SessionState& state) {
    Framer framer;
    for (std::size_t due = 0; (due = due_answers(conversation, framer, bytes)) > 0;) {
      auto part = bytes.substr(0, due);
      consume(framer, part, buffer_size, [&](const Piece& piece) {
        state.take(piece);
        conversation.from_server(piece);
        answers += piece.raw;
        return true;
      });
      bytes.erase(0, due - part.size());
      if (!part.empty()) break;
    }
    return bytes;
  }

  // Returns false if no request is left for a further server.
  bool serve(bool crashes, bool is_suspect) {
    ModelServer server(conversation.status());
    server.run(std::string(*conversation.journal()));
    auto state = new_state();
    const auto arrived = crashes ? up_to(server.wire.size()) : server.wire.size();
    const auto withheld = receive(server.wire.substr(0, arrived), state);

    // An answer that follows a commit has waited for a standby. Another commit can be on one primary,
    // and lost on the next if the verdict was interrupted.
    const auto confirmed = static_cast<std::size_t>(std::count_if(
        server.wal.begin(), server.wal.end(), [&](auto& it) { return it.sent < arrived; }));
    auto kept = server.wal.size();
    for (auto primaries = 1 + up_to(1); primaries > 0; --primaries)
      kept = confirmed + up_to(kept - confirmed);
    Evidence evidence(std::in_place);
    for (std::size_t at = 0; at < kept; ++at) {
      const auto& [marker, rows, sent] = server.wal[at];
      database.insert(rows.begin(), rows.end());
      if (!evidence->empty() && evidence->back().request == marker.request) evidence->pop_back();
      if (marker.request >= state.request()) evidence->push_back(marker);
    }
    if (up_to(30) == 0) evidence.reset();

    const auto settlement = settle(conversation, state, withheld, evidence, {is_suspect});
    answers += settlement.answers;
    seen.insert(settlement.outcomes.begin(), settlement.outcomes.end());
    if (settlement.end) {
      const auto [code, text] = failure_for(settlement.if_closed);
      answers += conversation.fail_open_requests(error_message("ERROR", code, text)).now;
    }
    return conversation.has_open_work();
  }

  void check() {
    // The writes whose outcome the client learns with the end of their transaction.
    std::vector<int> open;
    std::string error;
    int number = 0;
    Framer framer;
    consume(framer, answers, buffer_size, [&](const Piece& piece) {
      if (piece.type == 'E' && error != "08007") error = ServerError(piece.body).code;
      if (piece.type != 'Z') return true;
      const auto statement = statements.at(static_cast<std::size_t>(number));
      if (statement == inserts || statement == returns || statement == half_commits)
        open.push_back(number);
      ++number;
      if (error == "08007") open.clear();
      if (piece.body != "I" && error.empty()) return true;
      for (const int row : std::exchange(open, {})) CHECK(database.count(row) == error.empty());
      if (error != "08007") error.clear();
      return true;
    });
    CHECK(static_cast<std::size_t>(number) == statements.size());
    for (const int row : database) CHECK(database.count(row) == 1);
  }

  std::mt19937 chance;
  std::vector<Statement> statements;
  Conversation conversation;
  std::string answers;
  std::multiset<int> database;
  std::set<Outcome> seen;
};

TEST_CASE("verdict: a success is in the database once, and a 40001 is not") {
  std::set<Outcome> seen;
  for (unsigned seed = 0; seed < 20'000; ++seed) {
    CAPTURE(seed);
    Simulation simulation(seed);
    simulation.send_requests();
    // The next server can crash, too.
    if (simulation.serve(true, seed % 4 == 0) && simulation.serve(seed % 3 == 0, true))
      CHECK(!simulation.serve(false, true));
    simulation.check();
    seen.merge(simulation.seen);
  }
  CHECK(seen.size() == 6);
}

TEST_CASE("verdict: a batch without its Sync keeps the answers that come with a last word") {
  Conversation conversation;
  const auto send = [&](std::string request) {
    Framer framer;
    consume(framer, request, buffer_size, [&](const Piece& piece) {
      conversation.from_client(piece);
      return true;
    });
  };
  send(message('B', std::string(8, '\0')) + message('E', std::string(5, '\0')));
  const auto answers = message('2') + message('C', zero_ended("INSERT 0 1"));
  const auto last = answers + message(last_word_message, "c");
  CHECK(due_answers(conversation, Framer(), answers) == answers.size());
  CHECK(due_answers(conversation, Framer(), last) == 0);
  send(message('H'));
  CHECK(due_answers(conversation, Framer(), last) == last.size());
}

std::string simple(const std::string& sql) {
  return message('Q', zero_ended(sql));
}

std::string extended(const std::string& sql,
                     const std::string& value = "",
                     const std::string& name = "") {
  return message('P', zero_ended(name) + zero_ended(sql) + int16(0)) +
         message('B',
                 '\0' + zero_ended(name) + int16(0) + int16(1) + int32(value.size()) + value +
                     int16(0)) +
         message('E', std::string(5, '\0'));
}

// The server crashes after these answers, and nothing has committed.
struct Crash {
  explicit Crash(std::string requests, std::string answers = "", const Loss& loss = {}) {
    Framer of_client, of_server;
    consume(of_client, requests, buffer_size, [&](const Piece& piece) {
      conversation.from_client(piece);
      return true;
    });
    consume(of_server, answers, buffer_size, [&](const Piece& piece) {
      conversation.from_server(piece);
      return true;
    });
    settlement = settle(conversation, state, "", Evidence(std::in_place), loss);
  }

  bool goes_on_with(std::string requests) const {
    auto lost = settlement.lost;
    bool goes_on = !settlement.end;
    Framer framer;
    consume(framer, requests, longest_journal, [&](const Piece& piece) {
      const auto next = lost ? lost->judge(piece, state) : LostStatement::Next::repeats;
      goes_on &= next != LostStatement::Next::differs;
      return next == LostStatement::Next::has_no_effect;
    });
    return goes_on;
  }

  Conversation conversation;
  SessionState state = Simulation::new_state();
  Settlement settlement;
};

TEST_CASE("verdict: after a lost statement, a session goes on only with that statement") {
  const auto sync = message('S'), other = simple("DELETE");
  const Crash plain(simple("INSERT"));
  CHECK(plain.goes_on_with(simple("ROLLBACK") + simple("DEALLOCATE s") + simple("INSERT") + other));
  for (const auto& next : {other,
                           simple("ROLLBACK") + other,
                           simple("ROLLBACK; DELETE"),
                           simple(""),
                           simple("ROLLBACK PREPARED 'a'"),
                           extended("DELETE"),
                           message('F', int32(1))})
    CHECK(!plain.goes_on_with(next));

  const Crash answered(extended("INSERT", "1") + sync, message('1') + message('2') + message('D'));
  CHECK(answered.goes_on_with(extended("INSERT", "1", "named") + sync + other));
  CHECK(!answered.goes_on_with(extended("INSERT", "2") + sync));

  for (const auto& lost : {simple("COPY t FROM stdin"), simple(std::string(longest_journal, 'x'))})
    CHECK(Crash(lost).settlement.end);
  CHECK(!Crash(simple("BEGIN; INSERT; COMMIT")).goes_on_with(simple("ROLLBACK") + other));
  CHECK(Crash(simple("BEGIN; INSERT")).goes_on_with(simple("ROLLBACK") + other));
}

TEST_CASE("verdict: a two-phase command that has not run never gets 40001") {
  for (const auto& requests : {simple("COMMIT PREPARED 'a'"),
                               extended("rollback /**/ prepared 'a'") + message('S'),
                               simple("SELECT") + simple("COMMIT PREPARED 'a'")})
    for (const bool is_suspect : {false, true}) {
      const Crash crash(requests, "", {is_suspect});
      CHECK(crash.settlement.if_closed == Outcome::still_prepared);
      CHECK((crash.settlement.answers.empty() && crash.conversation.has_open_work()));
    }
}

TEST_CASE("verdict: a ROLLBACK in a pipeline ends the lost transaction, or the session") {
  const auto begun = message('C', "BEGIN\0"s) + message('Z', "T"), sync = message('S');
  const auto rest = simple("ROLLBACK") + simple("SELECT");
  const Crash later(simple("BEGIN") + extended("INSERT") + sync + rest, begun);
  CHECK(later.settlement.answers.ends_with(message('Z', "E")));
  CHECK(later.conversation.journal() == rest);
  CHECK(Crash(simple("BEGIN") + rest, begun).conversation.journal() == rest);

  for (const auto& requests :
       {simple("ROLLBACK; SELECT"), extended("INSERT") + extended("ABORT") + sync})
    CHECK(Crash(simple("BEGIN") + requests, begun).settlement.end);
  CHECK(Crash(simple("INSERT") + simple("BEGIN") + rest).settlement.end);
  CHECK(!Crash(simple("BEGIN") + simple("ROLLBACK WORK TO s; SELECT"), begun).settlement.end);
}

TEST_CASE("verdict: a script goes on only if it has lost nothing") {
  const Loss harmless{.is_suspect = false, .of_script = true};
  CHECK(!Crash(simple("INSERT"), "", harmless).settlement.end);
  CHECK(Crash(simple("INSERT"), "", {.of_script = true}).settlement.end == Reason::lost_statement);
  CHECK(Crash(simple("BEGIN"), message('C', "BEGIN\0"s) + message('Z', "T"), harmless)
            .settlement.end == Reason::lost_statement);
}

TEST_CASE("verdict: only a request that is known to be harmless runs again") {
  const Facts harmless{.has_evidence = true, .can_be_sent_again = true, .is_suspect = false};
  const auto with = [&](auto Facts::* fact, auto value) {
    auto facts = harmless;
    facts.*fact = value;
    return outcome_of(facts);
  };
  CHECK(outcome_of(harmless) == Outcome::repeated);
  CHECK(with(&Facts::is_suspect, true) == Outcome::rolled_back);
  CHECK(with(&Facts::can_be_sent_again, false) == Outcome::rolled_back);
  CHECK(with(&Facts::has_evidence, false) == Outcome::unknown);
  CHECK(with(&Facts::has_later_marker, true) == Outcome::unknown);
  CHECK(with(&Facts::marker, Marker::Kind::outside) == Outcome::outside);
  CHECK(with(&Facts::marker, static_cast<Marker::Kind>('?')) == Outcome::unknown);
}

}  // namespace
}  // namespace router::proxy
