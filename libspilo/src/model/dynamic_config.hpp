// The cluster's configuration, which the store keeps in the key `config`, parsed and checked.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "model/slot_plan.hpp"
#include "model/written_values.hpp"
#include "spilo/core/json.hpp"
#include "spilo/core/time.hpp"

namespace spilo {

struct Timing {
  Duration ttl = std::chrono::seconds(10);
  Duration loop_wait = std::chrono::seconds(2);
  Duration retry_timeout = std::chrono::seconds(4);
  bool operator==(const Timing&) const = default;
};

inline constexpr Duration least_ttl = std::chrono::seconds(3);

// Adds a default for each of these times that is not set. The times fit together if
// loop_wait + 2 * retry_timeout <= ttl. If they do not fit with libspilo's defaults, Patroni's
// defaults are used (30, 10 and 10 s), because the configuration was probably written for Patroni.
// If they still do not fit and only loop_wait or only retry_timeout is missing, the missing time is
// lowered as far as needed, but not below 1 s. In all other cases the result might not fit, and the
// caller must adjust it.
Timing complete_timing(std::optional<Duration> ttl,
                       std::optional<Duration> loop_wait,
                       std::optional<Duration> retry_timeout) noexcept;

// A cluster that has no primary of its own: its leader, the standby leader, follows an external
// server, and the other members follow the standby leader.
struct StandbyCluster {
  std::string host;           // one or several, separated by commas; empty: only an archive is read
  std::string port = "5432";  // one for all hosts, or one for each
  std::string primary_slot_name;  // slot on the external server; empty: none
  std::string restore_command;    // this and archive_cleanup_command apply to every member
  std::string archive_cleanup_command;
  std::string recovery_min_apply_delay;  // applies to the standby leader only
  // Commits of this cluster that an operator allows to be discarded, so that the cluster can follow
  // the external server. "2@0/5000148" means all commits after that position of timeline 2. Empty:
  // none. The leader removes this setting once it streams from the external server.
  std::string discard;
  // The standby leader's name on the external server. Between slashes, the words SCOPE and NAME stand
  // for the cluster and the node. Empty: SCOPE/NAME.
  std::string application_name = {};
  // "host:port" of the external server, as in NodeView::upstream. Empty without a host.
  std::string endpoint() const;
  std::string conninfo() const;  // for libpq; empty without a host
  bool operator==(const StandbyCluster&) const = default;
};

// The zones from which the leader chooses its synchronous standbys. "Remote" is another zone than the
// leader's. A member without a zone is neither local nor remote.
enum class CrossZone { any, remote_only, prefer_remote, local_only, prefer_local };

struct DynamicConfig {
  Timing timing;
  std::int64_t maximum_lag_on_failover = 1048576;              // bytes
  Duration primary_start_timeout = std::chrono::seconds(300);  // 0: fail over immediately
  Duration primary_stop_timeout{};                             // 0: wait for ever
  int max_timelines_history = 0;                               // 0: keep all
  bool pause = false;
  bool failsafe_mode = true;   // off by default in Patroni
  bool check_timeline = true;  // off by default in Patroni
  bool synchronous_mode = false;
  bool quorum_mode = false;
  bool synchronous_mode_strict = false;
  int synchronous_node_count = 1;
  // How many bytes a synchronous standby may be behind the synchronous standby with the most WAL.
  // If there is only one synchronous standby, it is compared with the primary. 0 or less: no limit.
  std::int64_t maximum_lag_on_syncnode = -1;
  Duration member_slots_ttl = std::chrono::minutes(30);
  bool use_slots = true;
  std::vector<std::string> permanent_slots;        // physical slots that every node keeps
  std::vector<LogicalSlot> logical_slots;          // logical slots that outlive a failover
  std::vector<std::string> ignored_slots;          // physical slots that are never dropped
  bool ignore_all_slots = false;                   // no unknown physical slot is dropped
  std::vector<LogicalSlot> ignored_logical_slots;  // an empty field matches any value
  bool copies_without_leader = false;              // a replica method needs no running member
  // If this is set, synchronous_mode has no effect.
  std::optional<StandbyCluster> standby_cluster;
  json::Value document;  // the whole document; unknown keys are kept
  // Physical slots with `cluster_type: primary`, while `standby_cluster` is set. Every node keeps them
  // until the cluster follows the external server.
  std::vector<std::string> slots_until_demotion;
  // In a synchronous mode, a standby revokes the lock of a leader whose processes are gone.
  bool fast_failover = true;
  // With fast_failover, standbys also revoke the lock of a leader whose machine is silent for this
  // time. 0: off.
  Duration silence_timeout{};
  // The limit for a primary that runs but does not answer, and for a planned restart of a primary.
  // No value: primary_start_timeout.
  std::optional<Duration> primary_response_timeout = {};
  CrossZone synchronous_cross_site = CrossZone::any;
  std::vector<std::string> preferred_sites = {};  // the zones that should lead, the best one first
  // How long a preferred member must be healthy before the leader switches over to it. 0: never.
  Duration failback_after{};
  // Whether logical consumers wait for the synchronous standbys. No value: not set.
  std::optional<bool> manage_synchronized_standby_slots = {};
  bool synchronous_nofailover = true;  // see may_be_synchronous()
  bool strict_by_default = false;      // strict mode is on, and the leader has switched it on
  bool operator==(const DynamicConfig&) const = default;
};

// One problem in the document with the cluster's configuration: the path of the setting, and a
// sentence with its value, the rule that it breaks and the remedy.
struct Violation {
  std::string path;
  std::string message;
  bool only_ignored = false;  // the setting has no effect, and `message` says so
  bool operator==(const Violation&) const = default;
};

// Returns the errors for which a document is refused: unreadable values, invalid lists, and names
// that look like a misspelling of a known name. Other unknown names are allowed. An invalid list is
// an error because the nodes would ignore it. With an invalid `ignore_slots`, for example, the
// nodes would drop slots that the user wants to keep.
std::vector<Violation> validate_dynamic_config(const json::Value& document);
// Returns the errors that a change of the document adds. Errors that `before` already has do not
// count, so that an operator can always pause the cluster. Unusable times always count, because
// with them the nodes ignore the whole document.
std::vector<Violation> violations_of_change(const json::Value& before, const json::Value& after);
// Returns the settings whose values the nodes replace by others: values below the minimum, times
// that do not fit together, and settings that each node chooses itself. They are no errors, because
// the documents of Patroni's users have such values. The document keeps them.
std::vector<Violation> adjusted_settings(const json::Value& document);
// Returns the results of adjusted_settings() for `after` that are not also results for `before`.
std::vector<Violation> adjustments_of_change(const json::Value& before, const json::Value& after);
bool is_dynamic_config_key(std::string_view key) noexcept;

// Whether the document has this key with a value other than null.
bool has_setting(const json::Value& document, std::string_view key);

// Whether `synchronous_mode` is "quorum", in upper or lower case.
bool is_quorum(const json::Value& value);

// Reads a document from the store. Returns nothing if ttl, loop_wait or retry_timeout can't be
// used. The nodes then keep the last good configuration. Times that do not fit together (loop_wait
// + 2*retry_timeout > ttl) are adjusted in the result, not in the store.
std::optional<DynamicConfig> parse_dynamic_config(const json::Value& document);

}  // namespace spilo
