// Performs the actions on this node's PostgreSQL that ha::Machine has decided. Private to runtime/.
#pragma once

#include <string>

#include "supervisor_context.hpp"

namespace spilo {

class PostgresEffects : SupervisorContext {
 public:
  explicit PostgresEffects(const SupervisorContext& context) : SupervisorContext(context) {}

  void perform(const ha::ObservePostgres& e);
  void perform(const ha::AskLastPrimary& e);
  void perform(const ha::StartTask& e);
  void perform(const ha::CancelTask& e);
  void perform(const ha::KillServer& e);
  void perform(const ha::Configure& e);
  void perform(const ha::SyncSlots& e);
  void perform(const ha::SetSyncNames& e);
  void perform(const ha::SetGate& e);
  void perform(const ha::RunCallback& e);

 private:
  boost::asio::awaitable<void> observe_postgres(TimePoint deadline);
  void tell_problem(const NodeView& view);
  boost::asio::awaitable<void> ask_last_primary(ha::AskLastPrimary question);
  // Asks a server whether it is a primary.
  boost::asio::awaitable<ha::LastPrimaryAnswered> ask_role(ha::AskLastPrimary question);
  boost::asio::awaitable<void> run_task(ha::TaskId id, ha::Task task);
  boost::asio::awaitable<void> sync_slots(SlotPlan plan, TimePoint deadline);
  boost::asio::awaitable<void> set_sync_names(SyncNames names, TimePoint deadline);
  boost::asio::awaitable<void> set_gate(bool open, TimePoint deadline);

  ha::TaskId task_id_{};
  CallSet::Id task_call_ = 0;
  std::string told_problem_;
  TimePoint tell_problem_at_{};  // earliest time for the next log line; zero: there is no problem
};

}  // namespace spilo
