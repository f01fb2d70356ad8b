// Major upgrades in the simulator, with a crash or lost answers of the store in each phase. Some keep
// n3 on the old version, and then roll back or finalize.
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
  enum class Kind { agent_killed, power_lost, answers_lost, agent_frozen, cut_off };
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

constexpr std::array phases_with_kept = {Phase::convert,
                                         Phase::link,
                                         Phase::start,
                                         Phase::done,
                                         Phase::rollback_check,
                                         Phase::rollback_stop,
                                         Phase::rolled_back};
constexpr std::uint64_t kept_fault_count = phases_with_kept.size() * 5 * 3;

UpgradeFault fault_with_kept(std::uint64_t number) {
  return {phases_with_kept[number % 7],
          static_cast<UpgradeFault::Kind>(number / 7 % 5),
          number / 35 % 3};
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
  enum class Choice { none, rollback, finalize };  // none: no member is kept
  Choice choice = Choice::none;
  std::function<void()> while_open = [] {};
  Phase end() const { return record_.phase(); }

  // Returns the first violation. Empty: there is none.
  std::string run() {
    site_.failsafe = choice != Choice::none && (rng_.chance(500) || site_.failsafe);
    commit_rows();
    start_agent(0);
    await("a primary", [this] { return server(0).writable(); });
    old_id_ = server(0).data().system_id;
    start_agent(1);
    start_agent(2);
    await("a cluster that can be upgraded", [this] { return may_begin(); });

    order(upgrade::begin(keys_, 18, false, soon(), NodeName(choice == Choice::none ? "" : "n3")));
    await("the end of the upgrade", [this] { return end() != Phase::none && !record_.runs(); });
    if (record_.has_way_back()) end_choice();
    await("a whole cluster of one version", [this] { return pending_ == 0 && is_whole(); });
    await_commit();
    return world_.violations().empty() ? "" : world_.violations().front();
  }

  // ---- what can happen while the choice is open
  void use_failsafe() { site_.failsafe = true; }
  void outlive_store() {
    pass(15s);
    site_.dcs.set_down(SimDcs::Down::refusing);
    pass(40s);
    if (!server(0).writable()) world_.violation("failsafe: the primary has stopped");
    site_.dcs.set_down(SimDcs::Down::no);
  }
  // Only the kept member is left, so no leader confirms its stop.
  void lose_new_version() {
    for (const std::size_t host : {0U, 1U})
      strike({Phase::done, UpgradeFault::Kind::power_lost, host}, 2min);
  }
  // The leader goes on with the promise of n2.
  void cut_new_version_off() {
    pass(15s);
    for (const std::size_t host : {0U, 1U}) cut_off(host, {2}, 2min);
  }
  void lose_kept_disk() {
    strike({Phase::done, UpgradeFault::Kind::power_lost, 2}, 20s);
    server(2).lose_data();
    kept_disk_lost_ = true;
  }

 private:
  TimePoint soon() { return keys_.clock().now() + 5s; }
  void order(Async<upgrade::Record> command) {
    boost::asio::co_spawn(world_.executor(operator_),
                          std::move(command),
                          [](std::exception_ptr, const Result<upgrade::Record>&) {});
  }
  void pass(Duration time) {
    await("the time", [this, until = world_.now() + time] { return world_.now() >= until; });
  }
  void await_commit() {
    const auto before = acknowledged_.size();
    await("a commit", [&] { return acknowledged_.size() > before; });
  }

  // The operator repeats a command that was refused or called off.
  void end_choice() {
    await_commit();
    while_open();
    auto next = world_.now();
    await("the end of the choice", [&] {
      if (world_.now() >= next) {
        next = world_.now() + 6s;
        order(choice == Choice::rollback ? upgrade::roll_back(keys_, record_.id, soon())
                                         : upgrade::finalize(keys_, soon()));
      }
      return !record_.has_way_back();
    });
  }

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
      if (record_.has_way_back() && !kept_disk_lost_ &&
          (!server(2).down() || server(2).data().system_id != old_id_))
        world_.violation("kept: n3 has not stayed as it was");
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
    if (end() == Phase::rolled_back && before != end()) {
      acknowledged_.resize(old_commits_);
      leader_struck_ = struck_before_upgrade_;
    }

    for (const auto& fault : faults) {
      if (fault.kind == UpgradeFault::Kind::answers_lost) {
        if (fault.phase == before || fault.phase == end()) lose_answers(fault.victim);
      } else if (fault.phase == end() && before != end()) {
        if (struck_in_.contains(end())) continue;  // a rollback that is repeated
        // Some phases take milliseconds, and others a second.
        const Duration latest = rng_.chance(500) ? 10ms : 400ms;
        later(rng_.between(Duration{}, latest), [this, fault] { strike(fault); });
      }
    }
    struck_in_.insert(end());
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

  // The host loses the store, and these other hosts.
  void cut_off(std::size_t host, const std::vector<std::size_t>& others, Duration time) {
    auto& link = site_.dcs.link(site_.machines[host].node);
    link.cut = true;
    for (const auto other : others)
      site_.network.cut_both(server(host).host(), server(other).host());
    later(time, [this, &link] {
      link.cut = false;
      site_.network.heal();
    });
  }

  // The absence ends within the lease, or beyond it.
  void strike(UpgradeFault fault) { strike(fault, rng_.chance(500) ? 1s : 20s); }
  void strike(UpgradeFault fault, Duration absence) {
    auto& machine = site_.machines[fault.victim];
    world_.trace(machine.server.name(),
                 fmt::format("fault {} for {} s", static_cast<int>(fault.kind), absence / 1s));
    leader_struck_ =
        leader_struck_ || fault.victim == 0 || (new_primary_ran_ && choice != Choice::none);

    if (fault.kind == UpgradeFault::Kind::cut_off)
      return cut_off(fault.victim, {(fault.victim + 1) % 3, (fault.victim + 2) % 3}, 2 * absence);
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
  void acknowledged(SimServer& primary, std::uint64_t row) override {
    const bool given_up = end() == Phase::rolled_back && primary.data().system_id == upgraded_id;
    if (!given_up) acknowledged_.push_back(row);
  }

  void became_writable(SimServer& primary) override {
    if (std::ranges::count_if(site_.servers.all(), &SimServer::writable) > 1)
      world_.violation("split brain: " + primary.name() + " is a second primary");
    const auto has = [&](std::uint64_t row) { return primary.data().has_row(row); };
    if ((site_.synchronous || !leader_struck_) && !std::ranges::all_of(acknowledged_, has))
      world_.violation("lost commit: on " + primary.name());

    if (primary.data().system_id != upgraded_id) {
      if (new_primary_ran_ && end() != Phase::rolled_back)
        world_.violation("rollback: the old version accepts writes again");
      if (end() == Phase::rolled_back && primary.data().timeline() <= new_timeline_)
        world_.violation("rollback: a timeline of the new version is used again");
      return;
    }

    new_timeline_ = std::max(new_timeline_, primary.data().timeline());
    if (std::exchange(new_primary_ran_, true)) return;
    old_commits_ = acknowledged_.size();
    struck_before_upgrade_ = leader_struck_;
    if (power_lost_at_first_run)
      later(Duration{}, [this] { strike({Phase::start, UpgradeFault::Kind::power_lost, 0}); });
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
  std::set<Phase> struck_in_;
  std::size_t old_commits_ = 0;  // how many were acknowledged before the new primary ran
  bool struck_before_upgrade_ = false;
  TimelineId new_timeline_{};  // the newest one of the new version
  bool kept_disk_lost_ = false;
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

TEST_CASE("upgrade schedules: a kept member leads only after a rollback") {
  const auto first = number_in_variable("SPILO_SEED", 0);
  const auto last =
      number_in_variable("SPILO_SEED", number_in_variable("SPILO_SEEDS", kept_fault_count) - 1);
  std::set<Phase> ends;
  for (auto seed = first; seed <= last; ++seed) {
    CAPTURE(seed);
    UpgradeSchedule schedule(seed);
    const auto fault = fault_with_kept(seed);
    const bool finalizes = fault.phase <= Phase::done && seed % 3 == 0;
    schedule.choice =
        finalizes ? UpgradeSchedule::Choice::finalize : UpgradeSchedule::Choice::rollback;
    schedule.faults.push_back(fault);
    if (seed >= kept_fault_count) schedule.faults.push_back(fault_with_kept(Rng(seed).next()));
    CHECK(schedule.run() == "");
    ends.insert(schedule.end());
  }
  if (last - first + 1 >= kept_fault_count)
    CHECK(ends == std::set{Phase::done, Phase::undone, Phase::rolled_back});
}

TEST_CASE("upgrade schedules: events while a member is kept") {
  using Event = void (UpgradeSchedule::*)();
  const std::array<std::pair<Event, Phase>, 4> events = {
      {{&UpgradeSchedule::outlive_store, Phase::rolled_back},
       {&UpgradeSchedule::lose_new_version, Phase::rolled_back},
       {&UpgradeSchedule::cut_new_version_off, Phase::rolled_back},
       {&UpgradeSchedule::lose_kept_disk, Phase::done}}};
  const auto first = number_in_variable("SPILO_SEED", 0);
  for (auto seed = first; seed <= number_in_variable("SPILO_SEED", 11); ++seed) {
    CAPTURE(seed);
    const auto& event = events[seed % events.size()];
    UpgradeSchedule schedule(seed);
    schedule.choice = UpgradeSchedule::Choice::rollback;
    schedule.use_failsafe();
    schedule.while_open = [&] { (schedule.*event.first)(); };
    CHECK(schedule.run() == "");
    CHECK(schedule.end() == event.second);
  }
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
