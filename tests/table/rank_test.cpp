// The order of candidates with the same WAL, and what a replica publishes for it.
#include "model/codec.hpp"
#include "slot_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

template <class Change>
void change_key(Case& c, const char* name, Change change) {
  change(member(c, name));
  c.facts.known_members[NodeName(name)] = member(c, name);
}

void let_lack(Case& c, const char* name, std::size_t count = 1) {
  change_key(c, name, [&](Member& key) { key.unfit.assign(count, "the library hstore"); });
}

void put_in_zones(Case& c, const char* of_n1, const char* of_n3) {
  c.cluster().status.zone = "a";
  c.id.zone = of_n1;
  change_key(c, "n1", [&](Member& key) { key.zone = of_n1; });
  change_key(c, "n3", [&](Member& key) { key.zone = of_n3; });
}

PeerStatus& rival_of(Case& c) {
  return c.facts.peers.at(NodeName("n3"));
}

// n2 has handed over, and n1 has its whole log.
void after_handover(Case& c) {
  auto& term = c.cluster().term;
  term.released = true;
  term.end = Lsn{1000};
  term.end_timeline = TimelineId{2};
  c.memory.last_term = term;
  c.request("n2", "");
}

struct Tie {
  const char* sentence;
  std::function<void(Case&)> delta;
  const char* waits;  // a part of n1's sentence; null: n1 takes the lock
};

// The leader n2 is lost, and n3 has answered with the position of n1.
void check_ties(const std::vector<Tie>& ties) {
  for (const auto& tie : ties) {
    SUBCASE(tie.sentence) {
      auto c = healthy();
      c.nobody_leads();
      c.unreachable("n2");
      c.answered("n3", 1000).home = "home";
      tie.delta(c);
      const auto decision = ha::decide(c.id, c.facts, c.memory);
      CAPTURE(decision.summary);
      CHECK(decision.rule == "acquire-lock");
      CHECK((effect_of<ha::AcquireLock>(decision) == nullptr) == (tie.waits != nullptr));
      if (tie.waits != nullptr) CHECK(decision.summary.find(tie.waits) != std::string::npos);
    }
  }
}

// The rows in which n1 lacks a library.
std::vector<Tie> of_unfit_node(std::vector<Tie> ties) {
  for (auto& tie : ties)
    tie.delta = [delta = tie.delta](Case& c) {
      let_lack(c, "n1");
      delta(c);
    };
  return ties;
}

void elect_since(Case& c, Duration age) {
  c.memory.unlocked_since = c.memory.compared_since = t0 - age;
}

std::vector<std::string> published_lacks(const Case& c) {
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* write = effect_of<ha::PublishMember>(decision);
  REQUIRE(write != nullptr);
  return codec::parse_member(c.id.node, write->value).unfit;
}

}  // namespace

TEST_CASE("rank: an unfit node comes last, but is never barred") {
  constexpr auto lacks = "this node lacks the library hstore";
  check_ties(of_unfit_node({
      {"it leaves the lock to a fit member", [](Case&) {}, lacks},
      {"its priority does not help", [](Case& c) { c.id.tags.failover_priority = 9; }, lacks},
      {"its zone does not help", [](Case& c) { put_in_zones(c, "a", "b"); }, lacks},
      {"it wins with more WAL", [](Case& c) { rival_of(c).lsn = Lsn{999}; }, nullptr},
      {"it does not wait for an equal", [](Case& c) { let_lack(c, "n3"); }, nullptr},
      {"it goes before one that lacks more", [](Case& c) { let_lack(c, "n3", 2); }, nullptr},
      {"it does not wait for a dead member",
       [](Case& c) { rival_of(c).reachable = rival_of(c).answered = false; },
       nullptr},
      {"nor for a barred one", [](Case& c) { rival_of(c).nofailover = true; }, nullptr},
      {"nor for one without the store", [](Case& c) { rival_of(c).read_failed = true; }, nullptr},
      {"nor for one that restarts", [](Case& c) { rival_of(c).busy = true; }, nullptr},
      {"nor for one without a key", [](Case& c) { c.cluster().members.pop_back(); }, nullptr},
      {"it still waits after a second", [](Case& c) { elect_since(c, 1s); }, lacks},
      {"it waits for two seconds at most", [](Case& c) { elect_since(c, 2s); }, nullptr},
  }));
}

