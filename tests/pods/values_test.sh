#!/usr/bin/env bash
# values_test.sh BUILD_DIR: roles, certificates, the router and volumes of the chart, in a namespace with a quota. No change here may restart a Pod.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
in_cluster 1
cd "${CLUSTER:?}"

# The kubelet updates mounted files at once when a Pod changes, and otherwise after a minute or two.
refresh_files() { k annotate pods --all --overwrite "refreshed=$RANDOM" >/dev/null; }
use_certificate() {
  make_certificate "$1" "db.$namespace.svc" "db-router.$namespace.svc"
  k create secret tls certificate --cert "$1.crt" --key "$1.key" --dry-run=client -o json | k apply -f - >/dev/null
}
ask() { k exec db-0 -- psql -XAtq "$1" -c "$2"; } # ask URI SQL
says() { [ "$(ask "$1" "$2")" = "$3" ]; }
starts() { field pods '.items[?(@.metadata.labels.role)].status.containerStatuses[*].containerID' && query "SELECT pg_postmaster_start_time()"; }

say "install"
k create quota all --hard limits.cpu=20,limits.memory=20Gi
k create secret generic own --from-literal 'password=my own'
use_certificate first
cat >values.yaml <<'END'
nodes: 2
router: {enabled: false}
resources: {requests: {cpu: 100m, memory: 256Mi}, limits: {cpu: 2, memory: 256Mi}}
walVolume: {enabled: true, size: 1Gi}
tls: {secretName: certificate}
sidecars:
  - name: side
    image: spilo-appliance:latest
    imagePullPolicy: IfNotPresent
    command: [bash, -c, "trap exit TERM; sleep infinity & wait"]
    resources: {limits: {cpu: 100m, memory: 32Mi}}
    volumeMounts: [{name: memory, mountPath: /dev/shm}]
roles:
  app: {}
  'O''Neil "x"': {memberOf: [readers]}
  reports: {passwordSecret: own}
  readers: {login: false}
databases:
  app: {owner: app, initialSql: CREATE TABLE first AS SELECT 1}
  a/b c: {owner: 'O''Neil "x"', extensions: [pg_trgm], initialSql: "CREATE TABLE t AS SELECT '$(SCOPE) {{ x }}' AS text"}
END
h install db "$chart" --values values.yaml --wait --timeout 10m >/dev/null
await 300 is_whole 2
before=$(starts)
await 60 says "$(secret_of db-role-app uri)" "TABLE first" 1
await 60 says "$(secret_of db-role-o-neil-x uri)" "SELECT user, text, similarity('a', 'a') FROM t" 'O'\''Neil "x"|$(SCOPE) {{ x }}|1'
await 60 says "host=db user=reports password='my own' dbname=postgres" "SELECT 1" 1
same "the sidecar's psql" "$(k exec db-0 -c side -- psql -XAtc 'SELECT 1')" 1
for pod in db-0 db-1; do
  same "the WAL of $pod" "$(k exec "$pod" -- stat -L -c %m /home/postgres/pgdata/pgroot/data/pg_wal/.)" /home/postgres/pgwal
done

say "files that are larger than the memory"
k exec db-0 -- dd if=/dev/zero of=/tmp/export bs=1M count=300 oflag=dsync status=none
k exec db-0 -- rm /tmp/export
same "the size of /dev/shm" "$(k exec db-0 -- df -m --output=size /dev/shm | tail -n 1 | xargs)" 64

say "the router is switched on"
upgrade --set router.enabled=true,router.replicas=1
await 60 says "$(secret_of db-role-app router-uri)" "TABLE first" 1
same "the port of router-uri" "$(secret_of db-role-app router-uri | grep -o ':64..')" :6434
await 60 says "$(secret_of db-role-app router-read-uri)" "SELECT pg_is_in_recovery()" t
router_ports() { field service/db-router '.spec.ports[*].port'; }
same "the ports of a new router" "$(router_ports)" "6434 6435"

say "a release keeps its pooled ports"
upgrade --set router.pooling=true
h upgrade db "$chart" --values values.yaml --set router.enabled=true,router.replicas=1 --wait --timeout 10m >/dev/null
same "the ports" "$(router_ports)" "6434 6435 6432 6433"
await 60 says "$(secret_of db-role-app router-transaction-uri)" "TABLE first" 1

say "a password follows its Secret, and a rollback does not undo that"
old=$(secret_of db-role-app uri)
k patch secret db-role-app -p '{"stringData": {"password": "n@w: 100%"}}'
refresh_files
await 120 says "host=db user=app password='n@w: 100%'" "TABLE first" 1
! ask "$old" "SELECT 1" 2>/dev/null || die "the old password still works"
upgrade
for key in uri router-uri; do await 60 says "$(secret_of db-role-app $key)" "TABLE first" 1; done
h rollback db 2 --wait --timeout 10m >/dev/null
same "the password after a rollback" "$(secret_of db-role-app password)" "n@w: 100%"

say "a renewed certificate"
is_signed_by() { # is_signed_by NAME KEY
  k exec -i db-0 -- tee /tmp/ca.crt <"$1.crt"
  says "$(secret_of db-role-app "$2" | sed 's,=require,=verify-full\&sslrootcert=/tmp/ca.crt,')" "SELECT 1" 1
}
for key in uri router-uri; do await 60 is_signed_by first $key; done
use_certificate second
refresh_files
for key in uri router-uri; do await 120 is_signed_by second $key; done

say "new rules of pg_hba, a new database and a removed one"
h upgrade db "$chart" --values values.yaml --wait --timeout 10m --set-json 'settings.postgresql.pg_hba=["host all app all reject", "hostssl all all all md5"]' \
  --set 'databases.a/b c=null,databases.later.owner=reports' >/dev/null
is_rejected() { [[ $(ask "$(secret_of db-role-app uri)" "SELECT 1" 2>&1) = *"pg_hba.conf rejects"* ]]; }
await 60 is_rejected
await 120 answers "SELECT count(*) FROM pg_database WHERE datname IN ('a/b c', 'later')" 2
await 60 is_whole 2
same "containers and the start of the primary" "$(starts)" "$before"

say "a lost Secret is not replaced by another password"
k delete secret db-role-app
helm_refuses "the Secret db-role-app is gone" upgrade db "$chart" --reuse-values
say "done"
