#!/usr/bin/env bash
# chart_test.sh BUILD_DIR: what Helm alone can tell of the chart. It needs no cluster and no rights.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
# shellcheck source=../support/install.sh
source "$examples/../tests/support/install.sh"
helm=$(kubernetes_program helm) || missing_from_conda Helm
export KUBECONFIG=/dev/null

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
usual=$(dirname "$0")/usual.yaml

"$helm" lint --strict --quiet "$chart"
"$helm" lint --strict --quiet "$chart" --values "$usual"

# refused VALUES TEXT [RELEASE]: Helm refuses these values with a message that has TEXT.
refused() {
  local said
  ! said=$("$helm" template "${3:-db}" "$chart" --set "$1" 2>&1) || die "$1 was accepted"
  [[ $said = *"$2"* ]] || die "the refusal of $1 does not say '$2': $said"
}
refused nodes=0 nodes
refused nodes=16 nodes
refused nodes=three nodes
refused replicas=3 replicas
refused synchronousMode=maybe synchronousMode
refused volume.size=10 size
refused user=0 user
refused "image=a b" image
refused "parameters.a b=1" "a b"
refused parameters.work_mem.deep=1 work_mem
refused spread.zones=always zones
refused backups.repository=ftp://host/path repository
refused backups.schedule=nightly schedule
refused backups.repository=s3://bucket,backups.claim=shared "keep one of them"
refused "backups.claim=shared,clone.release=old,clone.time=2026-05-06 07:08:00" time
refused clone.release=old "set backups.repository or backups.claim"
refused clone.release=old,clone.host=old "keep one of them"
refused "backups.claim=shared,clone.release=db,clone.time=2026-05-06 07:08:00+00" backups.suffix
refused "clone.time=2026-05-06 07:08:00+00" "without clone.release"
refused env.SCOPE=other "is set by the chart"
refused env.PATRONI_SITE=a "all nodes into one zone"
refused env.AWS_SECRET_ACCESS_KEY=key envSecret
refused env.PGPASSWORD_SUPERUSER=word passwordSecret
refused nodes=3 "begin it with a letter" 1db
refused fullnameOverride=a.b "use no dot"
refused podLabels.role=database "has the label role"
refused service.type=Public type
refused router.settings.listen=all listen
refused roles.postgres.login=true "can't be declared"
refused roles.shop.password=word password
refused roles.a_b.login=true,roles.a-b.login=true "would share the Secret db-role-a-b"
refused passwordSecret=own,roles.shop.login=true "another password each time"
refused databases.app.owner=app roles.app.login
refused clone.suffix=-2 "without clone.release"

# has VALUES LINE…: the variables of the image have these lines.
has() {
  local line variables
  variables=$("$helm" template db "$chart" --namespace shop --set "$1" --show-only templates/environment.yaml)
  for line in "${@:2}"; do [[ $variables = *"$line"* ]] || die "$1 does not give $line: $variables"; done
}
has backups.repository=s3://b/p/,backups.retain=0 '"WALG_S3_PREFIX": "s3://b/p/shop-db"' '"BACKUP_NUM_TO_RETAIN": "0"'
has backups.repository=azure://c,clone.release=db,clone.namespace=old '"CLONE_WALG_AZ_PREFIX": "azure://c/old-db"'
has env.AWS_WEB_IDENTITY_TOKEN_FILE=/token '"AWS_WEB_IDENTITY_TOKEN_FILE": "/token"'
has synchronousMode=false '\"dcs\":{\"synchronous_mode\":false}'
has nodes=2 '\"dcs\":{}'
has nodes=3 '\"dcs\":{\"silence_timeout\":\"500ms\"}'
has settings.silence_timeout=0 '\"dcs\":{\"silence_timeout\":0}'
has backups.repository=s3://b,clone.release=db '"CLONE_IN_PLACE": "true"' '"CLONE_WALG_S3_PREFIX": "s3://b/shop-db"'
has backups.repository=s3://b,backups.suffix=-3,clone.release=db,clone.suffix=-2 '"WALG_S3_PREFIX": "s3://b/shop-db-3"' \
  '"CLONE_WALG_S3_PREFIX": "s3://b/shop-db-2"'
