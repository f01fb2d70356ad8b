// Derives Agent::Status from the node's status.
#pragma once

#include <algorithm>

#include "model/wal_padding.hpp"
#include "runtime/status_board.hpp"
#include "spilo/agent.hpp"

namespace spilo::front {

inline Agent::ServerState server_state_of(const NodeView& node) noexcept {
  using Server = Agent::ServerState;
  switch (node.process) {
    case NodeView::Process::stopped:
      return Server::stopped;
    case NodeView::Process::crashed:
      return Server::crashed;
    case NodeView::Process::starting:
      return Server::starting;
    case NodeView::Process::running:
      return Server::running;
    case NodeView::Process::stopping:
      return Server::stopping;
    case NodeView::Process::hung:
      break;
  }
  return Server::hung;
}

// A replica learns the end of the primary's WAL from its stream, or from the store.
inline std::int64_t lag_of(const PublicStatus& status) {
  const auto& node = *status.node;
  if (!node.running() || node.role != NodeView::Role::replica || node.replayed == Lsn{}) return -1;

  // The store has the position of a standby leader itself, not that of its primary.
  const bool stored = status.store_answers && status.cluster && status.cluster->leader &&
                      !status.holds_lock && status.cluster->status.optime != Lsn{};
  if (!stored && !node.streaming) return -1;

  auto end = std::max(node.upstream_end, node.received);
  if (stored) end = std::max(end, status.cluster->status.optime);
  const auto padding = status.cluster ? status.cluster->status.padding : WalPadding();
  return static_cast<std::int64_t>(wal_between(node.replayed, end, padding));
}

// It takes the time, so it reports no old observation as the present while the agent's thread hangs.
inline Agent::Status agent_status_of(const PublicStatus& status, TimePoint now) {
  Agent::Status out;
  if (now > status.alive_until) {
    out.sentence = "the agent's thread hangs";
    return out;
  }

  if (status.node) {
    out.server = server_state_of(*status.node);
    out.streaming = status.node->running() && status.node->streaming;
    out.lag = lag_of(status);
  }
  out.store_answers = status.store_answers;
  if (!status.store_answers) out.store_problem = status.store_problem;
  if (status.store_answers && status.cluster && status.cluster->leader)
    out.leader = status.cluster->leader->holder.str();
  out.rule = status.rule;
  out.sentence = status.summary;
  out.needs_operator = status.needs_operator;
  return out;
}

}  // namespace spilo::front
