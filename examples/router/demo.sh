#!/usr/bin/env bash
# Runs pgbench through spilo-router during a switchover, restarts and a crash. For each event it prints the errors,
# the longest wait and the lost rows. It fails if a planned event causes an error, or if a row is lost.
# On a fresh Debian 12 or 13 it installs missing packages and builds. Run it as root or as a user with sudo.
#
#   examples/router/demo.sh [--build DIRECTORY]
#
# --build: use binaries that are already built, in DIRECTORY/bin.
set -euo pipefail

build=""
case "$#:${1:-}" in
  0:) ;;
  2:--build) build=$(realpath "$2") ;;
  1:-h | 1:--help) sed -n '2,8p' "$0" | cut -c3-; exit 0 ;;
  *) echo "demo.sh: unknown arguments '$*'; see --help" >&2; exit 2 ;;
esac
cd "$(dirname "$0")/../.."

source tests/support/install.sh
install_packages "${build_packages[@]}"
if [ -z "$build" ]; then
  build=$PWD/build
  echo "building (the first time, about three minutes on two CPUs)"
  configure_preset default
  with_progress cmake --build --preset default -j "$(compile_jobs)" --target spilod spiloctl spilo_router
fi

STORE=sqlite TTL=10 RETRY_TIMEOUT=4 REPLICATION_SETTINGS=
source examples/cluster.sh
WORK=$(mktemp -d /tmp/spilo-router-demo-XXXXXX)
BIN=$WORK/bin
# The servers run as another user, who might have no access to the build directory.
install -D -t "$BIN" "$build"/bin/{spilod,spilo-guard,spilo-module-*.so,spiloctl,spilo-router}
pgbench="" clients=8 failed=0

finish() {
  local status=$?
  set +e
  [ "$status" = 0 ] || tail -n 15 "$WORK"/*.log >&2
  [ -z "$pgbench" ] || kill "$pgbench"
  cluster_destroy
  exit "$status"
}
trap finish EXIT
trap 'exit 130' INT TERM

ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@" >>"$WORK/spiloctl.log" 2>&1; }
app() { "$PG_BIN/psql" -XAtqc "$1"; }
is_healthy() {
  local node
  replicas_stream || return 1
  for node in "${NODES[@]}"; do [ "$node" = "$LEADER" ] || role_is "$node" quorum || return 1; done
}
has_more_rows() { gone "$pgbench" || [ "$(app 'SELECT count(*) FROM demo')" -gt $(($1 + 100)) ]; }
await_rows() { wait_for 60 has_more_rows "$(app 'SELECT count(*) FROM demo')" || die "pgbench writes no rows"; }

# event planned|crash TITLE COMMAND…
event() {
  local errors lost longest
  app 'TRUNCATE demo'
  "$PG_BIN/pgbench" -n -M prepared -c $clients -T 600 -D n=0 -f "$WORK/script.sql" -l --log-prefix "$WORK/commits" >"$WORK/pgbench.log" 2>&1 &
  pgbench=$!
  await_rows
  "${@:3}"
  wait_for 120 is_healthy || die "the cluster has not recovered"
  await_rows
  gone "$pgbench" || kill -ALRM "$pgbench" # ends the run as its time limit would
  wait_for 60 gone "$pgbench" || die "a client hangs"

  # pgbench logs each transaction with its client, and its microseconds or `failed` for 40001. A client stops at any other error.
  errors=$(cat "$WORK"/{pgbench.log,"commits.$pgbench"} | grep -cE 'client [0-9]* .*aborted|^[0-9 ]+failed' || :)
  longest=$(awk '$3 + 0 > most { most = $3 } END { printf "%.2f", most / 1e6 }' "$WORK/commits.$pgbench")
  lost=$(comm -23 <(awk '{ ++count[$1] } $3 != "failed" { print $1 "|" count[$1] }' "$WORK/commits.$pgbench" | sort) <(app 'TABLE demo' | sort) | wc -l)
  pgbench=""
  printf '%-26s %6s %11s s %10s\n' "$2" "$errors" "$longest" "$lost"
  if [ "$lost" != 0 ] || [[ $1 = planned && $errors != 0 ]]; then failed=1; fi
}
replace_leader() { # replace_leader COMMAND…: the command stops the leader's node
  local old=$LEADER
  "$@"
  node_gone "$old"
  wait_for 60 new_leader "$old" || die "no other node leads"
  node_start "$old"
}

say "starting three nodes with quorum commit, and a router"
cluster_create n1 n2 n3
admit_router seKret-of-router
cluster_start
wait_for 60 is_healthy || die "commits do not wait for the replicas after 60 s"
sql "$LEADER" "CREATE ROLE app LOGIN PASSWORD 'seKret-of-app'; CREATE TABLE demo (client int, n int); GRANT ALL ON demo TO app"

start_router

export PGHOST=127.0.0.1 PGPORT=$ROUTER_PORT PGUSER=app PGPASSWORD=seKret-of-app PGDATABASE=postgres
# Each client sets its number and prepares its statements only once. The rows show that both last.
cat >"$WORK/script.sql" <<'SQL'
\if :n = 0
SELECT set_config('demo.client', :client_id, false);
\endif
\set n :n + 1
BEGIN;
INSERT INTO demo VALUES (current_setting('demo.client')::int, :n);
COMMIT;
\sleep 20 ms
SQL
say "$clients pgbench clients write through the router; they never reconnect or retry"
say "each keeps a setting and its prepared statements from its first transaction"
printf '\n%-26s %6s %13s %10s\n' event errors "longest wait" "lost rows"
event planned "switchover" ctl switchover --force
event planned "restart of the primary" ctl restart --force demo "$LEADER"
event planned "rolling restart" ctl restart --force --rolling demo
event planned "SIGTERM to the leader" replace_leader node_kill "$LEADER" TERM
sleep "$TTL" # the restarted agent takes no part in a failover during its first ttl
event crash "leader killed (unplanned)" replace_leader kill_node "$LEADER"
exit $failed
