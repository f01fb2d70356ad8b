#include "store_server.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <sstream>

#include "bench.hpp"
#include "os/host_programs.hpp"
#include "support/consul_server.hpp"
#include "support/etcd_server.hpp"
#include "support/kube_server.hpp"
#include "support/zookeeper_server.hpp"

namespace bench {
namespace {

class Sqlite : public StoreServer {
 public:
  explicit Sqlite(const std::string& directory) : file_(directory + "/store.db") {}
  std::string yaml() override { return fmt::format("sqlite: {{path: '{}'}}", file_); }
  // SQLite has no server that could count the calls: each node accesses the file itself.
  std::optional<StoreCalls> calls(RestClient&) override { return std::nullopt; }

 private:
  std::string file_;
};

class Etcd : public StoreServer {
 public:
  std::string yaml() override {
    return fmt::format("etcd3: {{host: '127.0.0.1:{}'}}", server_[0].port());
  }
  std::optional<StoreCalls> calls(RestClient& client) override {
    const auto answer = client.ask("GET", server_[0].port(), "/metrics");
    if (!answer || !answer->ok()) throw Failure("etcd does not show its metrics");
    StoreCalls out;
    const auto& text = answer->body();
    const std::string series = "\ngrpc_server_started_total{";
    for (auto at = text.find(series); at != std::string::npos; at = text.find(series, at + 1)) {
      const auto label = text.find("grpc_method=\"", at) + 13;
      const auto method = text.substr(label, text.find('"', label) - label);
      const auto count = std::atoll(text.c_str() + text.find("} ", at) + 2);
      if (count == 0) continue;
      out.by_method[method] += count;
      out.total += count;
      if (method != "Range" && method != "Watch" && method != "LeaseKeepAlive" &&
          method != "LeaseTimeToLive")
        out.writes += count;
    }
    return out;
  }

 private:
  spilo::test::EtcdCluster server_{1};
};

// This ZooKeeper syncs its log to the disk, like the other stores of the benchmark. The ZooKeeper
// of the other tests does not.
class Zookeeper : public StoreServer {
 public:
  std::string yaml() override {
    return fmt::format("zookeeper: {{hosts: ['127.0.0.1:{}']}}", server_[0].port());
  }
  // `total` is the number of packets from all clients, including the pings of ZooKeeper's client
  // library. ZooKeeper numbers all writes, so `writes` is the number of the latest one.
  std::optional<StoreCalls> calls(RestClient&) override {
    const auto text = server_[0].ask("mntr");
    const auto packets = figure(text, "\nzk_packets_received\t", 10);
    const auto zxid = figure(server_[0].ask("srvr"), "\nZxid: 0x", 16);
    StoreCalls out;
    // Do not count the packets of this function, which sends two requests in each call. The number
    // of packets comes from the answer to the first request, so it does not include the second one
    // yet.
    own_packets_ += 2;
    out.total = packets - (own_packets_ - 1);
    out.writes = zxid;
    out.by_method["transaction"] = out.writes;
    out.by_method["read, sync and ping"] = out.total - out.writes;
    return out;
  }

 private:
  static std::int64_t figure(const std::string& text, const std::string& before, int base) {
    const auto at = text.find(before);
    if (at == std::string::npos)
      throw Failure("ZooKeeper does not tell \"" + before.substr(1) + "\": " + text);
    return std::strtoll(text.c_str() + at + before.size(), nullptr, base);
  }

  spilo::test::ZookeeperEnsemble server_{
      1, "minSessionTimeout=1000\nmaxSessionTimeout=60000\nforceSync=yes\n"};
  std::int64_t own_packets_ = 0;
};

class Consul : public StoreServer {
 public:
  std::string yaml() override {
    return fmt::format("consul: {{host: '127.0.0.1:{}'}}", server_[0].port());
  }
  // Counts the requests that Consul has answered. A blocking query counts when it ends. The renewal
  // of a session does not count as a write, because it only resets a timer in the server.
  std::optional<StoreCalls> calls(RestClient& client) override {
    const auto answer = client.ask("GET", server_[0].port(), "/v1/agent/metrics?format=prometheus");
    if (!answer || !answer->ok()) throw Failure("Consul does not show its metrics");
    StoreCalls out;
    const auto& text = answer->body();
    const std::string series = "\nconsul_http_";
    for (auto at = text.find(series); at != std::string::npos; at = text.find(series, at + 1)) {
      const auto name = at + series.size();
      const auto end = text.find_first_of(" {", name);
      auto method = text.substr(name, end - name);
      if (!method.ends_with("_count") || method.find("agent_metrics") != std::string::npos)
        continue;
      method.erase(method.size() - 6);
      const auto value = text.find(' ', end);
      const auto count = std::atoll(text.c_str() + value + 1);
      if (count == 0) continue;
      out.by_method[method] += count;
      out.total += count;
      if (!method.starts_with("GET") && method.find("session_renew") == std::string::npos)
        out.writes += count;
    }
    return out;
  }

