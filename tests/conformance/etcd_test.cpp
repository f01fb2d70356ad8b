// Runs the conformance suite on real etcd: on a single member, and on a cluster of three. The tests
// freeze, kill and restart members, also the leader. A proxy in front of each member can hold back
// answers, and proxies between the members can separate them.
#include "etcd/src/etcd_store.hpp"

#include "conformance/doctest_glue.hpp"
#include "conformance/server_subject.hpp"
#include "spilo/core/json.hpp"
#include "support/etcd_server.hpp"
#include "support/flaky_proxy.hpp"
#include "support/process.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
namespace conformance = spilo::testing::dcs_conformance;

namespace {

class EtcdSubject final : public ServerSubject {
 public:
  // `breakable`: the members talk to each other through proxies. These proxies only work while a
  // case runs.
  enum class Links { direct, breakable };
  explicit EtcdSubject(int members, Links links = Links::direct)
      : cluster_(members, {}, links == Links::breakable ? detour() : EtcdCluster::Detour()) {
    use(cluster_);
  }

  std::string name() const override { return "etcd"; }
  dcs::Store& make_client(Scope scope) override {
    etcd::Options options;
    for (std::size_t i = 0; i < proxies().size(); ++i) {
      if (!ousted_) options.endpoints.push_back(net::Url("127.0.0.1", proxies()[i]->port()));
      if (ousted_ && ousted_ != i) options.endpoints.push_back(cluster_[i].url());
    }
    options.use_proxies = true;  // the members' own addresses would bypass the proxies
    options.base = etcd::base_path("conformance", scope);
    options.seed = ++seed_;
    clients_.push_back(
        std::make_unique<etcd::EtcdStore>(io().get_executor(), system_clock(), std::move(options)));
    return *clients_.back();
  }
  Duration ttl() const override { return 2s; }
  Duration expiry_slack() const override {
    return 2s;
  }  // etcd looks for expired leases every 500 ms

  std::optional<std::string> why_not(conformance::Fault fault) const override {
    if (fault == conformance::Fault::oust_leader && !links_.empty()) return {};
    return ServerSubject::why_not(fault);
  }
  boost::asio::awaitable<void> kill_leader() override {
    const auto leader = co_await find_leader({});
    cluster_[leader].process().end(SIGKILL);
  }

  boost::asio::awaitable<void> oust_leader() override {
    ousted_ = co_await find_leader({});
    cluster_[*ousted_].process().freeze();
    links_[*ousted_]->refuse();
    // The frozen member can't open new connections, but the connections that it opened before must
    // be closed, too.
    for (const auto& link : links_) link->drop_connections();
    co_await find_leader(ousted_);
  }
  boost::asio::awaitable<void> wake_ousted_leader() override {
    for (std::size_t i = 0; i < links_.size(); ++i) {
      if (i == *ousted_) continue;
      links_[i]->refuse_new();
      proxies()[i]->refuse();
    }
    cluster_[*ousted_].process().signal(SIGCONT);
    co_return;
  }
  boost::asio::awaitable<void> reunite() override {
    for (const auto& link : links_) link->pass();
    for (const auto& proxy : proxies()) proxy->pass();
    ousted_.reset();
    co_await thaw_server();
  }

 private:
  EtcdCluster::Detour detour() {
    return [this](std::uint16_t peer_port) {
      links_.push_back(std::make_unique<FlakyProxy>(io(), peer_port));
      return links_.back()->port();
    };
  }
  // Waits until a member other than `but` is the leader, and returns its index.
  boost::asio::awaitable<std::size_t> find_leader(std::optional<std::size_t> but) {
    const TimePoint limit = system_clock().now() + 60s;
    while (system_clock().now() < limit) {
      for (std::size_t i = 0; i < cluster_.size(); ++i)
        if (i != but && co_await leads(i)) co_return i;
      co_await sleep_until(system_clock(), system_clock().now() + 20ms);
    }
    throw std::runtime_error("no member of etcd leads");
  }
  boost::asio::awaitable<bool> leads(std::size_t member) {
    net::HttpClient client(io().get_executor(), system_clock(), net::HttpClientOptions{});
    const auto answer =
        co_await client.request(cluster_[member].url(),
                                net::HttpRequest("POST", "/v3/maintenance/status", "{}"),
                                system_clock().now() + 2s);
    if (answer.has_error()) co_return false;
    const auto status = json::parse(answer->body());
    if (status.has_error()) co_return false;
    const auto* id = status->find_path("header.member_id");
    co_return id != nullptr && status->get_string("leader", "-") == id->scalar_text();
  }

  std::vector<std::unique_ptr<FlakyProxy>> links_;  // to each member's peer port
  EtcdCluster cluster_;
  std::vector<std::unique_ptr<etcd::EtcdStore>> clients_;
  std::uint64_t seed_ = 0;
  std::optional<std::size_t> ousted_;
};

}  // namespace

TEST_CASE("etcd passes the conformance suite" * doctest::skip(!have_etcd())) {
  EtcdSubject subject(1);
  conformance::check_conformance(subject);
}

TEST_CASE("a cluster of three passes the conformance suite" * doctest::skip(!have_etcd())) {
  EtcdSubject subject(3);
  conformance::check_conformance(subject);
}

TEST_CASE("an etcd leader that was replaced while it was frozen confirms no lease" *
          doctest::skip(!have_etcd())) {
  EtcdSubject subject(3, EtcdSubject::Links::breakable);
  conformance::check_conformance(subject, "ousted_leader");
}
