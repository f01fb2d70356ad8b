// Finds the libraries that a running server can no longer load, because its packages were updated.
//
// A process of the old postmaster loads the new file, which can need symbols that the old binary
// lacks. A new session has the same fate, so the agent asks one to load each library. It does so
// only after a file of the server was replaced: otherwise a restart would not help.
#pragma once

#include <string>
#include <vector>

#include "model/node_view.hpp"
#include "pg/part.hpp"

namespace spilo::pg {

class LibraryCheck : Part {
 public:
  using Part::Part;

  // Starts a check in the background if one is due. Adds the result of the last one to the reasons
  // for a restart. `view` is of a server that has answered.
  void look_after(NodeView& view);
  // Checks now, also the libraries that the configuration and the logical slots name.
  boost::asio::awaitable<bool> needs_restart_to_lead(TimePoint deadline);

 private:
  using Names = std::vector<std::string>;

  void watch(pid_t server);
  Async<void> check_in_background();
  Async<bool> has_replaced_files(pid_t server, TimePoint deadline);
  // `query` lists the libraries to load.
  Async<Names> find_unloadable(std::string query, TimePoint deadline);

  pid_t server_ = 0;
  bool runs_ = false;
  TimePoint began_at_{};
  Names unloadable_;  // by the last check in the background
  // Values of Programs::other_binary(). If `postgres` is a script, no server ever runs that file.
  std::string installed_;      // at the last check
  std::string failed_with_;    // at the last failure of a library
  std::string restarted_for_;  // at such a failure of an earlier server
};

}  // namespace spilo::pg
