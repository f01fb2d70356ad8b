// A decision while it is being made. Only rules and duties get a Plan, so only they can act.
#pragma once

#include "base/inquiry.hpp"

namespace spilo::ha {

// The values to which the Situation of a Plan refers.
struct Draft {
  Memory next;                // the memory after this decision
  const DynamicConfig local;  // applies while the store has no configuration
};

// The result refers to all arguments. Unlike a Plan, it needs no copy of the memory.
Situation survey(const Identity& id, const Facts& f, const Memory& mem, const DynamicConfig& local);

class Plan : private Draft, public Inquiry {
 public:
  Plan(const Identity& identity, const Facts& known, const Memory& before);
  Plan(const Plan&) = delete;
  Plan& operator=(const Plan&) = delete;

  const Writable<Memory> memory = next;
  std::set<std::uint64_t> answered;  // requests that this decision replies to
  bool withdraws_request = false;    // this node was named to lead, but is late or lags too much
  bool must_publish = false;         // publish() writes the member key even if it is unchanged

  void emit(Effect effect) { effects.push_back(std::move(effect)); }
  using Inquiry::emit_once;
  void reply(std::uint64_t to, int status, std::string text) {
    reply(to, status, std::move(text), code_of_status(status));
  }
  void reply(std::uint64_t to,
             int status,
             std::string text,
             ReplyCode code,
             std::optional<Reason> cause = {}) {
    answered.insert(to);
    emit(Reply{
        .request = to, .status = status, .text = std::move(text), .code = code, .cause = cause});
  }
  // The operator's request with this version is not served again, and the leader deletes it.
  void settle_request(dcs::Version version) { owned(memory).served_request = version; }

  // Starts the task, unless task_expected().
  void start(Task task);
  TaskId next_task_id();
  // True if a task runs, or this decision starts one.
  bool task_expected() const;
  // Whether a failed task must wait before its next attempt. If the task failed while another node
  // had the lock, and the lock is free now, there is no wait, because the task might succeed now.
  bool backing_off();
  // Ends the server at once, and also the running task unless `ends_task` is false.
  void kill(std::string why, bool ends_task = true);

 private:
  friend Decision decide(const Identity&, const Facts&, const Memory&);  // takes `next`
  static constexpr Owner<ActMemory> owned{};
};

}  // namespace spilo::ha
