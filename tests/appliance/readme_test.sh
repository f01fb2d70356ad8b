#!/usr/bin/env bash
# readme_test.sh SOURCE_DIR BUILD_DIR: runs the commands of the appliance's README, with the compose file and the image of the test appliance_build.
# podman takes the place of Docker.
set -euo pipefail
# shellcheck source=podman.sh
source "$1/tests/appliance/podman.sh"
load_images
# The commands write beside the compose file, so they run in a copy.
mkdir -p "$work/source/examples/appliance"
cp "$appliance"/{README.md,compose.yaml,haproxy.cfg,secrets.sh} "$work/source/examples/appliance"
cd "$work/source"
appliance=$PWD/examples/appliance
page=$appliance/README.md
export DOCKER_HOST=unix://$work/podman.sock PGCONNECT_TIMEOUT=20
podman system service --time 0 "$DOCKER_HOST" >"$work/service.log" 2>&1 &
until_true 30 test -S "$work/podman.sock"
printf '#!/bin/sh\n[ "$1" = compose ] || exec podman "$@"\nshift\nexec docker-compose "$@"\n' | install -D /dev/stdin "$work/bin/docker"
PATH=$work/bin:$PATH
die() {
  echo "failed: $*" >&2
  for container in $(podman ps -a --format '{{.Names}}'); do podman logs --names --tail 30 "$container" >&2; done
  tail -n 20 "$work"/*.log >&2
  exit 1
}

# The commands in the page's blocks of code, one in each line, without comments.
sed -n '/^```sh$/,/^```$/{/^```/!p}' "$page" | sed -E 's/ +# .*//' | sed -E ':more; /\|$/{N; s/\n */ /; b more}' >"$work/commands"
line() { grep -m 1 -E -- "$1" "$work/commands" | tee -a "$work/used" || die "the README has no command like '$1'"; }
run() { # run PATTERN [TEXT REPLACEMENT]: runs the command of the README that matches
  local command
  command=$(line "$1") || exit
  eval "${command/"${2:-}"/"${3:-}"}" || die "$command"
}
quoted() { grep -qF "\`$1\`" "$page" || die "the README does not say $1"; eval "${2:-} $1"; } # quoted COMMAND [PREFIX]: the same for the text
is() { [ "$("${@:2}")" = "$1" ]; }
primary() { psql -h localhost -p 5000 -U postgres -XAtqc "$1"; }
id_of() { podman ps -aq --filter label=com.docker.compose.project=spilo --filter "label=com.docker.compose.service=$1"; }
shown() { podman inspect -f "$2" "$(id_of "$1")"; }
inside() { podman exec -i "$(id_of "$1")" "${@:2}"; }

say "three nodes, etcd and HAProxy"
line 'build\.sh$' >/dev/null # see build_test.sh
run 'secrets\.sh$'
secret() { sed -n "s/^$1=//p" "$appliance/.env"; }
PGPASSWORD=$(secret PGPASSWORD_SUPERUSER)
# The router starts later, so that the test also adds it to running nodes.
export PGPASSWORD COMPOSE_PROFILES=""
# podman leaves the health checks to timers of systemd. This loop takes their place.
while :; do
  for container in $(podman ps -q --filter health=starting); do podman healthcheck run "$container" || true; done
  read -rt 2 <> <(:) || true
done >/dev/null 2>&1 &
timers=$!
if [[ $(docker-compose version --short) = 1.* ]]; then
  run 'up -d --wait' ' --wait' ''
  for node in n1 n2 n3; do until_true 180 is healthy shown "$node" '{{.State.Health.Status}}'; done
else
  run 'up -d --wait'
fi
kill "$timers"
is 2 primary "SELECT count(*) FROM pg_stat_replication WHERE application_name ~ '^n[123]$'" || die "the nodes are healthy before they stream"
is f run '-p 5000 -U postgres$' psql 'psql -XAt' <<<'SELECT pg_is_in_recovery()' || die "port 5000 is not the primary"
is t run '-p 5001 -U postgres$' psql 'psql -XAt' <<<'SELECT pg_is_in_recovery()' || die "port 5001 is not a replica"
leader=$(run 'exec n1 spiloctl list' </dev/null | grep Leader | grep -oE 'n[123]' | head -1)

say "the compose file can be left running"
! PGCONNECT_TIMEOUT=2 pg_isready -q -h 10.77.0.1 -p 5000 || die "the superuser is published on more than 127.0.0.1"
is 256MB primary 'SHOW shared_buffers' || die "the nodes have no limit of memory"
shown etcd '{{.Config.Cmd}}' | grep >/dev/null auto-compaction-retention || die "etcd does not compact"
until_true 120 inside n1 spiloctl doctor --accept guard-priority,store-members,store-version </dev/null

say "the declarations of the compose file"
until_true 60 env PGPASSWORD="$(secret SHOP_PASSWORD)" psql -h localhost -p 5000 -U shop -Xc 'TABLE orders'

say "the router"
COMPOSE_PROFILES=$(secret COMPOSE_PROFILES) docker compose -f "$appliance/compose.yaml" up -d router
as_shop() { PGPASSWORD=$(secret SHOP_PASSWORD) eval "$(line "-p $1 -U shop$") -XAtc 'SELECT pg_is_in_recovery()'"; }
until_true 60 is f as_shop 6434
until_true 60 is t as_shop 6435
! inside router pgrep pgbouncer </dev/null || die "the router runs PgBouncer"
until_true 60 podman healthcheck run "$(id_of router)"
podman stop "$(id_of router)"
is 0 shown router '{{.State.ExitCode}}' || die "the router was killed"

say "commands in a node"
primary "CREATE TABLE mytable AS SELECT generate_series(1, 1000) AS id"
first_backup() { inside "$leader" pgbackrest info | grep 'full backup'; }
until_true 120 first_backup
quoted 'pgbackrest --stanza=main --type=full backup' "inside $leader" </dev/null || die "a backup by hand fails"
quoted 'spiloctl edit-config -p archive_timeout=300' "inside n1" <<<y || die "edit-config fails"
quoted 'kill -HUP 1' "inside n1" </dev/null || die "process 1 gets no signal"
is 3 primary "CREATE EXTENSION pllua; CREATE FUNCTION three() RETURNS int LANGUAGE pllua AS 'return 1 + 2'; SELECT three()" || die "the extension fails"
is 05:30:00 primary "SET TimeZone = 'Asia/Calcutta'; SELECT to_timestamp(0)::time" || die "an old name of a time zone is missing"
# at_terminal NAME PATTERN KEYS COMMAND: runs COMMAND at a terminal in n1, and types KEYS when it has shown PATTERN.
at_terminal() {
  { until_true 30 logged "$1" "$2" && printf '%b' "$3" && until_true 30 logged "$1" 'status [0-9]'; } |
    podman exec -it "$(id_of n1)" sh -c "LINES=24 COLUMNS=80 $4; echo status \$?" >"$work/$1.log" 2>&1
  logged "$1" 'status 0' || die "$4 fails at a terminal"
}
at_terminal pager ' 20' q "psql -P pager=always -c 'SELECT generate_series(1, 1000)'"
at_terminal editor 'archive_timeout' '\030' 'spiloctl edit-config'

say "I need data back, now"
moment=$(primary "SELECT clock_timestamp()")
primary "DROP TABLE mytable"
run '^cd '
run '^export '
run pg_switch_wal
run 'exec n1 pgbackrest info' </dev/null
run 'rm -fsv rescue'
run '^MOMENT=' '2026-05-06 07:08:00+00' "$moment"
run 'logs -f rescue' >"$work/rescue.log" 2>&1 </dev/null &

# Meanwhile another node follows the page's steps for a cluster that is lost with its etcd. It also runs the page's job, each minute.
variables() { eval "printf -- '--env=%s\n' $(line "$1" | sed "s/…/x/g; s/2026-05-06 07:08:00+00/$moment/")"; }
node=(-e SCOPE=demo -e SPILO_SQLITE_PATH=/home/postgres/pgdata/store.db -e PGPASSWORD_SUPERUSER=a -e PGPASSWORD_STANDBY=b --shm-size 256m -m 512m)
mapfile -t backups < <(variables '^BACKUP_DIRECTORY=')
mapfile -t lost < <(variables '^CLONE_METHOD=.*SUFFIX')
jobs=$(sed -n 's/^| `CRONTAB` .*`\(\["\)0 3\( .*"\]\)`.*/\1* *\2/p' "$page")
podman run -d --name lost --network spilo_cluster -v spilo_backups:/backups "${node[@]}" "${backups[@]}" "${lost[@]}" -e "CRONTAB=$jobs" spilo-appliance

until_true 180 logged rescue 'the leader with the lock'
run 'pg_dump -t mytable' </dev/null >/dev/null
is 1000 primary "SELECT count(*) FROM mytable" || die "the table is not back"
primary "DELETE FROM mytable WHERE id < 100"
run 'COPY mytable FROM STDIN' </dev/null
is 1000 primary "SELECT count(*) FROM mytable" || die "the rows are not back"
run 'rm -fsv rescue'

say "the other variables of the page"
for pattern in '^SCOPE=rescue' '^WAL_S3_BUCKET='; do
  mapfile -t more < <(variables "$pattern")
  [[ $pattern = *S3* ]] || more+=("${backups[@]}")
  run 'print-config' '…' '--network spilo_cluster "${node[@]}" "${more[@]}"' >"$work/config.log"
  logged config scope || die "no configuration is printed"
done
missed=$(grep -vxFf "$work/used" "$work/commands" | grep -vE '^([A-Z_0-9]+=[^ ]* *)+$' || true)
[ -z "$missed" ] || die "this test does not run these commands of the README: $missed"

say "everything is lost, etcd too; and the job"
until_true 120 is 3 podman exec lost psql -XAtqc "SELECT three()"
vacuumed() { podman logs lost | grep 'vacuuming database "template1"'; }
until_true 120 vacuumed

say "the nodes stop in order"
docker compose stop n1 n2 n3
for node in n1 n2 n3; do is 0 shown "$node" '{{.State.ExitCode}}' || die "$node was killed"; done
say "done"
