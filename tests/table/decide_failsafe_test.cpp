// Table tests of a node's decisions during an outage of the store: a leader may continue if all
// members promise not to take the lock.
#include <doctest/doctest.h>

#include <algorithm>
#include <map>
#include <string>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// The leader key has expired during an outage. The store can be read again, but takes no writes.
void store_grants_nothing(Case& c) {
  c.i_lead();
  c.cluster().leader.reset();
  c.facts.store_answers = false;
  c.facts.session = SessionId();
  c.facts.session_valid_until = TimePoint{};
  c.memory.unlocked_since = t0 - 1s;
  c.memory.reclaim_until = t0 - 9s;
  c.memory.failsafe_until = t0 + c.config().timing.ttl * 2 / 3;
}

// This node's agent has restarted after the leader lost the store, and has started its server.
void follows_no_server(Case& c) {
  c.cluster().term.holder = NodeName("n2");
  c.facts.node->streaming = false;
  c.facts.node->upstream.clear();
  c.memory.promises[NodeName("n2")] = {
      .given = t0 - 1s, .until = t0 + 2s, .conn_url = "postgres://10.0.0.2:5432/postgres"};
}

}  // namespace

TEST_CASE("decide: an outage of the store with failsafe") {
  check({
      {"a leader without the store asks the members for promises after a third of its lease",
       [](Case& c) {
         c.i_lead();
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + c.config().timing.ttl * 2 / 3;
       },
       "keep-lock",
       {"ask-failsafe n2 n3"}},
      {"a leader that needs no promises does not extend a lease that has expired",
       [](Case& c) {
         c.i_lead();
         c.cluster().failsafe = {{c.id.node, c.id.api_url}};
         c.facts.store_answers = false;
         c.facts.session_valid_until = c.memory.failsafe_until = t0 - 1s;
       },
       "lease-over",
       {"kill-server: the lease has expired"}},
      {"a leader without the store asks for no promises in the first third of its lease",
       [](Case& c) {
         c.i_lead();
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + c.config().timing.ttl * 2 / 3 + 1ms;
       },
       "keep-lock",
       {}},
      {"a leader renews promises after a third of their time so that the rest covers an emptied "
       "store",
       [](Case& c) {
         c.i_lead();
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 - 1s;
         c.memory.failsafe_until = t0 + c.config().timing.ttl * 2 / 3;
       },
       "keep-without-store",
       {"ask-failsafe n2 n3"}},
      {"a leader asks for promises if its store takes renewals but can't be read",
       [](Case& c) {
         c.i_lead();
         c.facts.session = SessionId("s9");
         c.facts.read_failed_at = t0 - 10ms;
         c.facts.cluster_stale = true;
         c.memory.reclaim_until = t0 + 900ms;
       },
       "rebind-lock",
       {"ask-failsafe n2 n3", "acquire-lock rebind term=3"}},
      {"a leader asks for promises if its renewal is overdue although nothing has failed yet",
       [](Case& c) {
         c.i_lead();
         c.facts.session_valid_until = t0 + 2s;
       },
       "keep-lock",
       {"ask-failsafe n2 n3"}},
      {"a primary goes on without a session if all members have promised not to take the lock",
       [](Case& c) {
         c.i_lead();
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 - 1s;
         c.memory.failsafe_until = t0 + 9s;
       },
       "keep-without-store",
       {}},
      {"a primary renews promises if its key has expired but the store does not grant the lock",
       [](Case& c) { store_grants_nothing(c); },
       "reclaim-lock",
       {"ask-failsafe n2 n3"}},
      {"a primary asks for no promises if another node was granted the lock after it",
       [](Case& c) {
         store_grants_nothing(c);
         c.cluster().term.holder = NodeName("n2");
         c.cluster().term.version = dcs::Version{5, 9};
       },
       "reclaim-lock",
       {"kill-server: another node has led since"}},
      {"a primary stops before its lease expires if one member refuses to promise",
       [](Case& c) {
         c.i_lead();
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + 1s;
         c.memory.failsafe_asked_at = t0 - 100ms;
         c.facts.failsafe_answers[NodeName("n2")] =
             FailsafeAnswer{.node = NodeName("n2"), .accepted = true, .asked_at = t0 - 100ms};
         c.facts.failsafe_answers[NodeName("n3")] =
             FailsafeAnswer{.node = NodeName("n3"), .accepted = false, .asked_at = t0 - 100ms};
       },
       "lease-expiring",
       {"start-task stop"}},
      {"a node that has given a promise does not race",
       [](Case& c) {
         c.nobody_leads();
         c.memory.promises[NodeName("n2")].until = t0 + 2s;
         c.answered("n2", 1000);
         c.answered("n3", 1000);
       },
       "race-promised",
       {}},
      {"a replica that follows no server follows a leader without the store",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
       },
       "race-promised",
       {"start-task rejoin upstream=n2"}},
      {"a replica with the tag replicatefrom does not follow a leader without the store",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
         c.id.tags.replicatefrom = NodeName("n3");
       },
       "race-promised",
       {}},
      {"a synchronous standby with the tag replicatefrom follows a leader without the store",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
         c.id.tags.replicatefrom = NodeName("n3");
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.cluster().sync.voters = {NodeName("n1")};
       },
       "race-promised",
       {"start-task rejoin upstream=n2"}},
      {"a replica that has also lost the store follows a leader without the store",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
         c.facts.store_answers = false;
       },
       "race-promised",
       {"start-task rejoin upstream=n2"}},
      {"the restart of a replica continues while its leader leads without the store",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
         c.task(ha::TaskKind::restart);
         c.facts.task->started = t0 - 1s;
       },
       "task-running",
       {}},
      {"a replica without a guard follows a leader without the store",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
         c.facts.guard_ready = false;
       },
       "race-promised",
       {"ensure-guard", "start-task rejoin upstream=n2"}},
      {"a replica without an upstream does not follow a leader that is not the last one",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
         c.cluster().term.holder = NodeName("n3");
       },
       "race-promised",
       {}},
      {"a replica follows a leader without the store only after it has replayed its own WAL",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
         c.node().replays = true;
       },
       "race-promised",
       {}},
      {"after a failure a replica waits before it follows a leader without the store",
       [](Case& c) {
         c.nobody_leads();
         follows_no_server(c);
         c.facts.last_task =
             ha::FinishedTask{.task = {.kind = ha::TaskKind::rejoin, .unchanged = true},
                              .finished = t0 - 1s,
                              .failure = Error(errc::unavailable, "no answer")};
       },
       "race-promised",
       {}},
      {"a replica promises a leader without the store not to take the lock",
       [](Case& c) { c.facts.failsafe_questions = {{NodeName("n2"), {}, 0, {}, 9}}; },
       "secondary",
       {"reply 200 Accepted"}},
      {"a replica also gives a promise for a ttl that is longer than its own",
       [](Case& c) { c.facts.failsafe_questions = {{NodeName("n2"), 60s, 0, {}, 9}}; },
       "secondary",
       {"reply 200 Accepted"}},
      {"a leader gives no promise to another leader",
       [](Case& c) {
         c.i_lead();
         c.facts.failsafe_questions = {{NodeName("n2"), {}, 0, {}, 9}};
       },
       "keep-lock",
       {"reply 500 Running as a leader"}},
      {"a leader that has been replaced gets no promise however late it asks (seed 321)",
       [](Case& c) {
         c.cluster().term.number = 5;
         c.cluster().term.holder = NodeName("n3");
         c.facts.failsafe_questions = {{NodeName("n2"), 60s, 4, {}, 9}};
       },
       "secondary",
       {"reply 500 n3 has led since"}},
      {"a leader of a newer term than is known here gets a promise",
       [](Case& c) {
         c.cluster().term.number = 5;
         c.cluster().term.holder = NodeName("n3");
         c.facts.failsafe_questions = {{NodeName("n2"), 60s, 6, {}, 9}};
       },
       "secondary",
       {"reply 200 Accepted"}},
      {"a node that is taking the lock gives no promise",
       [](Case& c) {
         c.facts.in_flight = {ha::InFlight::acquire};
         c.facts.failsafe_questions = {{NodeName("n2"), {}, 0, {}, 9}};
       },
       "secondary",
       {"reply 500 Running as a leader"}},
  });
}

