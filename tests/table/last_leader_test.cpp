// Table tests of a node's decisions: what a node knows of the last leader, and when this keeps it
// from leading.
#include <doctest/doctest.h>

#include "last_leader_cases.hpp"
#include "model/codec.hpp"

using namespace spilo;
using namespace spilo::tables;

namespace {

// The last leader, n2, was shut down in order, and its WAL ended at position 1000. n1 has WAL only
// up to 900.
void released_with_more(Case& c) {
  all_answer(c);
  c.answered("n3", 800);
  c.node().received = c.node().replayed = Lsn{900};
  c.cluster().term.released = true;
  c.cluster().term.end = Lsn{1000};
}

}  // namespace

TEST_CASE("machine: a restored store does not erase the last leader's pause and position") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto backup = c.cluster();
  backup.status_version = dcs::Version{1, 5};
  auto later = backup;
  later.status_version = dcs::Version{1, 9};
  later.status.paused = NodeName("n2");
  later.status.optime = Lsn{20'000'000};
  machine.step(t0, {}, ha::ClusterRead{later});
  machine.step(t0 + 1s, {}, ha::ClusterRead{backup});
  machine.step(t0 + 2s, {}, ha::ClusterRead{backup});
  CHECK(machine.facts().cluster->status.paused == NodeName("n2"));
  CHECK(machine.facts().cluster->status.optime == Lsn{20'000'000});
}

TEST_CASE("machine: a replica learns from `status` that its lost leader had left the pause") {
  auto c = healthy();
  ha::Machine machine(c.id);
  const NodeName leader("n2");
  auto before = c.cluster();
  before.status_version = dcs::Version{1, 5};
  before.status.paused = leader;
  for (auto& member : before.members) member.pause = true;
  auto after = before;
  after.leader.reset();
  std::erase_if(after.members, [&](const Member& member) { return member.name == leader; });
  after.status_version = dcs::Version{1, 9};
  after.status.paused = NodeName();
  after.status.optime = Lsn{to_int(before.status.optime) + 1};
  bool still_paused = true;
  SUBCASE("the leader has removed its name") {
    still_paused = false;
  }
  SUBCASE("the leader was lost during the pause") {
    after.status.paused = leader;
  }
  SUBCASE("the store was restored from a backup") {
    after.status_version = dcs::Version{1, 2};
  }
  machine.step(t0, {}, ha::ClusterRead{before});
  machine.step(t0 + 1s, {}, ha::ClusterRead{after});
  CHECK(machine.facts().known_members.at(leader).pause == still_paused);
}

TEST_CASE("machine: a release in the backup of the store is not that of the last leader") {
  auto c = healthy();
  ha::Machine machine(c.id);
  auto backup = c.cluster();
  auto later = backup;
  later.term.number = backup.term.number + 1;
  backup.leader.reset();
  backup.term.released = true;
  machine.step(t0, {}, ha::ClusterRead{later});
  machine.step(t0 + 1s, {}, ha::ClusterRead{backup});
  machine.step(t0 + 2s, {}, ha::ClusterRead{backup});
  CHECK_FALSE(machine.facts().cluster->term.released);
}

