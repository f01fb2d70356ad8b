# Sourced by story.sh: the cluster, the routers and their clients. Router N listens on 127.0.0.N, with the default ports.
declare -A ROUTER PG_PORT
HELPERS=() STRICT=""

need() { "$@" || die "failed: $*"; }
soon() { wait_for 120 "$@" >"$WORK/last.log" 2>&1 || die "not reached in time: $*"; }
not() { ! "$@"; }
is() { [ "$("${@:2}")" = "$1" ]; }
says() { [[ $("${@:2}" 2>&1) = *"$1"* ]]; }
repeat() { for _ in $(seq "$COUNT"); do "$@"; done; }
helper() { # helper NAME COMMAND…: starts it in the background, and sets HELPER
  "${@:2}" >"$WORK/$1.log" 2>&1 </dev/null &
  HELPER=$!
  HELPERS+=($!)
  disown $!
}
step_strict() { STRICT=1; }

ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@" >>"$WORK/spiloctl.log" 2>&1; }
app() { timeout 100 "$PG_BIN/psql" -XAtq -h "127.0.0.$1" -p "$2" -c "$3"; } # app ROUTER PORT STATEMENT
is_healthy() {
  local node
  replicas_stream || return 1
  [ -z "${ASYNCHRONOUS:-}" ] || return 0
  for node in "${NODES[@]}"; do [ "$node" = "$LEADER" ] || role_is "$node" quorum || return 1; done
}

certificate() { # certificate NAME SUBJECT: for all addresses of this test
  local addresses=(IP:127.0.0.{1,2} IP:10.77.0.{11,12,13,100})
  need as_user openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$2" -keyout "$WORK/$1.key" -out "$WORK/$1.crt" \
    -addext "subjectAltName=$(IFS=, && echo "${addresses[*]}")" "${@:3}" 2>>"$WORK/openssl.log"
}
signed_certificate() { certificate "$@" -CA "$WORK/ca.crt" -CAkey "$WORK/ca.key"; }

set_up() {
  local node
  cluster_create n1 n2 n3
  install -D -t "$WORK/bin" "$BIN"/{spilod,spilo-guard,spilo-module-*.so,spiloctl,spilo-router}
  BIN=$WORK/bin
  as_postgres+=(env -u PGUSER -u PGPASSWORD -u PGDATABASE -u PGSSLMODE -u PGSSLROOTCERT "HOME=$WORK")
  certificate ca ca
  signed_certificate server server
  signed_certificate router first
  for node in "${NODES[@]}"; do
    sed -i "s/:${PG_PORT[$node]}\$/:5432/; s/^  dcs:/&\n    synchronous_mode: quorum/; s/- host all/- hostssl all/
      s/^restapi:/&\n  authentication: {username: admin, password: seKret-of-rest}/
      s/max_connections: 50/max_connections: $MAX_CONNECTIONS, max_prepared_transactions: 30/
      s|^  authentication:|&\n    router: {password: seKret-of-router, sslrootcert: $WORK/ca.crt}|
      s|shared_buffers:|ssl: on, ssl_cert_file: $WORK/server.crt, ssl_key_file: $WORK/server.key, &|" "$WORK/$node.yml"
    PG_PORT[$node]=5432
  done
  cat >>"$WORK/n1.yml" <<YAML
router:
  access:
  - hostssl all barred 127.9.9.9/8 reject
  - hostssl postgres all all scram-sha-256
  certfile: $WORK/router.crt
  keyfile: $WORK/router.key
  pooling: true
  pool_size: 4
  max_lag: 1MB
  shutdown_timeout: 600
  pgbouncer_binary: $PGBOUNCER
YAML

  router_start 1 # before the cluster exists
  cluster_start
  router_start 2
  soon is_healthy
  need sql "$LEADER" "CREATE ROLE app LOGIN PASSWORD 'seKret-of-app'; CREATE TABLE ledger (id bigint); GRANT ALL ON ledger TO app"
  export PGUSER=app PGPASSWORD=seKret-of-app PGDATABASE=postgres PGSSLMODE=verify-full "PGSSLROOTCERT=$WORK/ca.crt"
  soon both app 6432 'SELECT 1'
}

