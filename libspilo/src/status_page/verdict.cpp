#include "verdict.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "control/base/member_word.hpp"
#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/fitness.hpp"
#include "model/upgrade.hpp"
#include "model/verification.hpp"
#include "model/writes.hpp"
#include "rest/forecast.hpp"

namespace spilo::page {
namespace {

using Names = std::vector<std::string>;
using Reports = std::vector<Report>;

// "n1", "n1 or n2", "n1, n2 or n3"
std::string listing(const Names& names, std::string_view conjunction) {
  std::string out;
  for (std::size_t i = 0; i < names.size(); ++i) {
    if (i > 0) out += i + 1 < names.size() ? ", " : fmt::format(" {} ", conjunction);
    out += names[i];
  }
  return out;
}

bool is_in_pause(const ClusterView& view) {
  return view.config && view.config->pause;
}

bool answers_as_leader(const ClusterView& view, const Report& member) {
  if (member.tells("lease_ms")) return true;
  if (!member.runs_as_primary() && member.status.get_string("role") != "standby_leader")
    return false;
  // Patroni tells no lease, and a paused leader needs none.
  const bool holder = view.leader && view.leader->holder == member.name;
  return holder && (member.status.find("spilo") == nullptr || is_in_pause(view));
}

// The answers of one round differ in age. So the old and the new leader can both be among them.
NodeName newest_leader(const ClusterView& view, const Reports& members) {
  const Report* leader = nullptr;
  for (const auto& member : members)
    if (answers_as_leader(view, member) &&
        (leader == nullptr ||
         member.status.get_int("timeline") > leader->status.get_int("timeline")))
      leader = &member;
  return leader != nullptr ? leader->name : NodeName();
}

// Once the lease has expired, the guard has ended the server of a silent leader. The replicas tell if
// they find that server running nevertheless.
bool last_leader_is_fenced(const ClusterView& view, const Reports& members) {
  return !view.leader && !is_in_pause(view) &&
         std::ranges::none_of(members, [](const Report& member) {
           return member.runs_as_primary() ||
                  control::Word{member.told("rule"), ""}.primary_lives();
         });
}

Notice statement_on_writes(const ClusterView& view,
                           bool store_answers,
                           const Reports& members,
                           const NodeName& leader) {
  std::vector<LiveRole> live;
  for (const auto& member : members)
    live.push_back({member.name.str(), member.name == leader, member.status});
  const auto writes = judge_writes(view, live);
  using enum Writes::State;
  const auto* key = view.member(leader);
  if (writes.state == go_on && key != nullptr && key->disk_low)
    return {Level::critical, "Writes may fail on " + leader.str()};
  if (writes.state == go_on) return {Level::ok, "Writes work on " + leader.str()};
  if (writes.state == may_wait) return {Level::critical, "Commits may wait on " + leader.str()};
  if (writes.state == standby)
    return {Level::ok, leader.str() + " leads this standby cluster, which accepts no writes"};
  const bool fenced = store_answers && leader.empty() && last_leader_is_fenced(view, members);
  if (fenced) return {Level::critical, "Writes have stopped because no node leads"};
  if (writes.state == stopped) return {Level::critical, "Writes have stopped"};
  return {Level::critical, fmt::format("Writes may have stopped ({})", writes.detail)};
}

Names candidates_of(const Verdict& verdict) {
  Names out;
  for (const auto& [name, obstacle] : verdict.obstacles)
    if (obstacle.empty()) out.push_back(name.str());
  return out;
}

Names favorites_among(Names candidates, const ClusterView& view) {
  const auto config = view.config.value_or(DynamicConfig());
  const auto rank = [&](const std::string& name) {
    return rank_of(*view.member(NodeName(name)), config, view.status);
  };
  if (candidates.empty()) return candidates;
  const auto best = rank(std::ranges::max(candidates, {}, rank));
  std::erase_if(candidates, [&](const std::string& name) { return rank(name) < best; });
  return candidates;
}

Notice statement_on_failover(const ClusterView& view,
                             bool store_answers,
                             const Reports& members,
                             const Verdict& verdict) {
  // The members that reach the store may know another synchronous standby or leader than `view`. A
  // silent member can be one of them, because this node may be cut off.
  const auto may_have_store = [](const Report& member) { return !member.tells("store_problem"); };
  if (!store_answers && std::ranges::any_of(members, may_have_store))
    return {Level::warning, "This node can't judge a failover without the store"};
  if (is_in_pause(view)) return {Level::warning, "The pause prevents a failover"};
  const auto candidates = candidates_of(verdict);
  if (candidates.empty())
    return {
        Level::warning,
        verdict.leader.empty() ? "No member can take over by itself" : "A failover would fail now"};
  const auto choice = [](const Names& names) {
    return names.size() > 3 ? fmt::format("any of {} members", names.size()) : listing(names, "or");
  };
  auto text = "A failover could go to " + choice(candidates);
  if (verdict.favorites != candidates) text += ", preferably to " + choice(verdict.favorites);
  return {Level::ok, text};
}

std::string statement_on_operator(const std::vector<Notice>& notices) {
  const auto count = std::ranges::count_if(
      notices, [](const Notice& notice) { return notice.level > Level::note; });
  if (count == 0) return "Nothing waits for you.";
  return count == 1 ? "One thing waits for you:" : fmt::format("{} things wait for you:", count);
}

// Without a leader, this comes first: the return of a member loses no commits, unlike a named candidate.
void add_silent_members(std::vector<Notice>& out, const Reports& members, const NodeName& leader) {
  Names names;
  for (const auto& member : members)
    if (member.status.is_null()) names.push_back(member.name.str());
  if (names.empty()) return;
  out.push_back(
      {leader.empty() ? Level::critical : Level::warning,
       listing(names, "and") +
           (names.size() == 1 ? " does not answer. Check its machine, and start its agent."
                              : " do not answer. Check their machines, and start their agents.")});
}

// Without a leader, several members can offer themselves for the same reason. The operator needs only
// the offer of the member with the newest data.
void add_requests(std::vector<Notice>& out,
                  const ClusterView& view,
                  const Reports& members,
                  const Verdict& verdict) {
  const auto rank = [](const Report& member) {
    return std::pair(member.status.get_int("timeline").value_or(0), member.end_of_wal());
  };
  auto level = Level::warning;
  // An offer can lose commits. So it does not wait for the operator while an election can succeed.
  if (!view.leader)
    level = is_in_pause(view) || candidates_of(verdict).empty() ? Level::critical : Level::note;
  for (const auto& member : members) {
    if (!member.tells("needs_operator")) continue;
    Names others;
    const Report* best = nullptr;
    for (const auto& other : members) {
      const bool alike = !view.leader && other.tells("needs_operator") &&
                         other.told("rule") == member.told("rule");
      if (&other != &member && !alike) continue;
      if (&other != &member) others.push_back(other.name.str());
      if (best == nullptr || rank(other) > rank(*best)) best = &other;
    }
    if (best != &member) continue;
    const auto beside =
        others.empty() ? "" : fmt::format(" (at least as new as {})", listing(others, "and"));
    out.push_back(
        {level, fmt::format("{}{}: {}", member.name.str(), beside, member.told("summary"))});
  }
}

void add_problems(std::vector<Notice>& out, const ClusterView& view, const Report& member) {
  if (member.status.is_null()) return;
  const auto& name = member.name.str();
  const auto add = [&](Level level, const std::string& problem) {
    const auto repeats = [&](const Notice& notice) {
      return notice.text.starts_with(name + ": ") && notice.text.contains(problem);
    };
    if (!problem.empty() && std::ranges::none_of(out, repeats))
      out.push_back({level, fmt::format("{}: {}", name, problem)});
  };
  add(Level::critical, member.told("sync_problem"));
  add(Level::critical, member.told("disk_problem"));
  if (member.status.get_bool("watchdog_failed"))
    add(Level::warning, "its guard or its watchdog does not work. The agent's log has the reason");
  // The member key also has the warnings about certificates, slots and disks.
  if (const auto* key = view.member(member.name)) {
    if (key->disk_low) add(Level::critical, "its disk is almost full. Enlarge it");
    add(Level::warning, key->configuration_problem);
    if (!key->unfit.empty()) add(Level::warning, "it lacks " + list_of_lacks(key->unfit));
    add(Level::warning, key->backup.get_string("problem"));
    if (const auto all = cluster_verification(view); all.failed == Verification::of(*key).failed)
      add(Level::warning, all.open_problem());
  }
  add(Level::warning, member.told("configuration_problem"));
  // The agent is at work, for example with a restart or a copy.
  if (view.leader && !member.works()) add(Level::note, member.told("summary"));
}

void add_lack_of_candidates(std::vector<Notice>& out, const Verdict& verdict) {
  if (verdict.leader.empty() || !candidates_of(verdict).empty()) return;
  Names causes;
  for (const auto& [name, obstacle] : verdict.obstacles)
    causes.push_back(fmt::format("{} ({})", name.str(), obstacle));
  out.push_back({Level::warning,
                 causes.empty()
                     ? "The cluster has no replica. Add a node."
                     : fmt::format("No replica can take over: {}. Remove a cause, or add a node.",
                                   listing(causes, "and"))});
}

void add_store_outage(std::vector<Notice>& out, const ClusterView& view, const Reports& members) {
  Names names;
  std::string problem;
  for (const auto& member : members) {
    if (!member.tells("store_problem")) continue;
    names.push_back(member.name.str());
    problem = member.told("store_problem");
  }
  if (names.empty()) return;
  auto text = fmt::format("The store does not answer {} ({}). Repair the store or the network.",
                          listing(names, "and"),
                          problem);
  if (view.config && !view.config->pause)
    text += view.config->failsafe_mode
                ? " A leader without the store lasts as long as all other members answer it."
                : " A leader without the store stops within a ttl, because failsafe_mode is off.";
  out.push_back({Level::warning, std::move(text)});
}

void add_plans(std::vector<Notice>& out, const ClusterView& view, const Reports& members) {
  if (is_in_pause(view))
    out.push_back({Level::warning, "The cluster is paused. To end the pause: `spiloctl resume`"});
  Names restarts;
  for (const auto& member : members)
    if (member.status.get_bool("pending_restart")) restarts.push_back(member.name.str());
  if (!restarts.empty())
    out.push_back(
        {Level::warning,
         fmt::format("Changed settings need a restart of {}: `spiloctl restart --pending`",
                     listing(restarts, "and"))});
  if (view.failover.scheduled_at)
    out.push_back({Level::note,
                   fmt::format("A switchover is scheduled for {}.",
                               codec::dump_wall_time(*view.failover.scheduled_at))});
}

// A lost node is in no list of members. Only its slot shows that the cluster has become smaller.
void add_lost_members(std::vector<Notice>& out, const ClusterView& view, const Reports& members) {
  Names slots = view.status.retain_slots;
  for (const auto& member : members) std::erase(slots, codec::slot_name(member.name));
  if (!slots.empty())
    out.push_back({Level::note,
                   fmt::format("The cluster has lost {}, and keeps WAL for a return.",
                               listing(slots, "and"))});
}

void add_upgrade(std::vector<Notice>& out, const upgrade::Record& record, const ClusterView& view) {
  if (!record.runs() && !record.has_way_back()) return;
  out.push_back({upgrade::waits_for_operator(record, view) ? Level::critical : Level::note,
                 "Now: " + upgrade::describe(record, view)});
}

}  // namespace

Verdict judge_cluster(const ClusterView& view, bool store_answers, const Reports& members) {
  Verdict out;
  out.leader = newest_leader(view, members);
  rest::Positions running;
  for (const auto& member : members)
    if (member.status.find("xlog") != nullptr && !member.tells("store_problem"))
      running[member.name] = member.end_of_wal();
  for (const auto& member : members)
    if (member.name != out.leader)
      out.obstacles[member.name] =
          rest::election_obstacle(view, member.name, member.status, running);
  out.favorites = favorites_among(candidates_of(out), view);

  add_store_outage(out.notices, view, members);
  add_silent_members(out.notices, members, out.leader);
  const auto record = upgrade::parse_record(view.upgrade);
  add_upgrade(out.notices, record, view);
  // An upgrade stops the servers on purpose, so advice about them and about a failover would mislead.
  const bool upgrading = store_answers && record.stops_writes();
  if (!upgrading) {
    add_requests(out.notices, view, members, out);
    for (const auto& member : members) add_problems(out.notices, view, member);
    if (store_answers && !is_in_pause(view)) add_lack_of_candidates(out.notices, out);
    add_plans(out.notices, view, members);
    add_lost_members(out.notices, view, members);
  }
  std::vector<Notice> by_level;
  for (const auto level : {Level::critical, Level::warning, Level::note})
    for (const auto& notice : out.notices)
      if (notice.level == level) by_level.push_back(notice);
  out.notices = std::move(by_level);

  if (upgrading) {
    out.headline = {
        fmt::format("Writes have stopped for the upgrade to PostgreSQL {}.", record.to)};
    out.level = Level::warning;
  } else {
    const auto writes = statement_on_writes(view, store_answers, members, out.leader);
    const auto failover = statement_on_failover(view, store_answers, members, out);
    out.headline = {writes.text + ".", failover.text + "."};
    out.level = std::max(writes.level, failover.level);
  }
  out.headline.push_back(statement_on_operator(out.notices));
  if (!out.notices.empty() && out.notices.front().level > Level::note)
    out.level = std::max(out.level, out.notices.front().level);
  return out;
}

}  // namespace spilo::page
