# Sourced by story.sh: planned operations and faults, each under load.

# ---- planned ------------------------------------------------------------------------------------

operate() { need ctl "$@" && soon is_healthy; }
await_successor() {
  local others=${NODES[*]/$1/} NODES # a connection to the old leader could hang
  read -ra NODES <<<"$others"
  soon find_leader
  soon both has_metric "write_target{server=\"$(node_host "$LEADER"):"
  soon both in_phase serving
}
terminate_leader() {
  local old=$LEADER
  node_kill "$old" TERM
  need node_gone "$old"
  await_successor "$old"
  node_start "$old"
  soon is_healthy
}
step_switchover() { under_load 0.2 repeat operate switchover --force; }
step_restart() { under_load 0.2 repeat operate restart --force demo "$LEADER"; }
step_rolling_restart() { under_load 0.2 repeat operate restart --force --rolling demo; }
step_sigterm() { under_load 0.2 repeat terminate_leader; }

is_version_18() { says 1800 app "$1" 6432 '\echo :SERVER_VERSION_NUM'; }
step_upgrade() {
  under_load 1 check_sessions upgrade
  need both is_version_18
}

upgrade_there_and_back() {
  local from began
  need ctl upgrade --to 18 --keep "$1" --force
  need both is_version_18
  began=$(date +%s.%N)
  need ctl upgrade --rollback --force
  from=$(sed -n 's/.*: all from \([^ ]*\) until .*/\1/p' "$WORK/spiloctl.log")
  need test -n "$from"
  echo "$(date -d "$from" +%s.%N) $began $(date +%s.%N)" >"$WORK/given-up"
  soon is_healthy
  need ctl upgrade --to 18 --keep "$2" --force
  need ctl upgrade --finalize --force
  soon is_healthy
}
step_upgrade_kept() {
  local node standbys=()
  for node in "${NODES[@]}"; do [ "$node" = "$LEADER" ] || standbys+=("$node"); done
  under_load inf upgrade_there_and_back "${standbys[@]}"
  need both is_version_18
  need both logged 'may lack a commit'
  rm "$WORK/given-up"
}

has_session() { is 1 sql "$LEADER" "SELECT count(*) FROM pg_stat_activity WHERE application_name = '$1' AND wait_event = 'PgSleep'"; }
end_session() { need is t sql "$LEADER" "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = '$1'"; }
start_session() { # start_session NAME CONNINFO [PSQL_OPTION…]: the session then stays in a query
  helper "$1" "$PG_BIN/psql" -X -v ON_ERROR_STOP=1 "$2 application_name=$1" "${@:3}" -c 'SELECT pg_sleep(600)'
  soon has_session "$1"
}
# The client gets the server's answer to a cancel only if its connection has survived.
answer_reaches() { # answer_reaches NODE NAME
  need is t sql "$1" "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE application_name = '$2'"
  soon grep -E 'ERROR|FATAL|connection' "$WORK/$2.log"
  grep -q 'due to user request' "$WORK/$2.log" || die "the client $2 was disconnected: $(<"$WORK/$2.log")"
}
step_long_transaction() {
  start_session long 'host=127.0.0.1 port=6432'
  local long=$HELPER
  under_load inf not ctl switchover --force --no-terminate
  need has_session long
  under_load inf operate switchover --force
  soon gone "$long"
}

# ---- holds that psql asks for, in the place of an agent -----------------------------------------

hold_statements() { # hold_statements LIMIT_MS: sets HOLD
  HOLD=(-c 'SET lock_timeout = 60000; SELECT pg_advisory_lock(1936746860, 1)' -c "NOTIFY spilo_hold, '{\"limit_ms\":$1}'"
    -c 'SELECT pg_advisory_lock(1936746860, 2)')
}
begin_hold() { hold_statements "$1" && start_session holder "$(conninfo "$LEADER") dbname=spilo_router" "${HOLD[@]}"; }
short_hold() {
  hold_statements 30000
  need "$PG_BIN/psql" -X -v ON_ERROR_STOP=1 -o /dev/null "$(conninfo "$LEADER") dbname=spilo_router" "${HOLD[@]}"
  soon both in_phase serving
}
step_holds() { under_load 0.2 repeat short_hold; }

endless_hold() { begin_hold 4000 && soon both in_phase failing; }
step_hold_expires() {
  SESSIONS_END=1 under_load inf endless_hold
  end_session holder
  soon both in_phase serving
}

during_hold() {
  begin_hold 60000
  need both in_phase holding
  need "$@"
  end_session holder
  soon both in_phase serving
}
break_workers() { kill -STOP "$(worker_of 1)" && kill -KILL "$(worker_of 2)"; }
break_parents() { kill -KILL "${ROUTER[1]}" && kill -STOP "${ROUTER[2]}"; }
restart_routers() { router_kill 2 spilo && soon is '' router_pids 2 spilo && both router_start && soon both worker_of; }
break_routers() { during_hold break_workers && during_hold break_parents && during_hold restart_routers; }
step_router_fails() { SESSIONS_END=1 under_load inf break_routers; }

# ---- faults -------------------------------------------------------------------------------------

