// Runs the program's callbacks in order, on a thread that does nothing else. So a slow callback
// delays no lease, and a callback can make blocking calls.
#pragma once

#include <functional>
#include <memory>
#include <thread>

namespace spilo::front {

class Callbacks {
 public:
  Callbacks();
  ~Callbacks() { close(); }

  // Queues a callback and returns at once. Any thread can call it. After close() it does nothing.
  // The callback must own all that it uses, because it can destroy the owner of this object. An
  // exception from it ends the process.
  void post(std::function<void()> callback);
  // Drops the queued callbacks, and waits for the end of the running one. It does not wait if that
  // callback is the caller, or waits for the caller in close() of another object. Call it from one
  // thread at a time.
  void close();

 private:
  struct State;
  std::shared_ptr<State> state_;
  std::thread thread_;
};

}  // namespace spilo::front
