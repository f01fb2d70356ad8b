// The state of a ConsulStore. Its functions are in keys.cpp, session.cpp and changes.cpp.
#pragma once

#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/steady_timer.hpp>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "consul_servers.hpp"
#include "consul_store.hpp"

namespace spilo::consul {

namespace asio = boost::asio;
using namespace std::chrono_literals;

// Consul refuses a transaction with more than 512 KiB of text, in which values are base64, or with
// more than 64 operations.
constexpr std::size_t value_bytes_max = 380'000;
constexpr std::size_t transaction_bytes_max = 512 * 1024;
constexpr std::size_t operations_max = 64;
constexpr auto session_ttl_max = std::chrono::hours(24);

inline std::string dc_query(const Options& options) {
  return options.dc.empty() ? "" : "dc=" + net::escaped(options.dc);
}

// The header X-Consul-Index. `what` names the request in the error.
Result<std::uint64_t> index_of(const Answer& answer, std::string_view what);
// Reads all keys that begin with `base`. `how` and `dc` are parts of the query, and can be empty.
Async<dcs::Snapshot> read_keys(
    Servers& servers, std::string base, std::string how, std::string dc, TimePoint deadline);

struct ConsulStore::Impl {
  Impl(asio::any_io_executor executor, Clock& time, Options chosen)
      : clock(time),
        options(std::move(chosen)),
        kv("/v1/kv/" + net::escaped(options.base)),
        dc(dc_query(options)),
        servers(executor, time, options),
        left(executor, asio::steady_timer::time_point::max()) {
    // A server that did not answer one call may also fail to report changes, so end the blocking
    // query.
    servers.on_leave = [this] {
      short_waits_until = clock.now() + 1min;
      left.cancel();
    };
  }

  Async<dcs::Snapshot> read(dcs::Freshness freshness, TimePoint deadline);

  std::optional<Error> refuse(const dcs::Transaction& transaction) const;
  Async<dcs::Committed> commit(dcs::Transaction transaction, TimePoint deadline);
  // Makes one attempt. Returns a value, a final error, or nothing if another attempt can succeed.
  // In the last case `why` tells what went wrong.
  Async<std::optional<dcs::Committed>> attempt(dcs::Transaction transaction,
                                               Error& why,
                                               TimePoint deadline);
  Async<bool> session_exists(SessionId id, TimePoint deadline);

  Async<dcs::Lease> renew(Duration ttl, TimePoint deadline);
  Async<dcs::Lease> open_session(Duration ttl, TimePoint deadline);
  Async<Answer> create_session(std::string node, Duration& ttl, TimePoint deadline);
  Async<Answer> register_node(std::string node, TimePoint deadline);
  void warn_of_foreign_node(const std::string& node, Duration ttl, const Error& why);
  Async<Duration> least_ttl(Duration refused, std::string refusal, TimePoint deadline);
  Async<dcs::Lease> keep_alive(SessionId id, TimePoint deadline);
  Async<std::optional<dcs::Lease>> renew_once(SessionId id, TimePoint deadline);
  Async<std::string> leader(TimePoint deadline);
  Async<void> end_session(TimePoint deadline);
  Async<void> erase_bound_to(SessionId id, TimePoint deadline);
  void forget(const SessionId& id) {
    if (session != id) return;
    session = SessionId();
    is_ending = false;
    lease_until = TimePoint{};
  }

  Async<dcs::Index> changed_since(dcs::Index seen, TimePoint deadline);
  // Sends one blocking query. Gives up when another call finds that the server has failed. If
  // `seen` is 0, the answer comes immediately.
  Async<std::uint64_t> wait_for_change(dcs::Index seen, TimePoint deadline);

  std::string path(std::string_view text, std::vector<std::string> query = {}) const {
    query.push_back(dc);
    return wire::target(text, query);
  }

  Clock& clock;
  Options options;
  std::string kv;
  std::string dc;
  Servers servers;
  SessionId session;
  // The request to end the session was not answered, so the session can end at any time. Until that
  // is clear, renewals don't count, and no new key is bound to the session.
  bool is_ending = false;
  Duration session_ttl{};      // of the session, as it was granted
  Duration asked_ttl{};        // the ttl that was requested for the session
  bool may_end_early = false;  // the session lives on a node that is not ours
  bool warned_of_node = false;
  TimePoint lease_until{};
  TimePoint confirmed_at{};  // send time of the last renewal that a quorum confirmed
  Duration ttl_min = 1s;
  std::optional<wire::Owners> owners;       // from the last read, with our own later writes
  Duration longest_wait = Duration::max();  // of one query; shorter if a proxy ends long requests
  TimePoint short_waits_until{};            // a minute after a server has been left
  asio::steady_timer left;                  // never fires; cancelled when a server has been left
};

}  // namespace spilo::consul
