# Sourced by story.sh: access, certificates, the ports for reads and sessions, and the life of the process.

admits() { is 1 "$PG_BIN/psql" -XAtw "host=127.0.0.$1 port=6432 $2" -c 'SELECT 1'; }
refuses() { says FATAL admits "$@"; }
step_access() {
  local odd="user='o\"dd one' password=x"
  need sql "$LEADER" "CREATE ROLE barred LOGIN PASSWORD 'x'; CREATE ROLE \"o\"\"dd one\" LOGIN PASSWORD 'x'"
  soon both admits "$odd"
  for login in password=wrong sslmode=disable dbname={template1,pgbouncer,spilo_router} 'user=barred password=x' \
    "user=postgres password=$SUPERUSER_PASSWORD" "user=replicator password=$REPLICATION_PASSWORD" 'user=spilo_router password=seKret-of-router'; do
    need both refuses "$login"
  done

  need refuses 1 "port=6434 user=replicator password=$REPLICATION_PASSWORD"
  need logged 1 'does not admit role "replicator": it has a privilege'

  need sql "$LEADER" 'ALTER ROLE "o""dd one" PASSWORD $$y$$'
  soon both admits "$odd password=y"
  # No commit announces the end of a role's validity. The server would refuse the login itself, so the
  # test reads the pooler's file.
  need sql "$LEADER" "DO \$\$BEGIN EXECUTE format('CREATE ROLE brief LOGIN PASSWORD %L VALID UNTIL %L', 'x', now() + '4 s'); END\$\$"
  soon grep -q '^"brief"' "$WORK/router1/auth_file"
  soon grep -q '^"brief" "revoked' "$WORK/router1/auth_file"
  need sql "$LEADER" 'ALTER ROLE "o""dd one" NOLOGIN'
  soon both refuses "$odd password=y"
  need not grep -E 'seKret|SCRAM-SHA-256\$' "$WORK"/router?.log
  ! says 'PgBouncer 1.18' pgbouncer -V || need logged 2 'named prepared statements'

  # PgBouncer does not know the setting, but the new rule applies nevertheless.
  sed -i 's/hostssl postgres all/hostssl postgres,template1 all/; $a\  pgbouncer: {no_such_setting: 1, query_timeout: never}' "$WORK/n1.yml"
  kill -HUP "${ROUTER[1]}"
  soon logged 1 'PgBouncer has refused a setting'
  soon logged 1 'has refused a command: SET failed'
  soon admits 1 dbname=template1
  sed -i '$d' "$WORK/n1.yml"
  kill -HUP "${ROUTER[1]}"
  need says 'another router' as_user env "SPILO_ROUTER_RUN_DIR=$WORK/router1" "$BIN/spilo-router" "$WORK/n1.yml"
}

revoke_connect() {
  need sql "$LEADER" 'GRANT CONNECT ON DATABASE postgres TO app; REVOKE CONNECT ON DATABASE postgres FROM PUBLIC'
  kill -HUP "${ROUTER[@]}"
  for port in 6432 6433 6434; do soon both refuses "$1 port=$port"; done
}
step_revoke() {
  local visitor='user=visitor password=x'
  need sql "$LEADER" "CREATE ROLE visitor LOGIN PASSWORD 'x'"
  for port in 6432 6433 6434; do soon both admits "$visitor port=$port"; done
  under_load 0.2 revoke_connect "$visitor"
  need sql "$LEADER" 'GRANT CONNECT ON DATABASE postgres TO PUBLIC; DROP ROLE visitor'
}

shows_certificate() { says "$2" openssl s_client -starttls postgres -connect "127.0.0.$1:6432" </dev/null; }
renew_certificate() {
  signed_certificate next renewed
  mv "$WORK/next.key" "$WORK/router.key"
  soon both logged 'the key does not belong'
  need both admits ''
  mv "$WORK/next.crt" "$WORK/router.crt"
  soon both shows_certificate renewed
}
step_certificates() {
  under_load 0.2 renew_certificate

  echo "  cafile: $WORK/ca.crt" >>"$WORK/n1.yml"
  kill -HUP "${ROUTER[1]}"
  soon not admits 1 ''
  install -m 600 "$WORK/server.key" "$WORK/client.key"
  need admits 1 "sslcert=$WORK/server.crt sslkey=$WORK/client.key"
  sed -i '$d' "$WORK/n1.yml"
  kill -HUP "${ROUTER[1]}"
  soon admits 1 ''
}

reads_from() { is "$(node_host "$2")" app "$1" 6433 'SELECT inet_server_addr()'; }
avoids() { has_metric "$1" read_target && ! has_metric "$1" "read_target{server=\"$(node_host "$2"):"; }
move_reads() {
  local first second
  read -r first second <<<"${NODES[*]/$LEADER/}"
  for node in "$first" "$second"; do soon not avoids 2 "$node"; done

  sed -i '1i tags: {noloadbalance: true}' "$WORK/$first.yml"
  node_kill "$first" HUP
  soon both avoids "$first"
  soon both reads_from "$second"

  need is '' sql "$second" 'SELECT pg_wal_replay_pause()'
  need sql "$LEADER" 'CREATE TABLE filler AS SELECT generate_series(1, 50000); DROP TABLE filler'
  soon both reads_from "$LEADER"
  need is '' sql "$second" 'SELECT pg_wal_replay_resume()'
  soon both reads_from "$second"

  sed -i 1d "$WORK/$first.yml"
  node_kill "$first" HUP
}
step_reads() { under_load 0.2 move_reads; }

