// Table tests of a node's decisions: a switchover, and what follows if it fails.
#include <doctest/doctest.h>

#include "rows.hpp"

using namespace spilo;
using namespace spilo::tables;
using ha::TaskKind;

namespace {

void hand_over_failed(Case& c) {
  c.i_lead();
  c.request("n1", "n3");
  c.stopped();
  c.node().checkpoint_end = Lsn{1100};
  c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 10s};
  c.facts.last_task =
      ha::FinishedTask{.id = ha::TaskId{3}, .task = {.kind = TaskKind::stop}, .finished = t0 - 5s};
  c.memory.last_callback_task = ha::TaskId{3};
  c.unreachable("n3");
}

}  // namespace

TEST_CASE("decide: switchover") {
  check({
      {"a switchover first asks the candidate whether it can lead",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
       },
       "switchover",
       {"probe n3"}},
      {"a switchover stops the primary after a checkpoint if the candidate can lead",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000);
       },
       "switchover",
       {"start-task stop checkpoint-first"}},
      {"a switchover waits for a Patroni node that keeps its failsafe promise",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000);
         c.memory.patroni_bound_until = t0 + 5s;
       },
       "switchover",
       {}},
      {"a switchover to a candidate that can't be reached is refused",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.unreachable("n3");
       },
       "switchover",
       {"write failover={} fenced"}},
      {"a switchover waits for a candidate that receives no WAL while this primary goes on",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000, t0 - 40ms).home = "its@boot";
       },
       "switchover",
       {}},
      {"a switchover to a candidate that still receives no WAL after a while is refused",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.memory.request_seen_at = t0 - 11s;
         c.answered("n3", 1000).home = "its@boot";
       },
       "switchover",
       {"write failover={} fenced"}},
      {"a switchover waits for a candidate whose server is being restarted",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000, t0 - 40ms).busy = true;
       },
       "switchover",
       {}},
      {"a manual failover waits for a candidate whose server is being restarted",
       [](Case& c) {
         c.i_lead();
         c.request("", "n3");
         c.answered("n3", 1000, t0 - 40ms).busy = true;
       },
       "switchover",
       {}},
      {"a switchover that names no candidate begins if one of the members receives WAL",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "");
         c.answered("n2", 1000).home = "its@boot";
         auto& other = c.answered("n3", 1000);
         other.home = "its@boot";
         other.streaming = true;
       },
       "switchover",
       {"start-task stop checkpoint-first"}},
      {"a switchover to a candidate that gets its WAL from the archive begins",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000).home = "its@boot";
         c.cluster().members[2].replication_state = "in archive recovery";
       },
       "switchover",
       {"start-task stop checkpoint-first"}},
      {"a scheduled switchover asks the candidate again although it has answered before that time",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.memory.request_seen_at = t0 - 1h;
         c.facts.wall = WallTime(2h);
         c.cluster().failover.scheduled_at = WallTime(2h) - 10ms;
         c.answered("n3", 1000, t0 - 30min);
       },
       "switchover",
       {"probe n3"}},
      {"a switchover that has waited for 10 s asks the candidate again",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.memory.request_seen_at = t0 - 10s;
         c.answered("n3", 1000, t0 - 9s);
       },
       "switchover",
       {"probe n3"}},
      {"a switchover waits if the last write to the store was 2 s ago",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000);
         c.memory.published_session = c.facts.session;
         c.memory.published_at = t0 - 2s;
       },
       "switchover",
       {}},
      {"a switchover does not stop the primary while the store does not answer",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000);
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + c.config().timing.ttl * 2 / 3 + 1ms;
       },
       "switchover",
       {}},
      {"a switchover does not stop the primary while the store refuses writes",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000);
         c.memory.publish_failed_session = c.facts.session;
         c.memory.published_at = t0 - 100ms;
       },
       "switchover",
       {}},
      {"a switchover first reads the store if the last read was a minute ago",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000);
         c.cluster().read_started = t0 - 1min;
       },
       "switchover",
       {"read-cluster"}},
      {"a switchover does not stop the primary while the reads of the store fail",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.answered("n3", 1000);
         c.facts.read_failed_at = t0 - 10ms;
         c.facts.session_valid_until = t0 + c.config().timing.ttl * 2 / 3 + 1ms;
       },
       "switchover",
       {}},
      {"a switchover request that names another leader is refused",
       [](Case& c) {
         c.i_lead();
         c.request("n2", "n3");
       },
       "switchover",
       {"write failover={} fenced"}},
      {"a primary whose disk is full hands over to a member that has room",
       [](Case& c) {
         c.i_lead();
         c.memory.disk_full_since = t0 - 11s;
         c.cluster().members[1].home = c.cluster().members[2].home = "its@boot";
         c.cluster().members[1].disk_low = true;
         c.answered("n2", 1000);
         c.answered("n3", 1000);
       },
       "disk-full",
       {"start-task stop checkpoint-first"}},
      {"a primary whose disk is full goes on if no other member is known to have room",
       [](Case& c) {
         c.i_lead();
         c.memory.disk_full_since = t0 - 11s;
         c.cluster().members[1].home = "its@boot";
         c.cluster().members[1].disk_low = true;
         c.answered("n2", 1000);
         c.answered("n3", 1000);
       },
       "disk-full",
       {}},
      {"a primary whose disk has just become full goes on because a query may free it again",
       [](Case& c) {
         c.i_lead();
         c.memory.disk_full_since = t0 - 1s;
       },
       "keep-lock",
       {}},
      {"a stopped primary releases the lock once the candidate has all WAL",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.stopped();
         c.node().checkpoint_end = Lsn{1100};
         c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 300ms};
         c.answered("n3", 1100);
       },
       "handover-release",
       {R"(release-lock {"optime":1100})"}},
      {"a primary that crashed during a switchover is started again in place",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.crashed();
         c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 300ms};
         c.answered("n3", 900);
       },
       "restart-in-place",
       {"start-task start as-primary"}},
      {"in pause a stopped primary waits until the candidate of a switchover has all WAL",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.stopped();
         c.node().checkpoint_end = Lsn{1100};
         c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 300ms};
         c.answered("n3", 1050);
       },
       "handover-release",
       {}},
      {"in pause the old primary of a switchover follows the new one",
       [](Case& c) {
         c.config().pause = true;
         c.stopped();
         c.facts.last_task = ha::FinishedTask{
             .id = ha::TaskId{3}, .task = {.kind = TaskKind::stop}, .finished = t0 - 5s};
         c.memory.last_callback_task = ha::TaskId{3};
         c.memory.released_at = t0 - 4s;
       },
       "start-server",
       {"start-task rejoin upstream=n2"}},
      {"a stopped primary keeps the lock while the candidate lacks WAL",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.stopped();
         c.node().checkpoint_end = Lsn{1100};
         c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 300ms};
         c.answered("n3", 1050);
       },
       "handover-release",
       {}},
      {"a stopped primary starts as a replica if the candidate is gone and the lease has expired",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.stopped();
         c.node().checkpoint_end = Lsn{1100};
         c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 10s};
         c.facts.last_task = ha::FinishedTask{
             .id = ha::TaskId{3}, .task = {.kind = TaskKind::stop}, .finished = t0 - 5s};
         c.memory.last_callback_task = ha::TaskId{3};
         c.facts.session_valid_until = t0 - 1ms;
         c.facts.store_answers = false;
         c.unreachable("n3");
       },
       "start-server",
       {"start-task start"}},
      {"a stopped primary starts again as a primary if the candidate is gone",
       [](Case& c) {
         c.i_lead();
         c.request("n1", "n3");
         c.stopped();
         c.node().checkpoint_end = Lsn{1100};
         c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0 - 10s};
         c.facts.last_task = ha::FinishedTask{
             .id = ha::TaskId{3}, .task = {.kind = TaskKind::stop}, .finished = t0 - 5s};
         c.memory.last_callback_task = ha::TaskId{3};
         c.unreachable("n3");
       },
       "handover-release",
       {"start-task start as-primary"}},
      {"a replica that lacks WAL does not take a lock that was released for a switchover",
       [](Case& c) {
         c.nobody_leads();
         c.cluster().term.holder = NodeName("n2");
         c.cluster().term.released = true;
         c.cluster().failover.leader = NodeName("n2");
         c.cluster().status.optime = Lsn{5000};
         c.answered("n3", 900);
       },
       "race-behind",
       {}},
      {"a member named for a failover during a handover to another one lacks too much to lead",
       [](Case& c) {
         c.nobody_leads();
         c.request("", "n1");
         c.memory.request_seen_at = t0 - 3s;
         c.cluster().term.holder = NodeName("n2");
         c.cluster().term.released = true;
         c.cluster().term.end = c.cluster().status.optime = Lsn{5'000'000};
         c.answered("n3", 5'000'000);
       },
       "race-behind",
       {}},
      {"a member named for a failover while the last leader hung lacks too much to lead",
       [](Case& c) {
         c.nobody_leads();
         c.request("", "n1");
         c.memory.request_seen_at = t0 - 3s;
         c.cluster().status.optime = Lsn{5'000'000};
         c.unreachable("n2");
         c.answered("n3", 5'000'000);
       },
       "race-behind",
       {}},
      {"a member named for a failover while a node led lacks too much although its agent restarted",
       [](Case& c) {
         c.nobody_leads();
         c.request("", "n1");
         c.cluster().failover.led_by = NodeName("n2");
         c.memory.last_leader = NodeName();
         c.cluster().status.optime = Lsn{5'000'000};
         c.unreachable("n2");
         c.answered("n3", 5'000'000);
       },
       "race-behind",
       {}},
      {"a member named for a failover while a node led lacks too much of a leader on promises",
       [](Case& c) {
         c.nobody_leads();
         c.request("", "n1");
         c.cluster().failover.led_by = NodeName("n2");
         c.memory.optime_heard = Lsn{5'000'000};
         c.unreachable("n2");
         c.answered("n3", 5'000'000);
       },
       "race-behind",
       {}},
      {"a member named for its own data leads although a later leader has written more",
       [](Case& c) {
         c.nobody_leads();
         c.request("", "n1");
         c.cluster().failover.led_by = NodeName("n2");
         c.cluster().status.optime = Lsn{5'000'000};
         c.memory.own_history = ha::OwnHistory{.what = "timeline 1 at 0/3E8", .compared_at = t0};
         c.answered("n2", 5'000'000);
         c.answered("n3", 5'000'000);
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"in pause a failover from a leader does not begin once that leader is cut off",
       [](Case& c) {
         c.nobody_leads();
         c.config().pause = true;
         c.request("", "n1");
         c.cluster().failover.led_by = c.cluster().term.holder = NodeName("n2");
         std::erase_if(c.cluster().members,
                       [](const Member& member) { return member.name == NodeName("n2"); });
         c.unreachable("n2");
         c.answered("n3", 1000);
       },
       "race-excluded",
       {}},
      {"the candidate of a handover does not wait for a member named later that lacks commits",
       [](Case& c) {
         c.nobody_leads();
         c.request("", "n3");
         c.memory.request_seen_at = t0 - 3s;
         c.cluster().term.holder = NodeName("n2");
         c.cluster().term.released = true;
         c.cluster().term.end = c.cluster().status.optime = c.node().received = Lsn{5'000'000};
         c.answered("n3", 1000);
         c.unreachable("n2");
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a member that an operator names while there is no leader may lack commits",
       [](Case& c) {
         c.nobody_leads();
         c.request("", "n1");
         c.cluster().term.holder = NodeName("n2");
         c.cluster().term.released = true;
         c.cluster().term.end = c.cluster().status.optime = Lsn{5'000'000};
         c.unreachable("n2");
         c.answered("n3", 5'000'000);
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"a node that has just released the lock leaves it to the other members",
       [](Case& c) {
         c.nobody_leads();
         c.stopped();
         c.memory.last_term = c.cluster().term;
         c.memory.released_at = t0 - 100ms;
       },
       "wait-for-heir",
       {}},
  });
}