TEST_CASE("decide: a promise lasts for the longer of both ttls, and is never shortened") {
  const auto promised = [](Duration ttl, TimePoint before) {
    auto c = healthy();
    c.facts.failsafe_questions = {{NodeName("n2"), ttl, 0, {}, 9}};
    c.memory.promises[NodeName("n2")].until = before;
    return ha::decide(c.id, c.facts, c.memory).memory.promises.at(NodeName("n2")).until;
  };
  const auto mine = ha::timing(healthy().id, healthy().facts).ttl;
  CHECK(promised(Duration(0), TimePoint{}) == t0 + 30s);  // Patroni sends no ttl
  CHECK(promised(mine / 2, TimePoint{}) == t0 + mine);
  CHECK(promised(mine * 3, TimePoint{}) == t0 + mine * 3);
  CHECK(promised(mine, t0 + mine * 2) == t0 + mine * 2);
}

TEST_CASE(
    "decide: the leader relies on the ttl that it asked for, not on one that was raised since") {
  auto c = healthy();
  c.i_lead();
  c.facts.store_answers = false;
  c.memory.failsafe_asked_at = t0 - 100ms;
  c.memory.failsafe_asked_ttl = 10s;
  c.config().timing.ttl = 60s;
  for (const auto* name : {"n2", "n3"})
    c.facts.failsafe_answers[NodeName(name)] =
        FailsafeAnswer{.node = NodeName(name), .accepted = true, .asked_at = t0 - 100ms};
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.failsafe_until == t0 - 100ms + 10s);
}

