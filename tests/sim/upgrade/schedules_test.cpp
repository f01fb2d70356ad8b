// Major upgrades in the simulator, with a crash or lost answers of the store in each phase.
//
// SPILO_SEEDS=N runs the seeds 0 to N-1. SPILO_SEED=N runs one seed, and prints its trace.
#include <doctest/doctest.h>
#include <fmt/format.h>

#include <array>
#include <cstdlib>
#include <set>

#include "model/keys.hpp"
#include "sim_agent.hpp"

namespace spilo::test {
namespace {

using upgrade::Phase;

struct UpgradeFault {
  enum class Kind { agent_killed, power_lost, answers_lost, agent_frozen };
  Phase phase;
  Kind kind;
  std::size_t victim;
};
// Each run of this many seeds has each kind in each phase, on the leader and on a replica.
constexpr std::uint64_t upgrade_fault_count = 48;

UpgradeFault upgrade_fault(std::uint64_t number) {
  return {static_cast<Phase>(static_cast<std::uint64_t>(Phase::check) + number % 6),
          static_cast<UpgradeFault::Kind>(number / 6 % 4),
          number / 24 % 2};
}

class UpgradeSchedule final : ServerWatcher {
 public:
  explicit UpgradeSchedule(std::uint64_t seed, UpgradePlant plant = UpgradePlant::none)
      : site_(seed, *this) {
    site_.plant = plant;
    site_.synchronous = rng_.chance(500);
    site_.dcs.on_change([this](const Scope&) { store_changed(); });
    if (std::getenv("SPILO_SEED") != nullptr)
      world_.trace_to([](std::string_view line) { fmt::print("{}\n", line); });
  }
  ~UpgradeSchedule() override {
    for (std::size_t host = 0; host < agents_.size(); ++host) kill_agent(host);
    world_.crash(operator_);
  }

  std::vector<UpgradeFault> faults;
  bool power_lost_at_first_run = false;  // when the new primary has just begun to accept writes
  Phase end() const { return record_.phase(); }

  // Returns the first violation. Empty: there is none.
  std::string run() {
    commit_rows();
    start_agent(0);
    await("a primary", [this] { return server(0).writable(); });
    old_id_ = server(0).data().system_id;
    start_agent(1);
    start_agent(2);
    await("a cluster that can be upgraded", [this] { return may_begin(); });

    boost::asio::co_spawn(world_.executor(operator_),
                          upgrade::begin(keys_, 18, false, keys_.clock().now() + 5s),
                          [](std::exception_ptr, const Result<upgrade::Record>&) {});
    await("the end of the upgrade", [this] { return end() != Phase::none && !record_.runs(); });
    await("a whole cluster of one version", [this] { return pending_ == 0 && is_whole(); });
    const auto before = acknowledged_.size();
    await("a commit", [&] { return acknowledged_.size() > before; });
    return world_.violations().empty() ? "" : world_.violations().front();
  }

 private:
  SimServer& server(std::size_t host) { return site_.machines[host].server; }
  ClusterView view() const { return parse_cluster(site_.dcs.snapshot(site_.scope), TimePoint{}); }

  void start_agent(std::size_t host) {
    if (!agents_[host]) agents_[host].emplace(site_, site_.machines[host]);
  }
  void kill_agent(std::size_t host) {
    agents_[host].reset();
    world_.crash(site_.machines[host].node);
  }
  void commit_rows() {
    for (auto* one : site_.servers.all())
      if (one->writable()) one->commit(++last_row_);
    world_.after(100ms, [this] { commit_rows(); });
  }

  void await(const std::string& what, const std::function<bool()>& holds) {
    for (const auto limit = world_.now() + 5min; world_.violations().empty() && !holds();) {
      if (world_.now() > limit) world_.violation("liveness: waiting in vain for " + what);
      world_.run_until([this] { return !keeps_old_data(); }, 200ms);
      if (!keeps_old_data()) world_.violation("old data: deleted before the new primary has run");
    }
  }

  bool may_begin() const {
    const auto now = view();
    return now.members.size() == 3 && upgrade::obstacles(now).empty() &&
           (!site_.synchronous || now.sync.voters.size() == 2);
  }

  // ---- faults
  void store_changed() {
    const auto entry = site_.dcs.peek(site_.scope, keys::upgrade);
    if (!entry || std::exchange(seen_, entry->version) == entry->version) return;
    const auto before = record_.phase();
    record_ = upgrade::parse_record(*json::parse(entry->value));
    world_.trace("upgrade", fmt::format("phase {} {}", to_text(end()), record_.reason));
    if (end() == Phase::undone && new_primary_ran_)
      world_.violation("rollback: the new primary has run");

    for (const auto& fault : faults) {
      if (fault.kind == UpgradeFault::Kind::answers_lost) {
        if (fault.phase == before || fault.phase == end()) lose_answers(fault.victim);
      } else if (fault.phase == end() && before != end()) {
        // Some phases take milliseconds, and others a second.
        const Duration latest = rng_.chance(500) ? 10ms : 400ms;
        later(rng_.between(Duration{}, latest), [this, fault] { strike(fault); });
      }
    }
  }

  void later(Duration delay, std::function<void()> event) {
    ++pending_;
    world_.after(delay, [this, event] {
      --pending_;
      event();
    });
  }

