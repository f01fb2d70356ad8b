#!/usr/bin/env bash
# recipes.sh BIN: follows the manual on three machines, with the commands and files that its pages show. Machine 9 is a client.
# Exit status 77 (skipped): the machines are namespaces, which need root or sudo.
set -euo pipefail
source "$(dirname "$0")/../support/skip.sh"
as_root=()
[ "$(id -u)" = 0 ] || as_root=(sudo -n)
"${as_root[@]}" unshare --net --mount --pid --fork true || machine_lacks "root or kernel namespaces"
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/appliance/namespaces.sh"
source "$here/../../examples/postgres_programs.sh"
source "$here/machines.sh"

# All files are in memory, and vanish with the namespaces. Copy first, because the source tree can lie below /mnt.
stage=$(mktemp -d)
mount -t tmpfs -o mode=755 tmpfs "$stage"
install -D -t "$stage/bin" "$1"/{spilod,spiloctl,spilo-backup,spilo-guard,spilo-module-*.so} "$here/merge_yaml.py"
mkdir "$stage"/{blocks,home}
install -d -o postgres "$stage/backups"
for page in install operating replication connecting monitoring security backup; do
  sed "s|/usr/lib/postgresql/15/bin|$(postgres_programs)|" "$here/../../libspilo/manual/$page.md" | awk -v prefix="$stage/blocks/$page" '
    /^```/ { kind = substr($0, 4); file = sprintf("%s.%03d", prefix, NR); next }
    kind != "" && (kind != "console" || sub(/^\$ /, "")) { print >file }'
done
mount -n --move "$stage" /mnt
rmdir "$stage"
export PATH=/mnt/bin:$PATH:/usr/sbin PGPASSWORD=SUPERUSER_PASSWORD
unset TMPDIR
exec </dev/null

die() { echo "FAILED: $*" >&2; exit 1; }
trap '[ $? = 0 ] || tail -n 25 /mnt/machine*/spilo*.log /mnt/last.log' EXIT
soon() {
  local end=$((SECONDS + 180))
  until "$@" >/mnt/last.log 2>&1; do
    [ $SECONDS -lt $end ] || die "not reached in time: $*"
    read -rt 1 <> <(:) || true
  done
}

# block N PAGE TEXT: prints the page's first block of code that contains TEXT, as it is meant for machine N.
block() {
  local files
  mapfile -t files < <(grep -lF -- "$3" "/mnt/blocks/$2".*)
  [ ${#files[@]} != 0 ] || die "$2.md has no block with '$3'"
  echo "${files[0]}" >>/mnt/used
  sed -E "s/\bn1\b/n$1/g; s/NAME=e1/NAME=e$1/; /connect_address|_URLS=/s/10\.0\.0\.1/10.0.0.$1/; s/2027-01-03 04:33:20\+00/${target:-}/" "${files[0]}"
}
run() { # run N PAGE TEXT
  local commands
  commands=$(block "$@") || exit
  echo "==== $2.md on machine $1: $3"
  on "$1" "$commands" || die "$commands"
}
add() { block "$@" | on "$1" "merge_yaml.py /etc/spilo/n$1.yml"; }
add_and_reload() { add "$@"; on "$1" "systemctl reload spilod@n$1"; }
each() { for n in 1 2 3; do "$1" $n "${@:2}"; done; }

listed() { [ "$(on 1 'spiloctl list' | tee -a /mnt/last.log | grep -cE "$2")" = "$1" ]; } # listed COUNT PATTERN
healthy() { soon listed 3 'Leader +\| running|\| streaming'; }
has_quorum() { soon listed 2 'Quorum Standby +\| streaming'; }
sql() { on "$1" "sudo -u postgres psql -XAtq -v ON_ERROR_STOP=1" <<<"$2"; }
answers() { [ "$(sql "$1" "$2")" = "$3" ]; }
shows() { soon answers "$@"; } # shows N QUERY RESULT
application() { on 9 "$(block 9 connecting target_session_attrs=read-write | sed 's/user=app dbname=shop/user=postgres/') -XAtq -v ON_ERROR_STOP=1" <<<"$1"; }

installation() {
  for text in 'apt install ./spilo_' 'spilo-setup create' 'spilo-setup install' passfile=; do block 1 install "$text" >/dev/null; done # see tests/setup
  block 1 install 'cmake --install' >/dev/null # see tests/packaging
  run 9 security 'openssl req'
  each run security 'n1.key'
  each run install /etc/default/etcd
  each run install --generate-sample-config
  for n in 1 2 3; do block $n install 'scope: demo' | on $n "cat >/etc/spilo/n$n.yml"; done
  run 1 install 'enable --now'
  soon listed 1 'Leader +\| running'
  for n in 2 3; do run $n install 'enable --now'; done
  healthy
  run 1 install 'yml list'
  for port in 2379 2380; do
    on 1 "curl -sSf --http1.1 --cacert ca.crt --cert n1.crt --key n1.key https://10.0.0.1:$port/version"
    ! on 1 "curl -sf --http1.1 --cacert ca.crt https://10.0.0.1:$port/version || curl -sf http://10.0.0.1:$port/version" ||
      die "etcd needs no certificate on port $port"
  done
  application 'CREATE TABLE orders AS SELECT generate_series(1, 100) AS id'
}

operation() {
  run 1 operating 'spiloctl list'
  has_quorum
  run 1 operating switchover
  has_quorum
  for text in 'switchover --force' --no-terminate; do
    run 1 operating "$text"
    has_quorum
    run 1 operating '--candidate n2'
    has_quorum
  done
  block 1 operating spilo_router >/dev/null # see tests/router
  block 1 operating 'spilo-setup reboot' >/dev/null # see tests/setup
  run 1 operating history
  run 1 operating edit-config
  soon listed 3 max_connections
  run 1 operating --pending
  each shows 'SHOW max_connections' 200
  on 1 'spiloctl switchover --candidate n2 --force'
  healthy
  run 1 replication synchronous_mode=quorum
  has_quorum
  run 1 replication 'spiloctl list'
  run 9 monitoring /metrics
}

security() {
  each add_and_reload security ssl_cert_file
  each shows 'SHOW ssl' on
  each add_and_reload security hostssl
  for n in 1 2 3; do soon on 9 "! psql 'host=10.0.0.$n user=postgres sslmode=disable' -c ''"; done
  run 1 security switchover
  has_quorum
  each shows "SELECT count(*) FROM pg_stat_wal_receiver WHERE conninfo !~ 'sslmode=verify-full'" 0
  on 1 'spiloctl switchover --candidate n2 --force'
  shows 2 'SELECT count(*) FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE ssl' 2
  run 2 security pg_stat_ssl
  PGSSLMODE=verify-full PGSSLROOTCERT=ca.crt application 'SELECT 1'

  each add_and_reload security 'ctl:'
  each add_and_reload security verify_client
  for n in 1 2 3; do soon on 9 "curl -f --cacert ca.crt https://10.0.0.$n:8008/health"; done
  run 9 security 'POST https' | grep certificate || die "a change needs no client certificate"

  on 1 'spiloctl doctor || [ $? = 4 ]' | tee /mnt/findings
  ! grep -E '^[A-Z ]+ (member|server|store-(open|members|hosts)|[a-z]+-tls|rest-|hba-)' /mnt/findings || die "the doctor objects to this setup"
}

backups() {
  each add backup repository:
  each run backup spilo-backup@
  soon listed 3 'running.*archive_mode|streaming.*archive_mode'
  soon listed 1 'archive_mode is still off'
  run 2 backup --pending
  soon on 9 'curl --cacert ca.crt https://10.0.0.2:8008/metrics | grep ^spilo_backup_age_seconds'
  run 2 backup backup_repository=null
  soon on 2 'spiloctl show-config | grep ^backup_repository'
  run 2 backup 'now --type'
  run 1 backup 'spilo-backup verify'
  for text in archive-async rehearse-upgrade; do block 1 backup $text >/dev/null; done # see tests/integration
  [ "$(on 1 'spilo-backup list' | grep -c ' full ')" -ge 1 ] || die "a replica does not list the backups"
}

point_in_time_recovery() {
  local rows="psql -XAtq -v ON_ERROR_STOP=1 \"\$(spiloctl dsn) user=postgres dbname=app\" -c"
  application 'INSERT INTO orders VALUES (101)'
  application 'CREATE DATABASE app'
  on 1 "$rows 'CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1), (2), (3);
    CREATE TABLE items (id int REFERENCES orders); CREATE VIEW recent AS TABLE orders'"
  target=$(application 'SELECT now()')
  on 1 "$rows 'DROP TABLE orders CASCADE'"
  run 1 backup 'restore --time'
  ! on 1 "$(block 1 backup orders.sql)" >/mnt/lacking || die "the recipe overlooks what CASCADE took"
  [ "$(grep -o 'Type: [A-Z ]*' /mnt/lacking | xargs)" = 'Type: VIEW Type: FK CONSTRAINT' ] ||
    die "the recipe names other objects: $(</mnt/lacking)"
  ! on 1 "$(block 1 backup orders.sql)" || die "the rows are copied into a table that exists"
  run 1 backup rescued.sql
  [ "$(on 1 "$rows 'SELECT count(*) FROM (TABLE orders UNION ALL TABLE orders_rescued) r'")" = 6 ] ||
    die "the rows are not back"
  run 1 backup discard
}

whole_restore() {
  run 2 backup 'pgbackrest check'
  for n in 1 3 2; do run $n backup 'systemctl stop'; done
  run 1 backup restore-cluster <<<demo
  soon listed 1 'n1 .*Leader +\| running'
  for n in 2 3; do on $n "systemctl start spilod@n$n"; done
  soon listed 1 '^\| n2 '
  run 1 backup 'reinit --force'
  has_quorum
  each shows 'SELECT count(*) FROM orders' 101
}

# The leader is the first host of the connection string. Its packets vanish while a client waits for a result.
silent_leader() {
  has_quorum
  { application 'SELECT pg_sleep(3600)' || touch /mnt/noticed; } &
  shows 1 "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'" 1
  # Without a fixed entry, a failed ARP request would tell the client that the host is gone.
  on 9 "ip neighbour change 10.0.0.1 dev eth0 nud permanent"
  local since=$SECONDS
  ip link set cable1 nomaster
  soon test -e /mnt/noticed
  echo "the client has noticed after $((SECONDS - since)) s"
  soon application 'INSERT INTO orders VALUES (102)'
  echo "the client writes again after $((SECONDS - since)) s"
}

start_network
for n in 1 2 3 9; do start_machine $n; done
installation
operation
security
backups
point_in_time_recovery
whole_restore
silent_leader
for file in /mnt/blocks/{install,operating,security,backup}.*; do
  grep -qxF "$file" /mnt/used || die "this test does not run: $(<"$file")"
done
