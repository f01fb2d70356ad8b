// Watches a process through its pidfd, and reports its end once. The process need not be our child.
#pragma once

#include <sys/types.h>

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <memory>

namespace spilo::pg {

class ProcessWatch {
 public:
  void watch(const boost::asio::any_io_executor& executor,
             pid_t pid,
             std::function<void(pid_t)> ended);
  void stop();
  pid_t pid() const noexcept { return pid_; }
  // True while the watched process runs. False as soon as it has ended, even before `ended` is
  // called.
  bool alive() const noexcept;

 private:
  static void arm(const std::shared_ptr<boost::asio::posix::stream_descriptor>& descriptor,
                  pid_t pid,
                  std::function<void(pid_t)> ended);
  std::shared_ptr<boost::asio::posix::stream_descriptor> descriptor_;
  pid_t pid_ = 0;
};

}  // namespace spilo::pg
