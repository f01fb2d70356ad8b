#!/usr/bin/env bash
# login_cost.sh BIN EARLIER_ROUTER [ROUNDS]: the CPU time of router and server for one login with
# SCRAM, beside that with the binary spilo-router of another build. Without TLS, which would hide a
# part of the difference.
set -uo pipefail
BIN=$(realpath "$1") STORE=sqlite TTL=30 RETRY_TIMEOUT=10 logins=100
source "$(dirname "$0")/../../examples/cluster.sh"
trap cluster_destroy EXIT

cluster_create n1
install -D -t "$WORK/present" "$BIN"/{spilod,spilo-guard,spilo-module-*.so,spilo-router}
install -D "$2" "$WORK/earlier/spilo-router"
BIN=$WORK/present
admit_router seKret-of-router
cluster_start
sql n1 "CREATE ROLE app LOGIN PASSWORD 'x'"

ticks() { # of the processes, and of their children that have ended
  local pid
  for pid in "$(postmaster n1)" $(pgrep -P "$ROUTER_PID"); do cat "/proc/$pid/stat"; done |
    awk '{ sum += $14 + $15 + $16 + $17 } END { print sum }'
}
declare -A used=([earlier]=0 [present]=0)
for _ in $(seq "${3:-10}"); do
  for build in earlier present present earlier; do
    BIN=$WORK/$build start_router
    before=$(ticks)
    PGPASSWORD=x "$PG_BIN/pgbench" -nC -t $logins -f - -h 127.0.0.1 -p "$ROUTER_PORT" -U app \
      postgres <<<';' >/dev/null || die "the logins have failed"
    used[$build]=$((used[$build] + $(ticks) - before))
    stop_router
  done
done
awk -v earlier="${used[earlier]}" -v present="${used[present]}" -v hertz="$(getconf CLK_TCK)" \
  -v count=$((2 * logins * ${3:-10})) 'BEGIN {
  printf "ms for a login: earlier %.2f, present %.2f, ratio %.3f (target: at most 1.05)\n",
    1000 * earlier / hertz / count, 1000 * present / hertz / count, present / earlier }'
