#!/usr/bin/env bash
# doctor.sh BIN: plants the mistakes that `spiloctl doctor` must find on a real cluster, and then corrects them.
# Exit status 77 (skipped): the machine is a set of namespaces, which need root or sudo.
set -uo pipefail
source "$(dirname "$0")/../support/skip.sh"
as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo -n)
"${as_root[@]}" unshare --net --mount --pid --fork true || machine_lacks "root or kernel namespaces"
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/appliance/namespaces.sh"

# This machine has its own /run and /etc.
mount -n -t tmpfs -o mode=755 tmpfs /run && mkdir -p /run/systemd/system /run/etc/{chrony/conf.d,systemd/system/multi-user.target.wants} &&
  cp -a /etc/{passwd,group,ld.so.cache,alternatives} /run/etc && mount -n --bind /run/etc /etc || exit 1
printf '127.0.0.1 localhost\n10.77.0.3 db.test\n' >/etc/hosts
start_network

BIN=$1 STORE=etcd TTL=30 RETRY_TIMEOUT=10 TMPDIR=/run NETWORK_OF_NODES=all WAL_SEGMENT_MB=1 SCENARIO=doctor
REPLICATION_PASSWORD='change-me-seKret'
source "$here/../../examples/cluster.sh"
source "$here/checks.sh"
node_host() { echo 10.77.0.3; }
store_start() { work=$WORK start_etcd; }
store_section() { echo "etcd3: {host: '10.77.0.3:2379'}"; }
PORT_HOST[2379]=10.77.0.3

ctl() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" "$@" </dev/null; }
add() { for node in "$@"; do "$here/../manual/merge_yaml.py" "$WORK/$node.yml" <<<"$YAML"; done; }
examine() { FOUND=$(ctl doctor -f tsv); STATUS=$?; }
has() { grep -qP "^$1\t${LEVEL:-(problem|advice)}\t${2:-}\t.*${3:-}" <<<"$FOUND"; } # has CODE [MEMBER [TEXT]]
gets() { examine && has "$@"; }
finds() { check "it finds $*" has "$@"; }
stop_node() { node_kill "$1" TERM && node_gone "$1"; }

say "== mistakes"
cluster_create n1 n2
export HOME=$WORK # libpq looks for certificates there
mount -n -t tmpfs -o "size=200m,uid=$(as_user id -u)" tmpfs "$WORK/n2"
printf 'maxslewrate 1000\nconfdir /etc/chrony/conf.d\n' >/etc/chrony/chrony.conf
echo 'maxslewrate 50000' >/etc/chrony/conf.d/fast.conf
touch /etc/systemd/system/multi-user.target.wants/postgresql@15-main.service
YAML="restapi: {allowlist: [10.77.0.3]}" add n1 n2
YAML="postgresql: {backup_status: $WORK/backup.json, parameters: {archive_mode: 'on', archive_command: 'test -f %p'}}
bootstrap: {dcs: {postgresql: {parameters: {wal_level: logical}}}}" add n1
YAML="guard: false
postgresql: {connect_address: 'db.test:${PG_PORT[n2]}', pg_hba: ['host all,replication all samenet trust'],
  parameters: {synchronous_commit: local, fsync: 'off', full_page_writes: 'off'}}" add n2
echo '{"problem": "the repository is full"}' >"$WORK/backup.json"
node_start n1
need "a leader" soon leader_is n1
node_start n2
need "a replica" soon replicas_stream

cmp=$(command -v cmp)
mount -n --bind /dev/null "$cmp"
chrt --other -p 0 "$(guard_pid n1)"
sql n1 "SELECT pg_create_physical_replication_slot('barman')" >/dev/null
sql n1 "CREATE ROLE \"Bulk load\"; ALTER ROLE \"Bulk load\" IN DATABASE postgres SET synchronous_commit = off"
mkdir "$WORK/wal"
PGPASSWORD=$REPLICATION_PASSWORD "$PG_BIN/pg_receivewal" -n -D "$WORK/wal" -d "host=10.77.0.3 port=${PG_PORT[n1]} user=replicator application_name=n2" &
impostor=$!
ctl edit-config -q --force -p 'archive_command=AWS_SECRET_ACCESS_KEY=seKret test -f %p' -p work_mem=16MB
check "edit-config names an unknown key" grep -F 'colour: unknown key' <(ctl edit-config -q --force -s colour=blue 2>&1)
for change in "work_mem = '64MB'" 'max_connections = 150' "temp_buffers = '16MB'"; do sql n1 "ALTER SYSTEM SET $change"; done
fallocate -l $(($(df -B1 --output=avail "$WORK/n2" | tail -1) - 15000000)) "$WORK/n2/filler"

check "it finds alter-system" soon gets alter-system n1 'work_mem, and overrides'
check "it finds standby-name" soon gets standby-name n1
ctl doctor
check "problems give 4" test "$STATUS" = 4
check "no finding has a secret" test "${FOUND/seKret/}" = "$FOUND"
finds synchronous-mode
finds unknown-setting '' colour
finds alter-system n1 "max_connections, but the agent's value overrides"
check "ALTER SYSTEM alone is no conflict" test "${FOUND/temp_buffers/}" = "$FOUND"
finds synchronous-commit n1 'Bulk load.* IN DATABASE postgres'
finds synchronous-commit n2 local
for code in unlisted-slot distribution-service guard-priority clock-slew system-tools store-members store-open store-tls \
  rest-authentication rest-tls postgres-tls example-password hba-superuser backup restore-command; do finds "$code" n1; done
