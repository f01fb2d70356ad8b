// The threads on which the callbacks of all watches run. One thread does the work while callbacks are
// fast, and a second one stands by. Jobs that wait behind slow callbacks get further threads.
#pragma once

#include <functional>
#include <memory>

namespace spilo::front {

class CallbackPool {
 public:
  // Throws a std::runtime_error if the process can have no further thread.
  CallbackPool();
  // Waits for no thread, because a job can destroy the pool.
  ~CallbackPool();

  // Returns at once. Any thread can call it.
  void submit(std::function<void()> job);

 private:
  struct State;
  std::shared_ptr<State> state_;
};

}  // namespace spilo::front