TEST_CASE("decide: a lock that may be lost does not count") {
  check({
      {"a failed switchover does not start a primary after its lease has expired (1314)",
       [](Case& c) {
         hand_over_failed(c);
         c.facts.session_valid_until = t0 - 1ms;
       },
       "start-server",
       {"start-task start"}},
      {"a failed switchover does not start a primary while the release of the lock is unanswered "
       "(1248)",
       [](Case& c) {
         hand_over_failed(c);
         c.facts.lock_in_doubt = true;
         c.facts.lock_changed_at = t0 - 1ms;
         c.facts.cluster_stale = true;
       },
       "releasing",
       {"read-cluster"}},
      {"a failed switchover does not start a primary before the store was read again",
       [](Case& c) {
         hand_over_failed(c);
         c.config().synchronous_mode = true;
         c.cluster().sync.leader = NodeName("n1");
         c.facts.write_ended_at = c.cluster().read_started + 1ms;
       },
       "handover-release",
       {}},
      {"a failed switchover does not start a primary on a lease that expires soon",
       [](Case& c) {
         hand_over_failed(c);
         c.facts.session_valid_until = t0 + 1s;
       },
       "restart-in-place",
       {}},
      {"a release that was refused is not repeated before the store was read again (909)",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.config().primary_start_timeout = 0s;
         c.answered("n2", 1000);
         c.answered("n3", 1000);
         c.facts.lock_in_doubt = true;
         c.facts.lock_changed_at = t0 - 1ms;
         c.facts.cluster_stale = true;
       },
       "releasing",
       {"read-cluster"}},
      {"a lock whose release was not answered is bound again so that a late release has no effect",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.facts.lock_in_doubt = true;
         c.facts.lock_changed_at = t0 - 1s;
         c.memory.release_unanswered = c.cluster().leader->version;
       },
       "rebind-lock",
       {"acquire-lock rebind term=3"}},
      {"a crashed primary is not started on a lease that is nearly over",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.facts.session_valid_until = t0 + 1s;
       },
       "restart-in-place",
       {}},
      {"a crashed primary is not started while its lock is being released",
       [](Case& c) {
         c.i_lead();
         c.crashed();
         c.facts.in_flight = {ha::InFlight::release};
       },
       "releasing",
       {}},
  });
}

