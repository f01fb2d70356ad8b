#include "control/handover/late_request.hpp"

#include <fmt/format.h>

#include "control/base/member_word.hpp"
#include "model/keys.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

std::string living_primary(Cluster& cluster, const NodeName& candidate) {
  const auto now = cluster.caller().wait(cluster.read(cluster.caller().in(5s)));
  const auto* member = now.has_value() && !now->view.leader ? now->view.member(candidate) : nullptr;
  if (member == nullptr) return {};
  const auto word = word_of(cluster, *member);
  return word.primary_lives() ? word.summary : std::string();
}

LateRequest settle_late_request(Cluster& cluster, const NodeName& candidate) {
  auto& caller = cluster.caller();
  LateRequest out;
  const auto now = caller.wait(cluster.read(caller.in(5s)));
  if (now.has_error() || !now->view.failover.requested() ||
      now->view.failover.candidate != candidate)
    return out;
  if (!living_primary(cluster, candidate).empty()) {
    const auto deleted = caller.wait(cluster.store().write(
        keys::failover, "{}", now->view.failover.version, std::nullopt, caller.in(5s)));
    // The old primary may have ended in the meantime, and the candidate may have begun to take the
    // lock. So ask the candidate again.
    const auto reason = deleted.has_value() ? living_primary(cluster, candidate) : std::string();
    out.withdrawn = !reason.empty();
    out.text = out.withdrawn
                   ? reason + ". The request was withdrawn."
                   : "The request was withdrawn, but may have been carried out just before";
    if (deleted.has_value()) return out;
  }
  const auto& view = now->view;
  const auto* decides = view.member(view.leader ? view.leader->holder : candidate);
  const auto word = decides != nullptr ? word_of(cluster, *decides) : Word{};
  out.text = fmt::format(
      "{}{}The request is still in the store, and may be carried out later. To withdraw it: "
      "`spiloctl flush {} switchover`",
      word.summary,
      word.summary.empty() ? "" : ". ",
      cluster.name());
  return out;
}

}  // namespace spilo::control
