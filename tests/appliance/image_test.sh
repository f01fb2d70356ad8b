#!/usr/bin/env bash
# image_test.sh SOURCE_DIR BUILD_DIR: runs the image in containers, with several user IDs.
set -euo pipefail
# shellcheck source=containers.sh
source "$1/tests/appliance/containers.sh"
export PGCONNECT_TIMEOUT=60

say "a node that lacks a variable"
start_network
start_etcd
start_container bad 10.77.0.20 101:103 "$image" ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER=a PGPASSWORD_STANDBY=b
until_true 90 ended bad
status=0
wait "$(cat "$work/bad.pid")" || status=$?
{ [ "$status" = 1 ] && grep -q '^error: SCOPE: ' "$work/bad.log"; } || die "status $status, and no sentence about SCOPE"

# Creates a volume like one that was used with Zalando's Spilo image. It has PostgreSQL's own files, settings for programs that this image does not
# have, roles with md5 passwords, and the configuration of a cluster.
make_spilo_volume() {
  local data=$1/pgroot/data
  mkdir -p "$1/pgroot/pg_log"
  chown -R 101:103 "$1"
  unshare --mount bash -c 'enter_root "$1" "$2" "$3"; cd "$2"; exec chroot --userspec=101:103 . env -i PATH=/usr/bin HOME=/home/postgres sh -ec "$4"' \
    prepare "$image" "$work/prepare.root" "$1" '
      cd /usr/lib/postgresql/*/bin
      data=/home/postgres/pgdata/pgroot/data
      ./initdb -D $data --locale=en_US.UTF-8 --encoding=UTF8 -k -U postgres
      ./pg_ctl -D $data -o "-k /dev/shm -c listen_addresses=" -l /dev/shm/log -w start
      psql -h /dev/shm -U postgres -v ON_ERROR_STOP=1 -c "SET password_encryption = md5" -c "ALTER ROLE postgres PASSWORD \$\$old\$\$" \
        -c "CREATE ROLE standby REPLICATION LOGIN PASSWORD \$\$old2\$\$" -c "CREATE ROLE admin CREATEDB" \
        -c "CREATE TABLE kept AS SELECT id, md5(id::text) AS text FROM generate_series(1, 100000) id" -c "CREATE INDEX ON kept (text)"
      ./pg_ctl -D $data -m fast -w stop' >"$work/prepare.log" 2>&1 || die "the old volume could not be made"
  mv "$data/postgresql.conf" "$data/postgresql.base.conf"
  printf '%s\n' "include 'postgresql.base.conf'" "archive_command = 'envdir /run/etc/wal-e.d/env wal-g wal-push \"%p\"'" "archive_mode = 'on'" \
    "bg_mon.listen_address = '::'" "extwlist.extensions = 'btree_gin,citext'" "logging_collector = 'on'" "log_destination = 'csvlog'" \
    "log_directory = '../pg_log'" "max_connections = '150'" "shared_preload_libraries = 'bg_mon,pg_stat_statements,pgextwlist,set_user,pg_cron'" \
    "ssl = 'on'" "ssl_cert_file = '/run/certs/server.crt'" "ssl_key_file = '/run/certs/server.key'" >"$data/postgresql.conf"
  echo '{"ttl": 30, "loop_wait": 10, "retry_timeout": 10, "maximum_lag_on_failover": 33554432, "postgresql": {"use_slots": true,
    "use_pg_rewind": true, "parameters": {"archive_mode": "on", "archive_timeout": "1800s", "max_connections": 150}}}' >"$data/patroni.dynamic.json"
  chown 101:103 "$data"/*
}

say "a volume of the Spilo image" # the node waits 30 s before it leads, so the result is checked later
make_spilo_volume "$work/old1.volume"
start_old() { start_container "old$1" "10.77.0.3$1" 101:103 "$image" SCOPE=old ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER=old PGPASSWORD_STANDBY=old2; }
start_old 1
until_true 90 logged old1 "claiming the cluster for the data directory" # otherwise the empty node might create another cluster
start_old 2

say "two users without a name"
password="it's <&> \"\$x\" {{y}} \\"
for node in n1 n2; do mkdir -p "$work/$node.volume"; done
echo 'echo "$*" >>/home/postgres/pgdata/callbacks' | tee "$work"/n{1,2}.volume/callback.sh >/dev/null
chown -R 1000730001:0 "$work/n1.volume"
chown -R 4242:4242 "$work/n2.volume"
start_node() { # start_node NAME ADDRESS USER:GROUP
  start_container "$1" "$2" "$3" "$image" SCOPE=demo ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER="$password" PGPASSWORD_STANDBY=b \
    PGPASSWORD_APP=c CRONTAB='["@reboot psql -Atc \"SELECT 6 * 7\""]' CALLBACK_SCRIPT='/bin/sh /home/postgres/pgdata/callback.sh'
}
start_member() { if [ "$1" = n1 ]; then start_node n1 10.77.0.11 1000730001:0; else start_node n2 10.77.0.12 4242:4242; fi; }
start_member n1
start_member n2
both() { { row n1 n1 "$1" && row n1 n2 "$2"; } || { row n1 n2 "$1" && row n1 n1 "$2"; }; }
until_true 120 both 'Leader.*running' "$voter"
has_password() { [ "$(PGPASSWORD=$password psql -h 10.77.0.11 -U postgres -Atc 'SHOW server_encoding')" = UTF8 ]; }
until_true 90 has_password
until_true 90 logged n1 'database system is ready' # the server's log is in the container's output
until_true 90 logged n1 "^job 'psql .*' "
until_true 90 in_container n2 sh -c 'patronictl list | grep Leader'
until_true 90 grep '^on_start .* demo$' "$work/n1.volume/callbacks"

say "the defaults leave no door open"
binds_channel() { for node in n1 n2; do query "$node" 'SHOW primary_conninfo'; done | grep channel_binding=require; }
until_true 90 binds_channel
until_true 90 in_container n1 spiloctl doctor --accept guard-priority,store-members,store-version,store-open,wal-archive

say "a stop hands the lead over"
old=n1 new=n2 address=10.77.0.12
until_true 90 both 'Leader.*running' "$voter"
answers n1 'SELECT pg_is_in_recovery()' f || { old=n2 new=n1 address=10.77.0.11; }
stop_container "$old" || die "$old did not stop"
until_true 90 row "$new" "$new" 'Leader.*running'
grep -q 'exit 0: told to stop' "$work/$old.log" || die "$old was not stopped in order"

# Run the demonstration beside the next tests. It does not depend on them, and mostly waits.
SPILO_INSIDE="" IMAGE_ROOT=$image "$appliance/demo.sh" namespaces >"$work/demo.log" 2>&1 &
demo=$!

say "an application, and TLS with a certificate that changes"
in_container "$new" cat /dev/shm/spilo/server.crt >"$work/first.crt"
app() { PGPASSWORD=c PGSSLMODE=verify-full PGSSLROOTCERT=$work/$1.crt psql -h "$address" -U app -Atc "$2"; }
until_true 90 app first 'CREATE TABLE IF NOT EXISTS mine AS SELECT 1 AS id'
! PGPASSWORD=c PGSSLMODE=disable psql -h "$address" -U app -Atc 'SELECT' >/dev/null 2>&1 || die "a connection without TLS was accepted"
in_container "$new" rm /dev/shm/spilo/server.crt # a missing certificate is made again, like one that expires soon
kill -HUP "$(first_process "$new")"
until_true 90 in_container "$new" test -s /dev/shm/spilo/server.crt
in_container "$new" cat /dev/shm/spilo/server.crt >"$work/second.crt"
until_true 90 app second 'SELECT'

say "a copy and a standby cluster of a running server"
start_container copy 10.77.0.41 101:103 "$image" SCOPE=copy ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER=d PGPASSWORD_STANDBY=e \
  PATRONI_LOG_TYPE=json CLONE_METHOD=CLONE_WITH_BASEBACKUP CLONE_HOST="$address" CLONE_USER=standby CLONE_PASSWORD=b PGPASSWORD_ADMIN=f
start_container site 10.77.0.42 0:0 "$image" SCOPE=site ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER="$password" PGPASSWORD_STANDBY=b \
  STANDBY_HOST="$address"

say "the stopped node starts again, and another node with the name of the leader gives up"
start_member "$old"
start_container twin 10.77.0.21 101:103 "$image" HOSTNAME="$new" SCOPE=demo ETCD3_HOSTS=10.77.0.3:2379 PGPASSWORD_SUPERUSER="$password" \
  PGPASSWORD_STANDBY=b
until_true 120 row "$new" "$old" "$voter"
until_true 90 ended twin
until_true 90 row "$new" "$new" 'Leader.*running'

until_true 120 row copy copy 'Leader.*running'
until_true 120 row site site 'Standby Leader.*streaming'
for node in copy site; do until_true 90 in_container "$node" sh -c "psql -d app -Atc 'SELECT id FROM mine' | grep -x 1"; done
! grep -v '^{.*}$' "$work/copy.log" || die "these lines are not JSON"

say "a leader with a commit that its successor lacks is rewound"
for node in copy site; do kill_container "$node"; done
in_container "$new" kill -STOP "$(query "$new" "SELECT pid FROM pg_stat_replication WHERE application_name = '$old'")"
query "$new" "SET synchronous_commit = local; CREATE TABLE lost AS SELECT 1 AS id"
kill_container "$new"
until_true 90 row "$old" "$old" 'Leader.*running'
start_member "$new"
until_true 120 row "$old" "$new" "$voter"
answers "$new" "SELECT to_regclass('lost') IS NULL" t || die "$new still has its commit"
grep -qs 'BACKUP METHOD: pg_rewind' "$work/$new.volume"/pgroot/data/backup_label* || die "$new was not rewound"
! logged "$new" 'no copy is kept|: not found' || die "the files that undo the rewind were not kept"

say "the volume of the Spilo image is a cluster"
until_true 120 row old1 old2 streaming
for node in old1 old2; do
  found=$(in_container "$node" psql -Atc "SELECT count(*), min(text) <> '', current_setting('max_connections') FROM kept")
  [ "$found" = '100000|t|150' ] || die "$node has $found"
done
PGPASSWORD=old psql -h 10.77.0.31 -U postgres -Atc '\du admin' | grep >/dev/null 'Create DB' || die "a role or a password is lost"

say "the demonstration"
finished() { ! kill -0 "$demo"; }
until_true 300 finished
cat "$work/demo.log"
wait "$demo"
