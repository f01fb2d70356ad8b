// Runs spiloctl, spilo-backup and other programs as the user postgres, with a node's file.
#pragma once

#include "setup/bundle.hpp"

namespace setup {

using spilo::json::Array;

Words as_postgres(Words command);
common::Outcome run_as_postgres(const Words& command, std::string_view input = {});
// Returns the JSON that the command prints. Sets `problem`, and returns null, if the command fails.
Value json_of(const Words& command, std::string& problem);

// Return the rows of `spiloctl list` and of `spilo-backup list`. They set `problem`, and return
// nothing, if the command fails. A cluster that does not exist has no rows.
std::optional<Array> listed_members(const std::string& file, std::string& problem);
std::optional<Array> listed_backups(const std::string& file, std::string& problem);
bool is_member_at(const Value& row, const std::string& address);
// The name of the leader, if its server runs. Otherwise empty.
std::string running_leader(const Array& members);
std::string running_leader(const std::string& file);

// Adds a command to `spiloctl events`, through this machine's node file. It does not fail.
void record_event(const std::string& file, const std::string& command);

// The node's file in a bundle.
Value node_in(const Bundle& bundle);

// A temporary copy of a node's files, which refer to each other.
class Rehearsal {
 public:
  explicit Rehearsal(const Bundle& bundle);
  ~Rehearsal();
  Rehearsal(const Rehearsal&) = delete;
  Rehearsal& operator=(const Rehearsal&) = delete;

  std::string path_of(const std::string& path) const { return root_ + path; }
  std::string with_final_paths(std::string text) const;

 private:
  std::string root_ = "/run/spilo-setup.XXXXXX";
};

}  // namespace setup
