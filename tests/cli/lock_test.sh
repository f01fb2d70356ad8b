#!/usr/bin/env bash
# lock_test.sh BIN STORE PART…: tests `spiloctl lock` on a real store, with the functions part_*.
set -uo pipefail
BIN=$1 STORE=$2
shift 2
here=$(cd "$(dirname "$0")" && pwd)
source "$here/../../examples/cluster.sh"
source "$here/../integration/checks.sh"
declare -A HOLDER
short_ttl=${store_ttl:-6}

lock() { as_user "$BIN/spiloctl" -c "$WORK/n1.yml" lock "$@"; }
ends_with() { # ends_with STATUS COMMAND…: sets SAID to the output
  local status=0
  SAID=$("${@:2}" 2>&1) || status=$?
  [ "$status" = "$1" ] || { say "it ended with $status: $SAID"; return 1; }
}
refused() { ends_with "$1" "${@:3}" && [[ $SAID == *"$2"* ]]; } # refused STATUS TEXT COMMAND…

# The job has the file lock `busy` until its last process has ended, which shows two jobs at once.
# Its child ignores SIGTERM and SIGUSR1, and leaves the process group, as under `timeout`.
job='cd "$1"; exec 9>>busy; flock -n 9 || echo "$2" >>overlaps
  (trap "" TERM USR1; exec perl -e "setpgrp; open F, q(>), shift; exec qw(sleep 900)" "$2.child") &
  trap "echo TERM >>$2.signals; exit 7" TERM; trap "echo USR1 >>$2.signals" USR1
  until [ -e "$2.child" ]; do sleep 0.05; done
  echo "$SPILO_LOCK_TOKEN $PPID $!" >"$2.runs"; while :; do wait; done'
begin() { # begin NAME TTL: runs the job in the background; spiloctl gets a process group of its own
  (become setsid "$BIN/spiloctl" -c "$WORK/n1.yml" lock --ttl "$2" "${LOCK:-demo}" -- \
    sh -c "$job" sh "$WORK" "$1" >"$WORK/$1.said" 2>&1 </dev/null) &
  HOLDER[$1]=$!
}
runs() { [ -s "$WORK/$1.runs" ] && read -r TOKEN KEEPER CHILD <"$WORK/$1.runs"; }
waits() { grep -qs '^Waiting for .*, which holds the lock' "$WORK/$1.said"; }
has_ended() { # has_ended NAME STATUS
  soon gone "${HOLDER[$1]}" || return 1
  wait "${HOLDER[$1]}"
  local status=$?
  unset "HOLDER[$1]"
  [ "$status" = "$2" ] || { say "$1 ended with $status: $(<"$WORK/$1.said")"; return 1; }
}
got() { [ -e "$WORK/$1.signals" ] && [ "$(xargs <"$WORK/$1.signals")" = "$2" ]; }
hand_over() { # hand_over FROM TO TTL COMMAND…: TO waits, and runs after the command
  need "$1 runs" soon runs "$1"
  local token=$TOKEN child=$CHILD
  begin "$2" "$3"
  need "$2 waits" soon waits "$2"
  "${@:4}"
  need "$2 runs" soon runs "$2"
  check "the child of $1 has ended" gone "$child"
  check "no two jobs have run at once" test ! -e "$WORK/overlaps"
  check "the token has grown" test "$TOKEN" -gt "$token"
}
stop() { kill -TERM "${HOLDER[$1]}" && has_ended "$1" 7; }
end_all() {
  local status=$? pid
  for pid in "${HOLDER[@]}"; do kill -TERM "$pid" && kill -CONT "$pid"; done
  (exit "$status")
  finish
}
trap end_all EXIT

