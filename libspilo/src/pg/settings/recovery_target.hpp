// The recovery target of a replica with the tag nofailover, with which an operator rescues data from
// a delayed replica.
//
// The replay must never pass such a target. So the target is on the postmaster's command line, where
// no correction of the configuration can drop it. A server that does not use the target yet gets
// the longest possible delay instead.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "model/node_view.hpp"
#include "pg/part.hpp"
#include "settings/settings.hpp"

namespace spilo::pg {

class RecoveryTarget : Part {
 public:
  RecoveryTarget(const Context& context, const Settings& settings)
      : Part(context), settings_(settings) {}

  // Whether a target in postgresql.auto.conf is an operator's. In a new base backup and after
  // pg_rewind, that file is another server's, or a restore tool has written the target.
  bool applies_from_auto_conf() const;
  // The parameters that limit the replay of the next postmaster. Empty: there is no target.
  std::vector<Assignment> for_start() const;
  // The same for postgresql.conf, which a running server reads, too.
  std::vector<Assignment> for_file() const;

  // Whether the running postmaster was started with such parameters.
  bool limits_server() const { return !of_server().empty(); }
  // True if the running server stops at a target, but has lost a tag that allows this.
  bool needs_restart() const;
  // Tells the operator what the target does to the server, and the next step. Empty: no target.
  std::string advice(const NodeView& view) const;

 private:
  std::vector<Assignment> configured() const;
  std::vector<Assignment> of_server() const;

  const Settings& settings_;
};

}  // namespace spilo::pg