TEST_CASE("decide: a `failsafe` list counts if it may have been written (12827, 15009)") {
  const auto outage = [](Case& c) {
    c.i_lead();
    c.facts.store_answers = false;
    c.facts.session_valid_until = t0 + 2s;
    c.cluster().failsafe_version = dcs::Version{5, 1};
    c.memory.failsafe_offered_at = c.cluster().failsafe_version;
  };
  const auto list = [](std::initializer_list<const char*> names) {
    std::map<NodeName, std::string> out;
    for (const auto* name : names) out[NodeName(name)] = std::string("http://") + name;
    return out;
  };
  check({
      {"a leader also asks the members of a `failsafe` list that it may have written",
       [&](Case& c) {
         outage(c);
         c.memory.failsafe_offered = {list({"n1", "n2", "n3", "n4"})};
       },
       "keep-lock",
       {"ask-failsafe n2 n3 n4"}},
      {"a leader stops without a promise of each member that a list of its own may have added",
       [&](Case& c) {
         outage(c);
         c.facts.session_valid_until = t0 + 1s;
         c.memory.failsafe_offered = {list({"n1", "n2", "n3", "n4"})};
         c.memory.failsafe_asked_at = t0 - 100ms;
         for (const auto* name : {"n2", "n3"})
           c.facts.failsafe_answers[NodeName(name)] =
               FailsafeAnswer{.node = NodeName(name), .accepted = true, .asked_at = t0 - 100ms};
       },
       "lease-expiring",
       {"start-task stop"}},
      {"a leader asks for no promises if it may have written a `failsafe` list without itself",
       [&](Case& c) {
         outage(c);
         c.memory.failsafe_offered = {list({"n1", "n2", "n3"}), list({})};
       },
       "keep-lock",
       {}},
      {"a restarted leader asks for no promises because an earlier agent may have written another "
       "list",
       [&](Case& c) {
         outage(c);
         c.memory.last_term = Term{};
         c.facts.session = SessionId("s9");
       },
       "rebind-lock",
       {"acquire-lock rebind term=3"}},
      {"a leader writes no `failsafe` list while promises last longer than its lease",
       [&](Case& c) {
         c.i_lead();
         c.cluster().failsafe->erase(NodeName("n3"));
         c.memory.failsafe_until = c.facts.session_valid_until + 1s;
       },
       "keep-lock",
       {}},
  });

  // An earlier write of `failsafe` got no answer, so the store might still carry it out. A newer
  // write prevents this. So the leader writes the list again, even if the list in the store is
  // right.
  {
    auto c = healthy();
    c.i_lead();
    c.memory.failsafe_offered_at = c.cluster().failsafe_version;
    c.memory.failsafe_offered = {list({"n1", "n2", "n3", "n4"})};
    CHECK(effect_of<ha::WriteKey>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  }

  auto c = healthy();
  c.i_lead();
  c.cluster().failsafe->erase(NodeName("n3"));
  c.cluster().failsafe_version = dcs::Version{5, 1};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* write = effect_of<ha::WriteKey>(decision);
  REQUIRE(write != nullptr);
  CHECK(write->at ==
        c.cluster().failsafe_version);  // so a late duplicate cannot replace a newer list
  CHECK(decision.memory.failsafe_offered.size() == 1);
}

TEST_CASE("decide: an imported key does not keep a silent member in `failsafe`") {
  auto c = healthy();
  c.i_lead();
  c.cluster().members[2].session = SessionId{};
  c.unreachable("n3");
  const auto offered = ha::decide(c.id, c.facts, c.memory).memory.failsafe_offered;
  REQUIRE(offered.size() == 1);
  CHECK(offered.back().contains(NodeName("n2")));
  CHECK_FALSE(offered.back().contains(NodeName("n3")));
  c.answered("n3", 1000);
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.failsafe_offered.empty());
}