freeze_node() {
  local others
  others=$(guard_pid "$1" && server_pids "$1")
  kill -STOP "${SPILOD[$1]}" || return
  xargs kill -STOP <<<"$others" 2>/dev/null || : # a backend can have ended meanwhile
}
cut_node() { cut "$1" "$NETWORK_OF_NODES"; }
fail_over() {
  local old=$LEADER
  "$1" "$old"
  await_successor "$old"
  excuse_in_flight
}
lose_leader() { # lose_leader FAULT: the fault lasts until the clients are judged
  local old=$LEADER
  under_load 0.5 fail_over "$1"
  revive "$old"
}
boot() {
  ! node_runs "$1" || kill_node "$1"
  mend "$1"
  node_start "$1"
}
revive() { boot "$1" && soon is_healthy; }
step_leader_killed() { repeat lose_leader kill_node; }
step_leader_cut() { repeat lose_leader cut_node; }
step_leader_frozen() { repeat lose_leader freeze_node; }

idle_session() { # idle_session ROUTER NAME: a client of the session port, which sends nothing until `wake_session`
  need mkfifo "$WORK/$2$1.fifo"
  helper "$2$1" "$PG_BIN/psql" -XAt -v ON_ERROR_STOP=1 "host=127.0.0.$1 port=6434" -c "SELECT 'linked'" -f "$WORK/$2$1.fifo"
  soon grep -x linked "$WORK/$2$1.log"
}
wake_session() { # wake_session ROUTER NAME PATTERN: the client must print this after its next query
  need timeout 100 tee "$WORK/$2$1.fifo" <<<"SELECT 'answered'" >/dev/null
  soon grep -E "$3" "$WORK/$2$1.log"
  rm "$WORK/$2$1.fifo"
}
# An idle session on the new primary must not keep a session on the old primary waiting.
step_sessions_frozen() {
  local old=$LEADER
  both idle_session stranded
  freeze_node "$old"
  await_successor "$old"
  both idle_session fresh
  both wake_session stranded '^answered$'
  both wake_session fresh '^answered$'
  revive "$old"
}

start_read() { # start_read ROUTER: sets READ_ON[ROUTER] to the replica that runs the read
  helper "read$1" "$PG_BIN/psql" -X "host=127.0.0.$1 port=6433 application_name=read$1" -c 'SELECT pg_sleep(600)'
  soon find_read "$1"
}
find_read() {
  local node
  for node in "${replicas[@]}"; do LEADER=$node has_session "read$1" && READ_ON[$1]=$node && return; done
  return 1
}
has_forgotten() { has_metric "$1" server_up && ! has_metric "$1" "server_up{server=\"$(node_host "$2"):"; }
# The member keys of the replicas expire, but their servers go on.
step_replicas_lose_store() {
  local node replicas worker READ_ON=()
  read -ra replicas <<<"${NODES[*]/$LEADER/}"
  soon both avoids "$LEADER"
  both start_read
  for node in "${replicas[@]}"; do cut "$node" "$MEMBER_HOST"; done
  soon both reads_from "$LEADER"

  worker=$(worker_of 1)
  kill -9 "$worker" # the next worker must know the replicas, too
  soon gone "$worker"
  soon both in_phase serving
  for name in 1 2; do answer_reaches "${READ_ON[$name]}" "read$name"; done

  for node in "${replicas[@]}"; do soon both has_forgotten "$node"; done
  for node in "${replicas[@]}"; do mend "$node"; done
  soon both avoids "$LEADER"
}

# A transaction keeps the agent in its hold. The clients go on with the same primary, until its guard kills it.
signal_holding_agent() { # signal_holding_agent SIGNAL NODE
  start_session long 'host=127.0.0.1 port=6432'
  helper restart become "$BIN/spiloctl" -c "$WORK/n1.yml" restart --force demo "$2"
  soon in_phase 2 holding
  node_kill "$2" "$1"
  soon both in_phase serving
}
kill_holding_agent() { signal_holding_agent KILL "$1"; }
freeze_holding_agent() { signal_holding_agent STOP "$1"; }
step_agent_killed() { STRICT="" lose_leader kill_holding_agent; }
step_agent_frozen() { STRICT="" lose_leader freeze_holding_agent; }

step_pgbouncer_killed() {
  both router_kill pgbouncer
  for port in 6432 6433 6434; do soon both app $port 'SELECT 1'; done
}

has_passed() { [ $SECONDS -ge "$1" ]; }
without_store() {
  local end=$((SECONDS + COUNT))
  store_stop
  soon both has_metric 'store_up 0'
  kill -9 "$(worker_of 1)" # the next worker must find the route without the store
  need wait_for $((COUNT + 1)) has_passed $end
  soon both in_phase serving
  store_start
  soon both has_metric 'store_up 1'
}
knows_failsafe() { http GET "${REST_PORT[$LEADER]}" /failsafe && [[ $HTTP_BODY = *n1* && $HTTP_BODY = *n2* && $HTTP_BODY = *n3* ]]; }
step_store_away() { # COUNT is the number of seconds
  need ctl edit-config --force -s failsafe_mode=true
  soon knows_failsafe
  SESSIONS_END=1 under_load 0.2 without_store
}
