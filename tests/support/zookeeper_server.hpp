// Real ZooKeeper servers for tests, a single one or an ensemble, on free ports and in a temporary
// directory.
#pragma once

#include <fmt/format.h>
#include <sys/time.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "support/server_cluster.hpp"

namespace spilo::test {

inline bool have_zookeeper() {
  return std::filesystem::exists("/usr/share/java/zookeeper.jar") &&
         std::filesystem::exists("/usr/bin/java");
}

class ZookeeperMember {
 public:
  // `ensemble`: the lines server.N of the configuration, or empty for a single server. `id`: the N
  // of this member.
  ZookeeperMember(const TempDir& dir,
                  int id,
                  std::uint16_t client_port,
                  const std::string& ensemble,
                  const std::string& more)
      : port_(client_port),
        data_(dir / fmt::format("zk{}", id)),
        file_(data_ + ".cfg"),
        ensemble_(ensemble) {
    std::filesystem::create_directories(data_);
    std::ofstream(data_ + "/myid") << id << "\n";
    settings_ = fmt::format(
        "tickTime=500\ninitLimit=60\nsyncLimit=4\ndataDir={}\nclientPort={}\n"
        "clientPortAddress=127.0.0.1\nadmin.enableServer=false\nmaxClientCnxns=0\n"
        "4lw.commands.whitelist=*\n{}",
        data_,
        client_port,
        more);
    std::ofstream(file_) << settings_ << ensemble_;
    // SPILO_TEST_ZOOKEEPER can name a directory with the jars of another version, which needs the
    // same libraries. The zookeeper.jar in this directory refers to the installed
    // zookeeper-jute.jar. So the zookeeper-jute.jar in this directory must come first in the class
    // path.
    std::string jars;
    if (const char* given = std::getenv("SPILO_TEST_ZOOKEEPER"))
      jars = fmt::format("{0}/zookeeper-jute.jar:{0}/zookeeper.jar:", given);
    for (const char* jar : {"zookeeper",
                            "zookeeper-jute",
                            "slf4j-api",
                            "slf4j-simple",
                            "netty-all",
                            "metrics-core",
                            "snappy-java"})
      jars += fmt::format("/usr/share/java/{}.jar:", jar);
    // Options for little memory and a quick start. The server need not sync its log to the disk
    // (forceSync=no): tests kill only the process, and the kernel keeps what the process has
    // written.
    process_ = std::make_unique<Process>(
        std::vector<std::string>{"/usr/bin/java",
                                 "-Xmx64m",
                                 "-XX:+UseSerialGC",
                                 "-XX:TieredStopAtLevel=1",
                                 "-XX:-UsePerfData",
                                 "-Dorg.slf4j.simpleLogger.defaultLogLevel=error",
                                 "-Dzookeeper.forceSync=no",
                                 "-Dzookeeper.preAllocSize=256",
                                 // By default, an election in which a message is lost can take up
                                 // to a minute.
                                 "-Dzookeeper.fastleader.maxNotificationInterval=1000",
                                 "-cp",
                                 jars,
                                 "org.apache.zookeeper.server.quorum.QuorumPeerMain",
                                 file_},
        dir / fmt::format("zk{}.log", id));
  }

  Process& process() noexcept { return *process_; }
  std::uint16_t port() const noexcept { return port_; }

  // Sends a command of four letters, such as `srvr`, and returns the answer. Empty if the server
  // does not answer within a second.
  std::string ask(const std::string& command) const {
    const int fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port_);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    timeval limit{1, 0};
    ::setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    std::string out;
    if (::connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0 &&
        ::send(fd, command.data(), command.size(), MSG_NOSIGNAL) > 0) {
      char buffer[4096];
      for (ssize_t got = 0; (got = ::recv(fd, buffer, sizeof buffer, 0)) > 0;)
        out.append(buffer, static_cast<std::size_t>(got));
    }
    ::close(fd);
    return out;
  }
  // The role of the server: "standalone", "leader" or "follower". Empty while it serves no clients.
  std::string mode() const {
    const auto answer = ask("srvr");
    const auto at = answer.find("Mode: ");
    if (at == std::string::npos) return {};
    const auto text = answer.substr(at + 6);
    return text.substr(0, text.find('\n'));
  }
  bool wait_ready() const {
    return wait_until([&] { return !mode().empty(); }, std::chrono::seconds(120));
  }
  void restart() {
    process_->end(SIGKILL);
    process_->start();
    if (!wait_ready()) throw std::runtime_error("ZooKeeper did not come back: " + process_->log());
  }
  // Restarts the server without its data, as after the loss of its disk.
  void restart_empty() {
    process_->end(SIGKILL);
    std::filesystem::remove_all(data_ + "/version-2");
    restart();
  }
  // Restarts the server with its data, either as a member of its ensemble or as a single server.
  void restart_as(bool member) {
    std::ofstream(file_) << settings_ << (member ? ensemble_ : "");
    restart();
  }

 private:
  std::uint16_t port_;
  std::string data_;
  std::string file_;
  std::string ensemble_;
  std::string settings_;
  std::unique_ptr<Process> process_;
};

class ZookeeperEnsemble : public ServerCluster<ZookeeperMember> {
 public:
  // `more`: lines that are added to the configuration of each server.
  explicit ZookeeperEnsemble(int members = 1, const std::string& more = {}) {
    std::vector<std::uint16_t> ports;
    std::string ensemble;
    for (int i = 0; i < members; ++i) {
      ports.push_back(free_port());
      if (members > 1)
        ensemble += fmt::format("server.{}=127.0.0.1:{}:{}\n", i + 1, free_port(), free_port());
    }
    for (int i = 0; i < members; ++i)
      members_.push_back(std::make_unique<ZookeeperMember>(
          dir_, i + 1, ports[static_cast<std::size_t>(i)], ensemble, more));
    start_all();
  }
  // The index of the member that leads. Waits up to a minute for one; size() if there is none.
  std::size_t leader() {
    std::size_t found = size();
    wait_until(
        [&] {
          for (std::size_t i = 0; i < size(); ++i)
            if (members_[i]->process().running() && members_[i]->mode() == "leader") found = i;
          return found < size();
        },
        std::chrono::seconds(60));
    return found;
  }
};

}  // namespace spilo::test
