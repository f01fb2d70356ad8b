#include "pg/rejoin/rejoin.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace spilo::pg {
namespace {

RejoinDecision repair(const RejoinFacts& facts, std::string why) {
  // pg_rewind finds the changed pages in our WAL. The files of a backup that is not consistent yet can
  // have later changes, and pg_rewind would keep these changes.
  const bool consistent = facts.local.backup_start == Lsn{};
  if (facts.rewind_possible && !facts.lacks_wal && consistent)
    return {RejoinStep::rewind, std::move(why)};
  if (facts.copy_allowed)
    return {RejoinStep::full_copy, why + "; pg_rewind can't be used here, so everything is copied"};
  return {RejoinStep::refuse,
          why +
              "; pg_rewind can't be used and remove_data_directory_on_diverged_timelines is off: "
              "reinitialize this member"};
}

std::string describe(TimelineId timeline, Lsn lsn) {
  return fmt::format("timeline {} at {}", to_int(timeline), to_text(lsn));
}

struct LocalEnd {
  TimelineId timeline{};
  Lsn end{};
  bool as_primary = false;
  bool known = true;
};

LocalEnd local_end(const RejoinFacts& facts) {
  const auto& local = facts.local;
  LocalEnd out;
  out.timeline = local.timeline;
  if (local.shut_down()) {
    out.end = checkpoint_record_end(local);
    out.as_primary = true;
  } else if (local.was_in_recovery()) {
    // The server can't start without the record of its last checkpoint.
    out.end = std::max(local.min_recovery_point, checkpoint_record_end(local));
    if (local.min_recovery_point != Lsn{} && local.min_recovery_timeline != TimelineId{})
      out.timeline = local.min_recovery_timeline;
  } else {
    out.as_primary = true;
    // Until the first checkpoint after a promotion, only min_recovery_timeline has the new timeline.
    out.timeline = local.reached_timeline();
    out.known = facts.local_wal_end.has_value() || facts.lacks_wal;
    out.end = facts.local_wal_end.value_or(facts.lacks_wal ? checkpoint_record_end(local) : Lsn{});
  }
  return out;
}

bool lost_on(const RejoinFacts& facts, TimelineId timeline) {
  return std::ranges::contains(facts.losses, timeline, &LogPosition::timeline);
}

// This node keeps its own data, because they might be newer than the upstream's. The store had lost
// all its data before the upstream's history continued. So no node knew at that time which member
// had the newest data.
RejoinDecision keep(const std::string& why) {
  return {RejoinStep::keep, why + ", and the store was created, lost or restored since"};
}

RejoinDecision copy(const RejoinFacts& facts, std::string why) {
  if (facts.copy_allowed) return {RejoinStep::full_copy, std::move(why)};
  return {RejoinStep::refuse, why + ": reinitialize this member"};
}

RejoinDecision follow(const RejoinFacts& facts, std::string why) {
  if (facts.wal_gone)
    return copy(facts, "the upstream has removed the WAL that this node needs next");
  if (facts.cannot_replay)
    return copy(facts,
                "this node can't replay the WAL that it receives, so its own WAL differs from the "
                "upstream's");
  return {RejoinStep::follow, std::move(why)};
}

// True if this node was a primary, and the upstream has more WAL on the same timeline. The WAL of
// the two servers might differ, but pg_rewind finds no difference within one timeline.
bool goes_on_elsewhere(const RejoinFacts& facts, const LocalEnd& end, const Divergence& parted) {
  if (!end.as_primary || facts.is_backup || facts.upstream_in_recovery) return false;
  if (parted.timeline != end.timeline) return false;
  return end.known ? end.end < parted.at : parted.at == no_end;
}

// Decides for a server on the same timeline as its upstream. Normally it can follow, because
// servers on one timeline have the same history.
RejoinDecision decide_same_timeline(const RejoinFacts& facts, const LocalEnd& end) {
  const bool may_lag = facts.upstream_in_recovery && !facts.external_lacks_end;
  if (end.known && !may_lag && facts.upstream_flush != Lsn{} && end.end > facts.upstream_flush) {
    auto why =
        fmt::format("this node has WAL up to {}, the upstream only up to {} of the same timeline",
                    to_text(end.end),
                    to_text(facts.upstream_flush));
    // If this timeline began at a loss of the store, the upstream may have another one with this number.
    const auto& history = facts.local_history;
    const bool began_at_loss =
        !history.empty() &&
        std::ranges::contains(facts.losses,
                              LogPosition{history.back().timeline, history.back().end});
    if (lost_on(facts, end.timeline) || began_at_loss) return keep(why);
    if (facts.removable) return {RejoinStep::keep, std::move(why)};
    return copy(facts, std::move(why));
  }
  return follow(facts, fmt::format("same timeline {} as the upstream", to_int(end.timeline)));
}

}  // namespace

