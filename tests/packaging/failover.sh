#!/usr/bin/env bash
# failover.sh BIN [PYTHON…]: two nodes and a router of the programs in BIN go through a switchover
# and a failover. If a command for Python is given, the package `spilo` makes the switchover.
# With FOREIGN_BELOW=DIRECTORY, agent and router may have no library of this machine mapped.
set -uo pipefail
BIN=$1 STORE=sqlite TTL=30 RETRY_TIMEOUT=10 PRIMARY_START_TIMEOUT=300 # an emulated agent is slow
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
SCENARIO=failover
router_port=0 status_port=0

cluster_create n1 n2
free_port router_port
free_port status_port
for node in "${NODES[@]}"; do
  sed -i 's/^  dcs:/&\n    synchronous_mode: quorum/
    s/^  authentication:/&\n    router: {password: seKret-of-router}/' "$WORK/$node.yml"
done
cat >>"$WORK/n1.yml" <<YAML
router:
  access: [host all all 127.0.0.1/32 scram-sha-256]
  session_port: $router_port
  status_listen: 127.0.0.1:$status_port
  run_dir: $WORK/router
YAML
for node in "${NODES[@]}"; do node_start "$node"; done
as_user mkdir -m 700 "$WORK/router"
(become "$BIN/spilo-router" "$WORK/n1.yml" >"$WORK/router.log" 2>&1 </dev/null) &
router=$!
trap 'status=$?; kill $router; wait_for 60 gone $router; cat "$WORK/router.log"
  (exit $status); finish' EXIT

ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@"; }
is_healthy() { find_leader && ctl list | grep >/dev/null 'Quorum Standby *| streaming'; }
app() {
  PGPASSWORD=seKret-of-app PGCONNECT_TIMEOUT=20 \
    "$PG_BIN/psql" -XAtq -h 127.0.0.1 -p "$router_port" -U app -d postgres -c "$1"
}
maps_no_own_library() { # maps_no_own_library PID
  grep -q "$FOREIGN_BELOW/.*/libc\.so" "/proc/$1/maps" &&
    ! grep -E ' (/usr)?/lib.*\.so' "/proc/$1/maps"
}

need "a leader and a synchronous standby" soon is_healthy
need "a table" sql "$LEADER" "CREATE ROLE app LOGIN PASSWORD 'seKret-of-app';
  CREATE TABLE rows (id int PRIMARY KEY); GRANT ALL ON rows TO app"
need "a write through the router" soon app 'INSERT INTO rows VALUES (1) ON CONFLICT DO NOTHING'
[ -z "${FOREIGN_BELOW:-}" ] || for pid in "${SPILOD[@]}" $router; do
  check "process $pid has only foreign libraries" maps_no_own_library "$pid"
done

old=$LEADER
if [ $# -gt 1 ]; then
  need "Python makes a switchover" as_user "${@:2}" -c \
    'import spilo, sys; spilo.Client.from_file(sys.argv[1]).switchover(timeout=180)' "$WORK/n1.yml"
else
  need "spiloctl makes a switchover" ctl switchover --force
fi
need "the other node leads" soon new_leader "$old"
need "the old leader streams" soon is_healthy
need "a write after the switchover" soon app 'INSERT INTO rows VALUES (2) ON CONFLICT DO NOTHING'

old=$LEADER
node_kill "$old" KILL
need "the standby takes over from a killed agent" soon new_leader "$old"
check "the guard has stopped the old primary" test -z "$(server_runs "$old" && echo runs)"
need "a write after the failover" soon app 'INSERT INTO rows VALUES (3) ON CONFLICT DO NOTHING'
check "no row is lost" test "$(app 'SELECT count(*) FROM rows')" = 3
exit $failed
