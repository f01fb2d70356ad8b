// Table tests: the unused rest of a WAL segment is no lag.
#include "model/wal_padding.hpp"

#include <doctest/doctest.h>

#include "last_leader_cases.hpp"
#include "model/codec.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// A replica at position 1000 lacks 24 + 100 + 160 bytes of WAL.
const WalPadding two_switches = {{Lsn{1024}, Lsn{0x1000000}}, {Lsn{0x1000064}, Lsn{0x2000000}}};
constexpr Lsn after_switches{0x20000A0};

}  // namespace

TEST_CASE("decide: padding does not count for maximum_lag_on_failover") {
  auto c = healthy();
  all_answer(c);
  SUBCASE("in the key status") {
    c.cluster().status = codec::parse_status(
        codec::dump_status({.optime = after_switches, .padding = two_switches}));
  }
  SUBCASE("in a request for a failsafe promise") {
    auto body = json::Value::object().set("name", "n2").set("optime", to_int(after_switches));
    add_padding(body, two_switches);
    ha::Machine machine(c.id);
    look(machine, healthy(), t0);
    machine.step(t0, {}, ha::FailsafeHeard{codec::parse_failsafe_question(body)});
    c.memory.optime_heard = machine.memory().optime_heard;
    c.memory.padding_heard = machine.memory().padding_heard;
  }

  c.config().maximum_lag_on_failover = 284;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "acquire-lock");
  c.config().maximum_lag_on_failover = 283;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-behind");
}

TEST_CASE("decide: a leader that has shut down publishes its padding with the release") {
  auto c = healthy();
  c.i_lead();
  c.stopped();
  c.facts.stop_requested = true;
  c.node().flushed = c.node().checkpoint_end = after_switches;
  c.node().padding = two_switches;
  c.answered("n2", 1000);
  c.answered("n3", 1000);

  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* order = effect_of<ha::ReleaseLock>(decision);
  REQUIRE_MESSAGE(order != nullptr, decision.summary);
  CHECK(ha::to_text(*order).find("[[1024,16777216],[16777316,33554432]]") != std::string::npos);
}

TEST_CASE("the position that a candidate needs is the lowest one within the lag") {
  for (const Lsn end : {after_switches, Lsn{0x2000000}, Lsn{0x1800000}, Lsn{1010}})
    for (std::uint64_t lag = 0; lag < 300; ++lag) {
      const auto least = wal_before(end, lag, two_switches);
      REQUIRE(wal_between(least, end, two_switches) == lag);
      REQUIRE(wal_between(Lsn{to_int(least) - 1}, end, two_switches) == lag + 1);
    }
}

TEST_CASE("invalid padding counts as absent") {
  const auto status = codec::parse_status(R"({"padding":[7,[1],["x",9],[9,5],[10,20],[15,30]]})");
  CHECK((status.padding == WalPadding{{Lsn{10}, Lsn{20}}}));
}
