#include "net/http_peers.hpp"

#include <fmt/format.h>

#include "connection.hpp"
#include "core/numbers.hpp"
#include "model/codec.hpp"

namespace spilo::net {
namespace {

// Returns the beginning of an unexpected answer, to show it in an error message.
std::string shown(std::string_view body) {
  constexpr std::size_t enough = 200;
  auto text = std::string(body.substr(0, enough));
  while (!text.empty() && (text.back() == '\n' || text.back() == '\r')) text.pop_back();
  return text;
}

}  // namespace

Proof proof_for(const Member& member) noexcept {
  return member.knows(Feature::signed_requests) ? Proof::signature : Proof::password;
}

Proof proof_for(const ClusterView& view, const NodeName& node) noexcept {
  Proof of_all = Proof::signature;
  for (const auto* list : {&view.members, &view.left})
    for (const auto& member : *list) {
      if (member.name == node) return proof_for(member);
      if (proof_for(member) == Proof::password) of_all = Proof::password;
    }
  return of_all;
}

HttpPeers::HttpPeers(boost::asio::any_io_executor executor, Clock& clock, HttpPeersOptions options)
    : clock_(clock),
      client_(executor, clock, HttpClientOptions()),
      handshakes_(std::make_shared<Connector>(std::move(executor), clock, HttpClientOptions())) {
  const auto ignored = reconfigure(std::move(options));  // each answer will have this error
  (void)ignored;
}

Result<void> HttpPeers::reconfigure(HttpPeersOptions options) {
  login_ = Login(std::move(options.user), std::move(options.password));
  scope_ = std::move(options.scope);
  return client_.reconfigure(std::move(options.http));
}

void HttpPeers::name_member(HttpRequest& request, const NodeName& node) const {
  request.header(std::string(member_header), fmt::format("{}/{}", scope_.str(), node.str()));
}

Async<PeerStatus> HttpPeers::probe(NodeName node, std::string api_url, TimePoint deadline) {
  PeerStatus out;
  out.node = node;
  out.asked_at = clock_.now();
  const auto url = Url::parse(api_url);
  if (!url) {
    out.problem = url.error().text();
    co_return out;
  }
  HttpRequest request("GET", url->target());
  name_member(request, node);
  auto response = co_await client_.request(*url, std::move(request), deadline);
  if (!response) {
    out.problem = fmt::format("GET {}: {}", api_url, response.error().text());
    out.refused = response.error().symptom() == Symptom::connection_refused;
    co_return out;
  }
  const TimePoint asked_at = out.asked_at;
  out = codec::parse_peer_status(std::move(node), response->body(), scope_);
  out.asked_at = asked_at;  // the answer may be as old as the question
  if (!out.reachable && out.problem.empty())
    out.problem = fmt::format(
        "GET {}: {} without xlog: {}", api_url, response->status(), shown(response->body()));
  co_return out;
}

Async<FailsafeAnswer> HttpPeers::ask_failsafe(NodeName node,
                                              std::string api_url,
                                              std::string body,
                                              TimePoint deadline) {
  FailsafeAnswer out;
  out.node = std::move(node);
  const auto url = Url::parse(api_url);
  if (!url) {
    out.problem = url.error().text();
    co_return out;
  }
  HttpRequest request("POST", "/failsafe", std::move(body));
  request.header("Content-Type", "application/json");
  name_member(request, out.node);
  // This request can be repeated, because it asks for the same promise again.
  request.effect(Effect::repeatable_write);
  const Proof proof = proof_ ? proof_(out.node) : Proof::signature;
  auto response = co_await request_as(
      login_, proof, client_, clock_.wall_now(), *url, std::move(request), deadline);
  if (!response) {
    out.problem = fmt::format("POST {}/failsafe: {}", url->origin(), response.error().text());
    co_return out;
  }
  out.lsn = Lsn{first_number<std::uint64_t>(response->header("lsn"))};
  out.accepted = response->status() == 200 && response->body() == "Accepted";
  if (!out.accepted)
    out.problem = fmt::format(
        "POST {}/failsafe: {} {}", url->origin(), response->status(), shown(response->body()));
  co_return out;
}

Async<bool> HttpPeers::handshake(std::string host, std::uint16_t port, TimePoint deadline) {
  return handshakes_->handshake(std::move(host), port, deadline);
}

}  // namespace spilo::net
