#!/usr/bin/env bash
# check.sh DIRECTORY [MEMBERS]: runs the programs `election`, `agent` and `client` of this directory, and the tool in C, on two nodes. A node
# becomes the primary only if it finds its guard.
set -uo pipefail
BIN=$1 STORE=sqlite TTL=30 RETRY_TIMEOUT=10
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../examples/cluster.sh"
source "$here/../../integration/checks.sh"
SCENARIO=front
unset SPILO_GUARD_PATH
start() {
  (become setsid "$BIN/agent" "$WORK/$1.yml" >>"$WORK/$1.log" 2>&1 </dev/null) &
  SPILOD[$1]=$!
  disown $!
}

cluster_create n1 n2
check "the election gets the lock" grep -q '^leading with token [1-9]' <("$BIN/election" "sqlite://$WORK/jobs.db")
start n1
need "n1 leads" soon grep -qx primary "$WORK/n1.log"
start n2
need "n2 streams" soon replicas_stream
check "the client switches over" grep -qx 'n2 leads' <("$BIN/client" "$WORK/n1.yml")
[ $# = 1 ] || check "the tool in C shows the leader" grep -qx "n2 127.0.0.1:${PG_PORT[n2]} leads" <("$2" "$WORK/n1.yml")
exit $failed
