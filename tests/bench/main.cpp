// spilo-bench: measures on this machine how long switchovers and failovers with libspilo take.
//
//   spilo-bench --store etcd --rounds 5 --json figures.json
//   spilo-bench --store sqlite --only switchover,postmaster-kill
//   spilo-bench --in-use load,query --mode quorum --phases
//   spilo-bench --store all        four stores one after the other, and a table of them in Markdown
//
// The benchmark starts three nodes and the server of the store. It measures the outage that a
// client sees: the time from the last row that the old primary acknowledged to the first row of the
// new one.
// Absolute times vary on shared machines. So the same run also measures a lower limit, the "floor":
// the time for the same change of the primary with PostgreSQL alone, by hand and without an agent.
// All files are below $TMPDIR, or /tmp without it, so the results depend on the speed of that disk.
#include <fmt/format.h>
#include <stdlib.h>
#include <unistd.h>
#include <CLI/CLI.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <functional>
#include <memory>
#include <thread>

#include "bench.hpp"
#include "cancel.hpp"
#include "client.hpp"
#include "cluster.hpp"
#include "faults.hpp"
#include "idle.hpp"
#include "in_use.hpp"
#include "postgres_alone.hpp"
#include "results.hpp"
#include "store_server.hpp"
#include "support/postgres.hpp"
#include "watches.hpp"

namespace {

using namespace bench;
using spilo::json::Value;

struct Arguments {
  std::vector<std::string> stores = {"etcd"};
  int rounds = 5;
  int idle_seconds = 120;
  std::string json_file;
  std::vector<std::string> only;
  bool keep = false;
  InUseOptions in_use;
};

// Autovacuum is off, because it would soon process the system catalogs of the new cluster, which
// would then not be idle.
constexpr Settings idle_settings{
    .ttl = 30, .loop_wait = 10, .retry_timeout = 10, .autovacuum = false};

class Bench {
 public:
  Bench(const Arguments& arguments, std::string store, std::string programs, std::string directory)
      : arguments_(arguments),
        store_(std::move(store)),
        programs_(std::move(programs)),
        directory_(std::move(directory)) {
    declare_rows();
  }

  void run() {
    if (!arguments_.in_use.conditions.empty()) {
      measure_in_use({arguments_.in_use, arguments_.rounds, store_, programs_, directory_},
                     results_);
      return;
    }

    for (const auto& floor : floors)
      if (wanted(floor.id)) measure_floor(floor);
    for (const auto& fault : faults())
      if (wanted(fault.id) && results_.find(fault.id) == nullptr) measure_outages(fault.settings);
    if (wanted("cancel")) measure_cancellation(store_, arguments_.rounds, results_);
    if (wanted("idle")) measure_idle();
    if (wanted("watches")) measure_watches(store_, arguments_.rounds, results_);
  }
  const std::string& store() const noexcept { return store_; }
  const Results& results() const noexcept { return results_; }

 private:
  // True if this row is to be measured: the user has requested it, or a requested row is compared
  // with it.
  bool wanted(const std::string& id) const {
    if (arguments_.only.empty()) return true;
    return std::any_of(arguments_.only.begin(), arguments_.only.end(), [&](const auto& name) {
      const auto fault = std::find_if(
          faults().begin(), faults().end(), [&](const Fault& f) { return name == f.id; });
      return name == id || (fault != faults().end() && fault->floor == id);
    });
  }

  void declare_rows() {
    for (const auto& floor : floors)
      results_.add({.id = floor.id, .title = std::string("floor: ") + floor.title, .unit = "ms"});
    for (const auto& fault : faults())
      results_.add({.id = fault.id,
                    .title = fault.title,
                    .unit = "ms",
                    .floor = fault.floor,
                    .target = target_of(fault)});
    for (const auto& fault : faults()) {
      const std::string id = fault.id;
      if (fault.blow.server_lives)
        results_.add({.id = id + "-stale",
                      .title = "  " + id + ": rows by the old primary after",
                      .unit = "rows",
                      .target = Target{0, 0},
                      .judged_by_maximum = true});
      results_.add({.id = id + "-lost",
                    .title = "  " + id + ": acknowledged rows lost",
                    .unit = "rows",
                    .target = fault.blow.in_order || fault.settings.mode != "off"
                                  ? std::optional(Target{0, 0})
                                  : std::nullopt,
                    .judged_by_maximum = true});
    }
    const auto idle =
        [&](const char* id, const char* title, const char* unit, std::optional<double> most) {
          results_.add({.id = id,
                        .title = title,
                        .unit = unit,
                        .target = most ? std::optional(Target{0, *most}) : std::nullopt,
                        .judged_by_maximum = true});
        };
    idle("rss", "resident memory a node (RSS), guard included", "MiB", 12);
    idle("pss", "proportional memory a node (PSS)", "MiB", 5);
    idle("processes", "processes a node", "", 2);
    idle("threads", "threads a node, in all", "", 3);
    idle("cpu-leader", "CPU of the leader an idle minute, loop_wait 10", "ms", 15);
    idle("cpu-replica", "CPU of a replica an idle minute", "ms", 15);
    idle("store-calls", "store calls a node and idle minute, ttl 30", "", 8);
    idle("store-writes", "  of them writes", "", 0);
  }

