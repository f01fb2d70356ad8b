#include <doctest/doctest.h>

#include <random>

#include "core/base64.hpp"
#include "proxy/hints.hpp"
#include "proxy/login.hpp"
#include "proxy/plan.hpp"
#include "proxy/proxy.hpp"
#include "support/child.hpp"

namespace router::proxy {
namespace {

using namespace std::string_literals;

std::string parse_of(const std::string& name, const std::string& sql) {
  return message('P', zero_ended(name) + zero_ended(sql) + int16(0));
}

std::string bind_of(const std::string& name, const std::vector<std::string>& values = {}) {
  auto body = '\0' + zero_ended(name) + int16(0) + int16(values.size());
  for (const auto& value : values) body += int32(value.size()) + value;
  return message('B', body + int16(0));
}

struct Talk {
  void client(const std::string& bytes) {
    consume(requests, unread += bytes, buffer_size, [&](const Piece& piece) {
      conversation.from_client(piece);
      return true;
    });
  }
  // One message for each letter. I and T stand for ReadyForQuery.
  void server(std::string_view types) {
    for (const char type : types) {
      const auto bytes =
          type == 'I' || type == 'T' ? message('Z', {&type, 1}) : message(type, "\0"s);
      conversation.from_server(*Framer().peek(bytes));
    }
  }
  bool safe() const { return conversation.at_safe_point(); }
  bool waits(const std::string& bytes) const {
    return conversation.must_wait(*Framer().peek(bytes));
  }

  const std::string execute = message('E', "\0\0\0\0\0"s), sync = message('S');
  const std::string query = message('Q', "SELECT\0"s);
  Conversation conversation;
  Framer requests;
  std::string unread;
};

TEST_CASE_FIXTURE(Talk, "proxy: a pipeline has no safe point before its last answer") {
  client(parse_of("s", "") + sync + bind_of("s") + execute);
  server("1I2C");
  CHECK(!safe());
  CHECK(!waits(execute));
  client(sync);
  CHECK(waits(query));
  server("T");
  CHECK(!safe());
  CHECK(!waits(query));
  client(query);
  server("CI");
  CHECK(safe());
  CHECK(waits(query));
}

TEST_CASE_FIXTURE(Talk, "proxy: a Sync during COPY gets no answer") {
  client(bind_of("s") + execute + sync);
  server("2G");
  CHECK(!waits(message('d', "1")));
  client(message('d', "1") + message('c'));
  CHECK(!safe());
  client(sync);
  CHECK(!safe());
  server("CI");
  CHECK(safe());
}

TEST_CASE_FIXTURE(Talk, "proxy: a Query that the server skips gets no answer") {
  client(parse_of("s", "") + query + message('F', int32(1)) + sync + query);
  server("EI");
  CHECK(!safe());
  server("CI");
  CHECK(safe());

  client(execute);
  server("E");
  client(query);
  CHECK(!waits(query));
  client(sync);
  server("I");
  CHECK(safe());

  // The Query's own error makes the server skip nothing.
  client(parse_of("s", "") + query + sync);
  server("1EI");
  CHECK(!safe());
  server("I");
  CHECK(safe());
}

TEST_CASE_FIXTURE(Talk, "proxy: a COPY that fails early has one answer") {
  client(bind_of("s") + execute + sync + message('d', "x"));
  server("2GE");
  client(message('c') + sync);
  CHECK(!safe());
  server("I");
  CHECK(safe());
}

TEST_CASE_FIXTURE(Talk, "proxy: a Sync alone ends a COPY that has failed") {
  const auto copy = bind_of("s") + execute + sync;
  client(copy + message('d', "x"));
  server("2GE");
  CHECK(!safe());
  client(sync);
  server("I");
  CHECK(safe());

  client(query + sync + message('d', "x"));
  server("GEI");
  CHECK(safe());

  // The client has ended the COPY before it has seen its begin.
  client(copy + message('c') + sync);
  server("2GEI");
  CHECK(safe());

  // A statement trigger fails before the server reads the first Sync.
  client(copy);
  server("2GEI");
  CHECK(safe());
  client(copy);
  server("2GE");
  client(sync + query);
  server("II");
  CHECK(!safe());
  server("CI");
  CHECK(safe());
}

TEST_CASE_FIXTURE(Talk, "proxy: each open request fails once, and so does its transaction") {
  const auto failed = message('Z', "E");
  client(query + execute + sync + query + execute + sync + execute);
  server("CTE");
  const auto answers = conversation.fail_open_requests("!");
  CHECK(answers.now == failed + '!' + failed + '!' + failed + '!');
  auto remainder = answers.remainder;
  CHECK(remainder.skip(*Framer().peek(query)).empty());
  CHECK(remainder.skip(*Framer().peek(sync)) == failed);
  CHECK(remainder.is_over());
}

TEST_CASE_FIXTURE(Talk, "proxy: a batch that has all its answers fails at its next message") {
  client(bind_of("s") + execute + message('H'));
  server("2C");
  auto answers = conversation.fail_open_requests("!");
  CHECK(answers.now.empty());
  CHECK(answers.remainder.skip(*Framer().peek(sync)) == '!' + message('Z', "I"));
}

TEST_CASE_FIXTURE(Talk, "proxy: only a batch that has run nothing may get a Sync of the proxy") {
  client(parse_of("s", "") + message('D', "Ss\0"s) + message('H'));
  CHECK(conversation.awaited_parse() == "s");
  server("1t");
  CHECK(!conversation.lacks_only_sync());
  server("n");
  CHECK(conversation.lacks_only_sync());
  conversation.synced();
  CHECK(safe());

  client(bind_of("s") + execute + parse_of("t", "") + message('H'));
  server("2C1");
  CHECK(!conversation.lacks_only_sync());
  client(sync + parse_of("u", "") + message('H'));
  server("IE");
  CHECK(!conversation.lacks_only_sync());
}

// The module's side of a connection.
struct Reports {
  enum Part : char { locks = 2, parsed = 6, server = 8, obstacle = 9 };

