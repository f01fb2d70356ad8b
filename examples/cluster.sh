# Functions that run a cluster of spilod nodes on this machine, for quickstart.sh and the integration tests.
#
# The script that sources this file sets:
#   BIN               directory of spilod, spilo-guard, the server modules and spilo-writer
#   STORE             name of a file in stores/, without .sh
#   STORE_NICE        if it is set, the nice value of the store's server
#   SCOPE             name of the cluster to which the next new nodes belong (demo); several clusters can share WORK and the store
#   REPLICATION_SETTINGS  empty for libspilo's defaults. If it is not set, the cluster is asynchronous, as most tests need it
# The functions below set WORK (directory of all files), NODES, and for each node REST_PORT, PG_PORT and SPILOD (process id of the agent).
# PostgreSQL refuses to run as root, so all servers run as an unprivileged user. cluster_destroy ends all processes, each by its own id.
#
# Each stores/NAME.sh defines:
#   store_title       name of the store, for people
#   store_packages    Debian packages of the store's server
#   store_section     prints the store's section of a node's YAML
#   store_ttl         the shortest ttl that the store supports, if it is longer than 5 s
#   store_ttls        number of ttls after which the keys of a dead node are free, if it is not 1
#   store_install     installs the server, if there is no Debian package
# If the store has a server, the file also defines these. The server may use STORE_PORT, STORE_PORT2 and STORE_PORT3, and files below $WORK.
#   store_run         replaces its subshell by the server, as the unprivileged user; the server's data must survive a restart
#   store_ready       true if the server answers

source "$(dirname "${BASH_SOURCE[0]}")/postgres_programs.sh"
PG_BIN=${PG_BIN:-$(postgres_programs)} || { echo "no PostgreSQL 13 or later below /usr/lib/postgresql; set PG_BIN" >&2; exit 1; }
SUPERUSER_PASSWORD=${SUPERUSER_PASSWORD:-seKret-of-postgres}
REPLICATION_PASSWORD=${REPLICATION_PASSWORD:-seKret-of-replicator}
# shellcheck source=stores/etcd.sh
source "$(dirname "${BASH_SOURCE[0]}")/stores/$STORE.sh"
TTL=${TTL:-${store_ttl:-5}}
LEASE=$((TTL * ${store_ttls:-1})) # seconds from the last renewal of a dead node until its keys are free
LOOP_WAIT=${LOOP_WAIT:-1}
RETRY_TIMEOUT=${RETRY_TIMEOUT:-2}
# Each test chooses its mode itself. The settings are merged, so a key of the same name in `dcs` wins.
REPLICATION_SETTINGS=${REPLICATION_SETTINGS-synchronous_mode: false, synchronous_mode_strict: false}
declare -A REST_PORT PG_PORT SPILOD
declare -A PORT_HOST # the host of a port that is not on 127.0.0.1
NODES=()
WORK= # never from the environment: cluster_destroy removes this directory
STORE_PID=
WRITER_PID=

say() { printf '%s\n' "$*"; }
die() { printf '%s\n' "$*" >&2; exit 1; }

as_postgres=()
if [ "$(id -u)" = 0 ]; then
  # With sudo, run the servers as the user who called sudo. The user postgres might have no access to programs in that user's home directory.
  server_user=${SUDO_UID:-0} server_group=${SUDO_GID:-0}
  [ "$server_user" != 0 ] || server_user=postgres server_group=postgres
  as_postgres=(setpriv "--reuid=$server_user" "--regid=$server_group" --clear-groups)
  # Allow the guard to use a real-time priority if possible, so that it acts in time even on a busy machine. If spilod runs as a service, its unit
  # needs AmbientCapabilities=CAP_SYS_NICE or LimitRTPRIO=1 for this.
  real_time=(--inh-caps=+sys_nice --ambient-caps=+sys_nice)
  ! "${as_postgres[@]}" "${real_time[@]}" -- true 2>/dev/null || as_postgres+=("${real_time[@]}")
  as_postgres+=(--)
