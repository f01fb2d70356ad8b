#!/usr/bin/env bash
# admission_test.sh BUILD_DIR: what an API server without nodes says to the chart.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
hostile=$(realpath "$(dirname "$0")/hostile.yaml")
in_cluster 0

say "the policy restricted"
# For a StatefulSet or a Job, the policy only warns.
kubectl label namespace "$namespace" pod-security.kubernetes.io/warn=restricted
dry_run() { k create --dry-run=server --validate=strict --warnings-as-errors -f -; }
h template db "$chart" | dry_run
h template db "$chart" --set user=null,group=null,spread.machines=required,spread.zones=required,passwordSecret=own,envSecret=keys \
  --set 'imagePullSecrets={one},priorityClassName=high,nodeSelector.disk=fast,volume.storageClass=fast,backups.claim=shared' \
  --set clone.release=old,synchronousMode=true | dry_run
said=$(h template db "$chart" | sed 's/drop: \[ALL\]//' | dry_run 2>&1) && die "the policy is not checked"
[[ $said = *'violate PodSecurity "restricted'* ]] || die "$said"

say "hostile values stay text"
h install db "$chart" --values "$hostile" >/dev/null
variables=$(k get configmap db-env -o json | jq .data)
text='a: b" '\'' # {{ fail 1 }} $(SCOPE) $$ `id` \ <é> %p '
same "a variable" "$(jq -r .NO <<<"$variables")" "$text"
same "a parameter" "$(jq -r '.SPILO_CONFIGURATION | fromjson | .postgresql.parameters.log_line_prefix' <<<"$variables")" "$text"
jq -e '.NOTE == "first\n---\nkind: Secret\t\u001b" and .LARGE == "10000000"' <<<"$variables" >/dev/null || die "$variables"

say "passwords survive an upgrade and an uninstall, and differ between releases"
passwords() { field "secret/$1-passwords" .data | jq -r '.[]'; }
first=$(passwords db)
h upgrade db "$chart" --reset-values >/dev/null
same "after an upgrade" "$(passwords db)" "$first"
said=$(h template db "$chart" --show-only templates/passwords.yaml | k apply -f - 2>&1) && die "helm template has replaced the passwords"
[[ $said = *immutable* ]] || die "$said"
h uninstall db >/dev/null
h install db "$chart" >/dev/null
same "after an uninstall" "$(passwords db)" "$first"
h install other "$chart" >/dev/null
same "different passwords" "$({ passwords db && passwords other; } | sort -u | wc -l)" 6

say "a node has no rights beyond its own cluster"
may() { k auth can-i --as "system:serviceaccount:$namespace:db" "$@" || true; }
same "own lock" "$(may patch configmap/db-leader)" yes
same "own Pod" "$(may patch pod/db-0)" yes
for wish in "patch configmap/other-leader" "patch configmap/db-env" "delete configmap/db-leader" "patch pod/other-0" "delete pod/db-0" "get secrets"; do
  same "$wish" "$(may "${wish% *}" "${wish#* }")" no
done
