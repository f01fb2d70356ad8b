#!/usr/bin/env bash
# rollout_router_test.sh BUILD_DIR: pgbench sees no error through the chart's router, while the leader changes in each planned way.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
# shellcheck source=rollouts.sh
source "$(dirname "$0")/rollouts.sh"
in_cluster 1

transactions() { k exec service/db -- psql app -XAtqc "SELECT count(*) FROM pgbench_history"; }
has_committed() { [ "$(transactions)" -gt "$1" ]; }
goes_on_without_error() {
  await 300 is_whole 3
  await 120 has_committed $(($(transactions) + 50)) || { k logs client | tail; die "pgbench has stopped"; }
  same "errors of pgbench" "$(k logs client | grep -ciE 'error|abort|fatal|[1-9][0-9]* failed' || true)" 0
}
evict() {
  jq -n --arg name "$1" '{apiVersion: "policy/v1", kind: "Eviction", metadata: {$name}}' |
    k create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" -f -
}

say "install"
h install db "$chart" --set "$patient" --wait --timeout 10m >/dev/null
run_client PGPASSWORD_APP <<'SCRIPT'
export PGHOST=db-router PGPORT=6434 PGUSER=app
until pgbench --initialize --quiet >/dev/null 2>&1; do sleep 1; done
pgbench --no-vacuum --client 4 --rate 20 --protocol extended --time 3600 --progress 5
SCRIPT
await 300 has_committed 0
goes_on_without_error

say "a switchover"
old=$(leader)
k exec service/db -- spiloctl switchover --force >/dev/null
await 60 leader_is_not "$old"
goes_on_without_error

say "the eviction of the leading Pod"
old=$(leader) before=$(uids)
await 60 evict "$old"
await 300 has_replaced "$before" 1
await 60 leader_is_not "$old"
goes_on_without_error

say "an upgrade that replaces all nodes"
rolls_in_order upgrade --set env.NOTE=new
goes_on_without_error

say "an upgrade that restarts the primary in place"
upgrade --set parameters.max_connections=90
same "max_connections" "$(query "SHOW max_connections")" 90
goes_on_without_error
say "done: $(transactions) transactions"