  static std::string entry(Part part, std::size_t number, const std::string& value) {
    return static_cast<char>(part) + int32(0) + int32(number) + int32(value.size()) + value;
  }
  // `name`: that of the Parse whose answer follows.
  void send(const std::string& entries, std::optional<std::string_view> name = std::nullopt) {
    auto bytes = message('~', int32(count++) + entries) + message(name ? '1' : 'Z');
    Framer framer;
    std::string unread;
    for (std::size_t at = 0; at < bytes.size(); at += 9000)
      consume(framer, unread += bytes.substr(at, 9000), buffer_size, [&](const Piece& piece) {
        const bool is_report = state.take(piece, name);
        CHECK(is_report == (piece.type == '~'));
        return true;
      });
  }

  SessionState state;
  std::size_t count = 0;
};

TEST_CASE_FIXTURE(Reports, "proxy: a session's state is that of the reports") {
  CHECK(state.obstacle() == Reason::no_module);
  send(entry(server, 0, std::string(28, '\xf0')) + entry(locks, 0, "lock"));
  CHECK(state.server_start() == "f0f0f0f0f0f0f0f0");
  CHECK((!state.obstacle() && state.has_locks() && !state.listens()));

  const std::string text(3 * buffer_size, 'x');
  send(entry(parsed, 1, text + '\0'), "a");
  send(entry(parsed, 3, "u\0"s) + entry(locks, 0, ""), "");
  CHECK(state.text_of_statement("a") == text);
  CHECK(state.text_of_statement("") == "u");
  CHECK((!state.text_of_statement("closed") && !state.goes_first()));

  send(entry(parsed, 1, "") + entry(obstacle, 0, "held_cursor\0\0"s));
  CHECK(state.obstacle() == Reason::held_cursor);
  CHECK(state.restore_request(std::nullopt) ==
        parse_of("", "--spilo restore 1 " + hex(entry(parsed, 3, "\0u\0"s))) + message('S'));
  send(entry(obstacle, 0, "of_a_later_release\0\0"s));
  CHECK(state.obstacle());
  send(entry(obstacle, 0, ""));
  CHECK(!state.obstacle());

  send(entry(parsed, 4, "u\0"s));
  CHECK(state.obstacle() == Reason::statement);
  ++count;
  CHECK_THROWS_AS(send(""), Refusal);
}

TEST_CASE_FIXTURE(Reports, "proxy: a held request may begin a transaction unless it is known") {
  send(entry(parsed, 1, "/**/Start transaction\0"s), "b");
  send(entry(parsed, 2, "TABLE started\0"s), "s");
  const auto query = [](const std::string& sql) { return message('Q', zero_ended(sql)); };
  for (const auto& input : {query("SELECT 1;BEGIN"),
                            bind_of("s") + bind_of("b"),
                            bind_of("unknown"),
                            parse_of("", "begin") + bind_of(""),
                            query(std::string(buffer_size, ' ') + "BEGIN").substr(0, buffer_size),
                            bind_of("s") + query("BEGIN").substr(0, 7)})
    CHECK(may_begin_transaction(input, state));
  for (const auto& input : {query("TABLE begin_dates") + query("BEGIN"),
                            bind_of("s") + message('S') + bind_of("b"),
                            parse_of("", "SELECT") + bind_of("")})
    CHECK(!may_begin_transaction(input, state));

  CHECK(begins_transaction(bind_of("s") + bind_of("b"), state));
  CHECK(!begins_transaction(query("DO $$ BEGIN END $$"), state));
  CHECK(only_controls_transaction(bind_of("b") + query("-- last\ncommit; "), state));
  for (const auto& input : {query("COMMIT; SELECT"), bind_of("unknown"), message('F', int32(1))})
    CHECK(!only_controls_transaction(input, state));
}

TEST_CASE("proxy: comments and quotes neither hide a statement nor make one") {
  const SessionState state;
  const auto query = [](const std::string& sql) { return message('Q', zero_ended(sql)); };
  for (const char* sql : {"/* /* */ COMMIT */ DELETE FROM t",
                          "/*/ COMMIT */ DELETE FROM t",
                          "COMMIT -- \r; DELETE FROM t",
                          "-- \rDELETE FROM t --\nCOMMIT",
                          "COMMIT PREPARED '--'; DELETE FROM t",
                          "(SELECT\"end\"())",
                          "commit1",
                          "/* COMMIT"})
    CHECK_MESSAGE(!only_controls_transaction(query(sql), state), std::string(sql));
  CHECK(only_controls_transaction(query("/* /* ; */ x */\fCOMMIT/* ; */; -- x"), state));

  for (const char* sql : {"/* /* */ */ BEGIN",
                          "SELECT ';', \";\", $1; BEGIN",
                          "SELECT a$b$; BEGIN",
                          "SELECT $a$ $$ $a$; BEGIN",
                          "SELECT '\\'; BEGIN",
                          "SELECT '\\''; BEGIN",
                          "SELECT e'a''\\''; START TRANSACTION"})
    CHECK_MESSAGE(begins_transaction(query(sql), state), std::string(sql));
  for (const char* sql : {"/* /* */ BEGIN */ SELECT",
                          "SELECT 'a''; BEGIN'",
                          "SELECT E'\\'; BEGIN'",
                          "SELECT \"; BEGIN\"",
                          "DO $x1$ DECLARE n text = $$;$$; BEGIN END $x1$",
                          "SELECT -- ; BEGIN"})
    CHECK_MESSAGE(!begins_transaction(query(sql), state), std::string(sql));
}

std::string startup_of(const std::string& user) {
  return int32(protocol_3_0) + "user\0"s + zero_ended(user) + '\0';
}

// Lets the proxy's two logins talk to each other.
bool logs_in(const std::string& password, Method method, const std::string& secret) try {
  auto known = Startup(startup_of("app")).identity, claimed = known;
  claimed.password = password;
  ClientLogin checker(known, method, secret);
  ServerLogin prover(claimed, "");
  for (auto bytes = checker.challenge(); !checker.complete();) {
    const auto reply = prover.answer(*Framer().peek(bytes));
    bytes = checker.answer(*Framer().peek(reply));
  }
  return true;
} catch (const Refusal&) {
  return false;
}

TEST_CASE("proxy: only the right password passes") {
  const auto keys = scram_keys("x", "salt", 2);
  const auto scram = "SCRAM-SHA-256$2:c2FsdA==$" + spilo::base64(sha256(keys.client)) + ':' +
                     spilo::base64(keys.server);
  const auto md5 = md5_secret("x", "app");
  for (const auto& password : {"x"s, "y"s}) {
    CHECK(logs_in(password, Method::scram, scram) == (password == "x"));
    CHECK(logs_in(password, Method::md5, scram) == (password == "x"));
    CHECK(logs_in(password, Method::md5, md5) == (password == "x"));
    CHECK(!logs_in(password, Method::scram, md5));
  }
}

TEST_CASE("proxy: cached keys serve only the same password, salt and iterations") {
  KeyCache cache;
  cache.keep({"pass", "word", 12}, {"client", "server"});
  CHECK(cache.find({"pass", "word", 12}).value().client == "client");
  for (const auto& other : {Derivation{"Pass", "word", 12},
                            Derivation{"pass", "Word", 12},
                            Derivation{"pass", "word", 13},
                            Derivation{"passw", "ord", 12},
                            Derivation{"pass", "word1", 2}})
    CHECK(!cache.find(other));
}

TEST_CASE("proxy: the timeouts of a URI for libpq do not reach the server") {
  const auto passed = [](const std::string& name) {
    const auto body = int32(protocol_3_0) + "user\0app\0"s + zero_ended(name) + "2\0\0"s;
    return Startup(body).identity.startup.find(name) != std::string::npos;
  };
  CHECK(passed("statement_timeout"));
  for (const char* name : {"connect_timeout", "tcp_user_timeout", "keepalives_idle"})
    CHECK(!passed(name));
}

TEST_CASE("proxy: the access rules see the name that the server will use") {
  const std::string name(longest_name, 'a');
  CHECK(Startup(startup_of(name + "b")).identity.user == name);

  const AccessRules rules(
      "hostnossl all a 10.0.0.0/9 reject; host sameuser all all md5; local all \"all\" password",
      true);
  const Peer inside{"\x0a\x7f\0\1"s}, outside{"\x0a\x80\0\1"s};
  CHECK(rules.demand_for(inside, "a", "a", {}).method == Method::reject);
  CHECK(rules.demand_for({inside.address, true}, "a", "a", {}).method == Method::md5);
  CHECK(rules.demand_for(outside, "a", "a", {}).method == Method::md5);
  CHECK(rules.demand_for(outside, "b", "a", {}).method == Method::reject);
  CHECK(rules.demand_for({}, "a", "a", {}).method == Method::reject);
  CHECK(rules.demand_for({}, "a", "all", {}).method == Method::password);
  CHECK(rules.demand_for({}, "spilo_router", "all", {}).method == Method::reject);
  CHECK(!inside.is_private());
}

TEST_CASE("proxy: only reads leave a server that goes on") {
  const Endpoint old{"old", 1}, next{"next", 1};
  Plan plan{.routes = {{{next}, Phase::serving}, {{next}, Phase::serving}}};
  plan.servers[old].alive = true;
  CHECK(plan.order_for(Service::session, old) == Order::abandon);
  CHECK(plan.order_for(Service::session_read, old) == Order::leave);
  plan.routes.write.phase = Phase::waiting;
  CHECK(plan.order_for(Service::session, old) == Order::wait);
  plan.servers[old].hold = 1;
  CHECK(plan.order_for(Service::session, old) == Order::drain);
}

// SEED and ROUNDS choose other inputs, or more.
struct Fuzzer {
  static std::size_t variable(const char* name, std::size_t otherwise) {
    const char* text = std::getenv(name);
    return text == nullptr ? otherwise : std::stoul(text);
  }
  std::size_t below(std::size_t limit) { return chance() % limit; }