std::string_view to_text(RejoinStep step) noexcept {
  switch (step) {
    case RejoinStep::follow:
      return "follow";
    case RejoinStep::trim:
      return "remove the end of our WAL, then follow";
    case RejoinStep::recover_first:
      return "recover first";
    case RejoinStep::rewind:
      return "rewind";
    case RejoinStep::full_copy:
      return "full copy";
    case RejoinStep::replay_first:
      return "replay first";
    case RejoinStep::refuse:
      return "refuse";
    case RejoinStep::keep:
      return "keep its own data";
  }
  return "?";
}

GiveWayFacts give_way_facts(const RejoinFacts& facts) {
  const auto& local = facts.local;
  GiveWayFacts out;
  out.timeline = local.reached_timeline();
  out.history = facts.local_history;
  out.in_recovery = local.was_in_recovery();
  out.end = local.shut_down() ? checkpoint_record_end(local)
                              : std::max(local.min_recovery_point, local.checkpoint);
  out.outside_timeline = facts.upstream_timeline;
  out.outside_history = facts.upstream_history;
  out.outside_flush = facts.upstream_flush;
  out.outside_in_recovery = facts.upstream_in_recovery;
  return out;
}

bool needs_proof(const RejoinFacts& facts) {
  const auto end = local_end(facts);
  const auto parted = find_divergence(
      end.timeline, facts.local_history, facts.upstream_timeline, facts.upstream_history);
  return parted && goes_on_elsewhere(facts, end, *parted);
}

std::optional<Divergence> common_log(const RejoinFacts& facts) {
  // A backup, or a directory after pg_rewind, can lack the end of its WAL until recovery has made
  // it consistent. So its WAL can't be compared yet.
  if (facts.is_backup || facts.local.backup_start != Lsn{}) return std::nullopt;
  const auto end = local_end(facts);
  auto common = find_divergence(
      end.timeline, facts.local_history, facts.upstream_timeline, facts.upstream_history);
  if (!common || !end.known) return std::nullopt;
  // No promotion has begun timeline 1. But a standby that became a primary without a promotion may
  // have continued it. The same applies to a backup that has led since a loss of the store, and to an
  // external server that was restored from a snapshot. Equal positions prove nothing for a former
  // primary: with archive_mode, every shutdown checkpoint is at the beginning of a segment.
  const bool external = facts.removable && !facts.upstream_in_recovery;
  if (common->timeline <= TimelineId{1} && !external && !end.as_primary &&
      !(facts.from_before_loss && lost_on(facts, common->timeline)))
    return std::nullopt;
  if (common->timeline == end.timeline) common->at = std::min(common->at, end.end);
  if (common->timeline == facts.upstream_timeline)
    common->at = std::min(common->at, facts.upstream_flush);
  return common;
}

