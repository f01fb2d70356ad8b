#!/usr/bin/env bash
# demo.sh [docker|podman|namespaces]: builds the image and starts three nodes, etcd and the router. Then it shows what clients see of a switchover,
# a killed container, a node that lost its volume, and a dropped table. docker and podman need Compose (the package docker-compose).
# `namespaces` needs no container engine, but root or sudo, and etcd.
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
    for program in etcd ip pgrep; do
      command -v "$program" >/dev/null ||
        refuse "$program is missing; install the packages etcd-server, iproute2 and procps, or docker.io and docker-compose"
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
for name in PGPASSWORD_SUPERUSER PGPASSWORD_STANDBY SHOP_PASSWORD ROUTER_PASSWORD; do
  password=$(openssl rand -hex 16)
  export "$name=$password"
done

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
  export SPILO_IMAGE=${SPILO_IMAGE:-} COMPOSE_PROFILES="" ROUTER_POOLING=false SECRETS_DIRECTORY=$work/secrets # whatever .env says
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
    timeout -k 5 "$limit" "$engine" run --rm -i --network spilo-demo_cluster -e PGPASSWORD -e PGCONNECT_TIMEOUT -e PGHOST=10.77.0.4 \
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
      PGPASSWORD_SUPERUSER="$PGPASSWORD_SUPERUSER" PGPASSWORD_STANDBY="$PGPASSWORD_STANDBY" SPILO_ROUTER_PASSWORD="$ROUTER_PASSWORD" \
      PGUSER_APP=shop PGPASSWORD_APP="$SHOP_PASSWORD" SPILO_CONFIGURATION='{bootstrap: {dcs: {silence_timeout: 500ms}}}' \
      BACKUP_DIRECTORY=/backups "${@:2}"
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
    ENTRYPOINT=spilo-router start_container router 10.77.0.4 101:103 "$files" SPILO_SCOPE=demo SPILO_ETCD3_HOSTS=10.77.0.3:2379 \
      SPILO_ROUTER_PASSWORD="$ROUTER_PASSWORD" SPILO_ROUTER_LISTEN='*' SPILO_ROUTER_ACCESS='host all all 10.77.0.0/24 scram-sha-256'
    local node
    for node in n1 n2 n3; do start_node "$node"; done
  }
  kill_node() { kill_container "$1"; }
  lose_volume() { rm -rf "$work/$1.volume"; }
  in_node() { in_container "$@"; }
  client() { PGHOST=10.77.0.4 timeout -k 5 "$limit" chroot --userspec=101:103 "$work/client.root" "$@"; }
  logs() { tail -n 20 "$work"/{n?,router}.log; }
fi

export PGPASSWORD=$SHOP_PASSWORD PGCONNECT_TIMEOUT=20
limit=60 # seconds for each client and each command in a container
step="" status=0
failed() {
  echo "demo.sh: failed at the step '$step'$([ "$status" != 124 ] || echo ": a command did not end in time")" >&2
  logs >&2
}
trap 'status=$?; [ $status = 0 ] || failed; clean_up 2>/dev/null' EXIT
query() { client psql -p "${2:-6434}" -U shop -XqAt -c "$1"; } # query SQL [PORT]
leader() { in_node "$1" spiloctl list -f tsv | grep -P '\tLeader\trunning' | cut -f 2; } # leader NODE: asks this node
# until_true SECONDS COMMAND…: repeats the command until it succeeds, and prints its output. Fails after SECONDS.
until_true() {
  local end=$((SECONDS + $1))
  shift
  until "$@" >"$work/output" 2>"$work/errors"; do
    [ $SECONDS -lt $end ] || { echo "not reached in time: $*" >&2; cat "$work"/{output,errors} >&2; return 1; }
    sleep 0.2
  done
  cat "$work/output"
}
ready() { [ "$(in_node "$1" spiloctl list -f tsv | grep -cP 'Leader\trunning|Quorum Standby\tstreaming')" = 3 ]; } # ready NODE

# Starts a client that inserts one row at a time through the router, and logs the time at which each row was confirmed. The client needs a handler for
# SIGTERM, because process 1 of a container ignores this signal without one.
start_writer() {
  local insert='psql -p 6434 -U shop -XqAt -c "INSERT INTO demo DEFAULT VALUES"'
  { limit=600 client sh -c "trap exit TERM; while :; do $insert 2>/dev/null && date +%s.%N; sleep 0.05; done" >"$work/confirmed"; } 2>/dev/null &
  writer=$!
}
# outage LINE: prints the longest time between two confirmed rows. It reads the client's log from line LINE on.
outage() { tail -n "+$1" "$work/confirmed" | awk 'NR > 1 && $1 - last > longest { longest = $1 - last } { last = $1 } END { printf "%.1f s\n", longest }'; }
confirmed() { wc -l <"$work/confirmed"; }
goes_on() { [ "$(confirmed)" -gt $(($1 + 20)) ]; }

say "the image"
make_image
say "three nodes, etcd and the router"
begin=$SECONDS
start_all
until_true 180 ready n1
echo "one primary and two streaming replicas after $((SECONDS - begin)) s"
until_true 120 query "CREATE TABLE IF NOT EXISTS demo (id bigserial PRIMARY KEY, at timestamptz DEFAULT now())"
start_writer
until_true 120 goes_on 0
until_true 60 in_node n1 spiloctl list

say "switchover"
from=$(confirmed)
until_true 120 in_node n1 spiloctl switchover --force
until_true 120 goes_on "$(confirmed)"
echo "longest time without a confirmed row: $(outage "$from")"

say "the leader's container is killed"
until_true 120 ready n1
old=$(until_true 60 leader n1)
other=n1; [ "$old" != n1 ] || other=n2
from=$(confirmed)
kill_node "$old"
successor() { leader "$other" | grep -vx "$old"; }
new=$(until_true 120 successor)
until_true 120 goes_on "$(confirmed)"
echo "$old is gone, $new leads; longest time without a confirmed row: $(outage "$from")"

say "$old comes back without its volume"
lose_volume "$old"
start_node "$old"
until_true 180 ready "$other"
until_true 60 in_node "$other" spiloctl list

say "a table is dropped, and a second cluster shows the moment before"
has_backup() { in_node "$other" pgbackrest info | grep "full backup" >/dev/null; }
until_true 180 has_backup
until_true 120 query "CREATE TABLE IF NOT EXISTS precious AS SELECT generate_series(1, 1000) AS id"
moment=$(until_true 120 query "SELECT clock_timestamp()")
until_true 120 query "DROP TABLE IF EXISTS precious"
on_leader() { in_node "$(leader "$other")" psql -XAtqc "$1" postgres; }
segment=$(until_true 120 on_leader "SELECT pg_walfile_name(pg_switch_wal())")
archived() { [ "$(on_leader "SELECT last_archived_wal >= '$segment' FROM pg_stat_archiver")" = t ]; }
until_true 120 archived
start_rescue "$moment"
rescued() { in_node rescue psql -XAtqc "SELECT count(*) FROM precious" shop | grep -x 1000; }
rows=$(until_true 180 rescued)
echo "the clone of $moment has the table, with $rows rows"

say "what clients saw"
kill "$(pgrep -P "$writer")"
wait "$writer" 2>/dev/null || true
acknowledged=$(confirmed)
rows=$(until_true 120 query "SELECT count(*) FROM demo")
echo "confirmed rows: $acknowledged, rows in the table: $rows"
[ "$rows" -ge "$acknowledged" ] || refuse "a confirmed row is lost"
rows=$(until_true 120 query "SELECT count(*) FROM demo" 6435)
echo "rows on a replica: $rows"
