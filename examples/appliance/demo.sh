#!/usr/bin/env bash
# demo.sh [docker|podman|namespaces]: builds the image and starts three nodes, etcd and HAProxy. Then it shows what clients see of a switchover,
# a killed container, a node that lost its volume, and a dropped table. docker and podman need Compose (the package docker-compose).
# `namespaces` needs no container engine, but root or sudo, etcd and haproxy.
#   SPILO_IMAGE=NAME an image that was made before, for docker and podman
#   IMAGE_ROOT=DIR   files of an image that was made before (build.sh --root DIR), for `namespaces`
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
engine=${1:-}
{ [ "$engine" != --help ] && [ "$engine" != -h ]; } || { sed -n '2,/^set /s/^# //p' "$0"; exit 0; }
if [ -z "$engine" ]; then
  for engine in docker podman namespaces; do ! "$engine" info >/dev/null 2>&1 || break; done
fi
refuse() { echo "demo.sh: $*" >&2; exit 1; }
case $engine in
  docker | podman)
    answer=$("$engine" info 2>&1 >/dev/null) || refuse "$engine does not answer. Start its daemon, or run this script with sudo. $engine says: $answer"
    compose=(docker compose)
    "${compose[@]}" version >/dev/null 2>&1 || compose=(docker-compose)
    "${compose[@]}" version >/dev/null 2>&1 || refuse "Compose is missing; install the package docker-compose"
    compose+=(-p spilo-demo -f "$here/compose.yaml") # a project of its own, because the demonstration deletes its volumes
    ;;
  namespaces)
    PATH=$PATH:/usr/sbin
    for program in etcd haproxy ip pgrep; do
      command -v "$program" >/dev/null ||
        refuse "$program is missing; install the packages etcd-server, haproxy, iproute2 and procps, or docker.io and docker-compose"
    done
    # Make the image outside the namespaces, where build.sh can download packages.
    if [ -z "${IMAGE_ROOT:-}" ]; then
      made=$(mktemp -d "${TMPDIR:-/var/tmp}/spilo-image.XXXXXX")
      trap 'rm -rf "$made"' EXIT
      "$here/build.sh" --root "$made/image"
      IMAGE_ROOT=$made/image "$0" namespaces
      exit
    fi
    source "$here/namespaces.sh"
    ;;
  *) refuse "unknown argument '$engine'; see --help" ;;
esac

say() { step=$*; printf '\n== %s\n' "$*"; }
work=$(mktemp -d "${TMPDIR:-/var/tmp}/spilo-demo.XXXXXX")
chmod 755 "$work"
PGPASSWORD=$(openssl rand -hex 16) PGPASSWORD_STANDBY=$(openssl rand -hex 16)

# ---- functions that start and end containers: with docker or podman
if [ "$engine" != namespaces ]; then
  service=""
  if [ "$engine" = podman ]; then # Compose needs a socket, and podman has none by default
    export DOCKER_HOST=unix://$work/podman.sock
    podman system service --time 0 "$DOCKER_HOST" &
    service=$!
  fi
  compose() { "${compose[@]}" "$@"; }
  clean_up() {
    compose --profile rescue down -v >/dev/null 2>&1 || true
    [ -z "$service" ] || kill "$service" || true
    rm -rf "$work"
  }
  export SPILO_IMAGE=${SPILO_IMAGE:-} COMPOSE_PROFILES="" SECRETS_DIRECTORY=$work/secrets # whatever .env says
  SHOP_PASSWORD=$(openssl rand -hex 16)
  export PGPASSWORD_SUPERUSER=$PGPASSWORD PGPASSWORD_STANDBY SHOP_PASSWORD
  make_image() { [ -n "$SPILO_IMAGE" ] || "$here/build.sh" --engine "$engine"; }
  start_all() {
    [ -z "$service" ] || until_true 30 test -S "$work/podman.sock"
    COMPOSE_PROJECT_NAME=spilo-demo "$here/secrets.sh" "$work" >/dev/null
    compose up -d
  }
  start_node() { compose up -d "$1"; }
  start_rescue() { export COMPOSE_PROFILES=rescue MOMENT="$1" && compose up -d rescue; }
  kill_node() { compose kill "$1"; }
  lose_volume() { compose rm -fsv "$1" && "$engine" volume rm "spilo-demo_$1"; }
  in_node() {
    local labels=(--filter label=com.docker.compose.project=spilo-demo --filter "label=com.docker.compose.service=$1")
    timeout -k 5 60 "$engine" exec "$("$engine" ps -q "${labels[@]}")" "${@:2}"
  }
  client() {
    timeout -k 5 "$limit" "$engine" run --rm -i --network spilo-demo_cluster -e PGPASSWORD -e PGCONNECT_TIMEOUT -e PGHOST=10.77.0.3 \
      --entrypoint "$1" "${SPILO_IMAGE:-spilo-appliance}" "${@:2}"
  }
  logs() { compose logs --tail 20; }
