#!/usr/bin/env bash
# mixed_test.sh BIN fenced|patroni CACHE_DIR [COMMIT]: failovers in a synchronous mode, while n1 has an agent of that release, or Patroni.
# Unless that agent fences its standby, no node may revoke a lock. released_programs.sh explains CACHE_DIR and the exit status 77.
set -uo pipefail
BIN=$1 STORE=etcd neighbour=$2
here=$(cd "$(dirname "$0")" && pwd)
case $2 in
  fenced)
    old=$("$here/released_programs.sh" "$3" "$4") || exit
    TTL=10 RETRY_TIMEOUT=4 mode=quorum role=quorum
    start_n1() { BIN=$old node_start n1; }
    ;;
  patroni)
    # Patroni raises a lower ttl to 20 s. Before version 4 it has no quorum commit.
    TTL=20 RETRY_TIMEOUT=4 mode=true role=sync
    source "$here/../integration/scenarios/patroni.sh"
    start_n1() { patroni_start n1; }
    ;;
  *) echo "mixed_test.sh: the second argument is '$2', but must be fenced or patroni" >&2; exit 2 ;;
esac
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
source "$here/logins.sh"

ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@" </dev/null; }
start() { if [ "$1" = n1 ]; then start_n1; else node_start "$1"; fi; }
all_vote() {
  local node
  find_leader || return 1
  for node in "${NODES[@]}"; do [ "$node" = "$LEADER" ] || role_is "$node" "$role" || return 1; done
}
settle() {
  need "both standbys are synchronous" soon all_vote
  need "the client writes" soon acks_grow "$(acks)"
}
fail_over() { # fail_over NODE: makes this node the leader, and kills it
  local report
  SCENARIO="$1 is killed" && say "== $SCENARIO (${SECONDS}s)"
  [ "$LEADER" = "$1" ] || need "switchover to $1" ctl switchover --force --candidate "$1"
  need "$1 leads" soon leader_is "$1"
  settle
  kill_node "$1"
  need "another node leads" soon new_leader "$1"
  start "$1"
  settle
  report=$(writer_report "$began" --json)
  say "client: $report"
  check "no acknowledged row is missing" grep -q '"missing": 0\b' <<<"$report"
  check "never two primaries" grep -q '"side_by_side": 0\b' <<<"$report"
  [ "$neighbour" = fenced ] || check "no node has revoked a lock" eval '! grep "revoking the lock" "$WORK"/n?.log'
}

SCENARIO=start
cluster_create n1 n2 n3
[ "$neighbour" = patroni ] || admit_router of-routers
start n2
need "n2 leads" soon leader_is n2
start n1
start n3
# With both standbys as voters, n1 is always one of them. Commits wait for only one of the two in the mode `quorum`.
count=1
[ "$mode" = quorum ] || count=2
need "a synchronous mode" ctl edit-config --force -q -s "synchronous_mode=$mode" -s "synchronous_node_count=$count"
need "both standbys are synchronous" soon all_vote
[ "$neighbour" = patroni ] || start_logins "$old" "$BIN"
began=$(now)
writer_start --timeout-ms 60000 --pause-us 30000 --probe-us 50000
fail_over n2
fail_over n1
stop_logins
exit $failed
