// What `spiloctl doctor` needs to know about a node's store.
#pragma once

#include <boost/asio/awaitable.hpp>
#include <optional>
#include <string>
#include <vector>

#include "spilo/config/config.hpp"
#include "spilo/ports/async.hpp"
#include "spilo/ports/clock.hpp"

namespace spilo::doctor {

// One configured server of etcd or Consul. An empty field is unknown.
struct StoreServer {
  std::string url;
  std::string version = {};                       // only of etcd
  std::optional<std::size_t> voters = {};         // of its cluster
  std::optional<bool> open = {};                  // it shows the cluster's keys without credentials
  std::optional<Duration> election_timeout = {};  // of etcd, if its command line has it
  std::vector<std::string> voter_hosts = {};      // one for each voter; "": unknown
};

// The hosts of the store's voters, as far as the servers or the node's file tell them.
json::Value store_voters_json(const config::StoreOptions& store,
                              const std::vector<StoreServer>& servers);

// `variables` is etcd's page /debug/vars. etcd shows its timings nowhere else.
std::optional<Duration> election_timeout_in(const json::Value& variables);

// Only reads, and only from the configured servers. Empty for the other kinds of store.
boost::asio::awaitable<std::vector<StoreServer>> survey_store(Clock& clock,
                                                              config::StoreOptions store,
                                                              Duration limit);

// As net::server_certificate_expiry(), for each configured server of etcd or Consul that answers.
// Fails only if the caller is cancelled.
Async<std::vector<std::string>> expiring_store_certificates(Clock& clock,
                                                            config::StoreOptions store,
                                                            Duration limit);

}  // namespace spilo::doctor
