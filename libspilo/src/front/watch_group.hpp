// The watches that share one feed. It decides which cluster is read when, and passes the results on.
// Only the worker's thread uses it.
#pragma once

#include <deque>
#include <map>

#include "model/cluster_view.hpp"
#include "ports/feed.hpp"
#include "runtime/call_set.hpp"
#include "runtime/signal.hpp"
#include "spilo/open_store.hpp"

namespace spilo::front {

class Watcher {
 public:
  virtual ~Watcher() = default;
  // Gets the result of each read. `where` names the store.
  virtual void see(const Result<ClusterView>& view, const std::string& where) = 0;
};

class WatchGroup final : public dcs::FeedReader {
 public:
  WatchGroup(boost::asio::any_io_executor executor,
             Clock& clock,
             const config::StoreOptions& options,
             OpenedStore opened);

  // True if there is room, and the options differ at most in the namespace and the scope.
  bool accepts(config::StoreOptions options) const;
  void add(const config::StoreOptions& options, std::shared_ptr<Watcher> watcher);
  // Ignores the watcher of another group.
  void remove(const config::StoreOptions& options, const std::shared_ptr<Watcher>& watcher);
  // Runs until the last watcher is removed, or until it is cancelled. Then destroy the group.
  boost::asio::awaitable<void> run();

  boost::asio::any_io_executor executor() const override { return executor_; }
  Clock& clock() const override { return clock_; }
  void changed(const std::string& path) override { want(path, Need::urgent); }
  void unsure(const std::string& path) override { want(path, Need::later); }
  void spawn(boost::asio::awaitable<void> work) override;

 private:
  enum class Need { none, later, urgent };
  struct Followed {
    std::map<std::shared_ptr<Watcher>, TimePoint> watchers;  // with the time of add()
    Need need = Need::none;
    bool reading = false;
    bool failed = false;
    TimePoint due{};                 // of the next read without a reported change
    Duration ttl = Duration::max();  // as last read
  };

  void want(const std::string& path, Need need);
  void start_reads();
  boost::asio::awaitable<void> read(std::string path);
  void tell(Followed& cluster, const Result<ClusterView>& view);
  void drop_if_unused(const std::string& path);
  Duration shortest_ttl() const;
  void probe_store();
  boost::asio::awaitable<void> refresh();

  boost::asio::any_io_executor executor_;
  Clock& clock_;
  config::StoreOptions options_;
  std::string where_;
  std::map<std::string, Followed> clusters_;  // by path
  std::size_t watchers_ = 0;
  // A path in a queue counts only while its cluster has a need.
  std::deque<std::string> urgent_;
  std::deque<std::string> later_;
  std::size_t reads_ = 0;
  TimePoint answered_{};  // the last successful read; zero before the first one, and in an outage
  bool ending_ = false;
  Signal wake_;
  std::shared_ptr<CallSet> calls_;
  std::unique_ptr<dcs::Feed> feed_;
};

}  // namespace spilo::front
