#!/usr/bin/env bash
# idle_cost.sh BIN [SECONDS]: prints the CPU time of an idle cluster as a multiple of that of
# Patroni's cluster. Both run at the same time on one etcd, with libspilo's default timing unless
# TTL, LOOP_WAIT and RETRY_TIMEOUT are set. SILENCE_TIMEOUT=0 switches the probes off.
set -uo pipefail
BIN=$(realpath "$1") STORE=etcd window=${2:-60} SCENARIO="idle cost" silence=${SILENCE_TIMEOUT:-1s}
TTL=${TTL:-10} LOOP_WAIT=${LOOP_WAIT:-2} RETRY_TIMEOUT=${RETRY_TIMEOUT:-4} REPLICATION_SETTINGS=
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
source "$here/../integration/scenarios/patroni.sh"
PYTHONPATH=${PATRONI:-} /usr/bin/python3 -c 'import patroni' 2>/dev/null || machine_lacks Patroni

ours=(n1 n2 n3) patronis=(p1 p2 p3)
cluster_create "${ours[@]}"
for node in "${patronis[@]}"; do SCOPE=patroni node_create "$node"; done
sed -i "s/^  dcs:/&\n    silence_timeout: $silence/" "$WORK"/n?.yml
sed -i 's/^  dcs:/&\n    synchronous_mode: true/' "$WORK"/p?.yml
for node in "${ours[@]}"; do node_start "$node"; done
for node in "${patronis[@]}"; do patroni_start "$node"; done

is_whole() { # is_whole NODE…: sets LEADER
  local NODES=("$@")
  find_leader &&
    [ "$(sql "$LEADER" "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'")" = 2 ]
}
need "Patroni's replicas stream" soon is_whole "${patronis[@]}"
patroni_leader=$LEADER
need "libspilo's replicas stream" soon is_whole "${ours[@]}"
for node in "${ours[@]}"; do
  [[ $node = "$LEADER" || $silence = 0 ]] ||
    need "$node probes the leader" soon grep -q 'silence_timeout is armed' "$WORK/$node.log"
done

# The background writer adds a record up to 15 s after the last change, and the nodes then
# publish their positions.
wal_ends() {
  for node in "$LEADER" "$patroni_leader"; do sql "$node" 'SELECT pg_current_wal_lsn()'; done
}
is_quiet() {
  local before
  before=$(wal_ends) && nap 20 && [ "$before" = "$(wal_ends)" ]
}
need "no WAL is written" soon is_quiet

groups=()
for node in "${NODES[@]}"; do
  side=libspilo role=replica
  [[ $node == n* ]] || side=Patroni
  [[ $node != @("$LEADER"|"$patroni_leader") ]] || role=leader
  groups+=("$side $role ${SPILOD[$node]},$(guard_pid "$node") $(postmaster "$node")")
done
"$here/idle_cost.py" "$window" "${groups[@]}"