TEST_CASE("decide: a member that answers stays in `failsafe` although its key has expired") {
  auto c = healthy();
  c.i_lead();
  std::erase_if(c.cluster().members, [](const Member& one) { return one.name != NodeName("n1"); });
  const auto asked = [&](const char* name, bool answered) {
    PeerStatus& answer = c.facts.peers[NodeName(name)];
    answer.node = NodeName(name);
    answer.asked_at = t0 - 1s;
    answer.answered = answered;
  };
  asked("n3", false);  // its agent is gone, so it could not promise anything
  const auto written = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto& offered = decision.memory.failsafe_offered;
    std::string names;
    if (!offered.empty())
      for (const auto& [name, api_url] : offered.back()) names += name.str() + " ";
    return names;
  };
  CHECK(written() == "n1 n2 ");
  asked("n2", true);
  CHECK(written() == "n1 n2 ");
  asked("n2", false);
  CHECK(written() == "n1 ");
}

TEST_CASE("decide: a promise to a leader ends when another node has led since (12923)") {
  ha::Machine machine(healthy().id);
  const auto until = [&](const char* leader) {
    const auto found = machine.memory().promises.find(NodeName(leader));
    return found == machine.memory().promises.end() ? TimePoint{} : found->second.until;
  };
  const auto read = [&](TimePoint started, std::uint64_t term, const char* holder) {
    auto view = healthy().cluster();
    view.leader.reset();
    view.term.number = term;
    view.term.holder = NodeName(holder);
    view.read_started = started;
    machine.step(started + 1ms, {}, ha::ClusterRead{view});
    return until("n2");
  };
  read(t0, 3, "n2");
  // The agent has not observed its own server yet. It must not promise anything, because this
  // server may be a primary.
  machine.step(t0 + 1s, {}, ha::FailsafeHeard{{NodeName("n2"), 60s, 0, {}, 1}});
  REQUIRE(until("n2") == TimePoint{});
  machine.step(t0 + 1s, {}, ha::PostgresObserved{*healthy().facts.node});
  REQUIRE(until("n2") == t0 + 61s);
  // This read of the store began before the promise was given. Since then n2 may have led again,
  // after n3. So the promise to n2 stays.
  CHECK(read(t0 + 999ms, 4, "n3") == t0 + 61s);
  CHECK(read(t0 + 2s, 3, "n3") == t0 + 61s);  // a restored store: the term is not newer
  CHECK(read(t0 + 3s, 5, "n2") == t0 + 61s);  // the grant of n2 itself
  CHECK(read(t0 + 4s, 6, "n3") == TimePoint{});

  // First n2 and then n3 lead within one ttl. After that, n2's question for a promise arrives late.
  // It must not end the promise on which n3 relies. And when n3 has released the lock, a promise to
  // n2 must not keep other nodes from leading (simulator seed 1535).
  machine.step(t0 + 5s, {}, ha::FailsafeHeard{{NodeName("n3"), 60s, 0, {}, 2}});
  machine.step(t0 + 6s, {}, ha::FailsafeHeard{{NodeName("n2"), 60s, 0, {}, 3}});
  CHECK(read(t0 + 7s, 7, "n3") == TimePoint{});
  CHECK(until("n3") == t0 + 65s);
}

// A member that restarts forgets its promise. It then waits for the ttl in the latest grant.
TEST_CASE("decide: a grant names the ttl of earlier promises, even if `ttl` was lowered since") {
  auto c = healthy();
  c.i_lead();
  c.facts.session = SessionId("s9");  // opened with the lower ttl
  c.memory.reclaim_until = t0 + 900ms;
  c.memory.last_term.ttl = 60s;
  const auto named = [&c](TimePoint promised_until) {
    c.memory.failsafe_until = promised_until;
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* order = effect_of<ha::AcquireLock>(decision);
    REQUIRE(order != nullptr);
    return order->next.ttl;
  };
  CHECK(named(t0 + 50s) == 60s);
  CHECK(named(t0 - 1s) == c.config().timing.ttl);
}

