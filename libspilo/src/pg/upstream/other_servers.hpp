// Asks the servers of other members, and external servers.
#pragma once

#include <string>
#include <vector>

#include "ha/task.hpp"
#include "pg/base/command.hpp"
#include "pg/base/connection.hpp"
#include "pg/part.hpp"
#include "pg/wal/history_file.hpp"

namespace spilo::pg {

struct UpstreamState {
  SystemId system_id;
  TimelineId timeline{};
  Lsn flush{};
  bool in_recovery = false;
  bool read_only = false;  // only for a host of a list: it has default_transaction_read_only
  std::string slot;        // of a standby: the replication slot that it uses at its own upstream
  std::vector<TimelineEnd> history;
  std::string conn_url;  // leads only to the host that has answered
  std::vector<std::string>
      refusing;  // conn_url of each other host of the list that has refused the login
};

class OtherServers : Part {
 public:
  using Part::Part;

  // Returns the parameters of a connection to `upstream`, with one of the agent's accounts.
  ConnectParams params_for(const ha::Upstream& upstream, const Credentials& account) const;
  const Credentials& rewind_account() const;
  // Returns the connection string for one of PostgreSQL's programs. Every local user can see the
  // arguments of a program, so the passwords are in files.
  Result<std::string> conninfo_for(Command& command, const ConnectParams& params) const;

  // Asks all hosts of a list at once. Returns the answer of the first writable primary, or else of the first
  // read-only primary, or else of the standby with the most WAL. Another cluster's server comes last.
  Async<UpstreamState> ask(ha::Upstream upstream,
                           TimePoint deadline,
                           bool with_history = true) const;
  // Returns `upstream` with only one of its hosts: a primary of `cluster`, or else the standby with the
  // most WAL.
  Async<ha::Upstream> furthest_host(ha::Upstream upstream,
                                    SystemId cluster,
                                    TimePoint deadline) const;
  // Returns `upstream` with the host that ask() chooses, or with the first host if none answers. A task
  // must choose only once, so that it compares its WAL with the server from which it then copies.
  boost::asio::awaitable<ha::Upstream> choose_host(ha::Upstream upstream) const;
  // See Postgres::member_leads(). `other.name` is the member; empty: any server counts. If `cluster`
  // is an invalid id, a primary of any cluster counts. `cluster` is read after the server has
  // answered, so it must outlive the call.
  // A standby counts, too, if its timeline is neither `ours` nor an ancestor of `ours`. Zero: no standby counts,
  // and neither does a refusal of another host in the list.
  Async<bool> leads(ha::Upstream other,
                    const SystemId& cluster,
                    TimePoint deadline,
                    TimelineId ours = {}) const;
  // Returns the value of a setting on that server.
  Async<std::string> setting_of(ha::Upstream upstream, std::string name) const;
  // Returns the size of its data in bytes, without those in other tablespaces.
  Async<std::uint64_t> data_size(ha::Upstream upstream) const;
  // Creates our replication slot on the upstream server before we stream from it. That server's own
  // agent also creates slots for members, but it might learn of this node only later.
  // Returns true if the slot was missing.
  Async<bool> ensure_slot(ha::Upstream upstream, std::string slot, TimePoint deadline) const;
  // Whether a standby could stream through this slot now. False if the upstream does not answer.
  boost::asio::awaitable<bool> has_free_slot(ha::Upstream upstream, std::string slot) const;
  // Whether this slot keeps the WAL for a base backup. False if the upstream does not tell.
  boost::asio::awaitable<bool> slot_keeps_wal(ha::Upstream upstream, std::string slot) const;
  Async<void> wait_for_checkpoint_on(ha::Upstream upstream, TimePoint deadline) const;
  Async<void> has_no_sockets(ha::Upstream upstream) const;

 private:
  ConnectParams replication_login(const ha::Upstream& upstream) const;
  bool has_left_our_history(const UpstreamState& other, TimelineId ours) const;
  Async<UpstreamState> ask_host(ha::Upstream upstream, TimePoint deadline, bool with_history) const;
  Async<std::unique_ptr<Connection>> open_one_of(ConnectParams params, TimePoint deadline) const;
  Async<std::unique_ptr<Connection>> open_to_primary(ConnectParams params,
                                                     TimePoint deadline) const;
};

}  // namespace spilo::pg