part_commands() {
  check "the status is the command's" ends_with 42 lock demo -- sh -c 'exit 42'
  check "also with --compat" ends_with 42 lock --compat demo -- sh -c 'exit 42'
  check "a signal gives 128 and its number" ends_with 141 lock demo -- sh -c 'kill -PIPE $$'
  check "a missing program" refused 127 "none can't be run" lock demo -- "$WORK/none"
  check "a file that is no program" refused 126 "can't be run" lock demo -- "$WORK/n1.yml"
  check "the arguments arrive unchanged" refused 0 '<[a,b]><-c><--><><--help><a b>' \
    lock demo -- printf '<%s>' '[a,b]' -c -- '' --help 'a b'
  check "standard input arrives" refused 0 hello lock demo -- cat <<<hello
  check "an outer token is replaced" ends_with 0 lock outer -- "$BIN/spiloctl" -c "$WORK/n1.yml" \
    lock inner -- sh -c '[ "$(grep -zc ^SPILO_LOCK_TOKEN= /proc/$$/environ)" = 1 ]'
  check "a command starts a daemon" ends_with 0 lock demo -- sh -c \
    'setsid sleep 900 >/dev/null 2>&1 & echo $!'
  check "the daemon has ended before the lock is free" gone "$SAID"
  check "no command" refused 2 "lock NAME -- COMMAND" lock demo true
  check "a path as the name" refused 2 "not the name of a lock" lock ../demo -- true
  check "a ttl that is too short" refused 2 "must be" lock --ttl 0.01 demo -- true
  check "no configuration" refused 125 "can't be read" \
    as_user "$BIN/spiloctl" -c "$WORK/none.yml" lock demo -- true
  free_port unused_port
  # shellcheck disable=SC2154  # free_port sets it
  check "no store" refused 125 "was not started" \
    as_user "$BIN/spiloctl" -d "etcd3://127.0.0.1:$unused_port" lock demo -- true
}

part_turns() {
  check "the command has only the caller's descriptors" ends_with 0 lock demo -- ls /proc/self/fd
  check "(the list)" test "$SAID" = "$(as_user ls /proc/self/fd)"

  # With this ttl, a lock that is not released would outlast the test.
  begin a 600
  need "a runs" soon runs a
  check "another lock is free" ends_with 0 lock --no-wait other -- true
  check "a busy lock" refused 124 ":${HOLDER[a]} holds the lock" \
    lock --ttl "$short_ttl" --timeout 0.2 demo -- true
  kill -USR1 "${HOLDER[a]}"
  check "a signal is passed on" soon got a USR1
  hand_over a b 600 check "a ends with the command's status" stop a

  begin c 600
  need "c waits" soon waits c
  kill -TERM "${HOLDER[c]}"
  check "a signal ends the wait" has_ended c 143
  check "b ends" stop b
}

keys_in_sqlite() {
  as_user /usr/bin/python3 -c 'import sqlite3, sys
print(*sqlite3.connect(sys.argv[1]).execute("SELECT key FROM keys"))' "$WORK/store.db"
}
keys_in_etcd() { ETCDCTL_API=3 etcdctl --endpoints "127.0.0.1:$STORE_PORT" get --prefix /; }
keys_in_consul() { curl -s --noproxy '*' "http://127.0.0.1:$STORE_PORT/v1/kv/?keys"; }
keys_in_zookeeper() {
  /usr/bin/python3 -c 'import kazoo.client, sys
client = kazoo.client.KazooClient(sys.argv[1])
client.start()
print(client.get_children("/service/spilo-lock-demo"))' "127.0.0.1:$STORE_PORT"
}
has_places() { [ "$("keys_in_$STORE" | grep -o election-next | wc -l)" = "$1" ]; }

part_order() {
  local name
  begin 0 600
  need "0 runs" soon runs 0
  for name in 1 2 3 4 5 6; do
    begin "$name" 600
    need "$name has a place" soon has_places "$name"
  done
  kill -TERM "${HOLDER[3]}"
  check "3 leaves the line" has_ended 3 143
  # Its session would outlast the test.
  kill -KILL "${HOLDER[1]}"
  check "1 dies" has_ended 1 137

  check "0 ends" stop 0
  for name in 2 4 5 6; do
    need "$name is next" soon runs "$name"
    check "$name ends" stop "$name"
  done
  check "no two jobs have run at once" test ! -e "$WORK/overlaps"
}

