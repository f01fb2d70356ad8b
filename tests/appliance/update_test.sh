#!/usr/bin/env bash
# update_test.sh SOURCE_DIR BUILD_DIR: up.sh takes over the volumes and the .env of release 0.4.
# It then gives the nodes a new image, while sessions and logins of the router go on.
set -euo pipefail
# shellcheck source=podman.sh
source "$1/tests/appliance/podman.sh"
released() { git -c safe.directory="$top" -C "$top" show "05f38def:examples/appliance/$1"; }
top=$1
released .env >/dev/null || machine_lacks "the git history with release 0.4"
use_compose
cd "$appliance"
export PGHOST=localhost PGUSER=shop PGPASSWORD=change-me-three
sql() { psql -p "$1" -XAtqc "$2"; }

say "the compose file of release 0.4, without the router"
mv compose.yaml present.yaml
released compose.yaml |
  sed "s,^x-service: .*,&\n  cgroup_parent: $group," >"$appliance/compose.yaml"
released .env >"$appliance/.env"
docker compose up -d
until_true 300 sql 5000 'INSERT INTO orders VALUES (0) ON CONFLICT DO NOTHING'
until_true 180 is 1 sql 5001 'SELECT count(*) FROM orders'

say "up.sh keeps data, passwords and ports, and adds the router"
sed 's/^  SCOPE: demo/&\n  BACKUP_SCHEDULE_VERIFY: "* * * * *"\n  PATRONI_LOG_TYPE: json/' \
  present.yaml >compose.yaml
./up.sh || die "up.sh fails"
for port in 5000 5001 6434 6435; do
  until_true 180 is 1 sql "$port" 'SELECT count(*) FROM orders'
done
PGUSER=postgres PGPASSWORD=change-me until_true 180 sql 5000 SELECT

say "test restores within the container's limits: by the schedule, and by hand"
until_true 300 inside n1 sh -c 'spiloctl list | grep "Last test restore: .* ago"' </dev/null
for node in n1 n2 n3; do podman logs "$(id_of "$node")"; done >"$work/nodes.txt" 2>&1
grep '^{"message": "the backup .* is verified"' "$work/nodes.txt" || die "no line in the log"
until_true 300 inside n3 spilo-appliance verify </dev/null

say "a new image, and other variables"
mv present.yaml compose.yaml
# A lease that ends on a busy machine would be no planned work.
until_true 180 inside n1 spiloctl edit-config --force -s ttl=120 -s retry_timeout=30 </dev/null
podman commit -q --change LABEL=new=yes "$(podman create spilo-appliance)" spilo-appliance
# session PORT SQL: repeats the statement in one session, which has a state.
session() {
  {
    echo "SET app.step = 1;"
    while [ ! -e "$work/stop" ]; do echo "$2;" && { read -rt 0.2 <> <(:) || true; }; done
  } | psql -p "$1" -XAtq -v ON_ERROR_STOP=1 >"$work/$1.log" 2>&1
}
session 6434 "INSERT INTO orders
  SELECT max(id) + current_setting('app.step')::int FROM orders RETURNING id" &
writer=$!
session 6435 "SHOW app.step" &
reader=$!
while [ ! -e "$work/stop" ]; do
  PGCONNECT_TIMEOUT=120 psql -p 6434 -Xc '' || exit
  read -rt 0.5 <> <(:) || true
done >"$work/logins.log" 2>&1 &
logins=$!
for port in 6434 6435; do until_true 180 logged "$port" '^1$'; done
./up.sh || die "up.sh fails"
touch "$work/stop"
wait "$writer" || die "the writer has got an error"
wait "$reader" || die "the reader has got an error"
wait "$logins" || die "a login has failed"
until_true 180 is "$(wc -l <"$work/6434.log")" sql 6434 'SELECT count(*) - 1 FROM orders'
for node in n1 n2 n3; do
  is yes shown "$node" '{{.Config.Labels.new}}' || die "$node has the old image"
done

say "without a change, no container restarts"
before=$(podman ps -q | sort)
./up.sh || die "up.sh fails"
[ "$(podman ps -q | sort)" = "$before" ] || die "a container was replaced"