  // If the old leader is dead, the other nodes notice this only when the store frees the lock. This
  // takes up to one ttl, but up to two with Consul. So the target for Consul is higher.
  Target target_of(const Fault& fault) const {
    auto target = fault.target;
    if (!fault.floor[0]) target.plus += (ttls_until_free(store_) - 1) * fault.settings.ttl * 1000.0;
    return target;
  }

  void note(const std::string& id, double value) {
    auto& row = results_.at(id);
    row.samples.push_back(value);
    row.loads.push_back(load_average());
  }

  void tell(const std::string& what, int round, const Outage& outage) const {
    std::fprintf(stderr,
                 "%s",
                 fmt::format("{:<24} {}/{}: {:.0f} ms{}{}\n",
                             what,
                             round,
                             arguments_.rounds,
                             outage.ms,
                             outage.lost > 0 ? fmt::format(", {} rows lost", outage.lost) : "",
                             outage.stale > 0 ? fmt::format(", {} STALE rows", outage.stale) : "")
                     .c_str());
  }

  void measure_floor(const Floor& floor) {
    PostgresAlone alone(directory_ + "/" + floor.id, floor.synchronous);
    for (int round = 1; round <= arguments_.rounds; ++round) {
      if (round > 1) alone.rebuild();
      Client client(programs_ + "/spilo-writer", directory_, alone.conninfos());
      const int old = client.primary();
      (alone.*floor.fail_over)();
      client.await_successor(old, std::chrono::seconds(180));
      const auto outage = client.outage(old);
      note(floor.id, outage.ms);
      tell(floor.id, round, outage);
    }
  }

  void fault_round(Cluster& cluster, const Fault& fault, int round) {
    const std::string id = fault.id;
    int old = 0;
    {
      Client client(programs_ + "/spilo-writer",
                    directory_,
                    cluster.conninfos(),
                    fault.blow.server_lives ? Connections::each : Connections::one);
      old = client.primary();
      fault.blow.inject(cluster, old);
      client.await_successor(old, std::chrono::seconds(180));
      const auto outage = client.outage(old);
      note(id, outage.ms);
      if (fault.blow.server_lives) note(id + "-stale", static_cast<double>(outage.stale));
      note(id + "-lost", static_cast<double>(outage.lost));
      tell(id, round, outage);
    }
    cluster.repair(old, fault.blow.agent_ends);
  }

  // Measures all rows with these settings on one cluster.
  void measure_outages(const Settings& settings) {
    const auto cluster = make_cluster(settings);
    showing_logs(cluster.get(), [&] {
      for (int round = 1; round <= arguments_.rounds; ++round)
        for (const auto& fault : faults())
          if (fault.settings == settings && wanted(fault.id)) fault_round(*cluster, fault, round);
    });
  }

  void measure_idle() {
    const auto cluster = make_cluster(idle_settings);
    std::fprintf(stderr, "idle: waiting for quiet, then %d s\n", arguments_.idle_seconds);
    showing_logs(cluster.get(), [&] {
      const auto figures = watch_idle(*cluster, std::chrono::seconds(arguments_.idle_seconds));
      for (const auto& node : figures.nodes) {
        note("rss", node.rss_mib);
        note("pss", node.pss_mib);
        note("processes", node.processes);
        note("threads", node.threads);
        note(node.leads ? "cpu-leader" : "cpu-replica", node.cpu_ms_per_minute);
      }
      if (!figures.calls) {
        std::fprintf(stderr, "idle: %s counts no calls\n", store_.c_str());
        return;
      }
      const auto per_node = [&](std::int64_t count) {
        return static_cast<double>(count) / 3 / figures.minutes;
      };
      note("store-calls", per_node(figures.calls->total));
      note("store-writes", per_node(figures.calls->writes));
      for (const auto& [method, count] : figures.calls->by_method)
        std::fprintf(stderr, "idle: %s %.1f a node and minute\n", method.c_str(), per_node(count));
    });
  }

