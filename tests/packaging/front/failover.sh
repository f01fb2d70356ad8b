#!/usr/bin/env bash
# failover.sh FIRST SECOND: each program runs a node with its guard and the server module. The
# second one takes over when the first one is killed.
set -uo pipefail
BIN=$(dirname "$1") STORE=sqlite TTL=30 RETRY_TIMEOUT=10 PRIMARY_START_TIMEOUT=300
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../../examples/cluster.sh"
source "$here/../../integration/checks.sh"
SCENARIO=failover
unset SPILO_GUARD_PATH
start() { # start NODE PROGRAM
  sed -i 's/^  dcs:/&\n    synchronous_mode: quorum/' "$WORK/$1.yml"
  (become setsid "$2" "$WORK/$1.yml" >>"$WORK/$1.log" 2>&1 </dev/null) &
  SPILOD[$1]=$!
  disown $!
}
has_module() { [ "$(sql "$1" "SELECT 1 FROM pg_settings WHERE name = 'spilo.module'")" = 1 ]; }
has_stopped() { ! server_runs "$1"; }

cluster_create n1 n2
start n1 "$1"
need "n1 leads" soon leader_is n1
start n2 "$2"
need "n2 is a synchronous standby" soon role_is n2 quorum
for node in n1 n2; do check "$node has the server module" soon has_module $node; done
need "a commit" soon sql n1 'CREATE TABLE IF NOT EXISTS kept ()'

node_kill n1 KILL
need "n2 takes over" soon leader_is n2
check "the guard has stopped the old primary" soon has_stopped n1
check "the commit is kept" soon sql n2 'INSERT INTO kept DEFAULT VALUES'
exit $failed
