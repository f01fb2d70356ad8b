// Table tests of how the leader of a standby cluster copies and follows the external server.
#include "standby_cases.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

TEST_CASE("decide: the leader of a standby cluster copies the external server anew") {
  const auto asked = [](Case& c) {
    i_lead_it(c);
    c.facts.requests = {{.id = 7, .kind = ha::OperatorRequest::Kind::reinitialize}};
  };
  const auto behind_n2 = [&](Case& c) {
    i_lead_it(c);
    c.config() = DynamicConfig{};
    for (auto& member : c.cluster().members)
      if (member.name == NodeName("n2")) member.xlog_location = Lsn{100'000'000};
  };
  check({
      {"the leader of a standby cluster copies the external server again when an operator asks for "
       "it",
       asked,
       "reinitialize",
       {"start-task rejoin upstream=10.9.9.9 force", "callback on_stop standby_leader"}},
      {"a paused standby leader that does not stream needs --force for a copy",
       [&](Case& c) {
         asked(c);
         c.config().pause = true;
         c.node().streaming = false;
         c.task(TaskKind::follow);
       },
       "task-running",
       {"reply 503 this standby cluster may have commits that the external server lacks. To delete "
        "them, repeat the command with --force"}},
      {"a copy of an external server that has not told its position needs --force",
       [&](Case& c) {
         asked(c);
         c.node().upstream_end = Lsn{};
         c.node().streaming = false;
         c.task(TaskKind::follow);
       },
       "task-running",
       {"reply 503 this standby cluster may have commits that the external server lacks. To delete "
        "them, repeat the command with --force"}},
      {"a copy of an external server that lags needs --force",
       [&](Case& c) {
         asked(c);
         c.node().upstream_end = Lsn{1};
         c.node().streaming = false;
         c.task(TaskKind::follow);
       },
       "task-running",
       {"reply 503 this standby cluster may have commits that the external server lacks. To delete "
        "them, repeat the command with --force"}},
      {"the leader of a standby cluster is not reinitialized while it may have the last own "
       "commits",
       [&](Case& c) {
         asked(c);
         c.cluster().term.own_history = true;
         c.node().streaming = false;
         c.task(TaskKind::follow);
       },
       "task-running",
       {"reply 503 this standby cluster may have commits that the external server lacks. To delete "
        "them, repeat the command with --force"}},
      {"promote-cluster cancels the leader's copy of the external server",
       [&](Case& c) {
         i_lead_it(c);
         c.task(TaskKind::rejoin);
         c.facts.task->task.force = true;
         c.facts.task->task.upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true};
         c.config() = DynamicConfig{};
       },
       "task-running",
       {"cancel-task"}},
      {"promote-cluster does not cancel a pg_rewind if no other member may lead",
       [&](Case& c) {
         i_lead_it(c);
         c.task(TaskKind::rejoin);
         c.facts.task->started = t0 - 60s;
         c.facts.task->task.upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true};
         c.node().process = NodeView::Process::stopped;
         c.node().problem = "pg_rewind or a copy was interrupted";
         for (auto& member : c.cluster().members)
           if (member.name != c.id.node) member.tags.nofailover = true;
         c.config() = DynamicConfig{};
       },
       "task-running",
       {}},
      {"promote-cluster cancels a long repair that the leader has begun by itself",
       [&](Case& c) {
         i_lead_it(c);
         c.task(TaskKind::rejoin);
         c.facts.task->started = t0 - 60s;
         c.facts.task->task.upstream = ha::Upstream{.name = NodeName("10.9.9.9"), .remote = true};
         c.node().process = NodeView::Process::stopped;
         c.config() = DynamicConfig{};
       },
       "task-running",
       {"cancel-task"}},
      {"a standby leader that was copied from an old backup is not promoted beside newer data",
       behind_n2,
       "older-data",
       {"release-lock ", "sync-slots 2"}},
      {"a standby leader with the highest position is not promoted beside a newer timeline",
       [&](Case& c) {
         behind_n2(c);
         c.cluster().members[1].xlog_location = Lsn{900};
         c.cluster().members[1].timeline = TimelineId{6};
       },
       "older-data",
       {"release-lock ", "sync-slots 2"}},
      {"a standby leader with an old backup gives the lock away however long that takes",
       [&](Case& c) {
         behind_n2(c);
         c.memory.behind_member_since = TimePoint::max();
       },
       "older-data",
       {"release-lock ", "sync-slots 2"}},
      {"a standby leader that is behind a member is not promoted while it replays its own WAL",
       [&](Case& c) {
         behind_n2(c);
         c.node().replays = c.node().replays_own_log = true;
       },
       "older-data",
       {"sync-slots 2"}},
      {"a standby leader that replays its own WAL is promoted if its files have the member's WAL",
       [&](Case& c) {
         behind_n2(c);
         c.node().replays = c.node().replays_own_log = true;
         c.node().own_log_end = c.cluster().members[1].xlog_location;
       },
       "promote",
       {"acquire-lock rebind term=3 follows-outside", "sync-slots 2"}},
      {"a standby leader that is to be promoted keeps the lock during a pause",
       [&](Case& c) {
         behind_n2(c);
         c.config().pause = true;
       },
       "promotion-paused",
       {"sync-slots 2"}},
      {"a standby leader that is behind a member first restores the rest of the archive",
       [&](Case& c) {
         behind_n2(c);
         c.node().streaming = false;
         c.node().restore_command = "restore %f %p";
         c.node().makes_progress = true;
         c.node().observed_at = c.facts.now;
       },
       "promote",
       {"sync-slots 2"}},
      {"a standby leader that replays its own WAL gives the lock to the member that is named",
       [&](Case& c) {
         behind_n2(c);
         c.node().replays = c.node().replays_own_log = true;
         c.cluster().failover.candidate = NodeName("n2");
       },
       "older-data",
       {"release-lock ", "sync-slots 2"}},
      {"a copy of a restored server does not keep the standby leader from its promotion",
       [&](Case& c) {
         behind_n2(c);
         for (auto& member : c.cluster().members)
           member.branched_early = member.name == NodeName("n2");
       },
       "promote",
       {"acquire-lock rebind term=3 follows-outside", "sync-slots 2"}},
      {"a longer log on a discarded timeline does not keep the standby leader from its promotion",
       [&](Case& c) {
         behind_n2(c);
         c.cluster().term.followed = c.node().timeline;
         c.cluster().term.timeline = TimelineId{4};
         c.cluster().term.reserved = TimelineId{6};
         for (auto& member : c.cluster().members)
           if (member.name == NodeName("n2")) member.timeline = TimelineId{4};
       },
       "promote",
       {"start-task promote timeline-min=6", "sync-slots 2"}},
      {"an operator may give up the own commits of a standby cluster",
       [&](Case& c) {
         asked(c);
         c.facts.requests[0].force = true;
         c.cluster().term.own_history = true;
       },
       "reinitialize",
       {"start-task rejoin upstream=10.9.9.9 force", "callback on_stop standby_leader"}},
  });
}

