#include "zk_feed.hpp"

#include <map>

#include "model/keys.hpp"
#include "zk_tree.hpp"

namespace spilo::zookeeper {
namespace {

class ZookeeperFeed final : public dcs::Feed {
 public:
  ZookeeperFeed(dcs::FeedReader& reader, const Options& options, const std::string& chroot)
      : reader_(reader), chroot_(chroot) {
    Session::Events events;
    events.changed = [this](std::string_view znode) {
      for (std::string path(znode); path.starts_with('/'); path.resize(path.rfind('/')))
        reader_.changed(path);
    };
    events.reset = [this] {
      for (const auto& [path, tree] : trees_) reader_.unsure(path);
      if (!std::exchange(check_waits_, true)) reader_.spawn(check_leaders());
    };
    session_ = std::make_shared<Session>(reader.executor(), reader.clock(), options, events);
    // A server that is starting can accept a connection and never answer it.
    session_->connect_patience = std::chrono::milliseconds(500);
  }
  ~ZookeeperFeed() override { session_->close_quietly(); }

  // The C client sends the paths of all watches in one request when it connects again. A server
  // refuses a request of 1 MiB, and a cluster has about 15 watches.
  std::size_t capacity() const noexcept override { return 250; }

  std::string path_of(std::string_view name_space, const Scope& scope) const override {
    return base_path(chroot_, name_space, scope);
  }

  Async<dcs::Snapshot> read(std::string path, TimePoint deadline) override {
    auto& reader = trees_.try_emplace(path, reader_.clock(), path).first->second;
    auto tree = co_await reader.read(*session_, true, deadline);
    if (tree.has_error()) co_return tree.error();

    auto snapshot = snapshot_of(std::move(*tree));
    const auto* leader = snapshot.find(keys::leader);
    leaders_[path] = leader != nullptr ? leader->version : dcs::Version{};
    co_return snapshot;
  }

  // Each watch of this cluster fires at most once more.
  void forget(const std::string& path) override {
    trees_.erase(path);
    leaders_.erase(path);
  }

 private:
  // A new session has no watches, and reading all clusters takes a while. So look at the leader keys
  // first, which needs one request for each cluster.
  boost::asio::awaitable<void> check_leaders() {
    const auto deadline = reader_.clock().now() + std::chrono::seconds(10);
    const auto link = co_await session_->link(deadline);
    check_waits_ = false;
    if (link.has_error()) co_return;

    const auto asked = leaders_;
    const auto batch = (*link)->batch();
    for (const auto& [path, version] : asked)
      (*link)->exists(batch, path + "/" + keys::leader, true);
    const auto answered = co_await batch->wait(deadline);
    if (answered.has_error()) co_return;

    auto reply = batch->replies.begin();
    for (const auto& [path, version] : asked) {
      if (version_of(reply->node) != version) reader_.changed(path);
      ++reply;
    }
  }

  dcs::FeedReader& reader_;
  std::string chroot_;
  std::map<std::string, TreeReader> trees_;
  std::map<std::string, dcs::Version> leaders_;  // at the last read; zero: no leader
  bool check_waits_ = false;                     // check_leaders() waits for a connection
  std::shared_ptr<Session> session_;
};

}  // namespace

std::unique_ptr<dcs::Feed> make_feed(dcs::FeedReader& reader,
                                     const Options& options,
                                     const std::string& chroot) {
  return std::make_unique<ZookeeperFeed>(reader, options, chroot);
}

}  // namespace spilo::zookeeper
