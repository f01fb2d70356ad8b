// spilo-sim: runs real supervisors on virtual time, with random faults. Everything else is
// simulated.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "schedules/fence_schedule.hpp"
#include "schedules/sim_swarm.hpp"
#include "schedules/zone_schedule.hpp"

using namespace spilo;
using namespace spilo::testing;

namespace {

constexpr unsigned jobs_max = 16;

struct Arguments {
  std::uint64_t seeds = 2000;
  std::uint64_t first = 1;
  std::string plant = "none";
  std::size_t nodes = 0;
  std::vector<std::string> faults;
  std::vector<std::string> expect;
  unsigned jobs = std::clamp(std::thread::hardware_concurrency(), 1U, jobs_max);
  bool trace = false;
  bool verbose = false;
  bool keep_going = false;
  std::string fence;  // a synchronous mode; empty: the long schedules
  bool zones = false;
};

struct Totals {
  std::uint64_t runs = 0, failed = 0, steps = 0, faults = 0, promotions = 0, rows = 0, lost = 0,
                fired = 0, requests = 0;
  Duration virtual_time{}, slowest_recovery{};
  std::uint64_t hash = 0xcbf29ce484222325u;

  void add(const SwarmReport& report) {
    ++runs;
    failed += report.failed() ? 1 : 0;
    steps += report.steps;
    faults += report.faults;
    promotions += report.promotions;
    rows += report.acknowledged;
    lost += report.lost;
    fired += report.guard_fired;
    requests += report.requests;
    virtual_time += report.virtual_time;
    slowest_recovery = std::max(slowest_recovery, report.recovery);
    hash = (hash ^ report.hash) * 0x100000001b3u;
  }
};

struct Outcome {
  std::string plan;
  SwarmReport report;
  FenceCounts counts;
};

// Runs a simulation for each seed, several at a time in different threads. Returns the results in
// the order of the seeds. The destructor drops the simulations that have not begun.
class Runs {
 public:
  explicit Runs(const Arguments& args) : args_(args), next_(args.first) {
    if (args.trace) return;
    const auto jobs = std::min<std::uint64_t>(args.jobs, args.seeds);
    for (std::uint64_t i = 0; i < jobs; ++i)
      threads_.emplace_back([this](std::stop_token stop) { work(stop); });
  }

  // Waits for the result of the simulation with this seed. Call this only once for each seed,
  // because the result is removed.
  Outcome wait_for(std::uint64_t seed) {
    // With --trace each line is printed immediately, so only one simulation runs at a time.
    // Otherwise the lines of several simulations would be mixed.
    if (args_.trace) return run(seed);
    std::unique_lock lock(mutex_);
    done_.wait(lock, [&] { return outcomes_.contains(seed); });
    return std::move(outcomes_.extract(seed).mapped());
  }

 private:
  void work(const std::stop_token& stop) {
    while (!stop.stop_requested()) {
      const auto seed = next_++;
      if (seed >= args_.first + args_.seeds) return;
      auto outcome = run(seed);
      const std::lock_guard lock(mutex_);
      outcomes_.emplace(seed, std::move(outcome));
      done_.notify_one();
    }
  }

  Outcome run(std::uint64_t seed) const {
    Outcome outcome;
    const auto nodes = args_.nodes != 0 ? std::optional(args_.nodes) : std::nullopt;
    std::function<void(std::string_view)> sink;
    if (args_.trace) sink = [](std::string_view line) { fmt::print("{}\n", line); };
    const auto announce = [&](const auto& plan) {
      outcome.plan = plan.text();
      if (sink) sink(outcome.plan);
    };
    if (args_.zones) {
      const auto plan = draw_zone_plan(seed, nodes, args_.plant == zone_plant);
      announce(plan);
      outcome.report = run_zone_schedule(plan, outcome.counts, sink);
    } else if (args_.fence.empty()) {
      auto plan = draw_plan(seed, nodes, *parse_plant(args_.plant));
      for (const auto& name : args_.faults) give_fault(plan, name);
      announce(plan);
      outcome.report = run_swarm(plan, sink);
    } else {
      const auto plan = draw_fence_plan(seed, args_.fence, nodes, args_.plant);
      announce(plan);
      outcome.report = run_fence_schedule(plan, outcome.counts, sink);
    }
    // Drop `last_lines`, which is printed only after a failure.
    if (!outcome.report.failed()) outcome.report.last_lines.clear();
    return outcome;
  }

  const Arguments& args_;
  std::atomic<std::uint64_t> next_;
  std::mutex mutex_;
  std::condition_variable done_;
  std::map<std::uint64_t, Outcome> outcomes_;
  // Declared last, because its destructor waits for the threads, which use the other data members.
  std::vector<std::jthread> threads_;
};

void print_failure(std::uint64_t seed, const Outcome& outcome, const Arguments& args) {
  const auto& report = outcome.report;
  if (!args.trace)
    for (const auto& line : report.last_lines) fmt::print("{}\n", line);
  fmt::print("FAILED {}\n", outcome.plan);
  for (const auto& text : report.violations) fmt::print("  {}\n", text);
  std::string faults = args.fence.empty() ? "" : " --fence " + args.fence;
  if (args.zones) faults = " --zones";
  for (const auto& name : args.faults) faults += " --fault " + name;
  fmt::print("  to see all of it: spilo-sim --seeds 1 --seed {} --trace{}{}{}\n",
             seed,
             args.nodes != 0 ? fmt::format(" --nodes {}", args.nodes) : "",
             args.plant != "none" ? " --plant " + args.plant : "",
             faults);
}

}  // namespace

