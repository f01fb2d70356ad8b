#!/usr/bin/env bash
# restore.sh BIN [SEED]: the time of `spilo-backup restore --time`, against pgBackRest with its
# defaults and pg_ctl. Both restore the same backup, and take turns. Defaults: ROUNDS=3 WAL_MB=800.
# SMALLEST=1 ends after the first row.
set -euo pipefail
source "$(dirname "$0")/../../examples/postgres_programs.sh"
PG_BIN=${PG_BIN:-$(postgres_programs)}
seed=${2:-$RANDOM}
port=$((20000 + $$ % 10000))
work=$(mktemp -d)
mkdir "$work/bin" "$work/repository"
cp "$1"/spilo{d,ctl,-backup,-guard,-module-*.so} "$work/bin"
user=()
if [ "$(id -u)" = 0 ]; then
  chown -R postgres "$work"
  user=(setpriv --reuid=postgres --regid=postgres --clear-groups)
fi
cd "$work"
export PGHOST=$work PGUSER=postgres PGPORT=$port PATH=$work/bin:$PG_BIN:$PATH
run() { "${user[@]}" "$@"; }
sql() { run psql -XAtq "${@:2}" -c "$1"; }
until_true() {
  local deadline=$((SECONDS + 600))
  until "$@" &>/dev/null; do
    [ $SECONDS -lt $deadline ] || { tail ./*.log >&2 && false; }
    sleep 0.01
  done
}
clean_up() {
  [ ! -d second ] || run spilo-backup discard second
  [ ! -e plain/postmaster.pid ] || run pg_ctl -s -D plain -m immediate stop
  kill "${services[@]}" && wait
  rm -rf "$work"
}

cat >node.yml <<END
scope: bench
name: n1
sqlite: {path: $work/store.db}
restapi: {listen: '127.0.0.1:$((port + 1))', connect_address: '127.0.0.1:$((port + 1))'}
watchdog: {mode: 'off'}
bootstrap: {dcs: {ttl: 120}}
backup: {repository: $work/repository}
postgresql:
  listen: 127.0.0.1:$port
  data_dir: $work/data
  bin_dir: $PG_BIN
  use_unix_socket: true
  authentication: {superuser: {username: postgres}, replication: {username: standby, password: x}}
  pg_hba: ['local all,replication all trust']
  parameters: {unix_socket_directories: $work, autovacuum: 'off'}
END
printf '%s\n' '[global]' "repo1-path=$work/repository/bench" "lock-path=$work/lock" \
  log-level-file=off >plain.conf
"${user[@]}" spilo-backup -c node.yml run &>service.log &
services=($!)
"${user[@]}" spilod node.yml &>node.log &
services+=($!)
trap clean_up EXIT

is_primary() {
  [ ! -e plain/recovery.signal ] && [ "$(sql 'SELECT pg_is_in_recovery()' -p 1)" = f ]
}
ours() { run spilo-backup -c node.yml restore --port $((port + 2)) --time "$target" second; }
theirs() {
  run pgbackrest --config="$work/plain.conf" --stanza=main \
    --pg1-path="$work/plain" --type=time --target="$target" --target-action=promote restore
  run pg_ctl -s -D plain -l plain.log -t 3600 -o '-p 1 --listen_addresses= --archive_mode=off' start
  until_true is_primary
}
# timed FUNCTION PSQL_OPTION…: prints the milliseconds, and fails if the result has other commits.
timed() {
  sync -f .
  local began=${EPOCHREALTIME/[.,]/}
  "$1" >/dev/null
  echo $(((${EPOCHREALTIME/[.,]/} - began) / 1000))
  [ "$(sql "$contents" "${@:2}")" = "$expected" ] || { echo "$1: wrong contents" >&2 && false; }
}
median() { sort -n "$1" | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }

compare() { # compare NAME: restores the present state, without a commit that follows it
  contents='SELECT count(*), sum(hashint8(aid::int8 * abalance)) FROM pgbench_accounts'
  expected=$(sql "$contents")
  target=$(sql 'SELECT clock_timestamp()')
  sql 'UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = 1'
  segment=$(sql 'SELECT pg_walfile_name(pg_switch_wal())')
  until_true test ! -e "data/pg_wal/archive_status/$segment.ready"
  rm -f ./*.ms
  for _ in $(seq "${ROUNDS:-3}"); do
    timed ours -h "$work/second" -p $((port + 2)) >>ours.ms
    run spilo-backup discard second
    timed theirs -p 1 >>theirs.ms
    run pg_ctl -s -D plain -m immediate stop
    rm -r plain
  done
  awk -v name="$1" -v ours="$(median ours.ms)" -v theirs="$(median theirs.ms)" \
    'BEGIN { printf "%s: %d ms against %d ms, %.2f times\n", name, ours, theirs, ours / theirs }'
}

echo "seed $seed"
until_true test -e repository/bench/backup/main/latest
back_up_and_write() {
  run spilo-backup -c node.yml now --type full >/dev/null
  run pgbench -n -t 200 --random-seed="$seed" &>/dev/null
}
run pgbench -iq -I dtp 2>/dev/null
sql "INSERT INTO pgbench_branches VALUES (1, 0);
  INSERT INTO pgbench_accounts SELECT n, 1, 0, '' FROM generate_series(1, 20000) n"
back_up_and_write
compare "3 MB of rows"
[ -z "${SMALLEST:-}" ] || exit 0

run pgbench -iq -s 5 2>/dev/null
back_up_and_write
compare "75 MB of rows"

# Each transaction changes 1,000 rows in a random place.
printf '%s\n' '\set first random(1, 499000)' \
  'UPDATE pgbench_accounts SET abalance = abalance + 1' \
  'WHERE aid BETWEEN :first AND :first + 999;' >load.sql
start=$(sql 'SELECT pg_current_wal_lsn()')
while [ "$(sql "SELECT pg_current_wal_lsn() - '$start' < ${WAL_MB:-800}::int8 << 20")" = t ]; do
  run pgbench -n -f load.sql -t 100 --random-seed=$((++seed)) &>/dev/null
done
compare "${WAL_MB:-800} MB of WAL"
