// Makes the user's access rules take effect.
#pragma once

#include <map>

#include "setup/cluster.hpp"

namespace setup {

// Puts the user's rules first in a cluster of an earlier release, if it has none or the operator agrees.
// `settings` has the user's files by their paths. It asks only with `may_ask`, and only at a terminal.
void settle_rule_order(Cluster& cluster,
                       const std::map<std::string, Value>& settings,
                       const std::string& directory,
                       bool may_ask);

// On the pooled ports, PostgreSQL sees only the router's address, so a client would evade a rule that
// rejects its network. Repeats such rules in router.access. `generated` is the node's document without
// the user's settings. Returns the rules that the user must repeat by hand. With pooling, they
// include those that ask a network for more than the stored password.
Words repeat_rejections(Value& node, const Value& generated);

}  // namespace setup
