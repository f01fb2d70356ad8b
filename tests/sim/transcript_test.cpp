// Runs the stories in transcripts/, and compares the decisions with these files. SPILO_REWRITE=1
// writes the decisions into the files, and keeps their explanations.
#include <fmt/format.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "cluster_bench.hpp"
#include "model/keys.hpp"

using namespace spilo;
using namespace spilo::test;

namespace {

// Whether the effect changes who may commit. Other effects only gather facts or keep records.
bool is_step_of_protocol(const ha::Effect& effect) {
  if (const auto* write = std::get_if<ha::WriteKey>(&effect))
    return write->kind == ha::InFlight::sync;
  if (const auto* start = std::get_if<ha::StartTask>(&effect))
    return start->task.kind != ha::TaskKind::reload;
  return std::holds_alternative<ha::AcquireLock>(effect) ||
         std::holds_alternative<ha::ReleaseLock>(effect) ||
         std::holds_alternative<ha::EraseKey>(effect) ||
         std::holds_alternative<ha::KillServer>(effect) ||
         std::holds_alternative<ha::SetSyncNames>(effect) ||
         std::holds_alternative<ha::AskFailsafe>(effect);
}

// Three nodes in strict quorum mode, of which n1 leads.
class Story : public Simulation {
 public:
  explicit Story(const char* file)
      : Simulation(in_quorum_mode()),
        file_(std::filesystem::path(SPILO_TRANSCRIPTS) / file),
        last_rules_(size()) {
    stored_ << std::ifstream(file_).rdbuf();
    restart_after = 0s;
    start_agent(0);
    REQUIRE(world().run_until([&] { return leader().has_value(); }, 1min));
    start_all();
    REQUIRE(run_until_healthy(1min));
    world().run_for(30s);
    began_ = world().now();
    on_decision = [this](std::size_t host, const ha::Decision& decision) { note(host, decision); };
  }

  // Takes over the file's next explanation, which is a block of lines that begin with #.
  void explain() {
    if (!text_.empty()) text_ += '\n';
    std::string line;
    while (stored_.peek() != '#') REQUIRE(std::getline(stored_, line).good());
    while (stored_.peek() == '#' && std::getline(stored_, line)) text_ += line + '\n';
  }
  void until(const std::function<bool()>& done) { REQUIRE(world().run_until(done, 1min)); }
  void until_commits() {
    const auto since = world().now();
    until([&] { return commits().last_acknowledged() > since; });
  }
  bool is_locked() { return dcs().peek(scope(), keys::leader).has_value(); }

  void check() {
    check_clean(*this);
    CHECK(commits().lost_count() == 0);
    if (std::getenv("SPILO_REWRITE") != nullptr)
      std::ofstream(file_) << text_;
    else
      CHECK(text_ == stored_.str());
  }

 private:
  static Options in_quorum_mode() {
    auto chosen = test::options(1);
    chosen.synchronous_mode = "quorum";
    chosen.synchronous_mode_strict = true;
    chosen.watch_has_values = true;
    return chosen;
  }

  // Shows a decision if it takes a step, or if a node begins to wait for another reason.
  void note(std::size_t host, const ha::Decision& decision) {
    std::string steps;
    for (const auto& effect : decision.effects)
      if (is_step_of_protocol(effect)) steps += fmt::format("{:12}{}\n", "", ha::to_text(effect));
    const bool is_routine = decision.outcome == ha::Outcome::idle || decision.rule == "observing" ||
                            decision.rule == "task-running";
    if (steps.empty() && (is_routine || decision.rule == last_rules_[host])) return;
    last_rules_[host] = decision.rule;
    text_ += fmt::format("{:5.2f} {}  {}: {}\n{}",
                         in_seconds(world().now() - began_),
                         name(host),
                         decision.rule,
                         decision.summary,
                         steps);
  }

  std::filesystem::path file_;
  std::stringstream stored_;
  TimePoint began_{};
  std::vector<std::string_view> last_rules_;
  std::string text_;
};

}  // namespace

TEST_CASE("transcript: a switchover") {
  Story story("switchover.txt");
  story.explain();
  story.request_switchover("n1", "n2");
  story.until([&] { return !story.is_locked(); });
  story.explain();
  story.until([&] { return story.leader() == 1U; });
  story.explain();
  REQUIRE(story.run_until_healthy(1min));
  story.world().run_for(5s);
  story.check();
}

TEST_CASE("transcript: a lost machine") {
  Story story("lost_machine.txt");
  story.explain();
  isolate(story, 0);  // no kernel is left to refuse connections
  story.kill_host(0);
  story.until([&] { return !story.is_locked(); });
  story.explain();
  story.until([&] { return story.is_locked(); });
  story.explain();
  story.until_commits();
  story.world().run_for(5s);
  story.explain();
  story.heal();
  story.start_agent(0);
  REQUIRE(story.run_until_healthy(1min));
  story.world().run_for(5s);
  story.check();
}

TEST_CASE("transcript: a store outage") {
  Story story("store_outage.txt");
  story.explain();
  story.dcs().set_down(SimDcs::Down::refusing);
  story.until([&] { return !story.is_locked(); });
  story.explain();
  story.world().run_for(5s);
  story.until_commits();
  story.explain();
  story.dcs().set_down(SimDcs::Down::no);
  story.until([&] { return story.leader() == 0U; });
  story.world().run_for(5s);
  CHECK(story.promotions() == 1);
  story.check();
}