  // The store has just applied a write, whose answer is now on its way.
  void lose_answers(std::size_t host) {
    auto& link = site_.dcs.link(site_.machines[host].node);
    link.cut = true;
    later(10ms, [&link] { link.cut = false; });
  }

  void strike(UpgradeFault fault) {
    auto& machine = site_.machines[fault.victim];
    const Duration absence = rng_.chance(500) ? 1s : 20s;  // within the lease, or beyond it
    world_.trace(machine.server.name(),
                 fmt::format("fault {} for {} s", static_cast<int>(fault.kind), absence / 1s));
    leader_struck_ = leader_struck_ || fault.victim == 0;

    if (fault.kind == UpgradeFault::Kind::agent_frozen)
      world_.pause(machine.node, absence);
    else
      kill_agent(fault.victim);
    if (fault.kind == UpgradeFault::Kind::power_lost) {
      machine.guard.die();
      machine.server.kill("power lost");
    }
    later(absence, [this, fault] { start_agent(fault.victim); });
  }

  // ---- invariants
  void acknowledged(SimServer&, std::uint64_t row) override { acknowledged_.push_back(row); }

  void became_writable(SimServer& primary) override {
    if (std::ranges::count_if(site_.servers.all(), &SimServer::writable) > 1)
      world_.violation("split brain: " + primary.name() + " is a second primary");
    const auto has = [&](std::uint64_t row) { return primary.data().has_row(row); };
    if ((site_.synchronous || !leader_struck_) && !std::ranges::all_of(acknowledged_, has))
      world_.violation("lost commit: on " + primary.name());

    if (primary.data().system_id != upgraded_id) {
      if (new_primary_ran_) world_.violation("rollback: the old version accepts writes again");
    } else if (!std::exchange(new_primary_ran_, true) && power_lost_at_first_run) {
      later(Duration{}, [this] { strike({Phase::start, UpgradeFault::Kind::power_lost, 0}); });
    }
  }

  void diverged_unnoticed(SimServer& standby, SimServer&) override {
    world_.violation("divergence: on " + standby.name());
  }

  bool keeps_old_data() const {
    if (end() == Phase::none || new_primary_ran_) return true;
    return std::ranges::all_of(site_.machines, [this](const UpgradeMachine& one) {
      return one.server.data().system_id == old_id_ || one.space.old.system_id == old_id_;
    });
  }

  bool is_whole() const {
    const auto& id = end() == Phase::done ? upgraded_id : old_id_;
    return std::ranges::all_of(site_.machines,
                               [&](const UpgradeMachine& one) {
                                 return one.server.data().system_id == id &&
                                        one.space.run.empty() &&
                                        (one.server.writable() || one.server.streaming());
                               }) &&
           view().initialize == id.str();
  }

  UpgradeSite site_;
  SimWorld& world_ = site_.world;
  Rng rng_ = world_.rng().fork("schedule");
  NodeId operator_ = world_.add_node("operator");
  SimStore store_{site_.dcs, operator_, site_.scope};
  ClusterStore keys_{store_, world_.clock(operator_)};
  std::array<std::optional<UpgradingAgent>, 3> agents_;

  upgrade::Record record_;
  dcs::Version seen_;
  SystemId old_id_;
  std::uint64_t last_row_ = 0;
  std::vector<std::uint64_t> acknowledged_;
  int pending_ = 0;  // faults that have not ended
  bool leader_struck_ = false;
  bool new_primary_ran_ = false;
};

std::uint64_t number_in_variable(const char* name, std::uint64_t otherwise) {
  const char* text = std::getenv(name);
  return text == nullptr ? otherwise : std::strtoull(text, nullptr, 10);
}

}  // namespace

TEST_CASE("upgrade schedules: each ends finished or rolled back") {
  const auto first = number_in_variable("SPILO_SEED", 0);
  const auto last = number_in_variable(
      "SPILO_SEED", number_in_variable("SPILO_SEEDS", 2 * upgrade_fault_count) - 1);
  std::set<Phase> ends;
  for (auto seed = first; seed <= last; ++seed) {
    CAPTURE(seed);
    UpgradeSchedule schedule(seed);
    schedule.faults.push_back(upgrade_fault(seed));
    if (seed >= upgrade_fault_count) schedule.faults.push_back(upgrade_fault(Rng(seed).next()));
    CHECK(schedule.run() == "");
    ends.insert(schedule.end());
  }
  if (last - first + 1 >= upgrade_fault_count)
    CHECK((ends.contains(Phase::done) && ends.contains(Phase::undone)));
}

TEST_CASE("upgrade schedules: a new primary that has run is never rolled back") {
  UpgradeSchedule schedule(1);
  schedule.power_lost_at_first_run = true;
  CHECK(schedule.run() == "");
  CHECK(schedule.end() == Phase::done);
}

TEST_CASE("plant: an agent does not notice the first run of the new primary") {
  UpgradeSchedule schedule(1, UpgradePlant::hides_first_run);
  schedule.power_lost_at_first_run = true;
  CHECK(schedule.run() == "rollback: the new primary has run");
}

TEST_CASE("plant: the move to the new cluster deletes the old one") {
  CHECK(UpgradeSchedule(1, UpgradePlant::drops_old_data).run() ==
        "old data: deleted before the new primary has run");
}

}  // namespace spilo::test
