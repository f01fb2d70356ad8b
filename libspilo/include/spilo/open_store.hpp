// Opens the store that a configuration names, for spilod, spiloctl and programs that embed
// libspilo.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>

#include "spilo/config/config.hpp"
#include "spilo/core/log.hpp"
#include "spilo/ports/clock.hpp"
#include "spilo/ports/dcs.hpp"
#include "spilo/ports/registry.hpp"

namespace spilo {

namespace dcs {
class Feed;
class FeedReader;
}  // namespace dcs
namespace doctor {
struct StoreDoctor;
}  // namespace doctor

struct StoreRequest {
  // `options.scope` must not be empty. A SQLite file stores the keys under "<name_space>/<scope>",
  // but leaves out the default name space "service".
  config::StoreOptions options;
  Logger log;
  std::uint64_t seed = 0;  // for the jitter of repeated attempts; different on every node
  std::string client;      // name of the node, for people who look at the store's sessions
  // For an operator's tool, whose reads must create nothing. sqlite: a missing or empty file is an error.
  // kubernetes: see Options::passive_reads.
  bool must_exist = false;
  // For one of many waiters for a lock. etcd: an overdue call is repeated later, to spare a busy server.
  bool in_crowd = false;
};

struct OpenedStore {
  std::unique_ptr<dcs::Store> store;
  // Writes to the store's service catalogue. Null unless the configuration has `register_service`
  // and StoreRequest::client is set.
  std::unique_ptr<ServiceRegistry> registry;
  // Names the store in messages, without secrets: "sqlite /var/lib/x.db", "etcd3
  // http://a:2379,http://b:2379".
  std::string description;
  // Makes `store` use the credentials and certificates of these options. Its session goes on. Empty: the
  // store has no credentials that can change.
  std::function<Result<void>(const config::StoreOptions&)> use_credentials = {};
  // The credentials that come from other files than the node's, such as a kubeconfig. This secret text
  // only serves to notice a change.
  std::string outside_credentials = {};
  // Lists the clusters in the name space of `store`. Empty: the store can't do that.
  std::function<Async<std::set<std::string>>(TimePoint deadline)> clusters = {};
  // Makes connections that the watches of many clusters share. Empty: each watch uses its own `store`.
  std::function<std::unique_ptr<dcs::Feed>(dcs::FeedReader&)> feed = {};
  // Gets the credentials of `store`, which may wait for a person. Without this call, the first request
  // gets them within its own deadline. Empty: the store has no such login.
  std::function<Async<void>(TimePoint deadline)> log_in = {};
  // Deletes what remains of the scope once its keys and sessions are gone. Fencing tokens can repeat
  // afterwards, so this is only for a test's scope. Empty: nothing remains.
  std::function<Async<void>(TimePoint deadline)> discard = {};
  // The checks of `spiloctl doctor` for this kind of store. Null: there are none.
  const spilo::doctor::StoreDoctor* doctor = nullptr;
};

// Does not connect yet. With must_exist it only checks that the SQLite file exists. The executor
// and the clock must outlive the store. Errors:
//  - invalid_argument: the store's section is wrong; the error names all its problems
//  - unsupported: this build can't use the store
//  - not_found: must_exist is set, and the file is missing
Result<OpenedStore> open_store(boost::asio::any_io_executor executor,
                               Clock& clock,
                               const StoreRequest& request);

}  // namespace spilo
