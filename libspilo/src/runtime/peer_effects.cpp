#include "peer_effects.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "model/codec.hpp"
#include "model/wal_padding.hpp"

namespace spilo {

using namespace std::chrono_literals;
using boost::asio::awaitable;

void PeerEffects::perform(const ha::ProbePeer& e) {
  start(probe_peer(e.node, e.api_url, within(std::min<Duration>(2s, patience()))));
}
awaitable<void> PeerEffects::probe_peer(NodeName node, std::string api_url, TimePoint deadline) {
  const auto asked_at = ports.clock.now();
  auto status = co_await ports.peers.probe(node, std::move(api_url), deadline);
  PeerStatus answer;
  if (status.has_value()) {
    answer = std::move(*status);
  } else {
    answer.problem = status.error().text();
  }
  answer.node = std::move(node);
  answer.asked_at = asked_at;
  post(ha::PeerAnswered{std::move(answer)});
}

void PeerEffects::perform(const ha::AskFailsafe& e) {
  const auto& id = machine.identity();
  json::Value body = json::Value::object();
  body.set("name", id.node.str());
  body.set("conn_url", ha::conn_url(id, machine.facts()));
  body.set("api_url", id.api_url);
  auto slots = json::Value::object();
  for (const auto& [name, at] : e.slots) slots.set(name, json::Value(to_int(at)));
  body.set("slots", std::move(slots));
  // Patroni's nodes ignore the fields `ttl` and `term`. Their promise lasts for their own ttl.
  body.set("ttl", codec::dump_promise_ttl(e.ttl));
  body.set("term", json::Value(static_cast<std::int64_t>(e.term)));
  // The leader can't write its position to `status` now. Patroni's nodes ignore this field, too.
  if (const auto& server = machine.facts().node) {
    body.set("optime", json::Value(to_int(server->last_lsn())));
    add_padding(body, server->padding);
  }
  const auto text = json::dump(body, json::Style::spaced);
  // The leader may accept writes only until a certain time, and needs the answers before that. So
  // wait until that time, but at least 0.5 s and at most 2 s. A fixed short limit could demote the
  // leader only because the network is slow.
  const auto safe = ha::safe_until(id, machine.facts(), machine.memory());
  const auto deadline = std::clamp(safe, within(500ms), within(2s));
  for (const auto& [node, url] : e.members)
    start(ask_failsafe(node, url, text, e.asked_at, deadline));
}
awaitable<void> PeerEffects::ask_failsafe(
    NodeName node, std::string url, std::string body, TimePoint asked_at, TimePoint deadline) {
  auto answer = co_await ports.peers.ask_failsafe(node, std::move(url), std::move(body), deadline);
  FailsafeAnswer heard;
  if (answer.has_value()) {
    heard = std::move(*answer);
  } else {
    heard.problem = answer.error().text();
  }
  heard.node = std::move(node);
  post(ha::FailsafeAnswered{std::move(heard), asked_at});
}

}  // namespace spilo