part_dead_waiters() {
  local name
  begin holder 600
  need "the holder runs" soon runs holder
  for name in 1 2 3 4; do begin "dead$name" 600; done
  need "the waiters have their places" soon has_places 4
  for name in 1 2 3 4; do
    kill -KILL "${HOLDER[dead$name]}"
    check "waiter $name dies" has_ended "dead$name" 137
  done
  check "the holder ends" stop holder
  check "a caller without patience gets the free lock" ends_with 0 lock --no-wait demo -- true
  check "no job of a dead waiter has run" test -z "$(find "$WORK" -name 'dead?.child')"
}

# The processes of a waiter's job exist before the grant.
part_prepared() {
  local keeper
  begin first 600
  need "the first job runs" soon runs first
  begin orphan 600
  need "a waiter" soon waits orphan
  need "has a keeper" eval 'keeper=$(pgrep -P "${HOLDER[orphan]}")'
  kill -KILL "${HOLDER[orphan]}"
  check "the waiter dies" has_ended orphan 137
  check "its keeper ends" soon gone "$keeper"

  begin bereft 600
  need "another waiter" soon waits bereft
  kill -KILL "$(pgrep -P "${HOLDER[bereft]}")"
  check "the first job ends" stop first
  check "a waiter without its keeper reports that" has_ended bereft 125
  check "and releases the lock" ends_with 0 lock --no-wait demo -- true
  check "neither job has run" test ! -e "$WORK/orphan.child" -a ! -e "$WORK/bereft.child"
}

part_root() {
  [ "$(id -u)" = 0 ] || return 0
  check "root takes a lock in a new store" \
    ends_with 0 "$BIN/spiloctl" -d "sqlite://$WORK/roots.db" lock demo -- true
  check "its files belong to the directory's owner" test -z "$(find "$WORK"/roots.db* -user root)"
  check "who can use it" \
    ends_with 0 as_user "$BIN/spiloctl" -d "sqlite://$WORK/roots.db" lock demo -- true
}

part_cluster() {
  local name=spilo-lock-taken
  SCOPE=$name node_create n2
  cluster_start
  check "the scope of a cluster is refused" refused 125 "A cluster uses" lock taken -- true

  LOCK=$name begin beside 600
  need "a lock can have the name of a cluster" soon runs beside
  node_kill n2 TERM && node_gone n2
  check "the cluster is removed" ends_with 0 as_user "$BIN/spiloctl" -c "$WORK/n2.yml" \
    remove "$name" <<<"$name"$'\nYes I am aware\n'
  check "the lock is still held" refused 124 ":${HOLDER[beside]} holds" \
    lock --no-wait "$name" -- true
  check "its job was not disturbed" stop beside
}

part_killed() {
  begin d "$short_ttl"
  hand_over d e "$short_ttl" kill -KILL -- "-${HOLDER[d]}"
  check "d is killed" has_ended d 137
  check "its job got a notice" got d TERM

  # The kernel kills only the first process of a job whose keeper has died.
  hand_over e f "$short_ttl" kill -KILL "$KEEPER"
  check "e reports the loss" has_ended e 123

  kill -KILL "${HOLDER[f]}"
  check "f is killed" has_ended f 137
  check "the lock of a dead holder becomes free for a caller without patience" \
    soon lock --ttl "$short_ttl" --no-wait --quiet demo -- flock -n "$WORK/busy" true
}

# Not for SQLite: a process that is frozen in a write blocks the file.
part_frozen() {
  begin g "$short_ttl"
  hand_over g h "$short_ttl" kill -STOP -- "-${HOLDER[g]}"
  kill -CONT "${HOLDER[g]}"
  check "g reports the loss" has_ended g 123

  kill -STOP "$STORE_PID"
  check "without the store, the job ends" soon gone "$CHILD"
  kill -CONT "$STORE_PID"
  check "after a notice" got h TERM
  check "h reports the loss" has_ended h 123
}

SCENARIO=start
cluster_create n1
NODES=()
for SCENARIO in "$@"; do
  say "== $SCENARIO on $STORE (${SECONDS}s)"
  "part_$SCENARIO" || failed=1
done
exit $failed
