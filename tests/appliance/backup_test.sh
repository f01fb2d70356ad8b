#!/usr/bin/env bash
# backup_test.sh SOURCE_DIR BUILD_DIR: backups, restores and clones with real containers and a repository in a directory.
set -euo pipefail
# shellcheck source=containers.sh
source "$1/tests/appliance/containers.sh"
export BACKUPS=$work/backups
mkdir "$BACKUPS"
chown 101:103 "$BACKUPS"

start_network
start_etcd
start_node() { # start_node NAME ADDRESS VARIABLE=VALUE…
  start_container "$1" "$2" 101:103 "$image" SCOPE=demo ETCD3_HOSTS=10.77.0.3:2379 ALLOW_NOSSL=true PGPASSWORD_SUPERUSER=a PGPASSWORD_STANDBY=b \
    BACKUP_DIRECTORY=/backups "${@:3}"
}

say "what can't work stops the container, and the log names the variable"
mkdir "$BACKUPS/closed"
start_node bad1 10.77.0.20 BACKUP_DIRECTORY=/backups/closed
start_node bad2 10.77.0.21 CLONE_METHOD=CLONE_WITH_PGBACKREST CLONE_SCOPE=demo
until_true 90 ended bad1
until_true 90 ended bad2
logged bad1 '^error: BACKUP_DIRECTORY: user 101 can.t write' || die "no sentence about BACKUP_DIRECTORY"
logged bad2 '^error: CLONE_SCOPE: names /backups/demo' || die "no sentence about CLONE_SCOPE"

say "the first backup is made without being asked for, after the copies of the replicas"
# Creating the cluster `slow` takes 8 s. If the backup repository is prepared during this time, the script below makes the creation fail, because the
# preparation must wait until the cluster exists.
cat >"$BACKUPS/slow.sh" <<'SLOW'
for second in 1 2 3 4 5 6 7 8; do
  [ ! -e /backups/slow/archive/main/archive.info ] || exit 1
  sleep 1
done
SLOW
start_node slow 10.77.0.17 SCOPE=slow SPILO_CONFIGURATION='{bootstrap: {post_bootstrap: /bin/sh /backups/slow.sh}}'
start_node n1 10.77.0.11
slow_copy() { in_container n1 sh -c 'exec /usr/lib/postgresql/*/bin/pg_basebackup -U standby --max-rate=32 -c fast -D /dev/shm/copy'; }
until slow_copy || logged n1 'the first backup begins when'; do :; done >"$work/copy.log" 2>&1 &
copy=$!
until_true 90 logged n1 'the first backup begins when the replicas have been copied'
! logged n1 'the full backup to .* begins' || die "the backup did not wait for the copy"
kill "$(pgrep -P "$copy")" || true
start_node n2 10.77.0.12
until_true 90 at_least n1 1 'full '
until_true 90 row n1 n2 "$voter"
! logged n1 'archive command failed' || die "PostgreSQL tried to archive before the repository was prepared"
until_true 90 at_least slow 1 'full '
! logged slow 'creating the cluster failed' || die "the repository was prepared before the cluster existed"
kill_container slow

say "a repository that can't be read does not count as empty"
start_node bad3 10.77.0.22 NAMESPACE=new WAL_BUCKET_SCOPE_PREFIX= BACKUP_PASSPHRASE=wrong
start_node bad4 10.77.0.23 SCOPE=bad4 CLONE_METHOD=CLONE_WITH_WALG CLONE_SCOPE=demo CLONE_BACKUP_PASSPHRASE=wrong
until_true 90 ended bad3
logged bad3 '^error: BACKUP_DIRECTORY: .* can.t be read: .*BACKUP_PASSPHRASE' || die "no sentence about BACKUP_PASSPHRASE"
until_true 90 logged bad4 '/backups/demo can.t be read: .*CLONE_BACKUP_PASSPHRASE'
kill_container bad4 || true # it may have given up already

say "a replica copies the leader although it can't read the repository"
until_true 90 in_container n1 spiloctl edit-config --force -s synchronous_mode_strict=false # n3 does not stay
start_node n3 10.77.0.24 BACKUP_PASSPHRASE=wrong
until_true 90 row n1 n3 "$voter"
logged n3 '^warning: BACKUP_DIRECTORY: .* can.t be read' || die "no warning about the repository"
stop_container n3

