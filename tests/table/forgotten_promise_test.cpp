// Table tests of a node that does not know whether a leader still relies on failsafe promises.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

void nobody_leads_and(Case& c, TimePoint agent_started) {
  c.nobody_leads();
  c.memory.started_at = agent_started;
}

}  // namespace

TEST_CASE("decide: a node that may have forgotten a promise, or gave none") {
  check({
      {"a named candidate asks all members in the first ttl of its agent (712)",
       [](Case& c) {
         nobody_leads_and(c, t0 - 1s);
         c.request("n2", "n1");
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-elsewhere",
       {}},
      {"a node that is not named asks all members in the first ttl of its agent",
       [](Case& c) {
         nobody_leads_and(c, t0 - 1s);
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-elsewhere",
       {}},
      {"a starting node does not take the lock if a member does not tell the role of its server",
       [](Case& c) {
         nobody_leads_and(c, t0 - 1s);
         c.answered("n2", 900).answered = false;
         c.answered("n3", 900);
       },
       "race-elsewhere",
       {}},
      {"an agent takes the lock after its first ttl although a member is silent",
       [](Case& c) {
         nobody_leads_and(c, t0 - 11s);
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"after a shorter ttl was set an agent also waits for promises of the old length",
       [](Case& c) {
         nobody_leads_and(c, t0 - 11s);
         c.cluster().term.ttl = 30s;
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-elsewhere",
       {}},
      {"a starting node takes the lock although the leader that released it is silent",
       [](Case& c) {
         nobody_leads_and(c, t0 - 1s);
         c.cluster().term.released = true;
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a node that `failsafe` does not list does not take the lock while a member is silent",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().failsafe->erase(NodeName("n1"));
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-elsewhere",
       {}},
      // n1 has just rebooted, and the leader stopped in order before it could list n1 again.
      {"a node that `failsafe` does not list takes the lock if it has the last leader's whole log",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().failsafe->erase(NodeName("n1"));
         auto& term = c.cluster().term;
         term.released = true;
         term.end = Lsn{1000};
         term.end_timeline = TimelineId{2};
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"an unlisted candidate of an operator takes the lock after one ttl although a member is "
       "silent",
       [](Case& c) {
         c.nobody_leads();
         c.memory.unlocked_since = t0 - c.config().timing.ttl;
         c.cluster().failsafe->erase(NodeName("n1"));
         c.request("", "n1");
         c.memory.named_since = t0 - c.config().timing.ttl;
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"an unlisted candidate of an operator waits while a member promises a silent leader not to "
       "take the lock",
       [](Case& c) {
         c.nobody_leads();
         c.memory.unlocked_since = t0 - c.config().timing.ttl;
         c.cluster().failsafe->erase(NodeName("n1"));
         c.request("", "n1");
         c.memory.named_since = t0 - c.config().timing.ttl;
         c.unreachable("n2");
         c.answered("n3", 900).promised = true;
       },
       "race-by-request",
       {}},
      {"an unlisted candidate waits for a silent leader that held the lock at the request",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().failsafe->erase(NodeName("n1"));
         c.request("", "n1");
         c.cluster().failover.led_by = NodeName("n2");
         c.memory.named_since = c.memory.unlocked_since = t0 - c.config().timing.ttl;
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-elsewhere",
       {}},
      {"an unlisted candidate of an operator waits one ttl for a silent member (1021963)",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().failsafe->erase(NodeName("n1"));
         c.request("", "n1");
         c.unreachable("n2");
         c.answered("n3", 900);
       },
       "race-by-request",
       {}},
      {"an unlisted candidate of an operator does not take the lock while a member is a primary "
       "(7369)",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().failsafe->erase(NodeName("n1"));
         c.request("", "n1");
         c.answered("n2", 0).in_recovery = false;
         c.answered("n3", 900);
       },
       "race-by-request",
       {}},
      {"an unlisted candidate of an operator first asks every member whether it leads (7369)",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().failsafe->erase(NodeName("n1"));
         c.request("", "n1");
         c.answered("n3", 900);
       },
       "race-by-request",
       {"probe n2"}},
      {"a node that `failsafe` does not list does not take the lock although all members have "
       "answered",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().failsafe->erase(NodeName("n1"));
         c.answered("n2", 900);
         c.answered("n3", 900);
       },
       "race-excluded",
       {}},
      {"a replica waits for a member that is ahead but that `failsafe` does not list (324)",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().failsafe->erase(NodeName("n3"));
         c.unreachable("n2");
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {}},
      {"a replica does not wait without a limit for a member that `failsafe` does not list",
       [](Case& c) {
         c.nobody_leads();
         c.memory.unlocked_since = t0 - 21s;
         c.cluster().failsafe->erase(NodeName("n3"));
         c.unreachable("n2");
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"in a restored store a replica waits without a limit for a member that is ahead but that "
       "`failsafe` does not list",
       [](Case& c) {
         c.nobody_leads();
         c.memory.restored_at = c.memory.unlocked_since = t0 - 21s;
         c.cluster().failsafe->erase(NodeName("n3"));
         c.answered("n2", 900);
         c.answered("n3", 2000);
       },
       "acquire-lock",
       {}},
      {"in a restored store a node that `failsafe` does not list takes the lock once all members "
       "have answered",
       [](Case& c) {
         c.nobody_leads();
         c.memory.restored_at = c.memory.unlocked_since = t0 - 21s;
         c.cluster().failsafe->erase(NodeName("n1"));
         c.answered("n2", 900);
         c.answered("n3", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a promise ends when the leader that it was given to releases the lock (301)",
       [](Case& c) {
         c.nobody_leads();
         c.request("n2", "n1");
         c.memory.promises[NodeName("n2")].until = t0 + 5s;
         c.cluster().term.released = true;
         c.cluster().term.end = c.node().last_lsn();
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"a promise does not end when another node releases the lock",
       [](Case& c) {
         c.nobody_leads();
         c.request("n2", "n1");
         c.memory.promises[NodeName("n3")].until = t0 + 5s;
         c.cluster().term.released = true;
       },
       "race-promised",
       {}},
      {"a replica takes the lock although another one has a longer log on an older timeline (721)",
       [](Case& c) {
         c.nobody_leads();
         c.unreachable("n2");
         c.answered("n3", 2000).timeline = TimelineId{1};
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
  });
}

TEST_CASE("decide: an unlisted candidate still waits after a member has forgotten its promise") {
  auto c = healthy();
  c.nobody_leads();
  c.request("", "n1");
  c.memory.unlocked_since = c.memory.named_since = t0 - c.config().timing.ttl;
  c.cluster().failsafe->erase(c.id.node);
  c.unreachable("n2");
  c.answered("n3", 900).promised = true;
  const auto heard = ha::decide(c.id, c.facts, c.memory).memory;
  c.answered("n3", 900).promised = false;
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, heard)) == nullptr);
}