for code in guard-off host-name fstab disk-space fsync full-page-writes hba-trust wal-archive; do finds "$code" n2; done
kill "$impostor"
sql n1 "SELECT pg_drop_replication_slot('barman')" >/dev/null
rm "$WORK/n2/filler"

check "a few clients are no finding" test "${FOUND/max-connections/}" = "$FOUND"
"$PG_BIN/pgbench" -n -c 38 -T 900 -f <(echo '\sleep 1 s') "$(conninfo n1)" >/dev/null 2>&1 &
crowd=$!
check "it finds max-connections" soon gets max-connections n1 'of the 47 connections'
kill "$crowd"

ctl edit-config -q --force -s "slots={$(printf 's%s: {type: physical},' {1..10})}"
check "it finds too-few-slots" soon gets too-few-slots n1
YAML="tags: {nostream: true}" add n2
node_kill n2 HUP
ctl edit-config -q --force -s slots=null -s 'slots.reports={type: logical, database: postgres, plugin: pgoutput}'
check "it finds slot-copy" soon gets slot-copy n2 reports
YAML="tags: {nostream: false}" add n2

stop_node n2
ctl edit-config -q --force -s synchronous_mode=quorum -s postgresql.use_slots=false -s pause=true
examine
for code in synchronous-standby use-slots paused; do finds "$code"; done
LEVEL=not_checked finds member n2

say "== corrections"
ctl edit-config -q --force -s synchronous_mode_strict=false -s postgresql.use_slots=true -p archive_command=null -s colour=null
sql n1 'ALTER SYSTEM RESET ALL'
ctl resume --wait
sql n1 "ALTER ROLE \"Bulk load\" IN DATABASE postgres RESET synchronous_commit;
  ALTER ROLE replicator PASSWORD 'seKret'"
stop_node n1
umount -n "$cmp"
rm /etc/systemd/system/multi-user.target.wants/* /etc/chrony/conf.d/*
printf 'tmpfs %s tmpfs defaults\n' /run "$WORK/n2" >/etc/fstab
echo "{\"last\": $EPOCHSECONDS}" >"$WORK/backup.json"
http POST 2379 /v3/auth/user/add '{"name": "root", "password": "seKret"}'
http POST 2379 /v3/auth/user/grant '{"user": "root", "role": "root"}'
http POST 2379 /v3/auth/enable '{}'
as_user openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node -addext subjectAltName=IP:10.77.0.3 \
  -keyout "$WORK/key" -out "$WORK/crt" 2>/dev/null
for node in n1 n2; do
  YAML="guard: true
etcd3: {username: root, password: seKret}
ctl: {cacert: $WORK/crt}
restapi: {certfile: $WORK/crt, keyfile: $WORK/key, authentication: {username: spilo, password: seKret}}
postgresql:
  connect_address: 10.77.0.3:${PG_PORT[$node]}
  backup_status: $WORK/backup.json
  authentication:
    superuser: {sslmode: verify-ca, sslrootcert: $WORK/crt}
    replication: {password: seKret, sslmode: verify-ca, sslrootcert: $WORK/crt}
  pg_hba: ['hostssl all,replication all samenet scram-sha-256', hostssl all all 0.0.0.0/0 md5 clientcert=verify-full,
    host all postgres all reject, hostssl all all all scram-sha-256]
  recovery_conf: {restore_command: 'cp $WORK/archive/%f %p'}
  parameters: {ssl: 'on', ssl_cert_file: $WORK/crt, ssl_key_file: $WORK/key, archive_mode: 'on', archive_command: 'test -f %p', synchronous_commit: 'on',
    fsync: 'on', full_page_writes: 'on'}" add "$node"
  node_start "$node"
done

# The versions of etcd and PostgreSQL, and the right to a real-time priority depend on the machine.
only_the_store_remains() {
  nap 1
  examine
  [ "$(cut -f 1,2 <<<"$FOUND" | grep -vE '^(code|store-version|consumer-version|guard-priority)' | uniq | xargs)" = "store-members problem store-tls advice" ]
}
check "the corrected mistakes are gone" soon only_the_store_remains
check "accepted findings give 0" ctl doctor --accept store-members,store-version --accept guard-priority
ctl doctor --accept store-version,guard-priority >/dev/null
check "any other problem still gives 4" test $? = 4
check "a caller without the password learns nothing" test "$(curl -s --noproxy '*' --cacert "$WORK/crt" "https://10.77.0.3:${REST_PORT[n1]}/doctor")" = "no auth header received"

rmdir /run/systemd/system
examine
LEVEL=not_checked finds machine n1
YAML="ctl: {authentication: {username: spilo, password: wrong}}" add n1
examine
LEVEL=not_checked finds member n2 refuses
check "members that are not checked give 5" test "$STATUS" = 5
stop_node n2
umount -nl "$WORK/n2"
