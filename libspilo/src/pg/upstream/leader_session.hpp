// A replica's session with the leader's server, which shows whether that server or its disk hangs.
// A new login could wait for the hung disk, and would cost too much for a question each second.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "pg/upstream/other_servers.hpp"

namespace spilo::pg {

class LeaderSession : Part {
 public:
  LeaderSession(const Context& context, const OtherServers& others)
      : Part(context), others_(others) {}

  // See Postgres::ask_leader().
  Async<Duration> ask(std::string conn_url, TimePoint deadline);
  void close();

 private:
  Async<Duration> ask_session(TimePoint deadline);
  Async<Duration> ask_postmaster(TimePoint deadline) const;
  Async<void> log_in(std::string conn_url, std::uint64_t round);

  const OtherServers& others_;
  std::uint64_t round_ = 0;  // counts the calls of close(); the work of an earlier round is void
  std::unique_ptr<Connection> session_;
  TimePoint next_login_{};  // TimePoint::max() during a login
  std::string address_;     // of the last session; empty: there was none, or a login was refused
  int port_ = 0;
  bool has_warned_ = false;
};

}  // namespace spilo::pg
