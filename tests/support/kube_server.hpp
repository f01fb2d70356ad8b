// A real Kubernetes API server without nodes, on free ports and in a temporary directory. The target
// defines SPILO_KUBE_API_SERVER as the path of examples/kube_api_server.sh.
#pragma once

#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "support/child.hpp"

namespace spilo::test {

class KubeApiServer {
 public:
  // The Pods get the label of the cluster `scope`.
  explicit KubeApiServer(const std::string& scope = {}, const std::vector<std::string>& pods = {}) {
    std::vector<std::string> command = {
        "env", "SCOPE=" + scope, SPILO_KUBE_API_SERVER, dir_.path()};
    for (const auto port : {port_, etcd_port_, free_port()})
      command.push_back(std::to_string(port));
    command.insert(command.end(), pods.begin(), pods.end());
    process_ = std::make_unique<Process>(std::move(command), file("log"));
    wait_ready();
  }

  Process& process() noexcept { return *process_; }
  std::uint16_t port() const noexcept { return port_; }
  std::string file(const std::string& name) const { return dir_ / name; }

  // The server's etcd ends a moment after the server, and must first give up its port.
  void start_again() {
    wait_until([&] { return !accepts_connections(etcd_port_); }, std::chrono::seconds(60));
    std::filesystem::remove(file("ready"));
    process_->start();
    wait_ready();
  }

 private:
  void wait_ready() {
    const auto ready = [&] { return std::filesystem::exists(file("ready")); };
    wait_until([&] { return ready() || !process_->running(); }, std::chrono::seconds(300));
    if (!ready()) throw std::runtime_error("kube-apiserver did not start: " + process_->log());
  }

  TempDir dir_;
  std::uint16_t port_ = free_port();
  std::uint16_t etcd_port_ = free_port();
  std::unique_ptr<Process> process_;
};

}  // namespace spilo::test
