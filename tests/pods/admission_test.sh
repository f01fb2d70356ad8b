#!/usr/bin/env bash
# admission_test.sh BUILD_DIR: what an API server without nodes says to the chart.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
hostile=$(realpath "$(dirname "$0")/hostile.yaml")
usual=$(realpath "$(dirname "$0")/usual.yaml")
in_cluster 0

say "the policy restricted"
# For a StatefulSet or a Job, the policy only warns.
kubectl label namespace "$namespace" pod-security.kubernetes.io/warn=restricted
dry_run() { k create --dry-run=server --validate=strict --warnings-as-errors -f - "$@"; }
h template db "$chart" | dry_run
h template db "$chart" --set user=null,group=null,spread.machines=required,spread.zones=required,passwordSecret=own,envSecret=keys \
  --set 'imagePullSecrets={one},priorityClassName=high,nodeSelector.disk=fast,volume.storageClass=fast,backups.claim=shared' \
  --set clone.release=old,synchronousMode=true | dry_run
said=$(h template db "$chart" | sed 's/"drop":\["ALL"\]//' | dry_run 2>&1) && die "the policy is not checked"
[[ $said = *'violate PodSecurity "restricted'* ]] || die "$said"

say "the usual values reach their objects, and each Pod follows them"
h template db "$chart" --values "$usual" | dry_run -o json | jq -s '[.[] | .items[]? // .]' >"${CLUSTER:?}/objects"
holds() { jq -e "def the(\$kind; \$name): .[] | select(.kind == \$kind and .metadata.name == \$name); $1" "$CLUSTER/objects" >/dev/null || die "not true: $1"; }
each_pod() { holds "[.[].spec.template | values] | length > 2 and all($1)"; }
holds 'all(.metadata | .labels.team == "shop" and .annotations.owner == "a: b")'
each_pod '.metadata.labels["cost-center"] == "42" and .metadata.labels.team == "shop"'
each_pod '.metadata | .annotations.mesh == if (.labels["app.kubernetes.io/name"] | test("hook|watch")) then "off" else "on" end'
each_pod '.spec | .affinity.nodeAffinity and .securityContext.supplementalGroups == [7] and .imagePullSecrets == [{name: "one"}, {name: "two"}]'
each_pod '.spec.containers[0] | .resources.limits.cpu and .resources.requests["ephemeral-storage"] and .securityContext.readOnlyRootFilesystem == false'
holds '[.[].spec.template.metadata.labels | select(.["app.kubernetes.io/name"] == "spilo")] | length == 1'
holds 'the("Service"; "db").spec | .type == "LoadBalancer" and .ports[0].nodePort == 30432 and .loadBalancerSourceRanges == ["10.0.0.0/8"]'
holds 'the("ServiceAccount"; "backups").metadata.annotations["eks.amazonaws.com/role-arn"]'
holds 'the("RoleBinding"; "db").subjects[0].name == "backups"'
holds 'the("StatefulSet"; "db").spec.template.spec | [(.initContainers + .containers)[].name] == ["first", "postgres", "exporter"]
  and (.affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution | length == 2)'
holds 'the("NetworkPolicy"; "db").spec.ingress | map(select(.from[0].podSelector.matchLabels.app == "shop").ports[].port) == [5432]'

say "Helm refuses to take what belongs to an application"
k create configmap taken-config --from-literal HOST=db
helm_refuses "the ConfigMap taken-config belongs to something else" install taken "$chart"
k create secret generic mine-role-shop --from-literal password=word
helm_refuses "the Secret mine-role-shop exists" install mine "$chart" --set roles.shop.login=true