fi
as_user() { "${as_postgres[@]}" "$@"; }
# become COMMAND…: replaces the calling shell by the command. After ( become … ) & the variable $! is the process id of the command itself.
become() { exec "${as_postgres[@]}" "$@"; }

# These functions tell on which host a node runs. Tests that give each node its own host replace them.
node_host() { echo 127.0.0.1; }
on_node_host() { become "${@:2}"; } # on_node_host NODE COMMAND…
node_host_up() { :; }

# Functions that wait for a condition use only built-in commands of the shell. Starting a program for each check would take processor time from the
# cluster.
exec {NAPS}<> <(:) # a pipe that never has data, so that a read waits for its timeout
nap() { ! read -rt "$1" -u "$NAPS"; }

# wait_for SECONDS COMMAND…: repeats the command until it succeeds. False if it does not succeed in that time.
wait_for() {
  local end=$((SECONDS + $1))
  shift
  until "$@"; do
    [ $SECONDS -lt $end ] || return 1
    nap 0.1
  done
}
# gone PID: true if the process has ended. This does not use `wait`, because bash 5.2 sometimes misses the end of a child and then waits forever.
gone() {
  local stat threads
  read -r stat 2>/dev/null <"/proc/$1/stat" || return 0
  # The first thread can be a zombie while the other threads still hold the process's ports.
  threads=("/proc/$1/task"/*)
  [[ $stat == *") Z "* ]] && [ ${#threads[@]} -le 1 ]
}

port_is_free() { ! { : <>"/dev/tcp/127.0.0.1/$1"; } 2>/dev/null; }
# Another shell can start its own cluster at any moment. So each shell reserves fifty ports with a lock, which the shell and its servers hold. The
# ports are below 32768, because the kernel gives higher ones to clients. tests/support/child.hpp reserves ports in the same way.
next_port=0 last_port=-1
claim_ports() {
  local i lock
  mkdir -m 1777 /tmp/spilo-ports 2>/dev/null || :
  for ((i = $$; i < $$ + 400; i++)); do
    lock=/tmp/spilo-ports/$((i % 400))
    [ -e "$lock" ] || : >>"$lock"
    exec {PORTS_LOCK}<"$lock"
    if flock -n "$PORTS_LOCK"; then
      next_port=$((12000 + (i % 400) * 50)) last_port=$((12000 + (i % 400) * 50 + 49))
      return 0
    fi
    exec {PORTS_LOCK}<&-
  done
  die "no free ports: something holds all the locks in /tmp/spilo-ports"
}
free_port() { # free_port NAME: sets this variable (a subshell that prints the port would forget next_port)
  while [ $next_port -gt $last_port ] || ! port_is_free $next_port; do
    if [ $next_port -lt $last_port ]; then next_port=$((next_port + 1)); else claim_ports; fi
  done
  printf -v "$1" %s "$next_port"
  next_port=$((next_port + 1))
}

# exchange PORT TEXT: sends TEXT, and reads ANSWER until the server closes the connection. False if there is no answer within PATIENCE seconds.
trap : PIPE # a write to a closed connection fails, but does not end this shell
exchange() {
  local socket status=0
  ANSWER=
  { exec {socket}<>"/dev/tcp/${PORT_HOST[$1]:-127.0.0.1}/$1"; } 2>/dev/null || return 1
  # `read` has status 1 if the server has closed the connection, so the answer is complete. No answer reaches ten million characters.
  printf %s "$2" 2>/dev/null 1>&"$socket" && IFS= read -rN 10000000 -t "${PATIENCE:-30}" -u "$socket" ANSWER 2>/dev/null || status=$?
  exec {socket}>&-
  [ $status = 1 ] && [ -n "$ANSWER" ]
}
# http METHOD PORT PATH [BODY]: sends a request, and sets HTTP_STATUS and HTTP_BODY. False if there is no answer.
http() {
  local crlf=$'\r\n' body=${4:-}
  HTTP_STATUS=000 HTTP_BODY=
  exchange "$2" "$1 $3 HTTP/1.0${crlf}Host: localhost${crlf}Content-Type: application/json${crlf}Content-Length: ${#body}$crlf$crlf$body" ||
    return 1
  [[ $ANSWER =~ ^HTTP/[0-9.]+\ ([0-9]+) ]] || return 1
  HTTP_STATUS=${BASH_REMATCH[1]} HTTP_BODY=${ANSWER#*"$crlf$crlf"}
}
has_status() { PATIENCE=2 http GET "$1" "$2" && [ "$HTTP_STATUS" = 200 ]; }

# ---- the store ----------------------------------------------------------------------------------

store_has_server() { declare -F store_run >/dev/null; }
store_start() {
  store_has_server || return 0
  (
    [ -z "${STORE_NICE:-}" ] || renice -n "$STORE_NICE" -p "$BASHPID"
    store_run
  ) >>"$WORK/store.log" 2>&1 </dev/null &
  STORE_PID=$!
  disown $!
  wait_for 120 store_ready || die "$store_title did not start: $(tail -n 5 "$WORK/store.log")"
}
store_stop() { # kills the store's server, as in a crash
  [ -n "$STORE_PID" ] || return 0
  kill -9 "$STORE_PID" 2>/dev/null
  wait_for 60 gone "$STORE_PID"
  STORE_PID=
}

# ---- nodes --------------------------------------------------------------------------------------

replication_line() {
  [ -z "$REPLICATION_SETTINGS" ] ||
    echo "    <<: {$REPLICATION_SETTINGS, primary_start_timeout: ${PRIMARY_START_TIMEOUT:-0}}"
}
node_config() {
  local node=$1 host
  host=$(node_host "$node")
  cat <<YAML
scope: ${SCOPE:-demo}
name: $node
restapi:
  listen: $host:${REST_PORT[$node]}
  connect_address: $host:${REST_PORT[$node]}
$(store_section)
bootstrap:
  dcs:
    ttl: $TTL
    loop_wait: $LOOP_WAIT
    retry_timeout: $RETRY_TIMEOUT
$(replication_line)
    postgresql:
      use_pg_rewind: true
      parameters: {max_connections: 50}
  initdb: [{encoding: UTF8}, {locale: C}, {wal-segsize: '${WAL_SEGMENT_MB:-16}'}, data-checksums]
postgresql:
  listen: $host:${PG_PORT[$node]}
  connect_address: $host:${PG_PORT[$node]}
  data_dir: $WORK/$node/data
  bin_dir: $PG_BIN
  authentication:
    superuser: {username: postgres, password: $SUPERUSER_PASSWORD}
    replication: {username: replicator, password: $REPLICATION_PASSWORD}
  parameters: {unix_socket_directories: $WORK/$node, shared_buffers: 16MB, log_checkpoints: off}
  pg_hba:
  - host all all ${NETWORK_OF_NODES:-127.0.0.1/32} scram-sha-256
  - host replication replicator ${NETWORK_OF_NODES:-127.0.0.1/32} scram-sha-256
  - local all all scram-sha-256
YAML
}

conninfo() { echo "host=$(node_host "$1") port=${PG_PORT[$1]} user=postgres password=$SUPERUSER_PASSWORD dbname=postgres"; }
sql() { # sql NODE STATEMENT: also looks into a primary that answers no client, unless GATED is set
  local options="-c spilo.internal=on"
  [ -z "${GATED:-}" ] || options=
  PGOPTIONS="$options ${PGOPTIONS:-}" PGCONNECT_TIMEOUT=20 \
    "$PG_BIN/psql" -XAtq -v ON_ERROR_STOP=1 "$(conninfo "$1")" -c "$2"
}

node_start() {
  (on_node_host "$1" setsid "$BIN/spilod" "$WORK/$1.yml" >>"$WORK/$1.log" 2>&1 </dev/null) &
  SPILOD[$1]=$!
  disown $! # otherwise the shell prints a message when the agent is killed
}
node_runs() { [ -n "${SPILOD[$1]:-}" ] && kill -0 "${SPILOD[$1]}" 2>/dev/null; }
node_kill() { # node_kill NODE SIGNAL: sends the signal to the agent only
  kill "-$2" "${SPILOD[$1]}"
}
node_gone() { # waits until the agent has ended
  wait_for 120 gone "${SPILOD[$1]}"
}
postmaster() {
  local pid
  read -r pid 2>/dev/null <"$WORK/$1/data/postmaster.pid" && echo "$pid"
}
server_runs() {
  local pid
  read -r pid 2>/dev/null <"$WORK/$1/data/postmaster.pid" && [ "/proc/$pid/cwd" -ef "$WORK/$1/data" ]
}
# server_pids NODE: prints the ids of all processes of the node's PostgreSQL server, and of its guard.
server_pids() {
  local pid
  for pid in /proc/[0-9]*; do
    [ ! "$pid/cwd" -ef "$WORK/$1/data" ] || echo "${pid#/proc/}"
  done
}
guard_pid() { pgrep -f "^spilo-guard $WORK/$1/data " | sed -n 1p; }

role_is() { has_status "${REST_PORT[$1]}" "/$2"; }
# /primary answers 200 from the grant of the lock on, also while the server is still down.
leader_is() { role_is "$1" primary && [[ $HTTP_BODY != *@('"role": "demoted"'|'"state": "starting"')* ]]; }
find_leader() { # sets LEADER; false if no node leads
  local node
  for node in "${NODES[@]}"; do
    leader_is "$node" && LEADER=$node && return 0
  done
  return 1
}
new_leader() { find_leader && [ "$LEADER" != "$1" ]; }
streams() { # streams NODE [TIMELINE]: true if it is a streaming replica, on that timeline
  PATIENCE=2 http GET "${REST_PORT[$1]}" /patroni && [[ $HTTP_BODY == *'"role": "replica"'* &&
    $HTTP_BODY == *'"replication_state": "streaming"'* && $HTTP_BODY == *'"timeline": '"${2:-}"* ]]
}
replicas_stream() { # true if every node except the leader streams
  local node timeline
  find_leader && PATIENCE=2 http GET "${REST_PORT[$LEADER]}" /patroni || return 1
  [[ $HTTP_BODY =~ '"timeline": '([0-9]+,) ]] || return 1
  timeline=${BASH_REMATCH[1]}
  for node in "${NODES[@]}"; do
    [ "$node" = "$LEADER" ] || streams "$node" "$timeline" || return 1
  done
}

node_create() { # makes the ports, directory and configuration of a node, but does not start it
  local port
  NODES+=("$1")
  node_host_up "$1"
  free_port port && REST_PORT[$1]=$port
  free_port port && PG_PORT[$1]=$port
  PORT_HOST[${REST_PORT[$1]}]=$(node_host "$1")
  as_user mkdir -p "$WORK/$1"
  node_config "$1" | as_user tee "$WORK/$1.yml" >/dev/null
  as_user chmod 600 "$WORK/$1.yml"
}
cluster_create() { # cluster_create NODE…
  WORK=${WORK:-$(mktemp -d "${TMPDIR:-/tmp}/spilo-cluster-XXXXXX")}
  chmod 755 "$WORK"
  NODES=()
  if [ "$(id -u)" = 0 ]; then chown "$server_user:$server_group" "$WORK"; fi
  free_port STORE_PORT
  free_port STORE_PORT2
  free_port STORE_PORT3
  local node
  for node in "$@"; do node_create "$node"; done
  store_start
}
cluster_start() {
  local node
  for node in "${NODES[@]}"; do node_start "$node"; done
  wait_for 60 find_leader || die "no leader after 60 s"
  wait_for 90 replicas_stream || die "not every replica streams after 90 s"
}

server_kill() { # kills the postmaster first, or it would start its children again
  local pids pid
  pid=$(postmaster "$1") && server_runs "$1" && { kill -9 "$pid" 2>/dev/null || :; }
  while mapfile -t pids < <(server_pids "$1") && [ ${#pids[@]} != 0 ]; do
    kill -9 "${pids[@]}" 2>/dev/null || : # a process may have ended by itself
    nap 0.1
  done
}
kill_node() { # kills the agent, the guard and the server of a node at the same time
  local pids
  mapfile -t pids < <(guard_pid "$1" || :; ! server_runs "$1" || postmaster "$1")
  kill -9 "${SPILOD[$1]}" "${pids[@]}"
  server_kill "$1"
  node_gone "$1"
}
cluster_destroy() {
  local node pid
  writer_stop
  stop_router
  for node in "${NODES[@]}"; do
    [ -z "${SPILOD[$node]:-}" ] || kill -9 "${SPILOD[$node]}" 2>/dev/null
    ! pid=$(guard_pid "$node") || [ -z "$pid" ] || kill -9 "$pid" 2>/dev/null
    # A killed server would leave its shared memory behind, and Linux has only 4,096 such segments.
    pid=$(postmaster "$node") && server_runs "$node" && kill -QUIT "$pid" && kill -CONT "$pid" 2>/dev/null && wait_for 10 gone "$pid"
    server_kill "$node"
  done
  store_stop
  [ -n "${KEEP_FILES:-}" ] || rm -rf "$WORK" 2>/dev/null || { sleep 1; rm -rf "$WORK"; }
}

# ---- a router -----------------------------------------------------------------------------------

ROUTER_PID='' ROUTER_PORT=''
# Gives each node the router's password. Call it before cluster_start.
admit_router() { sed -i "s/^  authentication:/&\n    router: {password: $1}/" "$WORK"/n?.yml; }
# start_router: $BIN/spilo-router admits the role `app` on ROUTER_PORT.
start_router() {
  free_port ROUTER_PORT
  free_port ROUTER_STATUS_PORT
  (become env SPILO_ROUTER_ACCESS='host postgres app 127.0.0.1/32 scram-sha-256' \
    SPILO_ROUTER_RUN_DIR="$WORK/router" SPILO_ROUTER_SESSION_PORT="$ROUTER_PORT" \
    SPILO_ROUTER_STATUS_LISTEN="127.0.0.1:$ROUTER_STATUS_PORT" \
    "$BIN/spilo-router" "$WORK/n1.yml" >"$WORK/router.log" 2>&1 </dev/null) &
  ROUTER_PID=$!
  wait_for 60 has_status "$ROUTER_STATUS_PORT" /health || die "the router has not started"
}
stop_router() {
  [ -z "$ROUTER_PID" ] || ! kill "$ROUTER_PID" 2>/dev/null || wait_for 30 gone "$ROUTER_PID"
  ROUTER_PID=
}

# ---- the client that writes rows ----------------------------------------------------------------

writer_nodes() {
  local node
  for node in "${NODES[@]}"; do printf -- '--node\n%s\n' "$(conninfo "$node")"; done
}
writer_start() {
  local arguments
  mapfile -t arguments < <(writer_nodes)
  "$BIN/spilo-writer" run "${arguments[@]}" --file "$WORK/acks" "$@" 2>>"$WORK/writer.log" &
  WRITER_PID=$!
  disown $!
  wait_for 60 test -s "$WORK/acks" || die "the client could not write: $(tail -3 "$WORK/writer.log")"
}
writer_stop() {
  [ -z "$WRITER_PID" ] || ! kill "$WRITER_PID" 2>/dev/null || wait_for 60 gone "$WRITER_PID"
  WRITER_PID=
}
acks() {
  local rows
  mapfile -t rows <"$WORK/acks"
  echo ${#rows[@]}
}
acks_grow() { # true if there are at least 10 more rows than $1
  local rows
  mapfile -t -s "$1" -n 10 rows <"$WORK/acks"
  [ ${#rows[@]} = 10 ]
}
now() { "$BIN/spilo-writer" now; }
# writer_report SINCE [OPTION…]: prints the write outage and the missing rows that the client has noticed since the time SINCE (from `now`).
writer_report() {
  local since=$1 arguments
  shift
  mapfile -t arguments < <(writer_nodes)
  "$BIN/spilo-writer" report "${arguments[@]}" --file "$WORK/acks" --since "$since" "$@"
}