say "a leader is lost before it has archived its WAL" # its successor makes a new backup after some minutes, which is checked last
start_node w1 10.77.0.31 SCOPE=wal
until_true 90 at_least w1 1 'full '
start_node w2 10.77.0.32 SCOPE=wal
until_true 90 row w1 w2 "$voter"
chmod 500 "$BACKUPS"/wal/archive/main/*/ "$BACKUPS"/wal/archive/main/*/*/
query w1 "CREATE TABLE changes AS SELECT 1 AS id"
lost=$(query w1 "SELECT pg_walfile_name(pg_switch_wal())")
query w1 "INSERT INTO changes VALUES (2)"
query w1 "SELECT pg_switch_wal()" >/dev/null
query w1 "INSERT INTO changes VALUES (3)"
until_true 90 answers w2 "SELECT count(*) FROM changes" 3
query w2 "COPY (SELECT WHERE false) TO PROGRAM 'rm pg_wal/$lost'" # so w2 can archive only the second segment
kill_container w1
until_true 90 row w2 w2 'Leader.*running'
chmod -R u+w "$BACKUPS/wal/archive"

say "a table is dropped, and a clone shows the moment before"
query n1 "CREATE TABLE precious AS SELECT generate_series(1, 1000) AS id"
moment=$(query n1 "SELECT clock_timestamp()")
query n1 "DROP TABLE precious"
query n1 "SELECT pg_switch_wal()" >/dev/null
start_node c1 10.77.0.13 SCOPE=copy CLONE_METHOD=CLONE_WITH_PGBACKREST CLONE_SCOPE=demo CLONE_TARGET_TIME="$moment"
until_true 120 row c1 c1 'Leader.*running'
answers c1 "SELECT count(*) FROM precious" 1000 || die "the clone lacks the table"
until_true 90 at_least c1 1 'full '
[ -z "$(find "$BACKUPS/demo/archive" -name '*.history')" ] || die "the clone has archived into the repository of its source"
kill_container c1

say "a cluster begins with a backup that wal-g has made" # Debian has no package of wal-g, so a script takes its place
mkdir -p "$BACKUPS"/{bin,old}
cat >"$BACKUPS/bin/wal-g" <<'WALG'
#!/bin/sh
case $1 in
  backup-list) echo 'INFO: a line of the log' && echo '[{"backup_name": "base_1", "finish_time": "2026-01-01T00:00:00Z"}]' ;;
  backup-fetch) cp -r "$WALG_FILE_PREFIX/$3/." "$2" ;;
  wal-fetch)
    [ -e "$WALG_FILE_PREFIX/$2" ] || exit 74
    ! mkdir "$WALG_FILE_PREFIX/failed" 2>/dev/null || exit 1 # the first attempt meets an outage
    cp "$WALG_FILE_PREFIX/$2" "$3" ;;
esac
WALG
chmod 755 "$BACKUPS/bin/wal-g"
query n1 "CREATE TABLE old AS SELECT 5 AS id"
in_container n1 sh -c '/usr/lib/postgresql/*/bin/pg_basebackup -U standby -c fast -D /backups/old/base_1'
query n1 "UPDATE old SET id = 6"
cp "$work/n1.volume/pgroot/data/pg_wal/$(query n1 "SELECT pg_walfile_name(pg_current_wal_lsn())")" "$BACKUPS/old"
chown -R 101:103 "$BACKUPS/old"
start_node g1 10.77.0.16 SCOPE=new CLONE_METHOD=CLONE_WITH_WALG CLONE_SCOPE=old PATH=/backups/bin:/usr/bin:/usr/sbin
until_true 90 row g1 g1 'Leader.*running'
answers g1 "SELECT id FROM old" 6 || die "the cluster lacks the commit after the backup"
kill_container g1