TEST_CASE("decide: a leader that returns drops a failover that was requested in its absence") {
  auto c = healthy();
  c.i_lead();
  c.cluster().leader.reset();
  c.memory.unlocked_since = t0;
  c.memory.reclaim_until = t0 + 1s;
  c.request("", "n3");
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.served_request == c.cluster().failover.version);
  c.cluster().failover.led_by = NodeName("n1");
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.served_request == dcs::Version{});
}

TEST_CASE("decide: a handover from a full disk continues after a crash if no commit is lost") {
  auto c = healthy();
  c.i_lead();
  c.crashed();
  c.node().flushed = Lsn{1100};
  c.memory.handover = ha::Handover{.candidate = NodeName("n3"), .started = t0, .disk_full = true};
  const auto releases = [&] {
    return effect_of<ha::ReleaseLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr;
  };
  c.answered("n3", 1000);
  CHECK_FALSE(releases());
  c.answered("n3", 1100);
  CHECK(releases());
  c.memory.handover->disk_full = false;
  CHECK_FALSE(releases());
}

TEST_CASE("decide: a failed handover does not cancel a scheduled switchover") {
  auto c = healthy();
  hand_over_failed(c);  // the reason of the failure: there was no guard
  c.cluster().failover.scheduled_at = c.facts.wall + std::chrono::hours(8);
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.served_request == dcs::Version{});
  c.cluster().failover.scheduled_at.reset();
  CHECK(ha::decide(c.id, c.facts, c.memory).memory.served_request == c.cluster().failover.version);
}

