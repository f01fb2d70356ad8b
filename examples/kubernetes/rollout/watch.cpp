#include "rollout/watch.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/steady_timer.hpp>
#include <list>
#include <utility>

#include "rollout/api.hpp"
#include "rollout/peers.hpp"

namespace rollout {
namespace {

constexpr std::chrono::milliseconds probe_interval{250};
constexpr int confirming_probes = 5;  // these outlast the second between two ARP requests
constexpr std::chrono::seconds between_lists{5};
constexpr std::chrono::seconds between_evictions{1};
// The lost machine may have had an API server, too.
constexpr std::chrono::seconds api_patience{2};
constexpr std::uint16_t router_status_port = 8009, agent_port = 8008;

// Begins a TCP connection to each address. A kernel answers even if the process is busy, and a
// refusal is an answer, too.
Addresses answering(const Addresses& addresses, std::uint16_t port) {
  namespace asio = boost::asio;
  Addresses out;
  asio::io_context io{1};
  std::list<asio::ip::tcp::socket> sockets;
  for (const auto& address : addresses) {
    const asio::ip::tcp::endpoint target(asio::ip::make_address(address), port);
    auto& socket = sockets.emplace_back(io, target.protocol());
    socket.set_option(asio::socket_base::linger(true, 0));  // leaves no TIME_WAIT
    socket.async_connect(target, [&out, &address](boost::system::error_code error) {
      if (!error || error == asio::error::connection_refused) out.insert(address);
    });
  }
  io.run_for(probe_interval);
  io.poll();  // this process may have stalled
  return out;
}

bool stays_silent(const Peer& router) {
  boost::asio::io_context io{1};
  for (int round = 0; round < confirming_probes; ++round) {
    boost::asio::steady_timer next(io, probe_interval);
    if (!answering({router.address}, router_status_port).empty()) return false;
    next.wait();
  }
  return true;
}

class RouterWatch {
 public:
  RouterWatch(std::string cluster, std::string machine)
      : cluster_(std::move(cluster)), machine_(std::move(machine)) {}

  void step() try {
    probe();
    const auto now = std::chrono::steady_clock::now();
    const auto is_lost = [&](const Peer& router) { return silences_.is_lost(router); };
    const bool acts = now >= next_eviction_ && std::ranges::any_of(routers_, is_lost);
    if (!acts && now < next_list_) return;

    next_list_ = now + between_lists;
    if (acts) next_eviction_ = now + between_evictions;
    // A silent Pod may only have ended since the last list.
    routers_ = list("spilo-router");
    std::erase_if(routers_, [&](const Peer& router) { return router.machine == machine_; });
    for (const auto& router : routers_)
      if (acts && is_lost(router)) evict(router);
  } catch (const std::exception& error) {
    say(error.what());
  }

 private:
  void probe() {
    Addresses addresses;
    for (const auto& router : routers_) addresses.insert(router.address);
    const auto answered = answering(addresses, router_status_port);
    silences_.count(routers_, answered);

    for (const auto& router : routers_)
      if (answered.contains(router.address) && watched_.insert(router.uid).second)
        say(fmt::format("watching {} on the machine {}", router.name, router.machine));
  }

  // With resourceVersion=0, the API server answers from its cache.
  std::vector<Peer> list(const char* component) {
    const auto query = fmt::format(
        "?resourceVersion=0&labelSelector="
        "app.kubernetes.io/name%3D{},app.kubernetes.io/instance%3D{}",
        component,
        cluster_);
    return peers_in(api_.call("GET", pods, query));
  }

  // If two machines lose each other, the disruption budget admits only one of the two evictions.
  void evict(const Peer& router) {
    const auto silent = fmt::format("{} on the machine {} is silent", router.name, router.machine);
    const auto others = witnesses(list("spilo"), machine_, router);
    if (!others.empty() && answering(others, agent_port).empty())
      return say(silent + ", but so are the other machines; this machine may be cut off");
    // This machine may have been cut off until now, so the earlier probes prove nothing.
    if (!stays_silent(router)) return;

    say(silent + (api_.evict(router.name, router.uid)
                      ? "; evicted it, so that it leaves the Service"
                      : ", but Kubernetes refuses its eviction"));
  }

  void say(const std::string& line) {
    if (std::exchange(last_line_, line) != line) fmt::print(stderr, "watch: {}\n", line);
  }

  const std::string cluster_, machine_;
  Api api_{api_patience};
  std::vector<Peer> routers_;  // on other machines
  Silences silences_;
  std::set<std::string> watched_;  // the uids of the routers that the log has named
  std::chrono::steady_clock::time_point next_list_{}, next_eviction_{};
  std::string last_line_;
};

}  // namespace

void watch_routers(const std::string& cluster, const std::string& machine) {
  boost::asio::io_context io;
  for (RouterWatch watch(cluster, machine);;) {
    boost::asio::steady_timer next(io, probe_interval);
    watch.step();
    next.wait();
  }
}

}  // namespace rollout