  std::string sql() {
    const std::string words[] = {"begin", "lastval", "'", ";", " ", "\xff", "/*", "$", "\\", "e"};
    std::string text;
    for (auto count = below(30); count > 0; --count)
      text += below(40) == 0 ? std::string(below(9000), " x"[below(2)])
                             : words[below(std::size(words))];
    return text;
  }

  std::string messages() {
    std::string bytes;
    for (auto count = below(8); count > 0; --count) {
      const std::string name(below(2), 's');
      const std::string choices[] = {parse_of(name, sql()),
                                     bind_of(name, {sql(), "a.c"}),
                                     message('Q', zero_ended(sql())),
                                     message("SHEcfdFCDZT123tnKRp~"[below(20)], "S" + name + '\0'),
                                     message('R', int32(below(13)) + "r=a,s=YQ==,i=1\0\0"s),
                                     message('p', "SCRAM-SHA-256\0"s + int32(6) + "n,,r=a")};
      bytes += choices[below(std::size(choices))];
    }
    return bytes;
  }

  std::string damaged(std::string bytes) {
    for (auto count = below(4); count > 0 && !bytes.empty(); --count)
      bytes[below(std::min<std::size_t>(bytes.size(), 60))] = static_cast<char>(chance());
    return bytes;
  }

  // Returns the bytes of the pieces that `use` has taken.
  template <class Use>
  std::string in_parts(std::string_view bytes, Use use) {
    Framer framer;
    std::string unread, taken;
    try {
      while (!bytes.empty()) {
        const auto part = bytes.substr(0, 1 + below(below(2) == 0 ? 9 : 9000));
        bytes.remove_prefix(part.size());
        consume(framer, unread += part, buffer_size, [&](const Piece& piece) {
          use(piece);
          taken += piece.raw;
          return true;
        });
        REQUIRE(unread.size() < buffer_size);
      }
    } catch (const Refusal&) {
      // The only way to fail.
    }
    return taken;
  }

