#include "client_call.hpp"

#include <fmt/format.h>

#include <future>

#include "quiet_thread.hpp"
#include "worker.hpp"

namespace spilo::front {
namespace {

// The end of an event loop waits for its DNS lookups, and a lookup can't be interrupted. So another
// thread does this wait, and a cancelled call leaves that thread behind.
void end_event_loop(std::unique_ptr<boost::asio::io_context> io,
                    const CancelSwitch& cancel) noexcept try {
  std::packaged_task<void()> end([io = std::move(io)]() mutable { io.reset(); });
  const auto ended = end.get_future();
  auto thread = quiet_thread(std::move(end));
  while (ended.wait_for(std::chrono::milliseconds(30)) != std::future_status::ready)
    if (cancel.cancelled()) return thread.detach();
  thread.join();
} catch (const std::exception&) {
  return;  // no thread is left, so the loop has ended on this one
}

std::shared_ptr<boost::asio::io_context> event_loop(const std::shared_ptr<CancelSwitch>& cancel) {
  using Loop = boost::asio::io_context;
  return {new Loop(1), [cancel](Loop* io) { end_event_loop(std::unique_ptr<Loop>(io), *cancel); }};
}

}  // namespace

ClientCaller::ClientCaller(control::Settings of_client,
                           const std::shared_ptr<CancelSwitch>& cancel,
                           TimeLimit limit,
                           const char* name,
                           std::string reason)
    : Caller(false, event_loop(cancel), &cancel->cancelled()),
      settings(std::move(of_client)),
      deadline(in(span_of(limit))),
      listener_(cancel, io()),
      record_(*this, fmt::format("Client::{}", name), std::move(reason)) {
  end_at(deadline);
}

void ClientCaller::finish(const Failure* failure) {
  using control::Exit;
  if (failure == nullptr) return record_.finish(Exit::done);
  record_.finish(failure->code == Code::ambiguous ? Exit::unknown : Exit::error);
}

void ClientCaller::require_time() const {
  if (clock().now() >= deadline)
    throw control::Stop(
        control::Exit::error,
        Reason::timed_out,
        "the time limit has passed before the members could be asked; nothing was changed");
}

const std::string& ClientCaller::cluster_name() const {
  if (settings.store.scope.str() != Client::any_cluster) return settings.store.scope.str();
  throw control::Stop(control::Exit::usage,
                      "this client has no cluster; name one with for_cluster()");
}

void ClientCaller::phase(const ReportedDecision& decision, WallTime start) {
  if (!on_phase) return;
  on_phase(
      {decision.node, std::string(decision.phase()), decision.sentence, decision.time - start});
}

ClientCall::ClientCall(control::Settings of_client,
                       const std::shared_ptr<CancelSwitch>& cancel,
                       TimeLimit limit,
                       const char* name,
                       std::string reason)
    : ClientCaller(std::move(of_client), cancel, limit, name, std::move(reason)),
      cluster(*this, settings, cluster_name()) {
  if (limit <= TimeLimit::zero()) require_time();  // the store is not at fault then
  picture = cluster.require(wait(cluster.read(deadline)));
}

const Member& require_member(const ClientCall& call, const std::string& name) {
  call.record->add_word(name);
  if (const auto* member = call.picture.view.member(NodeName(name))) return *member;
  throw control::Stop(control::Exit::error,
                      Reason::no_member,
                      fmt::format("cluster {} has no member '{}'; its members are: {}",
                                  call.cluster.name(),
                                  name,
                                  control::names_of(call.picture.view.members)));
}

Failure failure_of_cancellation(bool may_have_changed) {
  if (!may_have_changed) return {Code::cancelled, "the call was cancelled; nothing was changed"};
  return {Code::ambiguous,
          "the call was cancelled after it had sent a change, which the cluster may still carry "
          "out; read the state before you try again"};
}

}  // namespace spilo::front