TEST_CASE("decide: promote-cluster while a replica is slightly ahead of the standby leader") {
  auto c = healthy();
  i_lead_it(c);
  c.config() = DynamicConfig{};
  c.node().streaming = false;
  auto& replica = c.cluster().members[1];
  replica.xlog_location = replica.replay_lsn = Lsn{1100};
  bool releases = false;
  SUBCASE("the leader gives the lock away") {
    releases = true;
  }
  SUBCASE("the leader keeps the lock while it streams") {
    c.node().streaming = true;
  }
  SUBCASE("the other site's timeline does not count against commits that the leader keeps") {
    c.cluster().term.own_history = true;
    c.memory.own_history = ha::OwnHistory{.what = "20 transactions", .outside = true};
    replica.timeline = TimelineId{to_int(c.node().timeline) + 2};
    replica.timeline_began = Lsn{950};
  }
  SUBCASE("an incomplete record does not count") {
    replica.replay_lsn = c.node().last_lsn();
  }
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK((effect_of<ha::ReleaseLock>(decision) != nullptr) == releases);
}

TEST_CASE("decide: a standby leader with the tag nostream streams if it must") {
  auto c = healthy();
  i_lead_it(c);
  SUBCASE("without restore_command") {}
  SUBCASE("with it, but after a demotion") {
    c.config().standby_cluster->restore_command = "false";
    c.cluster().term.own_history = true;
  }
  c.id.tags.nostream = true;
  c.node().streaming = false;
  c.node().upstream.clear();
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* start = effect_of<ha::StartTask>(decision);
  REQUIRE_MESSAGE(start != nullptr, decision.summary);
  CHECK(start->task.upstream.remote);
  CHECK_FALSE(start->task.upstream.conn_url.empty());
}