has backups.claim=shared,backups.suffix=-2,clone.release=db '"WAL_BUCKET_SCOPE_SUFFIX": "-2"' '"CLONE_WAL_BUCKET_SCOPE_SUFFIX": ""'
has nameOverride=pg '"SCOPE": "db-pg"'
has fullnameOverride=orders '"SCOPE": "orders"' '\"scope_label\":\"cluster-name\"'

# shows TEMPLATE VALUES TEXT…
shows() {
  local text objects
  objects=$("$helm" template db "$chart" --set "$2" --show-only "templates/$1")
  for text in "${@:3}"; do [[ $objects = *"$text"* ]] || die "$2 does not give $text: $objects"; done
}
shows nodes.yaml resources.limits.memory=1.5Gi 'sizeLimit: "384Mi"'
shows nodes.yaml resources=null 'sizeLimit: "1024Mi"'
for template in nodes.yaml router.yaml; do
  shows $template router.enabled=true "{name: PATRONI_SITE, valueFrom: {fieldRef: {fieldPath: \"metadata.labels['topology.kubernetes.io/zone']\"}}}"
done
shows files.yaml roles.readers.login=false,databases.shop.initialSql=SELECT '\"readers\":{\"login\":false}' '\"initial_sql\":\"SELECT\"'
shows files.yaml roles.gone=null '\"roles\":{}'
shows roles.yaml roles.shop.login=true "immutable: true"
shows roles.yaml "roles.O'Neil x.login=true" '"name":"db-role-o-neil-x"' "\"user\":\"$(printf "O'Neil x" | base64)\""

say "a new release has the router, unless that needs more values"
has_router() { [[ $("$helm" template db "$chart" --set "$1") = *"kind: Deployment"* ]] && echo yes || echo no; }
rules='settings.postgresql.pg_hba={hostssl all app 10.1.0.0/16 md5}'
for values in nodes=1 "${rules/10.1.0.0\/16/all}" "$rules,router.settings.access={hostssl all app 10.1.0.0/16 md5}"; do
  same "a router with $values" "$(has_router "$values")" yes
done
for values in router.enabled=false "$rules" passwordSecret=own env.STANDBY_HOST=other parameters.ssl=off; do
  same "a router with $values" "$(has_router "$values")" no
done

say "the routers avoid each other on machines without zones, too"
routers=$("$helm" template db "$chart" --show-only templates/router.yaml)
jq -es '(.[1].podAntiAffinity[][0].podAffinityTerm | select(.topologyKey == "kubernetes.io/hostname").labelSelector.matchLabels) == .[0].labels' \
  <(sed -nE 's/^ {4,6}(metadata|affinity): //p' <<<"$routers") >/dev/null || die "$routers"

say "each URI has timeouts, and leads where its role can log in"
uri_is() { # uri_is VALUES KEY PATTERN
  local uri
  uri=$("$helm" template db "$chart" --set "$1" --show-only templates/roles.yaml | sed -n 's/^data: //p' | tail -n 1 | jq -r ".[\"$2\"] | @base64d")
  # shellcheck disable=SC2053
  [[ $uri = $3 ]] || die "$1 gives the $2 $uri"
}
direct='*@db.default.svc:5432/*tcp_user_timeout=*target_session_attrs=primary'
uri_is roles.shop.login=true uri '*@db-router.default.svc:6434/*tcp_user_timeout=*'
uri_is roles.shop.login=true router-read-uri '*:6435/*tcp_user_timeout=*'
uri_is roles.shop.login=true,router.enabled=false uri "$direct"
uri_is roles.shop.replication=true uri "$direct"
uri_is 'roles.shop.memberOf={z},roles.z.login=false,roles.z.memberOf={pg_read_server_files}' uri "$direct"