int main(int argc, char** argv) {
  CLI::App app{
      "Runs clusters of real supervisors over a simulated store, PostgreSQL, network and clocks, "
      "with faults drawn from a "
      "seed, and checks that no rule is broken. Equal seeds give equal runs. Exit status: 0 when "
      "nothing was found, 1 when "
      "something was, 2 for bad arguments."};
  Arguments args;
  app.add_option("--seeds", args.seeds, "How many seeds to run")->capture_default_str();
  app.add_option("--seed", args.first, "The first seed")->capture_default_str();
  app.add_option("--nodes", args.nodes, "Nodes of each cluster; drawn from the seed when absent")
      ->check(CLI::Range(1, 9));
  auto* fence = app.add_option("--fence",
                               args.fence,
                               "Run short schedules of failovers in this synchronous mode. They "
                               "check that no acknowledged commit is lost, even without a guard")
                    ->check(CLI::IsMember({"on", "strict", "quorum"}));
  auto* zones =
      app.add_flag(
             "--zones", args.zones, "Run schedules in which whole zones fail, on random layouts")
          ->excludes(fence);
  app.add_option("--plant",
                 args.plant,
                 fmt::format("A mistake to put in: {}. With --fence: {}. With --zones: {}",
                             plant_names(),
                             fmt::join(fence_plant_names(), ", "),
                             zone_plant));
  app.add_option("--fault",
                 args.faults,
                 "A kind of fault that every run is to have, whatever the seed says: pause, "
                 "replace, suspend, … "
                 "(--verbose shows them); may be given more than once")
      ->check([](const std::string& name) {
        SwarmWeights weights;
        return set_weight(weights, name, 1) ? std::string() : "there is no fault named " + name;
      })
      ->excludes(fence, zones);
  app.add_option(
         "--jobs",
         args.jobs,
         "How many seeds to run at a time; the results are the same, in the order of the seeds")
      ->check(CLI::Range(1U, jobs_max))
      ->capture_default_str();
  app.add_flag("--trace", args.trace, "Print everything that happens, one seed after the other");
  app.add_flag("--verbose", args.verbose, "Print each seed's options and result");
  app.add_option("--expect",
                 args.expect,
                 "For --plant: exit with 0 only if the first violation that is found contains this "
                 "text (any, when given more than once), with 1 if another one or none is found");
  app.add_flag("--keep-going", args.keep_going, "Go on after a failure");
  try {
    app.parse(argc, argv);
    const bool known = args.zones ? args.plant == zone_plant
                       : args.fence.empty()
                           ? parse_plant(args.plant).has_value()
                           : std::ranges::count(fence_plant_names(), args.plant) > 0;
    if (!known && args.plant != "none")
      throw CLI::ValidationError("--plant", "there is no plant named " + args.plant);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? 0 : 2;
  }

  std::setvbuf(stdout, nullptr, _IOLBF, 1 << 16);
  const auto started = std::chrono::steady_clock::now();
  Totals totals;
  FenceCounts reached;
  bool found_expected = false;
  Runs runs(args);
  for (std::uint64_t seed = args.first; seed < args.first + args.seeds; ++seed) {
    const auto outcome = runs.wait_for(seed);
    const auto& report = outcome.report;
    totals.add(report);
    for (const auto& [what, count] : outcome.counts) reached[what] += count;
    if (args.verbose && !args.trace) fmt::print("{}\n", outcome.plan);
    if (args.verbose)
      fmt::print("  {} steps, {} faults, {} promotions, {} rows, recovery {:.1f}s, hash {:016x}\n",
                 report.steps,
                 report.faults,
                 report.promotions,
                 report.acknowledged,
                 std::chrono::duration<double>(report.recovery).count(),
                 report.hash);
    if (!report.failed()) continue;
    if (!args.expect.empty()) {
      const auto& first = report.violations.front();
      found_expected = std::ranges::any_of(args.expect, [&](const std::string& text) {
        return first.find(text) != std::string::npos;
      });
      fmt::print(
          "{} with seed {}: {}\n", found_expected ? "found" : "found something else", seed, first);
      break;
    }
    print_failure(seed, outcome, args);
    std::fflush(stdout);
    if (!args.keep_going) break;
  }
  const auto took =
      std::chrono::duration<double>(std::chrono::steady_clock::now() - started).count();
  fmt::print(
      "{} seeds from {} in {:.1f}s: {} failed; {:.1f} virtual hours, {} decisions, {} faults, {} "
      "promotions, {} commits "
      "acknowledged ({} lost where none was promised), {} guards fired, {} requests answered, "
      "slowest recovery {:.1f}s; "
      "hash {:016x}\n",
      totals.runs,
      args.first,
      took,
      totals.failed,
      std::chrono::duration<double>(totals.virtual_time).count() / 3600,
      totals.steps,
      totals.faults,
      totals.promotions,
      totals.rows,
      totals.lost,
      totals.fired,
      totals.requests,
      std::chrono::duration<double>(totals.slowest_recovery).count(),
      totals.hash);
  for (const auto& [what, count] : reached) fmt::print("{:8} {}\n", count, what);
  if (!args.expect.empty()) return found_expected ? 0 : 1;
  return totals.failed == 0 ? 0 : 1;
}
