#!/usr/bin/env bash
# rollout_test.sh BUILD_DIR: how `helm upgrade` and `helm rollback` restart the nodes, and what they refuse.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
# shellcheck source=rollouts.sh
source "$(dirname "$0")/rollouts.sh"
in_cluster 1

# The Jobs of this image work, because they name their program. Its nodes end at once.
make_broken_image() (
  cd "$(mktemp -d -p "${CLUSTER:?}")"
  tar -xf "$CLUSTER/images/spilo-appliance.tar"
  sed -i 's|/usr/bin/spilo-appliance|/usr/bin/false|' config.json
  sed -i 's|spilo-appliance:latest|broken:1|' manifest.json
  tar -c --remove-files ./*.* | "$cluster" on n1 ctr -n k8s.io images import - >/dev/null
)
crashes() { nodes -o json | jq -e '[.items[].status.containerStatuses[]? | select(.restartCount > 0)] | length > 0'; }
start_upgrade() {
  helm --namespace "$namespace" upgrade db "$chart" --reuse-values --timeout 20m "$@" &>/dev/null &
  helm_pid=$!
}
abandon_upgrade() {
  kill "$helm_pid"
  ! wait "$helm_pid" || die "Helm has reported success"
}
revision() { h history db -o json | jq '.[-1].revision'; }
roll_back() { h rollback db "$1" --wait --timeout 10m >/dev/null; }

# refused TEXT VALUES: the upgrade fails with this text, and changes nothing.
refused() {
  local said before
  snapshot() { uids; setting synchronous_mode; field statefulset/db .metadata.generation; field pvc '.items[*].spec.resources'; field cm/db-files .data; }
  before=$(snapshot)
  ! said=$(upgrade --set "synchronousMode=false,parameters.work_mem=1MB,$2" "${@:3}" 2>&1) || die "$2 was accepted"
  [[ $said = *"$1"* ]] || die "the refusal of $2 does not say '$1': $said"
  same "the cluster after $2" "$(snapshot)" "$before"
}

parameters() {
  say "a parameter that needs no restart causes none"
  local started before
  started=$(on_each "SELECT pg_postmaster_start_time()") before=$(uids)
  upgrade --set parameters.work_mem=9MB,parameters.effective_cache_size=333MB
  same "work_mem" "$(on_each "SHOW work_mem")" "9MB 9MB 9MB"
  same "a parameter that the image derives" "$(on_each "SHOW effective_cache_size")" "333MB 333MB 333MB"
  roll_back $(($(revision) - 1))
  same "work_mem after a rollback" "$(on_each "SHOW work_mem")" "4MB 4MB 4MB"
  same "starts of the servers" "$(on_each "SELECT pg_postmaster_start_time()")" "$started"

  say "pending restarts are finished"
  upgrade --set parameters.max_connections=120,parameters.shared_buffers=48MB
  same "lowered max_connections" "$(on_each "SHOW max_connections")" "120 120 120"
  same "shared_buffers" "$(on_each "SHOW shared_buffers")" "48MB 48MB 48MB"
  same "replaced Pods" "$(replaced_since "$before")" 0
}

refusals() {
  say "an upgrade that fails changes nothing"
  refused "allowVolumeExpansion" volume.size=20Gi
  refused "can't shrink" volume.size=5Gi
  refused "class fast" volume.storageClass=fast
  refused "ttl" settings.ttl=soon
  refused "pre-upgrade" image=localhost/absent:1,imagePullPolicy=Never --timeout 20s
}

volumes() {
  say "a larger size expands the claims, and a rollback leaves them"
  local before good
  before=$(uids) good=$(h history db -o json | jq 'map(select(.status == "deployed"))[-1].revision')
  kubectl patch storageclass local -p '{"allowVolumeExpansion": true}' >/dev/null
  sizes() { field pvc '.items[*].spec.resources.requests.storage'; }
  upgrade --set volume.size=20Gi
  same "claims" "$(sizes)" "20Gi 20Gi 20Gi"
  refused "can't shrink" volume.size=10Gi
  roll_back "$good"
  same "claims after a rollback" "$(sizes)" "20Gi 20Gi 20Gi"
  same "replaced Pods" "$(replaced_since "$before")" 0
  kubectl patch storageclass local -p '{"allowVolumeExpansion": false}' >/dev/null
}

upgrade_with_killed_job() {
  local before
  before=$(uids)
  start_upgrade --set env.NOTE=second
  await 300 has_replaced "$before" 1
  k delete "$(job_pod)" --grace-period 1 >/dev/null
  wait "$helm_pid"
}
order() {
  say "replicas come first, even if the Job is killed halfway"
  lead db-2 3 # Kubernetes itself would begin with this Pod
  rolls_in_order upgrade_with_killed_job
}

broken_image() {
  say "a broken image costs one replica, and a rollback repairs it"
  local before good old
  before=$(uids) good=$(revision) old=$(leader)
  start_upgrade --set image=broken:1
  await 300 crashes
  k delete "$(job_pod)" --grace-period 1 >/dev/null # its successor does not know what has happened
  await 300 job_says "The rolling restart has stopped"
  abandon_upgrade
  same "replaced Pods" "$(replaced_since "$before")" 1
  roll_back "$good"
  await 60 is_whole 3
  same "replaced Pods after the rollback" "$(replaced_since "$before")" 1
  same "the leader" "$(leader)" "$old"
}

degraded() {
  say "a replica that is down is replaced first, and the leader runs on until then"
  lead db-2 3
  k set image pod/db-1 postgres=broken:1 >/dev/null
  await 120 crashes
  rolls_in_order upgrade --set env.NOTE=third
  same "the oldest Pod" "$(nodes --sort-by .metadata.creationTimestamp -o name | sed -n 1p)" pod/db-1
}

scaling() {
  say "scaling restarts no node"
  local before good
  lead db-0 3
  before=$(uids) good=$(revision)
  upgrade --set nodes=4
  same "servers" "$(on_each "SELECT pg_is_in_recovery()")" "f t t t"
  lead db-3 4
  helm_refuses "would remove the leader db-3" rollback db "$good"
  lead db-0 4
  roll_back "$good"
  await 300 is_whole 3
  same "replaced Pods" "$(replaced_since "$before")" 0
  same "lost rows" "$(lost_rows)" 0
}

single_node() {
  say "a single node restarts in place, and a rollback repairs it"
  local good
  upgrade --set nodes=1,parameters.max_connections=110
  same "max_connections" "$(query "SHOW max_connections")" 110
  same "strict mode" "$(setting synchronous_mode_strict)" null
  good=$(revision)
  start_upgrade --set image=broken:1
  await 300 crashes
  abandon_upgrade
  roll_back "$good"
  await 60 goes_on "$(rows)"
  same "lost rows" "$(lost_rows)" 0
}

say "install"
make_broken_image
h install db "$chart" --set "synchronousMode=quorum,parameters.max_connections=200,router.enabled=false,$patient" --timeout 10m >/dev/null
same "servers after the install" "$(on_each "SELECT 1")" "1 1 1"
start_client
for part in parameters refusals volumes order broken_image degraded scaling single_node; do "$part"; done
say "done"
