#!/usr/bin/env bash
# operating.sh BIN: events, sessions, lag, usage and remove-member, on three nodes behind a router.
set -uo pipefail
BIN=$1 STORE=etcd TTL=${TTL:-20} RETRY_TIMEOUT=6 REPLICATION_SETTINGS=''
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/checks.sh"
helpers=()
trap 'status=$?; kill "${helpers[@]}" 2>/dev/null; (exit "$status"); finish' EXIT

step() { SCENARIO=$1 && say "== $1 (${SECONDS}s)"; }
ctl() { as_user env SUDO_USER=alice "$BIN/spiloctl" -c "$WORK/n1.yml" "$@" </dev/null; }
matches() { # matches PATTERN COMMAND…: a line of the output matches
  "${@:2}" >"$WORK/output" 2>&1
  grep -qE -- "$1" "$WORK/output"
}
lacks() { ! matches "$@"; }
quietly() { "$@" >"$WORK/output" 2>&1; }
tells() { matches "$1" ctl events; }
request() { # request NODE PATH CURL_OPTION…
  curl -s --noproxy '*' --interface 127.0.0.77 "${@:3}" "http://127.0.0.1:${REST_PORT[$1]}$2"
}
etcd_key() {
  ETCDCTL_API=3 etcdctl --endpoints "127.0.0.1:$STORE_PORT" "$1" "/service/demo/$2" "${@:3}"
}
app() { PGPASSWORD=seKret-app "$PG_BIN/psql" -XAtq -h "$1" -p "$2" -U app "${@:3}" postgres; }

