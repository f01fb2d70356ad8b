#include "testing/world/sim_peers.hpp"

#include <algorithm>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/this_coro.hpp>
#include <exception>
#include <memory>
#include <utility>

namespace spilo::testing {
namespace {
constexpr const char* sim_refusal = "simulated network: connection refused";

// The time that a message between two agents takes if it is sent now.
Duration travel_time(SimWorld& world, SimNetwork& network) {
  return std::max(network.stalls_until - world.now(), Duration{}) + network.delay();
}
}  // namespace

std::string machine_in(const std::string& api_url) {
  const auto begin = api_url.find("//") + 2;
  return api_url.substr(begin, api_url.find(':', begin) - begin);
}

// Asks another agent. The connection is refused if no agent listens there. No answer comes if the
// question or the answer is lost, or if the other agent is frozen.
template <class T>
boost::asio::awaitable<T> SimPeers::ask(
    NodeName name,
    const std::string& api_url,
    TimePoint deadline,
    std::function<boost::asio::awaitable<T>(const SimPhoneBook::Line&)> question) {
  auto answer = std::make_shared<SimAnswer<T>>(world_, node_);
  T refused;
  refused.node = name;
  refused.problem = sim_refusal;
  // The closures below do not capture `this`, because the asking agent can crash while its message
  // is on the way. The crash destroys this object.
  const auto reply = [&world = world_, &network = network_, host = host_, answer](std::size_t from,
                                                                                  T value) {
    const auto arrive = [&network, host, answer, from, value] {
      if (network.reaches(from, host)) answer->set(value);
    };
    world.after(travel_time(world, network), arrive);
  };
  const std::function<void()> deliver = [&world = world_,
                                         &network = network_,
                                         &book = book_,
                                         host = host_,
                                         machine = machine_in(api_url),
                                         reply,
                                         refused,
                                         question] {
    const auto* line = book.find(machine);
    if (line == nullptr || network.refuses(host, line->host)) {
      reply(host, refused);
      return;
    }
    if (!network.reaches(host, line->host)) return;
    boost::asio::co_spawn(world.executor(line->node),
                          question(*line),
                          [reply, from = line->host](std::exception_ptr failure, T value) {
                            if (failure) std::rethrow_exception(failure);
                            reply(from, std::move(value));
                          });
  };
  world_.after(travel_time(world_, network_), deliver);
  const auto how = co_await await_answer(answer, deadline);
  if (how == Waited::answered) co_return answer->take();
  T silent;
  silent.node = name;
  silent.problem = "simulated network: no answer";
  co_return silent;
}

Async<PeerStatus> SimPeers::probe(NodeName node, std::string api_url, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  const auto asked = world_.clock(node_).now();
  const std::function<boost::asio::awaitable<PeerStatus>(const SimPhoneBook::Line&)> question =
      [](const SimPhoneBook::Line& line) { return line.status(); };
  const std::string asker = world_.name(node_);
  book_.note_answer(asker, machine_in(api_url), false);
  PeerStatus status = co_await ask<PeerStatus>(node, api_url, deadline, question);
  book_.note_answer(asker, machine_in(api_url), !status.problem.starts_with("simulated network"));
  status.node = node;
  status.asked_at = asked;
  status.refused = status.problem == sim_refusal;
  co_return status;
}

Async<FailsafeAnswer> SimPeers::ask_failsafe(NodeName node,
                                             std::string api_url,
                                             std::string body,
                                             TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  // The closure has its own copy of `body`, because it can outlive this coroutine.
  const std::function<boost::asio::awaitable<FailsafeAnswer>(const SimPhoneBook::Line&)> kept =
      [body](const SimPhoneBook::Line& line) { return line.failsafe(body); };
  FailsafeAnswer given = co_await ask<FailsafeAnswer>(node, api_url, deadline, kept);
  given.node = node;
  co_return given;
}

// The kernel answers, whatever the processes of the machine do.
Async<bool> SimPeers::handshake(std::string host, std::uint16_t, TimePoint deadline) {
  co_await boost::asio::this_coro::throw_if_cancelled(false);  // a port never throws
  ++network_.handshakes;
  const auto answer = std::make_shared<SimAnswer<bool>>(world_, node_);
  const auto target = book_.host_of(host);
  const bool lost = world_.now() < network_.stalls_until || network_.loses_handshake();
  if (target && !lost && network_.connected(host_, *target))
    world_.after(network_.delay() + network_.delay(), [answer] { answer->set(true); });

  const auto how = co_await await_answer(answer, deadline);
  co_return how == Waited::answered;
}

}  // namespace spilo::testing