  const std::size_t seed = variable("SEED", 1), rounds = variable("ROUNDS", 1000);
  std::mt19937_64 chance{seed};
};

TEST_CASE_FIXTURE(Fuzzer, "proxy: a run of rows has the effect of its single messages") {
  std::size_t longest_run = 0;
  for (std::size_t round = 0; round < rounds; ++round) {
    std::string bytes;
    for (auto count = below(40); count > 0; --count)
      bytes += message("DDDDddCT"[below(8)], std::string(below(below(9) ? 9 : 30'000), 'D'));
    bytes = damaged(bytes.substr(0, below(bytes.size() + 1)));

    const auto effect = [&](std::string_view rows) {
      Talk talk;
      talk.client(talk.execute + talk.execute + talk.sync);
      SessionState state;
      Framer framer;
      std::string unread = bytes, taken;
      const auto take = [&](const Piece& piece) {
        if (!state.take(piece)) talk.conversation.from_server(piece);
        taken += piece.raw;
        longest_run = std::max(longest_run, piece.messages);
        return true;
      };
      try {
        consume(framer, unread, buffer_size, take, rows);
      } catch (const Refusal&) {
        taken += '!';
      }
      const auto& known = talk.conversation;
      return std::tuple(taken, unread, state.answers(), known.awaited(), known.within_answer());
    };
    REQUIRE((effect("") == effect(rows_of_server)));
  }
  CHECK(longest_run > 3);
}

TEST_CASE_FIXTURE(Fuzzer, "proxy: any bytes are relayed unchanged, or refused") {
  for (std::size_t round = 0; round < rounds; ++round) {
    CAPTURE(round);
    const auto whole = messages(), bytes = damaged(whole);
    REQUIRE(in_parts(whole, [](const Piece&) {}) == whole);

    Conversation conversation;
    SessionState state;
    REQUIRE(bytes.starts_with(in_parts(bytes, [&](const Piece& piece) {
      if (conversation.must_wait(piece)) follows_insert(piece, state);
      if (piece.first) may_begin_transaction(piece.raw, state);
      if (piece.first) begins_transaction(piece.raw, state);
      conversation.from_client(piece);
    })));
    in_parts(bytes, [&](const Piece& piece) {
      if (!state.take(piece, conversation.awaited_parse())) conversation.from_server(piece);
    });

    Identity identity{.password = "x"};
    ClientLogin checker(identity, Method::scram, "x");
    in_parts(bytes, [&](const Piece& piece) { checker.answer(piece); });
    REQUIRE(!checker.complete());
    ServerLogin prover(identity, "");
    in_parts(bytes, [&](const Piece& piece) { prover.answer(piece); });
    in_parts(message('x', damaged(startup_of("app"))), [](const Piece& piece) {
      const Startup startup(piece.body);
      CHECK(!startup.identity.user.empty());
    });
  }
}

TEST_CASE("a proxy without clients stays idle while the servers' positions change") {
  const spilo::test::TempDir run_dir;
  const Listeners listeners;
  Proxy proxy(listeners, run_dir.path(), {[] {}, [] {}});
  Plan plan;
  plan.door = Plan::Door::handed_over;
  proxy.follow(plan);
  REQUIRE(spilo::test::wait_until([&] { return proxy.is_idle(); }, std::chrono::seconds(60)));

  for (std::uint64_t position = 1; position <= 100; ++position) {
    plan.servers[{"n1", 5432}].position = position;
    proxy.follow(plan);
    REQUIRE(proxy.is_idle());
  }
}

}  // namespace
}  // namespace router::proxy
