#!/usr/bin/env bash
# rollout_template_test.sh BUILD_DIR: rollouts from the output of `helm template`, with `kubectl apply` and in the order of Argo CD's hooks.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
# shellcheck source=rollouts.sh
source "$(dirname "$0")/rollouts.sh"
in_cluster 1

render() { h template db "$chart" --set "nodes=2,passwordSecret=own,$patient,$1"; }
job() { k create --dry-run=client -o name -f - | grep "^job.batch/db-$1-"; } # job NAME <MANIFESTS
has_ended() { [[ $(field "$1" '.status.conditions[*].type') =~ Complete|Failed ]]; }
succeeds() { await 600 has_ended "$1" && [ "$(field "$1" .status.succeeded)" = 1 ]; }

kubectl_apply() {
  render "$1" | k apply -f - >/dev/null
  succeeds "$(render "$1" | job rollout)"
}

# Argo CD applies the PreSync hooks and waits for them. Then it applies the Sync hooks together with all other objects.
argo_sync() {
  local objects
  objects=$(render "$1" | k create --dry-run=client -o json -f -)
  phase() { jq --arg phase "$1" 'select((.metadata.annotations["argocd.argoproj.io/hook"] // "Sync") == $phase)' <<<"$objects"; }
  phase PreSync | k apply --server-side --force-conflicts -f - >/dev/null
  succeeds "$(phase PreSync | job check)" || return
  phase Sync | k apply --server-side --force-conflicts -f - >/dev/null
  succeeds "$(phase Sync | job rollout)"
}

say "kubectl apply installs, rolls out, and goes back"
k create secret generic own --from-literal PGPASSWORD_SUPERUSER=one --from-literal PGPASSWORD_STANDBY=two >/dev/null
kubectl_apply env.NOTE=first
lead db-1 2
rolls_in_order kubectl_apply env.NOTE=second
rolls_in_order kubectl_apply env.NOTE=first

say "a StatefulSet that is refused keeps the settings from being written"
values=env.NOTE=first,synchronousMode=false,volume.size=5Gi
! render $values | k apply -f - &>/dev/null || die "a smaller volume was accepted"
! succeeds "$(render $values | job check)" || die "the check has passed"
await 120 job_says "does not have the values of this Job"
same "synchronous_mode" "$(setting synchronous_mode)" quorum

say "Argo CD's order finishes pending restarts, and expands the claims"
kubectl patch storageclass local -p '{"allowVolumeExpansion": true}' >/dev/null
rolls_in_order argo_sync env.NOTE=third,parameters.max_connections=234,volume.size=20Gi
same "max_connections" "$(on_each "SHOW max_connections")" "234 234"
same "claims" "$(field pvc '.items[*].spec.resources.requests.storage')" "20Gi 20Gi"
same "Jobs that are left" "$(k get jobs -o name | wc -l)" 2
say "done"
