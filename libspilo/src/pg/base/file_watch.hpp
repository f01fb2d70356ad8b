// Reports each write to a file, through inotify.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <functional>
#include <memory>
#include <string>

namespace spilo::pg {

class FileWatch {
 public:
  // Call this again if another file may have taken the path. If the system has no watch left, no
  // write is reported.
  void watch(const boost::asio::any_io_executor& executor,
             const std::string& path,
             std::function<void()> written);
  // Reports no later writes.
  void forget();
  // Also closes the descriptor. Linux needs 10 ms or more for this, so do not call it in a failover.
  void stop();

 private:
  static void arm(const std::shared_ptr<boost::asio::posix::stream_descriptor>& descriptor,
                  std::function<void()> written);
  std::shared_ptr<boost::asio::posix::stream_descriptor> descriptor_;
  int watch_ = -1;  // -1: no file is watched
};

}  // namespace spilo::pg
