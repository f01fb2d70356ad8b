#include "control/wait/wait.hpp"

#include "control/base/as_failure.hpp"
#include "control/base/known_cluster.hpp"
#include "control/rolling/statuses.hpp"

namespace spilo::control {
namespace {

using namespace std::chrono_literals;

class Wait {
 public:
  Wait(Caller& caller, const Settings& settings, std::string scope, const WaitCondition& condition)
      : caller_(caller), settings_(settings), scope_(std::move(scope)), condition_(condition) {}

  std::optional<Shortfall> look() try {
    // An SQLite store can be opened only after the first node has created it.
    if (!cluster_) cluster_.emplace(caller_, settings_, scope_);
    view = cluster_->load().view;
    require_known(*cluster_, view);

    const auto leader = holder(view);
    std::vector<std::string> chosen;
    if (condition_.leader) chosen = {leader};
    if (!condition_.member.empty()) chosen = {condition_.member};
    const auto statuses = rolling::ask_statuses(*cluster_, view, chosen);

    // Under load the replicas never have all WAL. So they must reach the leader's first position.
    if (std::exchange(leader_, leader) != leader) mark_ = Lsn{};
    if (mark_ == Lsn{} && statuses.contains(leader))
      mark_ = rolling::applied_position(statuses.at(leader));
    return shortfall_of(condition_, view, statuses, mark_);
  } catch (const Stop& stop) {
    const auto failure = as_failure(stop);
    const auto code = failure.code;
    if (code == Code::denied || code == Code::invalid_argument || code == Code::unsupported) throw;
    return Shortfall{failure.reason, failure.message};
  }

  ClusterView view;

 private:
  Caller& caller_;
  const Settings& settings_;
  std::string scope_;
  const WaitCondition& condition_;
  std::optional<Cluster> cluster_;
  std::string leader_;
  Lsn mark_{};
};

}  // namespace

Expected<ClusterView> wait_for(Caller& caller,
                               const Settings& settings,
                               const std::string& scope,
                               const WaitCondition& condition,
                               TimePoint deadline) {
  check_condition(condition);
  caller.end_at(deadline);
  const TimePoint began = caller.clock().now();
  Wait wait(caller, settings, scope, condition);
  std::optional<Shortfall> last;
  do {
    auto found = wait.look();
    if (!found) return std::move(wait.view);
    // At the deadline each question fails, which would hide the cause.
    const TimePoint now = caller.clock().now();
    if (!last || now < deadline) last = std::move(found);
    // A replica's progress changes no key in time, so a watch of the store would not do.
    caller.run_until([] { return false; }, caller.in(now < began + 5s ? 100ms : 500ms));
  } while (caller.clock().now() < deadline);
  return Failure{Code::timed_out, "The time limit has passed: " + last->sentence, last->reason};
}

}  // namespace spilo::control
