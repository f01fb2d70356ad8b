# Sourced by scenario.sh. Tests the programs that a user can configure (to create a cluster, to create a replica, as callbacks), and
# permanent slots.

program() { # program NAME BODY: a script that has its arguments as variables: --datadir=/x is $datadir
  as_user tee "$WORK/$1" >/dev/null <<SCRIPT
#!/bin/bash
set -eu
for a in "\$@"; do case \$a in --*=*) a=\${a#--}; printf -v "\${a%%=*}" %s "\${a#*=}" ;; esac; done
$2
SCRIPT
  as_user chmod 700 "$WORK/$1"
}
below() { edit "$1" "/^$2:/a\\  $3"; } # below NODE SECTION LINE: adds the line to that section
slot() { sql "$1" "select $3 from pg_replication_slots where slot_name = '$2'"; }
called() { grep -qxF "$2" "$WORK/$1.calls"; }

scenario_programs() {
  own_cluster restored
  local node before
  for node in first second third; do
    node_create "$node"
    program "$node.called" "echo \"\$*\" >>'$WORK/$node.calls'"
    below "$node" postgresql "callbacks: {$(printf "on_%s: $WORK/$node.called, " start stop restart reload role_change)}"
  done
  make_server first
  run_server first
  sql first "create table precious as select generate_series(1, 1000) as n" || need "rows for the backup" false
  as_user "$PG_BIN/pg_ctl" -D "$WORK/first/data" -w stop >/dev/null || need "pg_ctl stop" false
  as_user mv "$WORK/first/data" "$WORK/backup"
  program restore "cp -a '$WORK/backup' \"\$datadir\""
  program copy "'$PG_BIN/pg_basebackup' -c fast -D \"\$datadir\" -d \"\$connstring\"; echo \"\$role of \$scope\" >'$WORK/copied'"
  below first bootstrap "restore: {command: $WORK/restore}"
  below first bootstrap "method: restore"
  below second postgresql "copy: {command: $WORK/copy}"
  below second postgresql "create_replica_methods: [copy, basebackup]"
  as_user tee -a "$WORK/third.yml" >/dev/null <<<"tags: {replicatefrom: second}"

  node_start first
  need "a cluster is made from the backup" wait_for 60 leader_is first
  check "its rows are there" test "$(sql first "select count(*) from precious")" = 1000
  check "it was called back" wait_for 10 called first "on_start primary restored"
  node_start second
  need "a replica is made by a program" wait_for 60 streams second
  check "the program was told the role and the cluster" test "$(cat "$WORK/copied")" = "replica of restored"
  check "it was called back" wait_for 10 called second "on_start replica restored"
  node_start third
  need "another one is copied as usual" wait_for 90 streams third
  from_second() { [ "$(sql second "select application_name from pg_stat_replication")" = third ]; }
  check "and follows the second" wait_for 30 from_second

  # Each node has the permanent slot, and a slot for each other member. `third` streams from `second`. So on `first`, the slot for `third` has no
  # reader, and `first` has to advance this slot itself. When `third` is stopped, its slot on `second` must stay at the position where `third`
  # stopped.
  set_config '{"slots": {"report": {"type": "physical"}}}' '"report"'
  for node in first second third; do
    check "the permanent slot is on $node" wait_for 20 eval "[ \"\$(slot $node report 1)\" = 1 ]"
  done
  follows() { [ -n "$(slot first third "restart_lsn")" ] && [ "$(slot first third "restart_lsn >= '$before'")" = t ]; }
  sql first "insert into precious select generate_series(1, 100000)"
  before=$(sql first "select pg_current_wal_lsn()")
  check "the slot for the third, which streams from the second, is advanced" wait_for 30 follows
  node_kill third TERM
  need "the third ends" node_gone third
  sql first "insert into precious select generate_series(1, 100000)"
  a_while 3
  check "his slot is kept" test "$(slot second third "active")" = f
  check "where he left it" test "$(slot second third "restart_lsn < pg_last_wal_replay_lsn()")" = t
  SCOPE=restored check "switchover" eval 'ctl_says 0 switchover --force --candidate second'
  need "the second leads" wait_for 30 leader_is second
  need "the first follows" wait_for 60 streams first
  check "the old leader was called back" wait_for 10 called first "on_stop primary restored"
  check "as the replica that it is now" wait_for 10 called first "on_role_change replica restored"
  check "and the new one" wait_for 10 called second "on_role_change primary restored"
  node_start third
  need "the third is back" wait_for 60 streams third
  check "without a new copy" test "$(grep -c 'trying to bootstrap from' "$WORK/third.log")" = 1

  check "query reaches a replica" eval "PGPASSWORD=$SUPERUSER_PASSWORD ctl_says 0 query -U postgres -r replica -c 'select pg_is_in_recovery()'"
  check "and prints what it says" test "$CTL" = $'pg_is_in_recovery\nTrue'
}