namespace {

// Decides the cases in which the histories do not matter, or can't be compared.
std::optional<RejoinDecision> decide_without_histories(const RejoinFacts& facts) {
  if (facts.full_copy_wanted)
    return RejoinDecision{RejoinStep::full_copy, "a full copy was asked for"};
  // The upstream does not answer. Start this replica nevertheless, because clients want to read
  // from it. Its history is compared when the upstream answers.
  if (!facts.upstream_problem.empty())
    return RejoinDecision{
        RejoinStep::follow,
        "the upstream's history can't be read, so this replica starts without a comparison: " +
            facts.upstream_problem};
  if (facts.local.system_id != facts.upstream_system_id)
    return RejoinDecision{
        RejoinStep::refuse,
        fmt::format("the data directory belongs to another cluster: its system identifier is "
                    "{}, the upstream's is {}; check scope and data_dir, or reinitialize",
                    facts.local.system_id.str(),
                    facts.upstream_system_id.str())};
  if (facts.unfinished_rewind)
    return RejoinDecision{
        RejoinStep::full_copy,
        "an earlier pg_rewind or copy was interrupted, so the files can't be trusted"};
  return std::nullopt;
}

// For a former primary whose timeline the upstream has continued with other WAL.
RejoinDecision decide_without_our_checkpoint(const RejoinFacts& facts, const LocalEnd& end) {
  auto why = fmt::format("the upstream's WAL does not have our checkpoint at {} of timeline {}",
                         to_text(facts.local.checkpoint),
                         to_int(end.timeline));
  if (lost_on(facts, end.timeline)) return keep(why);
  auto decision =
      copy(facts, why + ": this directory was opened for writes while another server led");
  decision.parted = Divergence{end.timeline, Lsn{}};  // the upstream archives this timeline
  return decision;
}

// The two servers have begun different timelines with the same number. pg_rewind and PostgreSQL
// would take them for one timeline, so only a full copy helps.
RejoinDecision decide_begun_twice(const RejoinFacts& facts,
                                  const LocalEnd& end,
                                  const Divergence& parted) {
  auto why = fmt::format(
      "the upstream and this node have different WAL on timelines with the same number {}: here "
      "{}",
      to_int(parted.timeline),
      describe(end.timeline, end.end));
  LogPosition last_common;
  for (const auto& line : facts.local_history)
    if (line.timeline < parted.timeline) last_common = {line.timeline, line.end};
  if (may_be_newer(facts.losses, last_common, {end.timeline, end.end}, true)) return keep(why);
  auto decision = copy(facts, std::move(why));
  // An external server that was restored from a snapshot continues its timeline with other WAL.
  if (decision.step == RejoinStep::refuse && facts.removable && !end.as_primary) {
    decision.step = RejoinStep::keep;
    decision.why = "the upstream has other WAL than " + describe(end.timeline, end.end);
  }
  decision.parted = Divergence{parted.timeline, last_common.lsn};
  return decision;
}

// How the end of our WAL relates to the position at which the two histories part.
struct Parting {
  LocalEnd end;
  Divergence parted;
  std::string where;          // both positions, for RejoinDecision::why
  bool own_timeline = false;  // this node has left the last common timeline
  bool fits = false;          // the upstream's history contains `end`
  // The upstream is a standby that is still on the last common timeline, and this node is not.
  bool upstream_stayed = false;
  bool upstream_only_lags = false;
  bool can_replay = false;  // this node can replay its WAL without an upstream
};

Parting parting_of(const RejoinFacts& facts, const LocalEnd& end, const Divergence& parted) {
  Parting out{.end = end, .parted = parted};
  out.where = fmt::format("here {}, the upstream left at {}",
                          describe(end.timeline, end.end),
                          describe(parted.timeline, parted.at));
  out.own_timeline = parted.timeline != end.timeline;
  // The WAL of a former primary ends with its shutdown checkpoint. The upstream has this record
  // only if the next timeline begins exactly at the end of the record. Otherwise the WAL of the two
  // servers differs.
  const bool clean_primary = end.as_primary && facts.local.shut_down();
  out.fits = !out.own_timeline && (clean_primary ? end.end == parted.at : end.end <= parted.at);
  out.upstream_stayed =
      out.own_timeline && facts.upstream_in_recovery && facts.upstream_timeline == parted.timeline;
  // The leader of a standby cluster may be a copy of an old backup. If it has no WAL after the start
  // of our timeline, it only lags. This replica may then have the last copy of the newer commits.
  out.upstream_only_lags = out.upstream_stayed && !end.as_primary &&
                           facts.upstream_flush != Lsn{} && facts.upstream_flush <= parted.at;
  // A copy that is not consistent yet, or a standby with a gap in its WAL, needs an upstream for its replay.
  out.can_replay = facts.local.backup_start == Lsn{} && !facts.lacks_wal;
  return out;
}

// True if our data may be newer than the upstream's, provided that our WAL ends at `last`.
bool newer_if_it_ends_at(const RejoinFacts& facts, const Parting& parting, Lsn last) {
  // With kept data, this replica would not be promoted in place of its lagging leader.
  if (parting.upstream_only_lags && !facts.removable) return false;
  // The leader of a standby cluster begins no timeline. If it is still on the common one, `parted`
  // is where ours began, and that can be after the end of the leader's WAL.
  const LogPosition common{parting.parted.timeline,
                           parting.upstream_stayed ? Lsn{} : parting.parted.at};
  // The upstream may have another timeline with our number, begun by the recovery of a backup.
  return may_be_newer(facts.losses, common, {parting.end.timeline, last}, parting.own_timeline);
}

// For a stopped standby whose WAL may go on after the position in its control file. True if the
// decision needs the real end, which only a replay shows.
bool must_replay_first(const RejoinFacts& facts, const Parting& parting) {
  // Until its first checkpoint, a new primary keeps the minimum recovery point of its promotion. After a crash and an
  // interrupted recovery it looks like a standby, but its data files have changes from the WAL after that point.
  // pg_rewind would not find these changes.
  const bool may_be_ahead =
      facts.local.min_recovery_timeline > facts.local.timeline && parting.can_replay;
  // A crashed standby may have replayed the surplus WAL. Some records change files, but not the minimum recovery
  // point: COMMIT PREPARED removes a file in pg_twophase, and CREATE UNLOGGED TABLE creates an init fork.
  const bool crashed = !facts.local.clean() || facts.crashed_earlier;
  const bool may_have_replayed = parting.fits && crashed && parting.can_replay;
  return facts.removable || may_be_ahead || may_have_replayed ||
         newer_if_it_ends_at(facts, parting, no_end);
}

// True if a repair would remove more of our WAL than RejoinFacts::removable allows.
bool removes_too_much(const RejoinFacts& facts, const Parting& parting) {
  const auto& parted = parting.parted;
  // A primary that was restored from a snapshot can end before the position at which our timeline
  // began. It then also lacks the WAL between these two positions.
  const bool ends_before = !facts.upstream_in_recovery && facts.upstream_flush != Lsn{} &&
                           facts.upstream_timeline == parted.timeline;
  const auto shared = ends_before ? std::min(parted.at, facts.upstream_flush) : parted.at;
  return facts.removable &&
         static_cast<std::int64_t>(to_int(parting.end.end) - to_int(shared)) > *facts.removable;
}

// For a standby whose data fit the upstream's history, but whose WAL files go on beyond it.
RejoinDecision decide_surplus(const RejoinFacts& facts, const Parting& parting) {
  const auto& where = parting.where;
  auto decision = parting.can_replay
                      ? follow(facts, "the upstream lacks the end of our WAL: " + where)
                      : copy(facts, "our WAL has a gap, and the upstream lacks its end: " + where);
  // An external server may lack data that an operator wants to keep.
  if (decision.step == RejoinStep::follow && !facts.removable) decision.step = RejoinStep::trim;
  if (decision.step == RejoinStep::full_copy) decision.parted = parting.parted;
  return decision;
}

// Chooses between pg_rewind and a full copy, for data with changes that the upstream lacks.
RejoinDecision decide_diverged(const RejoinFacts& facts, const Parting& parting) {
  const auto& end = parting.end;
  const auto& parted = parting.parted;
  // If both servers have the same timeline number, pg_rewind changes nothing and reports success. This
  // server would then confirm commits that it can't replay. So only a full copy helps.
  const bool same_number = parting.own_timeline && end.timeline == facts.upstream_timeline;
  const auto why = "the timelines diverged: " + parting.where;
  // Before PostgreSQL 16, pg_rewind can also change nothing if the standby has no checkpoint on its own timeline. The
  // recovery of a crashed standby may still make such a checkpoint.
  // In all versions, pg_rewind changes nothing if the standby's timeline has no WAL, as after an interrupted promotion.
  const bool unseen = (facts.rewind_needs_checkpoint || end.end <= parted.at) &&
                      parting.own_timeline && !end.as_primary && facts.local.clean() &&
                      facts.local.timeline <= parted.timeline;
  auto decision = same_number ? copy(facts, why + "; pg_rewind can't tell the two timelines apart")
                              : repair(facts, why);
  if (unseen && !same_number) {
    const auto reason = why + "; pg_rewind needs a checkpoint on our timeline";
    // The caller has checked removes_too_much(), so a copy of the external server loses no more than pg_rewind.
    const bool limited = facts.removable && facts.copy_configured;
    decision = limited ? RejoinDecision{RejoinStep::full_copy, reason} : copy(facts, reason);
  }
  decision.parted = parted;
  decision.diverged = true;
  // Recover a crashed server before pg_rewind. pg_rewind can recover it too, but not in a dry run,
  // and not if the server was a standby.
  if (decision.step == RejoinStep::rewind && !facts.local.clean())
    decision.step = RejoinStep::recover_first;
  return decision;
}

// Decides the cases in which at least one of the two servers has left the last common timeline.
RejoinDecision decide_parted(const RejoinFacts& facts, const Parting& parting) {
  const auto& where = parting.where;
  if (parting.fits && !facts.surplus) {
    auto decision = follow(facts, where);
    // The copy removes WAL that may still wait for the archive: see archive_rest().
    if (decision.step == RejoinStep::full_copy) decision.parted = parting.parted;
    return decision;
  }
  if (newer_if_it_ends_at(facts, parting, parting.end.end)) return keep(where);
  if (facts.end_unknown && facts.lacks_wal && newer_if_it_ends_at(facts, parting, no_end))
    return keep(where);
  if (facts.end_unknown && must_replay_first(facts, parting))
    return {RejoinStep::replay_first,
            "the upstream lacks the end of our WAL, which is replayed first: " + where};
  if (removes_too_much(facts, parting))
    return {RejoinStep::keep, "the external server lacks the end of our WAL: " + where};
  if (parting.fits) return decide_surplus(facts, parting);
  if (parting.upstream_only_lags)
    return {RejoinStep::follow,
            fmt::format("the upstream is a standby that has WAL only up to {}: {}",
                        to_text(facts.upstream_flush),
                        where)};
  // An external standby may have missed the last failover of its site. The agent asks such a host
  // while the primary of that site is down.
  if (parting.upstream_stayed && facts.removable && !parting.end.as_primary)
    return {RejoinStep::follow, "the upstream is a standby on an older timeline: " + where};
  return decide_diverged(facts, parting);
}

RejoinDecision decide_by_histories(const RejoinFacts& facts) {
  if (auto decision = decide_without_histories(facts)) return std::move(*decision);
  const auto end = local_end(facts);
  const auto parted = find_divergence(
      end.timeline, facts.local_history, facts.upstream_timeline, facts.upstream_history);
  if (!parted) {
    auto why = fmt::format("no common timeline: here {}, the upstream is on timeline {}",
                           to_int(end.timeline),
                           to_int(facts.upstream_timeline));
    return facts.losses.empty() ? repair(facts, std::move(why)) : keep(why);
  }
  // A standby on an older timeline might only lag, or its data were replaced by older ones. So its
  // data must not replace ours.
  if (facts.upstream_in_recovery && !facts.standby_cluster &&
      facts.upstream_timeline < end.timeline)
    return {RejoinStep::follow,
            fmt::format("the upstream is a standby on timeline {}, which is older than ours: {}",
                        to_int(facts.upstream_timeline),
                        to_int(end.timeline))};
  if (goes_on_elsewhere(facts, end, *parted) && !facts.has_our_checkpoint)
    return decide_without_our_checkpoint(facts, end);
  if (facts.begun_twice) return decide_begun_twice(facts, end, *parted);
  if (parted->at == no_end) return decide_same_timeline(facts, end);
  if (!end.known)
    return {.step = RejoinStep::recover_first,
            .why = "this server crashed as a primary, so the end of its WAL is not known",
            .parted = parted};
  return decide_parted(facts, parting_of(facts, end, *parted));
}

// True if the last common timeline is the first one after a loss of the store. No node knew then
// which numbers were in use. The old cluster may have begun the same number at the same position.
bool may_be_begun_twice(const RejoinFacts& facts) {
  const auto parted = find_divergence(local_end(facts).timeline,
                                      facts.local_history,
                                      facts.upstream_timeline,
                                      facts.upstream_history);
  if (!parted || facts.same_log || !facts.from_before_loss) return false;
  LogPosition begin;
  for (const auto& line : facts.upstream_history)
    if (line.timeline < parted->timeline) begin = {line.timeline, line.end};
  return std::ranges::contains(facts.losses, begin);
}

// True if the upstream began from a backup of one of our timelines, after pg_resetwal. The position
// in `losses` is then 0, because the real end of those data is unknown. Our data can be newer, whatever
// their position is.
bool is_from_before_reset(const RejoinFacts& facts) {
  const auto ours = local_end(facts).timeline;
  const auto parted =
      find_divergence(ours, facts.local_history, facts.upstream_timeline, facts.upstream_history);
  return std::ranges::contains(facts.losses,
                               LogPosition{parted ? parted->timeline : ours, Lsn{}}) &&
         !facts.is_backup && facts.local.backup_start == Lsn{};
}

// True if the notes show a former member. A file copy has no valid notes, so this is also true for any
// data from before pg_resetwal.
bool may_be_old_member(const RejoinFacts& facts) {
  return facts.was_member || is_from_before_reset(facts);
}

// True if the upstream has continued our timeline after a loss of the store, from a position before
// the end of our WAL. A later position of the upstream does not show that it has our WAL.
bool may_be_continued_twice(const RejoinFacts& facts) {
  const auto end = local_end(facts);
  const auto parted = find_divergence(
      end.timeline, facts.local_history, facts.upstream_timeline, facts.upstream_history);
  // This server may have left the last common timeline since, after a failover in the old cluster.
  const auto goes_past = [&](const LogPosition& lost) {
    if (lost.timeline == end.timeline) return lost.lsn < end.end || facts.end_unknown;
    return parted && parted->timeline == lost.timeline && lost.lsn < parted->at;
  };
  return facts.from_before_loss && may_be_old_member(facts) && !facts.same_log &&
         std::ranges::any_of(facts.losses, [&](const LogPosition& lost) {
           return goes_past(lost) &&
                  std::ranges::none_of(facts.upstream_history, [&](const TimelineEnd& line) {
                    return line.timeline == lost.timeline && line.end <= lost.lsn;
                  });
         });
}

}  // namespace