# n3 gets a `postgres` that can claim a newer version.
cluster_create n1 n2 n3
as_user mkdir "$WORK/bin3"
as_user ln -s "$PG_BIN"/* "$WORK/bin3"
sed -i "s|bin_dir: .*|bin_dir: $WORK/bin3|" "$WORK/n3.yml"
sed -i 's/^restapi:/&\n  authentication: {username: oncall, password: seKret-rest}/
  s/^  authentication:$/&\n    router: {password: seKret-router}/' "$WORK"/n?.yml
port='' read_port='' status_port=''
free_port port && free_port read_port && free_port status_port
say "router: {listen: [127.0.0.5], session_port: $port, session_read_port: $read_port,
  max_lag_time: 2, status_listen: '127.0.0.1:$status_port', socket_dir: $WORK,
  run_dir: $WORK/router, access: ['host all all 127.0.0.0/8 scram-sha-256',
  'local all all scram-sha-256']}" >>"$WORK/n1.yml"
node_start n1
need "n1 leads" soon leader_is n1
node_start n2
node_start n3
(become "$BIN/spilo-router" "$WORK/n1.yml") >"$WORK/router.log" 2>&1 </dev/null &
helpers+=($!)
disown
need "the replicas stream" soon replicas_stream
need "the agent's own change is an event" soon tells \
  'setting synchronous_mode_strict: .* -> true; user "the agent"'

step "changes through the store, through REST, and by another tool"
need "edit-config" quietly ctl edit-config --force -s 'preferred_sites=[Rack-A]' \
  -p app.key=seKret-value --reason $'<b>ticket\nERROR: 7'
check "it names a zone without a member" \
  grep -q 'Warning: preferred_sites names Rack-A' "$WORK/output"
check "so does list" matches 'preferred_sites names Rack-A' ctl list
check "the command is an event" tells \
  'command edit-config --set --pg --force; done; user "alice".*reason "<b>ticket ERROR: 7"$'
check "so is its secret setting" tells 'parameters.app.key: \(none\) -> <hidden>; user "alice"'
request n2 /config -u oncall:seKret-rest -X PATCH -d '{"preferred_sites": null}' >/dev/null
check "a REST client is named" soon tells \
  'preferred_sites: \["Rack-A"\] -> \(none\); user "oncall"; address "127.0.0.77"'
etcd_key put config "$(ctl show-config -f json | sed '1a "master_stop_timeout": 77,')" >/dev/null
check "another tool is unknown" soon tells 'master_stop_timeout: \(none\) -> 77; unknown user'
check "the log has it" soon grep -q 'INFO: event: setting master_stop_timeout' "$WORK/n3.log"
for _ in 1 2 3; do request n1 /reload -u oncall:wrong -X POST >/dev/null; done
check "a refused login is logged" soon grep -q 'refused POST /reload from 127.0.0.77' "$WORK/n1.log"
check "the list needs a login" lacks alice request n1 /events
check "the status page has the command" matches 'edit-config --set' request n1 /status/overview.json
check "but no user and no reason" \
  lacks 'alice|oncall|127.0.0.77|ticket' request n1 /status/overview.json

step "a switchover"
need "the tables" sql n1 "CREATE ROLE app LOGIN PASSWORD 'seKret-app';
  CREATE TABLE t (n int); ALTER TABLE t OWNER TO app"
need "the router serves" soon quietly app 127.0.0.5 "$port" -c 'SELECT 1'
mkfifo "$WORK/blocker"
app "$WORK" "$port" <"$WORK/blocker" &
exec {blocker}>"$WORK/blocker"
need "a client connects" soon matches '^n1.*psql.local.127.0.0.1' ctl sessions -f tsv
need "switchover" quietly ctl switchover --candidate n2 --force
check "the command has one entry with all facts" soon tells \
  'switchover --candidate n2 --force; done; user "alice"; login "oncall"; address "127.0.0.1"'
check "the change has its cause" soon tells 'leader n1 -> n2; reason "a switchover was requested"'
check "and only one entry" test "$(ctl events | grep -c 'leader n1\|command switchover')" = 2
check "a node tells the list, too" soon matches \
  'leader n1 -> n2' ctl --node "127.0.0.1:${REST_PORT[n3]}" events
old=$(etcd_key get events --print-value-only | jq -c '[.events[] | select(.id)][0] | {id, what}')
request n3 /reload -u oncall:seKret-rest -X POST -H "X-Spilo-Command: $old" >/dev/null
check "an old id hides no request" soon tells \
  'command POST /reload; done; user "oncall".*member "n3"'
need "the replicas stream" soon replicas_stream

step "sessions"
say 'BEGIN; LOCK t;' >&"$blocker"
need "the moved session keeps its client" soon matches \
  '^n2.*local.127.0.0.1.idle in transaction.LOCK' ctl sessions -f tsv
app 127.0.0.5 "$port" -c "INSERT INTO t VALUES (1) -- seKret" {blocker}>&- &
waiter=$!
check "the waiting session has its client's port, and its blocker" soon matches \
  '^n2.*127.0.0.1:[0-9]+.127.0.0.1.active.INSERT.[0-9]+.Lock:relation.[0-9]+$' \
  ctl sessions --blocked -f tsv
check "both are shown, and no other" test "$(grep -c '^n[0-9]' "$WORK/output")" = 2
check "but no statement" lacks seKret ctl sessions
exec {blocker}>&-
need "the insert ends" wait "$waiter"
check "the router frees the locks" soon matches '^0$' sql n2 \
  "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND classid < 1 << 27"

step "a replay that lacks few bytes for long"
reads_from() {
  http GET "$status_port" /metrics &&
    matches "^spilo_router_read_target.*:${PG_PORT[$1]}\"" say "$HTTP_BODY"
}
late=n1 other=n3
soon eval 'reads_from n1 || reads_from n3'
reads_from n1 || late=n3 other=n1
sql $late 'SELECT pg_wal_replay_pause()' >/dev/null
sql n2 'INSERT INTO t VALUES (2)'
check "list shows it" soon matches "$late: its replay is [0-9]+ s behind" ctl list
check "the router leaves the replica" soon reads_from $other
check "so does a load balancer" matches 503 request $late '/replica?lag=3s' -I
check "but not the other one" role_is $other 'replica?lag=3s'
sql $late 'SELECT pg_wal_replay_resume()' >/dev/null
check "the line ends" soon lacks behind ctl list

step "usage, and a minor version"
check "each volume has a metric" soon matches \
  '^spilo_disk_free_bytes.*volume="wal"' request n2 /metrics
for metric in wraparound_age connections connection_limit slot_retained_bytes; do
  check "spilo_$metric" soon matches "^spilo_$metric\\{" request n2 /metrics
done
check "all members run the installed version" lacks 'is installed' ctl list
major=$(<"$WORK/n3/data/PG_VERSION")
rm "$WORK/bin3/postgres"
install -m 755 /dev/stdin "$WORK/bin3/postgres" <<<"#!/bin/sh
echo 'postgres (PostgreSQL) $major.99'"
check "list names a newer one" soon matches "n3: PostgreSQL $major.99 is installed" ctl list

step "remove-member"
has_slot() { matches '^n3$' sql "$1" 'SELECT slot_name FROM pg_replication_slots'; }
check "a living member stays" matches 'its agent runs' ctl remove-member n3 --force
check "a wrong name is no success" matches 'keeps nothing of n 4' ctl remove-member 'n 4' --force
node_kill n3 TERM
need "n3 ends" node_gone n3
check "its slot is retained" has_slot n2
need "it is removed" soon quietly ctl remove-member demo n3 --force
check "with a word on strict mode" grep -q 'Strict mode' "$WORK/output"
check "which stays on" matches 'synchronous_mode_strict: true' ctl show-config
check "the leader has no slot" eval '! has_slot n2'
check "nor has the replica" soon eval '! has_slot n1'
check "list forgets it" lacks '\| n3' ctl list

step "no secret"
check "in the list" lacks seKret etcd_key get events
check "in the agents' logs" lacks seKret cat "$WORK"/n?.log "$WORK/router.log"
exit "$failed"
