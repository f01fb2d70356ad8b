// Finds the libraries and locales that the databases need, and that this machine lacks.
//
// Only a session in a database can read that database's catalog. So the agent visits the databases
// in rounds, in the background, with one short session at a time. A replica does this by itself: its
// sessions delay no DROP DATABASE. A primary does it only on request.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "diagnose/requirements.hpp"
#include "model/node_view.hpp"
#include "pg/part.hpp"
#include "runtime/pause.hpp"

namespace spilo::pg {

class Fitness : Part {
 public:
  using Part::Part;

  // Starts a round if one is due. `view` is of a server that has answered. `loaded_at`: when that
  // server last read its configuration files.
  void look_after(const NodeView& view, const PostmasterFile& file, const std::string& loaded_at);
  // Visits all databases now, and waits for the result. After `deadline` the round goes on in the
  // background. Returns why lacks() may be incomplete, or an empty text.
  boost::asio::awaitable<std::string> check(TimePoint deadline);
  // The value of NodeView::lacks.
  const std::vector<std::string>& lacks() const noexcept { return lacks_; }
  // The libraries of the databases whose use keeps a router's session from moving.
  std::set<std::string> unknown_to_module() const;

 private:
  // The last attempt to read a catalog.
  struct Reading {
    TimePoint tried_at{};
    std::string state;    // `state_` at the last attempt that needs no repetition
    std::string problem;  // empty: the attempt has succeeded
    bool denied = false;  // pg_hba.conf refuses the agent, which no commit changes
  };
  struct Database {
    ServerRequirements::Database listed;
    DatabaseRequirements needs;
    Reading reading;
  };

  void start_round();
  Async<void> run_rounds();
  boost::asio::awaitable<void> visit_databases();
  Async<void> list_databases();
  Async<void> visit(Database* database, std::unique_ptr<Connection> connection);
  void note_refusal(Database& database, const Error& error);
  bool is_urgent(const Reading& reading) const;
  bool is_outdated(const Reading& reading) const;
  Database* next_database(int visits);
  boost::asio::awaitable<void> conclude();
  std::string incompleteness(TimePoint asked_at) const;

  PostmasterFile server_;
  ConnectParams login_;
  bool is_replica_ = false;
  std::string state_;  // changes with each commit, reload and start of the server
  bool runs_ = false;
  TimePoint began_at_{};  // of the last round
  TimePoint next_round_{};
  TimePoint asked_at_{};  // the last call of check()
  std::vector<std::weak_ptr<Signal>> waiters_;

  Reading listing_;
  LibrarySearch search_;
  std::vector<ServerRequirements::Library> libraries_;
  std::map<std::string, Database> databases_;  // by OID; only a round changes this map
  TimePoint concluded_at_{};
  std::vector<std::string> lacks_;
};

}  // namespace spilo::pg
