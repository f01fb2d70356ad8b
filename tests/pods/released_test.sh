#!/usr/bin/env bash
# released_test.sh BUILD_DIR: releases of the charts 0.3, 0.5 and 0.6 upgrade in place. All charts use the image of this build.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
in_cluster 1
cd "${CLUSTER:?}"
released_chart old b4a4e7db
identity() { field pvc '.items[*].metadata.uid' && field secret/db-passwords .data && query "SELECT system_identifier FROM pg_control_system()"; }

say "install chart 0.3; an application has its data in one of the ConfigMaps"
h install db old --set resources=null,synchronousMode=quorum,settings.ttl=20,parameters.work_mem=7MB,parameters.max_connections=77 \
  --wait --timeout 10m >/dev/null
await 300 is_whole 3
k patch configmap db-config -p '{"data": {"HOST": "db"}}'
start_client
before=$(identity)

say "upgrade"
helm_refuses "upgrade without router.enabled first" upgrade db "$chart" --reuse-values --set router.enabled=true
upgrade --set roles.app.login=true
await 300 is_whole 3
await 60 goes_on "$(rows)"
same "volumes, passwords and the database" "$(identity)" "$before"
same "lost rows" "$(lost_rows)" 0
same "Pods of the new chart" "$(k get pods -l cluster-name=db -o json | jq '[.items[].spec.volumes[] | select(.name == "files")] | length')" 3
same "parameters" "$(query "SELECT current_setting('work_mem'), current_setting('max_connections')")" "7MB|77"
same "the ttl" "$(k exec db-0 -- spiloctl show-config -f json | jq .ttl)" 20
await 60 answers "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'" 2
same "the password of app" "$(secret_of db-role-app password)" "$(secret_of db-passwords PGPASSWORD_APP)"
k exec db-0 -- psql -XAt "$(secret_of db-role-app uri)" -c "SELECT user"
k delete pod client

say "the commands of the notes delete the cluster, and nothing else"
commands=$(h get notes db | grep ' delete ')
uninstall db
eval "$commands"
same "what is left" "$(k get pvc,secret,configmap -o name | xargs)" "configmap/db-config configmap/kube-root-ca.crt"

say "a release of chart 0.5 keeps its addresses until the router is switched on"
released_chart last 05f38def
k delete configmap db-config
values=(--set "nodes=2,resources=null,roles.app.login=true")
h install db last "${values[@]}" --wait --timeout 10m >/dev/null
uri=$(secret_of db-role-app uri)
h upgrade db "$chart" "${values[@]}" --wait --timeout 10m >/dev/null
same "the uri" "$(secret_of db-role-app uri)" "$uri"
same "routers" "$(k get deployments -o name)" ""
upgrade --set router.enabled=true
[[ $(secret_of db-role-app uri) = *@db-router.*tcp_user_timeout* ]] || die "the uri does not lead to the router"
for address in "$uri" "$(secret_of db-role-app uri)"; do await 60 k exec db-0 -- psql "$address" -c "SELECT 1"; done
commands=$(h get notes db | grep ' delete ')
uninstall db
eval "$commands"

say "the routers of chart 0.6 refuse no login during its upgrade"
released_chart routed 307807c3
h install db routed "${values[@]}" --set router.enabled=true --wait --timeout 10m >/dev/null
run_client PGPASSWORD_APP <<SCRIPT
export PGPASSWORD=$(secret_of db-role-app password) # a declared role has its own Secret
export PGHOST=db-router PGPORT=6434 PGUSER=app PGDATABASE=postgres PGCONNECT_TIMEOUT=120
while sleep 0.5; do psql -Xc '' && echo admitted; done
SCRIPT
logins() { k logs client | grep -c admitted || true; }
logs_in() { [ "$(logins)" -gt "$1" ]; }
await 300 logs_in 0
upgrade --set env.NOTE=new
await 120 logs_in "$(logins)"
# The Service can lead to a router that has just closed its port, which is no refusal of the login.
same "refused logins" "$(k logs client | sed -n '/admitted/,$p' | grep FATAL || true)" ""
k delete pod client
uninstall db

say "a dependency keeps its name, and a new one leaves that name to its parent"
make_parent shop
install() { h upgrade --install "$1" shop --set "replicaCount=0,spilo.nodes=1,spilo.resources.requests.cpu=10m${2:-}" --wait --timeout 10m >/dev/null; }
install shop ,spilo.enabled=true
await 120 answers "SELECT pg_is_in_recovery()" f shop-spilo
h uninstall shop >/dev/null
rm -r shop/charts/spilo
cp -r old shop/charts/spilo
install orders
await 120 query "CREATE TABLE precious AS SELECT 7" orders
rm -r shop/charts/spilo
cp -r "$chart" shop/charts/spilo
install orders ,spilo.enabled=true
await 120 answers "TABLE precious" 7 orders
say "done"
