// Decides which clients may send requests that change something, such as POST /switchover
// (libspilo/manual/reference/rest.md).
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "model/cluster_view.hpp"
#include "rest/http_server.hpp"
#include "rest/signature_check.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::rest {

struct AccessOptions {
  std::string user;  // restapi.authentication; empty: no password is needed
  std::string password;
  std::vector<std::string> allowlist;      // addresses, networks (10.0.0.0/8), host names
  bool allowlist_include_members = false;  // also the hosts in the members' api_url
  ClientCertificates client_certificates = ClientCertificates::none;
  std::string former_password = {};  // also admits a client; empty: none
};

// Whether the address is in 127.0.0.0/8 or is ::1.
bool is_loopback(std::string_view address) noexcept;
// Whether `address` equals `network` or lies in it. Networks have the form "10.0.0.0/8" or
// "fd00::/8".
bool matches_network(std::string_view address, std::string_view network) noexcept;
// Returns the host of a URL: "fd00::1" for "http://[fd00::1]:8008/patroni".
std::string host_of(std::string_view api_url);

// A function that looks up the addresses of a host name. It returns an empty list if there are
// none. The default uses Asio's resolver thread, and so does not block.
using Resolver = std::function<boost::asio::awaitable<std::vector<std::string>>(std::string host)>;

// Use it from one strand only. If the name service does not answer, the last known addresses of a host
// name still count. So members can still send requests.
class AccessControl {
 public:
  AccessControl(Clock& clock, AccessOptions options, Resolver resolver = {});

  void reload(AccessOptions options) { options_ = std::move(options); }
  // Looks up the host names in the allowlist and in `member_hosts`, if that was not done in the last
  // minute. Call it regularly: a leader asks for its first promise when the store has failed, and
  // perhaps the name service, too.
  boost::asio::awaitable<void> look_up_names(std::vector<std::string> member_hosts);

  // Returns status 0 if the request is allowed, otherwise the refusal. `member_hosts` are the hosts
  // of the members, as last read from the store.
  //
  // `failsafe` is true for POST /failsafe, with which a primary that can't reach the store asks the
  // members for promises. The primary needs them to keep running, so there are two exceptions for
  // this request. Members may send it even if the allowlist does not name them, or if no protection
  // is configured. And `allowlist_include_members` alone does not restrict it, because the list of
  // members might be old.
  //
  // `old_leader` is the leader's host while that leader can't sign, otherwise empty. Its POST
  // /failsafe needs no login, because a rolling update can bring the cluster's first password.
  boost::asio::awaitable<net::HttpResponse> check(const Request& request,
                                                  std::vector<std::string> member_hosts,
                                                  bool failsafe,
                                                  std::string old_leader);

 private:
  struct Known {
    std::vector<std::string> addresses;
    TimePoint asked_at{};
  };
  net::HttpResponse check_login(const Request& request, const net::Login& login);
  boost::asio::awaitable<bool> listed(std::string peer, std::vector<std::string> entries);
  // Does nothing if the last query for this name is younger than `age`.
  boost::asio::awaitable<void> look_up(std::string host, Duration age, Duration patience);
  bool is_known(const std::string& peer, const std::string& host) const;

  Clock& clock_;
  AccessOptions options_;
  Resolver resolver_;
  SignatureCheck signatures_;
  std::map<std::string, Known> known_;
};

}  // namespace spilo::rest
