#!/usr/bin/env bash
# Scenarios on real clusters: scenario.sh BIN STORE SCENARIO…
#
# This script starts three spilod nodes with PostgreSQL, and a client that keeps writing. What the client saw decides whether a scenario passes. All
# scenarios of one call run on the same cluster, one after the other, because the start of a new cluster takes longer than most scenarios. Each
# scenario begins when the cluster is healthy again. The scenarios are in scenarios/*.sh.
#
# Variables: MEMBERS=3 uses a store of three members (members.sh). NETWORK=1 gives each node its own host (network.sh). RESULTS=FILE writes the result
# of each call of `outcome` to that file. ROUNDS=N runs each scenario N times. SHOW_LOGS=1 prints the last LOG_LINES lines of the logs even if
# all checks pass. KEEP_FILES=1 keeps the directory of each cluster, with all logs.
set -uo pipefail
BIN=$1 STORE=$2
shift 2
here=$(cd "$(dirname "$0")" && pwd)
# The default ttl of cluster.sh is 5 s. A busy machine can't always renew such a lease in time.
TTL=${TTL:-8} RETRY_TIMEOUT=${RETRY_TIMEOUT:-3}
source "$here/../../examples/cluster.sh"
[ -z "${NETWORK:-}" ] || source "$here/network.sh"
[ -z "${MEMBERS:-}" ] || source "$here/members.sh"

source "$here/checks.sh"
source "$here/upgrade_cluster.sh"
SCENARIO=start
[ -z "${RESULTS:-}" ] || : >"$RESULTS"

ctl() { as_user "$BIN/spiloctl" -c "$WORK/${NODES[0]}.yml" "$@" </dev/null; }
ctl_says() { # ctl_says STATUS ARGUMENT…: runs spiloctl and checks its status; CTL is its output
  local expected=$1 status=0
  shift
  CTL=$(ctl "$@" 2>&1) || status=$?
  [ "$status" = "$expected" ] || { say "spiloctl $* ended with $status: $CTL"; return 1; }
}