say "hostile values stay text"
h install db "$chart" --values "$hostile" --no-hooks >/dev/null
variables=$(k get configmap db-env -o json | jq .data)
text='a: b" '\'' # {{ fail 1 }} $(SCOPE) $$ `id` \ <é> %p '
same "a variable" "$(jq -r .NO <<<"$variables")" "$text"
same "a parameter" "$(field configmap/db-files '.data.agent\.json' | jq -r .postgresql.parameters.log_line_prefix)" "$text"
jq -e '.NOTE == "first\n---\nkind: Secret\t\u001b" and .LARGE == "10000000"' <<<"$variables" >/dev/null || die "$variables"

say "passwords survive an upgrade and an uninstall, and differ between releases"
passwords() { field "secret/$1-passwords" .data | jq -r '.[]'; }
first=$(passwords db)
h upgrade db "$chart" --reset-values --no-hooks >/dev/null
same "after an upgrade" "$(passwords db)" "$first"
said=$(h template db "$chart" --show-only templates/passwords.yaml | k apply -f - 2>&1) && die "helm template has replaced the passwords"
[[ $said = *immutable* ]] || die "$said"
h uninstall db >/dev/null
h install db "$chart" --no-hooks >/dev/null
same "after an uninstall" "$(passwords db)" "$first"
h install other "$chart" --no-hooks >/dev/null
same "different passwords" "$({ passwords db && passwords other; } | sort -u | wc -l)" 6

helm_refuses "the cluster db can't be renamed to orders" upgrade db "$chart" --set fullnameOverride=orders

say "a node has no rights beyond its own cluster"
account=db
may() { k auth can-i --as "system:serviceaccount:$namespace:$account" "$@" || true; }
same "own lock" "$(may patch configmap/db-leader)" yes
same "own Pod" "$(may patch pod/db-0)" yes
for wish in "patch configmap/other-leader" "patch configmap/db-env" "delete configmap/db-leader" "patch pod/other-0" "delete pod/db-0" "get secrets"; do
  same "$wish" "$(may "${wish% *}" "${wish#* }")" no
done

say "only the Pods that face no client can evict others, and they change none"
for row in db:no db-router:no db-watch:yes; do
  account=${row%:*}
  same "an eviction by $account" "$(may create pods --subresource eviction)" "${row#*:}"
done
for account in db-router db-watch; do
  for wish in "patch pod/db-0" "delete pod/db-0" "patch configmap/db-leader" "get secrets"; do
    same "$wish by $account" "$(may "${wish% *}" "${wish#* }")" no
  done
done
holds '[.[] | select(.spec.template.spec.serviceAccountName == "db-watch").spec.template.spec.containers[].command[1]] == ["watch"]'

say "a router that the user has not asked for does not bypass new rules of pg_hba"
helm_refuses "router.settings.access" upgrade db "$chart" --set 'settings.postgresql.pg_hba={hostssl all app 10.1.0.0/16 md5}'

say "an upgrade adds no options to a URI of chart 0.5 whose server would refuse them"
k create secret generic pooled-role-shop --from-literal={router-uri,router-transaction-uri}='postgresql://old?sslmode=require'
k label secret pooled-role-shop cluster-name=pooled
has_timeouts() { # has_timeouts ARGUMENT…: prints the answer for each of the two keys
  h upgrade --install pooled "$chart" --no-hooks --set roles.shop.login=true,router.pooling=true "$@" >/dev/null
  h get hooks pooled | sed -n 's/^data: //p' | jq '.["router-uri", "router-transaction-uri"] | @base64d | contains("tcp_user_timeout")' | xargs
}
same "timeouts" "$(has_timeouts)" "true false"
same "timeouts with router.image" "$(has_timeouts --set router.image=old)" "false false"

say "the rollout can replace only the nodes of its own cluster"
account=db-rollout
same "own Pod" "$(may delete pod/db-0)" yes
for wish in "delete pod/other-0" "create pods" "patch statefulset/db" "delete pvc/data-db-0" "patch pvc/data-other-0" "patch configmap/db-env" "get secrets"; do
  same "$wish" "$(may "${wish% *}" "${wish#* }")" no
done
