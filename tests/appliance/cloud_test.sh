#!/usr/bin/env bash
# cloud_test.sh SOURCE_DIR BUILD_DIR: a backup and a restore with a repository in the object stores of Azure and Google. cloud_server.py simulates
# both stores.
set -euo pipefail
# shellcheck source=containers.sh
source "$1/tests/appliance/containers.sh"

start_network
start_etcd
export BACKUPS=$work/shared # the certificate, the keys, and a pgBackRest that connects to this machine
mkdir -p "$BACKUPS/bin"
openssl req -x509 -newkey rsa:2048 -nodes -keyout "$work/key.pem" -out "$BACKUPS/ca.pem" -days 3 -subj /CN=cloud \
  -addext subjectAltName=DNS:10.77.0.3,IP:10.77.0.3 2>"$work/openssl.log"
cat "$BACKUPS/ca.pem" "$work/key.pem" >"$work/both.pem"
/usr/bin/python3 "$1/tests/appliance/cloud_server.py" 10.77.0.3 9443 "$work/both.pem" >"$work/cloud.log" 2>&1 &
key=$(openssl rsa -in "$work/key.pem" -traditional 2>>"$work/openssl.log" | awk '{ printf "%s\\n", $0 }')
echo '{"type": "service_account", "client_email": "a@b", "private_key": "'"$key"'", "token_uri": "https://10.77.0.3:9443/token"}' >"$BACKUPS/google.json"
cat >"$BACKUPS/bin/pgbackrest" <<'PROGRAM'
#!/bin/sh
case $* in *--version* | version*) exec /usr/bin/pgbackrest "$@" ;; esac
if grep -q '^repo1-type=gcs' /dev/shm/spilo/pgbackrest.conf; then
  exec /usr/bin/pgbackrest --repo1-gcs-endpoint=10.77.0.3:9443 "$@"
fi
exec /usr/bin/pgbackrest --repo1-storage-host=10.77.0.3 --repo1-storage-port=9443 "$@"
PROGRAM
chmod 755 "$BACKUPS/bin/pgbackrest"
start_node() { # start_node NAME ADDRESS VARIABLE=VALUE…
  start_container "$1" "$2" 101:103 "$image" SCOPE="$1" ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER=a PGPASSWORD_STANDBY=b \
    PATH=/backups/bin:/usr/bin:/usr/sbin WALG_S3_CA_CERT_FILE=/backups/ca.pem "${@:3}"
}
azure() { start_node azure 10.77.0.11 WALG_AZ_PREFIX=azure://container/path AZURE_STORAGE_ACCOUNT=a AZURE_STORAGE_ACCESS_KEY=a2V5; }
google() { start_node google 10.77.0.12 WAL_GS_BUCKET=bucket GOOGLE_APPLICATION_CREDENTIALS=/backups/google.json; }

say "the first backups"
azure
google
for node in azure google; do
  until_true 120 logged "$node" 'the full backup is complete'
  query "$node" "CREATE TABLE kept AS SELECT 7 AS id"
  query "$node" "SELECT pg_switch_wal()" >/dev/null
  until_true 90 answers "$node" "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'" 0
done

say "nodes that lost their volumes restore everything"
for node in azure google; do
  kill_container "$node"
  until_true 90 ended "$node"
  rm -rf "$work/$node.volume"
  "$node"
done
for node in azure google; do until_true 120 answers "$node" "SELECT id FROM kept" 7; done