# `since` begins a measurement. `judge` reads the client's report about the time since then, and sets these variables:
#   GAP            the longest outage in ms
#   MISSING        number of acknowledged rows that are lost
#   AFTER_MISSING  number of rows that exist although an earlier row of the same primary is lost
#   SIDE_BY_SIDE   number of rows that an old primary accepted beside the new one
since() { SINCE=$(now); }
judge() {
  local report
  report=$(writer_report "$SINCE" --json)
  say "client: $report"
  figure() { # figure VARIABLE NAME
    local pattern="\"$2\": ([0-9a-z]+)"
    [[ $report =~ $pattern ]]
    printf -v "$1" %s "${BASH_REMATCH[1]:-}"
  }
  figure GAP longest_gap_ms
  figure MISSING missing
  figure AFTER_MISSING after_missing
  figure SIDE_BY_SIDE side_by_side
  # The client has a connection to every node that accepts writes, so it also notices an old primary that still does.
  check "never two primaries" test "$SIDE_BY_SIDE" = 0
}
outcome() { # outcome TEXT: records the result for tests/integration/README.md
  say "outcome: $1; longest write outage $GAP ms, rows missing $MISSING, two primaries $SIDE_BY_SIDE times"
  [ -z "${RESULTS:-}" ] ||
    printf '%s\t%s\t%s\t%s\t%s\t%s\n' "$SCENARIO" "$STORE" "$1" "$GAP" "$MISSING" "$SIDE_BY_SIDE" >>"$RESULTS"
}
lost_none() { check "no acknowledged row is missing" test "$MISSING" = 0; }
# With asynchronous replication, a failure of the primary loses the rows that it had not sent yet. On a busy machine there can be many of them.
lost_the_end() { check "asynchronous replication lost the last rows only ($MISSING)" test "$AFTER_MISSING" = 0; }
# For scenarios in which the primary stays the same. Other checks prove that the server and the client's connection stayed the same, too. The limit is
# high, because a single write can take long on a busy machine.
uninterrupted() { outage_below 30; }
outage_below() { check "the outage was below $1 s ($GAP ms)" test "$GAP" -lt $(($1 * 1000)); }
# For scenarios in which another node has to wait until the lease has expired. The additional time is for the promotion on a busy machine.
waited_for_lease() { outage_below $((LEASE + 20)); }
# For scenarios in which another node must not wait until the lease has expired. At least two thirds of the lease are always left, so such a wait
# would make the outage longer than this limit. The ttl is 30 s in these scenarios, because a handover can take some seconds on a busy machine.
waited_for_no_lease() { outage_below $((TTL * 6 / 10)); }
settle() { # waits until all replicas stream and the client writes
  local before
  need "all replicas stream" soon replicas_stream
  before=$(acks)
  need "the client writes" soon acks_grow "$before"
}
# The client keeps its connection open, however long a write takes. It pauses after each write, so that other tests get processor time.
client_start() { writer_start --timeout-ms 60000 --pause-us 30000 --probe-us 50000; }
start_cluster() {
  local node
  cluster_create n1 n2 n3
  for node in "${NODES[@]}"; do node_start "$node"; done
  need "a leader" soon find_leader
  need "all replicas stream" soon replicas_stream
  client_start
}
shared_cluster() { # uses the cluster of the scenarios before, or a new one; OLD is its leader
  [ ${#NODES[@]} != 0 ] || start_cluster
  settle
  find_leader
  OLD=$LEADER
  since
}
end_cluster() {
  check "no secret is in any log" no_secrets
  cluster_destroy
  upgrade_processes_end
  WORK="" NODES=() SPILOD=()
}
replicas() { # sets REPLICA and OTHER to the two nodes that do not lead
  local node
  REPLICA="" OTHER=""
  find_leader
  for node in "${NODES[@]}"; do
    [ "$node" = "$LEADER" ] || { [ -z "$REPLICA" ] && REPLICA=$node || OTHER=$node; }
  done
}

no_process_of() { [ -z "$(server_pids "$1")" ]; }
# Waits for a fixed number of seconds, for example to show that nothing happens in this time.
a_while() { nap "$1"; }
value_of() { # value_of NODE KEY: a number or a text of GET /patroni
  PATIENCE=5 http GET "${REST_PORT[$1]}" /patroni || return 1
  local pattern=".*\"$2\": \"?([^\",}]*)"
  [[ $HTTP_BODY =~ $pattern ]]
  echo "${BASH_REMATCH[1]:-}"
}
timeline() { sql "$1" "select timeline_id from pg_control_checkpoint()"; }
knows() { PATIENCE=2 http GET "${REST_PORT[$1]}" /config && [[ $HTTP_BODY == *"$2"* ]]; }
set_config() { # set_config PATCH [TEXT]: changes the configuration, and waits until every running node has one with TEXT
  local node
  find_leader
  http PATCH "${REST_PORT[$LEADER]}" /config "$1"
  need "the configuration takes $1 ($HTTP_STATUS)" test "$HTTP_STATUS" = 200
  for node in "${NODES[@]}"; do
    ! node_runs "$node" || need "$node knows it" soon knows "$node" "${2:-${1:1:-1}}"
  done
}
paused_by_all() { # paused_by_all [true]: true if all running nodes are paused; without the argument, if none is
  local node shown
  for node in "${NODES[@]}"; do
    ! node_runs "$node" || { shown=$(value_of "$node" pause) && [ "$shown" = "${1:-}" ]; } || return 1
  done
}
log_mark() { wc -l <"$WORK/$1.log"; }
logged_since() { tail -n +$(($2 + 1)) "$WORK/$1.log" | grep >/dev/null -- "$3"; } # logged_since NODE MARK PATTERN

for file in "$here"/scenarios/*.sh; do
  # shellcheck source=scenarios/failures.sh
  source "$file"
done
for SCENARIO in "$@"; do
  type "scenario_$SCENARIO" >/dev/null 2>&1 || die "no scenario $SCENARIO"
done
for SCENARIO in "$@"; do
  for ((repeated = 0; repeated < ${ROUNDS:-1}; repeated++)); do
    say "== $SCENARIO on $STORE (${SECONDS}s)"
    "scenario_$SCENARIO"
  done
done
SCENARIO=end
[ ! -f "$WORK/acks" ] || settle
end_cluster
say "== done after ${SECONDS}s"
exit $failed