else # without a container engine, in namespaces
  files=$IMAGE_ROOT
  clean_up() { end_everything && umount -R "$work/client.root" && rm -rf --one-file-system "$work"; }
  make_image() { echo "its files are in $files"; }
  export BACKUPS=$work/backups
  mkdir -m 777 "$BACKUPS"
  start_node() {
    start_container "$1" "10.77.0.1${1#n}" 101:103 "$files" HOSTNAME="$1" SCOPE=demo ETCD3_HOSTS=10.77.0.3:2379 \
      PGPASSWORD_SUPERUSER="$PGPASSWORD" PGPASSWORD_STANDBY="$PGPASSWORD_STANDBY" BACKUP_DIRECTORY=/backups "${@:2}"
  }
  start_rescue() {
    start_node n4 SCOPE=rescue ETCD3_HOSTS= SPILO_SQLITE_PATH=/home/postgres/pgdata/store.db BACKUP_DIRECTORY= CLONE_BACKUP_DIRECTORY=/backups \
      CLONE_METHOD=CLONE_WITH_PGBACKREST CLONE_SCOPE=demo CLONE_TARGET_TIME="$1"
    ln -s n4.pid "$work/rescue.pid"
  }
  start_all() {
    start_network
    start_etcd
    enter_root "$files" "$work/client.root"
    haproxy -f "$here/haproxy.cfg" >"$work/haproxy.log" 2>&1 &
    local node
    for node in n1 n2 n3; do start_node "$node"; done
  }
  kill_node() { kill_container "$1"; }
  lose_volume() { rm -rf "$work/$1.volume"; }
  in_node() { in_container "$@"; }
  client() { PGHOST=10.77.0.3 timeout -k 5 "$limit" chroot --userspec=101:103 "$work/client.root" "$@"; }
  logs() { tail -n 20 "$work"/n?.log; }
fi

export PGPASSWORD PGCONNECT_TIMEOUT=20
limit=60 # seconds for each client and each command in a container
step="" status=0
failed() {
  echo "demo.sh: failed at the step '$step'$([ "$status" != 124 ] || echo ": a command did not end in time")" >&2
  logs >&2
}
trap 'status=$?; [ $status = 0 ] || failed; clean_up 2>/dev/null' EXIT
query() { client psql -p "$1" -U postgres -XqAt -c "$2"; }
leader() { in_node "${1:-n2}" spiloctl list -f json 2>/dev/null | tr '{' '\n' | grep -E '"Role": ?"Leader"' | sed 's/.*"Member": *"\([^"]*\)".*/\1/'; }
# until_true SECONDS COMMAND…: repeats the command until it succeeds, and fails after SECONDS.
until_true() {
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || { echo "not reached in time: $*" >&2; "$@"; return; }
    sleep 0.2
  done
}
streaming() { [ "$(query 5000 "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND application_name ~ '^n[123]$'")" = "$1" ]; }

