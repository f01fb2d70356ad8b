#include <doctest/doctest.h>

#include <random>

#include "core/base64.hpp"
#include "proxy/balancer.hpp"
#include "proxy/password_attempts.hpp"
#include "proxy/slow_refusals.hpp"

namespace router::proxy {
namespace {

using namespace std::string_literals;
using namespace std::chrono_literals;

TEST_CASE("proxy: a rule for a group applies to its members at any depth") {
  const AccessRules rules(R"(host all +"b c" all reject; host all "+a",+staff all md5)", false);
  const Memberships groups = {{"a", "team"}, {"team", "staff"}, {"b", "b c"}, {"b", "staff"}};
  const auto method = [&](const std::string& role) {
    return rules.demand_for({"\x0a\0\0\1"s}, "shop", role, groups).method;
  };
  for (const char* role : {"a", "team", "staff", "+a"}) CHECK(method(role) == Method::md5);
  for (const char* role : {"b", "b c", "other"}) CHECK(method(role) == Method::reject);
}

// `header` and `bound` are what the client says of its channel.
bool passes_binding(const std::string& mechanism,
                    const std::string& header,
                    const std::string& bound) try {
  const auto keys = scram_keys("x", "salt", 2);
  Identity identity;
  ClientLogin login(identity,
                    Method::scram,
                    "SCRAM-SHA-256$2:c2FsdA==$" + spilo::base64(sha256(keys.client)) + ':' +
                        spilo::base64(keys.server),
                    "router");
  const auto send = [&](const std::string& body) {
    const auto bytes = message('p', body);
    return login.answer(*Framer().peek(bytes));
  };

  const auto first = header + "n=,r=abc";
  const auto challenge = send(zero_ended(mechanism) + int32(first.size()) + first).substr(9);
  const auto last = "c=" + spilo::base64(header + bound) + ",r=" + scram_attribute(challenge, 'r');
  const auto signature = hmac(sha256(keys.client), "n=,r=abc," + challenge + ',' + last);
  send(last + ",p=" + spilo::base64(exclusive_or(keys.client, signature)));
  return login.complete();
} catch (const Refusal&) {
  return false;
}

TEST_CASE("proxy: channel binding notices a third party") {
  const auto plain = "SCRAM-SHA-256"s, plus = plain + "-PLUS", binds = "p=tls-server-end-point,,"s;
  CHECK(passes_binding(plus, binds, "router"));
  CHECK(passes_binding(plain, "n,,", ""));
  CHECK(!passes_binding(plus, binds, "third party"));
  CHECK(!passes_binding(plus, binds, ""));
  CHECK(!passes_binding(plus, "n,,", ""));
  CHECK(!passes_binding(plain, binds, "router"));
  CHECK(!passes_binding(plain, "y,,", ""));
}

std::string balancer_header(char command, char family, const std::string& rest) {
  return "\r\n\r\n\0\r\nQUIT\n"s + command + family + int16(rest.size()) + rest;
}

// Reads the bytes as Arrival does.
std::string client_behind(std::string_view bytes, Peer peer = {"\x0a\0\0\1"s}) try {
  std::string header;
  while (const auto missing = missing_in_header(header)) {
    REQUIRE(header.size() + missing <= longest_balancer_header);
    if (header.size() == bytes.size()) return "incomplete";
    header += bytes.substr(header.size(), missing);
  }
  take_client_of_header(header, peer);
  return fmt::format("{} {}", peer.describe(), peer.port);
} catch (const Refusal&) {
  return "refused";
}

TEST_CASE("proxy: a load balancer names its client") {
  const auto over_ipv4 = [](const std::string& source) {
    return source + "to  " + int16(7) + "po";
  };
  const auto over_ipv6 = [](const std::string& source) {
    return source + std::string(16, 't') + int16(7) + "po";
  };
  const auto client = "\xc0\0\2\1"s, loopback = "\x7f\0\0\1"s;
  const auto mapped = std::string(10, '\0') + "\xff\xff";
  const std::pair<std::string, std::string> cases[] = {
      {balancer_header(0x21, 0x11, over_ipv4(client)) + "the client's bytes", "192.0.2.1 7"},
      {balancer_header(0x21, 0x11, over_ipv4(client) + "further fields"), "192.0.2.1 7"},
      {balancer_header(0x21, 0x21, over_ipv6(mapped + client)), "192.0.2.1 7"},
      {balancer_header(0x21, 0x21, over_ipv6("\x20\1"s + std::string(14, '\0'))), "2001:: 7"},
      {balancer_header(0x21, 0x11, over_ipv4(loopback)), "10.0.0.1 0"},
      {balancer_header(0x21, 0x21, over_ipv6(mapped + loopback)), "10.0.0.1 0"},
      {balancer_header(0x20, 0x11, over_ipv4(client)), "10.0.0.1 0"},
      {balancer_header(0x21, 0x00, ""), "10.0.0.1 0"},
      {balancer_header(0x21, 0x12, over_ipv4(client)), "refused"},
      {balancer_header(0x11, 0x11, over_ipv4(client)), "refused"},
      {balancer_header(0x21, 0x21, over_ipv4(client)), "refused"},
      {balancer_header(0x21, 0x11, std::string(longest_balancer_header, 'x')), "refused"},
      {"PROXY TCP4 ", "refused"},
      {"\r\n\r\n", "incomplete"}};
  for (const auto& [bytes, wanted] : cases) CHECK(client_behind(bytes) == wanted);

  const char* seed = std::getenv("SEED");
  std::mt19937_64 chance(seed != nullptr ? std::stoull(seed) : 1);
  for (int round = 0; round < 20'000; ++round) {
    auto bytes = cases[chance() % std::size(cases)].first;
    for (auto count = chance() % 4; count > 0; --count)
      bytes[chance() % std::min<std::size_t>(bytes.size(), 40)] = static_cast<char>(chance());
    if (chance() % 4 == 0) bytes.resize(chance() % bytes.size());
    const auto found = client_behind(bytes);
    REQUIRE_MESSAGE((!found.starts_with("127.") && !found.starts_with("::1 ")), round);
  }
}

TEST_CASE("proxy: a refused password is tried once more after 10 s") {
  PasswordAttempts attempts;
  const Identity alice{.user = "alice", .password = "x"}, renewed{.user = "alice", .password = "y"};
  const Time now{1h};
  auto first = attempts.begin(alice, now);
  CHECK(first);
  CHECK(!attempts.begin(alice, now));
  attempts.note_acceptance(alice, now);
  CHECK(attempts.begin(alice, now));
  CHECK(!attempts.begin(alice, now + 2s));

  attempts.note_refusal(alice, Refusal("28000", "no"), now + 2s);
  first.reset();
  attempts.note_acceptance(alice, now + 2s);
  attempts.note_refusal(alice, Refusal("28000", "side by side"), now + 3s);
  CHECK_THROWS_WITH(attempts.begin(alice, now + 11s), "no");
  CHECK_THROWS_WITH(attempts.begin(alice, now + 13s, true), "no");
  auto second = attempts.begin(alice, now + 13s);
  CHECK(second);
  CHECK(!attempts.begin(alice, now + 13s));
  attempts.note_refusal(alice, Refusal("28000", "no"), now + 13s);
  second.reset();
  CHECK_THROWS_WITH(attempts.begin(alice, now + 10min), "no");
  CHECK(attempts.begin(renewed, now + 10min));
  SUBCASE("until a client logs in with it") {
    attempts.forgive(alice);
    CHECK(attempts.begin(alice, now + 10min));
  }
  SUBCASE("for a time") {
    CHECK(attempts.begin(alice, now + 20min));
  }
}

TEST_CASE("proxy: a short outage of the directory does not block a password for long") {
  PasswordAttempts attempts;
  const Identity alice{.user = "alice", .password = "x"};
  const Refusal refusal("28000", "no");
  Time now{1h};
  for (int outage = 0; outage < 2; ++outage, now += 1min) {
    attempts.note_refusal(alice, refusal, now, true);
    CHECK_THROWS_WITH(attempts.begin(alice, now, true), "no");
    CHECK(attempts.begin(alice, now));
    attempts.note_refusal(alice, refusal, now);
    CHECK(attempts.begin(alice, now + 10s));
    attempts.note_acceptance(alice, now + 10s);
    CHECK(attempts.begin(alice, now + 10s, true));
  }
}

TEST_CASE("proxy: repeated wrong passwords are refused more slowly") {
  SlowRefusals refusals;
  Time now{1h};
  std::vector<std::int64_t> delays;
  while (delays.size() < 10) delays.push_back(refusals.count("here", "app", now).count());
  CHECK(delays == std::vector<std::int64_t>{0, 0, 0, 0, 250, 500, 1000, 2000, 4000, 4000});
  CHECK(refusals.count("there", "app", now) == 0s);

  // Other names do not make the table forget a pair that is in use.
  for (std::size_t number = 0; number < 3 * SlowRefusals::most_pairs; ++number) {
    REQUIRE(refusals.count("here", std::to_string(number), now += 1ms) == 0s);
    if (number % 1000 == 0) REQUIRE(refusals.count("here", "app", now) == 4s);
  }
  CHECK(refusals.count("here", "app", now + 5min) == 0s);
}

}  // namespace
}  // namespace router::proxy
