# Sourced by story.sh: fresh reads on the session read port. fresh_reads.py plays the clients.

check_fresh() {
  need sql "$LEADER" 'SET client_min_messages = error;
    CREATE TABLE IF NOT EXISTS facts (id bigint PRIMARY KEY, n int);
    GRANT ALL ON facts TO app'
  soon reads_from_replicas
  CLIENTS=fresh_reads.py check_sessions "$1"
}
replica_names() { echo "${NODES[*]/$LEADER/}"; }
sum_metric() { # sum_metric ROUTER PATTERN
  ask "$1" /metrics && grep -E "^spilo_router_$2" <<<"$HTTP_BODY" |
    awk '{ sum += $2 } END { print sum + 0 }'
}
set_router() { # set_router KEY [VALUE]: for router 1
  reload_router "/^  $1:/d${2:+; s/^  max_lag:/  $1: $2\\n&/}"
}
crash_for_good() { # the backends say that the crash is not theirs, and no restart follows
  node_kill "$1" STOP
  kill -QUIT "$(postmaster "$1")"
}
dump_in_parallel() {
  rm -rf "$WORK/dump"
  "$PG_BIN/pg_dump" -h 127.0.0.1 -p 6435 -Fd -j 3 -t facts -t ledger -f "$WORK/dump"
}
step_fresh_reads() { check_fresh rules; }
step_stated_staleness() { check_fresh staleness; }
step_fresh_repetition() { check_fresh repetition; }
step_bulk_update() { check_fresh bulk_update; }

