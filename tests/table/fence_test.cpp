// Table tests of the fence before an election, and of the revocation of a dead leader's lock.
#include <doctest/doctest.h>

#include "last_leader_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// n2 leads, and its commits wait for any one of n1 and n3. All members can fence themselves.
void can_all_fence(Case& c) {
  c.config().synchronous_mode = c.config().quorum_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"),
                      .voters = {NodeName("n1"), NodeName("n3")},
                      .quorum = 1,
                      .version = {9, 9},
                      .gated = true};
  c.node().can_fence = true;
  for (auto& member : c.cluster().members) {
    member.can_fence = true;
    c.facts.known_members[member.name] = member;
  }
}

void before_fence(Case& c) {
  can_all_fence(c);
  all_answer(c);
  c.node().streaming = false;
}

void after_fence(Case& c, std::uint64_t grant = 3) {
  before_fence(c);
  c.node().upstream.clear();
  c.node().fenced_in = grant;
  c.facts.last_task = ha::FinishedTask{.task = {.kind = ha::TaskKind::follow, .fences = grant},
                                       .finished = t0 - 60ms};
  c.answered("n3", 900).ballot.fenced_in = 3;
}

// n1 is the only voter, and has fenced itself. n3 has more WAL.
void other_is_ahead(Case& c) {
  after_fence(c);
  c.config().quorum_mode = false;
  c.cluster().sync.voters = {NodeName("n1")};
  c.cluster().sync.quorum = 0;
  c.answered("n3", 1100).ballot = {};
}

// The stream of n1 has just ended. Both addresses of n2 have refused n1 and n3 since.
void leader_is_gone(Case& c) {
  can_all_fence(c);
  ha::Machine machine(c.id);
  look(machine, c, t0 - 1s);
  c.node().streaming = false;
  c.node().observed_at = t0 - 20ms;
  machine.step(t0 - 20ms, {}, ha::PostgresObserved{c.node()});
  c.memory.suspicion = machine.memory().suspicion;
  c.unreachable("n2", t0 - 1ms);
  c.facts.peers[NodeName("n2")].refused = true;
  c.facts.last_primary_asked_at = t0;
  c.facts.last_primary_instead = ha::LastPrimaryAnswered::refused;
  c.answered("n3", 900).ballot.reaches_leader = false;
}

// The probes of n1 have missed n2 since t0 - 300ms. n3 has answered since t0 - 290ms, and now reports
// the same.
void probes_show(Case& c, ha::LeaderProbe result) {
  can_all_fence(c);
  c.config().silence_timeout = 500ms;
  ha::Machine machine(c.id);
  look(machine, c, t0 - 1s);
  machine.step(t0 - 300ms, {}, ha::LeaderProbed{3, ha::LeaderProbe::suspected});
  auto& n3 = c.answered("n3", 900, t0 - 295ms);
  n3.named = n3.streaming = true;
  machine.step(t0 - 290ms, {}, ha::PeerAnswered{n3});
  machine.step(t0 - 1ms, {}, ha::LeaderProbed{3, result});
  c.memory.silence = machine.memory().silence;
  n3.asked_at = t0 - 1ms;
  n3.ballot.silent_in = 3;
}

void leader_is_silent(Case& c) {
  probes_show(c, ha::LeaderProbe::silent);
}

// The key of the silent leader is gone, and its lease lasts. n1 still seems to stream from it.
void silent_leader_is_revoked(Case& c) {
  leader_is_silent(c);
  c.nobody_leads();
  c.memory.lease_may_last = t0 + 5s;
  c.facts.last_primary_asked_at = {};
  c.facts.peers.clear();
}

template <void (*base)(Case&)>
auto but(std::function<void(Case&)> change) {
  return [change](Case& c) {
    base(c);
    change(c);
  };
}

}  // namespace

