// Reads the state of a session from its server, and makes the same state on another server.
#pragma once

#include "proxy/conversation.hpp"
#include "proxy/script.hpp"

namespace router::proxy {

struct Snapshot {
  struct Statement {
    std::string name, sql;
    std::vector<std::uint32_t> types;
    bool from_sql = false;  // `sql` is a PREPARE
  };
  struct Lock {
    std::string key;     // as the arguments of a function
    std::string suffix;  // of that function
    std::string count;
  };

  std::string server_start, role, session_user, current_user, encoding;
  std::uint64_t position = 0;  // in the WAL; the session has seen no later commit
  Parameters settings;
  Names examined_names;  // of custom parameters, with or without a value
  std::vector<Statement> statements;
  std::string unnamed;  // the message Parse
  // Of the statements that may be described.
  std::vector<std::string> shapes, unnamed_shapes;
  std::vector<std::string> channels;
  std::vector<Lock> locks;

  // True if the session must be back before any client goes on.
  bool goes_first() const { return !channels.empty() || !locks.empty(); }
  Names custom_names() const;
};

// A series of scripts that leaves the session as it is.
class Capture {
 public:
  // A survey takes no risk for a session that stays: it counts no advisory locks, and gives way to a
  // locked table with Reason::busy.
  enum class For { move, survey };

  // `names`: further custom parameters. With `search`, the capture also looks for such names in the
  // functions, policies, views, defaults and checks of the database.
  Capture(const Conversation& conversation,
          std::string user,
          Names names,
          bool search,
          For purpose = For::move);

  Script& script() { return script_; }
  // Call this when the script is complete. Returns false if there is a further script. Throws an
  // Obstacle if the session can't move, and a Refusal if the capture may have changed it.
  bool finish_script();
  // The result of the search, once it is known.
  const std::optional<Names>& searched() const { return searched_; }
  Snapshot take() { return std::move(snapshot_); }

 private:
  void ask_state();
  void read_state(const Script::Batch& batch);
  void read_settings(const Script::Table& listed, const Script::Table& custom);
  void ask_details();
  void read_details(const Script& answered);
  void ask_lock_counts();

  enum class Step { search, state, details, lock_counts };
  Step step_ = Step::search;
  For purpose_;
  std::string user_;
  Names names_;
  std::optional<Names> searched_;
  Script script_;
  Snapshot snapshot_;
};

// Asks a server how much of the WAL its sessions can see.
Script position_script();
// Takes that script when it is complete. Throws an Obstacle if it has failed.
bool has_caught_up(const Snapshot& snapshot, const Script& script);

Script restore_script(const Snapshot& snapshot);
// Throws an Obstacle unless the complete script has made the state of the snapshot. Returns whether
// that includes the unnamed statement. `reported`: the parameters of the new server.
bool check_restore(const Snapshot& snapshot, const Script& script, const Parameters& reported);

}  // namespace router::proxy
