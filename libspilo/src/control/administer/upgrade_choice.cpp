// Ends the choice that a kept member leaves open: with a rollback, or for the new version.
#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "control/administer/major_upgrade.hpp"
#include "runtime/upgrade_keys.hpp"

namespace spilo::control {
namespace {

using upgrade::Phase;

// Both orders can be repeated, so a lost answer needs no further reads.
Report failure_of_choice(std::string_view what, const Error& error) {
  if (!is_certain(error))
    return {Exit::unknown,
            fmt::format("The {} is not confirmed: {}. Repeat the command.", what, error.text()),
            "",
            reason_of_store(error)};
  const bool refused = error.is(errc::conflict);
  const auto other = error.is(errc::not_found) ? Reason::no_upgrade : reason_of_store(error);
  return {refused ? Exit::refused : Exit::error,
          fmt::format("No {}: {}", what, refused ? error.detail() : error.text()),
          "",
          refused ? Reason::upgrade_refused : other};
}

const Member* running_primary(const ClusterView& view) {
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  const bool runs = leader != nullptr && leader->role == "primary" && leader->state == "running";
  return runs ? leader : nullptr;
}

// Empty: the last leader has confirmed its stop, or the kept member leads.
std::string wait_for_lost_leader(const upgrade::Record& record, const ClusterView& view) {
  if (record.phase() != Phase::rolled_back || view.leader || view.term.released) return {};
  return fmt::format(
      "{0} has not confirmed that its server is stopped, so {1} may have to wait: see `spiloctl "
      "why`. If {0} is certainly stopped: `spiloctl failover --candidate {1}`",
      view.term.holder.str(),
      record.kept.str());
}

}  // namespace

std::string loss_of_rollback(const ClusterView& view) {
  const auto record = upgrade::parse_record(view.upgrade);
  if (record.rolls_back() || record.phase() == Phase::rolled_back) return {};
  if (const auto why = upgrade::obstacle_of_rollback(record, view); !why.empty())
    throw Stop(Exit::refused, Reason::upgrade_refused, "No rollback: " + why);
  return upgrade::loss_of_rollback(record, view);
}

Report MajorUpgrade::roll_back(const ClusterView& before) {
  until_ = caller_.in(limit_);
  auto record = upgrade::parse_record(before.upgrade);
  // A rollback that was called off since must not begin again without a new consent.
  if (record.rolls_back() || record.phase() == Phase::rolled_back)
    return follow_rollback(std::move(record));

  auto begun =
      caller_.wait(upgrade::roll_back(cluster_.store(), record.id, caller_.in(to_read_a_cluster)));
  if (begun.has_error()) return failure_of_choice("rollback", begun.error());
  return follow_rollback(std::move(*begun));
}

Report MajorUpgrade::follow_rollback(upgrade::Record record) {
  const auto id = record.id;
  const auto first = std::ranges::find(record.steps, Phase::rollback_check, &upgrade::Step::phase);
  if (first == record.steps.end()) return {Exit::error, "The key `upgrade` is damaged"};
  const auto began = first->began;
  auto told = static_cast<std::size_t>(first - record.steps.begin());
  const auto tell = [&](WallTime time, std::string_view rule, std::string_view sentence) {
    caller_.phase({.time = time,
                   .node = record.kept.str(),
                   .rule = std::string(rule),
                   .sentence = std::string(sentence)},
                  began);
  };
  const auto unknown = [](const std::string& cause) {
    return Report{Exit::unknown,
                  "Rollback status unknown: " + cause + ". Repeat the command to follow it."};
  };

  for (bool waited = false;;) {
    const auto view = await_store(until_);
    if (view.has_error()) return unknown(view.error().text());
    record = upgrade::parse_record(view->upgrade);
    if (record.id != id) return unknown("the store no longer has the record of this upgrade");
    if (!record.rolls_back() && record.phase() != Phase::rolled_back)
      return {Exit::failed,
              fmt::format("The cluster stays on PostgreSQL {}, and no commit is lost: {}",
                          record.to,
                          record.reason.empty() ? "the rollback was called off" : record.reason)};

    for (; told < record.steps.size(); ++told) {
      const auto& step = record.steps[told];
      tell(step.began, to_text(step.phase), meaning_of(step.phase));
    }
    if (const auto* primary = running_primary(*view); primary != nullptr && !record.rolls_back())
      return {Exit::done,
              fmt::format("Successfully rolled back to PostgreSQL {}, and {} leads. `spiloctl "
                          "list` shows when the replicas stream.",
                          record.from,
                          primary->name.str())};
    if (const auto wait = wait_for_lost_leader(record, *view);
        !wait.empty() && !std::exchange(waited, true))
      tell(caller_.clock().wall_now(), "waiting", wait);

    if (caller_.clock().now() >= until_) return unknown("the time limit has passed");
    caller_.wait(cluster_.changed(view->index, std::min(until_, caller_.in(upgrade_reads_after))))
        .value();
  }
}

Report finalize_upgrade(Cluster& cluster) {
  auto& caller = cluster.caller();
  const auto ended = caller.wait(upgrade::finalize(cluster.store(), caller.in(to_read_a_cluster)));
  if (ended.has_error()) return failure_of_choice("finalization", ended.error());
  return {Exit::done,
          fmt::format("The upgrade to PostgreSQL {} is final. `spiloctl list` shows when all "
                      "replicas stream.",
                      ended->to)};
}

}  // namespace spilo::control
