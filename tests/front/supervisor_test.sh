#!/usr/bin/env bash
# supervisor_test.sh BIN root|update|service: runs agents in supervisor.c, as root.
#   root    the agent's files and programs belong to the named user, and the supervisor stays root
#   update  three supervisors replace themselves under load, and a failover follows
#   service the node's service stays healthy in Consul between two agents
set -uo pipefail
BIN=$1 SCENARIO=$2 STORE=sqlite TTL=20 RETRY_TIMEOUT=5
[ "$SCENARIO" != update ] || STORE=etcd REPLICATION_SETTINGS="silence_timeout: 2"
[ "$SCENARIO" != service ] || STORE=consul
here=$(cd "$(dirname "$0")" && pwd)
unset SUDO_UID SUDO_GID
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
[ "$(id -u)" = 0 ] || machine_lacks root
unshare --pid --ipc --fork --mount-proc true || machine_lacks "PID namespaces"

install_binary() {
  cp "$BIN/front_supervisor" "$WORK/root/new" && mv "$WORK/root/new" "$WORK/root/supervisor"
}
supervisor() {
  exec env -C "$WORK/root" HOME="$WORK/root" SPILO_GUARD_PATH="$BIN/spilo-guard" "$@"
}
runs_binary() { [ "/proc/${SPILOD[$1]}/exe" -ef "$WORK/root/supervisor" ]; }
has_child() { SPILOD[$1]=$(pgrep -P "$2") && runs_binary "$1"; }
start_as_init() {
  supervisor SECRET=root KEPT_NAME=kept unshare --pid --ipc --kill-child --mount-proc \
    "$WORK/root/supervisor" "$WORK/$1.yml" postgres >>"$WORK/$1.out" 2>>"$WORK/$1.log" </dev/null &
  disown $!
  need "$1 has a supervisor" soon has_child "$1" $!
}
start_as_service() {
  supervisor IGNORE_CHILDREN=1 setsid "$WORK/root/supervisor" "$WORK/$1.yml" postgres \
    >>"$WORK/$1.out" 2>>"$WORK/$1.log" </dev/null &
  SPILOD[$1]=$!
  disown $!
}
shows() { grep '^role=' "$WORK/$1.out" | tail -n 1 | grep >/dev/null -x -- "$2"; }
leads() { shows "$1" "role=3 server=4 streaming=0 store=1 leader=$1"; }
follows() { shows "$1" "role=1 server=4 streaming=1 store=1 leader=$2"; }
detach() {
  node_kill "$1" USR1
  need "$1 detaches" soon shows "$1" "role=0 server=0 .*"
}
replace_binary() { # replace_binary NODE STATE…
  install_binary
  : >"$WORK/$1.out"
  node_kill "$1" USR2
  need "the supervisor of $1 runs its new binary" soon runs_binary "$1"
  need "and has the server again" soon "${@:2}"
}
create() {
  cluster_create "$@"
  mkdir -m 700 "$WORK/root"
  install_binary
}

refuses() { [[ $(supervisor "$WORK/root/supervisor" "${@:2}" 2>&1) == *"$1"* ]]; }
lacks() { ! grep -aq "$@"; }
ids_of() { grep -E '^(Uid|Gid|Groups|CapEff|CapPrm):' "/proc/$1/status" | xargs; }
run_root() {
  create n1
  check "root must name a user" refuses "error 10: this process runs as root" "$WORK/n1.yml"
  check "which exists" refuses "does not exist" "$WORK/n1.yml" no-such-user
  check "and is not root" refuses "can't run PostgreSQL" "$WORK/n1.yml" root
  cp "$WORK/n1.yml" "$WORK/root/secret.yml"
  as_user ln -s root/secret.yml "$WORK/link.yml"
  check "root follows no link of the user" \
    refuses "can't read the configuration file" "$WORK/link.yml" postgres

  # The user's plug-in would run in root's process.
  as_user mkdir -m 755 "$WORK/stores"
  as_user cp /bin/true "$WORK/stores/own.so"
  sed 's/^sqlite:/store_plugin: own\nown:/' "$WORK/n1.yml" | as_user tee "$WORK/own.yml" >/dev/null
  SPILO_STORE_PATH=$WORK/stores check "nor loads the user's plug-in" refuses \
    "belongs to another user" "$WORK/own.yml" postgres

  # The agent logs in by peer authentication, and copies nothing of root's into a script.
  as_user tee "$WORK/callback" >/dev/null \
    <<<$'#!/bin/sh\n(id -G; pwd; env) >"$0.new"; mv "$0.new" "$0.out"; exit 3'
  local script=$WORK/callback
  chmod 755 "$script"
  sed -i -e 's/local all all scram-sha-256/local all all peer/; /- host all all/d' \
    -e "s|^postgresql:|&\n  use_unix_socket: true|" \
    -e "s|^postgresql:|&\n  callbacks: {on_start: $script, on_role_change: $script}|" \
    "$WORK/n1.yml"
  echo "log: {dir: $WORK/n1}" >>"$WORK/n1.yml"
  IGNORE_CHILDREN=1 start_as_init n1
  need "n1 leads" soon leads n1
  need "its callback script runs" soon test -e "$WORK/callback.out"

  local server expected
  server=$(server_pids n1 | sed -n 1p)
  expected=$(setpriv --reuid=postgres --regid=postgres --init-groups \
    bash -c "$(declare -f ids_of); ids_of self")
  check "PostgreSQL has the user's IDs and groups" test "$(ids_of "$server")" = "$expected"
  check "so has the guard" test "$(ids_of "$(guard_pid n1)")" = "$expected"
  check "the supervisor stays root" test "$(ids_of "${SPILOD[n1]}")" = "$(ids_of $$)"
  check "and so does its callback" soon grep -qx 'callback .>3 as 0' "$WORK/n1.out"
  check "the script has the user's groups, and not root's directory" \
    test "$(head -n 2 "$WORK/callback.out" | xargs)" = "$(id -G postgres) /"
  check "it has the user's home" \
    grep -qx "HOME=$(getent passwd postgres | cut -d : -f 6)" "$WORK/callback.out"
  check "and the kept variable" grep -qx KEPT_NAME=kept "$WORK/callback.out"
  check "the log has its exit status" soon grep -q "ended with exit status 3" "$WORK/n1/patroni.log"
  check "the script gets no secret of root" lacks SECRET "$WORK/callback.out"
  check "all files belong to the user" test -z "$(find "$WORK/n1" "$WORK"/*.db* ! -user postgres)"

  server=$(postmaster n1)
  replace_binary n1 leads n1
  check "PostgreSQL has not restarted" test "$(postmaster n1)" = "$server"
  node_kill n1 TERM
  need "the supervisor ends" node_gone n1
  check "after a shutdown" test ! -e "$WORK/n1/data/postmaster.pid"
}

