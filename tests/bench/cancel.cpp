#include "cancel.hpp"

#include <fmt/format.h>

#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <fstream>
#include <future>

#include "bench.hpp"
#include "spilo/client.hpp"
#include "support/child.hpp"

namespace bench {
namespace {

std::string url_of_silent_store(const std::string& store,
                                int port,
                                const spilo::test::TempDir& dir) {
  if (store != "kubernetes")
    return fmt::format("{}://127.0.0.1:{}", store == "etcd" ? "etcd3" : store, port);

  std::ofstream(dir / "kubeconfig")
      << "current-context: c\ncontexts: [{name: c, context: {cluster: k, user: u}}]\n"
      << "users: [{name: u, user: {token: none}}]\n"
      << fmt::format("clusters: [{{name: k, cluster: {{server: 'https://127.0.0.1:{}'}}}}]\n",
                     port);
  return "kubernetes://default?kubeconfig=" + dir / "kubeconfig";
}

double milliseconds_to_cancel(const spilo::Client& client) {
  auto call = std::async(std::launch::async, [&] { return client.state(); });
  call.wait_for(std::chrono::milliseconds(300));

  const auto began = std::chrono::steady_clock::now();
  client.cancel();
  const auto result = call.get();
  const std::chrono::duration<double, std::milli> took = std::chrono::steady_clock::now() - began;
  if (result.error().code != spilo::Code::cancelled)
    throw Failure("the call was not cancelled: " + result.error().message);
  return took.count();
}

}  // namespace

void measure_cancellation(const std::string& store, int rounds, Results& results) {
  auto& row = results.add({.id = "cancel",
                           .title = "a cancelled call returns",
                           .unit = "ms",
                           .target = Target{0, 100},
                           .judged_by_maximum = true});
  if (store == "sqlite") return;

  // The kernel accepts the connections, as it does for a frozen server.
  boost::asio::io_context io;
  const boost::asio::ip::tcp::acceptor silent(io, {boost::asio::ip::address_v4::loopback(), 0});
  const spilo::test::TempDir dir;
  const auto client = spilo::Client::from_url(
      url_of_silent_store(store, silent.local_endpoint().port(), dir), "bench");
  if (!client) throw Failure(client.error().message);

  for (int round = 0; round < rounds && stop_asked == 0; ++round) {
    row.samples.push_back(milliseconds_to_cancel(client->clone()));
    row.loads.push_back(load_average());
  }
}

}  // namespace bench
