// Waits for the disk in a thread, so that the event loop need not wait. Internal.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/experimental/channel.hpp>
#include <memory>
#include <string>

namespace spilo::sqlite {

// The directory that contains the file.
std::string folder_of(const std::string& file);

// A thread that only calls fdatasync() and makes checkpoints. It is created when it is first
// needed.
//
// Measured: a commit with synchronous=FULL blocks the event loop and the lock of the file for 2 ms
// on a quiet disk. On a busy disk, for example during a PostgreSQL checkpoint, it blocks them for
// 40 ms and more, without an upper bound. During that time no node that shares the file could renew
// its lease.
//
// A commit with synchronous=NORMAL takes 0.1 ms in both cases. So the store uses NORMAL: other
// nodes see the change immediately, and only the caller of commit() waits until this thread has
// written it to the disk.
class Flusher {
 public:
  using Signal = boost::asio::experimental::channel<void(boost::system::error_code)>;

  explicit Flusher(boost::asio::any_io_executor executor);
  // Waits until the disk has finished the current flush or checkpoint.
  ~Flusher();
  Flusher(const Flusher&) = delete;
  Flusher& operator=(const Flusher&) = delete;

  // Writes everything that is in the log of `file` now to the disk, then sends the outcome to the returned
  // channel. All calls that come during a flush share the next flush. That flush uses the `file` of the last
  // call, because a moved store has the same log under a new name.
  std::shared_ptr<Signal> flush(const std::string& file);
  // Copies the log into the database, so that the log can start again. Does nothing while another
  // checkpoint runs.
  void checkpoint(const std::string& file);

 private:
  struct State;
  std::shared_ptr<State> state_;
};

}  // namespace spilo::sqlite
