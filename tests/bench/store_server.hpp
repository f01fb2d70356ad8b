// The store of a measured cluster: a real server, and the number of calls that it has received.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "rest_client.hpp"

namespace bench {

struct StoreCalls {
  std::map<std::string, std::int64_t> by_method;
  std::int64_t total = 0;
  std::int64_t writes = 0;
};
StoreCalls operator-(StoreCalls later, const StoreCalls& earlier);

class StoreServer {
 public:
  virtual ~StoreServer() = default;
  // Returns the section for this store in the configuration of a node, as one line.
  virtual std::string yaml() = 0;
  // Returns the number of calls since the start of the server; nullopt if the store does not count
  // them.
  virtual std::optional<StoreCalls> calls(RestClient& client) = 0;
};

const std::vector<std::string>& store_names();
// Debian has no package of Kubernetes, so `--store all` includes it only if it is installed.
bool has_kubernetes();
// Throws Failure if the server of this store can't be started on this machine. The text says what
// is missing.
void check_store(const std::string& name);
// If a node dies, the store frees its keys after this many ttls at the latest.
int ttls_until_free(const std::string& name);
// Starts the store, with all files below `directory`. Throws Failure if this fails.
std::unique_ptr<StoreServer> start_store(const std::string& name, const std::string& directory);

}  // namespace bench
