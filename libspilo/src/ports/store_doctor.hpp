// What a kind of store contributes to `spiloctl doctor`. A backend sets OpenedStore::doctor to it.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <optional>
#include <string>
#include <vector>

#include "model/doctor.hpp"
#include "spilo/core/time.hpp"

namespace spilo {
struct DynamicConfig;
namespace net {
class HttpRequest;
}
}  // namespace spilo

namespace spilo::doctor {

// One configured server of a store. An empty field is unknown.
struct StoreServer {
  std::string url;
  std::string version = {};
  std::optional<std::size_t> voters = {};  // of its cluster
  std::optional<bool> open = {};           // it shows the cluster's keys without credentials
  std::optional<Duration> election_timeout = {};
  std::vector<std::string> voter_addresses =
      {};  // a URL or "host:port" for each voter; "": unknown
};

// Questions to one server, on connections that the node's lease does not use.
class StoreProbe {
 public:
  virtual ~StoreProbe() = default;
  // Sends the request with the node's certificate. Null if the request fails.
  virtual boost::asio::awaitable<json::Value> document(net::HttpRequest request) = 0;
  // Whether the server allows this read without credentials.
  virtual boost::asio::awaitable<std::optional<bool>> is_open(net::HttpRequest read) = 0;
};

// `settings` is StoreOptions::own_settings.
struct StoreDoctor {
  // Only for a store whose `hosts` are URLs of HTTP servers. The node calls it for each server, checks
  // what all such stores have in common, and watches the servers' certificates. `key` is a key of the
  // cluster, such as "service/demo/config". The function only reads.
  boost::asio::awaitable<StoreServer> (*ask)(StoreProbe& probe,
                                             json::Value settings,
                                             std::string key) = nullptr;
  // Adds the findings that apply only to this kind of store. `config` is null while it is unknown.
  void (*check)(Findings& out,
                const json::Value& settings,
                const std::vector<StoreServer>& servers,
                const DynamicConfig* config) = nullptr;
  // The servers do not list the voters, so `hosts` stands for that list.
  bool hosts_are_voters = false;
};

inline void add_open_store(Findings& out, std::string fix) {
  out.add(check::store_open,
          "The store requires no credentials. A client that writes there can run commands as "
          "postgres on each node.",
          std::move(fix));
}

}  // namespace spilo::doctor
