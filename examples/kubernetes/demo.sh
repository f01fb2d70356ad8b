#!/usr/bin/env bash
# demo.sh [--current-context]: installs the chart with three nodes. A client writes through the Service during
# switchovers, failures, an upgrade and scaling. For each event the script prints the longest time without a confirmed row, and the lost rows.
# By default it starts a cluster on this machine (cluster.sh), which needs root or sudo, and cgroup v1.
#   --current-context  use the cluster of kubectl's current context. The script works in a new namespace, which it deletes at the end. It leaves
#                      out the events that would harm other Pods: a drained node, a killed node and a killed API server.
#   SPILO_IMAGE=NAME   the image under the name by which that cluster finds it
#   IMAGE_ROOT=DIR     files of an image that was made before (build.sh --root DIR), for the cluster on this machine
set -euo pipefail
# shellcheck source=release.sh
source "$(dirname "$0")/release.sh"
refuse() { echo "demo.sh: $*" >&2; exit 1; }

in_own_cluster() {
  # shellcheck source=../../tests/support/install.sh
  source "$examples/../tests/support/install.sh"
  install_kubernetes
  "$cluster" check 3
  [ -z "${IMAGE_ROOT:-}" ] || IMAGE_ROOT=$(realpath -- "$IMAGE_ROOT")
  if [ -z "${IMAGE_ROOT:-}" ]; then
    made=$(mktemp -d /var/tmp/spilo-image.XXXXXX)
    trap 'rm -rf "$made"' EXIT
    export IMAGE_ROOT=$made/image
    "$examples/appliance/build.sh" --root "$IMAGE_ROOT"
  fi
  echo "starting Kubernetes with three nodes"
  "$cluster" run 3 "$examples/kubernetes/demo.sh" --in-own-cluster
}
case $* in
  "") in_own_cluster; exit ;;
  --in-own-cluster) is_inside_cluster || refuse "unknown argument '$*'; see --help" ;;
  --current-context)
    for program in kubectl helm; do command -v "$program" >/dev/null || refuse "$program is missing; put it into the PATH"; done
    [ -n "${SPILO_IMAGE:-}" ] || refuse "set SPILO_IMAGE to the name by which the cluster finds the image of examples/appliance/build.sh"
    ;;
  -h | --help) sed -n '2,/^set /s/^# //p' "$0"; exit 0 ;;
  *) refuse "unknown argument '$*'; see --help" ;;
esac

# ---- the events

switchover() { k exec service/db -- spiloctl switchover --force "$@"; }
delete_leader() { k delete pod "$(leader)"; }
# The client must outlive the leader's node.
lead_away_from_client() {
  local pod
  [ "$(node_of "$(leader)")" = "$(node_of client)" ] || return 0
  for pod in db-0 db-1 db-2; do [ "$(node_of "$pod")" = "$(node_of client)" ] || break; done
  switchover --candidate "$pod" >/dev/null
  settle 3
}
drain_leader() {
  local node
  node=$(node_of "$(leader)")
  kubectl drain "$node" --delete-emptydir-data --timeout=5m 2>&1
  kubectl uncordon "$node"
}
kill_leaders_node() {
  local pod node
  pod=$(leader) && node=$(node_of "$pod")
  "$cluster" kill-node "$node"
  await 120 leader_is_not "$pod"
  await 120 goes_on "$(rows)"
  "$cluster" start-node "$node"
}
kill_api() {
  "$cluster" kill-api
  sleep 60
  "$cluster" start-api
}
scale() {
  upgrade --set nodes=5
  settle 5
  upgrade --set nodes=3
}

settle() { await 600 is_whole "$1" && await 120 goes_on "$(rows)"; }
row() { printf '%-40s %10s %10s %12s\n' "$@"; }
lost=0
event() { # event TITLE COMMAND…
  local from before=$lost first
  from=$(rows) first=$(timeline)
  "${@:2}" >/dev/null
  settle 3
  lost=$(lost_rows)
  row "$1" "$(longest_pause "$from") s" $((lost - before)) $(($(timeline) - first))
}

namespace=spilo-demo-$RANDOM
make_namespace
clean_up() {
  [ "$1" = 0 ] || show_trouble || true
  [ "$2" != --current-context ] || kubectl delete namespace "$namespace"
}
mode=$1
trap 'clean_up $? "$mode"' EXIT
echo "helm install db examples/kubernetes/chart --namespace $namespace"
h install db "$chart" --set "image=$image" --wait --timeout 10m >/dev/null
await 300 is_whole 3
start_client
k exec service/db -- spiloctl list

echo
row event outage "lost rows" promotions
event "no event" settle 3
event "switchover" switchover
event "leading Pod deleted" delete_leader
event "helm upgrade that restarts all Pods" upgrade --set-string podAnnotations.restart=1
if [ "$mode" = --in-own-cluster ]; then
  lead_away_from_client
  event "leader's node drained" drain_leader
  lead_away_from_client
  event "leader's node killed (ttl 10 s)" kill_leaders_node
  event "API server killed for a minute" kill_api
fi
event "from three nodes to five, and back" scale
echo "$(rows) rows were confirmed, and $lost of them are lost"
[ "$lost" = 0 ]