TEST_CASE("decide: a switchover keeps one message while the store refuses writes") {
  auto c = healthy();
  c.i_lead();
  c.request("n1", "n3");
  c.memory.published_session = SessionId{};
  c.memory.publish_failed_session = c.facts.session;
  c.memory.published_at = t0 - 100ms;
  const auto summary = [&] { return ha::decide(c.id, c.facts, c.memory).summary; };
  const auto first = summary();
  CHECK(first.starts_with("waiting until the store takes a write"));
  c.answered("n3", 1000);
  CHECK(summary() == first);
  c.facts.store_answers = false;
  c.facts.store_problem = "database space exceeded";
  CHECK(summary() == first);
}

TEST_CASE("decide: a refused switchover says that the candidate has not answered") {
  auto c = healthy();
  c.i_lead();
  c.request("n1", "n3");
  c.facts.asked[NodeName("n3")] = c.memory.request_seen_at = t0 - 1500ms;
  CHECK(ha::decide(c.id, c.facts, c.memory).summary ==
        "switchover refused: n3 has not answered in time");
}

TEST_CASE("decide: a switchover asks a Patroni node again only after its promise has expired") {
  auto c = healthy();
  c.i_lead();
  c.request("n1", "n3");
  c.memory.request_seen_at = t0 - 10s;
  c.answered("n3", 1000, t0 - 9s);
  const auto summary = [&] { return ha::decide(c.id, c.facts, c.memory).summary; };
  c.memory.patroni_bound_until = t0 + 5s;
  CHECK(summary().starts_with("switchover: n3 runs Patroni"));
  c.memory.patroni_bound_until = t0;
  CHECK(summary() == "switchover: asking n3 whether it can lead");
}

