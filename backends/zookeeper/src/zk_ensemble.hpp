// Recognises a server that has left its ensemble and runs standalone, for example after it has lost
// the `server.N` lines of its zoo.cfg. Such a server would grant the lock a second time. Private.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "zk_servers.hpp"

namespace spilo::zookeeper {

// The caller keeps this object alive until each operation has ended.
class Ensemble {
 public:
  Ensemble(boost::asio::any_io_executor executor, Clock& clock)
      : executor_(std::move(executor)), clock_(clock) {}

  // True if the only server has always run standalone. Then it need not be checked any more.
  bool is_single_server() const noexcept { return single_; }
  // True if a standalone server was accepted only because no other server has told of an ensemble.
  bool is_unsure() const noexcept { return met_standalone_ && !seen_; }
  bool has_refused() const noexcept { return !refused_.empty(); }

  // Returns false if `server` says that it runs standalone, and one of the servers has ever said that
  // it belongs to an ensemble. `server`: "10.0.0.1:2181". `all`: from addresses_of().
  Async<bool> accepts(std::string server, std::vector<Server> all, TimePoint deadline);
  // Returns `all` without the refused servers that still run standalone. Error `unavailable`: no
  // server is left.
  Async<std::vector<Server>> usable(std::vector<Server> all, TimePoint deadline);

 private:
  enum class Mode : std::uint8_t { unknown, standalone, in_ensemble };
  Async<Mode> mode_of(Server server, TimePoint deadline);

  boost::asio::any_io_executor executor_;
  Clock& clock_;
  bool seen_ = false;  // a server has said that it belongs to an ensemble
  bool single_ = false;
  bool met_standalone_ = false;
  std::size_t turn_ = 0;  // selects the other server that accepts() asks next
  std::set<std::string> refused_;
};

}  // namespace spilo::zookeeper
