#include "control/rolling/observation.hpp"

#include <algorithm>
#include <array>
#include <cstdlib>

#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/fitness.hpp"
#include "model/upgrade.hpp"

namespace spilo::control::rolling {
namespace {

// PostgreSQL's manual lists them under "Hot Standby", "Administrator's Overview".
constexpr std::array<std::string_view, 5> bounded_by_primary = {"max_connections",
                                                                "max_locks_per_transaction",
                                                                "max_prepared_transactions",
                                                                "max_wal_senders",
                                                                "max_worker_processes"};

std::string text_at(const json::Value& document, std::string_view path) {
  const auto* found = document.find_path(path);
  return found != nullptr ? found->scalar_text() : std::string();
}

std::uint64_t number_at(const json::Value& document, std::string_view path) {
  return std::strtoull(text_at(document, path).c_str(), nullptr, 10);
}

// The tags of the member's file. Its key also has `nosync` for some time around a restart.
Tags configured_tags(const json::Value& status) {
  const auto* tags = status.find("tags");
  return tags != nullptr ? parse_tags(*tags) : Tags();
}

bool is_delayed(const json::Value& status) {
  const auto* own = status.find("spilo");
  return own != nullptr && own->get_bool("delays_replay");
}

void read_pending(Server& server, const json::Value& status) {
  server.pending = status.get_bool("pending_restart");
  const auto* reasons = status.find("pending_restart_reason");
  if (reasons == nullptr || !reasons->is_object()) return;

  for (const auto& [name, change] : *reasons->as_object()) {
    const bool lowered = std::ranges::contains(bounded_by_primary, name) &&
                         number_at(change, "new_value") < number_at(change, "old_value");
    (lowered ? server.lowers : server.changes_other) = true;
  }
}

int depth_of(const ClusterView& view, const Member& member) {
  int depth = 0;
  const auto* source = view.member(member.tags.replicatefrom);
  // The tags can form a circle.
  while (source != nullptr && source->name != view.leader->holder &&
         depth < std::ssize(view.members)) {
    source = view.member(source->tags.replicatefrom);
    ++depth;
  }
  return depth;
}

// Patroni before 3.0.4 has no `replication_state`. Then the upstream's list of standbys tells.
bool streams(const std::string& name, const Statuses& statuses) {
  const auto& own = statuses.at(name);
  if (own.get_string("replication_state") == "streaming") return true;
  if (own.find("spilo") != nullptr) return false;

  return std::ranges::any_of(statuses, [&](const auto& upstream) {
    const auto* rows = upstream.second.find("replication");
    return rows != nullptr && rows->is_array() &&
           std::ranges::any_of(*rows->as_array(), [&](const json::Value& row) {
             return row.get_string("application_name") == name;
           });
  });
}

// The text continues a sentence that begins with the member's name.
std::pair<Health, std::string> health_of(const ClusterView& view,
                                         const Member& member,
                                         const Statuses& statuses,
                                         Lsn mark) {
  using enum Health;
  const auto& status = statuses.at(member.name.str());
  // The caller may be the only one that can't reach this member.
  const bool published = member.state == "running" || member.state == "streaming";
  if (status.is_null()) return {published ? detached : down, "does not answer"};

  const auto state = status.get_string("state");
  if (!text_at(status, "spilo.task").empty())
    return {recovering, "is busy with the task " + text_at(status, "spilo.task")};
  if (state == "starting" || state == "restarting") return {recovering, "is " + state};
  if (state != "running") return {down, "is in the state '" + state + "'"};
  if (status.find("xlog") == nullptr) return {recovering, "gets no answer from its server"};

  const auto loaded = text_at(status, "spilo.config_loaded");
  if (view.config_version != dcs::Version{} && !loaded.empty() &&
      loaded != codec::dump_version(view.config_version))
    return {recovering, "has not loaded the cluster's configuration"};

  if (member.name == view.leader->holder) {
    if (status.get_string("role") == "replica") return {recovering, "has not been promoted"};
    return {ready, ""};
  }

  // After a restart, a delayed replica streams only when it has replayed the WAL that it has.
  const bool waits_for_delay = is_delayed(status) && !streams(member.name.str(), statuses);
  if (member.tags.nostream || waits_for_delay) return {ready, ""};
  if (!streams(member.name.str(), statuses)) return {detached, "does not stream"};
  if (std::max(applied_position(status), Lsn{number_at(status, "xlog.received_location")}) < mark)
    return {recovering, "has not caught up with the leader"};

  // The leader chooses its synchronous standbys by their keys.
  if (!published || (member.tags.nosync && !configured_tags(status).nosync))
    return {recovering, "has not reported to the store that it is back"};
  return {ready, ""};
}

std::string obstacle_in(const ClusterView& view) {
  if (upgrade::parse_record(view.upgrade).runs()) return "a major upgrade is running";
  // During a pause the leader keeps waiting for a synchronous standby that restarts.
  if (view.config && view.config->pause)
    return "the cluster is paused. Run `spiloctl resume`, or restart the members by name";
  if (view.failover.requested())
    return "a switchover is requested. Wait for it, or run `spiloctl flush switchover`";
  return {};
}

}  // namespace

Lsn applied_position(const json::Value& status) {
  return Lsn{
      std::max(number_at(status, "xlog.location"), number_at(status, "xlog.replayed_location"))};
}

Observation observe(const ClusterView& view, const Statuses& statuses, Lsn mark) {
  Observation out;
  out.obstacle = obstacle_in(view);
  if (!view.leader) return out;
  out.leader = view.leader->holder.str();
  out.standby_cluster = view.config && view.config->standby_cluster;
  out.synchronous_mode = view.config && view.config->synchronous_mode && !out.standby_cluster;
  const auto config = view.config.value_or(DynamicConfig());

  for (const auto& [name, status] : statuses) {
    auto& server = out.servers.emplace_back(Server{name, Health::down, name + " is absent"});
    const auto* member = view.member(NodeName(name));
    if (member == nullptr) continue;

    const auto [health, problem] = health_of(view, *member, statuses, mark);
    server.health = health;
    server.problem = health == Health::ready ? "" : name + " " + problem;
    read_pending(server, status);

    const auto tags = configured_tags(status);
    server.depth = depth_of(view, *member);
    server.rank = rank_of(*member, config, view.status);
    server.rank.priority = tags.failover_priority;
    server.lacks = list_of_lacks(member->unfit);
    server.synchronous = out.synchronous_mode && view.sync.names(member->name);
    server.delayed = is_delayed(status);
    server.has_replayed = applied_position(status) >= mark;
    const bool can_confirm = !tags.nosync && server.depth == 0;
    auto standing = standing_of(tags);
    standing.unguarded = status.get_bool("watchdog_failed");
    // A member that does not stream can't receive the end of the leader's WAL in a switchover.
    server.can_lead = obstacle_to_lead(standing) == Obstacle::none && !tags.nostream &&
                      !server.delayed && (can_confirm || !out.synchronous_mode);
  }
  return out;
}

}  // namespace spilo::control::rolling
