// The one source of the defaults that protect commits.
//
// Patroni reads a missing `synchronous_mode` as off, and all nodes must follow the same rule. So a
// missing key keeps that meaning, and the leader writes the keys into the cluster's
// configuration: see ha/sync/defaults.cpp. No function here changes a value that the user has set.
#pragma once

#include <string_view>

#include "model/dynamic_config.hpp"
#include "model/tags.hpp"

namespace spilo {

// How long a primary may hang, or recover from a crash, before a synchronous standby takes over.
inline constexpr std::chrono::seconds usual_primary_timeout{25};
inline constexpr std::chrono::seconds default_silence_timeout{1};

// Adds quorum commit if the document chooses no mode. In a synchronous mode, adds the timeout for a
// hung primary if the document has no timeout.
void add_replication_defaults(json::Value& document);
// Also adds silence_timeout, if it can work and the document has none. An existing cluster does not
// get it: a callback's virtual IP could be on two machines.
void add_defaults_of_new_cluster(json::Value& document);
// Adds strict mode if the document does not mention it. This suits three nodes or more.
void add_default_strict_mode(json::Value& document);

// The leader never ends strict mode, because it can't tell a lost node from a removed one. After
// this command, strict mode begins again once two standbys stream.
inline constexpr std::string_view end_of_strict_mode =
    "spiloctl edit-config -s synchronous_mode_strict=null";

// Whether the tags let a member become a synchronous standby. If the user has chosen strict mode,
// a `nofailover` replica may be the only standby, and commits would wait for ever without it.
inline bool may_be_synchronous(const Tags& tags, const DynamicConfig& config) noexcept {
  const bool chose_strict = config.synchronous_mode_strict && !config.strict_by_default;
  return !tags.nosync && (!tags.nofailover || config.synchronous_nofailover || chose_strict);
}

}  // namespace spilo
