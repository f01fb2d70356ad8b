// One real API server for all test cases of the program, and the tools of a test case.
#pragma once

#include <fmt/format.h>

#include <boost/asio/io_context.hpp>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "kubernetes/src/kubernetes_store.hpp"
#include "spilo/core/json.hpp"
#include "spilo/runtime/system_clock.hpp"
#include "support/kube_server.hpp"
#include "support/process.hpp"
#include "support/run.hpp"

namespace spilo::test {

class KubeServer : public KubeApiServer {
 public:
  static KubeServer& shared() {
    static KubeServer server;
    return server;
  }

  std::string text_of(const std::string& name) const {
    std::ifstream in(file(name));
    return std::string(std::istreambuf_iterator<char>(in), {});
  }
  std::string token_of(const std::string& user) const {
    return text_of(user + ".token").substr(0, 32);
  }
  // `user` is admin, node (the fewest rights that a node needs) or guest (no rights).
  kubernetes::Access access(const std::string& user = "node") const {
    kubernetes::AccessSources sources;
    sources.kubeconfig = file(user + ".conf");
    return kubernetes::find_access(sources).value();
  }

  // Sends a request as the administrator, and waits for the answer.
  json::Value ask(const std::string& method, const std::string& path, std::string body = {}) {
    boost::asio::io_context io(1);
    SystemClock clock(io.get_executor());
    const auto admin = access("admin");
    net::HttpClientOptions options;
    options.tls = admin.tls;
    net::HttpClient client(io.get_executor(), clock, options);
    net::HttpRequest request(method, path, std::move(body));
    request.header("Authorization", "Bearer " + admin.token);
    request.header("Content-Type",
                   method == "PATCH" ? "application/merge-patch+json" : "application/json");
    const auto deadline = clock.now() + std::chrono::seconds(50);
    const auto answer = run(io, client.request(admin.server, request, deadline)).value();
    if (!answer.ok()) throw std::runtime_error(method + " " + path + ": " + answer.body());
    return json::parse(answer.body()).value();
  }

 private:
  KubeServer() = default;
  ~KubeServer() { something_failed = false; }  // the server's log says nothing about a test case
};

// A cluster with a name of its own, in the namespace `default`.
class KubeWorld {
 public:
  using Store = kubernetes::KubernetesStore;

  KubeWorld() {
    static int count = 0;
    options.access = server.access();
    options.scope = Scope(fmt::format("case{}", ++count));
    options.logger = Logger(LogLevel::info, [this](LogLevel, std::string_view line) {
      log += std::string(line) + "\n";
    });
  }

  // A new client with the present `options`.
  Store& client() {
    ++options.seed;
    return *clients_.emplace_back(std::make_unique<Store>(io.get_executor(), clock, options));
  }
  TimePoint soon() const { return clock.now() + std::chrono::seconds(40); }
  template <class T>
  Result<T> wait(Async<T> operation) {
    return run(io, std::move(operation));
  }
  dcs::Snapshot read(Store& store) {
    return wait(store.read(dcs::Freshness::linearizable, soon())).value();
  }
  std::string value(Store& store, std::string_view key) {
    const auto snapshot = read(store);
    return snapshot.find(key) != nullptr ? snapshot.find(key)->value : "(none)";
  }
  dcs::Lease renew(Store& store, Duration ttl = std::chrono::minutes(5)) {
    return wait(store.renew(ttl, soon())).value();
  }
  Result<dcs::Committed> put(Store& store,
                             std::string key,
                             std::string text,
                             dcs::Binding binding = dcs::Binding::permanent) {
    dcs::Transaction change;
    change.put(std::move(key), std::move(text), binding);
    return wait(store.commit(std::move(change), soon()));
  }
  Result<dcs::Committed> lock(Store& store, std::string holder) {
    dcs::Transaction change;
    change.require("leader", dcs::Condition::absent());
    change.put("leader", std::move(holder), dcs::Binding::session);
    return wait(store.commit(std::move(change), soon()));
  }

  // `end` follows the cluster's name: "-leader".
  std::string path(const std::string& end) const {
    return fmt::format("/api/v1/namespaces/default/{}/{}{}",
                       options.use_endpoints ? "endpoints" : "configmaps",
                       options.scope.str(),
                       end);
  }
  json::Value annotations(const std::string& end) {
    const auto object = server.ask("GET", path(end));
    const auto* found = object.find_path("metadata.annotations");
    return found != nullptr ? *found : json::Value();
  }
  // Writes annotations as another program does.
  void annotate(const std::string& end, const std::string& patch) {
    server.ask("PATCH", path(end), fmt::format(R"({{"metadata":{{"annotations":{}}}}})", patch));
  }
  void create(const std::string& end, const std::string& with, bool labelled = true) {
    server.ask("POST",
               "/api/v1/namespaces/default/configmaps",
               fmt::format(R"({{"metadata":{{"name":"{0}{1}","annotations":{2},)"
                           R"("labels":{{"{3}":"{0}"}}}}}})",
                           options.scope.str(),
                           end,
                           with,
                           labelled ? "cluster-name" : "other"));
  }

  KubeServer& server = KubeServer::shared();
  boost::asio::io_context io{1};
  SystemClock clock{io.get_executor()};
  kubernetes::Options options;
  std::string log;

 private:
  std::vector<std::unique_ptr<Store>> clients_;
};

}  // namespace spilo::test
