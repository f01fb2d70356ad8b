// Runs the blocking calls of a plug-in on threads, so that a call that hangs stops nothing else.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "../../record/turn.hpp"
#include "spilo/store_plugin.h"

namespace spilo::plugin {

// A plug-in with the settings for its handles.
struct Driver {
  std::string name;
  spilo_store_plugin functions{};
  std::vector<std::pair<std::string, std::string>> settings;
};

// What a function of the plug-in has reported.
struct Answer {
  int result = SPILO_STORE_UNKNOWN;
  std::string data;
  std::string version;
  std::vector<std::string> names;
  std::string error;
};

// Calls one function of the plug-in. It must own its arguments, because it can outlive its caller.
using Call = std::function<int(const spilo_store_plugin&, spilo_store_call*, void* handle)>;

// Opens a handle and closes it, on a thread. Gives nothing if that takes longer than `limit`.
std::optional<Answer> try_open(std::shared_ptr<const Driver> driver, Duration limit);

// A lane has one thread with one handle, and makes one call at a time. If a call is overdue, the next
// one gets a further thread and handle, up to a limit. Only one thread stays idle. Use a lane from
// one strand.
class Lane {
 public:
  struct Job;

  // A call is overdue at its time limit, and after `patience` at the latest.
  Lane(boost::asio::any_io_executor executor,
       Clock& clock,
       std::shared_ptr<const Driver> driver,
       Duration patience);
  ~Lane();
  Lane(const Lane&) = delete;
  Lane& operator=(const Lane&) = delete;

  // Hands the call to a thread before `deadline`. After an error the call is certainly not made.
  Async<std::shared_ptr<Job>> start(Call call, TimePoint deadline, TimePoint limit);
  // After errc::timed_out or errc::cancelled the call goes on, and can be awaited again.
  Async<Answer> finish(std::shared_ptr<Job> job, TimePoint deadline);

 private:
  struct Thread;
  struct Mailbox;

  // Returns null if the call has to wait, at most until `retry_at`.
  Result<Thread*> free_thread(TimePoint& retry_at);

  Clock& clock_;
  std::shared_ptr<const Driver> driver_;
  Duration patience_;
  std::shared_ptr<record::Turn> answers_;  // ends whenever a call has returned
  std::shared_ptr<Mailbox> mailbox_;
  std::vector<std::shared_ptr<Thread>> threads_;
};

}  // namespace spilo::plugin
