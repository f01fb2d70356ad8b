#!/usr/bin/env bash
# client_cluster.sh BIN: runs client_program.cpp and the last test case of client_run.cpp on two nodes with PostgreSQL and etcd.
set -uo pipefail
BIN=$1 STORE=etcd TTL=30 RETRY_TIMEOUT=10
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
SCENARIO=client

cluster_create n1 n2
node_start n1
need "n1 leads" soon leader_is n1
node_start n2
need "n2 streams" soon replicas_stream

printed=$("$BIN/client_program" "$WORK/n1.yml")
need "the program shows the members and switches over" test "$printed" = $'n1 running\nn2 streaming\nn2 leads'
need "n2 accepts writes at once" sql n2 "create table precious ()"
need "n1 streams" soon replicas_stream

check "all calls work" env NODE_FILE="$WORK/n1.yml" "$BIN/cli_runs" --no-skip --test-case='a client operates a real cluster'
check "n2 leads in the end" soon leader_is n2
exit $failed