TEST_CASE("decide: a leader that was lost in pause may go on without a lease") {
  const auto lost_in_pause = [](Case& c) {
    all_answer(c);
    c.facts.known_members[NodeName("n2")].pause = true;
  };
  check({
      {"a replica does not take the lock of a silent leader that was lost in pause",
       lost_in_pause,
       "race-paused",
       {}},
      {"an operator's candidate takes the lock of a silent leader that was lost in pause",
       [&](Case& c) {
         lost_in_pause(c);
         c.request("", "n1");
       },
       "race-by-request",
       {"acquire-lock term=3"}},
      {"a request from before the loss does not say that a leader lost in pause is stopped",
       [&](Case& c) {
         lost_in_pause(c);
         c.request("", "n1");
         c.cluster().failover.led_by = NodeName("n2");
       },
       "race-paused",
       {}},
      {"a replica takes the lock of a leader that was lost in pause if its server is no primary",
       [&](Case& c) {
         lost_in_pause(c);
         c.facts.last_primary_denied_at = t0 - 50ms;
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"an agent without a name may not be the agent of the leader that was lost in pause",
       [&](Case& c) {
         lost_in_pause(c);
         c.answered("n2", 900);
       },
       "race-paused",
       {}},
      {"a replica takes the lock of a leader that was lost in pause if its agent does not lead",
       [&](Case& c) {
         lost_in_pause(c);
         c.answered("n2", 900).named = true;
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica waits for a stopped leader whose agent does not know that the pause is over",
       [&](Case& c) {
         lost_in_pause(c);
         std::erase_if(c.cluster().members, [](const Member& m) { return m.name.str() == "n2"; });
         auto& peer = c.answered("n2", 0);
         peer.reachable = false;
         peer.named = true;
       },
       "race-paused",
       {}},
      {"a replica leaves the lock to a leader that was lost in pause and came back for a moment",
       [&](Case& c) {
         all_answer(c);
         c.cluster().status.paused = NodeName("n2");
         c.facts.known_members[NodeName("n2")].role = "demoted";
       },
       "race-paused",
       {}},
      {"a replica waits for the position of a leader that was lost in pause and starts again",
       [&](Case& c) {
         all_answer(c);
         c.cluster().status.paused = NodeName("n2");
         auto& peer = c.answered("n2", 0);
         peer.reachable = false;
         peer.named = peer.starting = true;
       },
       "acquire-lock",
       {}},
      {"an agent that started after the loss learns from the store that it was in pause",
       [&](Case& c) {
         all_answer(c);
         c.memory.last_leader = NodeName();
         c.facts.known_members.erase(NodeName("n2"));
         c.cluster().status.paused = NodeName("n2");
       },
       "race-paused",
       {}},
      {"what the store says about a pause is void once another node has led",
       [&](Case& c) {
         all_answer(c);
         c.facts.known_members.erase(NodeName("n2"));
         c.cluster().status.paused = NodeName("n3");
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a leader stays fenced until the store shows that it knows of the pause",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.facts.session_valid_until = t0 - 1s;
       },
       "lease-over",
       {"kill-server: the lease has expired"}},
      {"a leader writes the begin of a pause to the store immediately",
       [](Case& c) {
         c.i_lead();
         c.config().pause = true;
         c.memory.status_at = t0 - 100ms;
         c.memory.status_version = {13, 70};
       },
       "keep-lock",
       {R"(write status={"optime":1000,"slots":{"n1":1000,"n2":1000,"n3":1000},)"
        R"("retain_slots":["n1","n2","n3"],"paused":"n1"} fenced)"}},
      {"a leader that can't log in to its server writes the end of a pause to the store",
       [](Case& c) {
         c.i_lead();
         c.cluster().status.paused = c.id.node;
         c.node().problem = "password authentication failed";
       },
       "keep-lock",
       {R"(write status={"optime":1000} fenced)"}},
      {"a leader whose server hangs writes the end of a pause to the store",
       [](Case& c) {
         c.i_lead();
         c.cluster().status.paused = c.id.node;
         c.node().process = NodeView::Process::hung;
       },
       "server-hung",
       {"probe n2", "probe n3", R"(write status={"optime":1000} fenced)"}},
      {"a replica does not take the lock of a leader that was lost in pause during its promotion",
       [&](Case& c) {
         lost_in_pause(c);
         c.facts.known_members[NodeName("n2")].role = "promoted";
       },
       "race-paused",
       {}},
      {"a replica takes the lock of a leader that was lost in pause if it was no primary before",
       [&](Case& c) {
         lost_in_pause(c);
         c.facts.known_members[NodeName("n2")].role = "demoted";
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
  });
}

TEST_CASE("decide: a leader that is still fenced in a pause asks for promises") {
  auto c = healthy();
  c.i_lead();
  c.config().pause = true;
  c.facts.store_answers = false;
  c.facts.session_valid_until = t0 + 3s;
  CHECK(effect_of<ha::AskFailsafe>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  c.cluster().status.paused = c.id.node;
  CHECK(effect_of<ha::AskFailsafe>(ha::decide(c.id, c.facts, c.memory)) == nullptr);
}

TEST_CASE("decide: the replicas find a leader whose address has changed") {
  auto c = healthy();
  c.cluster().term.conn_url = "postgres://10.0.0.9:5432/postgres";
  SUBCASE("the leader notes its address during a pause") {
    c.i_lead();
    c.config().pause = true;
    CHECK(effect_of<ha::AcquireLock>(ha::decide(c.id, c.facts, c.memory)) != nullptr);
  }
  SUBCASE("a replica also asks the server from which it streams") {
    all_answer(c);
    c.facts.last_primary_asked_at = TimePoint{};
    const auto decision = ha::decide(c.id, c.facts, c.memory);
    const auto* question = effect_of<ha::AskLastPrimary>(decision);
    REQUIRE(question != nullptr);
    CHECK(question->followed);
  }
}

TEST_CASE("decide: the promotion of a standby cluster can outlive its agent and its guard") {
  auto c = healthy();
  all_answer(c);
  c.cluster().term.follows_outside = true;
  c.facts.last_primary_led_at = t0;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-outlived");
}

TEST_CASE("decide: a promotion can outlive its agent and its guard") {
  const auto stands_by = [](Case& c) {
    all_answer(c);
    remove(c.cluster(), "n2");
    c.cluster().term.reserved = TimelineId{3};
    c.facts.last_primary_denied_at = t0 - 50ms;
  };
  check({
      {"a replica waits for a standby whose grant has reserved a timeline that has not begun",
       stands_by,
       "race-outlived",
       {}},
      {"a replica does not wait for such a standby if its agent says that it is not promoted",
       [&](Case& c) {
         stands_by(c);
         c.answered("n2", 900);
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica does not wait for such a standby if it got its grant as a primary",
       [&](Case& c) {
         stands_by(c);
         c.cluster().term.keeps_timeline = true;
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a replica does not wait for such a standby once it has been stopped",
       [&](Case& c) {
         stands_by(c);
         c.facts.last_primary_instead = "its address refuses the connection";
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
  });
}

TEST_CASE(
    "decide: a leader that releases the lock in pause stays named while it can be a primary") {
  auto c = healthy();
  NodeName named;
  SUBCASE("the server is down, and a person can start it as a primary") {
    c.i_lead();
    c.stopped();
    named = c.id.node;
  }
  SUBCASE("a person has made it a replica") {
    c.lead("n1", "s1");
  }
  c.config().pause = true;
  c.cluster().status.paused = c.id.node;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  const auto* release = effect_of<ha::ReleaseLock>(decision);
  REQUIRE(release != nullptr);
  CHECK(codec::parse_status(release->status).optime == Lsn{1000});
  CHECK(codec::parse_status(release->status).paused == named);
}

TEST_CASE("decide: an orderly release records the end of the log") {
  check({
      {"a replica that lacks WAL leaves a lock that was released in order to the others",
       released_with_more,
       "race-behind",
       {}},
      {"a replica that lacks WAL within the limit takes a lock that was released in order after "
       "one ttl",
       [](Case& c) {
         released_with_more(c);
         c.memory.unlocked_since = t0 - c.config().timing.ttl;
         c.facts.last_primary_asked_at = t0;
         c.node().observed_at = t0;
       },
       "acquire-lock",
       {"acquire-lock term=3"}},
      {"a node that `failsafe` does not list does not take a released lock by itself",
       [](Case& c) {
         all_answer(c);
         c.cluster().term.released = true;
         c.cluster().failsafe->erase(c.id.node);
       },
       "race-excluded",
       {}},
      {"without failsafe mode a node without a slot at the last leader does not take a released "
       "lock",
       [](Case& c) {
         released_with_more(c);
         c.config().failsafe_mode = false;
         c.memory.unlocked_since = t0 - c.config().timing.ttl;
         c.facts.last_primary_asked_at = c.node().observed_at = t0;
         c.cluster().status.slots = {{"n2", Lsn{1000}}, {"n3", Lsn{800}}};
       },
       "race-excluded",
       {}},
  });
}

TEST_CASE("decide: failsafe_mode beside nodes that have it off by default") {
  check({
      {"a leader writes failsafe_mode to a configuration that lacks it",
       [](Case& c) {
         c.i_lead();
         c.failsafe_mode_is_stored = false;
         c.config().document = json::Value::object().set("ttl", 30);
       },
       "keep-lock",
       {R"(write config={"ttl":30,"failsafe_mode":true} fenced)"}},
      {"a leader asks for no promises before the stored configuration has failsafe_mode",
       [](Case& c) {
         c.i_lead();
         c.failsafe_mode_is_stored = false;
         c.config().document = json::Value::object().set("ttl", 30);
         c.facts.store_answers = false;
         c.facts.session_valid_until = t0 + 3s;
       },
       "keep-lock",
       {}},
      {"a node that sees another leader gives no promise to the one before",
       [](Case& c) {
         c.lead("n3", "s3");
         c.node().upstream = "10.0.0.3:5432";
         c.facts.failsafe_questions = {{NodeName("n2"), {}, 3, {}, 9}};
       },
       "secondary",
       {"reply 500 n3 has led since"}},
  });
}

TEST_CASE("machine: a Patroni leader does not change `term`") {
  Reader reader;
  auto view = healthy().cluster();
  view.term.holder = NodeName("n1");
  view.term.reserved = TimelineId{5};  // its promotion failed
  view.term.released = true;
  reader.read(view);
  CHECK(reader.machine.memory().last_leader == NodeName("n2"));
  view.leader.reset();
  reader.read(view);
  const auto& term = reader.machine.facts().cluster->term;
  CHECK(term.holder == NodeName());
  CHECK_FALSE(term.released);
  CHECK(term.number == view.term.number);
  CHECK(term.reserved == TimelineId{5});
}

TEST_CASE("machine: `term` is outdated if its holder leads with Patroni now") {
  struct Row {
    const char* home;
    Duration ttl;
    const char* holder;
  };
  // The first release of libspilo writes neither `home` nor the ttl.
  for (const auto& row : {Row{"its@boot", 10s, "n2"}, Row{"", 10s, ""}, Row{"", 0s, "n2"}}) {
    CAPTURE(row.home);
    CAPTURE(row.holder);
    Reader reader;
    auto view = healthy().cluster();
    view.term.reserved = TimelineId{2};
    view.term.ttl = row.ttl;
    view.members[1].home = row.home;
    reader.read(view);
    view.leader.reset();
    reader.read(view);
    CHECK(reader.machine.facts().cluster->term.holder == NodeName(row.holder));
  }
}

TEST_CASE("machine: a primary that has never answered lives if its WAL still arrives") {
  for (const bool arrives : {false, true}) {
    CAPTURE(arrives);
    auto c = healthy();
    c.nobody_leads();
    c.node().streaming = true;
    ha::Machine machine(c.id);
    machine.step(t0 - 1min, {}, ha::GuardReady{.ready = true});
    c.cluster().members.erase(c.cluster().members.begin() + 1);
    look(machine, c, t0);
    if (arrives) c.node().received = Lsn{to_int(c.node().received) + 100};
    look(machine, c, t0 + 1s);
    machine.step(t0 + 1s, {}, ha::LastPrimaryAnswered{});
    CHECK((machine.facts().last_primary_led_at != TimePoint{}) == arrives);
  }
}

TEST_CASE("machine: a late silence of the last primary counts only after another late one") {
  auto c = healthy();
  c.nobody_leads();
  c.node().streaming = false;
  c.cluster().members.erase(c.cluster().members.begin() + 1);
  ha::Machine machine(c.id);
  machine.step(t0 - 1min, {}, ha::GuardReady{.ready = true});
  look(machine, c, t0);
  look(machine, c, t0 + 100ms);
  const auto asks_again = [&](TimePoint at) {
    const auto decision = machine.step(at, {}, ha::LastPrimaryAnswered{});
    return effect_of<ha::AskLastPrimary>(decision) != nullptr;
  };
  SUBCASE("each question is slow") {
    CHECK(asks_again(t0 + 2200ms));
    CHECK_FALSE(asks_again(t0 + 4300ms));
  }
  SUBCASE("the agent was frozen during its second question") {
    CHECK_FALSE(asks_again(t0 + 300ms));
    const auto second = machine.step(t0 + 2200ms, {}, ha::GuardReady{.ready = true});
    REQUIRE(effect_of<ha::AskLastPrimary>(second) != nullptr);
    CHECK(asks_again(t0 + 4300ms));
  }
}

TEST_CASE("machine: a silent primary lives for as long as our replica streams from it") {
  for (const bool streams : {false, true}) {
    CAPTURE(streams);
    auto c = healthy();
    c.nobody_leads();
    c.node().streaming = streams;
    ha::Machine machine(c.id);
    machine.step(t0 - 1min, {}, ha::GuardReady{.ready = true});
    look(machine, c, t0);
    look(machine, c, t0 + 1s);
    ha::LastPrimaryAnswered answer;
    answer.leads = true;
    machine.step(t0 + 1s, {}, answer);
    REQUIRE(machine.facts().last_primary_led_at != TimePoint{});
    machine.step(t0 + 5min, {}, ha::LastPrimaryAnswered{});
    CHECK((machine.facts().last_primary_led_at != TimePoint{}) == streams);
  }
}

TEST_CASE("machine: another machine with our name can be the last leader") {
  Reader reader;
  auto view = *healthy().facts.cluster;
  reader.read(view);
  view.leader->holder = view.term.holder = NodeName("n1");
  view.leader->session = SessionId("of the other machine");
  ++view.term.number;
  reader.read(view);
  CHECK(reader.machine.memory().last_leader == NodeName());  // `term` tells its address
}

// A person may have moved the data, and started the server where this agent does not see it.
TEST_CASE("decide: a leader without data does not record the end of a pause") {
  auto c = healthy();
  c.i_lead();
  c.nobody_leads();
  c.memory.last_leader = NodeName();
  c.memory.was_primary = false;
  c.cluster().status.paused = c.id.node;
  c.node() = NodeView{};
  c.node().observed_at = t0 - 50ms;
  SUBCASE("its data directory is empty") {
    c.node().data_dir = NodeView::DataDir::empty;
  }
  SUBCASE("its data directory is unusable") {
    c.node().data_dir = NodeView::DataDir::unusable;
  }
  bool written = false;
  const auto decision = ha::decide(c.id, c.facts, c.memory);
  for (const auto& effect : decision.effects) {
    const auto* order = std::get_if<ha::WriteKey>(&effect);
    if (order != nullptr && order->kind == ha::InFlight::status) written = true;
  }
  CHECK_FALSE(written);
}

TEST_CASE("decide: an old release does not show that the last leader's server is still stopped") {
  auto c = healthy();
  c.nobody_leads();
  auto& term = c.cluster().term;
  term.holder = NodeName("n2");
  term.released = true;
  term.end = c.cluster().status.optime = c.node().last_lsn();
  term.end_timeline = c.node().timeline;
  c.node().streaming = false;
  c.facts.last_primary_asked_at = TimePoint{};
  c.unreachable("n2");
  c.answered("n3", 900);
  const auto decide = [&c] { return ha::decide(c.id, c.facts, c.memory); };
  CHECK(effect_of<ha::AcquireLock>(decide()) != nullptr);
  c.memory.unlocked_since = t0 - 1min - 50ms;
  CHECK(effect_of<ha::AcquireLock>(decide()) == nullptr);
  CHECK(effect_of<ha::AskLastPrimary>(decide()) != nullptr);
  // That server has answered as a primary. Its agent has ended it since, and starts it as a replica.
  c.facts.last_primary_affirmed_at = t0 - 5s;
  c.facts.last_primary_asked_at = c.facts.last_primary_denied_at = t0 - 50ms;
  c.facts.peers[NodeName("n2")].answered = c.facts.peers[NodeName("n2")].starting = true;
  c.memory.compared_since = t0 - 1min;
  CHECK_MESSAGE(decide().summary.find("has not told the end") != std::string::npos,
                decide().summary);
  // This agent has not seen that server as a primary, so only its position shows the new commits.
  c.facts.last_primary_affirmed_at = TimePoint{};
  CHECK(effect_of<ha::AcquireLock>(decide()) != nullptr);
  c.answered("n2", 5000);
  CHECK_MESSAGE(decide().summary.find("has written WAL") != std::string::npos, decide().summary);
}

TEST_CASE("decide: WAL after the release of the lock does not make a replica complete") {
  auto c = healthy();
  c.config().synchronous_mode = true;
  c.cluster().sync.leader = NodeName("n2");
  c.cluster().sync.voters = {NodeName("n3")};
  c.nobody_leads();
  auto& term = c.cluster().term;
  term.released = true;
  term.end = c.node().last_lsn();
  term.end_timeline = c.node().timeline;
  c.node().streaming = false;
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "acquire-lock");
  c.node().received = c.node().replayed = Lsn{1200};
  CHECK(ha::decide(c.id, c.facts, c.memory).rule == "race-synchronous");
}
