// Reads many clusters of one store through a few connections, and tells which of them have changed.
// It serves Client's watches. A feed never writes, and holds no lease.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <string>
#include <string_view>

#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo::dcs {

// The longest pause of a feed between two attempts to reach its store.
constexpr Duration feed_retry_pause = std::chrono::milliseconds(250);

// True if the store has not answered. Other errors can concern a single cluster.
inline bool is_outage(const Error& error) noexcept {
  return error.is(errc::unavailable) || error.is(errc::timed_out);
}

// The owner of a feed. It ignores paths that it does not follow, and calls the feed only later.
class FeedReader {
 public:
  virtual ~FeedReader() = default;
  virtual boost::asio::any_io_executor executor() const = 0;
  virtual Clock& clock() const = 0;

  // The cluster has probably changed, so it is read next.
  virtual void changed(const std::string& path) = 0;
  // A change may have been missed. The cluster is read after those that have changed.
  virtual void unsure(const std::string& path) = 0;
  // Starts a coroutine, which is cancelled and has ended before the feed is destroyed. A cancellation
  // does not throw in it.
  virtual void spawn(boost::asio::awaitable<void> work) = 0;
};

// Use it from one strand only. Reads of different paths may overlap.
class Feed {
 public:
  virtual ~Feed() = default;
  // Further clusters need another feed.
  virtual std::size_t capacity() const noexcept = 0;
  virtual std::string path_of(std::string_view name_space, const Scope& scope) const = 0;

  // A linearizable Store::read(). After a success the feed reports the next change of this cluster.
  virtual Async<Snapshot> read(std::string path, TimePoint deadline) = 0;
  // Ends the reports. No read of this path may run.
  virtual void forget(const std::string& path) = 0;
};

}  // namespace spilo::dcs
