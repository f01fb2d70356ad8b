// Tests programs of the user that run before a promotion or a stop.
#include "pg/user_programs.hpp"

using namespace spilo;
using namespace spilo::test;
using Role = NodeView::Role;

TEST_CASE("pre_promote decides whether a node is promoted, and before_stop runs before a stop") {
  Bench bench;
  Source source(bench);
  Node b(bench, "n2");
  const auto allowed = bench.directory / "allowed";
  b.options.pre_promote =
      script(bench, "may.sh", "[ -e " + allowed + " ] || { echo not now; exit 1; }");
  b.options.before_stop = script(bench, "drain.sh", "echo drained >> " + allowed);
  b.agent();
  REQUIRE_OK(b.perform(ha::TaskKind::clone, source.a));
  const auto refused = b.perform(ha::TaskKind::promote);
  REQUIRE(refused.has_error());
  CHECK(refused.error().text().find("pre_promote ended with exit status 1") != std::string::npos);
  CHECK(refused.error().text().find("not now") == std::string::npos);
  CHECK(b.logged.find("pre_promote ended with exit status 1: not now") != std::string::npos);
  CHECK(b.observe().role == Role::replica);
  CHECK(b.observe().running());
  REQUIRE_OK(b.stop());
  CHECK(slurp(allowed) == "drained\n");
  REQUIRE_OK(b.perform(ha::TaskKind::start, source.a));
  REQUIRE_OK(b.perform(ha::TaskKind::promote));
  CHECK(b.observe().accepts_writes());
}

TEST_CASE("before_stop may run for as long as the primary's lease allows") {
  Bench bench;
  Source source(bench);
  auto& a = source.a;
  const auto ran = bench.directory / "ran";
  a.options.before_stop = script(bench, "drain.sh", "echo ran >> " + ran + "; sleep 1000");
  a.options.pg_ctl_timeout = std::chrono::minutes(4);
  a.agent();
  REQUIRE(a.observe().accepts_writes());
  const auto begin = steady();
  SUBCASE("some") {
    a.controller->may_write_until(bench.clock.now() + std::chrono::seconds(15));
    REQUIRE_OK(a.stop());
    CHECK(slurp(ran) == "ran\n");
    CHECK(a.logged.find("drain.sh was ended") != std::string::npos);
  }
  SUBCASE("none") {
    a.controller->may_write_until(TimePoint{});
    REQUIRE_OK(a.stop());
    CHECK_FALSE(std::filesystem::exists(ran));
    CHECK(a.logged.find("before_stop is skipped") != std::string::npos);
  }
  CHECK(ms_since(begin) < 120'000);
  CHECK_FALSE(a.server_exists());
}