TEST_CASE("rank: zones go before failover_priority") {
  check_ties({
      {"equal members do not wait", [](Case& c) { put_in_zones(c, "b", "c"); }, nullptr},
      {"the leader's zone goes first", [](Case& c) { put_in_zones(c, "b", "a"); }, "zone a"},
      {"a preferred zone goes before the leader's",
       [](Case& c) {
         put_in_zones(c, "a", "b");
         c.config().preferred_sites = {"b", "a"};
       },
       "zone b"},
      {"a node does not wait for a higher priority in a worse zone",
       [](Case& c) {
         put_in_zones(c, "a", "b");
         rival_of(c).failover_priority = 2;
       },
       nullptr},
      {"a node does not wait for an unfit member with a higher priority",
       [](Case& c) {
         let_lack(c, "n3");
         rival_of(c).failover_priority = 2;
       },
       nullptr},
      {"a higher priority keeps its longer wait",
       [](Case& c) {
         elect_since(c, 5s);
         rival_of(c).failover_priority = 2;
       },
       "priority 2"},
  });
}

TEST_CASE("rank: after a handover a node waits only for the answer of a better member") {
  const auto unanswered = [](Case& c) {
    after_handover(c);
    c.facts.peers.clear();
  };
  const auto only_voter = [](Case& c) {
    after_handover(c);
    c.config().synchronous_mode = true;
    c.cluster().sync.leader = NodeName("n2");
    c.cluster().sync.voters = {NodeName("n1")};
  };
  check_ties({{"an equal member is not awaited", unanswered, nullptr},
              {"a voter does not yield to another member for its zone",
               [&](Case& c) {
                 only_voter(c);
                 put_in_zones(c, "b", "a");
               },
               nullptr}});
  check_ties(of_unfit_node({
      {"a fit member is awaited", unanswered, "asking"},
      {"a stopped member is not awaited",
       [&](Case& c) {
         unanswered(c);
         change_key(c, "n3", [](Member& key) { key.state = "stopped"; });
       },
       nullptr},
      {"an unfit voter yields to a fit member with the whole log", only_voter, "lacks"},
  }));
}

TEST_CASE("rank: a replica publishes what it lacks") {
  using Lacks = std::vector<std::string>;
  const LogicalSlot slot{.name = "capture", .database = "app", .plugin = "pgoutput"};
  auto c = healthy();
  c.config().logical_slots = {slot};
  c.cluster().status.slots["capture"] = Lsn{900};
  c.node().lacks = {"the library hstore"};
  const Lacks both = {"the logical slot capture", "the library hstore"};

  SUBCASE("a missing copy") {
    CHECK(published_lacks(c) == both);
  }
  SUBCASE("an invalidated copy") {
    c.node().logical_slots = {slot};
    CHECK(published_lacks(c) == c.node().lacks);
    c.node().logical_slots[0].lost = true;
    CHECK(published_lacks(c) == both);
  }
  SUBCASE("no slot that the leader lacks, too") {
    c.cluster().status.slots.clear();
    CHECK(published_lacks(c) == c.node().lacks);
  }
  SUBCASE("no slot on a node that never leads") {
    c.id.tags.nofailover = true;
    CHECK(published_lacks(c) == c.node().lacks);
  }
  SUBCASE("the last result while the server is down") {
    c.memory.published.unfit = {"the locale da_DK"};
    c.stopped();
    CHECK(published_lacks(c) == c.memory.published.unfit);
  }
  SUBCASE("nothing as the leader") {
    c.i_lead();
    CHECK(published_lacks(c).empty());
  }
}
