#!/usr/bin/env bash
# major_upgrade_test.sh SOURCE_DIR BUILD_DIR: `spiloctl upgrade` in real containers, and what it means for the backups and for new nodes.
set -euo pipefail
[ "${SPILO_INSIDE:-}" = yes ] || "$1/tests/appliance/two_majors.sh" # the namespaces have no route out
# shellcheck source=containers.sh
source "$1/tests/appliance/containers.sh"
image=$work/image
"$1/tests/appliance/two_majors.sh" "$2/appliance.deb" "$image"
read -r old new <<<"$(find "$image/usr/lib/postgresql" -mindepth 1 -maxdepth 1 -printf '%f\n' | sort -n | xargs)"
echo '127.0.0.1 localhost' >"$image/etc/hosts" # as a container engine does; the statistics of PostgreSQL 14 need it
user=1000730001:0 # has no name in the image
export BACKUPS=$work/backups
mkdir "$BACKUPS"
chown "$user" "$BACKUPS"
# While the file `hold` exists, a backup waits before its start.
mv "$image/usr/bin/pgbackrest" "$image/usr/libexec/"
cat >"$image/usr/bin/pgbackrest" <<'HOLD'
#!/bin/sh
case "$*" in *' backup') while [ -e /backups/hold ]; do sleep 0.2; done ;; esac
exec /usr/libexec/pgbackrest "$@"
HOLD
chmod 755 "$image/usr/bin/pgbackrest"

start_network
start_etcd
start_node() { # start_node NAME ADDRESS VARIABLE=VALUE…
  start_container "$1" "$2" "$user" "$image" SCOPE=demo ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER=a PGPASSWORD_STANDBY=b \
    BACKUP_DIRECTORY=/backups WALE_BACKUP_THRESHOLD_PERCENTAGE=100000 \
    SPILO_CONFIGURATION='{bootstrap: {dcs: {ttl: 30, retry_timeout: 10, synchronous_mode_strict: false}}, postgresql: {parameters: {shared_preload_libraries: pg_stat_statements}}}' \
    "${@:3}"
}
runs() { answers "$1" "SELECT current_setting('server_version_num')::int / 10000" "$2"; } # runs NAME MAJOR
archive_all() { # archive_all NAME
  local last
  last=$(query "$1" "SELECT pg_walfile_name(pg_switch_wal()) FROM txid_current()")
  until_true 120 answers "$1" "SELECT last_archived_wal >= '$last' FROM pg_stat_archiver" t
}
clone=(CLONE_METHOD=CLONE_WITH_PGBACKREST CLONE_SCOPE=demo)

say "a cluster of PostgreSQL $old with a backup; n2 would choose $new"
start_node n1 10.77.0.11 "PGVERSION=$old" 'CRONTAB=["* * * * * pg_dump --version"]'
until_true 180 at_least n1 1 'full '
start_node n2 10.77.0.12
until_true 120 row n1 n2 "$voter"
runs n2 "$old" || die "n2 does not run the version of its data"
query n1 "CREATE TABLE rows (id uuid PRIMARY KEY DEFAULT gen_random_uuid()); CREATE TABLE marks AS SELECT 'before' AS name"
moment=$(query n1 "SELECT clock_timestamp()")

say "the upgrade, under a writer and the probe of the chart"
touch "$BACKUPS/hold"
write() { PGPASSWORD=a PGCONNECT_TIMEOUT=5 psql -h 10.77.0.11 -U postgres -XAtqc 'INSERT INTO rows DEFAULT VALUES RETURNING id'; }
probe() { curl -fsS -m 20 "http://$1:8008/liveness" 2>>"$work/probe.log"; }
while [ ! -e "$work/stop" ]; do
  write >>"$work/confirmed" 2>/dev/null || true
  for address in 10.77.0.11 10.77.0.12; do probe "$address" || true; done
  read -rt 0.2 <> <(:) || true
done &
writer=$!
has_confirmed() { [ "$(wc -l <"$work/confirmed")" -ge "$1" ]; }
until_true 90 has_confirmed 3
# The upgrade can take longer than in_container waits. A second command then follows the same run.
until in_container n2 spiloctl upgrade --to "$new" --force; do [ $? = 124 ] || die "the upgrade has failed"; done
until_true 90 has_confirmed $(($(wc -l <"$work/confirmed") + 3))
touch "$work/stop"
wait "$writer"
[ ! -s "$work/probe.log" ] || die "Kubernetes would have restarted a container"
for node in n1 n2; do runs "$node" "$new" || die "$node does not run PostgreSQL $new"; done

say "the archive goes on; while the repository has only the old backup, a new node copies the leader"
archive_all n1
start_node n3 10.77.0.13 "PGVERSION=$old"
until_true 120 row n1 n3 "$voter"
logged n3 'no backup of the present data' || die "the new node did not refuse the old backup"
kill_container n3

say "a full backup follows"
rm "$BACKUPS/hold"
until_true 180 at_least n1 2 'full '
! logged n1 'archive command failed|backup: .*another cluster|(error|warning): backup' || die "the upgrade has disturbed the backups"
query n1 "INSERT INTO marks VALUES ('after')"
archive_all n1

say "a clone has all rows, although its PGVERSION is the old one"
start_node c1 10.77.0.21 SCOPE=late "${clone[@]}" "PGVERSION=$old"
until_true 180 row c1 c1 'Leader.*running'
answers c1 "SELECT string_agg(name, ' ' ORDER BY name) FROM marks" "after before" || die "the clone lacks a row"
[ -z "$(comm -23 <(sort "$work/confirmed") <(query c1 "SELECT id FROM rows" | sort))" ] || die "the clone lacks confirmed rows"
start_node c2 10.77.0.22 SCOPE=late "PGVERSION=$old" BACKUP_DIRECTORY=
until_true 120 row c1 c2 "$voter"
kill_container c2
kill_container c1

say "a clone of a moment before the upgrade has the old version"
start_node c3 10.77.0.23 SCOPE=early "${clone[@]}" "CLONE_TARGET_TIME=$moment"
until_true 180 row c3 c3 'Leader.*running'
runs c3 "$old" || die "the clone does not run PostgreSQL $old"
answers c3 "SELECT name, (SELECT count(*) FROM rows) FROM marks" "before|0" || die "the clone shows another moment"
kill_container c3

say "a new node with the old PGVERSION is made from the new backup"
start_node n4 10.77.0.14 "PGVERSION=$old"
until_true 120 row n1 n4 "$voter"
! logged n4 'trying the next method' || die "the replica was not made from the backup"
kill_container n4

say "a job has the programs of the new version, and the next leader archives"
until_true 90 logged n1 "^pg_dump \(PostgreSQL\) $new"
stop_container n1
until_true 90 row n2 n2 'Leader.*running'
archive_all n2
