#!/usr/bin/env bash
# s3_test.sh SOURCE_DIR BUILD_DIR: a backup, a clone and a restore with a repository in S3. The S3 server is moto. HAProxy in front of it adds TLS,
# which pgBackRest needs. The script ends with status 77 without moto (see install_newer in install.sh), and without root or sudo.
set -euo pipefail
# shellcheck source=../support/install.sh
source "$1/tests/support/install.sh"
[ -d "$s3_root" ] || missing_from_debian "the S3 server moto"
# shellcheck source=containers.sh
source "$1/tests/appliance/containers.sh"

start_network
start_etcd
export BACKUPS=$work/shared # only the certificate
mkdir "$BACKUPS"
openssl req -x509 -newkey rsa:2048 -nodes -keyout "$work/key.pem" -out "$BACKUPS/ca.pem" -days 3 -subj /CN=s3 -addext subjectAltName=DNS:10.77.0.3 \
  2>"$work/openssl.log"
cat "$BACKUPS/ca.pem" "$work/key.pem" >"$work/both.pem"
printf '%s\n' defaults ' mode http' ' timeout connect 5s' ' timeout client 1m' ' timeout server 1m' \
  'listen s3' " bind 10.77.0.3:9443 ssl crt $work/both.pem" ' server moto 127.0.0.1:9000' >"$work/haproxy.cfg"
PYTHONPATH=$s3_root/usr/lib/python3/dist-packages /usr/bin/python3 -m moto.server -H 127.0.0.1 -p 9000 >"$work/moto.log" 2>&1 &
haproxy -f "$work/haproxy.cfg" >"$work/haproxy.log" 2>&1 &
start_node() { # start_node NAME ADDRESS VARIABLE=VALUE…
  start_container "$1" "$2" 101:103 "$image" SCOPE=demo ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER=a PGPASSWORD_STANDBY=b \
    WAL_S3_BUCKET=backups AWS_ENDPOINT=https://10.77.0.3:9443 AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret \
    WALG_S3_CA_CERT_FILE=/backups/ca.pem "${@:3}"
}
make_bucket() { /usr/bin/python3 -c 'from urllib.request import *; urlopen(Request("http://127.0.0.1:9000/backups", method="PUT"))'; }
until_true 90 make_bucket

say "a bucket that does not exist stops the container"
start_node bad 10.77.0.20 SCOPE=bad WAL_S3_BUCKET=missing
start_node n1 10.77.0.11
until_true 90 ended bad
logged bad '^error: WAL_S3_BUCKET: the repository s3://missing/spilo/bad/pgbackrest does not answer' || die "no sentence about WAL_S3_BUCKET"

say "the first backup"
until_true 90 at_least n1 1 'full '
query n1 "CREATE TABLE precious AS SELECT generate_series(1, 1000) AS id"
moment=$(query n1 "SELECT clock_timestamp()")
query n1 "DROP TABLE precious"
query n1 "CREATE TABLE kept AS SELECT 7 AS id"
query n1 "SELECT pg_switch_wal()" >/dev/null
until_true 90 answers n1 "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'" 0

say "a clone shows the moment before a table was dropped, and a node that lost its volume restores everything"
kill_container n1
until_true 90 ended n1
rm -rf "$work/n1.volume"
start_node n1 10.77.0.11
start_node c1 10.77.0.13 SCOPE=copy CLONE_METHOD=CLONE_WITH_PGBACKREST CLONE_SCOPE=demo CLONE_TARGET_TIME="$moment"
until_true 120 answers n1 "SELECT id FROM kept" 7
until_true 120 row c1 c1 'Leader.*running'
answers c1 "SELECT count(*) FROM precious" 1000 || die "the clone lacks the table"
