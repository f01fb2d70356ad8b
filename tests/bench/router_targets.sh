#!/usr/bin/env bash
# router_targets.sh BIN: measures the router's waits, throughput and memory, and fails if a figure
# misses its target. It needs a quiet machine, an optimised build, and root or sudo.
set -euo pipefail
story=$(dirname "$0")/../router/story.sh
bin=${1:?the argument is the directory of spilod}
status=0
"$story" "$bin" etcd strict switchover=50 holds=40 leader_killed throughput=5 || status=$?
"$story" "$bin" etcd strict session_costs=2 || status=$?
"$story" "$bin" etcd strict fresh_costs=20 || status=$?
exit $status
