// Tests on virtual time how the status page asks the members.
#include "status_page/survey.hpp"

#include <doctest/doctest.h>

#include <deque>

#include "rest/status_json.hpp"
#include "support/run_simulated.hpp"

namespace spilo::page {
namespace {

using namespace std::chrono_literals;

struct Surveyed {
  Surveyed() { list({"n1", "n2"}); }
  ~Surveyed() {
    world.run_until([this] { return calls->idle(); }, 1h);
  }
  void list(std::initializer_list<const char*> names) {
    auto status = std::make_shared<PublicStatus>();
    status->identity.node = NodeName("n1");
    status->cluster.emplace();
    for (const char* name : names) status->cluster->members.emplace_back().name = NodeName(name);
    board.publish(status);
  }
  Async<net::HttpResponse> get(NodeName name, std::string, std::string target, TimePoint deadline) {
    const bool second = name.str() == "n2";
    if (second) ++questions;
    if (second && silent) {
      co_await sleep_until(clock, deadline);
      co_return Error(errc::timed_out, "no answer");
    }
    std::string body = R"({"state": "running", "spilo": {}})";
    if (second && !other_answer.empty()) body = other_answer;
    if (target.starts_with("/why"))
      body = json::dump(rest::why_json(*board.get(), records, std::stoull(target.substr(11))));
    co_return net::HttpResponse(200, net::HttpHeaders(), body);
  }
  void decide(const char* rule) {
    auto& record = records.emplace_back();
    record.sequence = records.size();
    record.wall = clock.wall_now();
    record.rule = rule;
  }
  // Returns how long a browser has waited.
  boost::asio::awaitable<Duration> request(Duration after) {
    co_await sleep_until(clock, clock.now() + after);
    const auto began = clock.now();
    co_await survey.update();
    co_return clock.now() - began;
  }
  Duration browse(Duration after = 500ms) {
    return test::run_simulated(world, node, request(after));
  }
  Report second() const { return survey.reports().at(1); }
  std::string rules() const {
    std::string out;
    for (const auto& decision : second().decisions) out += decision.rule;
    return out;
  }

  testing::SimWorld world{1};
  testing::NodeId node = world.add_node("n1");
  Clock& clock = world.clock(node);
  StatusBoard board;
  std::shared_ptr<CallSet> calls = std::make_shared<CallSet>(
      world.executor(node), [](std::exception_ptr) { FAIL_CHECK("a call has thrown"); }, [] {});
  Survey survey{clock, board, *calls, std::bind_front(&Surveyed::get, this)};
  std::deque<DecisionRecord> records;
  int questions = 0;  // to n2
  bool silent = false;
  std::string other_answer;
};

TEST_CASE_FIXTURE(Surveyed, "survey: the questions do not grow with the number of requests") {
  browse();
  const auto end = clock.now() + 4s;
  while (clock.now() < end) browse(1ms);
  CHECK(questions >= 2 * 10);
  CHECK(questions <= 2 * 12);
  const int before = questions;
  world.run_until([] { return false; }, 1h);
  CHECK(questions == before);
  CHECK(calls->idle());
}

TEST_CASE_FIXTURE(Surveyed, "survey: a silent member does not delay the answer") {
  browse();
  silent = true;
  for (int i = 0; i < 20; ++i) CHECK(browse() < 300ms);
  CHECK(second().status.is_null());
  CHECK(second().problem == "no answer");
}

TEST_CASE_FIXTURE(Surveyed, "survey: a cancelled question to a silent member ends at once") {
  browse();
  silent = true;
  browse();
  REQUIRE(!calls->idle());
  const int before = questions;
  const auto began = clock.now();
  calls->cancel_all();
  world.run_until([this] { return calls->idle(); }, 1h);
  CHECK(clock.now() - began < 100ms);
  CHECK(questions == before);
}

TEST_CASE_FIXTURE(Surveyed, "survey: an old report is never shown as the present one") {
  browse();
  silent = true;
  browse(1min);
  CHECK(second().status.is_null());
}

TEST_CASE_FIXTURE(Surveyed, "survey: another program or node does not count as the member") {
  for (const char* answer : {"<html>", R"({"state": "running", "patroni": {"name": "n9"}})"}) {
    other_answer = answer;
    browse();
    CHECK(second().status.is_null());
    CHECK(!second().problem.empty());
  }
}

TEST_CASE_FIXTURE(Surveyed, "survey: decisions outlive their agent, and none is repeated") {
  for (const char* rule : {"a", "b", "c"}) {
    decide(rule);
    browse();
  }
  records.back().last_sentence = "for 3 s";
  browse();
  CHECK(rules() == "abc");
  CHECK(second().decisions.back().last_sentence == "for 3 s");
  records.clear();
  decide("d");
  browse();
  browse();
  CHECK(rules() == "abcd");

  list({"n1"});
  const int before = questions;
  browse();
  CHECK(questions == before);
  CHECK(!second().listed);
  CHECK(rules() == "abcd");
  browse(40min);
  browse(40min);
  CHECK(survey.reports().size() == 1);
}

}  // namespace
}  // namespace spilo::page
