// Table tests of a node's decisions: the promotion of a replica that holds the lock.
#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

TEST_CASE("decide: the promotion") {
  check({
      {"a replica that holds the lock is promoted",
       [](Case& c) {
         c.lead("n1", "s1");
         c.cluster().term.reserved = TimelineId{3};
       },
       "promote",
       {"start-task promote"}},
      {"in pause a replica that holds the lock is promoted if an operator has named it",
       [](Case& c) {
         c.lead("n1", "s1");
         c.config().pause = true;
         c.request("n2", "n1");
         c.cluster().term.reserved = TimelineId{3};
       },
       "promote",
       {"start-task promote"}},
      {"a replica reserves another timeline if it got its grant as a primary",
       [](Case& c) {
         c.lead("n1", "s1");
         c.cluster().term.reserved = TimelineId{3};
         c.cluster().term.keeps_timeline = true;
       },
       "promote",
       {"acquire-lock rebind term=3"}},
      {"a replica reserves another timeline if an earlier promotion has used the reserved one",
       [](Case& c) {
         c.lead("n1", "s1");
         c.cluster().term.reserved = TimelineId{2};
       },
       "promote",
       {"acquire-lock rebind term=3"}},
      {"a replica that must reserve another timeline is not promoted while the store does not "
       "answer",
       [](Case& c) {
         c.lead("n1", "s1");
         c.cluster().term.reserved = TimelineId{2};
         // an attempt to take the lock got no answer, and the store has not been read since
         c.facts.lock_changed_at = t0 - 100ms;
       },
       "promote",
       {}},
      {"a replica that holds the lock is not promoted before its guard runs",
       [](Case& c) {
         c.lead("n1", "s1");
         c.facts.guard_ready = false;
         c.facts.guard_tried_at = t0 - 100ms;
       },
       "promote",
       {}},
      {"a replica that holds the lock is not promoted on a lease that expires soon",
       [](Case& c) {
         c.lead("n1", "s1");
         c.facts.session_valid_until = t0 + 800ms;
       },
       "promote",
       {}},
      {"a replica releases the lock after a failed promotion",
       [](Case& c) {
         c.lead("n1", "s1");
         c.facts.last_task = ha::FinishedTask{.id = ha::TaskId{3},
                                              .task = {.kind = TaskKind::promote},
                                              .finished = t0 - 50ms,
                                              .failure = Error(errc::command_failed, "no")};
         c.memory.promote_failed_at = t0 - 50ms;
       },
       "give-back",
       {"release-lock "}},
      {"a replica does not race soon after its promotion has failed",
       [](Case& c) {
         c.nobody_leads();
         c.memory.promote_failed_at = t0 - 1s;
         c.answered("n2", 0);
         c.answered("n3", 0);
       },
       "race-excluded",
       {}},
  });
}

TEST_CASE("decide: a replica whose promotion has failed reports a full disk") {
  auto c = healthy();
  c.nobody_leads();
  c.memory.promote_failed_at = t0 - 1s;
  for (const bool low : {false, true}) {
    c.facts.node->disk_low = low;
    const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
    CHECK_MESSAGE(summary.ends_with("Free some space") == low, summary);
  }
}

TEST_CASE("decide: a promotion keeps a recovery target that an operator may rely on") {
  auto c = healthy();
  c.i_lead();
  c.node() = healthy().node();
  c.cluster().term.reserved = TimelineId{3};
  const auto removes_target = [&] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* order = effect_of<ha::StartTask>(decision);
    REQUIRE_MESSAGE((order != nullptr && order->task.kind == ha::TaskKind::promote),
                    decision.summary);
    return order->task.removes_target;
  };
  c.cluster().status = {};  // as in an emptied store
  CHECK(removes_target());
  SUBCASE("this node was named") {
    c.request("", "n1");
  }
  SUBCASE("this server recovers a backup") {
    c.node().recovers_backup = c.node().replay_paused = true;
  }
  CHECK_FALSE(removes_target());
}
