#include <doctest/doctest.h>

#include <random>

#include "core/base64.hpp"
#include "proxy/login.hpp"
#include "proxy/plan.hpp"
#include "proxy/snapshot.hpp"

namespace router::proxy {
namespace {

using namespace std::string_literals;

Findings lexed(std::string_view sql, std::size_t step = SIZE_MAX) {
  Findings findings;
  Lexer lexer;
  for (; sql.size() > step; sql.remove_prefix(step))
    lexer.feed(sql.substr(0, step), false, findings);
  lexer.feed(sql, true, findings);
  return findings;
}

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

TEST_CASE("proxy: the lexer finds each form of a custom parameter") {
  for (const char* sql : {"SET app.x = 1",
                          "set session App . \"X\" to 1",
                          "SET /* a /* b */ */ LOCAL -- c\n \"app.x\" = 1",
                          "RESET app.x",
                          "SELECT pg_catalog.set_config('app.x', 'a', false)",
                          "SELECT \"set_config\" (E'app.x'::text, 'a', false)",
                          "SELECT current_setting($q$app.x$q$, true)",
                          "DO 'BEGIN PERFORM set_config(''app.x'', ''a'', false); END'",
                          "DO $$BEGIN EXECUTE E'\\nSET app.x = 1'; END$$",
                          "SELECT ' set /*'; SET app.x = 1"}) {
    CAPTURE(sql);
    CHECK(lexed(sql) == Findings{{"app.x"}});
  }
  CHECK(lexed("SET local.x = 1").names == Names{"local.x"});
}

TEST_CASE("proxy: a name that the lexer can't know keeps the session from moving") {
  for (const auto& sql : {"SELECT set_config('app.' || x, 'a', false)"s,
                          "SELECT set_config(x, 'a', $1)"s,
                          "SELECT set_config($1 || 'x', 'a', false)"s,
                          "SELECT set_config(x, ', true)', false)"s,
                          "SELECT set_config(x, $$, true)$$, false)"s,
                          "SELECT set_config(x, E'\\', true)', false)"s,
                          "SELECT set_config(x, 'a', true AND false)"s,
                          "SELECT set_config(E'app\\056x', 'a', false)"s,
                          "SET" + std::string(5000, ' ') + "app.x = 1"}) {
    CAPTURE(sql);
    CHECK(lexed(sql).obstacle == Reason::computed_name);
  }
  for (const char* sql : {"SELECT set_config(x, f(1, ')'), true)",
                          "SELECT current_setting(x)",
                          "INSERT INTO notes VALUES ('It was reset. Try again.')",
                          "UPDATE games SET seed = 1"})
    CHECK(lexed(sql) == Findings());
  for (const char* sql : {"SET seed = 1", "-- a\nset seed to 1", "SELECT setseed(1)"})
    CHECK(lexed(sql).obstacle == Reason::random_seed);
}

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

TEST_CASE_FIXTURE(Talk, "proxy: each open request fails once, and so does its transaction") {
  const auto failed = message('Z', "E");
  client(query + execute + sync + query + execute + sync + execute);
  server("CTE");
  const auto answers = conversation.fail_open_requests("!");
  CHECK(answers.now == failed + '!' + failed + '!' + failed + '!');
  CHECK(answers.to_batch_end == failed);
}

TEST_CASE_FIXTURE(Talk, "proxy: a Bind names a parameter, also after a skipped Close") {
  client(parse_of("s", "SELECT set_config($2, $1, false)") + message('C', "Ss\0"s) + sync);
  server("1EI");
  client(bind_of("s", {"v.w", "App.x"}));
  CHECK(conversation.names() == Names{"app.x"});
  CHECK(!conversation.obstacle());
  client(bind_of("s", {std::string(2 * buffer_size, 'v'), "app.y"}).substr(0, buffer_size));
  CHECK(conversation.obstacle() == Reason::computed_name);
}

TEST_CASE_FIXTURE(Talk, "proxy: a doubtful unnamed statement is never used after a move") {
  client(parse_of("", "a") + sync);
  server("1I");
  CHECK(conversation.unnamed_statement() == parse_of("", "a"));
  client(execute + parse_of("", "b") + sync);
  server("EI");
  CHECK(conversation.unnamed_statement().empty());
  conversation.moved({}, {}, false);
  CHECK_THROWS_AS(client(bind_of("")), Obstacle);
}

TEST_CASE("proxy: a script refuses the answers to another request") {
  Script script;
  script.run("SELECT");
  script.sync();
  for (const auto& bytes : {message('1'), message('2'), message('C', "\0"s)})
    script.answer(*Framer().peek(bytes));
  CHECK_THROWS_AS(script.answer(*Framer().peek(message('Z', "I"))), Refusal);
}

TEST_CASE("proxy: a script does not keep rows without limit") {
  const auto row = message('D', int16(1) + int32(1 << 20) + std::string(1 << 20, 'x'));
  Script script;
  script.run("SELECT");
  script.sync();
  for (const char type : {'1', '2'}) script.answer(*Framer().peek(message(type)));
  for (int count = 0; count < 50; ++count) script.answer(*Framer().peek(row));
  for (const auto& bytes : {message('C', "\0"s), message('3'), message('Z', "I")})
    script.answer(*Framer().peek(bytes));
  CHECK(script.complete());
  CHECK(script.batch(0).too_large);
  CHECK(script.batch(0).tables.at(0).size() < 20);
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

TEST_CASE("proxy: the access rules see the name that the server will use") {
  const std::string name(longest_name, 'a');
  CHECK(Startup(startup_of(name + "b")).identity.user == name);

  const AccessRules rules(
      "hostnossl all a 10.0.0.0/9 reject; host sameuser all all md5; local all \"all\" password",
      true);
  const Peer inside{"\x0a\x7f\0\1"s}, outside{"\x0a\x80\0\1"s};
  CHECK(rules.method_for(inside, "a", "a") == Method::reject);
  CHECK(rules.method_for({inside.address, true}, "a", "a") == Method::md5);
  CHECK(rules.method_for(outside, "a", "a") == Method::md5);
  CHECK(rules.method_for(outside, "b", "a") == Method::reject);
  CHECK(rules.method_for({}, "a", "a") == Method::reject);
  CHECK(rules.method_for({}, "a", "all") == Method::password);
  CHECK(rules.method_for({}, "spilo_router", "all") == Method::reject);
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
    const std::string words[] = {"set ",  "set_config(", "current_setting(",
                                 "a.b",   "'",           "''",
                                 "\"",    "$1",          "$$",
                                 "$",     ",",           "(",
                                 ")",     "true",        "/*",
                                 "*/",    "--",          "\n",
                                 "\\",    "E",           "::",
                                 "local", "seed",        "lastval",
                                 ".",     " ",           "\xff"};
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
                                     message("SHEcfdFCDZT123tnKRp"[below(19)], "S" + name + '\0'),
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

TEST_CASE_FIXTURE(Fuzzer, "proxy: the lexer's findings do not depend on the pieces") {
  for (std::size_t round = 0; round < rounds; ++round) {
    const auto text = sql();
    CAPTURE(round);
    REQUIRE(lexed(text, 1 + below(5000)) == lexed(text));
  }
}

TEST_CASE_FIXTURE(Fuzzer, "proxy: any bytes are relayed unchanged, or refused") {
  for (std::size_t round = 0; round < rounds; ++round) {
    CAPTURE(round);
    const auto whole = messages(), bytes = damaged(whole);
    REQUIRE(in_parts(whole, [](const Piece&) {}) == whole);

    Conversation conversation;
    REQUIRE(bytes.starts_with(in_parts(bytes, [&](const Piece& piece) {
      if (conversation.must_wait(piece)) conversation.follows_insert(piece);
      conversation.from_client(piece);
    })));
    in_parts(bytes, [&](const Piece& piece) { conversation.from_server(piece); });

    Capture capture(conversation, "app", {}, true);
    in_parts(bytes, [&](const Piece& piece) { capture.script().answer(piece); });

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

}  // namespace
}  // namespace router::proxy
