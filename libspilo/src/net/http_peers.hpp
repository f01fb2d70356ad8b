// Implements the Peers port with the REST interface of the other nodes.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "model/cluster_view.hpp"
#include "net/http.hpp"
#include "net/signature.hpp"
#include "ports/peers.hpp"

namespace spilo::net {

class Connector;

// This header names the node that a request is meant for, as SCOPE/NAME. A libspilo node with
// another name refuses the request. Without this check, a wrong address in a configuration could
// make one node answer in the name of another, and even promise not to take the lock.
inline constexpr std::string_view member_header = "X-Spilo-Member";

// The proof that the agent of `member` understands, according to its key in the store.
Proof proof_for(const Member& member) noexcept;
// The same by name. A node without a key gets the password only while another member needs it.
Proof proof_for(const ClusterView& view, const NodeName& node) noexcept;

struct HttpPeersOptions {
  // Settings for members whose api_url is https. Set tls.verify, which checks the members'
  // certificates, only if this node has a client certificate of its own (ctl.certfile). Patroni
  // does the same.
  HttpClientOptions http;
  std::string user;  // from ctl.authentication or restapi's; empty: none
  std::string password;
  Scope scope;  // the cluster that the nodes must belong to; empty: any
};

// Use it from one strand only. Connections to the members are kept open between questions.
class HttpPeers final : public Peers {
 public:
  HttpPeers(boost::asio::any_io_executor executor, Clock& clock, HttpPeersOptions options);
  // The new options apply to all questions that are sent from now on. Returns an error if the new
  // certificate files can't be used: see HttpClient::reconfigure().
  Result<void> reconfigure(HttpPeersOptions options);
  // Without this call, all requests that need a login are signed.
  void choose_proof_by(std::function<Proof(const NodeName&)> choose) { proof_ = std::move(choose); }
  // As expiry_warning() in certificate.hpp, for our certificate.
  std::string certificate_warning() const {
    return client_.certificate_warning("the certificate for requests to other members");
  }

  Async<PeerStatus> probe(NodeName node, std::string api_url, TimePoint deadline) override;
  Async<FailsafeAnswer> ask_failsafe(NodeName node,
                                     std::string api_url,
                                     std::string body,
                                     TimePoint deadline) override;
  Async<bool> handshake(std::string host, std::uint16_t port, TimePoint deadline) override;

 private:
  void name_member(HttpRequest& request, const NodeName& node) const;

  Clock& clock_;
  HttpClient client_;
  Login login_;
  std::function<Proof(const NodeName&)> proof_;
  Scope scope_;
  std::shared_ptr<Connector> handshakes_;
};

}  // namespace spilo::net
