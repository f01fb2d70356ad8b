// Real etcd servers for tests, one or several members, on free ports and in a temporary directory.
#pragma once

#include <fmt/format.h>

#include <cstdlib>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "net/http.hpp"
#include "support/server_cluster.hpp"

namespace spilo::test {

// SPILO_TEST_ETCD can name another etcd program than the installed one.
inline std::string etcd_program() {
  const char* given = std::getenv("SPILO_TEST_ETCD");
  return given != nullptr ? given : "/usr/bin/etcd";
}
inline bool have_etcd() {
  return std::filesystem::exists(etcd_program());
}

class EtcdMember {
 public:
  // `cluster`: the value of --initial-cluster, or empty for a single server.
  EtcdMember(const TempDir& dir,
             std::string name,
             std::uint16_t client_port,
             std::uint16_t peer_port,
             std::string cluster,
             std::vector<std::string> more = {},
             std::string scheme = "http")
      : client_port_(client_port), peer_port_(peer_port), scheme_(std::move(scheme)) {
    const auto client = fmt::format("{}://127.0.0.1:{}", scheme_, client_port);
    const auto peer = fmt::format("http://127.0.0.1:{}", peer_port);
    if (cluster.empty()) cluster = name + "=" + peer;
    std::vector<std::string> command = {etcd_program(),
                                        "--name",
                                        name,
                                        "--data-dir",
                                        dir / (name + ".etcd"),
                                        "--listen-client-urls",
                                        client,
                                        "--advertise-client-urls",
                                        client,
                                        "--listen-peer-urls",
                                        peer,
                                        "--initial-advertise-peer-urls",
                                        peer,
                                        "--initial-cluster",
                                        cluster};
    command.insert(command.end(), more.begin(), more.end());
    process_ = std::make_unique<Process>(std::move(command), dir / (name + ".log"));
  }

  Process& process() noexcept { return *process_; }
  std::uint16_t port() const noexcept { return client_port_; }
  std::uint16_t peer_port() const noexcept { return peer_port_; }
  net::Url url() const { return net::Url("127.0.0.1", client_port_, scheme_ == "https"); }
  bool wait_ready() const {
    return wait_until([&] { return accepts_connections(client_port_); }, std::chrono::seconds(120));
  }
  void restart() {
    process_->end(SIGKILL);
    process_->start();
    if (!wait_ready()) throw std::runtime_error("etcd did not come back: " + process_->log());
  }

 private:
  std::uint16_t client_port_;
  std::uint16_t peer_port_;
  std::string scheme_;
  std::unique_ptr<Process> process_;
};

class EtcdCluster : public ServerCluster<EtcdMember> {
 public:
  // Returns the port through which the other members reach this one, for example that of a proxy.
  using Detour = std::function<std::uint16_t(std::uint16_t peer_port)>;

  explicit EtcdCluster(int members = 1,
                       std::vector<std::string> more = {},
                       const Detour& detour = {}) {
    std::vector<std::pair<std::uint16_t, std::uint16_t>> ports;
    std::vector<std::string> addresses;
    std::string cluster;
    for (int i = 0; i < members; ++i) {
      ports.emplace_back(free_port(), free_port());
      const auto port = detour ? detour(ports.back().second) : ports.back().second;
      addresses.push_back(fmt::format("http://127.0.0.1:{}", port));
      cluster += fmt::format("{}m{}={}", i > 0 ? "," : "", i, addresses.back());
    }
    for (int i = 0; i < members; ++i) {
      const auto& [client, peer] = ports[static_cast<std::size_t>(i)];
      auto own = more;  // the last of two equal options counts
      own.insert(own.end(),
                 {"--initial-advertise-peer-urls", addresses[static_cast<std::size_t>(i)]});
      members_.push_back(std::make_unique<EtcdMember>(
          dir_, fmt::format("m{}", i), client, peer, cluster, std::move(own)));
    }
    start_all();
  }
};

}  // namespace spilo::test
