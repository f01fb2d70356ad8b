#include "decision.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/logical_consumers.hpp"
#include "model/upgrade.hpp"
#include "model/wal_padding.hpp"

namespace spilo::failback {
namespace {

// The brake counts the promotions of this period, and extends no wait beyond it.
constexpr std::chrono::hours brake_period{24};
// A member that has lost the leadership within this time may fail again as soon.
constexpr Duration brief_leadership = std::chrono::minutes(10);
// For this time, a member that was shut down counts as restarting. A rolling restart waits as long.
constexpr Duration time_to_reboot = std::chrono::minutes(5);

// The members that outrank this node, the best one first. Empty if this node does not lead.
std::vector<const Member*> preferred_members(const PublicStatus& status) {
  const auto& view = *status.cluster;
  const auto* own = view.member(status.identity.node);
  if (own == nullptr || !status.holds_lock) return {};

  const auto preference = [&](const Member* one) { return preference_of(*one, *view.config); };
  std::vector<const Member*> out;
  for (const auto& member : view.members)
    if (is_eligible(member.tags) && preference(&member) > preference(own)) out.push_back(&member);
  std::ranges::stable_sort(out, std::ranges::greater(), preference);
  return out;
}

// Null if the member does not stream from this server, for example in a cascade.
const WalSender* sender_to(const Member& member, const PublicStatus& status) {
  if (!status.node) return nullptr;
  const auto& senders = status.node->wal_senders;
  const auto found = std::ranges::find(senders, member.name.str(), &WalSender::application_name);
  return found == senders.end() ? nullptr : &*found;
}

std::string states_of_members(const PublicStatus& status) {
  auto out = status.node ? status.node->start_time : std::string();
  for (const auto& one : status.cluster->members)
    out += fmt::format("\n{} {} {} {} {} {}",
                       one.name.str(),
                       one.session.str(),
                       one.state,
                       one.role,
                       one.replication_state,
                       sender_to(one, status) != nullptr);
  return out;
}

// The key of a member that was shut down expires after a ttl, but a reboot takes longer.
void note_departures(const ClusterView& view, Memory& memory, TimePoint now) {
  for (const auto& member : view.left) memory.left_at[member.name] = now;
  std::erase_if(memory.left_at, [&](const auto& one) {
    return view.member(one.first) != nullptr || now >= one.second + time_to_reboot;
  });
}

// Describes an operation that a switchover would disturb. Empty: there is none.
std::string running_operation(const PublicStatus& status, const Memory& memory) {
  const auto& view = *status.cluster;
  if (upgrade::parse_record(view.upgrade).runs()) return "a major upgrade is running";
  if (view.failover.requested() && view.failover.scheduled_at) return "a switchover is scheduled";
  if (view.failover.requested() || status.hands_over) return "a switchover is in progress";
  if (!memory.left_at.empty())
    return fmt::format("{} was shut down, and has {} minutes to return",
                       memory.left_at.begin()->first.str(),
                       time_to_reboot / std::chrono::minutes(1));

  for (const auto& member : view.members) {
    for (const char* state : {"starting", "restarting", "stopping", "creating replica"})
      if (member.state == state)
        return fmt::format("{} is in the state '{}'", member.name.str(), state);
    if (const auto* sender = sender_to(member, status); sender && sender->state == "catchup")
      return member.name.str() + " is catching up";
  }
  const bool sends_backup =
      std::ranges::contains(status.node->wal_senders, "backup", &WalSender::state);
  return sends_backup ? "a base backup is running" : "";
}

// What prevents a failback to any member. Empty: nothing.
std::string common_obstacle(const PublicStatus& status, const Memory& memory) {
  const auto& config = *status.cluster->config;
  if (config.pause) return "the cluster is paused";
  if (config.standby_cluster) return "this is a standby cluster";
  if (!status.store_answers || status.read_failed || status.token == 0)
    return "the store is unavailable";
  // A server that refuses the agent's login tells neither its standbys nor its slots.
  if (status.stopping || !status.node || !status.node->accepts_writes() ||
      !status.node->problem.empty())
    return "the leader's server does not answer as a primary";

  // A member that lacks its copy of one of these slots is unfit.
  const auto copied = copied_slots(config, status.cluster->status);
  for (const auto& slot : status.node->logical_slots)
    if (!slot.lost && !(config.use_slots && has_slot(copied, slot.name)))
      return fmt::format(
          "a switchover would lose the logical slot {}, which the replicas do not copy", slot.name);
  return running_operation(status, memory);
}

bool lags_behind_leader(Lsn position, const ClusterView& view) {
  const auto most = std::max<std::int64_t>(view.config->maximum_lag_on_failover, 0);
  return wal_between(position, view.status.optime, view.status.padding) >
         static_cast<std::uint64_t>(most);
}

// Why the member does not count as healthy, to follow its name. Empty: it is healthy.
std::string obstacle_of_member(const Member& member, const PublicStatus& status) {
  const auto& view = *status.cluster;
  if (member.imported() || member.state != "running" || member.replication_state != "streaming")
    return "does not stream";
  if (!is_eligible(member)) return "has no working guard or watchdog";
  if (member.disk_low) return "is low on disk space";
  if (!member.unfit.empty()) return fmt::format("is unfit: {}", fmt::join(member.unfit, "; "));

  // The position in the member key can be a heartbeat old.
  const auto* sender = sender_to(member, status);
  if (lags_behind_leader(sender ? sender->flush_lsn : member.xlog_location, view))
    return "lags by more than maximum_lag_on_failover";
  const bool votes = view.sync.leader == status.identity.node && view.sync.names(member.name);
  return view.config->synchronous_mode && !votes ? "is not a synchronous standby" : "";
}

// Returns the best member that could lead now. Without one, `obstacle` tells about the best member.
const Member* choose_ready_member(const std::vector<const Member*>& preferred,
                                  const PublicStatus& status,
                                  Memory& memory,
                                  TimePoint now,
                                  std::string& obstacle) {
  const auto before = std::exchange(memory.ready_since, {});
  const Member* best = nullptr;
  for (const auto* member : preferred) {
    if (const auto problem = obstacle_of_member(*member, status); !problem.empty()) {
      if (obstacle.empty()) obstacle = member->name.str() + " " + problem;
      continue;
    }
    const auto known = before.find(member->name);
    memory.ready_since[member->name] = known == before.end() ? now : known->second;
    if (best == nullptr) best = member;
  }
  return best;
}

}  // namespace

bool is_on(const PublicStatus& status) noexcept {
  return status.cluster && status.cluster->config &&
         status.cluster->config->failback_after > Duration{};
}

Duration wait_for(const NodeName& candidate, const ClusterView& view, int attempts, WallTime wall) {
  // Only a wait of a ttl shows that no member's machine was lost at its beginning.
  const auto usual = std::max(view.config->failback_after, view.config->timing.ttl);
  if (usual >= brake_period) return usual;

  int promotions = 0;
  std::optional<WallTime> promoted;  // the time of the line before, if it names the candidate
  std::optional<Duration> led_for;   // in the candidate's last time as the leader
  if (view.history)
    for (const auto& line : *view.history) {
      auto at = codec::parse_wall_time(line.timestamp);
      // Another leader's clock can be ahead of ours.
      if (at && std::chrono::abs(*at - wall) > brake_period) at.reset();
      if (at) ++promotions;
      if (at && promoted) led_for = *at - *promoted;
      promoted = line.new_leader == candidate.str() ? at : std::nullopt;
    }

  auto wait = usual;
  for (int i = attempts + std::max(promotions - 1, 0); i > 0 && wait < brake_period; --i) wait *= 2;
  // With a small failback_after, the doubling alone would need several failbacks to outgrow the
  // time between two crashes. That time was about the usual wait and the leadership together.
  if (led_for && *led_for < brief_leadership) wait = std::max(wait, 2 * (usual + *led_for));
  return std::min<Duration>(wait, brake_period);
}

Verdict decide(const PublicStatus& status, Memory memory, TimePoint now, WallTime wall) {
  if (!is_on(status)) return {};
  const auto& view = *status.cluster;
  if (memory.setting != view.config->failback_after) memory = Memory();
  memory.setting = view.config->failback_after;
  note_departures(view, memory, now);

  // The lock alone does not tell: a candidate whose promotion fails gives it back.
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  if (leader != nullptr && leader->name != status.identity.node && leader->role == "primary")
    memory.attempts = 0;

  const auto preferred = preferred_members(status);
  if (preferred.empty()) {
    memory.ready_since.clear();
    return {std::move(memory)};
  }

  auto obstacle = common_obstacle(status, memory);
  const auto states = states_of_members(status);
  if (std::exchange(memory.states, states) != states || !obstacle.empty())
    memory.ready_since.clear();
  const auto* best =
      obstacle.empty() ? choose_ready_member(preferred, status, memory, now, obstacle) : nullptr;
  if (best == nullptr)
    return {std::move(memory),
            fmt::format("failback to {} waits: {}", preferred.front()->name.str(), obstacle)};

  const auto& name = best->name.str();
  const auto wait = wait_for(best->name, view, memory.attempts, wall);
  const auto left = wait - (now - memory.ready_since.at(best->name));
  if (left > Duration{}) {
    const auto seconds = [](Duration time) {
      return std::chrono::ceil<std::chrono::seconds>(time).count();
    };
    auto text = fmt::format("failback to {} in {} s, if it stays healthy", name, seconds(left));
    if (wait > std::max(memory.setting, view.config->timing.ttl))
      text += fmt::format(". {} have extended the wait to {} s",
                          memory.attempts > 0 ? "Refused attempts" : "Recent promotions",
                          seconds(wait));
    return {std::move(memory), std::move(text)};
  }

  // Clients would wait for the replay. A query on a healthy replica can delay it for moments, so
  // this does not restart the wait.
  const auto* sender = sender_to(*best, status);
  if (lags_behind_leader(sender ? sender->replay_lsn : best->replay_lsn, view))
    return {std::move(memory),
            fmt::format("failback to {0} waits: {0} has not replayed its WAL", name)};
  return {std::move(memory), fmt::format("failback to {} is due", name), best->name};
}

}  // namespace spilo::failback