late_replicas() { # the exit code of doctor tells its findings
  { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" doctor -f json || :; } |
    python3 -c 'import json, sys
print(*(one["member"] for one in json.load(sys.stdin) if one["code"] == "late-replica"))'
}
step_late_replica() { check_fresh late_replica; }

restart_without_module() { # restart_without_module NODE…
  local node
  mkdir "$WORK/no-modules" && need mv "$BIN"/spilo-module-*.so "$WORK/no-modules"
  for node in "$@"; do restart_agent "$node"; done
  need mv "$WORK/no-modules"/* "$BIN" && rmdir "$WORK/no-modules"
}
step_fresh_without_module() { # no later step may need the module
  restart_without_module "${NODES[@]}"
  need is '' sql "$LEADER" "SELECT current_setting('spilo.module', true)"
  check_fresh without_module
}

# ---- two further routers, on the hosts of n1 and n2. Router 4 has no store ----------------------

with_further_routers() { # with_further_routers COMMAND…
  local node nodes=()
  edit_nodes 's/^  authentication:$/&\n    proxy: {password: seKret-of-proxy}/'
  for node in "${NODES[@]}"; do nodes+=("http://$(node_host "$node"):${REST_PORT[$node]}"); done
  SPILO_ROUTER_POOLING=false router_start 3 n1
  as_user mkdir -p -m 700 "$WORK/router4"
  (cd "$WORK/router4" && on_node_host n2 env SPILO_SCOPE=demo SPILO_PROXY_PASSWORD=seKret-of-proxy \
    SPILO_ROUTER_{"RUN_DIR=$WORK/router4",'LISTEN=*',"NODES=${nodes[*]}"} \
    SPILO_ROUTER_{"CERTFILE=$WORK/router.crt","KEYFILE=$WORK/router.key"} \
    'SPILO_ROUTER_ACCESS=hostssl all all all password' "$BIN/spilo-router") \
    >>"$WORK/router4.log" 2>&1 </dev/null &
  ROUTER[4]=$!
  disown $!
  for node in n1 n2; do
    soon "$PG_BIN/psql" -X "host=$(node_host $node) port=6435" -c 'SELECT 1'
  done
  "$@"
  router_kill 3
  router_kill 4
  unset 'ROUTER[3]' 'ROUTER[4]'
  edit_nodes '/^    proxy:/d'
}

isolate_node() { # the clients and their routers still reach it
  local node
  for node in "${NODES[@]}"; do [ "$node" = "$1" ] || cut "$1" "$(node_host "$node")"; done
  cut "$1" "$MEMBER_HOST"
}
signal_wal_receiver() { pgrep -P "$(postmaster "$1")" -f walreceiver | xargs -r kill "-$2"; }
set_replay() { need sql "$1" "SELECT pg_wal_replay_$2()"; }
replace_leader() { STRUCK=$LEADER && "$1" "$LEADER" && await_successor "$STRUCK"; }
step_fresh_histories() { with_further_routers check_fresh histories; }

has_tag() { http GET "${REST_PORT[$1]}" /patroni && [[ $HTTP_BODY = *nofailover* ]]; }
# The standbys vote, but their tag keeps them from leading.
depose_leader() {
  local node
  STRUCK=$LEADER
  node_kill "$LEADER" STOP # it would drop such voters
  for node in $(replica_names); do
    sed -i '1i tags: {nofailover: true}' "$WORK/$node.yml" && node_kill "$node" HUP
  done
  for node in $(replica_names); do soon has_tag "$node"; done
  kill_node "$LEADER"
}
has_no_leader() { # the store then names the voters to the routers
  http GET "${REST_PORT[$(replica_names | awk '{ print $1 }')]}" /cluster &&
    [[ $HTTP_BODY = *'"leaderless"'* ]]
}
allow_election() {
  local node
  for node in $(replica_names); do sed -i 1d "$WORK/$node.yml" && node_kill "$node" HUP; done
  revive_leader
}
step_without_leader() {
  with_further_routers check_fresh without_leader
  soon is_healthy
  check_fresh behind_in_failover
}

# ---- the recipes of the manual ------------------------------------------------------------------

step_fresh_recipes() {
  local url
  url=$(recipe 'jdbc:postgresql://127.0.0.1:6434')
  recipe DATABASE_ROUTERS >"$WORK/recipe.py"
  recipe replicas.setJdbcUrl >"$WORK/recipe.java"
  sed "\|// The manual's recipe|r $WORK/recipe.java" "$here/drivers/Fresh.java" >"$WORK/Fresh.java"
  soon reads_from_replicas
  need "$here/drivers/fresh_django.py" "$WORK/recipe.py"
  need "${jdbc[@]::4}" "$WORK/Fresh.java" "$url"
  need sql "$LEADER" 'DELETE FROM ledger WHERE id < 0'
}

# ---- a benchmark: each load runs for COUNT seconds ----------------------------------------------

median_read() { # median_read STALENESS: in µs
  PGOPTIONS="-c spilo.max_staleness=$1" need "$PG_BIN/pgbench" -nS -T "$COUNT" -R 100 \
    -h 127.0.0.1 -p 6435 -l --log-prefix "$WORK/latency-$1" >"$WORK/last.log"
  awk '{ print $3 - $7 }' "$WORK/latency-$1".* | sort -n |
    awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'
}
read_counters() { # reads, those of port 6435 on the primary, its CPU in ticks, and the time in µs
  sum_metric 1 transactions_total
  sum_metric 1 "reads_total.server=.$(node_host "$LEADER"):"
  server_pids "$LEADER" | sed 's|.*|/proc/&/stat|' | xargs cat 2>/dev/null |
    sed 's/.*) //' | awk '{ sum += $12 + $13 + $14 + $15 } END { print sum }'
  echo "${EPOCHREALTIME/[.,]/}"
}
has_session_servers() { [ "$(sum_metric 1 'server_connections.port=.session')" = "$1" ]; }
# measure_readers PORT STALENESS OPTION…: sets RATE, SHARE of the replicas in %, and the primary's
# COST of a read in ns.
measure_readers() {
  local first last reads
  helper readers env "PGOPTIONS=-c spilo.max_staleness=$2" "$PG_BIN/pgbench" -nS -c 64 -T 3600 \
    -h 127.0.0.1 -p "$1" "${@:3}"
  soon has_session_servers 64
  mapfile -t first < <(read_counters)
  nap "$COUNT"
  mapfile -t last < <(read_counters)
  kill "$HELPER"
  soon has_session_servers 0
  reads=$((last[0] - first[0]))
  RATE=$((reads * 1000000 / (last[3] - first[3])))
  SHARE=$((100 - 100 * (last[1] - first[1]) / reads))
  COST=$(((last[2] - first[2]) * 10000000 / reads))
}
step_fresh_costs() {
  local writers stale fresh share rate cost stale_rate RATE SHARE COST
  local -x PGBENCH_RANDOM_SEED=${SEED:-1}
  need sql "$LEADER" 'GRANT CREATE ON SCHEMA public TO app'
  need "$PG_BIN/pgbench" -iq -h 127.0.0.1 -p 6434 2>"$WORK/last.log"
  soon reads_from_replicas
  helper writers "$PG_BIN/pgbench" -nN -c 4 -R 500 -T 3600 -h 127.0.0.2 -p 6434
  writers=$HELPER stale=$(median_read unlimited) fresh=$(median_read 0)
  measure_readers 6435 0 -R 500 && share=$SHARE
  kill "$writers"
  show_ratio "$fresh" "$stale" µs 'a fresh read at 500 writes a second, against a stale one'
  say "replicas serve $share % of the reads of 64 clients at 500 writes a second"

  soon is 0 sum_metric 1 read_late
  measure_readers 6435 0 && rate=$RATE cost=$COST
  measure_readers 6435 unlimited && stale_rate=$RATE
  measure_readers 6434 0
  show_ratio $((10 ** 9 / rate)) $((10 ** 9 / stale_rate)) ns \
    'the interval of fresh reads from 64 clients without writers, against stale ones'
  show_ratio "$cost" "$COST" ns \
    "the primary's CPU time for a fresh read, against a read that runs there"
  [ -z "$STRICT" ] || need test $((fresh - stale)) -le 500 -a "$share" -ge 95 \
    -a $((10 * cost)) -le "$COST" -a $((100 * rate)) -ge $((80 * stale_rate))
}
