// What `recover` does with this machine's node, through spiloctl, spilo-backup and psql.
#pragma once

#include "setup/node_tools.hpp"

namespace setup {

class RecoveredNode {
 public:
  explicit RecoveredNode(const Bundle& bundle);

  // The leader that the store names, also if that leader is gone. Empty: it names none.
  std::string leader_in_store() const;
  // Deletes the cluster's keys. The agent must be stopped.
  void empty_store() const;
  // `target` are options of `spilo-backup restore-cluster`. Prints that command's output.
  void restore(const Words& target) const;

  bool leads() const;
  // Names this node as the candidate. Sets `problem`, and returns false, if it does not lead yet.
  bool take_lead(std::string& problem) const;
  // Gives the roles the bundle's passwords, if the data have those of another directory. Returns
  // the names of the changed roles.
  Words adopt_passwords() const;

  // The end of the replayed WAL, and the time of the last replayed commit. Each is empty if the
  // server does not run, or has replayed none since its start.
  std::string replayed_position() const;
  std::string last_commit() const;
  Value configuration() const;

 private:
  common::Outcome psql(const std::string& sql) const;
  std::string value_of(const std::string& expression) const;

  const Bundle& bundle_;
  std::string file_;
  Value node_;
};

}  // namespace setup