 private:
  spilo::test::ConsulCluster server_{
      1, "1s", R"({"telemetry": {"prometheus_retention_time": "24h", "disable_hostname": true}})"};
};

// From the PATH, or where tests/support/install.sh has put it. Empty if there is none.
std::string kubernetes_program(const std::string& name) {
  return spilo::find_executable(name,
                                spilo::own_search_path() + ":/var/cache/spilo/kubernetes/bin");
}

class Kubernetes : public StoreServer {
 public:
  std::string yaml() override {
    return fmt::format("kubernetes: {{kubeconfig: '{}'}}", server_.file("node.conf"));
  }
  // Counts the answered requests for ConfigMaps and Pods. Each renewal of a session is a write.
  std::optional<StoreCalls> calls(RestClient&) override {
    std::filesystem::remove(server_.file("metrics"));
    std::istringstream lines(spilo::test::run_command({kubernetes_program("kubectl"),
                                                       "--kubeconfig=" + server_.file("admin.conf"),
                                                       "get",
                                                       "--raw=/metrics"},
                                                      server_.file("metrics")));
    StoreCalls out;
    for (std::string line; std::getline(lines, line);) {
      if (!line.starts_with("apiserver_request_total{")) continue;
      const auto label = [&](const std::string& name) {
        const auto at = line.find("," + name + "=\"") + name.size() + 3;
        return line.substr(at, line.find('"', at) - at);
      };
      if (label("resource") != "configmaps" && label("resource") != "pods") continue;
      const auto count = std::atoll(line.c_str() + line.rfind(' '));
      out.by_method[label("verb") + " " + label("resource")] += count;
      out.total += count;
      if (label("verb") == "PATCH" || label("verb") == "POST") out.writes += count;
    }
    return out;
  }

 private:
  spilo::test::KubeApiServer server_{"bench", {"n1", "n2", "n3"}};
};

}  // namespace

StoreCalls operator-(StoreCalls later, const StoreCalls& earlier) {
  for (const auto& [method, count] : earlier.by_method) later.by_method[method] -= count;
  std::erase_if(later.by_method, [](const auto& entry) { return entry.second == 0; });
  later.total -= earlier.total;
  later.writes -= earlier.writes;
  return later;
}

const std::vector<std::string>& store_names() {
  static const std::vector<std::string> names = {
      "etcd", "zookeeper", "consul", "kubernetes", "sqlite"};
  return names;
}

bool has_kubernetes() {
  return !kubernetes_program("kube-apiserver").empty() && !kubernetes_program("kubectl").empty();
}

void check_store(const std::string& name) {
  if (name == "kubernetes" && !has_kubernetes())
    throw Failure(
        "kube-apiserver and kubectl are not in the PATH, and tests/support/install.sh "
        "(install_kubernetes) has not fetched them");
  if (name == "etcd" && !spilo::test::have_etcd())
    throw Failure("etcd is not installed (package etcd-server)");
  if (name == "zookeeper" && !spilo::test::have_zookeeper())
    throw Failure(
        "ZooKeeper is not installed (packages libzookeeper-java and default-jre-headless)");
  if (name == "consul" && spilo::test::consul_program().empty())
    throw Failure(
        "Consul is not in the PATH, and tests/support/install.sh (install_consul) has not fetched "
        "it");
}

int ttls_until_free(const std::string& name) {
  return name == "consul" ? 2 : 1;
}

std::unique_ptr<StoreServer> start_store(const std::string& name, const std::string& directory) {
  check_store(name);
  if (name == "etcd") return std::make_unique<Etcd>();
  if (name == "zookeeper") return std::make_unique<Zookeeper>();
  if (name == "consul") return std::make_unique<Consul>();
  if (name == "kubernetes") return std::make_unique<Kubernetes>();
  if (name == "sqlite") return std::make_unique<Sqlite>(directory);
  throw Failure("no store is named " + name);
}

}  // namespace bench
