# Sourced by story.sh: the session ports. sessions.py plays the clients.

check_sessions() { # check_sessions PART: runs each line `do COMMAND`, and answers with its output
  local line last="" requests answers
  rm -f "$WORK"/{requests,answers} && need mkfifo "$WORK"/{requests,answers}
  STRICT=$STRICT python3 -B "$here/${CLIENTS:-sessions.py}" "$1" "$COUNT" \
    >"$WORK/requests" <"$WORK/answers" &
  HELPERS+=($!)
  disown $!
  exec {requests}<"$WORK/requests" {answers}>"$WORK/answers"
  while read -ru "$requests" -a line; do
    last=${line[*]}
    if [ "${line[0]}" = 'do' ]; then
      "${line[@]:1}" >"$WORK/answer" {answers}>&- {requests}<&- || die "failed: $last"
      paste -sd ' ' "$WORK/answer" >&"$answers"
    elif [ "$last" != passed ]; then
      say "$last"
    fi
  done
  exec {requests}<&- {answers}>&-
  need test "$last" = passed
}
switch_over() { for _ in $(seq "$1"); do operate switchover --force; done; }
leader_host() { node_host "$LEADER"; }
reload_router() { # reload_router SED_SCRIPT: for router 1
  local before
  before=$(grep -c 'reloaded the settings' "$WORK/router1.log")
  sed -i "$1" "$WORK/n1.yml"
  kill -HUP "${ROUTER[1]}"
  soon not is "$before" grep -c 'reloaded the settings' "$WORK/router1.log"
}
admits_session() { admits "$1" "port=6434 $2"; }

create_session_objects() {
  create_session_roles
  need sql "$LEADER" "$(<"$here/session_objects.sql")"
}
create_session_roles() {
  is 1 sql "$LEADER" "SELECT count(*) FROM pg_roles WHERE rolname = 'clerk'" && return
  need sql "$LEADER" "CREATE ROLE clerk ROLE app; CREATE ROLE boss SUPERUSER LOGIN PASSWORD 'x'"
  need "$PG_BIN/psql" -Xq "$(conninfo "$LEADER") dbname=spilo_router" \
    -c "INSERT INTO spilo.privileged_logins VALUES ('boss')"
  reload_router 's/^  max_lag:/  custom_parameters: [app.configured]\n&/'
  soon admits_session 1 'user=boss password=x'
}
count_closed() { # count_closed REASON: on router 2
  ask 2 /metrics && grep -oP "sessions_closed_total\{reason=\"$1\"} \K\d+" <<<"$HTTP_BODY"
}
step_session_state() {
  check_sessions table
  need not has_metric 1 'sessions_moved_total{port="session"} 0'
}
step_random_sessions() { check_sessions random_sessions; }

says_of_switchover() {
  as_user "$BIN/spiloctl" -c "$WORK/n1.yml" switchover --force "$@" 2>&1
  soon is_healthy
}
says_before_switchover() { # declines the last question
  ! as_user "$BIN/spiloctl" -c "$WORK/n1.yml" switchover <<<$'\n\n\nn' 2>&1
}
step_session_warnings() { check_sessions warnings; }

