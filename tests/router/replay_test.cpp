// Simulates crashes under an open transaction. Each seed chooses its requests, how much of their answers
// has arrived, what other clients change meanwhile, and whether the next servers crash in the replay.
#include "proxy/replay.hpp"

#include <doctest/doctest.h>

#include <list>
#include <random>

#include "proxy/replay_order.hpp"
#include "proxy/sql.hpp"
#include "proxy/suspects.hpp"

namespace router::proxy::replay_test {
namespace {

using namespace std::chrono_literals;
using Cells = std::array<int, 4>;

template <class Use>
void each_piece(std::string bytes, Use use) {
  Framer framer;
  consume(framer, bytes, longest_message, use);
}

std::string entry(char kind, std::uint64_t number, const std::string& value) {
  return kind + int64(number) + int32(value.size()) + value;
}

void report(SessionState& state, const std::string& entries, const std::string& status = "I") {
  state.take(*Framer().peek(message('~', int32(state.reports()) + entries)));
  state.take(*Framer().peek(message('Z', status)));
}

SessionState logged_in(char facts = 1, std::uint32_t timeline = 1, char run = 'x') {
  SessionState state;
  report(state,
         entry(8, 0, std::string(28, run)) + entry(11, 0, {'\0', '\0', facts}) +
             entry(1, 0, int32(15) + int32(timeline) + int64(0)));
  return state;
}

std::string query(const std::string& sql) {
  return message('Q', zero_ended(sql));
}

// A statement is a letter and a digit for a cell: `b` begins, `r` reads, `w` adds and returns, `u` only
// adds, `f` fails if the cell is even, and `commit` commits. It follows libspilo/module/outcome.md.
struct Server {
  explicit Server(Cells& stored) : committed(stored), cells(stored) {}

  void guard(const std::string& restore) {
    const auto at = restore.find("0e" + std::string(16, '0') + "00000008") + 26;
    batches = std::stoul(restore.substr(at, 8), nullptr, 16);
    executes = std::stoul(restore.substr(at + 8, 8), nullptr, 16);
  }

  void run(const std::string& requests) {
    each_piece(requests, [&](const Piece& piece) {
      if (skips && piece.type != 'S') return true;
      if (piece.type == 'P') parsed = piece.body.substr(1);
      if (piece.type == 'P' || piece.type == 'B') answer(piece.type == 'P' ? '1' : '2');
      if (piece.type == 'E') skips = !execute(parsed);
      for (auto rest = piece.type == 'Q' ? piece.body : ""; rest.size() > 2 && execute(rest);)
        rest.remove_prefix(rest.find(';') + 1);
      if (piece.type == 'S') skips = false;
      if (gets_ready_for_query(piece.type)) answer('Z', {status});
      return !has_ended;
    });
  }

  bool execute(std::string_view statement) {
    const char verb = statement[0];
    auto& cell = cells.at(verb == 'c' ? 0 : static_cast<std::size_t>(statement[1] - '0'));
    if (verb == 'c' && status == 'T' && (has_ended = batches + executes > 0)) {
      wire += error_message("FATAL", "40001", "");
      return false;
    }
    if ((status == 'E' && verb != 'c') || (verb == 'f' && cell % 2 == 0)) {
      wire += error_message("ERROR", status == 'E' ? "25P02" : "22012", "");
      status = 'E';
      return false;
    }
    if (verb == 'w' || verb == 'u') ++cell;
    if (verb == 'r' || verb == 'w') answer('D', std::to_string(cell));
    if (verb == 'c' && status == 'T') committed = cells;
    if (verb == 'c' && status == 'T') before_commit = wire.size();
    const auto* tag = verb == 'b'     ? "BEGIN"
                      : verb != 'c'   ? "DONE"
                      : status == 'T' ? "COMMIT"
                                      : "ROLLBACK";
    status = verb == 'b' ? 'T' : verb == 'c' ? 'I' : status;
    answer('C', zero_ended(tag));
    return true;
  }

