#include "control/inspect/doctor.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "control/base/member_word.hpp"
#include "control/inspect/why.hpp"
#include "control/inspect/zone_checks.hpp"
#include "model/codec.hpp"
#include "model/logical_consumers.hpp"
#include "model/replication_defaults.hpp"
#include "model/silence_timeout.hpp"
#include "model/unknown_keys.hpp"
#include "model/upgrade.hpp"

namespace spilo::control {
namespace {

namespace check = doctor::check;

// Once its key has expired, only its slot tells of a lost member.
std::vector<std::string> absent_members(const ClusterView& view) {
  auto absent = view.status.retain_slots;
  for (const auto* group : {&view.members, &view.left})
    for (const auto& member : *group) std::erase(absent, codec::slot_name(member.name));
  for (const auto& member : view.left) absent.push_back(member.name.str());
  return absent;
}

void check_upstream_tags(doctor::Findings& out, const ClusterView& view) {
  for (const auto& member : view.members)
    if (const auto& from = member.tags.replicatefrom; !from.empty() && !view.member(from))
      out.add(check::upstream_absent,
              fmt::format("The tag replicatefrom of {} names {}, which is not a running member.",
                          member.name.str(),
                          from.str()),
              "Start that member, or correct the tag. Until then the replica follows the leader.");
}

void check_replication_mode(doctor::Findings& out, const ClusterView& view) {
  const auto& config = *view.config;
  if (!config.synchronous_mode)
    return out.add(check::synchronous_mode,
                   "Replication is asynchronous, so a failover can lose acknowledged commits.",
                   has_setting(config.document, "synchronous_mode")
                       ? "Run `spiloctl edit-config -s synchronous_mode=quorum`."
                       : "The leader switches to quorum commit once all members run libspilo 0.5.0 "
                         "or later, unless you set synchronous_standby_names yourself. To switch "
                         "now, run `spiloctl edit-config -s synchronous_mode=quorum`.");

  // A single node has no failover that could lose a commit.
  const auto electable = std::ranges::count_if(
      view.members, [](const Member& member) { return !member.tags.nofailover; });
  const bool needs_standby =
      electable > 1 || !absent_members(view).empty() || config.synchronous_mode_strict;
  if (view.sync.voters.empty() && needs_standby)
    out.add(check::synchronous_standby,
            "The cluster has no synchronous standby, so no member can take over by itself.",
            "Start a replica without the tags nosync, nofailover and replicatefrom.");
  if (view.sync.voters.size() > 1 && !has_setting(config.document, "synchronous_mode_strict"))
    out.add(check::synchronous_strict,
            "A primary that has lost all its standbys commits alone.",
            "The leader switches strict mode on once all members run libspilo 0.5.0 or later. To "
            "switch now, run `spiloctl edit-config -s synchronous_mode_strict=true`.");
  if (auto fix = strict_without_spare(view); !fix.empty())
    out.add(check::synchronous_strict,
            "Fewer than three members that can be elected are running.",
            std::move(fix));
}

std::optional<SilenceObstacle> obstacle_in_cluster(const ClusterView& view) {
  if (const auto obstacle = obstacle_in_settings(*view.config)) return obstacle;
  if (view.config->standby_cluster)
    return SilenceObstacle{"a standby cluster has no fence", "Set it to 0 until the promotion"};
  if (view.config->pause) return SilenceObstacle{"the cluster is paused", "Run `spiloctl resume`"};
  if (view.members.size() < least_members_for_silence)
    return SilenceObstacle{"fewer than three members run", "Start a third member"};
  if (view.sync.voters.empty())
    return SilenceObstacle{"the cluster has no synchronous standby", "Start one"};
  if (!std::ranges::all_of(view.members, &Member::can_fence))
    return SilenceObstacle{"a member can't fence itself", "`spiloctl why` names it: update it"};
  if (!view.sync.gated)
    return SilenceObstacle{"the leader lacks the server module, or its standbys confirm no WAL",
                           "See the other findings"};
  return {};
}

void note_absent_members(doctor::Findings& out, const ClusterView& view) {
  const auto record = upgrade::parse_record(view.upgrade);
  if (record.has_way_back())
    out.add(check::upgrade_open,
            fmt::format("{} is kept on PostgreSQL {}, so it can't take over or confirm commits.",
                        record.kept.str(),
                        record.from),
            "Run `spiloctl upgrade --finalize`, or `spiloctl upgrade --rollback`.");

  for (const auto& name : absent_members(view)) {
    if (record.has_way_back() && name == record.kept.str() && kept_member(record, view)) continue;
    out.member = name;
    out.skip(
        check::member, "The member is absent.", "Start its agent, unless you have removed it.");
  }
}

// Null if the member has not listed them.
const json::Array* logical_slots_of(const std::map<NodeName, json::Value>& answers,
                                    const NodeName& member) {
  const auto answer = answers.find(member);
  const auto* slots = answer == answers.end() ? nullptr : answer->second.find("logical_slots");
  return slots == nullptr ? nullptr : slots->as_array();
}

// `by_agent`: the agents copy this slot. Otherwise only PostgreSQL can.
void check_copy(doctor::Findings& out,
                const std::string& name,
                bool by_agent,
                const json::Array* slots) {
  if (slots == nullptr)
    return out.skip(check::slot_copy,
                    "The member does not list its logical slots.",
                    "Start its server, or update its agent.");

  const auto is_usable_copy = [&](const json::Value& slot) {
    return slot.get_string("name") == name && !slot.get_bool("lost") &&
           (by_agent || slot.get_bool("synced"));
  };
  if (std::ranges::any_of(*slots, is_usable_copy)) return;
  out.add(check::slot_copy,
          fmt::format("The member has no usable copy of the logical slot {}, so a failover to it "
                      "loses the slot.",
                      name),
          by_agent ? "Wait for the copy; the agent's log tells what delays it. A member with the "
                     "tag nostream gets none, so give it nofailover, too."
                   : "Remove the slot from `ignore_slots`, and switch use_slots on, with "
                     "`spiloctl edit-config`.");
}

}  // namespace

std::vector<doctor::Finding> findings_of_slots(const ClusterView& view,
                                               const std::map<NodeName, json::Value>& answers) {
  const auto* slots = view.leader ? logical_slots_of(answers, view.leader->holder) : nullptr;
  if (slots == nullptr || !view.config) return {};

  doctor::Findings out;
  for (const auto& slot : *slots) {
    const auto name = slot.get_string("name");
    const bool by_agent = has_slot(copied_slots(*view.config, view.status), name);
    // For any other slot the leader reports unlisted-slot, unless it may be lost.
    if (!by_agent && !slot.get_bool("failover")) continue;

    for (const auto& member : view.members) {
      out.member = member.name.str();
      if (member.name != view.leader->holder && !member.tags.nofailover)
        check_copy(out, name, by_agent, logical_slots_of(answers, member.name));
    }
  }
  return std::move(out.all);
}

std::vector<doctor::Finding> findings_of_silence(const ClusterView& view,
                                                 const std::map<NodeName, json::Value>& answers) {
  if (!view.config) return {};
  doctor::Findings out;
  const auto timeout = view.config->silence_timeout;
  if (!has_setting(view.config->document, "silence_timeout") && !obstacle_in_cluster(view))
    out.add(
        check::silence_timeout,
        "Without silence_timeout, a lost machine or a frozen node stops writes for a ttl, and a "
        "hung primary for longer.",
        "Run `spiloctl edit-config -s silence_timeout=1`. Set it to 0 instead if a callback "
        "moves a virtual IP, which could then be on two machines.");
  // Each new cluster gets this value, even if it will never have three members.
  const bool is_too_small =
      timeout == default_silence_timeout &&
      view.members.size() + absent_members(view).size() < least_members_for_silence;
  if (timeout == Duration{} || is_too_small) return std::move(out.all);

  const auto unarmed = [&out](SilenceObstacle obstacle) {
    out.add(check::silence_timeout,
            fmt::format("silence_timeout is not armed, because {}.", obstacle.cause),
            fmt::format("{}. Until then a failover waits for the lease.", obstacle.cure));
  };
  if (const auto obstacle = obstacle_in_cluster(view)) {
    unarmed(*obstacle);
    return std::move(out.all);
  }

  for (const auto& [name, answer] : answers) {
    // findings_in() reports a member that gives no such answer.
    if (answer.find("findings") == nullptr) continue;
    out.member = name.str();
    const auto result = answer.get_string("leader_probe");
    if (result == "interrupted" || result == "silent")
      unarmed(
          {"the member's probes of the leader have failed within the last ttl",
           "Check the network and the firewalls between the member and the leader's REST port"});
  }
  return std::move(out.all);
}

std::vector<doctor::Finding> findings_of_keys(const ClusterView& view) {
  doctor::Findings out;
  if (!view.config || !view.leader)
    out.skip(check::cluster,
             view.config ? "No member leads, so slots and backups are not checked."
                         : "The cluster has no usable configuration.",
             "Run `spiloctl why`.");

  if (const auto& config = view.config) {
    if (!config->standby_cluster) check_replication_mode(out, view);
    check_upstream_tags(out, view);
    if (!config->use_slots)
      out.add(check::use_slots,
              "Without slots, PostgreSQL can count one standby twice.",
              "Run `spiloctl edit-config -s postgresql.use_slots=true`.");
    if (config->pause)
      out.add(check::paused,
              "The cluster is paused, so it has no automatic failover.",
              "Run `spiloctl resume`.");
    for (const auto& path : unknown_keys(config->document))
      out.add(
          check::unknown_setting,
          fmt::format("The cluster's configuration has the unknown key {}, which has no effect.",
                      path),
          "Correct or remove it with `spiloctl edit-config`. Let a key of your own begin with x-.");
  }

  note_absent_members(out, view);
  return std::move(out.all);
}

std::vector<doctor::Finding> findings_in(const Result<Answer>& answer, const NodeName& member) {
  doctor::Findings out{member.str()};
  const auto skipped = [&out](std::string reason, std::string fix) {
    out.skip(check::member, std::move(reason), std::move(fix));
    return out.all;
  };

  if (const auto own = answer_of_member(answer); own.has_error())
    return skipped(fmt::format("The agent does not answer: {}.", own.error().text()),
                   "Start the agent, or check its restapi.connect_address.");
  if (answer->status == 401 || answer->status == 403)
    return skipped(fmt::format("The agent refuses this client: {}.", brief(*answer)),
                   "Set restapi.authentication on each node, and use a node's file for spiloctl.");

  // Patroni takes an unknown path for a health check.
  const auto document = status_in(answer);
  const auto* rows = document.find("findings");
  if (rows == nullptr || !rows->is_array())
    return skipped("The member runs Patroni.", "Move it to libspilo.");

  for (const auto& row : *rows->as_array()) {
    auto level = doctor::Level::problem;
    for (const auto other : {doctor::Level::advice, doctor::Level::not_checked})
      if (row.get_string("level") == doctor::name_of(other)) level = other;
    out.all.push_back({row.get_string("code"),
                       level,
                       member.str(),
                       row.get_string("problem"),
                       row.get_string("fix")});
  }
  return std::move(out.all);
}

std::vector<doctor::Finding> examine(Cluster& cluster, const ClusterView& view) {
  require_members(cluster, view);
  auto& caller = cluster.caller();
  const TimePoint deadline = caller.in(std::chrono::seconds(23));
  std::vector<std::unique_ptr<Pending<Answer>>> calls;
  for (const auto& member : view.members)
    calls.push_back(
        caller.start(cluster.call(member.api_url, "GET", "/doctor", "", deadline, member.name)));

  auto out = findings_of_keys(view);
  std::map<NodeName, json::Value> answers;
  for (std::size_t i = 0; i < calls.size(); ++i) {
    const auto answer = calls[i]->get();
    for (auto& one : findings_in(answer, view.members[i].name)) out.push_back(std::move(one));
    answers[view.members[i].name] = status_in(answer);
  }
  for (auto& one : findings_of_slots(view, answers)) out.push_back(std::move(one));
  for (auto& one : findings_of_silence(view, answers)) out.push_back(std::move(one));
  for (auto& one : findings_of_zones(view, answers)) out.push_back(std::move(one));

  std::ranges::sort(out, {}, [](const doctor::Finding& one) {
    return std::tie(one.level, one.code, one.problem, one.fix, one.member);
  });
  return out;
}

}  // namespace spilo::control
