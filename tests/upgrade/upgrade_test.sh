#!/usr/bin/env bash
# upgrade_test.sh BIN STORE CACHE_DIR COMMIT: follows libspilo/manual/upgrading.md. A cluster of that release moves to the programs in BIN
# and back, node by node, while a client writes. released_programs.sh explains CACHE_DIR and the exit status 77.
set -uo pipefail
BIN=$1 STORE=$2 TTL=10 RETRY_TIMEOUT=4
here=$(cd "$(dirname "$0")" && pwd)
new=$(realpath "$BIN")
old=$("$here/released_programs.sh" "$3" "$4") || exit
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
source "$here/logins.sh"

ctl() { as_user "$1/spiloctl" -c "$WORK/n1.yml" "${@:2}" </dev/null; } # ctl PROGRAMS ARGUMENT…
step() { SCENARIO=$1 && say "== $1 (${SECONDS}s)"; }
start_agent() { # start_agent PROGRAMS NODE
  BIN=$1 node_start "$2"
  need "$2 answers" soon has_status "${REST_PORT[$2]}" /liveness
  need "$2 runs $1/spilod" test "/proc/${SPILOD[$2]}/exe" -ef "$1/spilod"
}
stop_agent() {
  node_kill "$1" TERM
  need "the agent of $1 ends" node_gone "$1"
}
settle() {
  need "all replicas stream" soon replicas_stream
  need "the client writes" soon acks_grow "$(acks)"
}
replace_agents() { # replace_agents PROGRAMS NODE…
  local node
  for node in "${@:2}"; do
    stop_agent "$node"
    start_agent "$1" "$node"
    settle
  done
}
switch_to() { # switch_to PROGRAMS NODE
  need "switchover to $2" ctl "$1" switchover --force --candidate "$2"
  need "$2 leads" soon leader_is "$2"
  settle
}
postmasters() { for node in "${NODES[@]}"; do postmaster "$node"; done; }
replace_in_pause() { # replace_in_pause PROGRAMS_BEFORE PROGRAMS_AFTER
  local servers
  servers=$(postmasters)
  need "pause" ctl "$1" pause --wait
  replace_agents "$2" "${NODES[@]}"
  need "resume" ctl "$2" resume --wait
  settle
  check "no server was restarted" test "$(postmasters)" = "$servers"
}

# What must be the same after each step. A copy or a rewind would remove the file `only_on_NODE`.
stored_data() { # stored_data PROGRAMS
  local node
  ctl "$1" show-config
  for node in "${NODES[@]}"; do
    sql "$node" "select system_identifier, current_setting('work_mem'), (select md5(string_agg(note, '' order by id)) from notes),
                 (select count(*) from pg_replication_slots where slot_name = 'reader') from pg_control_system()"
    ls "$WORK/$node/data"/only_on_*
  done
}
has_stored_data() { stored_data "$1" >"$WORK/now" 2>&1 && cmp -s "$WORK/released" "$WORK/now"; }
timelines() { ctl "$1" history -f tsv | cut -f 1,2; } # without the times and leaders, which only the store has
grant() { grep -oE '"grant": ?[0-9]+' "$WORK/$LEADER/data/spilo.cluster.json" | grep -oE '[0-9]+'; }
is_whole() { # is_whole PROGRAMS
  local report
  check "configuration, slot, table and data directories are as before" soon has_stored_data "$1"
  diff "$WORK/released" "$WORK/now"
  check "the history has its old lines" test "$(timelines "$1" | sed -n 1,2p)" = "$history"
  report=$(writer_report "$began" --json)
  report=${report%%, \"gaps\"*}
  say "client: $report"
  check "no acknowledged row is missing" grep -q '"missing": 0\b' <<<"$report"
  check "never two primaries" grep -q '"side_by_side": 0\b' <<<"$report"
}
all_have_slot() { for node in "${NODES[@]}"; do [ "$(sql "$node" "select 1 from pg_replication_slots where slot_name = 'reader'")" ] || return 1; done; }
has_history() { history=$(timelines "$old") && [ "$(wc -l <<<"$history")" = 2 ]; }

step "a cluster of the release"
cluster_create n1 n2 n3
admit_router of-routers
start_agent "$old" n1
need "n1 leads" soon leader_is n1
start_agent "$old" n2
start_agent "$old" n3
need "all replicas stream" soon replicas_stream
need "a configuration" ctl "$old" edit-config --force -q -s synchronous_mode=quorum -s slots.reader.type=physical -p work_mem=7MB
need "a table" sql n1 "create table notes as select id, md5(id::text) as note from generate_series(1, 10000) as id"
start_logins "$old" "$new"
began=$(now)
writer_start --timeout-ms 60000 --pause-us 30000 --probe-us 50000
switch_to "$old" n2
for node in "${NODES[@]}"; do as_user touch "$WORK/$node/data/only_on_$node"; done
need "all nodes have the slot" soon all_have_slot
need "the history has the switchover" soon has_history
stored_data "$old" >"$WORK/released"
need "all nodes use the configuration" test "$(grep -c '|7MB|' "$WORK/released")" = 3

step "upgrade in a pause"
replace_in_pause "$old" "$new"
is_whole "$new"
need_module() { [ "$(ctl "$new" list | grep -c 'spilo.module: off->on')" = 3 ]; }
has_module "$old" || check "each server needs a restart for the module" soon need_module

step "back in a pause"
replace_in_pause "$new" "$old"
is_whole "$old"

# Each version leads a replica of the other one, and gets a request from the other one's spiloctl.
step "upgrade without a pause"
granted=$(grant)
replace_agents "$new" n1
switch_to "$new" n1
switch_to "$old" n3
replace_agents "$new" n2
switch_to "$new" n2
replace_agents "$new" n3
is_whole "$new"
check "the numbers of the grants continue" test "$(grant)" -ge $((granted + 3))
stop_logins

# Without the store, the new version has only the files that the release has left in the data directories.
step "upgrade of a stopped cluster whose store is lost"
replace_in_pause "$new" "$old"
switch_to "$old" n1
granted=$(grant)
for node in n3 n2 n1; do stop_agent "$node"; done
store_stop
rm -rf "$WORK/etcd" "$WORK"/store.db*
store_start
for node in "${NODES[@]}"; do BIN=$new node_start "$node"; done
settle
is_whole "$new"
check "the numbers of the grants continue" test "$(grant)" -gt "$granted"

step "the pages of all nodes"
writer_stop
for node in "${NODES[@]}"; do [ "$node" = "$LEADER" ] || stop_agent "$node"; done
stop_agent "$LEADER"
for node in "${NODES[@]}"; do check "the checksums of $node are right" as_user "$PG_BIN/pg_checksums" --check -D "$WORK/$node/data"; done
exit $failed
