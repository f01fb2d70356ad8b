#!/usr/bin/env bash
# readme_test.sh SOURCE_DIR BUILD_DIR: runs the commands of the appliance's README, with the compose file and the image of the test appliance_build.
# podman takes the place of Docker.
set -euo pipefail
# shellcheck source=podman.sh
source "$1/tests/appliance/podman.sh"
use_compose
page=$appliance/README.md

# The commands in the page's blocks of code, one in each line, without comments.
sed -n '/^```sh$/,/^```$/{/^```/!p}' "$page" | sed -E 's/ +# .*//' | sed -E ':more; /(\||&&)$/{N; s/\n */ /; b more}' >"$work/commands"
line() { grep -m 1 -E -- "$1" "$work/commands" | tee -a "$work/used" || die "the README has no command like '$1'"; }
try() { # try PATTERN [TEXT REPLACEMENT]: runs the command of the README that matches
  local command
  command=$(line "$1") || return
  eval "${command/"${2:-}"/"${3:-}"}"
}
run() { try "$@" || die "the command like '$1'"; }
quoted() { grep -qF "\`$1\`" "$page" || die "the README does not say $1"; eval "${2:-} $1"; } # quoted COMMAND [PREFIX]: the same for the text
# On a busy machine, HAProxy can close a connection, and another node can become the leader. So each step that uses the cluster must be repeatable.
soon() { until_true 180 "$@" </dev/null; }
primary() { psql -h localhost -p 5000 -U postgres -XAtqc "$1"; }
ask() { primary "$1" >"$work/answer"; }
on_leader() { inside "$(inside n1 spiloctl list -f tsv | grep Leader | cut -f 2)" "$@"; }

say "three commands lead to psql"
line 'build\.sh$' >/dev/null # see build_test.sh
run 'up\.sh$'
PGPASSWORD=$(secret PGPASSWORD_SUPERUSER)
export PGPASSWORD
as_shop() { PGPASSWORD=$(secret SHOP_PASSWORD) try "-p $1 -U shop$" psql 'psql -XAt' <<<"$2"; }
# No step needs the end of a lease, which a busy machine could cause.
soon inside n1 spiloctl edit-config --force -s ttl=120 -s retry_timeout=30 -s primary_response_timeout=120
soon is 'f|0' as_shop 6434 'SELECT pg_is_in_recovery(), count(*) FROM orders'
soon is t as_shop 6435 'SELECT pg_is_in_recovery()'
as_superuser() { try '-p 5000 -U postgres$' 'psql -h localhost -p 5000' "psql -XAt -h localhost -p $1" <<<'SELECT pg_is_in_recovery()'; }
soon is f as_superuser 5000
soon is t as_superuser 5001
soon try 'exec n1 spiloctl list'

say "the compose file has safe defaults, and can be left running"
for service in n1 router; do soon podman healthcheck run "$(id_of "$service")"; done
PGSSLMODE=verify-full PGSSLROOTCERT=$appliance/secrets/server.crt soon is 1 as_shop 6434 'SELECT 1'
superuser_is_refused() { ! psql -h localhost -p 6434 -U postgres -Xc SELECT 2>"$work/refusal" && grep FATAL "$work/refusal"; }
soon superuser_is_refused
for port in 5000 6434; do ! pg_isready -q -t 2 -h 10.77.0.1 -p "$port" || die "port $port is published on more than 127.0.0.1"; done
soon is '256MB|C.UTF-8' primary "SELECT current_setting('shared_buffers'), datcollate FROM pg_database WHERE datname = 'shop'"
shown etcd '{{.Config.Cmd}}' | grep >/dev/null auto-compaction-retention || die "etcd does not compact"
processes=$(inside router ps -eo comm= </dev/null)
[[ $processes = *spilo-router* && $processes != *pgbouncer* ]] || die "the router's container runs $processes"
# The findings include an etcd that is too slow for silence_timeout, and a server without the module.
soon inside n1 spiloctl doctor --accept guard-priority,store-members,store-version
soon inside n1 sh -c 'spiloctl show-config | grep "silence_timeout: 500ms"'
podman stop -t 120 "$(id_of router)"
is 0 shown router '{{.State.ExitCode}}' || die "the router was killed"

