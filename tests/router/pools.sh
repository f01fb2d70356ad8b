# Sourced by story.sh: the size of the pools, the state in them, slow logins, and PgBouncer's
# versions.

bench() { # bench NAME ROUTER PORT CLIENTS LINE…: each client repeats the lines until `end_bench`
  printf '%s\n' "${@:5}" >"$WORK/$1.sql"
  helper "$1" "$PG_BIN/pgbench" -n -T 3600 -h "127.0.0.$2" -p "$3" -c "$4" -f "$WORK/$1.sql"
}
end_bench() { # end_bench NAME PROCESS
  kill -ALRM "$2"
  soon gone "$2"
  ! grep -iE 'error|fatal' "$WORK/$1.log" || die "a client of $1 has failed"
}
backends() { sql "$LEADER" "SELECT count(*) FROM pg_stat_activity WHERE usename = 'app' AND $1"; }

# max_connections is 100.
step_full_server() {
  for port in 6432 6433; do need app 1 $port 'SELECT 1' >/dev/null; done
  need not logged 1 'raise max_connections'
  soon is 0 backends true
  check_sessions full_server
  soon is 0 backends true
}

keeps_settings_apart() {
  need app "$1" 6432 "SET search_path = ''"
  need is 0 app "$1" 6432 'SELECT count(*) FROM ledger WHERE false'
  need is Asia/Tokyo "$PG_BIN/psql" -XAtq -h "127.0.0.$1" -p 6432 \
    -c "SET timezone = 'Asia/Tokyo'" -c 'SHOW timezone'
  need is '""' "$PG_BIN/psql" -XAtq -h "127.0.0.$1" -p 6434 \
    -c "SET search_path = ''" -c 'SHOW search_path'
}
step_settings() {
  both keeps_settings_apart
  need admits 1 'options=-cextra_float_digits=3'
  need not grep ignore_startup_parameters "$WORK/router1/write/pgbouncer.ini"
}

delay_logins() {
  local node
  for node in "${NODES[@]}"; do
    need sql "$node" "ALTER SYSTEM SET pre_auth_delay = $1"
    need is t sql "$node" 'SELECT pg_reload_conf()'
  done
}
has_readers() { has_metric "$1" "server_connections{port=\"read\"} $2"; }
pool_grows() { not has_readers "$1" 0; }
reads_move_to() { has_metric "$1" "read_target{server=\"$(node_host "$2"):"; }
# The replicas ask for a hold while the read pools grow. COUNT is the length of a login in seconds.
step_slow_logins() {
  local name node replicas readers=()
  read -ra replicas <<<"${NODES[*]/$LEADER/}"
  soon both avoids "$LEADER"
  soon both has_readers 0
  soon is 0 backends true
  delay_logins "$COUNT"
  for name in 1 2; do
    bench "readers$name" "$name" 6433 10 'SELECT pg_sleep(0.01)' '\sleep 300 ms'
    readers[name]=$HELPER
  done
  soon both pool_grows

  for node in "${replicas[@]}"; do
    helper "holder-$node" "$PG_BIN/psql" -X "$(conninfo "$node") dbname=spilo_router" \
      -c 'SELECT pg_advisory_lock(1936746860, 1) AS hold, pg_sleep(600)'
  done
  soon both reads_move_to "$LEADER"
  soon is t sql "$LEADER" "SELECT count(*) > 2 FROM pg_stat_activity WHERE usename = 'app'"
  for name in 1 2; do end_bench "readers$name" "${readers[name]}"; done

  delay_logins 0
  for node in "${replicas[@]}"; do
    need is t sql "$node" \
      "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
  done
}

starve() { # starve PROCESS: lets it run only for moments, as on a busy machine
  helper starve python3 -c 'import os, signal, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
while not signal.sigtimedwait([signal.SIGTERM], 0.001):
    os.kill(int(sys.argv[1]), signal.SIGSTOP)
    time.sleep(0.02)
    os.kill(int(sys.argv[1]), signal.SIGCONT)' "$1"
}
# Each transaction needs a login, so some logins begin just before a reload.
step_reloads() {
  local clients
  reload_router 's/^  max_lag:/  pgbouncer: {server_lifetime: 0}\n&/'
  bench reloaded 1 6432 4 '\set think random(1, 200)' 'SELECT 1' '\sleep :think ms'
  clients=$HELPER
  starve "$(pgrep -f "$WORK/router1/write/pgbouncer.ini")"
  repeat reload_router ''
  reload_router '/server_lifetime/d'
  kill "$HELPER"
  soon gone "$HELPER"
  end_bench reloaded "$clients"
}

# From here on, router 1 has the newest PgBouncer.
step_newest() {
  PGBOUNCER=$pgbouncer_next_root/usr/sbin/pgbouncer
  [ -x "$PGBOUNCER" ] || missing_from_debian "the newest PgBouncer"
  sed -i "s|pgbouncer_binary: .*|pgbouncer_binary: $PGBOUNCER|" "$WORK/n1.yml"
  kill "${ROUTER[1]}"
  soon is '' router_pids 1
  : >"$WORK/router1.log"
  router_start 1
  soon admits 1 ''
  say "$("$PGBOUNCER" --version | sed -n 1p)"
}
step_no_refusals() { need not grep 'refused a' "$WORK/router1.log"; }