count_phases() { ask 1 /metrics && grep "phases_total.*${1:-}" <<<"$HTTP_BODY"; } # [PHASE]
last_change() {
  sql "$LEADER" "SELECT state_change FROM pg_stat_activity WHERE application_name = '$1'"
}
unknown_libraries() { # the exit code of doctor tells its findings
  { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" doctor || :; } |
    grep -oP 'has used the library \K\w+'
}
step_session_survey() { check_sessions survey; }

create_counted_role() {
  need sql "$LEADER" "CREATE ROLE counted LOGIN PASSWORD 'x' CONNECTION LIMIT 5"
}
switch_to_next_node() {
  local node
  for node in "${NODES[@]}"; do [ "$node" = "$LEADER" ] || break; done
  need ctl switchover --force --candidate "$node"
  resume_replay
  soon is_healthy
}
logins_before_promotion() { # a standby has no WAL writer
  sql "$LEADER" "SELECT count(*) FROM pg_stat_activity WHERE usename = '$1' AND backend_start <
    (SELECT backend_start FROM pg_stat_activity WHERE backend_type = 'walwriter')"
}
sessions_on_standbys() {
  local node
  for node in "${NODES[@]}"; do
    sql "$node" "SELECT pid FROM pg_stat_activity WHERE usename = 'app' AND pg_is_in_recovery()"
  done | awk 'NF { ++count } END { print count + 0 }'
}
step_spares() { check_sessions spares; }

restart_agent() { node_kill "$1" TERM && node_gone "$1" && node_start "$1" && soon is_healthy; }
switch_to_node_without_module() {
  for PLAIN in "${NODES[@]}"; do [ "$PLAIN" = "$LEADER" ] || break; done
  mkdir "$WORK/modules" && need mv "$BIN"/spilo-module-*.so "$WORK/modules"
  restart_agent "$PLAIN"
  need mv "$WORK/modules"/* "$BIN"
  need not ctl switchover --force --candidate "$PLAIN"
  need grep -q 'refused: .* without the server module' "$WORK/spiloctl.log"
  operate failover --force --candidate "$PLAIN"
}
give_module_back() { switch_over 1 && restart_agent "$PLAIN"; }
step_without_module() { check_sessions without_module; }

step_vanished_client() { check_sessions vanished_client; }
admit_without_tls() {
  reload_router 's/^  access:/&\n  - hostnossl template1 app all scram-sha-256/'
}
step_hung_proxy() { check_sessions hung_proxy; }

begin_switchover() {
  need ctl edit-config --force -s postgresql.drain_timeout=8 \
    -s postgresql.long_transaction_timeout=0
  helper switchover become "$BIN/spiloctl" -c "$WORK/n1.yml" switchover --force
  SWITCHOVER=$HELPER
  soon in_phase 1 holding
}
end_switchover() {
  soon gone "$SWITCHOVER"
  soon is_healthy
  need ctl edit-config --force -s postgresql.drain_timeout= -s postgresql.long_transaction_timeout=
}
step_session_boundaries() { check_sessions boundaries; }

await_waiting() { soon has_metric 1 "clients_waiting{port=\"session\"} $1"; }
terminate_backend() {
  need is t sql "$LEADER" "SELECT pg_terminate_backend($1)"
  soon is 0 backends "pid = $1"
}
step_session_cancels() { check_sessions cancels; }
step_cancelled_begins() { check_sessions cancelled_begins; }

trusts() { is 1 sql "$1" "SELECT count(*) FROM pg_hba_file_rules WHERE auth_method = 'trust'"; }
create_login_roles() {
  local node
  need sql "$LEADER" "SET client_min_messages = error;
    DROP ROLE IF EXISTS barred; CREATE ROLE barred LOGIN PASSWORD 'x';
    CREATE ROLE trusted LOGIN PASSWORD 'x'; CREATE ROLE changes LOGIN PASSWORD 'x';
    CREATE ROLE plain LOGIN PASSWORD 'x';
    SET password_encryption = md5; CREATE ROLE hashed LOGIN PASSWORD 'x'"
  for node in "${NODES[@]}"; do
    sed -i 's/^  pg_hba:/&\n  - host all trusted all trust\n  - host all hashed all md5/' \
      "$WORK/$node.yml"
    node_kill "$node" HUP
    soon trusts "$node"
  done
  reload_router 's/^  access:/&\n  - host all plain,trusted all password\n  - local all hashed md5/'
  soon "$PG_BIN/psql" -Xw "$(conninfo "$LEADER") user=trusted password=y" -c ''
}
switch_with_md5_and_socket() {
  need refuses 1 "host=$WORK/router1 port=6434"
  helper hashed "$PG_BIN/psql" -XAt "host=$WORK/router1 port=6434 user=hashed password=x" \
    -c "SELECT 'linked'" -c "\! until [ -e $WORK/moved ]; do sleep 0.1; done" -c "SELECT 'answered'"
  soon grep -x linked "$WORK/hashed.log"
  switch_over 1
  touch "$WORK/moved"
  soon grep -x answered "$WORK/hashed.log"
}
step_session_logins() { check_sessions logins; }

create_role() { need sql "$LEADER" "CREATE ROLE $1 LOGIN PASSWORD 'x'"; }
step_new_roles() { check_sessions new_roles; }

signal_router() { router_pids 1 spilo | xargs kill "-$1"; }
switch_over_with_frozen_router() {
  signal_router STOP
  switch_over 1
  soon in_phase 2 serving
  signal_router CONT
}
step_session_locks() { check_sessions locks; }

switch_over_with_frozen_drained_router() {
  begin_hold 600000
  signal_router STOP
  end_session holder
  soon in_phase 2 serving
  switch_over 1
}
restart_and_thaw_router() {
  router_kill 2
  operate restart --force demo "$LEADER"
  signal_router CONT
  soon has_metric 1 "write_target{server=\"$(node_host "$LEADER"):"
  soon in_phase 1 serving
  router_start 2
  soon admits_session 2 ''
}
step_missed_primary() { check_sessions missed_primary; }

step_session_reads() {
  soon both avoids "$LEADER"
  check_sessions reads
}

on_replicas() { # on_replicas FUNCTION
  local node
  for node in "${NODES[@]}"; do [ "$node" = "$LEADER" ] || need sql "$node" "SELECT $1()"; done
}
edit_nodes() { # edit_nodes SED_SCRIPT
  local node
  for node in "${NODES[@]}"; do sed -i "$1" "$WORK/$node.yml" && node_kill "$node" HUP; done
}
send_reads_to_leader() {
  edit_nodes '1i tags: {noloadbalance: true}'
  soon not avoids 1 "$LEADER"
}
send_reads_to_replicas() { edit_nodes 1d && soon avoids 1 "$LEADER"; }
step_lagging_reads() { check_sessions lagging_reads; }

# The router may wait for only a tenth of a second, so look at its counters, and not at its phase.
strike_leader() {
  local phases
  phases=$(count_phases)
  STRUCK=$LEADER
  "$1" "$LEADER"
  soon not is "$phases" count_phases
}
revive_leader() { await_successor "$STRUCK" && revive "$STRUCK"; }
step_session_crash() { check_sessions crash; }
step_open_requests() { check_sessions open_requests; }

path_of_psql() { echo "$PG_BIN/psql"; }
switch_over_at_once() {
  need ctl edit-config --force -s postgresql.long_transaction_timeout=0
  switch_over 1
  need ctl edit-config --force -s postgresql.long_transaction_timeout=
}
step_lost_scripts() { check_sessions lost_scripts; }

count_workers() { router_pids 1 spilo-worker | wc -l; }
replace_worker() { # replace_worker COMMAND…: the earlier worker has a session, so it stays
  local before
  before=$(grep -c 'a new worker takes over' "$WORK/router1.log")
  "$@"
  soon not is "$before" grep -c 'a new worker takes over' "$WORK/router1.log"
  soon in_phase 1 serving
}
update_router() {
  cp "$BIN/spilo-router" "$BIN/next" && mv "$BIN/next" "$BIN/spilo-router"
  replace_worker kill -USR2 "${ROUTER[1]}"
  need test "/proc/${ROUTER[1]}/exe" -ef "$BIN/spilo-router"
}
replace_main_process() {
  kill -9 "${ROUTER[1]}"
  soon gone "${ROUTER[1]}"
  replace_worker router_start 1
}
step_update() {
  printf 'SELECT 1' >"$WORK/logins.sql"
  helper logins "$PG_BIN/pgbench" -n -T 3600 -C -R 10 -h 127.0.0.1 -p 6434 -f "$WORK/logins.sql"
  local logins=$HELPER
  sed -i 's/^  max_lag:/  no_such_key: 1\n&/' "$WORK/n1.yml"
  kill -USR2 "${ROUTER[1]}"
  soon logged 1 'the router is not updated'
  sed -i /no_such_key/d "$WORK/n1.yml"
  check_sessions update
  end_bench logins "$logins"
}

step_without_pooling() {
  local settings=(SPILO_ROUTER_POOLING=false SPILO_ROUTER_PGBOUNCER_BINARY=/missing)
  idle_session 2 kept
  kill -9 "${ROUTER[2]}"
  soon gone "${ROUTER[2]}"
  (export "${settings[@]}" && router_start 2 && echo "${ROUTER[2]}" >"$WORK/pid")
  ROUTER[2]=$(<"$WORK/pid")
  soon is '' router_pids 2 pgbouncer
  soon admits_session 2 ''
  soon in_phase 2 serving
  switch_over 1
  wake_session 2 kept '^answered$'
  need app 2 6435 'SELECT 1' >/dev/null

  kill "${ROUTER[2]}"
  soon is '' router_pids 2
  router_start 2
  soon admits 2 ''
}

# ---- drivers ------------------------------------------------------------------------------------

start_session_driver() { # start_session_driver NAME NUMBER
  local drivers=$here/drivers
  case $1 in
    psql) helper driver-psql "$PG_BIN/psql" -Xq -o /dev/null -v ON_ERROR_STOP=1 \
      -c "SET app.driver = $2" \
      -c "PREPARE add AS INSERT INTO ledger VALUES (current_setting('app.driver')::int)" \
      -f "$WORK/driver-psql.sql" ;;
    jdbc) helper driver-jdbc "${jdbc[@]}" "$(recipe //127.0.0.1:6434)" "$2" session ;;
    node) start_node_driver "$2" session ;;
    pq) helper driver-pq env SESSION=1 "$WORK/with_pq" "$2" ;;
    pdo) helper driver-pdo php "$drivers/session_pdo.php" "$2" ;;
    pgbench)
      printf '%s\n' '\if :n = 0' "SET app.driver = $2;" '\endif' '\set n 1' '\sleep 20 ms' \
        "INSERT INTO ledger VALUES (current_setting('app.driver')::int);" >"$WORK/driver.sql"
      helper driver-pgbench "$PG_BIN/pgbench" -n -T 3600 -M prepared -D n=0 -f "$WORK/driver.sql"
      ;;
    *) helper "driver-$1" "$drivers/session_python.py" "$1" "$2" ;;
  esac
}
under_session_drivers() { # under_session_drivers NAME…: each fails if its state or a row is wrong
  local name number=0
  local -x PGHOST=127.0.0.1 PGPORT=6434
  need sql "$LEADER" 'SET client_min_messages = error; GRANT CREATE ON SCHEMA public TO app;
    DROP TABLE IF EXISTS orders; CREATE TABLE orders (id serial, driver int, n int);
    GRANT ALL ON orders, orders_id_seq TO app'
  need sql "$LEADER" "CREATE OR REPLACE FUNCTION add_order() RETURNS bigint LANGUAGE sql AS \$\$
    INSERT INTO orders (driver) VALUES (current_setting('app.driver')::int);
    SELECT count(*) FROM orders WHERE driver = current_setting('app.driver')::int \$\$"
  for name in "$@"; do start_session_driver "$name" "-$((++number))"; done
  await_drivers $#
  repeat switch_under_drivers $#
  [ "$COUNT" -lt 10 ] || { operate restart --force --rolling demo && await_drivers $#; }
  for name in "$@"; do need not grep -iE 'error|exception' "$WORK/driver-$name.log"; done
  need kill "${HELPERS[@]: -$#}"
  say "$*: no error in $COUNT switchovers"
}
step_three_drivers() { under_session_drivers psycopg2 pdo pgbench; }
step_session_drivers() {
  build_go_driver
  printf '%s\n' 'EXECUTE add \watch 0.02' >"$WORK/driver-psql.sql"
  under_session_drivers psql pgbench psycopg asyncpg jdbc node pdo pq django sqlalchemy
}

# ---- costs --------------------------------------------------------------------------------------

worker_kibibytes() { worker_of 1 | kibibytes Rss; }
selects() { "$PG_BIN/pgbench" -nS -c 8 -T 5 -h 127.0.0.1 -p "$1" | awk '/^tps/ { print int($3) }'; }
megabytes_since() { awk "BEGIN { print int(1000 / ($EPOCHREALTIME - $1)) }"; } # a second, for 1 GB
megabytes_out() {
  local began=$EPOCHREALTIME
  local rows="SELECT repeat('x', 999) FROM generate_series(1, 1000000)"
  need test "$(app 1 "$1" "COPY ($rows) TO STDOUT" | wc -c)" = 1000000000
  megabytes_since "$began"
}
# The server keeps only the last row, so the disk does not count.
megabytes_in() {
  local began=$EPOCHREALTIME
  need sql "$LEADER" 'TRUNCATE copied'
  need app 1 "$1" "COPY copied FROM STDIN WHERE line = 'last'" \
    < <(yes "$(printf %0999d 0)" | head -n 1000000; echo last)
  megabytes_since "$began"
  need is last sql "$LEADER" 'TABLE copied'
}
compare_sessions() { # compare_sessions FUNCTION: with PgBouncer in session mode
  local port ours theirs
  for _ in $(seq "$COUNT"); do
    for port in 6434 7432 7432 6434; do need "$1" $port >>"$WORK/$1.$port"; done
  done
  ours=$(median "$WORK/$1.6434") theirs=$(median "$WORK/$1.7432")
  say "$1 a second: proxy $ours, PgBouncer $theirs, $((ours * 100 / theirs)) %"
  [ -z "$STRICT" ] || need test "$ours" -ge "$theirs"
}
has_room() { is 300 sql "$1" 'SHOW max_connections'; }
make_room() { ctl restart --force --rolling demo && has_room n1 && has_room n2 && has_room n3; }
step_session_costs() {
  need ctl edit-config --force -p max_connections=300
  soon make_room
  soon is_healthy
  check_sessions costs

  need "$PG_BIN/pgbench" -iq "$(conninfo "$LEADER")" 2>"$WORK/last.log"
  need sql "$LEADER" 'CREATE TABLE copied (line text);
    GRANT ALL ON ALL TABLES IN SCHEMA public TO app'
  start_plain_pgbouncer pool_mode=session
  compare_sessions selects
  compare_sessions megabytes_out
  compare_sessions megabytes_in
  kill "$HELPER"
}
