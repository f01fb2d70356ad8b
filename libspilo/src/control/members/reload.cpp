#include "control/members/reload.hpp"

#include <fmt/format.h>

#include "control/base/member_request.hpp"

namespace spilo::control {

using namespace std::chrono_literals;

Report reload_member(Cluster& cluster, const ClusterView& view, const Member& member) {
  const auto answer = ask_member(cluster, member, "POST", "/reload", {}, 10s);
  if (answer.has_error()) return unanswered("reload", member, answer.error());
  if (!answer->ok()) return declined(cluster.caller(), "reload", member, *answer);
  if (answer->status == 200)
    return {Exit::done, "No changes to apply on member " + member.name.str()};

  const auto loop_wait = view.config ? view.config->timing.loop_wait : Timing{}.loop_wait;
  return {
      Exit::done,
      fmt::format("Reload request received for member {} and will be processed within {} seconds",
                  member.name.str(),
                  std::chrono::ceil<std::chrono::seconds>(loop_wait).count())};
}

}  // namespace spilo::control