RejoinDecision decide_rejoin(const RejoinFacts& facts) {
  auto decision = decide_by_histories(facts);
  const bool removes = decision.step == RejoinStep::full_copy ||
                       decision.step == RejoinStep::rewind || decision.step == RejoinStep::trim;
  // A person may have recovered a backup at the address of a lost leader whose lock has not expired.
  const bool repairs = removes || decision.step == RejoinStep::recover_first;
  if (repairs && !facts.full_copy_wanted && facts.granted_timeline != TimelineId{} &&
      facts.upstream_timeline > facts.granted_timeline)
    return {RejoinStep::refuse,
            fmt::format("the upstream may be a recovered backup: waiting until a leader has "
                        "recorded its timeline {} in the store",
                        to_int(facts.upstream_timeline))};
  // A standby that connects writes the upstream's WAL over its own last segment.
  // The WAL of a backup can't be compared, and a cluster that was adopted has `losses` for ever.
  const bool connects = decision.step == RejoinStep::follow && facts.upstream_problem.empty() &&
                        may_be_old_member(facts) && !facts.is_backup &&
                        facts.local.backup_start == Lsn{};
  if (!(removes || connects) || facts.full_copy_wanted || facts.unfinished_rewind) return decision;
  if (!may_be_begun_twice(facts) && !may_be_continued_twice(facts)) return decision;
  if (connects && facts.end_unknown)
    return {RejoinStep::replay_first, "the end of our WAL must be compared with the upstream's"};
  return keep(removes ? decision.why : "the WAL of the two servers could not be compared");
}

}  // namespace spilo::pg