  void answer(char type, const std::string& body = "") {
    if (has_ended) return;
    wire += message(type, body);
    if (type == 'Z' && batches == 0) executes = 0;
    if (type == 'C' && batches == 0 && executes > 0) --executes;
    if (type == 'Z' && batches > 0) --batches;
  }

  Cells &committed, cells;
  std::string wire, parsed;
  std::size_t batches = 0, executes = 0, before_commit = std::string::npos;
  char status = 'I';
  bool skips = false, has_ended = false;
};

// A session of the router up to the loss of its server.
struct Session {
  void send(const std::string& requests) {
    each_piece(requests, [&](const Piece& piece) {
      conversation.from_client(piece);
      transcript.from_client(piece);
      return true;
    });
  }

  void receive(const std::string& bytes) {
    each_piece(bytes, [&](const Piece& piece) {
      conversation.from_server(piece);
      transcript.from_server(piece, conversation);
      answers += piece.raw;
      return true;
    });
  }

  std::size_t memory = 0;
  Conversation conversation;
  Transcript transcript{memory};
  SessionState state = logged_in();
  std::string answers;
};

enum class Control { none, without_comparison, without_guard };

struct Simulation : Session {
  Simulation(unsigned seed, Control kind) : chance(seed), control(kind) {}
  std::size_t up_to(std::size_t limit) { return chance() % (limit + 1); }

  // An earlier request of the pipeline must not become a part of the replay.
  std::string draw_requests() {
    std::vector<std::string> statements{"b0"};
    while (up_to(4) > 0) statements.push_back("rwuuf"[up_to(4)] + std::to_string(up_to(3)));
    statements.emplace_back("commit");
    std::string requests;
    for (std::size_t at = 0; at < statements.size();) {
      std::string text, batch;
      do {
        text += statements[at] + ';';
        batch += message('P', '\0' + zero_ended(statements[at])) +
                 message('B', std::string(2, '\0')) + message('E') +
                 (up_to(2) == 0 ? message('H') : "");
      } while (++at < statements.size() && up_to(2) == 0);
      requests += up_to(1) == 0 ? query(text) : batch + message('S');
    }
    return requests;
  }

  // Returns the outcome, and whether the client and the database fit one execution.
  std::pair<std::optional<Replayed>, bool> play() {
    const auto requests = draw_requests(), earlier = query("r0;");
    std::size_t sent = 0;
    each_piece(requests, [&, limit = up_to(2 * requests.size())](const Piece& piece) {
      return sent < limit && (sent += piece.raw.size()) > 0;
    });
    send(earlier + requests.substr(0, sent));

    // The next server lacks the commit, so no answer has followed it.
    auto lost_cells = database;
    Server first(lost_cells);
    first.run(earlier);
    receive(first.wire);
    const auto start = std::exchange(answers, {}).size();
    first.run(requests.substr(0, sent));
    receive(
        first.wire.substr(start, up_to(std::min(first.wire.size(), first.before_commit) - start)));
    if (!has_lost_transaction(conversation, Evidence(std::in_place))) return {std::nullopt, true};
    if (const auto reason = why_no_replay(conversation, state, transcript, {.is_suspect = false}))
      return {reason, true};

    Replay replay(transcript);
    for (;;) {
      if (up_to(1) == 0) ++database.at(up_to(3));
      if (const auto reason = replay.refusal(state, logged_in())) return {reason, true};
      const auto before = database;
      Server next(database);
      if (control != Control::without_guard) next.guard(replay.restore_request(state, {}));
      next.run(replay.begin());

      const bool crashes = up_to(3) == 0;
      std::size_t compared = 0;
      bool differs = false;
      each_piece(next.wire.substr(0, crashes ? up_to(answers.size() - 1) : next.wire.size()),
                 [&](const Piece& piece) {
                   if (replay.is_complete() || (differs = !replay.matches(piece))) return false;
                   compared += piece.raw.size();
                   return true;
                 });
      if (differs && control == Control::without_comparison) compared = answers.size();
      if (differs && control != Control::without_comparison)
        return {Replayed::differs, database == before};
      if (database != before) return {Replayed::interrupted, false};
      if (crashes) continue;
      if (!differs && !replay.is_complete()) return {Replayed::timeout, false};

      next.run(std::string(replay.further_requests()) + requests.substr(sent));
      auto wanted = before;
      Server plain(wanted);
      plain.run(requests);
      answers += next.wire.substr(std::min(compared, next.wire.size()));
      return {Replayed::same, answers == plain.wire && database == wanted};
    }
  }

