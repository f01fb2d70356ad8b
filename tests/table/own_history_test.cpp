// Table tests of a member whose data may have another history than the leader's.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

namespace {

void has_own_history(Case& c) {
  c.cluster().losses = {{TimelineId{1}, Lsn{900}}};
  c.memory.own_history = ha::OwnHistory{.what = "timeline 2", .term = 3, .compared_at = t0 - 10s};
  c.node().streaming = false;
  c.node().upstream.clear();
}

}  // namespace

TEST_CASE("decide: a member that was promoted while its agent did not run says so") {
  auto c = healthy();
  c.node().process = NodeView::Process::stopped;
  c.node().role = NodeView::Role::primary;
  c.node().remembered.newest_grant = 2;
  const auto promoted = [&](std::uint32_t timeline) {
    c.node().timeline = TimelineId{timeline};
    const auto memory = ha::decide(c.id, c.facts, c.memory).memory;
    return memory.own_history && memory.own_history->promoted_by_hand();
  };
  c.cluster().term.reserved = TimelineId{2};
  CHECK_FALSE(promoted(2));
  CHECK(promoted(3));
}

TEST_CASE("decide: a replica that has followed a member that was promoted by hand says so") {
  auto c = healthy();
  c.node().remembered.newest_grant = 2;
  c.node().timeline = TimelineId{3};
  c.cluster().term.reserved = TimelineId{2};
  const auto marked = [&] { return ha::decide(c.id, c.facts, c.memory).memory.own_history; };
  CHECK(marked());
  c.cluster().losses = {{TimelineId{1}, Lsn{100}}};  // an adopted cluster
  CHECK(marked());
  SUBCASE("a new leader may have begun the timeline since the last read") {
    c.memory.on_timeline_since = t0;
    CHECK(effect_of<ha::ReadCluster>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  }
  SUBCASE("the leader has skipped the reserved number") {
    c.cluster().members[1].role = "promoted";
  }
  CHECK_FALSE(marked());
}

TEST_CASE("decide: data count as from before a loss until they are up to date or copied") {
  auto c = healthy();
  c.memory.remembered.origin = "old";
  c.cluster().term.origin = "new";
  const auto origin = [&] { return ha::decide(c.id, c.facts, c.memory).memory.remembered.origin; };
  CHECK(origin() == "new");
  c.node().replayed = Lsn{950};
  CHECK(origin() == "old");
  c.memory.just_copied = true;
  CHECK(origin() == "new");
}

TEST_CASE("decide: after a loss of the store a replica takes no newer timeline from the archive") {
  auto c = healthy();
  c.nobody_leads();
  c.wiped();
  c.stopped();
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* start = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(start != nullptr, decision.summary);
  CHECK(start->task.newest_timeline == c.node().timeline);
}

TEST_CASE("decide: a backup of an adopted cluster takes no newer timeline from the archive") {
  auto c = healthy();
  c.nobody_leads();
  c.id.copies_without_leader = true;
  c.memory.remembered = ClusterMemory{};
  c.stopped();
  c.node().data_dir = NodeView::DataDir::empty;
  c.cluster().term.holder = NodeName("n2");
  c.cluster().term.origin = "new";
  c.cluster().term.reserved = TimelineId{7};
  c.cluster().losses = {{TimelineId{1}, Lsn{100}}};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* copy = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(copy != nullptr, decision.summary);
  CHECK(copy->task.kind == ha::TaskKind::clone);
  CHECK(copy->task.newest_timeline == TimelineId{7});
}

TEST_CASE("decide: a rejoin of data from before a loss takes no newer timeline from the archive") {
  auto c = healthy();
  c.stopped();
  c.memory.remembered.newest_grant = 1;
  c.memory.remembered.origin = "old";
  c.cluster().term.origin = "new";
  c.cluster().losses = {{TimelineId{1}, Lsn{100}}};
  c.node().streaming = false;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* rejoin = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(rejoin != nullptr, decision.summary);
  CHECK(rejoin->task.newest_timeline == c.node().timeline);
}

TEST_CASE("decide: a member keeps a timeline that a restored store has forgotten") {
  auto c = healthy();
  c.stopped();
  c.node().timeline = TimelineId{3};
  c.memory.store_went_back = true;
  c.node().streaming = false;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* rejoin = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(rejoin != nullptr, decision.summary);
  CHECK(may_be_newer(
      rejoin->task.losses, {TimelineId{2}, Lsn{800}}, {TimelineId{3}, Lsn{900}}, true));
}

TEST_CASE("decide: a member keeps its commits although a restored store has a second grant") {
  auto c = healthy();
  c.stopped();
  c.memory.store_went_back = true;
  c.node().streaming = false;
  const auto own = c.node().timeline;
  c.cluster().history = {HistoryLine{.timeline = own, .switch_lsn = Lsn{800}}};
  c.cluster().term.timeline = TimelineId{to_int(own) + 1};
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* rejoin = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(rejoin != nullptr, decision.summary);
  CHECK(may_be_newer(rejoin->task.losses, {own, Lsn{800}}, {own, Lsn{900}}, false));
  // If it has seen this leader's election before the restore, it is rewound as after any failover.
  c.memory.remembered.elected = c.cluster().term.election.session = "s2";
  c.cluster().members[1].timeline = c.facts.known_members[NodeName("n2")].timeline = TimelineId{3};
  const auto known = ha::decide(c.id, c.facts, c.memory);
  REQUIRE_MESSAGE(effect_of<ha::StartTask>(known) != nullptr, known.summary);
  CHECK(effect_of<ha::StartTask>(known)->task.losses.empty());
}

TEST_CASE("decide: after a restore a cascading replica compares its data with the leader's") {
  auto c = healthy();
  c.id.tags.replicatefrom = NodeName("n3");
  c.node().upstream = "10.0.0.3:5432";
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "secondary");
  c.memory.store_went_back = true;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.memory.store_went_back);
  const auto* rejoin = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(rejoin != nullptr, decision.summary);
  CHECK(rejoin->task.kind == ha::TaskKind::rejoin);
  CHECK(rejoin->task.upstream.name == NodeName("n2"));
}

