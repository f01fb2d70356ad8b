#include "control/site/promotion_losses.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "model/codec.hpp"
#include "model/eligibility.hpp"
#include "model/site_timelines.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

MemberTimeline timeline_of(const Member& member) {
  return {.number = member.timeline, .began = member.timeline_began};
}

// The advised command refuses a candidate with this tag.
std::string tag_advice(const Member& candidate) {
  if (is_eligible(candidate.tags)) return {};
  return fmt::format(
      " Before that command, remove the tag nofailover from the file of {}, and run `spiloctl "
      "reload`.",
      candidate.name.str());
}

// The leader may have missed a failover of the other site. Its log can then be the longer one, and
// a switchover is refused.
std::string newer_timeline(Cluster& cluster, const ClusterView& view, const Member& leader) {
  const auto position = [&](const Member& member) {
    const bool missed = member.own_history.empty() &&
                        is_missed_by_leader(view, timeline_of(member), leader.timeline);
    return missed ? std::pair(member.timeline, member.replay_lsn) : std::pair<TimelineId, Lsn>();
  };
  const auto& newest = *std::ranges::max_element(view.members, {}, position);
  const bool branched = newest.branched_early || newest.replay_lsn <= leader.xlog_location;
  if (position(newest).first == TimelineId{} || !branched) return {};
  return fmt::format(
      "{0} is on timeline {1}, but the leader {2} is on timeline {3}. If the other site "
      "has failed over to timeline {1}, the promotion can lose that site's later commits. To keep "
      "them, and to give up the commits that only {2} has, first run `spiloctl failover {4} "
      "--candidate {0}`.{5}",
      newest.name.str(),
      to_int(newest.timeline),
      leader.name.str(),
      to_int(leader.timeline),
      cluster.name(),
      tag_advice(newest));
}

// A former standby leader can have more WAL than the present one, and does not always get the lock.
std::string replica_ahead(Cluster& cluster, const ClusterView& view, const Member& leader) {
  const auto position = [&](const Member& member) {
    // A newer timeline is the other site's, and lacks the commits that the leader keeps.
    if (!leader.own_history.empty() && member.timeline > leader.timeline) return Lsn{};
    const bool same_history = member.own_history.empty() && member.timeline >= leader.timeline &&
                              !is_given_up(view, timeline_of(member));
    return member.name != leader.name && same_history ? member.replay_lsn : Lsn{};
  };
  const auto& furthest = *std::ranges::max_element(view.members, {}, position);
  if (position(furthest) <= leader.xlog_location) return {};
  // The leader's member key may only be older than the replica's, so ask the leader itself.
  auto& caller = cluster.caller();
  const auto answer =
      caller.wait(cluster.call(leader.api_url, "GET", "/patroni", "", caller.in(3s)));
  if (answer.has_error()) return {};
  const auto now = codec::parse_peer_status(leader.name, answer->body);
  if (now.lsn == Lsn{} || now.has_more || furthest.replay_lsn <= now.lsn) return {};
  return fmt::format(
      "{0} has WAL up to {1}, but the leader {2} only up to {3}. The promotion can lose "
      "the commits in between. To keep them, first run `spiloctl switchover {4} --candidate "
      "{0}`.{5}",
      furthest.name.str(),
      to_text(furthest.replay_lsn),
      leader.name.str(),
      to_text(now.lsn),
      cluster.name(),
      tag_advice(furthest));
}

// PostgreSQL can't change to a timeline that began before the end of its own WAL.
std::string omitted_timeline(const ClusterView& view, const Member& leader) {
  if (!view.term.own_history || !view.config || !view.config->standby_cluster ||
      view.config->standby_cluster->host.empty())
    return {};
  return fmt::format(
      "this site may have WAL that the other site never received. If the other site has "
      "accepted writes on a newer timeline than {}, the promotion can omit all these commits, even "
      "the archived ones. To keep them, first let this site stream from the other one, or restore "
      "a backup of the other site here.",
      to_int(leader.timeline));
}

}  // namespace

std::vector<std::string> commits_lost_by_promotion(Cluster& cluster,
                                                   const ClusterView& view,
                                                   const Member& leader) {
  auto behind = newer_timeline(cluster, view, leader);
  if (behind.empty()) behind = replica_ahead(cluster, view, leader);
  std::vector<std::string> out{std::move(behind), omitted_timeline(view, leader)};
  std::erase(out, std::string());
  return out;
}

}  // namespace spilo::control
