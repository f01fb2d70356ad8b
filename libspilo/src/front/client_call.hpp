// One blocking call of spilo::Client. Each call runs the code of spiloctl with an event loop and
// connections of its own, so calls share nothing that can change.
#pragma once

#include <optional>
#include <stdexcept>
#include <type_traits>

#include "client_impl.hpp"
#include "control/base/command_record.hpp"
#include "control/members/spared_work.hpp"
#include "failure.hpp"

namespace spilo::front {

class ClientCaller : public control::Caller {
 public:
  // `name` and `reason` are for the list of events.
  ClientCaller(control::Settings of_client,
               const std::shared_ptr<CancelSwitch>& cancel,
               TimeLimit limit,
               const char* name,
               std::string reason);

  // Records the outcome, if the call has sent a change. `failure` is null after a success.
  void finish(const Failure* failure);

  // A check that had no time to ask the members proves nothing, so call this after the checks.
  void require_time() const;
  // Throws Stop if the client has no cluster.
  const std::string& cluster_name() const;

  void say(std::string_view) override {}
  void announce(std::string_view) override {}
  void note(std::string_view) override {}
  void phase(const ReportedDecision& decision, WallTime start) override;

  const control::Settings settings;  // a copy, so the client can be destroyed while the call runs
  const TimePoint deadline;
  std::function<void(const HandoverPhase&)> on_phase;

 private:
  CancelSwitch::Listener listener_;
  control::CommandRecord record_;
};

// A call with the cluster as it was at the beginning of the call.
class ClientCall final : public ClientCaller {
 public:
  ClientCall(control::Settings of_client,
             const std::shared_ptr<CancelSwitch>& cancel,
             TimeLimit limit,
             const char* name,
             std::string reason);

  control::Cluster cluster;
  control::Picture picture;
  Client::State state;  // call_cluster() sets it
};

// Throws Stop if the cluster has no such member.
const Member& require_member(const ClientCall& call, const std::string& name);

inline control::Patience patience_of(const WorkOptions& work) {
  // A much longer time would overflow in nanoseconds.
  const auto wait = std::clamp<std::chrono::seconds>(work.wait, {}, std::chrono::years(1));
  return control::patience_of(work.no_terminate, work.terminate, wait);
}

Failure failure_of_cancellation(bool may_have_changed);

// Runs `work` with a ClientCaller or a ClientCall. `impl` is the private Client::Impl.
template <class Call, class Impl, class Work>
std::invoke_result_t<Work, Call&> run_call(const Impl& impl,
                                           TimeLimit limit,
                                           Work work,
                                           const char* name = __builtin_FUNCTION()) {
  if (impl.cancel->cancelled()) return failure_of_cancellation(false);

  std::optional<Call> call;
  try {
    call.emplace(impl.settings, impl.cancel, limit, name, impl.reason);
    auto outcome = work(*call);
    call->finish(outcome ? nullptr : &outcome.error());
    return outcome;
  } catch (const control::Stop& stop) {
    auto failure = failure_of(stop);
    if (call) call->finish(&failure);
    return failure;
  } catch (const control::Cancelled&) {
    return failure_of_cancellation(call && call->may_have_changed());
  } catch (const std::runtime_error& error) {
    if (call) throw;  // from a callback of the program
    return no_resources(error);
  }
}

// Like run_call(), but the cluster must exist.
template <class Impl, class Work>
auto call_cluster(const Impl& impl,
                  TimeLimit limit,
                  Work work,
                  const char* name = __builtin_FUNCTION()) {
  using Returned = std::invoke_result_t<Work, ClientCall&>;
  const auto with_state = [&](ClientCall& call) -> Returned {
    auto state = state_of(call.picture.view, call.settings.store.scope, call.cluster.where());
    if (!state) return state.error();
    call.state = std::move(*state);
    return work(call);
  };
  return run_call<ClientCall>(impl, limit, with_state, name);
}

}  // namespace spilo::front