TEST_CASE("decide: the notes that show a restore stay until the member has the leader's history") {
  auto c = healthy();
  c.stopped();
  c.memory.store_went_back = true;
  c.node().streaming = false;
  c.memory.remembered.newest_grant = c.node().remembered.newest_grant = 99;
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.remembered.newest_grant == 99);
}

TEST_CASE("decide: a member keeps its notes if the key term is damaged") {
  auto c = healthy();
  c.memory.remembered.own_history = true;
  c.cluster().term = Term{};
  c.cluster().term.version = {12, 60};
  const auto notes = ha::decide(c.id, c.facts, c.memory).memory.remembered;
  CHECK(notes.own_history);
  CHECK(notes.newest_grant == c.memory.remembered.newest_grant);
}

TEST_CASE("decide: data that the leader lacks, after a loss of the store") {
  check({
      {"a server with data that the leader lacks is left alone and follows no leader",
       [](Case& c) { has_own_history(c); },
       "own-history",
       {}},
      {"a server with data that the leader lacks follows no leader during a pause either",
       [](Case& c) {
         has_own_history(c);
         c.config().pause = true;
       },
       "own-history",
       {}},
      {"a replica does not leave the lock to a member with data that the last leader lacked",
       [](Case& c) {
         c.nobody_leads();
         c.facts.known_members[NodeName("n3")].own_history = "timeline 1";
         c.unreachable("n2");
         c.answered("n3", 5000);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica of an adopted cluster races although it was down while the store was emptied",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().losses = {{TimelineId{1}, Lsn{900}}};
         c.cluster().term.origin = "new";
         c.node().remembered.origin = c.memory.remembered.origin = "old";
       },
       "acquire-lock",
       {"probe n2", "probe n3"}},
      {"a replica does not follow a member that keeps data that the leader lacks",
       [](Case& c) {
         c.id.tags.replicatefrom = NodeName("n3");
         c.memory.source_lags_since = t0 - 1h;
         for (auto& member : c.cluster().members)
           if (member.name == NodeName("n3")) member.own_history = "timeline 1";
       },
       "secondary",
       {}},
      {"a server with data that one leader lacked is compared with the next leader",
       [](Case& c) {
         has_own_history(c);
         c.cluster().term.number = 4;
       },
       "own-history",
       {"start-task rejoin upstream=n2"}},
      {"a node with data that the last leader lacked does not take the free lock by itself",
       [](Case& c) {
         has_own_history(c);
         c.nobody_leads();
       },
       "race-excluded",
       {}},
      {"a server that a person has promoted does not lead even if no other member does",
       [](Case& c) {
         c.nobody_leads();
         c.memory.own_history = ha::OwnHistory{.what = "promoted"};
         c.memory.compared_since = c.memory.unlocked_since = t0 - 11s;
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "race-excluded",
       {}},
      {"a server that a person has promoted leads if an operator names it",
       [](Case& c) {
         c.nobody_leads();
         c.memory.own_history = ha::OwnHistory{.what = "promoted"};
         c.request("", "n1");
         c.unreachable("n2");
         c.unreachable("n3");
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"an operator's candidate with data that the last leader lacked leads whatever timelines the "
       "others have",
       [](Case& c) {
         has_own_history(c);
         c.nobody_leads();
         c.request("", "n1");
         c.cluster().term.timeline = TimelineId{20};
         c.unreachable("n2");
         c.answered("n3", 5000).timeline = TimelineId{20};
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"an operator's candidate that lags since the store was lost leaves the lock to newer data",
       [](Case& c) {
         const HistoryLine first{.timeline = TimelineId{1}, .switch_lsn = Lsn{900}};
         c.nobody_leads();
         c.request("", "n1");
         c.node().history = {first};
         c.cluster().losses = {{TimelineId{1}, Lsn{900}}};
         c.cluster().history =
             std::vector{first, HistoryLine{.timeline = TimelineId{2}, .switch_lsn = Lsn{1000}}};
         c.answered("n2", 1000);
         c.answered("n3", 1100).timeline = TimelineId{3};
       },
       "race-by-request",
       {}},
      {"a node with data that the leader lacks is not reinitialized without --force",
       [](Case& c) {
         has_own_history(c);
         c.facts.requests.push_back({.id = 1, .kind = ha::OperatorRequest::Kind::reinitialize});
       },
       "own-history",
       {"reply 503 the store has lost everything once, and this member may have data that n2 "
        "lacks. To delete these data, repeat the command with --force"}},
      {"a node with data that the leader lacks is reinitialized with --force",
       [](Case& c) {
         has_own_history(c);
         c.facts.requests.push_back(
             {.id = 1, .kind = ha::OperatorRequest::Kind::reinitialize, .force = true});
       },
       "reinitialize",
       {"start-task rejoin upstream=n2 force", "callback on_stop replica"}},
      {"a leader hands over to a named member with data that it lacks",
       [](Case& c) {
         c.i_lead();
         c.cluster().members[2].own_history = "timeline 2";
         c.request("", "n3");
         c.answered("n3", 10).timeline = TimelineId{1};
       },
       "switchover",
       {"start-task stop checkpoint-first"}},
  });
}

TEST_CASE("decide: after a restore of the store a replica is compared before it connects") {
  auto c = healthy();
  c.memory.store_went_back = true;
  c.node().streaming = false;
  c.node().upstream.clear();
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* start = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(start != nullptr, decision.summary);
  CHECK(start->task.kind == TaskKind::rejoin);
  CHECK(start->task.from_before_loss);
  // The same leader has led throughout.
  c.cluster().term.election.session = c.memory.remembered.elected = c.node().remembered.elected =
      "s2";
  const auto harmless = ha::decide(c.id, c.facts, c.memory);
  REQUIRE(effect_of<ha::StartTask>(harmless) != nullptr);
  CHECK(effect_of<ha::StartTask>(harmless)->task.kind == TaskKind::follow);
}