TEST_CASE("decide: the new leader of a demoted site stops streaming from its replica") {
  auto c = healthy();
  i_lead_it(c);
  c.cluster().term.own_history = true;
  c.node().upstream = "10.0.0.2:5432";
  auto& source = c.cluster().members[1];
  source.replication_state = "streaming";
  source.xlog_location = c.node().last_lsn();
  const auto leaves = [&c] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* start = effect_of<ha::StartTask>(decision);
    return start != nullptr && start->task.kind == TaskKind::follow &&
           start->task.upstream.conn_url.empty();
  };
  CHECK(leaves());
  SUBCASE("not while the replica has more WAL") {
    source.xlog_location = Lsn{to_int(source.xlog_location) + 8};
  }
  SUBCASE("not before the leader has replayed its WAL") {
    c.node().replays = true;
  }
  SUBCASE("not during a pause") {
    c.config().pause = true;
  }
  SUBCASE("not right after a failed attempt") {
    failed(c, {.kind = TaskKind::follow});
  }
  CHECK_FALSE(leaves());
}

TEST_CASE("decide: a demoted site says that it does not follow during a pause") {
  auto c = healthy();
  i_lead_it(c);
  c.cluster().term.own_history = true;
  c.config().pause = true;
  c.node().streaming = false;
  c.node().upstream.clear();
  const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
  CHECK_MESSAGE(summary.find("during a pause. Run `spiloctl resume") != std::string::npos, summary);
}

TEST_CASE("decide: after promote-cluster no node waits for a member that lacks WAL of this site") {
  auto c = healthy();
  c.nobody_leads();
  c.cluster().term.follows_outside = c.cluster().term.own_history = true;
  c.cluster().status.optime = c.node().last_lsn();
  c.unreachable("n2");
  c.answered("n3", 500).timeline = TimelineId{to_int(c.node().timeline) + 2};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
  c.memory.compared_since = c.memory.unlocked_since = t0 - 2 * c.config().timing.ttl - 50ms;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK_MESSAGE(effect_of<ha::AcquireLock>(decision) != nullptr, decision.summary);
}

TEST_CASE("decide: a server that needs the archive is restarted if it was started without it") {
  auto c = healthy();
  SUBCASE("the leader of a standby cluster without host") {
    i_lead_it(c);
    c.config().standby_cluster->host.clear();
    c.config().standby_cluster->restore_command = "fetch %f %p";
  }
  SUBCASE("a replica with the tag nostream") {
    c.id.tags.nostream = true;
  }
  c.node().streaming = false;
  c.node().upstream.clear();
  CHECK(ha::decide(c.id, c.facts, c.memory).rule != "restore-again");
  c.node().lacks_archive = true;
  const auto restarts = [&c] {
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    CHECK(decision.rule == "restore-again");
    const auto* start = effect_of<ha::StartTask>(decision);
    return start != nullptr && start->task.kind == TaskKind::restart;
  };
  CHECK(restarts());
  c.facts.last_task = ha::FinishedTask{.task = {.kind = TaskKind::restart}, .finished = t0 - 4min};
  CHECK_FALSE(restarts());
  c.facts.last_task = ha::FinishedTask{.task = {.kind = TaskKind::follow}, .finished = t0 - 1s};
  CHECK(restarts() == !c.id.tags.nostream);  // a new standby leader may be promoted soon
  c.facts.last_task.reset();
  c.config().pause = true;
  CHECK_FALSE(restarts());
}