say "a standby cluster does not share the repository of its source"
site=(NAMESPACE=site WAL_BUCKET_SCOPE_PREFIX= STANDBY_HOST=10.77.0.11)
start_node s1 10.77.0.15 "${site[@]}"
until_true 90 ended s1
logged s1 '^error: STANDBY_HOST: .* /backups/demo already holds' || die "no sentence about STANDBY_HOST"
start_node s1 10.77.0.15 "${site[@]}" WAL_BUCKET_SCOPE_SUFFIX=-2
until_true 90 row s1 s1 'Standby Leader.*streaming'
promoted() { answers s1 'SELECT pg_is_in_recovery()' f || in_container s1 spiloctl promote-cluster --force; }
until_true 90 promoted
until_true 90 at_least s1 1 'full '
[ -z "$(find "$BACKUPS/demo/archive" -name '*.history')" ] || die "the standby cluster has archived into the repository of its source"
kill_container s1

say "a leader that is lost in the middle of a backup"
stop_container n2
start_node n2 10.77.0.12 BACKUP_SCHEDULE_INCR="* * * * *"
until_true 90 row n1 n2 "$voter"
stop_container n1
until_true 90 row n2 n2 'Leader.*running'
start_node n1 10.77.0.11 BACKUP_SCHEDULE_INCR="* * * * *"
until_true 90 row n2 n1 "$voter"
before=$(grep -c 'incremental backup to .* begins' "$work/n2.log" || true)
begins() { [ "$(grep -c 'incremental backup to .* begins' "$work/n2.log")" -gt "$before" ]; }
until_true 90 begins
kill_container n2
until_true 90 row n1 n1 'Leader.*running'
until_true 120 logged n1 'the incremental backup is complete'

say "all data are lost, and the store is not"
query n1 "CREATE TABLE kept AS SELECT 7 AS id"
query n1 "SELECT pg_switch_wal()" >/dev/null
until_true 90 answers n1 "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'" 0
kill_container n1
until_true 90 ended n1
rm -rf "$work"/n?.volume
from_replica=(WALG_BACKUP_FROM_REPLICA=true "BACKUP_SCHEDULE_INCR=* * * * *")
start_node n1 10.77.0.11 "${from_replica[@]}"
until_true 120 answers n1 "SELECT id FROM kept" 7 # the store still says that n1 leads, so only its answer counts
# The archive can lack acknowledged commits, so the node waits for the README's command.
is_named_leader() { answers n1 'SELECT pg_is_in_recovery()' f || in_container n1 spiloctl failover --candidate n1 --force; }
until_true 120 is_named_leader

say "a replica is made from the backup, and makes the next one"
before=$(grep -c 'trying the next method' "$work/n2.log" || true)
start_node n2 10.77.0.12 "${from_replica[@]}" WALE_BACKUP_THRESHOLD_PERCENTAGE=100000
until_true 120 row n1 n2 "$voter"
[ "$(grep -c 'trying the next method' "$work/n2.log")" = "$before" ] || die "the replica was not made from the backup"
until_true 150 logged n2 'the incremental backup is complete'

say "another cluster does not get into the same repository"
start_node x0 10.77.0.25 NAMESPACE=other WAL_BUCKET_SCOPE_PREFIX=
until_true 90 ended x0
logged x0 '^error: BACKUP_DIRECTORY: /backups/demo holds the backups .*CLONE_IN_PLACE=true' || die "no advice for an empty node"
start_node x1 10.77.0.14 NAMESPACE=other BACKUP_DIRECTORY= # this cluster gets the repository after its creation
until_true 90 row x1 x1 'Leader.*running'
stop_container x1
start_node x1 10.77.0.14 NAMESPACE=other WAL_BUCKET_SCOPE_PREFIX=
until_true 90 logged x1 'backup: /backups/demo holds backups of another cluster'
answers x1 "SELECT archived_count FROM pg_stat_archiver" 0 || die "WAL of another cluster was archived"
# The positions in x1's WAL are soon higher than those of the backups. Its replica must not be made from them all the same.
position=$(query n1 "SELECT pg_current_wal_lsn()")
until answers x1 "SELECT pg_current_wal_lsn() > '$position'" t; do query x1 "SELECT txid_current(), pg_switch_wal()" >/dev/null; done
start_node x2 10.77.0.18 NAMESPACE=other WAL_BUCKET_SCOPE_PREFIX= WALE_BACKUP_THRESHOLD_PERCENTAGE=100000
until_true 90 row x1 x2 "$voter"

say "the successor of the lost leader has made a new backup"
until_true 240 logged w2 "$lost is missing in /backups/wal.*an earlier leader was lost"
until_true 90 logged w2 'the incremental backup is complete'
