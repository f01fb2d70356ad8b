# Sourced by story.sh: crashes under open sessions. crashes.py and random_crashes.py play the
# clients.

check_crashes() { CLIENTS=crashes.py check_sessions "$1"; }
configure() { need ctl edit-config --force "$@"; }
create_crash_objects() { need sql "$LEADER" "$(<"$here/crash_objects.sql")"; }
# As in a cluster with the default settings.
step_strict_mode() { configure -s synchronous_mode_strict=true -s primary_response_timeout=25; }

# ---- faults -------------------------------------------------------------------------------------

note_leader() { STRUCK=$LEADER; }
on_leader() { "$1" "$LEADER"; }
# The cable goes first, so that no packet closes a connection.
lose_machine() { cut_node "$1" && kill_node "$1"; }
filter_leader() { need ip netns exec "$(namespace_of "$LEADER")" iptables -w -A "$@"; }
mute() { # mute PORT…: these connections of the routers get acknowledgements, but no answer
  local port
  for port in "$@"; do filter_leader OUTPUT -p tcp --dport "$port" --tcp-flags PSH PSH -j DROP; done
}
reset_connection() { filter_leader INPUT -p tcp --sport "$1" -j REJECT --reject-with tcp-reset; }
stop_wal() { # stop_wal [NODE]: the standbys get no further WAL
  sql "$LEADER" "SELECT pid FROM pg_stat_replication WHERE application_name ~ '${1:-}'" |
    xargs kill -STOP
}
resume_replay() { # fails on a standby that is already promoted
  local node
  for node in "${NODES[@]}"; do
    [ "$node" = "$LEADER" ] || sql "$node" 'SELECT pg_wal_replay_resume()' || :
  done
}

count_crashes() { cat "$WORK"/n?/data.log | grep -c 'terminated by signal 11' || :; }
count_interrupted() { count_outcomes interrupted_requests_total "$1"; }
count_outcomes() { # count_outcomes METRIC OUTCOME: on both routers
  local name metric="^spilo_router_$1{.*outcome=\"$2\""
  for name in 1 2; do ask "$name" /metrics && echo "$HTTP_BODY"; done |
    grep "$metric" | awk '{ sum += $2 } END { print sum + 0 }'
}
count_sleeping() { # count_sleeping ROLE
  as_user "$BIN/spiloctl" -c "$WORK/n1.yml" sessions -f tsv |
    grep -cP "\t0\t$1\tpostgres\t\t127.0.0.1\t.*\tsleeping" || :
}
ban() {
  case $1 in
    by_rule) reload_router 's/^  access:/&\n  - host all by_rule all reject/' ;;
    by_privilege) as_superuser ALTER ROLE by_privilege REPLICATION ;;
  esac
}
reads_from_replicas() { both avoids "$LEADER"; }
await_restart() {
  soon sql "$LEADER" 'SELECT 1'
  soon is_healthy
  soon both in_phase serving
}

# ---- steps --------------------------------------------------------------------------------------

step_lost_machine() { check_crashes lost_machine; }
step_killed_node() { check_crashes killed_node; }
step_sleeping_sessions() { check_crashes sleeping_sessions; }
step_lost_replica() { check_crashes lost_replica; }
step_broken_connection() { check_crashes broken_connection; }

in_place() {
  configure -s primary_start_timeout=300
  check_crashes "$1"
  configure -s primary_start_timeout=0
}
step_restart_in_place() { in_place restart_in_place; }
step_crashed_worker() { in_place crashed_worker; }

replace_killed_leader() { kill_node "$LEADER" && revive_leader; }
commits_alone() { is '' sql "$LEADER" 'SHOW synchronous_standby_names'; }
step_asynchronous_failover() {
  configure -s synchronous_mode=false
  soon commits_alone
  ASYNCHRONOUS=1 check_crashes asynchronous_failover
  configure -s synchronous_mode=quorum
}

stop_wal_of_candidate() {
  read -r CANDIDATE WITNESS <<<"${NODES[*]/$LEADER/}"
  stop_wal "$CANDIDATE"
}
force_failover() { # both copies of the last commits are lost
  kill_node "$WITNESS"
  kill_node "$STRUCK"
  soon ctl failover --force --candidate "$CANDIDATE"
  soon leader_is "$CANDIDATE"
  node_start "$WITNESS"
  revive_leader
}
step_forced_failover() { check_crashes forced_failover; }

push_out_wal() { # push_out_wal SEGMENT: prints `gone` if no node has it
  local node
  for _ in {1..5}; do
    need sql "$LEADER" 'INSERT INTO marks VALUES (0); SELECT pg_switch_wal()' >/dev/null
  done
  for node in "$LEADER" "${NODES[@]}"; do need sql "$node" CHECKPOINT; done
  compgen -G "$WORK/n?/data/pg_wal/$1" >/dev/null || echo gone
}
step_missing_wal() {
  configure -p wal_keep_size=16MB
  check_crashes missing_wal
  configure -p wal_keep_size=
}

# ---- random crashes -----------------------------------------------------------------------------

step_seed() { export SEED=$COUNT; }
kill_postmaster() { kill -9 "$(postmaster "$1")"; }
kill_checkpointer() { pgrep -P "$(postmaster "$1")" -f checkpointer | xargs kill -9; }
under_random_crashes() { # under_random_crashes COMMAND…
  local -x PGPORT=6434
  local -x NODE_PATH=$node_pg_root/usr/share/nodejs:$node_pg_root/usr/lib/nodejs
  configure -s silence_timeout=500ms
  "$@"
  configure -s silence_timeout= -s primary_start_timeout=0
}
step_random_crashes() {
  local -x PQ_DRIVER=$WORK/obey_pq
  build_go_driver obey_pq
  CLIENTS=random_crashes.py under_random_crashes check_sessions all
}