TEST_CASE("decide: a standby leader says that standby_cluster names one of its own members") {
  auto c = healthy();
  i_lead_it(c);
  c.config().standby_cluster->host = "10.0.0.2";
  c.node().upstream = "10.0.0.2:5432";
  const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
  CHECK_MESSAGE(summary.find("standby_cluster names n2") != std::string::npos, summary);
}

TEST_CASE("decide: a standby leader is promoted only at the end of the other site's archive") {
  auto c = healthy();
  i_lead_it(c);
  c.config().standby_cluster.reset();
  c.cluster().term.follows_outside = true;
  c.cluster().term.reserved = TimelineId{4};
  c.node().streaming = false;
  c.node().restore_command = "restore %f %p";
  c.node().makes_progress = true;
  const auto waiting = ha::decide(c.id, c.facts, c.memory);
  CHECK_MESSAGE(waiting.summary.starts_with("not promoting yet"), waiting.summary);
  c.node().makes_progress = false;
  const auto done = ha::decide(c.id, c.facts, c.memory);
  CHECK_MESSAGE(done.summary.starts_with("promoted self"), done.summary);
}

TEST_CASE("machine: a standby leader notices that any host of a list has less WAL") {
  auto c = healthy();
  i_lead_it(c);
  c.node().upstream_is_standby = true;  // also set for a read-only primary
  c.node().upstream_end = Lsn{1};
  ha::Machine machine(c.id);
  machine.step(t0, WallTime{}, ha::PostgresObserved{c.node()});
  machine.step(t0, WallTime{}, ha::ClusterRead{c.cluster()});
  c.node().observed_at = t0 + 1s;
  machine.step(t0 + 1s, WallTime{}, ha::PostgresObserved{c.node()});
  CHECK(machine.memory().ahead_of_primary);
}

TEST_CASE("decide: a copy of a restored external server does not lead a standby cluster") {
  // The last leader was at 9000 on timeline 2. The timeline 3 of `copy` began at `began`.
  const auto copied = [](Case& c, const char* copy, std::uint64_t began) {
    c.nobody_leads();
    c.config().standby_cluster = StandbyCluster{.host = "10.9.9.9"};
    c.config().maximum_lag_on_failover = 1000;
    c.cluster().term.follows_outside = true;
    c.cluster().status.optime = c.node().replayed = c.node().received = Lsn{9000};
    c.cluster().status.timeline = TimelineId{2};
    c.answered("n2", 9000);
    c.answered("n3", 9000);
    if (NodeName(copy) == c.id.node) {
      c.node().timeline = TimelineId{3};
      c.node().history = {{.timeline = TimelineId{1}, .switch_lsn = Lsn{100}},
                          {.timeline = TimelineId{2}, .switch_lsn = Lsn{began}}};
      return;
    }
    c.answered(copy, 20000);
    auto& member = c.facts.known_members[NodeName(copy)];
    c.facts.peers[member.name].timeline = member.timeline = TimelineId{3};
    member.branched_early = began < 8000;
  };
  const auto takes_lock = [&](const char* copy, std::uint64_t began) {
    auto c = healthy();
    copied(c, copy, began);
    return ha::decide(c.id, c.facts, c.memory).summary.starts_with("requesting the lock");
  };
  CHECK_FALSE(takes_lock("n1", 7999));
  CHECK(takes_lock("n1", 8000));  // an ordinary failover at the other site
  CHECK(takes_lock("n3", 7999));
  CHECK_FALSE(takes_lock("n3", 8000));

  auto c = healthy();
  copied(c, "n1", 7999);
  c.config().standby_cluster.reset();  // promote-cluster
  SUBCASE("the last leader has not seen the restored server") {}
  SUBCASE("the last leader has kept its commits from the restored server") {
    c.cluster().term.own_history = true;
  }
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(
      decision.summary.starts_with("not taking the lock: the data of this node are from a backup"));
  CHECK(decision.memory.published.branched_early);
}

