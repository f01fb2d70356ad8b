// Runs the conformance suite on real ZooKeeper: on a single server, and on an ensemble of three.
// The tests freeze, kill and restart servers, also the leader. Proxies can hold back answers.
#include "zookeeper/src/zookeeper_store.hpp"

#include "conformance/doctest_glue.hpp"
#include "conformance/server_subject.hpp"
#include "support/process.hpp"
#include "support/zookeeper_server.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
namespace conformance = spilo::testing::dcs_conformance;

namespace {

class ZookeeperSubject final : public ServerSubject {
 public:
  // One case needs a session of five times the ttl, so the server must allow it.
  explicit ZookeeperSubject(int members) : ensemble_(members, "maxSessionTimeout=60000\n") {
    use(ensemble_);
  }
  ~ZookeeperSubject() override {
    clients_.clear();
    io().restart();
    io().poll();
  }

  std::string name() const override { return proxies().size() > 1 ? "zookeeper x 3" : "zookeeper"; }
  dcs::Store& make_client(Scope scope) override {
    zookeeper::Options options;
    for (const auto& proxy : proxies())
      options.servers.push_back(zookeeper::Server{"127.0.0.1", proxy->port()});
    options.base = zookeeper::base_path("", "conformance", scope);
    if (std::getenv("SPILO_ZOOKEEPER_LOG") != nullptr)
      options.logger = Logger(LogLevel::debug, [](LogLevel level, std::string_view text) {
        std::printf("%s %.*s\n",
                    std::string(to_text(level)).c_str(),
                    static_cast<int>(text.size()),
                    text.data());
      });
    clients_.push_back(std::make_unique<zookeeper::ZookeeperStore>(
        io().get_executor(), system_clock(), std::move(options)));
    return *clients_.back();
  }
  // Three servers need more time: on a busy machine they sometimes pause for a second, and an
  // election takes several seconds.
  Duration ttl() const override { return proxies().size() > 1 ? 3s : 2s; }
  Duration takeover_within() const override { return 20s; }
  // If a session is not renewed, the client ends it, at the latest 6/5 of the ttl after the last
  // renewal. If the client can't do this, the server ends the session at its next tick.
  // `valid_until` is earlier, because it counts from the renewal before the last one.
  Duration expiry_slack() const override { return ttl() * 4 / 5 + 2s; }

  boost::asio::awaitable<void> kill_leader() override {
    const auto leader = ensemble_.leader();
    if (leader == ensemble_.size()) throw std::runtime_error("no server of the ensemble leads");
    ensemble_[leader].process().end(SIGKILL);
    co_return;
  }

 private:
  ZookeeperEnsemble ensemble_;
  std::vector<std::unique_ptr<zookeeper::ZookeeperStore>> clients_;
};

}  // namespace

TEST_CASE("zookeeper passes the conformance suite" * doctest::skip(!have_zookeeper())) {
  ZookeeperSubject subject(1);
  conformance::check_conformance(subject);
}

TEST_CASE("an ensemble of three passes the conformance suite, also if its leader is killed" *
          doctest::skip(!have_zookeeper())) {
  ZookeeperSubject subject(3);
  conformance::check_conformance(subject);
}