TEST_CASE("decide: the fence") {
  const std::vector<std::string> fences = {"start-task follow fence=3"};
  check({
      {"a voter fences itself when the leader key is gone", before_fence, "fence", fences},
      {"a voter that must not lead fences itself too",
       but<before_fence>([](Case& c) { c.id.tags.nofailover = true; }),
       "fence",
       fences},
      {"a voter without a guard fences itself too",
       but<before_fence>([](Case& c) { c.facts.guard_ready = false, c.facts.guard_tried_at = t0; }),
       "fence",
       fences},
      {"a voter does not block a leader whose lease may still last",
       but<before_fence>([](Case& c) { c.memory.lease_may_last = t0 + 5s; }),
       "race-deleted",
       {}},
      {"a voter does not block a leader that has its promise",
       but<before_fence>([](Case& c) { c.memory.promises[NodeName("n2")].until = t0 + 5s; }),
       "race-promised",
       {}},
      {"a voter that is not fenced yet takes no lock with the votes of others",
       but<before_fence>([](Case& c) {
         c.cluster().sync.quorum = 0;
         c.answered("n3", 900).ballot.fenced_in = 3;
         c.facts.last_task = ha::FinishedTask{.task = {.kind = ha::TaskKind::follow, .fences = 3},
                                              .finished = t0 - 60ms};
       }),
       "acquire-lock",
       {}},
      {"a fenced voter with a fenced vote takes the lock",
       [](Case& c) { after_fence(c); },
       "acquire-lock",
       {R"(acquire-lock term=3 sync={"leader":"n1","quorum":1,"sync_standby":"n2,n3",)"
        R"("replayed":{"n1":1000,"n2":1000}})"}},
      {"a position from before the fence is no vote",
       [](Case& c) {
         after_fence(c);
         c.answered("n3", 900, t0 - 50ms).ballot = {};
       },
       "acquire-lock",
       {"probe n3"}},
      {"a vote from an earlier term does not count",
       [](Case& c) {
         after_fence(c);
         c.answered("n3", 900).ballot.fenced_in = 2;
       },
       "acquire-lock",
       {}},
      {"a voter repeats a fence of an earlier term",
       [](Case& c) { after_fence(c, 2); },
       "fence",
       fences},
      {"a restarted agent repeats the fence that its note shows",
       [](Case& c) {
         after_fence(c);
         c.facts.last_task.reset();
       },
       "fence",
       fences},
      {"a voter whose fence has failed waits before the next attempt",
       [](Case& c) {
         after_fence(c);
         c.facts.last_task->failure = Error(errc::command_failed, "no space left on device");
       },
       "fence",
       {}},
  });
}

TEST_CASE("decide: the grant after a fence requires an unchanged configuration") {
  auto c = healthy();
  after_fence(c);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* order = effect_of<ha::AcquireLock>(decision);
  REQUIRE(order != nullptr);
  CHECK(order->config_version == c.cluster().config_version);
}

TEST_CASE("decide: the winner fetches the WAL that it lacks") {
  const auto first_effect = [](const std::function<void(Case&)>& change) {
    auto c = healthy();
    other_is_ahead(c);
    change(c);
    const auto effects = texts(ha::decide(c.id, c.facts, c.memory));
    return effects.empty() ? std::string() : effects.front();
  };
  const auto takes_lock = [&](const std::function<void(Case&)>& change) {
    return first_effect(change).starts_with("acquire-lock");
  };
  const std::string fetches = "start-task follow upstream=n3 fence=3 until=1100";
  const NodeName n3("n3");

  CHECK(first_effect([](Case&) {}) == fetches);
  CHECK(first_effect([&](Case& c) { c.facts.peers[n3].nofailover = true; }) == fetches);
  CHECK(first_effect([](Case& c) {  // the leader has released the lock after a crash
          c.cluster().term.released = true;
          c.facts.last_task.reset();
        }) == fetches);

  CHECK(takes_lock([](Case& c) { c.answered("n3", 1000); }));
  CHECK(takes_lock([](Case& c) { c.facts.last_task->task.fetches_until = Lsn{1100}; }));
  CHECK(takes_lock([&](Case& c) { c.facts.peers[n3].timeline = TimelineId{1}; }));
  CHECK(takes_lock([&](Case& c) { c.facts.known_members[n3].own_history = "timeline 2"; }));
  CHECK(takes_lock([](Case& c) { c.node().delays_replay = true; }));
  CHECK(first_effect([&](Case& c) { c.facts.peers[n3].in_recovery = false; }).empty());
}

