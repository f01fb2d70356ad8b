#!/usr/bin/env bash
# client_cluster.sh BIN STORE: lets spilo::Client operate two nodes with PostgreSQL on this store.
set -uo pipefail
BIN=$1 STORE=$2 TTL=30 RETRY_TIMEOUT=10
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
SCENARIO=client

cluster_create n1 n2
node_start n2
need "n2 leads" soon leader_is n2
node_start n1
need "n1 streams" soon replicas_stream
check "all calls of Client work" as_user env NODE_FILE="$WORK/n1.yml" "$BIN/client_stores" --no-skip --test-case='a client operates a real cluster'
exit $failed
