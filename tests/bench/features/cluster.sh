#!/usr/bin/env bash
# cluster.sh BIN [backups]: runs three nodes on etcd, prints one line of JSON about them, and ends
# them when the standard input closes. a1 and a2 are only ports and directories: cluster.py starts
# PostgreSQL alone there.
set -uo pipefail
BIN=$1 STORE=etcd TTL=30 LOOP_WAIT=10 RETRY_TIMEOUT=10 REPLICATION_SETTINGS=
here=$(cd "$(dirname "$0")" && pwd)
exec {report}>&1 >&2
source "$here/../../../examples/cluster.sh"
source "$here/../../integration/checks.sh"

cluster_create n1 n2 n3
sed -i 's/max_connections: 50/max_connections: 600/' "$WORK"/n?.yml
if [ $# = 2 ]; then
  as_user mkdir -m 700 "$WORK/repository"
  for node in "${NODES[@]}"; do
    echo "backup: {repository: $WORK/repository}" >>"$WORK/$node.yml"
    (become setpriv --pdeathsig TERM "$BIN/spilo-backup" -c "$WORK/$node.yml" run \
      >>"$WORK/$node.log" 2>&1 </dev/null) &
  done
fi
cluster_start
node_create a1
node_create a2

for node in "${NODES[@]}"; do
  rest+="\"$node\": ${REST_PORT[$node]}, " pg+="\"$node\": ${PG_PORT[$node]}, "
done
echo "{\"work\": \"$WORK\", \"pg_bin\": \"$PG_BIN\", \"password\": \"$SUPERUSER_PASSWORD\"," \
  "\"as_user\": \"${as_postgres[*]}\", \"store\": $STORE_PORT," \
  "\"rest\": {${rest%, }}, \"pg\": {${pg%, }}}" >&"$report"
read -r || exit 0
