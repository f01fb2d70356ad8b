// Leader election on any dcs::Store, for programs that need only this part of libspilo. The nodes
// of a PostgreSQL cluster do not use this class. But they use the same LeaseKeeper, and calculate
// the deadline in the same way.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "spilo/core/ids.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"

namespace spilo {

// The result of Election::resign().
enum class Released {
  yes,  // the store has confirmed it, or we did not hold the lock
  // The store did not answer, or the key has changed meanwhile. The lock becomes free when the
  // lease ends, if not before. Call resign() again to get a definite result.
  maybe,
  no,  // it was refused, and nothing has changed
};

// Use it from one strand only, on the executor that run() is spawned on. The store and the clock
// must outlive the election. To end the election, call stop(). Destroy it after run() has returned,
// and never from a listener. The store might keep waiting for its server, so the io_context does
// not run out of work by itself: stop the io_context, too.
//
// The guarantee: after acquired(token), no other participant gets acquired() from the same store
// before the time deadline(). This holds whatever happens to the process, the network or the store,
// as long as two clocks differ by less than `margin` after one ttl. After the deadline another
// participant might lead.
//
// Exception: do not lower ZooKeeper's `maxSessionTimeout` below `ttl` while participants run. The
// holder relies on the longer lease until its next renewal. The store then replaces the session, and
// the holder gets `lost` without `at_risk`. The lock becomes free when the old session expires.
//
// Waiters get the lock in their order of arrival. They use the keys `KEY-next` and `KEY-next-DIGITS`.
//
// There are two ways to protect work that must not be done twice. Either it ends before the
// deadline, or it sends the token to the service that it changes. The token grows with each grant
// of the lock, so the service can refuse requests with an older token.
class Election {
 public:
  struct Options {
    NodeName self;
    std::string key = "leader";
    Duration ttl = std::chrono::seconds(10);
    // Each lease counts as shorter by this time, because two clocks can run at different rates.
    Duration margin = std::chrono::milliseconds(100);
    // Called before each attempt to take the lock. If it returns false, no attempt is made. Empty:
    // each attempt is made.
    std::function<bool()> willing;
  };
  // The functions are called on the executor. For each grant of the lock the order is: `acquired`
  // once, `at_risk` any number of times, `lost` once. They must not throw: an exception ends the
  // process.
  struct Listener {
    std::function<void(std::uint64_t token)> acquired;
    // Called when only a third of the granted time is left, because the lease was not renewed in
    // time. The lease ends at `deadline` unless a renewal is still successful. So end all work now
    // that must not continue after the deadline.
    std::function<void(TimePoint deadline)> at_risk;
    std::function<void(std::uint64_t token, std::string reason)> lost;
    // Optional. Gets the holder after the first read of the store, and after each change. It gets
    // our own name only between `acquired` and `lost`. Empty: no holder is known.
    std::function<void(const NodeName& holder)> leader = {};
    // Optional. Gets the new deadline() after each renewal between `acquired` and `lost`.
    std::function<void(TimePoint deadline)> renewed = {};
  };

  Election(boost::asio::any_io_executor executor,
           dcs::Store& store,
           Clock& clock,
           Options options,
           Listener listener);
  ~Election();
  Election(const Election&) = delete;
  Election& operator=(const Election&) = delete;

  // Takes part in the election until stop() is called, or until it is cancelled with
  // cancellation_type::terminal. At the end it calls `lost` if we hold the lock. The session is not
  // ended, so the lock stays taken until the session expires. Call run() once. The only error is
  // errc::invalid_argument: a listener is missing, or the ttl is outside the store's limits.
  Async<void> run();
  void stop();
  // For many participants. A waiter then no longer follows each change of the store, so `leader` is
  // late and can omit a holder. Call it before run().
  void wait_in_line() noexcept;

  // Whether we may act as the leader at this moment. No I/O.
  bool still_held() const noexcept;
  // The time until which no other participant can lead. Zero if we do not hold the lock.
  TimePoint deadline() const noexcept;
  std::optional<std::uint64_t> token() const noexcept;
  // The holder of the lock when the store was last read. Empty: no holder.
  NodeName leader() const;

  // Calls lost("resigned") if we hold the lock, and releases the lock. For one ttl this participant
  // does not try to take the lock again, so that another participant gets it. Can be called
  // repeatedly.
  boost::asio::awaitable<Released> resign(TimePoint deadline);

 private:
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace spilo