  std::mt19937 chance;
  Control control;
  Cells database{1, 1, 1, 2};
};

}  // namespace

TEST_CASE("replay: a success fits one execution, and a failure has committed nothing") {
  std::set<Replayed> seen;
  for (unsigned seed = 0; seed < 20'000; ++seed) {
    CAPTURE(seed);
    const auto [outcome, fits] = Simulation(seed, Control::none).play();
    REQUIRE(fits);
    if (outcome) seen.insert(*outcome);
  }
  using enum Replayed;
  CHECK(seen == std::set{same, differs, forbidden, interrupted});
}

TEST_CASE("replay: the simulation finds a missing comparison, and a missing guard") {
  for (const auto control : {Control::without_comparison, Control::without_guard}) {
    unsigned seed = 0;
    while (seed < 20'000 && Simulation(seed, control).play().second) ++seed;
    CHECK(seed < 20'000);
  }
}

TEST_CASE("replay: each known risk forbids it") {
  Session session;
  session.send(query("BEGIN"));
  session.receive(message('C', zero_ended("BEGIN")) + message('Z', "T"));
  const auto reason = [&](const SessionState& state, const Loss& loss = {.is_suspect = false}) {
    return why_no_replay(session.conversation, state, session.transcript, loss);
  };
  CHECK(!reason(logged_in()));
  CHECK(reason(logged_in(0)) == Replayed::forbidden);
  CHECK(reason(logged_in(3)) == Replayed::forbidden);
  CHECK(reason(logged_in(), {}) == Replayed::suspect);
  CHECK(reason(logged_in(), {.is_suspect = false, .is_terminated = true}) == Replayed::forbidden);
  for (const char risk : {char{1}, char{2}, char{16}}) {
    auto state = logged_in();
    report(state, entry(11, 0, {risk, '\0', '\1'}), "T");
    CHECK(reason(state) == Replayed::forbidden);
  }
  CHECK(!has_lost_transaction(session.conversation, Evidence()));
  CHECK(!has_lost_transaction(session.conversation, std::vector{Marker()}));

  const auto locker = logged_in(5);
  CHECK(Replay(session.transcript).refusal(session.state, logged_in(0)));
  CHECK(Replay(session.transcript).refusal(locker, logged_in(1, 3)));
  Replay replay(session.transcript);
  CHECK(!replay.refusal(locker, logged_in(1, 2, 'y')));
  CHECK(replay.refusal(locker, logged_in(1, 2, 'z')));
}

TEST_CASE("replay: the restore has the statements from before the transaction") {
  auto state = logged_in();
  const auto statement = [](const char* name, const char* text) {
    return zero_ended(name) + zero_ended(text);
  };
  report(state, entry(7, 1, statement("a", "old")) + entry(7, 2, statement("b", "kept")));
  report(state, entry(7, 1, "") + entry(7, 3, statement("a", "new")), "T");
  report(state, entry(7, 4, statement("c", "added")), "T");
  const auto before = state.before_transaction();
  CHECK(before.text_of_statement("a") == "old");
  CHECK(before.text_of_statement("b") == "kept");
  CHECK(!before.text_of_statement("c"));
  report(state, "");
  CHECK(state.before_transaction().text_of_statement("a") == "new");
}

TEST_CASE("replay: the transcripts stay within their limits, and begin again after a gap") {
  Session session;
  session.send(query("BEGIN"));
  session.receive(message('C', zero_ended("BEGIN")) + message('Z', "T"));
  session.send(query("SELECT"));
  session.receive(message('D', std::string(longest_transcript, 'x')) + message('Z', "T"));
  CHECK(session.transcript.gap() == Replayed::too_large);
  CHECK(session.memory < 1000);
  session.send(query("COMMIT") + query("BEGIN"));
  session.receive(message('C', zero_ended("COMMIT")) + message('Z', "I"));
  CHECK(!session.transcript.gap());
  CHECK(session.transcript.requests() == query("BEGIN"));

  std::size_t memory = 0;
  std::list<Transcript> all;
  const auto request = query(std::string(longest_transcript / 2, 'x'));
  for (int count = 0; count < 200; ++count) {
    all.emplace_back(memory).from_client(*Framer().peek(request, longest_message));
    CHECK(memory <= most_transcript_memory);
  }
  CHECK((!all.front().gap() && all.back().gap()));
  all.clear();
  CHECK(memory == 0);
}

TEST_CASE("replay: the log gets no value of a statement") {
  for (const auto& [sql, words] : std::map<std::string, std::string>{
           {"/* a */ SELECT \"t\".a1,\n b FROM t WHERE c = 5",
            "SELECT \"t\".a1, b FROM t WHERE c ..."},
           {"INSERT INTO t VALUES ('a')", "INSERT INTO t VALUES (..."},
           {"SELECT f(E'a')", "SELECT f(..."},
           {"SELECT $a$b$a$", "SELECT ..."},
           {"SET app.name TO alice", "SET app.name ..."},
           {"TABLE \"a\nb\"", "TABLE ..."},
           {"SELECT " + std::string(300, 'a'), "SELECT ..."}})
    CHECK(words_before_values(sql) == words);
}

TEST_CASE("replay: new work waits for a tenth of a second, and row locks keep their order") {
  const Time now(100s);
  ReplayOrder order;
  std::optional<ReplayOrder::Ticket> second(std::in_place, order, now + 1s), first;
  first.emplace(order, now);
  CHECK((first->may_begin() && !second->may_begin()));
  CHECK(ReplayOrder::Ticket(order, Time::max()).may_begin());
  order.note_answer(now);
  order.note_answer(now + 50ms);
  CHECK(order.ends() == now + 100ms);
  first.reset();
  CHECK(second->may_begin());
  second.reset();
  CHECK(order.ends() < now);
}

TEST_CASE("replay: a silent session is a suspect unless all sessions have ended") {
  using enum LastWord;
  const Time now(100s);
  const auto with = [&](std::initializer_list<std::pair<LastWord, bool>> others) {
    Endings endings;
    endings.note(none, true, now - 1min);
    for (const auto& [word, was_calm] : others) endings.note(word, was_calm, now);
    return endings;
  };
  const std::pair busy(none, false), calm(none, true), survivor(crash_of_another, false);
  CHECK(with({busy}).is_suspect(1ms));
  CHECK(with({busy, busy}).is_suspect(1ms));
  CHECK(with({busy, busy, busy, calm, survivor}).is_suspect(1ms));
  CHECK(!with({busy, busy, busy}).is_suspect(1ms));
  CHECK(!with({busy, calm}).is_suspect(1ms));
  CHECK(!with({busy, {end_of_postmaster, false}}).is_suspect(199ms));
  CHECK(with({busy, {end_of_postmaster, false}}).is_suspect(200ms));
  CHECK(!with({busy}).is_suspect(4s, true));
  CHECK(with({busy, survivor}).is_suspect(4s, true));
  CHECK(!with({calm}).is_suspect(std::nullopt));
  CHECK(with({calm, survivor}).is_suspect(std::nullopt));
}

}  // namespace router::proxy::replay_test
