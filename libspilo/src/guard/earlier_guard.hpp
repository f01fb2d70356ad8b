// Keeps the deadline of the previous agent's guard in force until this agent adopts that guard.
#pragma once

#include "guard/process_guard.hpp"

namespace spilo {

// A restarted agent adopts the guard only after it has read the store, which can take longer than the
// lease. This class watches the guard meanwhile. If the guard is killed, this class starts another one
// with the same deadline. If no guard acts at that deadline, this class ends the server itself.
//
// Destroy the object before the first ProcessGuard::ensure(), and before the executor's context.
class EarlierGuard {
 public:
  EarlierGuard(boost::asio::any_io_executor executor, GuardOptions options, Logger logger = {});
  ~EarlierGuard();
  EarlierGuard(const EarlierGuard&) = delete;
  EarlierGuard& operator=(const EarlierGuard&) = delete;

  // Pass this to ProcessGuard::inherit(). It is empty if there is no guard with a deadline that this
  // agent can read, or if the server has been ended.
  GuardDuty duty() const noexcept;

 private:
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo
