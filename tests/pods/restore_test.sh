#!/usr/bin/env bash
# restore_test.sh BUILD_DIR: a release comes back from its bucket with the commands of the README, after its namespace was deleted.
# The S3 server is moto. HAProxy in front of it adds TLS, which pgBackRest needs.
set -euo pipefail
# shellcheck source=checks.sh
source "$(dirname "$0")/checks.sh"
# shellcheck source=../support/install.sh
source "$examples/../tests/support/install.sh"
[ -d "$s3_root" ] || missing_from_debian "the S3 server moto"
namespace=shop
in_cluster 1
cd "${CLUSTER:?}"
ln -s "$examples" examples

make_certificate s3 10.77.0.1
cat s3.crt s3.key >s3.pem
printf '%s\n' defaults ' mode http' ' timeout connect 5s' ' timeout client 1m' ' timeout server 1m' \
  'listen s3' ' bind 10.77.0.1:9443 ssl crt s3.pem' ' server moto 127.0.0.1:9000' >haproxy.cfg
PYTHONPATH=$s3_root/usr/lib/python3/dist-packages daemon moto /usr/bin/python3 -m moto.server -H 127.0.0.1 -p 9000
daemon haproxy haproxy -f haproxy.cfg
await 120 curl -sf -X PUT http://127.0.0.1:9000/backups

{
  k create secret generic bucket --from-literal AWS_ACCESS_KEY_ID=id --from-literal AWS_SECRET_ACCESS_KEY=secret --dry-run=client -o json
  k create secret generic authority --from-file s3.crt --dry-run=client -o json
} >my-secrets.yaml
cat >my-values.yaml <<'END'
nodes: 2
resources: {requests: {cpu: 100m}}
backups: {repository: s3://backups/spilo}
envSecret: bucket
env: {AWS_ENDPOINT: "https://10.77.0.1:9443", WALG_S3_CA_CERT_FILE: /authority/s3.crt}
extraVolumes: [{name: authority, secret: {secretName: authority}}]
extraVolumeMounts: [{name: authority, mountPath: /authority}]
roles: {shop: {}}
databases: {shop: {owner: shop, initialSql: CREATE TABLE orders AS SELECT 1 AS id}}
END
as_shop() { k exec db-0 -- psql -XAtq "$(secret_of db-role-shop uri)" -c "$1"; }
has_orders() { [ "$(as_shop "SELECT array_agg(id ORDER BY id) FROM orders")" = "$1" ]; }
has_backup() { k exec db-0 -- pgbackrest info | grep "full backup"; }
archive_order() {
  as_shop "INSERT INTO orders VALUES ($1)"
  await 120 answers "SELECT last_archived_wal >= '$(query "SELECT pg_walfile_name(pg_switch_wal())")' FROM pg_stat_archiver" t
}
restore=$(sed -n '/^### After the loss/,/^## /p' examples/kubernetes/README.md | awk '/^```/ { ++fences; next } fences == 1')
lose_and_restore() {
  kubectl delete namespace "$namespace"
  bash -exc "$restore" >/dev/null
  await 300 is_whole 2
  await 60 has_orders "$1"
}

say "a release with backups"
k apply -f my-secrets.yaml
h install db "$chart" -f my-values.yaml --wait --timeout 10m >/dev/null
await 300 has_backup
await 60 has_orders "{1}"
archive_order 2

say "the namespace is deleted"
lose_and_restore "{1,2}"
archive_order 3

say "the same commands work after a second loss"
lose_and_restore "{1,2,3}"

say "without volumes, Helm names the state that is left"
uninstall db
k delete pvc --all
said=$(h install db "$chart" -f my-values.yaml --set clone.release=db 2>&1) && die "the state was not noticed"
advice='`(kubectl [^`]*)`'
[[ $said =~ $advice ]] || die "$said"
eval "${BASH_REMATCH[1]}"

say "a plain install does not start empty, and names the value for a restore"
h install db "$chart" -f my-values.yaml --set nodes=1 --no-hooks >/dev/null
has_refused() { field pod/db-0 '.status.containerStatuses[0].lastState.terminated.message' | grep clone.release=db; }
await 120 has_refused

say "an upgrade with that value is the cure"
upgrade --set clone.release=db
await 120 has_orders "{1,2,3}"
say "done"