TEST_CASE("decide: a switchover without a candidate does not announce the next leader") {
  auto c = healthy();
  c.i_lead();
  c.request("n1", "");
  c.answered("n2", 900);
  c.answered("n3", 1000);
  CHECK(ha::decide(c.id, c.facts, c.memory).summary ==
        "switchover: demoting myself, n3 or another member can lead");
}

TEST_CASE("decide: a switchover keeps one message while the reads of the store fail") {
  auto c = healthy();
  c.i_lead();
  c.request("n1", "n3");
  c.memory.published_session = c.facts.session;
  c.memory.published_at = t0 - 100ms;
  c.facts.read_failed_at = t0 - 10ms;
  const auto summary = [&] { return ha::decide(c.id, c.facts, c.memory).summary; };
  const auto first = summary();
  CHECK(first == "not handing the lock over to n3: this node can't read the store");
  c.answered("n3", 1000);
  CHECK(summary() == first);
  c.facts.store_answers = false;
  CHECK(summary() == first);
}

TEST_CASE("decide: a switchover checks the store by writing the unchanged member key") {
  auto c = healthy();
  c.i_lead();
  c.memory = ha::decide(c.id, c.facts, c.memory).memory;
  c.memory.published_session = c.facts.session;
  c.memory.published_at = t0 - 1s;
  c.request("n1", "n3");
  c.answered("n3", 1000);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  REQUIRE_FALSE(decision.effects.empty());
  CHECK(std::holds_alternative<ha::PublishMember>(decision.effects.back()));
  CHECK(decision.memory.published_session == c.facts.session);
}

TEST_CASE("decide: a switchover waits while the first write of the member key hangs") {
  auto c = healthy();
  c.i_lead();
  c.request("n1", "n3");
  c.answered("n3", 1000);
  c.facts.in_flight = {ha::InFlight::publish};
  c.facts.lock_changed_at = t0 - 2s;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  CHECK(decision.summary.starts_with("waiting until the store takes a write"));
}

TEST_CASE("decide: a paused candidate says why a failover request must be repeated") {
  auto c = healthy();
  c.nobody_leads();
  c.config().pause = true;
  c.request("", "n1");
  c.cluster().failover.led_by = c.cluster().term.holder = NodeName("n2");
  c.unreachable("n2");
  c.answered("n3", 1000);
  const auto summary = ha::decide(c.id, c.facts, c.memory).summary;
  CHECK_MESSAGE(summary.find("made while n2 held the lock") != std::string::npos, summary);
  CHECK(summary.find("applies only if n2 leads again") != std::string::npos);
}

TEST_CASE("decide: the lag limit of a failover counts WAL from after the last heartbeat") {
  auto c = healthy();
  c.nobody_leads();
  c.request("", "n1");
  c.cluster().failover.led_by = NodeName("n2");
  c.unreachable("n2");
  const auto leads = [&] {
    return effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr;
  };
  CHECK_FALSE(leads());
  c.answered("n3", 5'000'000);
  CHECK_FALSE(leads());
  c.answered("n3", 5'000'000).nofailover = true;
  CHECK_FALSE(leads());
  CHECK(std::ranges::any_of(ha::decide(c.id, c.facts, c.memory).effects, [](const auto& effect) {
    const auto* write = std::get_if<ha::WriteKey>(&effect);
    return write != nullptr && write->kind == ha::InFlight::failover;
  }));
  c.config().synchronous_mode = true;
  c.cluster().sync = {.leader = NodeName("n2"), .voters = {NodeName("n3")}, .version = {9, 9}};
  c.answered("n3", 5'000).has_more = true;
  CHECK_FALSE(leads());
  c.answered("n3", 5'000).has_more = false;
  CHECK(leads());
}

TEST_CASE("decide: after a complete handover, a newer timeline does not stop a failover") {
  auto c = healthy();
  c.nobody_leads();
  c.request("", "n1");
  c.facts.has_streamed = true;
  auto& term = c.cluster().term;
  term.holder = c.cluster().failover.led_by = NodeName("n2");
  term.released = true;
  term.end = c.node().last_lsn();
  term.end_timeline = c.node().timeline;
  c.answered("n3", 900).timeline = TimelineId{3};
  CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
}

TEST_CASE("decide: a handover for a full disk does not wait for the routers") {
  auto c = healthy();
  c.i_lead();
  c.memory.disk_full_since = t0 - 11s;
  c.cluster().members[1].home = "its@boot";
  c.answered("n2", 1000);
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* stop = effect_of<ha::StartTask>(decision);
  REQUIRE(stop != nullptr);
  CHECK(stop->task.hold == ha::HoldMode::none);
}