say "commands in a node"
soon primary "CREATE TABLE IF NOT EXISTS mytable AS SELECT generate_series(1, 1000) AS id"
soon inside n1 sh -c 'pgbackrest info | grep "full backup"'
soon quoted 'pgbackrest --stanza=main --type=full backup' on_leader
soon quoted 'spiloctl edit-config -p archive_timeout=300' 'echo y | inside n1'
quoted 'kill -HUP 1' "inside n1" </dev/null || die "process 1 gets no signal"
soon is 3 primary "CREATE EXTENSION IF NOT EXISTS pllua; CREATE OR REPLACE FUNCTION three() RETURNS int LANGUAGE pllua AS 'return 1 + 2'; SELECT three()"
soon is 05:30:00 primary "SET TimeZone = 'Asia/Calcutta'; SELECT to_timestamp(0)::time" # an old name of a time zone
# at_terminal NAME PATTERN KEYS COMMAND: runs COMMAND at a terminal in n1, and types KEYS when it has shown PATTERN.
at_terminal() {
  : >"$work/$1.log"
  { soon logged "$1" "$2|status [0-9]" && printf '%b' "$3" && soon logged "$1" 'status [0-9]'; } |
    podman exec -it "$(id_of n1)" sh -c "LINES=24 COLUMNS=80 $4; echo status \$?" >"$work/$1.log" 2>&1
  logged "$1" "$2" && logged "$1" 'status 0'
}
soon at_terminal pager ' 20' q "psql -P pager=always -c 'SELECT generate_series(1, 1000)'"
soon at_terminal editor 'archive_timeout' '\030' 'spiloctl edit-config'

say "I need data back, now"
soon ask "SELECT clock_timestamp()"
moment=$(cat "$work/answer")
soon primary "DROP TABLE IF EXISTS mytable"
run '^cd '
run '^export '
soon try pg_switch_wal
soon is 0 primary "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'"
soon try 'exec n1 pgbackrest info'
run 'rm -fsv rescue'
run '^MOMENT=' '2026-05-06 07:08:00+00' "$moment"
run 'logs -f rescue' >"$work/rescue.log" 2>&1 </dev/null &

# Meanwhile another node follows the page's steps for a cluster that is lost with its etcd. It also runs the page's job, each minute.
variables() { eval "printf -- '--env=%s\n' $(line "$1" | sed "s/…/x/g; s/2026-05-06 07:08:00+00/$moment/")"; }
node=(-e SCOPE=demo -e SPILO_SQLITE_PATH=/home/postgres/pgdata/store.db -e PGPASSWORD_SUPERUSER=a -e PGPASSWORD_STANDBY=b --shm-size 256m -m 512m)
mapfile -t backups < <(variables '^BACKUP_DIRECTORY=')
mapfile -t lost < <(variables '^CLONE_METHOD=.*SUFFIX')
jobs=$(sed -n 's/^| `CRONTAB` .*`\(\["\)0 3\( .*"\]\)`.*/\1* *\2/p' "$page")
podman run -d --name lost --cgroup-parent "$group" --network spilo_cluster \
  -v spilo_backups:/backups "${node[@]}" "${backups[@]}" "${lost[@]}" -e "CRONTAB=$jobs" spilo-appliance

soon logged rescue 'the leader with the lock'
copy_back() { primary "$1" && try "$2" && is 1000 primary "SELECT count(*) FROM mytable"; } # copy_back MISTAKE PATTERN
soon copy_back "DROP TABLE IF EXISTS mytable" 'pg_dump -t mytable'
soon copy_back "DELETE FROM mytable WHERE id < 100" 'COPY mytable FROM STDIN'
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
soon is 3 podman exec lost psql -XAtqc "SELECT three()"
vacuumed() { podman logs lost | grep 'vacuuming database "template1"'; }
soon vacuumed

say "the nodes stop in order"
docker compose stop n1 n2 n3
for node in n1 n2 n3; do is 0 shown "$node" '{{.State.ExitCode}}' || die "$node was killed"; done
say "done"