# Starts a client that inserts one row at a time through HAProxy, and logs the time at which each row was confirmed. The client needs a handler for
# SIGTERM, because process 1 of a container ignores this signal without one.
start_writer() {
  { limit=600 PGCONNECT_TIMEOUT=2 client sh -c 'trap exit TERM; while :; do psql -p 5000 -U postgres -XqAt -c "INSERT INTO demo DEFAULT VALUES" 2>/dev/null && date +%s.%N; sleep 0.05; done' >"$work/confirmed"; } 2>/dev/null &
  writer=$!
}
# outage LINE: prints the longest time between two confirmed rows. It reads the client's log from line LINE on.
outage() { tail -n "+$1" "$work/confirmed" | awk 'NR > 1 && $1 - last > longest { longest = $1 - last } { last = $1 } END { printf "%.1f s\n", longest }'; }
confirmed() { wc -l <"$work/confirmed"; }
goes_on() { [ "$(confirmed)" -gt $(($1 + 20)) ]; }

say "the image"
make_image
say "three nodes, etcd and HAProxy"
begin=$SECONDS
start_all
until_true 180 streaming 2
echo "one primary and two streaming replicas after $((SECONDS - begin)) s"
query 5000 "CREATE TABLE demo (id bigserial PRIMARY KEY, at timestamptz DEFAULT now())"
start_writer
until_true 60 goes_on 0
in_node n1 spiloctl list

say "switchover"
from=$(confirmed)
in_node n1 spiloctl switchover --force
until_true 60 goes_on "$(confirmed)"
echo "longest time without a confirmed row: $(outage "$from")"

say "the leader's container is killed"
until_true 60 streaming 2
old=$(leader n1)
other=n1; [ "$old" != n1 ] || other=n2
from=$(confirmed)
{ client psql -p 5000 -U postgres -XqAt -c "SELECT pg_sleep(1000)" >/dev/null 2>&1 || echo "$? $(date +%s)" >"$work/query"; } &
until_true 30 query 5000 "SELECT 1 / count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%'"
killed=$(date +%s)
kill_node "$old"
now_leads() { local now; now=$(leader "$other"); [ -n "$now" ] && [ "$now" != "$old" ]; }
until_true 60 now_leads
until_true 60 goes_on "$(confirmed)"
until_true 60 test -s "$work/query"
read -r status ended <"$work/query"
[ "$status" != 124 ] || { echo "a client still waits for an answer of $old" >&2; exit 1; }
echo "a client that waited for an answer of $old was disconnected after $((ended - killed)) s"
echo "$old is gone, $(leader "$other") leads; longest time without a confirmed row: $(outage "$from")"

say "$old comes back without its volume"
lose_volume "$old"
start_node "$old"
until_true 120 streaming 2
in_node "$other" spiloctl list

say "a table is dropped, and a second cluster shows the moment before"
has_backup() { in_node "$other" pgbackrest info | grep "full backup"; }
until_true 120 has_backup
query 5000 "CREATE TABLE precious AS SELECT generate_series(1, 1000) AS id"
moment=$(query 5000 "SELECT clock_timestamp()")
query 5000 "DROP TABLE precious"
query 5000 "SELECT pg_switch_wal()" >/dev/null
start_rescue "$moment"
rescued() { in_node rescue psql -XAtqc "SELECT count(*) FROM precious" postgres | grep -x 1000; }
until_true 180 rescued
echo "the clone of $moment has the table, with $(rescued) rows"

say "what clients saw"
kill "$(pgrep -P "$writer")"
wait "$writer" 2>/dev/null || true
acknowledged=$(confirmed)
rows=$(query 5000 "SELECT count(*) FROM demo")
echo "confirmed rows: $acknowledged, rows in the table: $rows"
[ "$rows" -ge "$acknowledged" ] || refuse "a confirmed row is lost"
echo "rows on a replica: $(query 5001 "SELECT count(*) FROM demo")"