is_armed() {
  http GET "${REST_PORT[$1]}" /patroni && [[ $HTTP_BODY == *'"leader_probe": "armed"'* ]]
}
commits() { soon acks_grow "$(acks)"; }
sessions() {
  sql n1 "select pid from pg_stat_activity
    where application_name = 'pgbench' or backend_type = 'walsender' order by 1"
}
has_sessions() { [ "$(sessions | wc -l)" = 4 ]; }
run_update() {
  local began load before node
  create n1 n2 n3
  start_as_init n1
  need "n1 leads" soon leads n1
  start_as_init n2
  start_as_service n3
  for node in n2 n3; do need "$node follows" soon follows "$node" n1; done
  for node in n2 n3; do need "silence_timeout is armed on $node" soon is_armed "$node"; done

  began=$(now)
  writer_start
  sql n1 "create table load (at timestamptz)"
  "$PG_BIN/pgbench" -n -c 2 -R 50 -T 900 -f - "$(conninfo n1)" >"$WORK/load.txt" 2>&1 \
    <<<"insert into load values (now()); select 1" &
  load=$!
  need "the clients and the standbys are connected" soon has_sessions
  before=$(sessions)

  detach n1
  check "clients commit without an agent" commits
  check "the supervisor hears of no change of the role" lacks 'callback 3>' "$WORK/n1.out"
  replace_binary n1 leads n1
  replace_binary n1 leads n1
  replace_binary n2 follows n2 n1
  detach n3
  node_kill n3 TERM
  need "the supervisor of n3 exits" node_gone n3
  start_as_service n3
  need "and returns" soon follows n3 n1

  check "clients still commit" commits
  check "no session and no stream has ended" test "$(sessions)" = "$before"
  kill -ALRM "$load"
  check "no client has seen an error" wait "$load"
  check "no failover has happened" \
    test "$(sql n1 'select timeline_id from pg_control_checkpoint()')" = 1

  detach n1
  need "without an agent, another member leads" soon new_leader n1
  check "after the guard has killed the primary" test -z "$(server_pids n1)"
  check "clients commit again" commits
  writer_stop
  check "no commit is lost" grep -q '"missing": 0' <<<"$(writer_report "$began" --json)"
  replace_binary n1 follows n1 "$LEADER"
}

consul_shows() { http GET "$STORE_PORT" "/v1/$1" && [[ $HTTP_BODY == *"$2"* ]]; }
is_healthy() { consul_shows 'health/service/demo?passing&tag=primary' demo/n1; }
has_only_check() {
  consul_shows agent/checks "$1" &&
    [ "$(grep -o '"ServiceID":"demo/n1"' <<<"$HTTP_BODY" | wc -l)" = 1 ]
}
note_gap_until() {
  is_healthy || gap=yes
  "$@"
}
run_service() {
  local gap=""
  create n1
  sed -i 's/^consul: {/&service_check_interval: 1s, /' "$WORK/n1.yml"
  start_as_service n1
  need "the service is healthy" soon is_healthy

  detach n1
  # An HTTP check of the service would run several times before this one expires.
  http PUT "$STORE_PORT" /v1/agent/service/register \
    '{"Name": "timer", "Check": {"TTL": "3s", "Status": "passing"}}'
  need "the timer expires" soon note_gap_until consul_shows health/checks/timer critical
  replace_binary n1 note_gap_until leads n1
  need "the HTTP check is back" soon note_gap_until has_only_check 'HTTP GET'
  check "the service was healthy all the time" test -z "$gap"

  detach n1
  check "without a next agent, it fails" soon consul_shows health/checks/demo critical
  replace_binary n1 leads n1
  check "until an agent returns" soon is_healthy
}

"run_$SCENARIO"
exit $failed
