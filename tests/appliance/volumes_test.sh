#!/usr/bin/env bash
# volumes_test.sh SOURCE_DIR BUILD_DIR: WAL in a second volume, and a cluster that loses everything but its backups.
set -euo pipefail
# shellcheck source=containers.sh
source "$1/tests/appliance/containers.sh"
export BACKUPS=$work/backups
install -d -o 101 -g 103 "$BACKUPS"

start_node() { # start_node NUMBER VARIABLE=VALUE…
  install -d -o 101 -g 103 "$work/n$1.wal"
  WAL_VOLUME=$work/n$1.wal start_container "n$1" "10.77.0.1$1" 101:103 "$image" SCOPE=demo ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER=a \
    PGPASSWORD_STANDBY=b BACKUP_DIRECTORY=/backups WAL_BUCKET_SCOPE_PREFIX= PGWAL=/home/postgres/pgwal/wal "${@:2}"
}
lose() { # lose NODE: its WAL volume stays
  ended "$1" 2>/dev/null || kill_container "$1"
  until_true 90 ended "$1"
  rm -rf "$work/$1.volume" "$work/$1.log"
}
wal_is_apart() { [[ $(readlink "$work/$1.volume/pgroot/data/pg_wal") = /home/postgres/pgwal/wal* ]] || die "$1 has its WAL in the data directory"; }
archive() { # archive QUERY: runs it on n1, and waits until its WAL is in the repository
  query n1 "$1"
  until_true 90 answers n1 "SELECT last_archived_wal >= '$(query n1 'SELECT pg_walfile_name(pg_switch_wal())')' FROM pg_stat_archiver" t
}

say "a new cluster has its WAL in the second volume, and no huge pages in Kubernetes"
start_network
start_etcd
start_node 1 KUBERNETES_SERVICE_HOST=10.77.0.3
until_true 120 at_least n1 1 'full '
wal_is_apart n1
answers n1 'SHOW huge_pages' off || die "the server may use huge pages"
grep -q '^huge_pages = off' "$work/n1.volume/pgroot/data/postgresql.base.conf" || die "initdb has tried huge pages"
postmaster=$(head -n 1 "$work/n1.volume/pgroot/data/postmaster.pid")
server_nice=$(in_container n1 cut -d ' ' -f 19 "/proc/$postmaster/stat")
((server_nice == 19 || server_nice == $(nice) + 10)) || die "the server does not yield to its agent"

say "so have a copy of the leader, a restored replica and a clone of the running server"
start_node 2 WALE_BACKUP_THRESHOLD_PERCENTAGE=0
start_node 3 WALE_BACKUP_THRESHOLD_PERCENTAGE=100000
start_node 4 SCOPE=copy CLONE_METHOD=CLONE_WITH_BASEBACKUP CLONE_HOST=10.77.0.11 CLONE_USER=standby CLONE_PASSWORD=b
for node in n2 n3; do until_true 120 row n1 "$node" "$voter"; done
until_true 120 row n4 n4 'Leader.*running'
! logged n3 'trying the next method' || die "n3 was not made from the backup"
for node in n2 n3 n4; do wal_is_apart "$node"; done
lose n4

say "a replica is copied again, and another one loses its WAL volume"
in_container n1 spiloctl reinit demo n3 --force --wait >/dev/null || die "n3 was not copied again"
until_true 120 row n1 n3 "$voter"
wal_is_apart n3
stop_container n3
until_true 90 ended n3
rm -rf "$work"/n3.{wal,log}
start_node 3
until_true 90 logged n3 'pg_wal'
until_true 90 row n1 n3 '(Replica|Standby)'
in_container n1 spiloctl reinit demo n3 --force --wait >/dev/null || die "n3 was not copied again"
until_true 120 answers n3 'SELECT status FROM pg_stat_wal_receiver' streaming
wal_is_apart n3
lose n3
until_true 90 in_container n1 spiloctl edit-config --force -s synchronous_mode_strict=false # n1 must also commit alone

say "existing data get the second volume at a restart"
lose n2
start_node 2 PGWAL=
until_true 120 answers n2 'SELECT status FROM pg_stat_wal_receiver' streaming
kill_container n2
until_true 90 ended n2
start_node 2
until_true 120 answers n2 'SELECT status FROM pg_stat_wal_receiver' streaming
logged n2 '^warning: PGWAL: the WAL stays .*postmaster.pid exists' || die "WAL was moved although a server might have run"
kill -TERM "$(first_process n2)"
until_true 120 ended n2
start_node 2
archive 'CREATE TABLE precious AS SELECT 1 AS id'
until_true 120 answers n2 'TABLE precious' 1
wal_is_apart n2
lose n2

say "without its volumes and its store, the cluster does not begin empty" # another NAMESPACE is an empty store
lose n1
start_node 1 NAMESPACE=second HELM_RELEASE=db
until_true 90 ended n1
logged n1 '^error: BACKUP_DIRECTORY: /backups/demo holds the backups .*set clone.release=db.*backups.suffix' || die "no advice for the chart"

say "it returns under its name, twice"
in_place=(CLONE_METHOD=CLONE_WITH_PGBACKREST CLONE_IN_PLACE=true)
for round in 2 3; do
  lose n1
  start_node 1 "NAMESPACE=round$round" "${in_place[@]}"
  until_true 120 row n1 n1 'Leader.*running'
  answers n1 'TABLE precious' $((round - 1)) || die "a commit is missing after loss $round"
  wal_is_apart n1
  archive "UPDATE precious SET id = $round"
done
start_node 2 NAMESPACE=round3 "${in_place[@]}" WALE_BACKUP_THRESHOLD_PERCENTAGE=100000
until_true 120 answers n2 'TABLE precious' 3
until_true 90 row n1 n2 "$voter"
lose n2

say "with a suffix it begins empty, and keeps the backups"
lose n1
start_node 1 NAMESPACE=last WAL_BUCKET_SCOPE_SUFFIX=-2
until_true 120 at_least n1 1 'full '
answers n1 "SELECT to_regclass('precious') IS NULL" t || die "the cluster is not empty"
[ -e "$BACKUPS/demo/backup/main/backup.info" ] || die "the old backups are gone"