finish() {
  local status=$? pid name
  [[ $status = 0 || $status = 77 ]] || tail -n 25 "$WORK"/{n?,router?,spiloctl,last}.log >&2
  for pid in "${HELPERS[@]}"; do ! grep -qsx "PPid:.$$" "/proc/$pid/status" || kill "$pid"; done
  for name in "${!ROUTER[@]}"; do router_kill "$name"; done
  cluster_destroy
  network_down
  exit $status
}

# ---- routers ------------------------------------------------------------------------------------

router_start() { # router_start N [NODE]: on the host of the clients, or on that of a node
  local name=$1 settings=({RUN,SOCKET}"_DIR=$WORK/router$1") file=("$WORK/n1.yml") store=() place=(become)
  if [ "$name" = 2 ]; then
    file=() store=(SPILO_SCOPE=demo "SPILO_ETCD3_HOST=127.0.0.1:$STORE_PORT")
    [ -z "${BY_URL:-}" ] || file=(-d "etcd3://127.0.0.1:$STORE_PORT" --scope demo) store=()
    settings+=(LISTEN=127.0.0.2 STATUS_LISTEN=127.0.0.2:8009 PASSWORD=seKret-of-router SSLMODE=verify-ca "SSLROOTCERT=$WORK/ca.crt"
      "CERTFILE=$WORK/router.crt" "KEYFILE=$WORK/router.key" POOL_SIZE=4 MAX_LAG=1MB
      "POOLING=${SPILO_ROUTER_POOLING:-true}"
      'ACCESS=hostssl all barred 127.9.9.9/8 reject; hostssl postgres all all scram-sha-256')
  fi
  [ $# = 1 ] || place=(on_node_host "$2") settings+=('LISTEN=*' 'STATUS_LISTEN=*:8009')
  as_user mkdir -p -m 700 "$WORK/router$name"
  (cd "$WORK/router$name" && "${place[@]}" env "${store[@]}" "${settings[@]/#/SPILO_ROUTER_}" "$BIN/spilo-router" "${file[@]}") \
    >>"$WORK/router$name.log" 2>&1 </dev/null &
  ROUTER[$name]=$!
  disown $!
}
router_pids() { # router_pids N [NAME]: the processes that router_start has started, with their children
  local pid
  for pid in /proc/[0-9]*; do
    [[ ! $pid/cwd -ef $WORK/router$1 || $(<"$pid/comm") != ${2:-}* ]] || echo "${pid#/proc/}"
  done
}
router_kill() { router_pids "$1" "${2:-}" | xargs -r kill -9; }
worker_of() { pgrep -P "${ROUTER[$1]}"; }
both() { "$1" 1 "${@:2}" && "$1" 2 "${@:2}"; } # both FUNCTION ARGUMENT…: for each router
ask() { PORT_HOST[8009]=127.0.0.$1 && PATIENCE=3 http GET 8009 "$2"; }
in_phase() { ask "$1" /health && [ "$HTTP_BODY" = "$2"$'\n' ]; }
has_metric() { ask "$1" /metrics && [[ $HTTP_BODY = *$'\n'"spilo_router_$2"* ]]; }
logged() { grep -qF "$2" "$WORK/router$1.log"; }

# ---- clients ------------------------------------------------------------------------------------

# under_load MARGIN COMMAND…: no client may fail or hang during the command. MARGIN is the target for the longest wait beyond the direct outage.
under_load() {
  local load
  rm -f "$WORK/noticed"
  helper clients "$here/clients.py" "$step" --routers 127.0.0.{1,2} --nodes 10.77.0.1{1,2,3} --noticed "$WORK/noticed" ${STRICT:+--margin "$1"} \
    ${SESSIONS_END:+--sessions-end} --given-up "$WORK/given-up"
  load=$HELPER
  wait_for 100 test -s "$WORK/noticed" || die "the clients do not start: $(<"$WORK/clients.log")"
  need "${@:2}"
  kill "$load"
  soon gone "$load"
  grep -vx passed "$WORK/clients.log"
  need grep -qx passed "$WORK/clients.log"
}
# Lets the transactions fail that began before the routers noticed the loss of the primary.
excuse_in_flight() {
  date -u +%s.%N -d "$(grep -h 'new transactions wait' "$WORK"/router[12].log | sort | awk 'END { print $1, $2 }')" >"$WORK/noticed"
}
