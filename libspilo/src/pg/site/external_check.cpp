#include "site/external_check.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/answer_due.hpp"
#include "model/codec.hpp"

namespace spilo::pg {
using namespace std::chrono_literals;

namespace {

GiveWayFacts add_outside(WalExtent own, const UpstreamState& outside) {
  GiveWayFacts out;
  static_cast<WalExtent&>(out) = std::move(own);
  out.outside_timeline = outside.timeline;
  out.outside_history = outside.history;
  out.outside_flush = outside.flush;
  out.outside_in_recovery = outside.in_recovery;
  return out;
}

}  // namespace

Async<std::optional<Divergence>> ExternalCheck::begun_twice(ha::Upstream upstream,
                                                            GiveWayFacts facts) {
  std::optional<Divergence> out;
  auto parted =
      find_divergence(facts.timeline, facts.history, facts.outside_timeline, facts.outside_history);
  // If both servers are still on timeline 1, decide() compares their WAL.
  if (!parted || std::max(facts.timeline, facts.outside_timeline) <= TimelineId{1}) co_return out;
  // The external server has more WAL of our timeline than our primary has written. So this site was restored from a snapshot,
  // and only equal WAL proves that the external server has its commits. The rejoin after `--discard` needs the same answer.
  const bool restored = !facts.in_recovery && (facts.demotes || !upstream.discard.empty()) &&
                        parted->timeline == facts.timeline &&
                        facts.outside_timeline != facts.timeline && facts.end < parted->at;
  parted->at = std::min(parted->at, facts.end);
  if (facts.outside_timeline == parted->timeline)
    parted->at = std::min(parted->at, facts.outside_flush);
  bool compared = false;
  const auto same = co_await upstream_log_.is_same(upstream, *parted, &compared);
  if (restored && same.has_error()) co_return same.error();
  // Without an answer, assume that equal timeline numbers mean the same timeline. Before a
  // pg_rewind the logs are compared again.
  if (same.has_error() || (*same && (compared || !restored))) co_return out;
  // A server that was restored from a snapshot has continued timeline 1 from an unknown position.
  if (parted->timeline == TimelineId{1}) out = Divergence{parted->timeline, Lsn{}};
  for (const auto& line : facts.history)
    if (line.timeline < parted->timeline) out = Divergence{line.timeline, line.end};
  co_return out;
}

Async<GiveWay> ExternalCheck::decide(ha::Upstream upstream, GiveWayFacts facts) {
  const auto name = upstream.name.str();
  const auto twice = co_await begun_twice(upstream, facts);
  if (twice.has_error()) co_return twice.error();
  facts.begun_twice = *twice;
  const auto decision = decide_give_way(facts, name);
  if (decision.answer == GiveWay::never) co_return Error(errc::conflict, decision.why);
  // Our standby may have got the external server's timeline from an archive. It can follow if that
  // server has the end of our log.
  if (decision.answer == GiveWay::same && facts.in_recovery && facts.end <= facts.outside_flush) {
    const Divergence end{facts.timeline, facts.end};
    const auto has_all = co_await upstream_log_.has_our_end(upstream, end);
    if (has_all.has_error()) co_return has_all.error();
    if (*has_all) co_return GiveWay::follow;
  }
  const auto place = to_text(decision.parted);
  if (decision.answer != GiveWay::parted || upstream.discard == place) co_return decision.answer;
  auto commits = co_await own_log_.commits_after(decision.parted, facts);
  if (commits.has_error()) co_return commits.error();
  auto why =
      fmt::format("{} lacks {} that this cluster has committed after {}", name, *commits, place);
  if (commits->empty()) {
    if (decision.parted.timeline == facts.timeline) co_return decision.answer;
    // `parted` may only be the position at which our next timeline began. A server that was restored from a snapshot also
    // lacks WAL before this position. So that server must prove that it has this WAL.
    bool has_rest = facts.outside_timeline != decision.parted.timeline ||
                    facts.outside_flush >= decision.parted.at;
    if (has_rest) {
      const auto proved = co_await upstream_log_.has_our_end(upstream, decision.parted);
      if (proved.has_error()) co_return proved.error();
      has_rest = *proved;
    }
    if (has_rest) co_return decision.answer;
    why = fmt::format(
        "{} lacks WAL before {}, or this WAL could not be compared. That server may have been "
        "restored from a backup",
        name,
        place);
  }
  // Once the cluster is demoted, the rules of the standby cluster say what an operator can do.
  if (!upstream.own_history)
    why += fmt::format(
        ". To accept this loss, repeat `spiloctl demote-cluster` with `--discard {}`", place);
  co_return Error(errc::conflict, std::move(why));
}

// A member of this cluster streams through a slot that has the member's name. The leader of another
// site streams through a slot from its configuration, and its default application_name contains a slash.
Async<bool> ExternalCheck::is_member(ha::Upstream upstream) {
  const auto scope = co_await others_.setting_of(upstream, "cluster_name");
  const auto slot = co_await others_.setting_of(upstream, "primary_slot_name");
  if (scope.has_error()) co_return scope.error();
  if (slot.has_error()) co_return slot.error();
  if (*scope != options_.scope.str() || slot->empty()) co_return false;
  const auto reader = co_await own_log_.reader_of(*slot, answer_due(clock_, options_, 5s));
  if (reader.has_error()) co_return reader.error();
  co_return !reader->empty() && !reader->contains('/') &&
      codec::slot_name(NodeName(*reader)) == *slot;
}

Async<GiveWay> ExternalCheck::ask(ha::Upstream upstream) {
  const auto deadline = answer_due(clock_, options_, 5s);
  const auto name = upstream.name.str();
  for (;;) {
    auto own = co_await own_log_.position(deadline);
    if (own.has_error()) co_return own.error();
    const auto state = co_await others_.ask(upstream, deadline);
    if (state.has_error()) co_return state.error();
    const auto control = read_control_file(places_.data_dir());
    if (control.has_error()) co_return control.error();
    if (state->system_id != control->system_id)
      co_return Error(
          errc::invalid_argument,
          fmt::format("{} has another cluster's data: its system identifier is {}, ours is {}",
                      name,
                      state->system_id.str(),
                      control->system_id.str()));
    GiveWayFacts facts = add_outside(std::move(*own), *state);
    facts.demotes = true;
    const auto way = co_await decide(upstream, facts);
    if (way.has_error()) co_return way.error();
    if (*way == GiveWay::same) co_return Error(errc::conflict, decide_give_way(facts, name).why);
    const bool standby = *way == GiveWay::stands_by || *way == GiveWay::lags;
    if (standby) {
      const auto member = co_await is_member(upstream);
      if (member.has_error()) co_return member.error();
      if (*member)
        co_return Error(errc::conflict,
                        fmt::format("{} is a member of this cluster: name the server of the other "
                                    "site",
                                    name));
    }
    // A standby with more WAL than our primary has diverged, so its position proves nothing. Our
    // primary may have written more while the standby was asked, so read its position again.
    if (standby && !facts.in_recovery && facts.outside_flush > facts.end) {
      const auto later = co_await own_log_.position(answer_due(clock_, options_, 5s));
      if (later.has_error()) co_return later.error();
      if (facts.outside_flush > later->end)
        co_return Error(errc::conflict,
                        fmt::format("{} has WAL up to {}, but this primary has written only up to "
                                    "{}. This site may have been restored from a backup, and that "
                                    "server then lacks all commits since the restore. First copy "
                                    "its site anew with `spiloctl reinit --force`",
                                    name,
                                    to_text(facts.outside_flush),
                                    to_text(later->end)));
    }
    if (standby && !upstream.may_take_over)
      co_return Error(errc::conflict,
                      decide_give_way(facts, name).why +
                          ". To hand over to it, repeat `spiloctl demote-cluster`");
    if (*way != GiveWay::lags) co_return *way;
    if (clock_.now() + 100ms >= deadline)
      co_return Error(errc::unavailable, decide_give_way(facts, name).why);
    const bool go_on = co_await sleep_until(clock_, clock_.now() + 50ms);
    if (!go_on) co_return Error(errc::cancelled, "asking " + name);
  }
}

}  // namespace spilo::pg
