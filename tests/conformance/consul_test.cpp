// Runs the conformance suite on real Consul: on a single server, and on a cluster of three. The
// tests freeze, kill and restart servers, also the leader. A proxy in front of each server can hold
// back answers.
#include "conformance/doctest_glue.hpp"
#include "conformance/server_subject.hpp"
#include "consul/src/consul_store.hpp"
#include "support/consul_server.hpp"
#include "support/process.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
namespace conformance = spilo::testing::dcs_conformance;

namespace {

class ConsulSubject final : public ServerSubject {
 public:
  explicit ConsulSubject(std::size_t servers, std::vector<std::string> checks = {})
      : cluster_(servers), checks_(std::move(checks)) {
    use(cluster_);
  }

  std::string name() const override { return "consul"; }
  dcs::Store& make_client(Scope scope) override {
    consul::Options options;
    for (const auto& proxy : proxies()) options.servers.emplace_back("127.0.0.1", proxy->port());
    options.base = consul::base_path("conformance", scope);
    options.seed = ++seed_;
    options.checks = checks_;
    clients_.push_back(std::make_unique<consul::ConsulStore>(
        io().get_executor(), system_clock(), std::move(options)));
    return *clients_.back();
  }
  Duration ttl() const override { return 1s; }
  // Consul ends a session within twice the ttl after the last renewal has arrived. If the session
  // has health checks, its keys then stay locked for another ttl.
  Duration expiry_slack() const override { return (checks_.empty() ? 1 : 2) * ttl() + 1s; }

  boost::asio::awaitable<void> kill_leader() override {
    cluster_[cluster_.leader()].process().end(SIGKILL);
    co_return;
  }

 private:
  ConsulCluster cluster_;
  std::vector<std::string> checks_;
  std::vector<std::unique_ptr<consul::ConsulStore>> clients_;
  std::uint64_t seed_ = 0;
};

}  // namespace

TEST_CASE("consul passes the conformance suite" * doctest::skip(!have_consul())) {
  ConsulSubject subject(1);
  conformance::check_conformance(subject);
}

TEST_CASE("three consul servers pass the conformance suite" * doctest::skip(!have_consul())) {
  ConsulSubject subject(3);
  conformance::check_conformance(subject);
}

TEST_CASE("the lease rule also holds on an agent's node, where sessions may end early" *
          doctest::skip(!have_consul())) {
  ConsulSubject subject(1, {"serfHealth"});
  int ran = 0;
  for (const std::string name :
       {"end_session_frees", "lost_session", "lease_rule", "frozen_holder"})
    for (const auto& one : conformance::cases()) {
      if (one.name != name) continue;
      ++ran;
      const auto outcome = conformance::run_case(subject, one);
      CHECK_MESSAGE(outcome.verdict == conformance::Verdict::passed, conformance::to_text(outcome));
    }
  CHECK(ran == 4);
}