// n1 has read that n2 released the lock, and was cut off from the store when n2 took it again.
TEST_CASE("machine: a backup from before a promise does not end it by an earlier release") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().term.released = true;
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::GuardReady{.ready = true});
  look(machine, c, t0);
  machine.step(t0 + 1s, {}, ha::FailsafeHeard{{NodeName("n2"), 60s, 4, {}, 1}});
  CHECK(look(machine, c, t0 + 2s).rule == "race-promised");
}

TEST_CASE("decide: a leader that stops without the store names the member that gave no promise") {
  auto c = healthy();
  c.i_lead();
  c.facts.store_answers = false;
  c.facts.session_valid_until = t0 + 1s;
  c.memory.failsafe_asked_at = t0 - 100ms;
  c.facts.failsafe_answers[NodeName("n3")] =
      FailsafeAnswer{.node = NodeName("n3"), .problem = "403", .asked_at = t0 - 100ms};
  CHECK(
      ha::decide(c.id, c.facts, c.memory).summary.ends_with(". n3 gives no failsafe promise: 403"));
}

TEST_CASE("machine: a failure to follow a leader without the store delays no later repair") {
  auto c = healthy();
  c.nobody_leads();
  follows_no_server(c);
  c.cluster().term.timeline = c.node().timeline;
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::GuardReady{.ready = true});
  look(machine, c, t0);
  const auto url = c.memory.promises.at(NodeName("n2")).conn_url;
  machine.step(t0, {}, ha::FailsafeHeard{{.leader = NodeName("n2"), .ttl = 60s, .conn_url = url}});
  c.node().observed_at = t0 + 1s;
  const auto decision = machine.step(t0 + 1s, {}, ha::PostgresObserved{c.node()});
  REQUIRE_MESSAGE((machine.facts().task && machine.facts().task->task.unchanged), decision.summary);
  machine.step(t0 + 2s,
               {},
               ha::TaskDone{.id = machine.facts().task->id, .failure = Error(errc::unavailable)});
  CHECK(machine.memory().attempt_failures == 0);
}

TEST_CASE("machine: a replica follows a leader whose server has moved during an outage") {
  auto c = healthy();
  c.cluster().term.holder = NodeName("n2");
  c.cluster().term.conn_url = "postgres://10.0.0.2:5432/postgres";
  SUBCASE("without a tag") {}
  SUBCASE("the tag replicatefrom names the leader") {
    c.id.tags.replicatefrom = NodeName("n2");
  }
  ha::Machine machine(c.id);
  machine.step(t0, {}, ha::GuardReady{.ready = true});
  look(machine, c, t0);
  const auto ask = [&](std::uint64_t term) {
    machine.step(t0 + 1s,
                 {},
                 ha::FailsafeHeard{{.leader = NodeName("n2"),
                                    .ttl = 60s,
                                    .term = term,
                                    .conn_url = "postgres://10.0.0.2:5433/postgres"}});
  };
  ask(c.cluster().term.number);  // this replica still streams from the old address
  CHECK(!machine.facts().task);
  c.node().streaming = false;
  look(machine, c, t0 + 1s);
  ask(c.cluster().term.number - 1);  // a late question from an earlier grant
  CHECK(!machine.facts().task);
  ask(c.cluster().term.number);
  REQUIRE(machine.facts().task);
  CHECK(machine.facts().task->task.upstream.conn_url == "postgres://10.0.0.2:5433/postgres");
  // The promise ends. The key may be that of a dead agent, so it does not withdraw the address.
  look(machine, c, t0 + 62s);
  CHECK(machine.memory().address_heard == "postgres://10.0.0.2:5433/postgres");
}

TEST_CASE("decide: a leader writes `term` again if it has withdrawn an address during an outage") {
  auto c = healthy();
  c.i_lead();
  c.cluster().term.conn_url = c.id.conn_url;
  c.memory.last_term = c.cluster().term;
  const auto writes_term = [&] {
    return effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr;
  };
  CHECK_FALSE(writes_term());
  auto outage = c;
  outage.id.conn_url = "postgres://10.0.0.99:5432/postgres";
  outage.facts.store_answers = false;
  outage.facts.session_valid_until = t0 + 3s;
  c.memory.address_told_in =
      ha::decide(outage.id, outage.facts, outage.memory).memory.address_told_in;
  CHECK(writes_term());
}