step_sessions() {
  start_session listener 'host=127.0.0.2 port=6434' -c 'LISTEN news' -c 'NOTIFY news'
  local listener=$HELPER
  both idle_session moved
  operate switchover --force
  both wake_session moved '^answered$'
  soon gone "$listener"
  need grep -q 'notification "news"' "$WORK/listener.log"
  need both app 6434 'INSERT INTO ledger VALUES (0)'
}

listens() { { : <>"/dev/tcp/127.0.0.$1/$2"; } 2>/dev/null; }
inserts_go_on() {
  need sql "$LEADER" 'DELETE FROM ledger WHERE id = 1'
  soon is t sql "$LEADER" 'SELECT count(*) > 5 FROM ledger WHERE id = 1'
}
close_router() {
  kill "${ROUTER[1]}"
  soon in_phase 1 stopping
  need test "$HTTP_STATUS" = 503
  for port in 6432 6433 6434 6435; do soon not listens 1 $port; done
}
close_router_in_hold() { begin_hold 60000 && close_router && end_session holder && inserts_go_on; }
# A stopping router refuses new clients, but its own clients still survive a switchover.
shut_down() { # shut_down FUNCTION
  local clients
  bench last_clients 1 6432 2 'INSERT INTO ledger VALUES (1)' '\sleep 50 ms'
  clients=$HELPER
  inserts_go_on
  "$1"
  need admits 1 'host=127.0.0.1,127.0.0.2 port=6434'
  operate switchover --force
  inserts_go_on
  end_bench last_clients "$clients"

  kill "${ROUTER[2]}"
  for name in 1 2; do soon is '' router_pids $name; done
  need not grep -rlE 'SCRAM|PRIVATE KEY' "$WORK"/router[12]
  both router_start
  soon both admits ''
}
step_shutdown() { shut_down close_router; }
step_shutdown_in_hold() { shut_down close_router_in_hold; }

count_pgbouncers() { router_pids "$1" pgbouncer | wc -l; }
stop_during_transaction() { # the PgBouncers exit when the time for the last transactions begins
  start_session "last$1" "host=127.0.0.$1 port=6434"
  kill "${ROUTER[$1]}"
  soon in_phase "$1" stopping
  kill "${ROUTER[$1]}"
  soon is 0 count_pgbouncers "$1"
  answer_reaches "$LEADER" "last$1"
  soon is '' router_pids "$1"
  router_start "$1"
  soon admits "$1" ''
}
step_last_transactions() { both stop_during_transaction; }

step_store_url() {
  kill "${ROUTER[2]}"
  soon is '' router_pids 2
  BY_URL=1 router_start 2
  soon admits 2 ''
  step_switchover
}

step_systemd() {
  helper systemd python3 -uc 'import socket
s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
s.bind("\0router-test")
while True: print(s.recv(100).decode())'
  kill -9 "${ROUTER[1]}"
  soon gone "${ROUTER[1]}"
  NOTIFY_SOCKET=@router-test router_start 1
  for message in READY=1 WATCHDOG=1; do soon grep -x $message "$WORK/systemd.log"; done

  sed "s|@bindir@|$BIN|" "$here/../../examples/router/spilo-router@.service" >"$WORK/spilo-router@demo.service"
  ! command -v systemd-analyze >/dev/null || need systemd-analyze verify "$WORK/spilo-router@demo.service"
}

proxy_backend="FROM pg_stat_activity WHERE usename = 'spilo_proxy'"
proxy_backend+=" AND application_name <> 'spilo-fresh-reads'"
questions_to() { # questions_to NODE: counts those of the role spilo_proxy in about two seconds
  for _ in {1..40}; do echo "SELECT query_start $proxy_backend; SELECT FROM pg_sleep(0.05);"; done |
    "$PG_BIN/psql" -XAtq "$(conninfo "$1")" | sort -u | grep -c :
}
is_asked_seldom() { [[ $(questions_to "$1") = [3-6] ]]; }
is_asked_often() { # is_asked_often NODE: while the leader leaves the router without an answer
  local pid count
  pid=$(sql "$LEADER" "SELECT pid $proxy_backend")
  kill -STOP "$pid" || return
  count=$(questions_to "$1")
  kill -CONT "$pid"
  [ "$count" -ge 10 ]
}

step_without_store() {
  local node standby urls=()
  for node in "${NODES[@]}"; do
    sed -i 's/^    router: {password.*/&\n    proxy: {password: seKret-of-proxy}/' "$WORK/$node.yml"
    kill -HUP "${SPILOD[$node]}"
    urls+=("http://$(node_host "$node"):${REST_PORT[$node]}")
    [ "$node" = "$LEADER" ] || standby=$node
  done
  as_user mkdir -m 700 "$WORK/router3"
  (cd "$WORK/router3" && become env SPILO_SCOPE=demo SPILO_PROXY_PASSWORD=seKret-of-proxy \
    SPILO_ROUTER_{"NODES=${urls[*]}","RUN_DIR=$WORK/router3",LISTEN=127.0.0.3} \
    SPILO_ROUTER_{STATUS_LISTEN=127.0.0.3:8009,'ACCESS=host all all 127.0.0.0/8 password'} \
    "$BIN/spilo-router") >>"$WORK/router3.log" 2>&1 </dev/null &
  ROUTER[3]=$!
  disown $!

  PGSSLMODE=disable soon app 3 6434 'SELECT 1'
  soon is_asked_seldom "$standby"
  soon is_asked_often "$standby"
  soon is_asked_seldom "$standby"
  need ctl switchover --force
  PGSSLMODE=disable need is f app 3 6434 'SELECT pg_is_in_recovery()'
  router_kill 3
}
