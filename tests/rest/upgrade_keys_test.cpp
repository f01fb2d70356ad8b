// Tests the record of a major upgrade, and the keys that change with it.
#include "support/text.hpp"
#include "upgrade_fixture.hpp"

namespace spilo::upgrade {
namespace {

using test::has;
using Cluster = test::Upgradable<test::SimFixture>;

Record read_again(const Record& record) {
  return parse_record(json::parse(dump_record(record)).value());
}

TEST_CASE("upgrade: the store keeps each field of a record as long as it is needed") {
  Record record{.id = "a\"b",
                .to = 18,
                .from = 15,
                .only_check = true,
                .leader = NodeName("n1"),
                .members = {{NodeName("n1"), {true, {"p", "q\nr"}, {"n"}, Report::Data::copied}},
                            {NodeName("n.2"), {false, {}, {}, Report::Data::linked}}},
                .steps = {{Phase::check, WallTime(std::chrono::milliseconds(1'700'000'000'123))},
                          {Phase::start, WallTime(std::chrono::milliseconds(1'700'000'001'456))}},
                .reason = "why",
                .slots = {"n2"},
                .grant = 4,
                .old_id = SystemId("555"),
                .old_checkpoint = {TimelineId{2}, Lsn{1ULL << 40}},
                .new_id = SystemId("777"),
                .new_checkpoint = {TimelineId{3}, Lsn{1ULL << 41}},
                .secret = "the-secret",
                .parts = 3,
                .old_term = "{}",
                .old_sync = "[]",
                .major = 15,
                .former = {SystemId("111")}};
  CHECK(read_again(record) == record);
  CHECK_FALSE(has(json::dump(shown(record)), "the-secret"));
  enter(record, Phase::finish);
  enter(record, Phase::done);
  const auto ended = read_again(record);
  CHECK(ended.secret.empty());
  CHECK(ended.major == 18);
  CHECK((ended.replaced(SystemId("111")) && ended.replaced(SystemId("555"))));
  CHECK_FALSE(ended.replaced(SystemId("777")));
  for (const char* text : {"null", "[]", R"({"to":18})", R"({"steps":[{"phase":"later"}]})"})
    CHECK(parse_record(json::parse(text).value()) == Record());
}

TEST_CASE_FIXTURE(Cluster, "upgrade: each obstacle prevents a run, and names its cure") {
  const std::array<const char*, 3> cases[] = {
      {"config", R"({"pause":true})", "spiloctl resume"},
      {"config", R"({"standby_cluster":{"host":"a"}})", "standby cluster"},
      {"leader", "n2", "no running primary"},
      {"failover", R"({"leader":"n1","member":"n2"})", "spiloctl flush"},
      {"members/n2", R"({"level":2,"state":"running"})", "n2 does not stream"},
      {"members/n1", R"({"state":"running","role":"primary"})", "n1 runs Patroni"}};
  put("failover", "{}");
  for (const auto& [key, value, cure] : cases) {
    const auto before = peek(key);
    put(key, value);
    const auto refused = begin();
    REQUIRE(refused.has_error());
    CHECK(refused.error().is(errc::conflict));
    CHECK_MESSAGE(has(refused.error().detail(), cure), refused.error().detail());
    put(key, before);
  }
  CHECK(begin(99).error().is(errc::invalid_argument));
  CHECK(peek("upgrade") == "(absent)");
  CHECK(begin().value().members.size() == 2);
  CHECK(has(begin().error().detail(), "an upgrade runs"));
}

TEST_CASE("upgrade: an abort works until the new primary may start") {
  for (auto phase = Phase::check; phase <= Phase::done; phase = test::phase_after(phase)) {
    CAPTURE(to_text(phase));
    Cluster cluster;
    cluster.reach(phase);
    const auto ended = cluster.abort();
    const auto wanted = phase == Phase::check  ? Phase::refused
                        : phase < Phase::start ? Phase::undone
                                               : phase;
    CHECK(cluster.record().phase() == wanted);
    CHECK(cluster.peek("initialize") == (phase < Phase::start ? "555" : "777"));
    REQUIRE(ended.has_value() == (phase < Phase::start));
    if (ended.has_error())
      CHECK(ended.error().is(phase == Phase::done ? errc::not_found : errc::conflict));
  }
}

TEST_CASE_FIXTURE(Cluster, "upgrade: a late agent changes neither another phase nor another run") {
  reach(Phase::stop);
  const auto id = record().id;
  CHECK(amend(id, Phase::check, test::entering(Phase::stop)).error().is(errc::conflict));
  REQUIRE(abort().has_value());
  reach(Phase::stop);
  CHECK(amend(id, Phase::stop, test::entering(Phase::convert)).error().is(errc::conflict));
  CHECK(record().phase() == Phase::stop);
}

TEST_CASE_FIXTURE(Cluster, "upgrade: the next run inherits the version and the old identifiers") {
  reach(Phase::done);
  const auto next = begin().value();
  CHECK(next.major == 18);
  CHECK(next.replaced(SystemId("555")));
}

TEST_CASE_FIXTURE(Cluster, "upgrade: the way back restores the keys of the old cluster") {
  put("sync", R"({"leader":"n1","sync_standby":"n2","homes":{"n1":"a","n2":"b"}})");
  reach(Phase::start);
  CHECK(peek("initialize") == "777");
  CHECK(view().sync.homes.empty());
  CHECK(view().sync.names(NodeName("n2")));
  CHECK_FALSE(is_abandoned(record(), view()));
  lose_lock();

  SUBCASE("before the leader's next grant") {
    CHECK(is_abandoned(record(), view()));
    CHECK_FALSE(has(describe(record(), view()), "--abort"));
    const auto term = peek("term");
    REQUIRE(abort().has_value());
    CHECK(peek("term") == term);
  }
  SUBCASE("after that grant") {
    grant_again();
    put("status", R"({"optime":9500})");
    put("history", R"([[1,100,"a"],[2,5000,"upgrade"]])");
    CHECK_FALSE(is_abandoned(record(), view()));
    CHECK(has(describe(record(), view()), "`spiloctl upgrade --abort`"));
    REQUIRE(abort().has_value());
    const auto back = view();
    CHECK(back.term.number == 5);
    CHECK(back.term.system_id == SystemId("555"));
    CHECK(back.term.timeline == TimelineId{2});
    CHECK(back.term.reserved == TimelineId{3});
    CHECK(back.status.optime == Lsn{5000});
    CHECK(back.history.value().size() == 1);
  }
  CHECK(record().phase() == Phase::undone);
  CHECK(record().major == 0);
  CHECK(peek("initialize") == "555");
  CHECK(view().sync.homes.size() == 2);
}

}  // namespace
}  // namespace spilo::upgrade
