#include "control/members/remove_member.hpp"

#include <fmt/format.h>

#include <cctype>

#include "control/base/member_request.hpp"
#include "control/inspect/why.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

namespace {

std::string commits_after_removal(const ClusterView& view) {
  if (!view.config || !view.config->synchronous_mode) return {};
  if (auto text = strict_without_spare(view); !text.empty()) return text;
  if (view.sync.voters.size() > 1) return {};
  const bool strict = view.config->synchronous_mode_strict;
  if (view.sync.voters.empty())
    return strict ? "No synchronous standby is left, so commits wait. Add a member."
                  : "No synchronous standby is left, so commits have only one copy. Add a member.";
  return strict ? "Strict mode stays on: commits wait whenever no standby streams." : "";
}

}  // namespace

Report remove_member(Cluster& cluster, const ClusterView& view, const std::string& name) {
  const auto* leader = view.leader ? view.member(view.leader->holder) : nullptr;
  if (name.empty()) throw Stop(Exit::usage, "Which member is to be removed?");
  if (leader == nullptr)
    throw Stop(Exit::error,
               Reason::no_leader,
               fmt::format("No member leads, and {} may have the newest commits. `spiloctl why` "
                           "tells how to get a leader; remove the member after that.",
                           name));

  std::string path = "/members/";
  for (const char letter : name) {
    const auto byte = static_cast<unsigned char>(letter);
    path += std::isalnum(byte) != 0 ? std::string(1, letter) : fmt::format("%{:02X}", byte);
  }
  const Duration limit = 20s + 3 * (view.config ? view.config->timing : Timing{}).loop_wait;
  const auto answer =
      answer_of_member(ask_member(cluster, *leader, "DELETE", path.c_str(), {}, limit));
  if (answer.has_error()) return unanswered("remove-member", *leader, answer.error());
  if (answer->ok()) return {Exit::done, brief(*answer), commits_after_removal(view)};

  const auto text =
      answer->status == 501 ? "the leader needs libspilo 0.5.0 or later for this" : brief(*answer);
  auto report = refusal_of(exit_of_refusal(cluster.caller(), *answer), "Failed: " + text, *answer);
  if (answer->status == 404) report.reason = Reason::no_member;
  return report;
}

}  // namespace spilo::control