  std::unique_ptr<Cluster> make_cluster(const Settings& settings) const {
    return std::make_unique<Cluster>(
        programs_,
        fmt::format("{}/{}-ttl{}", directory_, settings.mode, settings.ttl),
        store_,
        settings);
  }

  // Runs `work`. If it fails, prints the logs of the nodes, because the files are removed
  // afterwards.
  template <class Work>
  void showing_logs(const Cluster* cluster, Work work) const {
    try {
      work();
    } catch (const Failure&) {
      if (cluster != nullptr && stop_asked == 0)
        std::fprintf(stderr, "%s", cluster->logs().c_str());
      throw;
    }
  }

  const Arguments& arguments_;
  std::string store_;
  std::string programs_;
  std::string directory_;
  Results results_;
};

std::string own_directory() {
  return std::filesystem::read_symlink("/proc/self/exe").parent_path().string();
}

void check_programs(const std::string& programs) {
  for (const char* name : {"spilod", "spilo-guard", "spilo-writer"})
    if (::access((programs + "/" + name).c_str(), X_OK) != 0)
      throw Failure(
          fmt::format("{}/{} can't be run by user id {}: build it (target spilo_bench), "
                      "in a directory that PostgreSQL's user may read",
                      programs,
                      name,
                      ::geteuid()));
}

Value as_json(const Arguments& arguments, const Bench& bench, double load_before) {
  auto document = Value::object();
  document.set("store", bench.store());
  document.set("rounds", arguments.rounds);
  document.set("idle_seconds", arguments.idle_seconds);
  document.set("cores", static_cast<int>(std::thread::hardware_concurrency()));
  document.set("load_before", load_before);
  document.set("load_after", load_average());
  document.set("rows", bench.results().as_json());
  return document;
}

// Returns false if the run was interrupted. The results up to then are printed anyway.
bool run_whole(Bench& bench) {
  try {
    bench.run();
    return true;
  } catch (const std::exception&) {
    // Ctrl-C in a terminal also ends the client. So the run can fail because of the missing client
    // before it notices the signal. Do not report this as an error.
    if (stop_asked == 0) throw;
  } catch (const Interrupted&) {
  }
  return false;
}

int measure(const Arguments& arguments, std::ofstream& json) {
  const auto programs = own_directory();
  check_programs(programs);
  for (const auto& store : arguments.stores) check_store(store);
  const auto parent = std::filesystem::temp_directory_path().string();
  auto directory = parent + "/spilo-bench-XXXXXX";
  if (::mkdtemp(directory.data()) == nullptr)
    throw Failure("no directory can be made in " + parent);
  // This object must be declared before all objects that run programs in the directory. Then it
  // removes the directory only after these programs have ended.
  const std::unique_ptr<std::string, std::function<void(std::string*)>> removal(
      &directory, [&](std::string* path) {
        std::error_code ignored;
        if (!arguments.keep) std::filesystem::remove_all(*path, ignored);
      });
  if (arguments.keep) std::fprintf(stderr, "everything is kept in %s\n", directory.c_str());
  std::vector<std::pair<std::string, Results>> measured;
  auto documents = Value::array();
  bool whole = true;
  for (std::size_t i = 0; i < arguments.stores.size() && whole; ++i) {
    const auto load_before = load_average();
    Bench bench(arguments, arguments.stores[i], programs, directory + "/" + arguments.stores[i]);
    whole = run_whole(bench);
    std::printf("three nodes on %s, %d rounds, %u cores, load %.2f before and %.2f after\n\n%s\n",
                bench.store().c_str(),
                arguments.rounds,
                std::thread::hardware_concurrency(),
                load_before,
                load_average(),
                bench.results().table().c_str());
    std::fflush(stdout);
    documents.push(as_json(arguments, bench, load_before));
    measured.emplace_back(bench.store(), bench.results());
  }
  if (measured.size() > 1) std::printf("%s", side_by_side(measured).c_str());
  if (json.is_open()) {
    const auto& all = *documents.as_array();
    const auto text = all.size() == 1 ? spilo::json::dump(all.front(), spilo::json::Style::pretty)
                                      : spilo::json::dump(documents, spilo::json::Style::pretty);
    json << text << "\n";
  }
  if (!whole) throw Interrupted();
  if (std::none_of(
          measured.begin(), measured.end(), [](const auto& one) { return one.second.unsafe(); }))
    return 0;
  std::fprintf(stderr,
               "spilo-bench: two primaries acknowledged rows, or protected rows are lost\n");
  return 2;
}

void add_in_use_options(CLI::App& app, InUseOptions& options) {
  auto* in_use = app.add_option("--in-use",
                                options.conditions,
                                "Measure a database in use instead; `all` omits `saturation`")
                     ->delimiter(',')
                     ->check(CLI::IsMember(condition_names()))
                     ->excludes("--only");
  const auto add = [&](const char* name, auto& value, const char* text) {
    return app.add_option(name, value, text)->needs(in_use)->capture_default_str();
  };

  add("--mode", options.modes, "Synchronous modes")
      ->delimiter(',')
      ->check(CLI::IsMember({"quorum", "strict", "on"}));
  add("--scale", options.size.scale, "Scale of pgbench")->check(CLI::Range(1, 10'000));
  add("--rate", options.size.rate, "Transactions a second")->check(CLI::Range(1, 100'000));
  add("--sessions", options.size.sessions, "Idle sessions of `load`")->check(CLI::Range(0, 900));
  add("--load-seconds", options.size.seconds, "Load before each fault")->check(CLI::Range(1, 3600));
  add("--saturation-seconds", options.saturation_seconds, "Length of `saturation`")
      ->check(CLI::Range(1, 86'400));
  add("--against", options.against, "Also measure the spilod in this directory")
      ->check(CLI::ExistingDirectory)
      ->transform([](const std::string& path) { return std::filesystem::absolute(path).string(); });
  app.add_flag("--no-floor", options.no_floor, "Omit PostgreSQL alone")->needs(in_use);
  app.add_flag("--phases", options.phases, "Print the steps of each outage")->needs(in_use);
}

}  // namespace

int main(int argc, char** argv) {
  CLI::App app(
      "Measures what a client of a three-node cluster notices of switchovers and failures, and "
      "what "
      "an idle node takes, beside the floor of PostgreSQL alone in the same run.",
      "spilo-bench");
  app.footer(
      "Exit status: 0 measured, whatever the figures; 1 something could not be measured; 2 two "
      "primaries acknowledged rows, or protected rows are lost; 130 interrupted.");
  Arguments arguments;
  auto known = store_names();
  known.emplace_back("all");
  app.add_option("--store", arguments.stores, "The store that the nodes use; several: one by one")
      ->delimiter(',')
      ->check(CLI::IsMember(known))
      ->capture_default_str();
  app.add_option("--rounds", arguments.rounds, "How often each outage is measured")
      ->check(CLI::Range(1, 1000))
      ->capture_default_str();
  app.add_option("--idle-seconds", arguments.idle_seconds, "How long the idle nodes are watched")
      ->check(CLI::Range(1, 86'400))
      ->capture_default_str();
  app.add_option("--json", arguments.json_file, "Also write every sample to this file");
  app.add_option("--only", arguments.only, "Rows to measure, with the floor they need")
      ->delimiter(',')
      ->check(CLI::IsMember(row_ids()));
  app.add_flag("--keep", arguments.keep, "Keep logs and data directories");
  add_in_use_options(app, arguments.in_use);
  CLI11_PARSE(app, argc, argv);
  if (std::ranges::find(arguments.stores, "all") != arguments.stores.end()) {
    arguments.stores = store_names();
    if (!has_kubernetes()) std::erase(arguments.stores, "kubernetes");
  }

  struct sigaction stop{};
  stop.sa_handler = [](int) { stop_asked = 1; };
  ::sigaction(SIGTERM, &stop, nullptr);
  ::sigaction(SIGINT, &stop, nullptr);
  ::signal(SIGPIPE, SIG_IGN);
  spilo::test::logs_with_exceptions = false;
  try {
    // Open this file with the rights of the calling user, before become_unprivileged().
    std::ofstream json;
    if (!arguments.json_file.empty()) json.open(arguments.json_file);
    if (!arguments.json_file.empty() && !json) throw Failure("can't write " + arguments.json_file);
    if (!spilo::test::become_unprivileged())
      throw Failure("running as root, and neither user postgres nor nobody can be taken on");
    return measure(arguments, json);
  } catch (const Interrupted&) {
    std::fprintf(stderr, "spilo-bench: interrupted\n");
    return 130;
  } catch (const std::exception& problem) {
    std::fprintf(stderr, "spilo-bench: %s\n", problem.what());
    return 1;
  }
}
