# Sourced after checks.sh: a router of the release and one of this build. Behind each, a client logs
# in five times a second, and exits at its first failure.
declare -A router_pid=() login_pid=()
trap 'end_routers; finish' EXIT

has_module() { compgen -G "$1/spilo-module-*" >/dev/null; } # has_module PROGRAMS

# start_logins OLD NEW: the leader must run. It does nothing for 0.4, which has no module.
start_logins() {
  local name programs port status_port
  has_module "$1" || return 0
  need "a role" sql "$LEADER" "CREATE ROLE app LOGIN PASSWORD 'app'"
  for name in old new; do
    [ $name = old ] && programs=$1 || programs=$2
    free_port port
    free_port status_port
    (become env SPILO_ROUTER_ACCESS='host postgres app 127.0.0.1/32 scram-sha-256' \
      SPILO_ROUTER_RUN_DIR="$WORK/$name" SPILO_ROUTER_SESSION_PORT="$port" \
      SPILO_ROUTER_SHUTDOWN_TIMEOUT=0 SPILO_ROUTER_STATUS_LISTEN="127.0.0.1:$status_port" \
      "$programs/spilo-router" "$WORK/n1.yml" >"$WORK/$name-router.log" 2>&1 </dev/null) &
    router_pid[$name]=$!

    local login="host=127.0.0.1 port=$port user=app password=app dbname=postgres"
    login+=" connect_timeout=120"
    need "the $name router admits a client" soon "$PG_BIN/psql" -Xc '' "$login" 2>/dev/null
    "$PG_BIN/pgbench" -nC -R 5 -T 3600 -f - "$login" >"$WORK/$name-logins.log" 2>&1 <<<'\set n 1' &
    login_pid[$name]=$!
  done
}
stop_logins() {
  local name
  for name in "${!login_pid[@]}"; do
    kill -ALRM "${login_pid[$name]}"
    check "each login through the $name router has succeeded" wait "${login_pid[$name]}"
    grep -iE 'error|fatal|processed' "$WORK/$name-logins.log"
  done
  login_pid=()
  end_routers
}
end_routers() {
  local status=$? pid
  for pid in "${login_pid[@]}" "${router_pid[@]}"; do kill "$pid" && soon gone "$pid"; done
  router_pid=()
  return $status
}
