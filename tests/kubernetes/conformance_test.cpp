// Runs the conformance suite on a real API server, as a user with the fewest rights.
#include <algorithm>
#include <set>

#include "conformance/doctest_glue.hpp"
#include "conformance/server_subject.hpp"
#include "kubernetes/world.hpp"

using namespace spilo;
using namespace spilo::test;
using namespace std::chrono_literals;
namespace conformance = spilo::testing::dcs_conformance;

namespace {

class KubernetesSubject final : public ServerSubject {
 public:
  explicit KubernetesSubject(bool use_endpoints) : use_endpoints_(use_endpoints) { use(servers_); }

  std::string name() const override { return "kubernetes"; }
  dcs::Store& make_client(Scope scope) override {
    kubernetes::Options options;
    options.access = KubeServer::shared().access();
    options.access.server = net::Url("127.0.0.1", proxies().front()->port(), true);
    // Each case has a namespace, so that a list does not read the objects of all other cases.
    options.name_space = scope.str().substr(0, scope.str().rfind('-'));
    if (name_spaces_.insert(options.name_space).second)
      KubeServer::shared().ask(
          "POST",
          "/api/v1/namespaces",
          fmt::format(R"({{"metadata":{{"name":"{}"}}}})", options.name_space));
    auto text = scope.str();
    std::ranges::replace(text, '_', '-');
    options.scope = Scope(text);
    options.use_endpoints = use_endpoints_;
    options.seed = clients_.size();
    return *clients_.emplace_back(std::make_unique<kubernetes::KubernetesStore>(
        io().get_executor(), system_clock(), std::move(options)));
  }
  Duration ttl() const override { return 2s; }
  // A client that has not read the session before starts to count at its first attempt.
  Duration expiry_slack() const override { return 1s; }
  // The cases run at the same time, and each request costs the server some milliseconds.
  Duration patience() const override { return 80s; }

 private:
  struct Servers {
    KubeServer& operator[](std::size_t) const { return KubeServer::shared(); }
    std::size_t size() const { return 1; }
    void start_all() const { KubeServer::shared().start_again(); }
  } servers_;
  bool use_endpoints_;
  std::set<std::string> name_spaces_;
  std::vector<std::unique_ptr<kubernetes::KubernetesStore>> clients_;
};

}  // namespace

TEST_CASE("kubernetes passes the conformance suite with ConfigMaps") {
  KubernetesSubject subject(false);
  conformance::check_conformance(subject);
}

TEST_CASE("long: kubernetes passes the conformance suite with Endpoints") {
  KubernetesSubject subject(true);
  conformance::check_conformance(subject);
}
