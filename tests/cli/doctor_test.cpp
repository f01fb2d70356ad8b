// tests/integration/doctor.sh plants the mistakes on a real cluster. These are the further cases.
#include "control/inspect/doctor.hpp"

#include <doctest/doctest.h>

#include <algorithm>

namespace spilo::control {

TEST_CASE("doctor: the replication defaults") {
  const auto fixes = [](const char* document, std::size_t members) {
    ClusterView view;
    view.config = parse_dynamic_config(*json::parse(document));
    view.leader.emplace();
    view.members.resize(members);
    view.sync.voters.resize(members - 1);
    std::string out;
    for (const auto& one : findings_of_keys(view)) out += one.fix;
    return out;
  };
  const auto* fresh = R"({"synchronous_mode": "quorum", "synchronous_nofailover": false})";
  const auto* strict =
      R"({"synchronous_mode": "quorum", "synchronous_mode_strict": true, "strict_by_default": true})";

  CHECK(fixes(fresh, 1).empty());
  CHECK(fixes(fresh, 2).empty());
  CHECK(fixes(strict, 3).empty());
  CHECK(fixes(fresh, 3).find("synchronous_mode_strict=true") != std::string::npos);
  CHECK(fixes(strict, 2).find("synchronous_mode_strict=null") != std::string::npos);
  CHECK(fixes(R"({"synchronous_mode": "quorum", "synchronous_mode_strict": true})", 2).empty());
}

TEST_CASE("doctor: why silence_timeout is not armed") {
  ClusterView view;
  view.config = parse_dynamic_config(
      *json::parse(R"({"silence_timeout": "500ms", "synchronous_mode": "quorum"})"));
  view.members.assign(3, Member{.can_fence = true});
  view.sync.gated = true;
  view.sync.voters = {NodeName("n2")};
  const auto finds = [&](const char* result, std::string_view cause) {
    auto answer = json::Value::object().set("findings", json::Value::array());
    answer.set("leader_probe", result);
    const auto found = findings_of_silence(view, {{NodeName("n2"), answer}});
    return found.size() == 1 && found[0].problem.find(cause) != std::string::npos;
  };

  CHECK_FALSE(finds("armed", ""));
  CHECK_FALSE(finds("arming", ""));
  CHECK(finds("interrupted", "probes of the leader have failed"));
  const auto chosen = std::exchange(
      view.config, parse_dynamic_config(*json::parse(R"({"synchronous_mode": "quorum"})")));
  CHECK(finds("off", "Without silence_timeout"));
  view.config->document.set("silence_timeout", 0);
  CHECK_FALSE(finds("off", ""));
  view.config = chosen;
  view.members.back().can_fence = false;
  CHECK(finds("armed", "can't fence"));
  view.members.pop_back();
  CHECK(finds("off", "fewer than three"));
  view.config->silence_timeout = std::chrono::seconds(1);
  CHECK_FALSE(finds("off", ""));
  view.config = chosen;
  view.config->synchronous_mode = false;
  CHECK(finds("off", "asynchronous"));
  view.config->silence_timeout = {};
  CHECK_FALSE(finds("off", ""));
}

TEST_CASE("doctor: each candidate needs a copy of a logical slot") {
  ClusterView view;
  view.config.emplace();
  view.leader.emplace().holder = NodeName("n1");
  for (const char* name : {"n1", "n2", "n3"}) view.members.emplace_back().name = NodeName(name);
  view.members.back().tags.nofailover = true;
  const auto found = [&](const std::string& on_leader, const std::string& on_n2) {
    const auto answer = [](const std::string& slots) {
      return *json::parse(R"({"logical_slots": )" + slots + "}");
    };
    std::string out;
    for (const auto& one : findings_of_slots(
             view, {{NodeName("n1"), answer(on_leader)}, {NodeName("n2"), answer(on_n2)}}))
      out += one.member + (one.level == doctor::Level::not_checked ? "?" : "");
    return out;
  };

  const std::string plain = R"([{"name": "a"}])";
  const std::string failover = R"([{"name": "a", "failover": true}])";
  CHECK(found(plain, "[]") == "");
  CHECK(found(failover, "[]") == "n2");
  CHECK(found(failover, "null") == "n2?");
  CHECK(found(failover, failover) == "n2");  // the slot of a former primary
  CHECK(found(failover, R"([{"name": "a", "synced": true}])") == "");
  view.status.unlisted_slots = {{"a"}};
  CHECK(found(plain, "[]") == "n2");
  view.config->logical_slots = std::exchange(view.status.unlisted_slots, {});
  CHECK(found(plain, plain) == "");
  CHECK(found(plain, R"([{"name": "a", "lost": true}, {"name": "b"}])") == "n2");
}

TEST_CASE("doctor: a member that can't be checked does not pass") {
  const auto reason = [](const Result<Answer>& answer) {
    const auto found = findings_in(answer, NodeName("n2"));
    REQUIRE(found.size() == 1);
    CHECK(found[0].level == doctor::Level::not_checked);
    return found[0].problem;
  };
  CHECK(reason(Error(errc::timed_out)).starts_with("The agent does not answer"));
  CHECK(reason(Answer{421, "this is n3"}).starts_with("The agent does not answer"));
  CHECK(reason(Answer{503, R"({"state": "running"})"}).starts_with("The member runs Patroni"));
  CHECK(findings_in(Answer{200, R"({"findings": []})"}, NodeName("n2")).empty());
}

}  // namespace spilo::control
