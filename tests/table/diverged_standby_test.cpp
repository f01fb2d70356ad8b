// Table tests: a standby with WAL that its new leader lacks must not confirm commits.
#include <doctest/doctest.h>

#include <string>
#include <vector>

#include "sync_cases.hpp"

using namespace spilo;
using namespace spilo::tables;

TEST_CASE(
    "decide: a standby that may have more than the leader compares histories before it confirms "
    "commits") {
  const auto unmatched = [](Case& c) {
    auto document = json::Value::object();
    document.set("synchronous_mode", "quorum");
    c.config() = *parse_dynamic_config(document);
    c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n1")}, .version = {9, 9}};
    c.node().upstream.clear();
    c.node().streaming = false;
  };
  const auto followed = [](Case& c, std::uint64_t leader_had) {
    c.node().upstream = "10.0.0.3:5432";
    c.cluster().term.timeline = TimelineId{2};
    c.cluster().term.reserved = TimelineId{3};
    c.cluster().term.lsn = Lsn{leader_had};
  };
  const auto paused_without_vote = [&](Case& c) {
    unmatched(c);
    followed(c, 1000);
    c.config().pause = true;
    c.cluster().sync.voters = {NodeName("n3")};
  };
  const auto without_position = [&](Case& c) {
    unmatched(c);
    followed(c, 0);
    c.config().pause = true;
    c.cluster().term.timeline = TimelineId{3};
  };
  const auto outdated = [](Case& c) {
    c.cluster().members[1].role = "demoted";
    auto& leader = c.answered("n2", 0);
    leader.in_recovery = false;
    leader.timeline = c.cluster().term.reserved;
  };
  // The WAL of the last leader ends at `end`, and n2 is being promoted.
  const auto handed_over = [&](Case& c, std::uint64_t end, std::uint64_t grants_ago = 1) {
    unmatched(c);
    followed(c, end);
    c.cluster().members[1].role = "promoted";
    auto released = c.cluster();
    released.leader.reset();
    released.term.number -= grants_ago;
    released.term.released = true;
    released.term.end = Lsn{end};
    released.term.end_timeline = TimelineId{2};
    ha::Machine machine(c.id);
    machine.step(t0, {}, ha::ClusterRead{std::move(released)});
    c.memory.released_log = machine.memory().released_log;
  };
  check({
      {"a standby with the shutdown checkpoint follows during the promotion",
       [&](Case& c) { handed_over(c, 1000); },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a standby without the shutdown checkpoint waits for the promotion",
       [&](Case& c) { handed_over(c, 1100); },
       "follow",
       {"probe n2"}},
      {"a standby waits for the promotion of a leader that lacks the shutdown checkpoint",
       [&](Case& c) {
         handed_over(c, 1000);
         c.cluster().term.lsn = Lsn{900};
       },
       "follow",
       {"probe n2"}},
      {"a standby that has missed a grant since the release waits for the promotion",
       [&](Case& c) { handed_over(c, 1000, 2); },
       "follow",
       {"probe n2"}},
  });
  // This standby has fenced itself, and the key of n2 does not show its promotion yet.
  const auto asked = [&](Case& c, bool promoted, Duration ago) {
    followed(c, 1000);
    unmatched(c);
    c.node().fenced_in = 2;
    c.cluster().members[1].role = "promoted";
    c.facts.last_task = ha::FinishedTask{.task = {.kind = ha::TaskKind::follow, .fences = 2},
                                         .finished = t0 - 100ms};
    c.node().observed_at = c.cluster().read_started = t0 - 50ms;
    auto& leader = c.answered("n2", 0);
    leader.asked_at = t0 - ago;
    leader.in_recovery = !promoted;
    leader.timeline = promoted ? c.cluster().term.reserved : c.cluster().term.timeline;
  };
  check({
      {"a fenced standby soon asks a new leader again whether it is promoted",
       [&](Case& c) { asked(c, false, 20ms); },
       "follow",
       {"probe n2"}},
      {"a fenced standby observes its server after the leader has told its promotion",
       [&](Case& c) { asked(c, true, 20ms); },
       "follow",
       {"observe-postgres"}},
      {"a fenced standby follows a leader that has told its promotion",
       [&](Case& c) { asked(c, true, 60ms); },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a fenced standby with more WAL than that leader compares histories",
       [&](Case& c) {
         asked(c, true, 60ms);
         c.cluster().term.lsn = Lsn{900};
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a primary of an earlier term shows no promotion",
       [&](Case& c) {
         asked(c, true, 60ms);
         c.facts.peers.at(NodeName("n2")).timeline = c.cluster().term.timeline;
       },
       "follow",
       {"probe n2"}},
  });
  check({
      {"a synchronous standby compares histories before it follows a new leader",
       [&](Case& c) { unmatched(c); },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a standby that still streams from the old primary fences itself before it follows",
       [&](Case& c) {
         followed(c, 1000);
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.node().can_fence = c.node().streaming = true;
       },
       "follow",
       {"start-task follow fence=2"}},
      {"a fenced standby that has not streamed since its start compares histories",
       [&](Case& c) {
         followed(c, 1000);
         unmatched(c);
         c.node().fenced_in = 2;
         c.node().received = Lsn{};
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a fenced standby whose stream has told the end of its log follows without a comparison",
       [&](Case& c) {
         followed(c, 1000);
         unmatched(c);
         c.node().fenced_in = 2;
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a synchronous standby does not compare histories before the new leader is promoted",
       [&](Case& c) {
         unmatched(c);
         c.cluster().members[1].role = "promoted";
       },
       "follow",
       {"probe n2"}},
      {"a synchronous standby does not compare histories before it has read its own log to the end",
       [&](Case& c) {
         unmatched(c);
         c.node().replays_own_log = true;
       },
       "follow",
       {}},
      {"a standby that has started without a readable `config` still compares histories",
       [&](Case& c) {
         unmatched(c);
         c.id.last_config = json::Value::object().set("synchronous_mode", true);
         c.cluster().config.reset();
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a synchronous standby whose replay stands still does not wait for it without end",
       [&](Case& c) {
         unmatched(c);
         c.node().replays = true;
         c.memory.replay_stands_since = t0 - 7s;
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a standby with the tag nosync lets its queries finish before it follows a new leader",
       [&](Case& c) {
         unmatched(c);
         c.id.tags.nosync = c.node().replays = true;
         c.memory.replay_stands_since = t0 - 7s;
       },
       "follow",
       {}},
      {"a synchronous standby whose server refuses the login follows no new leader",
       [&](Case& c) {
         unmatched(c);
         c.node().problem = "password authentication failed";
       },
       "follow",
       {}},
      {"another standby whose server refuses the login follows the leader without a comparison",
       [&](Case& c) {
         unmatched(c);
         c.cluster().sync.voters = {NodeName("n3")};
         c.node().problem = "password authentication failed";
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"during a pause an asynchronous replica with less WAL follows a new leader",
       [&](Case& c) {
         paused_without_vote(c);
         c.cluster().term.lsn = Lsn{1100};
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"during a pause an asynchronous replica with more WAL follows no new leader",
       [&](Case& c) {
         paused_without_vote(c);
         c.cluster().term.lsn = Lsn{900};
       },
       "follow",
       {}},
      {"during a pause an asynchronous replica with a split record follows no new leader",
       [&](Case& c) {
         paused_without_vote(c);
         c.node().may_have_split_record = true;
       },
       "follow",
       {}},
      {"without a position in `term` a paused standby waits for `history`",
       without_position,
       "follow",
       {}},
      {"without a position in `term` a paused standby with more WAL follows no new leader",
       [&](Case& c) {
         without_position(c);
         c.cluster().history->push_back({.timeline = TimelineId{2}, .switch_lsn = Lsn{900}});
       },
       "follow",
       {}},
      {"without a position in `term` a paused replica with a split record follows no new leader",
       [&](Case& c) {
         without_position(c);
         c.cluster().sync.voters = {NodeName("n3")};
         c.node().may_have_split_record = true;
       },
       "follow",
       {}},
      {"without a position in `term` a paused standby is observed again before it follows",
       [&](Case& c) {
         without_position(c);
         c.cluster().history->push_back({.timeline = TimelineId{2}, .switch_lsn = Lsn{1000}});
         c.node().observed_at = t0 - 1s;
       },
       "follow",
       {"observe-postgres"}},
      {"without a position in `term` a paused standby with the same WAL follows a new leader",
       [&](Case& c) {
         without_position(c);
         c.cluster().history->push_back({.timeline = TimelineId{2}, .switch_lsn = Lsn{1000}});
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a standby that no commit waits for follows the leader without a comparison",
       [&](Case& c) {
         unmatched(c);
         c.config().synchronous_mode = false;
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a synchronous standby with no more WAL than the new leader had follows without a "
       "comparison",
       [&](Case& c) {
         unmatched(c);
         followed(c, 1000);
       },
       "follow",
       {"start-task follow upstream=n2"}},
      {"a synchronous standby with more WAL than the new leader had compares histories",
       [&](Case& c) {
         unmatched(c);
         followed(c, 999);
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a synchronous standby does not follow the new leader during its promotion",
       [&](Case& c) {
         unmatched(c);
         followed(c, 1000);
         c.cluster().members[1].role = "promoted";
       },
       "follow",
       {"probe n2"}},
      {"a synchronous standby compares histories with a primary whose member key is outdated",
       [&](Case& c) {
         unmatched(c);
         followed(c, 900);
         c.node().observed_at = t0;
         c.cluster().members[1].role = "promoted";
         auto& leader = c.answered("n2", 0);
         leader.in_recovery = false;
         leader.timeline = c.cluster().term.reserved;
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a standby that does not stream is compared with a primary whose member key is outdated",
       [&](Case& c) {
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n2");
         c.node().streaming = false;
         c.memory.not_streaming_since = t0 - 7s;
         outdated(c);
       },
       "rejoin",
       {"start-task rejoin upstream=n2"}},
      {"a stopped synchronous standby asks a leader whose member key shows no primary",
       [&](Case& c) {
         unmatched(c);
         c.stopped();
         c.cluster().members[1].role = "demoted";
       },
       "start-server",
       {"probe n2"}},
      {"a stopped synchronous standby rejoins a primary whose member key is outdated",
       [&](Case& c) {
         unmatched(c);
         c.stopped();
         outdated(c);
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"a stopped synchronous standby rejoins a primary that has not used its reserved timeline",
       [&](Case& c) {
         unmatched(c);
         c.stopped();
         outdated(c);
         c.cluster().term.reserved = TimelineId{32};
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"a stopped synchronous standby ignores an answer that may be from an earlier term",
       [&](Case& c) {
         unmatched(c);
         c.stopped();
         outdated(c);
         c.cluster().term.reserved = TimelineId{32};
         c.facts.peers[NodeName("n2")].asked_at = t0 - 500ms;
       },
       "start-server",
       {}},
      {"an empty synchronous standby copies a primary whose member key is outdated",
       [&](Case& c) {
         unmatched(c);
         c.node() = NodeView{};
         c.node().observed_at = t0 - 100ms;
         c.memory.last_callback_role.clear();
         outdated(c);
       },
       "clone",
       {"start-task clone upstream=n2"}},
      {"a synchronous standby compares histories after it has failed to follow",
       [&](Case& c) {
         unmatched(c);
         followed(c, 1000);
         c.facts.last_task = ha::FinishedTask{
             .id = ha::TaskId{3}, .task = {.kind = ha::TaskKind::follow}, .finished = t0 - 1s};
         c.facts.last_task->failure = Error(errc::unavailable, "its upstream lacks some WAL");
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a synchronous standby whose WAL may end with a split record compares histories",
       [&](Case& c) {
         unmatched(c);
         followed(c, 2000);
         c.node().may_have_split_record = true;
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a synchronous standby that replays its own log does not follow by its present position",
       [&](Case& c) {
         unmatched(c);
         followed(c, 2000);
         c.node().replays_own_log = true;
       },
       "follow",
       {}},
      {"a synchronous standby with more WAL than the new leader had does not follow in a pause",
       [&](Case& c) {
         unmatched(c);
         followed(c, 999);
         c.config().pause = true;
       },
       "follow",
       {}},
      {"a synchronous standby that has missed a whole term compares histories",
       [&](Case& c) {
         unmatched(c);
         followed(c, 2000);
         c.node().timeline = TimelineId{1};
       },
       "follow",
       {"start-task rejoin upstream=n2"}},
      {"a synchronous standby is observed again before its position is compared",
       [&](Case& c) {
         unmatched(c);
         followed(c, 1000);
         c.node().observed_at = t0 - 1s;
       },
       "follow",
       {"observe-postgres"}},
  });
}

TEST_CASE(
    "decide: a standby with a position on the previous timeline does not become synchronous") {
  const auto effects = [](std::uint64_t flushed, std::uint64_t replayed) {
    auto c = healthy();
    leads(c, "on", "", 0, "");
    c.node().history.push_back({.timeline = TimelineId{1}, .switch_lsn = Lsn{900}});
    c.cluster().term.lsn = Lsn{950};
    streams(c, "n2", flushed).replay_lsn = Lsn{replayed};
    return texts(ha::decide(c.id, c.facts, c.memory));
  };
  const auto chosen = effects(1000, 1000);
  CHECK(effects(950, 900) != chosen);
  CHECK(effects(950, 950) == chosen);
  CHECK(effects(1000, 900) != chosen);  // it has skipped the first segment of the timeline
  CHECK(effects(1000, 800) == chosen);  // its replay is delayed
}

TEST_CASE("decide: a replica with WAL beyond the end of its timeline does not become synchronous") {
  const auto effects = [](std::uint32_t timeline, std::uint64_t reported) {
    auto c = healthy();
    leads(c, "on", "", 0, "");
    c.node().history.push_back({.timeline = TimelineId{1}, .switch_lsn = Lsn{900}});
    streams(c, "n2", 950).replay_lsn = Lsn{950};
    c.cluster().members[1].timeline = TimelineId{timeline};
    c.cluster().members[1].xlog_location = Lsn{reported};
    return texts(ha::decide(c.id, c.facts, c.memory));
  };
  const auto chosen = effects(2, 950);
  CHECK(effects(1, 950) != chosen);
  CHECK(effects(1, 900) == chosen);  // its member key is outdated
}

TEST_CASE("decide: a diverged replica does not become synchronous while it starts") {
  const auto is_chosen = [](std::uint32_t timeline) {
    auto c = healthy();
    leads(c, "on", "", 0, "__patroni_strict_sync_replica_placeholder__");
    c.config().synchronous_mode_strict = true;
    c.node().history.push_back({.timeline = TimelineId{1}, .switch_lsn = Lsn{900}});
    streams(c, "n2", 950).replay_lsn = Lsn{950};
    auto& member = c.cluster().members[1];
    member.state = "starting";
    member.timeline = TimelineId{timeline};
    member.xlog_location = Lsn{};
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* set = effect_of<ha::SetSyncNames>(decision);
    return set != nullptr && set->names.names.contains(member.name);
  };
  CHECK(is_chosen(2));
  CHECK_FALSE(is_chosen(1));
}

TEST_CASE("decide: a standby's replay catches up before a switchover") {
  const auto lags = [](const std::function<void(Case&)>& change) {
    return [change](Case& c) {
      c.cluster().failover.leader = NodeName("n2");
      c.cluster().failover.candidate = NodeName("n1");
      c.memory.request_seen_at = t0 - 1s;
      c.node().replays = true;
      change(c);
    };
  };
  check({
      {"the candidate frees its replay while the leader serves",
       lags([](Case&) {}),
       "follow",
       {"start-task follow upstream=n2"}},
      {"the candidate frees its replay once for each request",
       lags([](Case& c) {
         c.facts.last_task =
             ha::FinishedTask{.task = {.kind = ha::TaskKind::follow}, .finished = t0 - 900ms};
       }),
       "secondary",
       {}},
      {"queries go on until the time of a scheduled switchover",
       lags([](Case& c) { c.cluster().failover.scheduled_at = c.facts.wall + 1h; }),
       "secondary",
       {}},
      {"queries go on at an asynchronous replica that is not the candidate",
       lags([](Case& c) { c.cluster().failover.candidate = NodeName("n3"); }),
       "secondary",
       {}},
  });
}
