// All settings of the cluster's configuration. This table drives the reading and the checks of the
// scalar settings, the warning about a setting in a node's file, and the sample configuration. A
// test compares the page libspilo/manual/reference/settings.md with it. The settings of a node's own
// file are in config/settings_table.hpp.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <variant>

#include "model/dynamic_config.hpp"

namespace spilo {

// TCP repeats a lost packet after 200 ms at the earliest, so a shorter silence is normal.
inline constexpr Duration least_silence_timeout = std::chrono::milliseconds(300);

struct ClusterSetting {
  template <class Type>
  using Field = Type DynamicConfig::*;

  std::string_view name;
  std::string_view initial = {};  // the default, as the page shows it
  // The description on the page settings.md. Empty: the description of the setting above covers
  // this one, too.
  std::string_view about = {};
  // Where the value goes. The type selects its reading and its check, and the field's initial value
  // is the default. No field: the setting has its own code.
  std::variant<std::monostate,
               Field<bool>,
               Field<std::optional<bool>>,
               Field<int>,
               Field<std::int64_t>,
               Field<Duration>,
               Field<std::optional<Duration>>>
      field = {};
  // Only for a setting that is a whole number: its unit and its lowest value.
  std::string_view unit = {};
  std::int64_t least = 0;
  bool listed = true;  // false: an older name, or a key of Patroni's; the page leaves it out
  std::string_view newer_name = {};  // of an older name; if both are written, the newer one applies
};

inline constexpr ClusterSetting cluster_settings[] = {
    {"ttl",
     "10",
     "seconds until the lock of a dead node is free; at least 3. A failover after the loss of a "
     "machine takes this long, unless `silence_timeout` is set"},
    {"loop_wait", "2", "longest time between two heartbeats; at least 1"},
    {"retry_timeout",
     "4",
     "how long a request to the store or to PostgreSQL is repeated; at least 1. `loop_wait` + 2 × "
     "`retry_timeout` may not exceed `ttl`"},
    {"maximum_lag_on_failover",
     "1048576",
     "bytes that a replica may lack to be elected without synchronous replication",
     &DynamicConfig::maximum_lag_on_failover,
     "bytes"},
    {"check_timeline",
     "`true`",
     "a replica on an older timeline is not elected, unless it is a synchronous standby with every "
     "acknowledged commit",
     &DynamicConfig::check_timeline},
    {"failsafe_mode",
     "`true`",
     "while the store is unavailable, the leader continues on the promises of all members"},
    {"synchronous_mode",
     "`quorum`",
     "`quorum`: commits wait for any `synchronous_node_count` of all standbys. `true`: they wait "
     "for chosen standbys. `false`: a failover can lose commits. The leader [writes the "
     "default](../replication.md#the-defaults)"},
    {"synchronous_mode_strict",
     "",
     "commits keep waiting while there is no standby. If not set, the leader sets it to `true` "
     "once two standbys that can be elected stream from it",
     &DynamicConfig::synchronous_mode_strict},
    {"strict_by_default",
     "",
     "the leader sets it when it switches strict mode on",
     &DynamicConfig::strict_by_default},
    {"synchronous_nofailover",
     "",
     "`false`: commits do not wait for a replica with the tag `nofailover`, unless you have set "
     "strict mode. The leader sets it to `false` together with the default mode",
     &DynamicConfig::synchronous_nofailover},
    {"synchronous_node_count",
     "1",
     "standbys that a commit waits for",
     &DynamicConfig::synchronous_node_count,
     "nodes",
     1},
    {"synchronous_cross_site",
     "`any`",
     "the [zones](../zones.md#commits) of the standbys that commits wait for: `remote_only`, "
     "`prefer_remote`, `local_only`, `prefer_local` or `any`"},
    {"fast_failover",
     "`true`",
     "in a synchronous mode, a leader whose server and agent both refuse connections is replaced "
     "at once, not after `ttl`",
     &DynamicConfig::fast_failover},
    {"silence_timeout",
     "0",
     "with `fast_failover` and three nodes or more, a leader whose machine is "
     "[silent](../fast-failover.md#a-lost-machine-silence_timeout) for this time is replaced, such "
     "as `500ms`; at least `300ms`; 0: only after `ttl`. A new cluster in a synchronous mode gets "
     "1",
     &DynamicConfig::silence_timeout},
    {"maximum_lag_on_syncnode",
     "-1",
     "commits do not wait for a standby that is more bytes than this behind the best one; -1: no "
     "limit",
     &DynamicConfig::maximum_lag_on_syncnode,
     "bytes",
     -1},
    {"primary_start_timeout",
     "",
     "seconds for a crashed primary to start again before another node takes over; 0: take over at "
     "once. If not set, it is 300; in a synchronous mode with `primary_response_timeout` it is 25, "
     "or 0 in strict mode",
     &DynamicConfig::primary_start_timeout},
    {"primary_response_timeout",
     "",
     "seconds for a primary that does not answer, whose disk hangs, or that starts again in a "
     "[planned restart](../fast-failover.md#crashed-and-hung-primaries), before another node takes "
     "over; at least `retry_timeout`. If not set, `primary_start_timeout` applies. In a "
     "synchronous mode without both, the leader sets it to 25",
     &DynamicConfig::primary_response_timeout},
    {"primary_stop_timeout",
     "0",
     "seconds for an orderly stop of the primary in synchronous mode; 0: no limit",
     &DynamicConfig::primary_stop_timeout},
    {"primary_race_backoff", "0", "known to Patroni; libspilo needs no pause between elections"},
    {"preferred_sites",
     "",
     "the zones that should lead, the best one first, such as `[a, b]`. Among members with the "
     "same WAL, an election follows this order"},
    {"failback_after",
     "0",
     "seconds for which a preferred member must be healthy before the leader switches over to it, "
     "such as 300; 0: no failback",
     &DynamicConfig::failback_after},
    {"max_timelines_history",
     "0",
     "rows of the key `history`; 0: all",
     &DynamicConfig::max_timelines_history,
     "lines"},
    {"member_slots_ttl",
     "30min",
     "how long the slot of an absent member is kept",
     &DynamicConfig::member_slots_ttl},
    {"slots",
     "",
     "slots that every node keeps: `{reports: {type: logical, database: app, plugin: pgoutput}, "
     "backup: {}}`. A standby cluster does not keep a slot with `cluster_type: primary`"},
    {"permanent_slots"},
    {"permanent_replication_slots"},
    {"ignore_slots",
     "",
     "slots that are neither copied nor dropped: a list of `{name, type, database, plugin}`"},
    {"manage_synchronized_standby_slots",
     "",
     "[logical consumers](../replication.md#logical-slots) wait for the synchronous standbys. "
     "If not set, it is on while the cluster has a logical slot",
     &DynamicConfig::manage_synchronized_standby_slots},
    {"standby_cluster",
     "",
     "the cluster follows another one: `host`, `port`, `primary_slot_name`, `restore_command`, "
     "`archive_cleanup_command`, `recovery_min_apply_delay`, `create_replica_methods`, "
     "`application_name` (the leader's name on the external server; default SCOPE/NAME, and NAME "
     "gives the node's name, as in Patroni)"},
    {"pause",
     "`false`",
     "no automatic failover and no fencing; set by `spiloctl pause`",
     &DynamicConfig::pause},
    {"backup_repository",
     "",
     "identifier of the cluster's [backup repository](../backup.md#change-the-repository); the "
     "leader sets it"},
    {"postgresql",
     "",
     "the same keys as in a node's file below. A node's own value wins, except for `use_slots` and "
     "for parameters that all servers must agree on"},
    {.name = "master_start_timeout",
     .field = &DynamicConfig::primary_start_timeout,
     .listed = false,
     .newer_name = "primary_start_timeout"},
    {.name = "master_stop_timeout",
     .field = &DynamicConfig::primary_stop_timeout,
     .listed = false,
     .newer_name = "primary_stop_timeout"},
    {.name = "tags", .listed = false},
    {.name = "citus", .listed = false},
};

}  // namespace spilo