TEST_CASE("decide: a standby leader writes `sync` before its promotion, but not at its restart") {
  auto c = healthy();
  i_lead_it(c);
  c.config().standby_cluster.reset();
  c.config().synchronous_mode = true;
  c.node().streaming = false;
  for (const std::string session : {"earlier", "s1"}) {
    c.lead("n1", session.c_str());
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* grant = effect_of<ha::AcquireLock>(decision);
    REQUIRE_MESSAGE(grant != nullptr, decision.summary);
    CHECK(grant->sync.has_value() == (session == "s1"));
  }
}

TEST_CASE("decide: a replica keeps a newer timeline while its standby leader does not stream") {
  for (const std::string state : {"", "streaming"})
    for (const bool has_streamed : {false, true}) {
      auto c = healthy();
      if (has_streamed) c.node().remembered.streamed = c.node().timeline;
      standby(c);
      c.cluster().term.follows_outside = true;
      c.cluster().members[1].replication_state = state;
      c.stopped();
      // The leader also keeps WAL that the other site has given up as its own history.
      for (const bool leader_keeps_wal : {false, true}) {
        c.cluster().term.own_history = leader_keeps_wal;
        const auto decision = ha::decide(c.id, c.facts, c.memory);
        const auto* start = effect_of<ha::StartTask>(decision);
        REQUIRE_MESSAGE(start != nullptr, decision.summary);
        CHECK(start->task.keeps_newer_timeline == (has_streamed && state.empty()));
      }
    }
}

TEST_CASE("decide: a replica notes a streamed timeline only if its standby leader has it") {
  auto c = healthy();
  standby(c);
  c.cluster().term.follows_outside = true;
  const auto noted = [&] { return ha::decide(c.id, c.facts, c.memory).memory.remembered.streamed; };
  CHECK(noted() == c.node().timeline);
  c.node().timeline = TimelineId{9};
  CHECK(noted() == TimelineId{});
}

TEST_CASE("decide: an operator can name a member of a standby cluster with a newer, shorter log") {
  const auto says = [](Case c, const char* candidate, std::string_view text) {
    c.cluster().status.optime = Lsn{9'000'000};
    c.cluster().status.timeline = TimelineId{2};
    c.cluster().failover.candidate = NodeName(candidate);
    c.cluster().failover.version = {50, 50};
    return ha::decide(c.id, c.facts, c.memory).summary.ends_with(text);
  };
  for (const std::uint32_t timeline : {2U, 3U}) {
    CAPTURE(timeline);
    auto leader = healthy();
    i_lead_it(leader);
    leader.node().streaming = false;
    leader.node().replayed = leader.node().received = Lsn{9'000'000};
    leader.node().observed_at = t0;
    leader.answered("n2", 5'000'000).timeline = TimelineId{timeline};
    CHECK(says(leader, "n2", "n2 can lead") == (timeline == 3));

    auto named = healthy();
    standby(named);
    named.nobody_leads();
    named.cluster().term.follows_outside = true;
    named.node().timeline = TimelineId{timeline};
    named.answered("n2", 9'000'000);
    named.answered("n3", 1000);
    CHECK(says(named, "n1", "was named to lead") == (timeline == 3));

    // A demotion has discarded timeline 3.
    for (auto* one : {&leader, &named}) {
      one->cluster().term.followed = TimelineId{2};
      one->cluster().term.timeline = TimelineId{3};
    }
    CHECK_FALSE(says(leader, "n2", "n2 can lead"));
    CHECK_FALSE(says(named, "n1", "was named to lead"));
  }
}