TEST_CASE("fetched WAL does not show that the last leader writes") {
  // WAL arrives while a question to the last leader's server ends without an answer.
  const auto counts_as_primary = [](const char* stream) {
    auto c = healthy();
    can_all_fence(c);
    ha::Machine machine(c.id);
    machine.step(t0 - 1min, {}, ha::GuardReady{.ready = true});
    for (TimePoint at = t0 - 1min; at < t0; at += 1s) look(machine, c, at);
    c.nobody_leads();
    remove(c.cluster(), "n2");
    const auto decision = look(machine, c, t0 - 300ms);
    INFO(decision.summary);
    REQUIRE(machine.facts().in_flight.contains(ha::InFlight::ask_last_primary));

    c.node().streams_as = stream;
    c.node().received = Lsn{1050};
    c.node().observed_at = t0 - 100ms;
    machine.step(t0 - 100ms, {}, ha::PostgresObserved{c.node()});
    machine.step(t0, {}, ha::LastPrimaryAnswered{});
    return machine.facts().last_primary_led_at != TimePoint{};
  };
  CHECK(counts_as_primary("n1"));
  CHECK_FALSE(counts_as_primary("agent/n1"));
}

TEST_CASE("decide: the stream of an interrupted fetch is ended before the standby follows") {
  const auto interrupted = [](Case& c) {
    can_all_fence(c);
    c.node().fenced_in = 2;
    c.node().streams_as = "agent/n1";
  };
  check({
      {"the source leads now", interrupted, "follow", {"start-task follow fence=2"}},
      {"a failed attempt is repeated after a pause",
       [&](Case& c) {
         interrupted(c);
         c.facts.last_task = ha::FinishedTask{.task = {.kind = ha::TaskKind::follow, .fences = 2},
                                              .finished = t0 - 200ms,
                                              .failure = Error(errc::command_failed, "disk full")};
       },
       "follow",
       {}},
  });
}

TEST_CASE("decide: the revocation") {
  const auto unless = [](const char* sentence, std::function<void(Case&)> change) {
    return Row{sentence, but<leader_is_gone>(std::move(change)), "secondary", {}};
  };
  const auto peer = [](Case& c, const char* name) -> PeerStatus& {
    return c.facts.peers[NodeName(name)];
  };
  check({
      {"a voter revokes the lock of a leader that is gone",
       leader_is_gone,
       "revoke-lock",
       {"erase leader"}},
      unless("a silent agent is no evidence", [&](Case& c) { peer(c, "n2").refused = false; }),
      unless("a silent server is no evidence",
             [](Case& c) { c.facts.last_primary_instead.clear(); }),
      unless("a member that streams from the leader prevents the revocation",
             [&](Case& c) { peer(c, "n3").streaming = true; }),
      unless("a member that may reach the leader prevents the revocation",
             [&](Case& c) { peer(c, "n3").ballot.reaches_leader = true; }),
      unless("the promise of another member prevents the revocation",
             [&](Case& c) { peer(c, "n3").promised = true; }),
      unless("a standby that is no voter revokes no lock",
             [](Case& c) { c.cluster().sync.voters = {NodeName("n3")}; }),
      unless("fast_failover switches the revocation off",
             [](Case& c) { c.config().fast_failover = false; }),
      unless("a member that can't fence itself switches the revocation off",
             [](Case& c) { c.facts.known_members[NodeName("n3")].can_fence = false; }),
      unless("a new grant ends the suspicion",
             [](Case& c) { c.memory.remembered.newest_grant = ++c.cluster().term.number; }),
  });
}