say "the pooled ports are a choice"
routed() { "$helm" template db "$chart" --set "router.enabled=true,networkPolicy.enabled=true,roles.shop.login=true,$1"; }
objects=$(routed router.settings.pool_size=5,router.service.nodePort=30000)
for text in '\"pooling\": false' '"nodePort":30000,"port":6434' '{port: 6435}' 'containerPort: 6434' router-read-uri; do
  [[ $objects = *"$text"* ]] || die "a router without pooling lacks $text: $objects"
done
! grep -E '\b643[23]\b|router-transaction-uri' <<<"$objects" || die "a pooled port is left"
objects=$(routed router.pooling=true,router.service.nodePort=30000)
for text in '\"pooling\": true' '"nodePort":30000,"port":6432' '{port: 6433}' '{port: 6434}' router-transaction-uri; do
  [[ $objects = *"$text"* ]] || die "a router with pooling lacks $text: $objects"
done

say "the nodes and the rollout derive the same login"
shows nodes.yaml nodes=3 '{name: RESTAPI_LOGIN, value: "true"}'
shows rollout.yaml passwordSecret=own 'secretRef: {name: "own"}'

shows rollout.yaml nodes=3 'serviceAccountName: db.spilo-check' # Helm would delete the account db-check of another release

say "a change that needs no restart leaves the Pods alone"
nodes() { "$helm" template db "$chart" --set "$1" --show-only templates/nodes.yaml | sed -n '/^  template:/,$p'; }
same "the template of the Pods" "$(nodes router.enabled=false,roles.readers.login=false,databases.shop.owner=readers,parameters.work_mem=8MB,settings.ttl=20)" \
  "$(nodes nodes=3)"

say "--reuse-values knows only the defaults of chart 0.3"
cp -r "$chart" "$work/reused"
cat >"$work/reused/values.yaml" <<'END'
{image: "spilo-appliance:latest", imagePullPolicy: IfNotPresent, imagePullSecrets: [], nodes: 3, synchronousMode: "", settings: {}, parameters: {},
 volume: {size: 10Gi, storageClass: ""}, resources: {requests: {cpu: 250m, memory: 1Gi}, limits: {memory: 1Gi}},
 spread: {machines: preferred, zones: preferred}, nodeSelector: {}, tolerations: [], priorityClassName: "", user: 101, group: 103, passwordSecret: "",
 backups: {repository: "", claim: "", schedule: "0 1 * * *", retain: 5}, clone: {release: "", namespace: "", time: "", host: ""},
 monitoring: {enabled: false, labels: {}, manualUrl: ""}, env: {}, envSecret: ""}
END
for values in nodes=3 router.enabled=true,walVolume.enabled=true,networkPolicy.enabled=true,serviceAccount.create=false,tls.secretName=own; do
  render() { # without the checksum of the values
    "$helm" template db "$1" --set "passwordSecret=own,backups.repository=s3://b,clone.release=db,$values" | sed -E 's/\b[0-9a-f]{10}\b//g'
  }
  diff <(render "$chart") <(render "$work/reused" || echo failed)
done

say "as a dependency, the chart leaves the release's name to its parent"
make_parent "$work/shop"
"$helm" lint --strict --quiet "$work/shop" --set spilo.enabled=true
objects=$("$helm" template shop "$work/shop" --set spilo.enabled=true)
[[ $objects = *'serviceName: shop-spilo-pods'* && $objects != *'"name":"shop"'* ]] || die "$objects"
same "our objects if the chart is disabled" "$("$helm" template shop "$work/shop" --set spilo.enabled=false | grep -c charts/spilo)" 0
chart=$work/shop refused spilo.passwordSecret=own,spilo.enabled=true "set fullnameOverride to db"
echo 'dependencies: [{name: spilo, version: ">0.0.0"}, {name: spilo, version: ">0.0.0", alias: second}]' >"$work/two"
sed -i -e "/^dependencies/{r $work/two" -e 'd}' "$work/shop/Chart.yaml"
[[ $("$helm" template shop "$work/shop") = *'serviceName: shop-second-pods'* ]] || die "an alias has no cluster of its own"
chart=$work/shop refused spilo.fullnameOverride=one,second.fullnameOverride=one "would both run the cluster one"
