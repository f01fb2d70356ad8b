// Runs the program's callbacks in order, on a thread that does nothing else. So a slow callback
// delays no lease, and a callback can make blocking calls.
#pragma once

#include <functional>
#include <memory>
#include <thread>

#include "callback_pool.hpp"
#include "spilo/core/time.hpp"

namespace spilo::front {

class Callbacks {
 public:
  Callbacks();
  // Borrows a thread of the pool while callbacks are queued.
  explicit Callbacks(std::shared_ptr<CallbackPool> pool);
  ~Callbacks() { close(); }

  // Lets the callbacks run with the caller's signal mask, because a process or thread that they
  // start inherits it. Call it once, on the program's thread, before the first post().
  void adopt_signal_mask();
  // In place of adopt_signal_mask(): the callbacks receive none of the program's signals.
  void block_signals();
  // Queues a callback and returns at once. Any thread can call it. After mute() it does nothing.
  // The callback must own all that it uses, because it can destroy the owner of this object. An
  // exception from it ends the process.
  void post(std::function<void()> callback);
  // Waits until no callback is queued or runs, at most for `limit`. In a callback it does not wait.
  // False: the limit has ended the wait.
  bool flush(Duration limit);
  // Drops the queued callbacks and all later ones.
  void mute();
  // Calls mute(), and waits for the end of the running callback. It does not wait if that
  // callback is the caller, or waits for the caller in close() of another object. Call it from one
  // thread at a time.
  void close();

 private:
  struct State;
  std::shared_ptr<State> state_;
  std::thread thread_;
  std::shared_ptr<CallbackPool> pool_;  // in place of the thread
};

}  // namespace spilo::front