TEST_CASE("decide: a revocation and the promises that a new agent may have forgotten") {
  auto c = healthy();
  leader_is_gone(c);
  c.memory.suspicion = ha::decide(c.id, c.facts, c.memory).memory.suspicion;
  c.cluster().leader.reset();
  c.cluster().failsafe.emplace();
  for (const auto& member : c.cluster().members)
    (*c.cluster().failsafe)[member.name] = member.api_url;
  c.memory.started_at = t0 - 1s;
  c.memory.unlocked_since = t0 - 20ms;
  c.memory.lease_may_last = t0 + 1min;

  std::string expected = "race-elsewhere";
  SUBCASE("a new agent does not wait for the answer of a revoked leader") {
    expected = "fence";
  }
  SUBCASE("a new agent waits for a leader whose session has expired") {
    c.memory.lease_may_last = TimePoint{};
  }
  SUBCASE("a new agent waits for a leader that it has not found gone") {
    c.memory.suspicion = {};
    c.facts.peers[NodeName("n2")].refused = false;
  }
  SUBCASE("a new agent still hears the other members after a revocation") {
    c.facts.peers.erase(NodeName("n3"));
    c.unreachable("n3", t0 - 1ms);
  }
  SUBCASE("a node that failsafe does not list waits despite a revocation") {
    c.cluster().failsafe->erase(c.id.node);
  }
  CHECK(std::string(ha::decide(c.id, c.facts, c.memory).rule) == expected);
}

TEST_CASE("decide: the revocation of a silent leader's lock") {
  using Texts = std::vector<std::string>;
  const auto unless = [](const char* sentence, std::function<void(Case&)> change, Texts then = {}) {
    return Row{sentence, but<leader_is_silent>(std::move(change)), "secondary", std::move(then)};
  };
  const auto n3 = [](Case& c) -> PeerStatus& { return c.facts.peers[NodeName("n3")]; };
  check({
      {"a voter revokes the lock although both standbys seem to stream",
       leader_is_silent,
       "revoke-lock",
       {"erase leader"}},
      {"a suspicion is no silence",
       [](Case& c) { probes_show(c, ha::LeaderProbe::suspected); },
       "secondary",
       {}},
      unless("a member that reports no silence objects",
             [&](Case& c) { n3(c).ballot.silent_in = 0; }),
      unless("the silence of an earlier leader does not count",
             [&](Case& c) { n3(c).ballot.silent_in = 2; }),
      unless("a member that no longer answers does not agree",
             [&](Case& c) { n3(c) = {.node = NodeName("n3"), .asked_at = t0}; }),
      unless("an answer soon after the first one is asked for again",
             [&](Case& c) { n3(c).asked_at = t0 - 100ms; },
             {"probe n3"}),
      unless("the promise of another member protects a silent leader",
             [&](Case& c) { n3(c).promised = true; }),
      unless("our own promise protects a silent leader",
             [](Case& c) { c.memory.promises[NodeName("n2")].until = t0 + 5s; }),
      unless("the store is read before the revocation",
             [](Case& c) { c.cluster().read_started = t0 - 400ms; },
             {"read-cluster"}),
      unless("too few voters revoke no lock",
             [](Case& c) { c.cluster().sync.voters = {NodeName("n1"), NodeName("n4")}; }),
      unless("a new grant ends the silence",
             [](Case& c) { c.memory.remembered.newest_grant = ++c.cluster().term.number; }),
      {"a voter that finds the leader silent fences itself without another question",
       silent_leader_is_revoked,
       "fence",
       {"start-task follow fence=3"}},
  });
}

TEST_CASE("decide: the limits of a finding of silence") {
  auto c = healthy();
  silent_leader_is_revoked(c);
  CHECK(ha::ballot(c.facts, c.memory).silent_in == 3);
  SUBCASE("a voter that hears the leader before it sees the revocation waits for the lease") {
    probes_show(c, ha::LeaderProbe::interrupted);
    CHECK(ha::ballot(c.facts, c.memory).silent_in == 0);
    CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-deleted");
  }
  SUBCASE("the last leader's server is asked again when its lease has ended") {
    c.memory.lease_may_last = t0;
    CHECK(effect_of<ha::AskLastPrimary>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  }
}
