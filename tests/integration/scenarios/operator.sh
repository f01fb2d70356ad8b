# Sourced by scenario.sh: scenarios in which an operator uses spiloctl.

# Tests the maintenance mode (`pause`). Agents must stop and start without any effect on their servers. There must be no automatic failover, but a
# manual one must work.
scenario_pause() {
  shared_cluster
  local server before
  check "pause is recognised by all ($OLD leads)" ctl_says 0 pause --wait
  server=$(postmaster "$OLD")
  node_kill "$OLD" TERM
  node_gone "$OLD"
  a_while $((TTL + 3))
  check "the server runs on without its agent" test "$(postmaster "$OLD")" = "$server"
  before=$(acks)
  check "the client writes" soon acks_grow "$before"
  node_start "$OLD"
  need "it leads again" soon leader_is "$OLD"
  check "with the same server" test "$(postmaster "$OLD")" = "$server"
  settle
  judge
  lost_none
  uninterrupted

  since
  replicas
  server_kill "$REPLICA"
  is_stopped() { [ "$(value_of "$REPLICA" state)" = stopped ]; }
  need "a replica's server that crashed is shown as stopped" soon is_stopped
  a_while 2
  check "and stays so" is_stopped
  check "until an operator asks for a restart" ctl_says 0 restart "${SCOPE:-demo}" "$REPLICA" --force
  need "then it streams again" soon streams "$REPLICA"
  check "a switchover to a named member is no automatic failover" ctl_says 0 switchover --force --candidate "$REPLICA"
  need "it leads" soon leader_is "$REPLICA"
  OLD=$REPLICA
  settle
  judge
  lost_none

  since
  kill_node "$OLD"
  a_while $((TTL + 2))
  check "no node takes over in pause" eval '! find_leader'
  replicas
  check "a failover without a name is refused" ctl_says 1 failover --force
  check "a switchover too, without a leader" ctl_says 1 switchover --force --candidate "$REPLICA"
  check "it says what to do instead" test "${CTL/failover/}" != "$CTL"
  check "failover by hand" ctl_says 0 failover --force --candidate "$REPLICA"
  need "the named one leads" soon leader_is "$REPLICA"
  node_start "$OLD"
  check "resume is recognised by all" ctl_says 0 resume --wait
  settle
  check "the named one still leads" test "$LEADER" = "$REPLICA"
  judge
  lost_the_end
}

# A manual failover must also work in a healthy cluster, and make the named member the leader.
scenario_failover_by_hand() {
  shared_cluster
  replicas
  check "failover to $OTHER" ctl_says 0 failover --force --candidate "$OTHER"
  need "the named one leads" soon leader_is "$OTHER"
  settle
  judge
  lost_the_end
}

# A scheduled switchover must happen at its time and not before, and it must be possible to cancel it.
scenario_scheduled_switchover() {
  shared_cluster
  replicas
  check "far away" ctl_says 0 switchover --force --candidate "$REPLICA" --scheduled "$(date -u -d '+1 hour' +%Y-%m-%dT%H:%M:%S+00:00)"
  check "it is shown" ctl_says 0 list
  check "with the names ($(grep -i scheduled <<<"$CTL"))" grep -q "Switchover scheduled at: .*to: $REPLICA" <<<"$(tr '\n' ' ' <<<"$CTL")"
  check "taken back" ctl_says 0 flush "${SCOPE:-demo}" switchover
  check "it is not shown any more" bash -c "! grep -qi scheduled" <<<"$(ctl list)"
  local at=$(($(date +%s) + 10))
  check "in ten seconds" ctl_says 0 switchover --force --candidate "$OTHER" --scheduled "$(date -u -d "@$at" +%Y-%m-%dT%H:%M:%S+00:00)"
  need "the named one leads" soon leader_is "$OTHER"
  check "not before its time" test "$(date +%s)" -ge "$at"
  settle
  judge
  lost_none
}

# Changes a parameter that needs a restart. Each member must show this until it has restarted. The leader must keep its role during its own restart.
scenario_moved_in_pause() {
  shared_cluster
  local server
  check "pause is recognised by all ($OLD leads)" ctl_says 0 pause --wait
  server=$(postmaster "$OLD")
  node_kill "$OLD" TERM
  node_gone "$OLD"
  as_user mv "$WORK/$OLD/data" "$WORK/$OLD/moved"
  node_start "$OLD"
  check "the agent ends the server whose directory was moved" wait_for 60 test ! -e "/proc/$server/cwd"
  node_kill "$OLD" TERM
  node_gone "$OLD"
  as_user mv -T "$WORK/$OLD/moved" "$WORK/$OLD/data"
  node_start "$OLD"
  check "resume" ctl_says 0 resume
  need "a node leads again" soon find_leader
  settle
}

scenario_restart() {
  shared_cluster
  replicas
  local server of_leader
  all_pending() {
    local node
    for node in "${NODES[@]}"; do [ "$(value_of "$node" pending_restart)" = true ] || return 1; done
  }
  none_pending() {
    local node
    for node in "${NODES[@]}"; do [ -z "$(value_of "$node" pending_restart)" ] || return 1; done
  }
  check "a new cluster has no restart pending" soon none_pending
  server=$(postmaster "$REPLICA") of_leader=$(postmaster "$OLD")
  check "edit-config" ctl_says 0 edit-config --force -p max_connections=60
  check "every member shows that it needs a restart" soon all_pending
  check "a replica restarts" ctl_says 0 restart "${SCOPE:-demo}" "$REPLICA" --force
  check "with a new server" test "$(postmaster "$REPLICA")" != "$server"
  server=$(postmaster "$REPLICA")
  check "those that need it restart" ctl_says 0 restart --pending --force
  check "not the one that was restarted before" test "$(postmaster "$REPLICA")" = "$server"
  check "the leader has a new server" test "$(postmaster "$OLD")" != "$of_leader"
  check "and still leads" soon leader_is "$OLD"
  check "no node needs a restart" soon none_pending
  check "the parameter counts" test "$(sql "$OLD" "show max_connections")" = 60
  settle
  judge
  lost_none
  check "edit-config, as it was" ctl_says 0 edit-config --force -p max_connections=50
  check "every member shows that it needs a restart" soon all_pending
  # The new value is lower. On a replica, this parameter must not be lower than on the leader. So a replica can use the new value only after it has
  # replayed the WAL of the leader's restart.
  check "the leader restarts" ctl_says 0 restart "${SCOPE:-demo}" "$OLD" --force
  restarted() { ctl restart --pending --force >/dev/null 2>&1 && none_pending; }
  check "then the others" soon restarted
  check "the parameter counts" test "$(sql "$REPLICA" "show max_connections")" = 50
  settle
  # Now the leader gets a higher value than the running replicas. PostgreSQL then pauses the replay on a replica and does not continue by itself, so
  # the replica's agent must make it continue.
  check "edit-config, more again" ctl_says 0 edit-config --force -p max_connections=70
  check "every member shows that it needs a restart" soon all_pending
  check "only the leader restarts" ctl_says 0 restart "${SCOPE:-demo}" "$OLD" --force
  sql "$OLD" "create table after_that as select 1 as n"
  arrived() { [ "$(sql "$REPLICA" "select count(*) from after_that" 2>/dev/null)" = 1 ]; }
  check "what is written then arrives at the replicas" soon arrived
  settle
}

# A replica is copied again: once at a request of spiloctl, and once because its directory was deleted. The same request for the leader must be
# refused.
scenario_reinit() {
  shared_cluster
  replicas
  local before server
  before=$(stat -c %i "$WORK/$REPLICA/data") server=$(postmaster "$OLD")
  check "reinit" ctl_says 0 reinit "${SCOPE:-demo}" "$REPLICA" --force
  check "the directory is a new one" test "$(stat -c %i "$WORK/$REPLICA/data")" != "$before"
  need "it streams" soon streams "$REPLICA"
  check "the leader can't be copied anew" ctl_says 1 reinit "${SCOPE:-demo}" "$OLD" --force
  check "its server did not notice" test "$(postmaster "$OLD")" = "$server"
  node_kill "$OTHER" TERM
  node_gone "$OTHER"
  as_user rm -rf "$WORK/$OTHER/data"
  node_start "$OTHER"
  settle
  nothing_left() { ! compgen -G "$WORK/*/data.*new*" >/dev/null && ! compgen -G "$WORK/*/data.old*" >/dev/null; }
  check "nothing is left of the copies" soon nothing_left
  judge
  lost_none
  uninterrupted
}

# In this test there is always an open transaction. So a node can use its copy of a logical slot only if it also has the list of the transactions that
# were open when the reader stopped.
copied_between_transactions() {
  local candidate stop=$WORK/quiet writer writers=() all seen=$WORK/seen
  OLD=$LEADER
  for candidate in "${NODES[@]}"; do [ "$candidate" != "$OLD" ] && break; done
  sql "$OLD" "create table busy (id serial, writer int)"
  for writer in 1 2 3 4 5 6; do
    while [ ! -e "$stop" ]; do sql "$OLD" "insert into busy (writer) values ($writer); select pg_sleep(0.$writer)" >/dev/null; done &
    writers+=($!)
    disown $!
  done
  read_busy() { # after a failover a change may come twice, so it is counted only once
    sql "$1" "select data from pg_logical_slot_get_changes('feed', null, null)" | sed -nE 's/^table public.busy: INSERT: id\[integer\]:([0-9]+).*/\1/p' >>"$seen"
  }
  written() { [ "$(sql "$OLD" "select count(*) from busy")" -ge "$1" ]; }
  need "transactions overlap" soon written 20
  sql "$OLD" checkpoint
  read_busy "$OLD"
  sql "$OLD" checkpoint
  need "they go on" soon written 40
  read_busy "$OLD"
  node_kill "$candidate" KILL
  node_gone "$candidate"
  sql "$candidate" "select pg_drop_replication_slot('feed')"
  node_start "$candidate"
  need "$candidate has a new copy" soon has_slot "$candidate"
  need "it streams again" soon replicas_stream
  touch "$stop"
  for writer in "${writers[@]}"; do need "a writer ends" soon gone "$writer"; done
  all=$(sql "$OLD" "select count(*) from busy")
  ctl switchover demo --candidate "$candidate" --force >/dev/null
  candidate_leads() { find_leader && [ "$LEADER" = "$candidate" ]; }
  need "$candidate leads" soon candidate_leads
  read_busy "$candidate"
  check "the reader gets every change of $all, at one primary or the other" test "$(sort -u "$seen" | wc -l)" = "$all"
  settle
}

# After a switchover, the reader of a logical slot must continue on the new primary exactly where it stopped on the old one.
scenario_logical_slots() {
  shared_cluster
  # The archive command takes 15 s as soon as the file `slow` exists.
  local archiver="if [ -e $WORK/slow ]; then sleep 15; fi"
  set_config '{"postgresql": {"parameters": {"wal_level": "logical", "archive_mode": "on", "archive_command": "'"$archiver"'"}}, "slots": {"feed": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}}' '"feed"'
  local node
  changes() { sql "$1" "select data from pg_logical_slot_get_changes('feed', null, null)" | grep -c "table public.fed: INSERT"; }
  needs_restart() { [ "$(value_of "$1" pending_restart)" = true ]; }
  for node in "${NODES[@]}"; do
    need "$node is to be restarted for wal_level" soon needs_restart "$node"
    ctl restart demo "$node" --force >/dev/null
  done
  settle
  has_slot() { [ "$(sql "$1" "select count(*) from pg_replication_slots where slot_name = 'feed'" 2>/dev/null)" = 1 ]; }
  for node in "${NODES[@]}"; do need "$node has the slot" soon has_slot "$node"; done
  settle
  find_leader
  OLD=$LEADER
  sql "$OLD" "create table fed as select 0 as n; insert into fed select generate_series(1, 10)"
  check "the reader gets what is new" test "$(changes "$OLD")" -ge 10
  confirmed() { sql "$1" "select confirmed_flush_lsn from pg_replication_slots where slot_name = 'feed'"; }
  local read_to
  read_to=$(confirmed "$OLD")
  moved() { [ "$(sql "$1" "select confirmed_flush_lsn >= '$read_to' from pg_replication_slots where slot_name = 'feed'")" = t ]; }
  for node in "${NODES[@]}"; do check "$node's copy follows it" soon moved "$node"; done
  sql "$OLD" "insert into fed select generate_series(11, 20)"
  since
  as_user touch "$WORK/slow"
  ctl switchover demo --force >/dev/null
  need "another node leads" soon new_leader "$OLD"
  check "the handover did not wait for the archiver of the old primary" server_runs "$OLD"
  as_user rm "$WORK/slow"
  sql "$LEADER" "insert into fed select generate_series(21, 25)"
  check "there the reader gets the rest, and nothing twice" test "$(changes "$LEADER")" = 15
  settle
  copied_between_transactions
  judge
  lost_none
  set_config '{"slots": null}' '"ttl"'
  no_slot() { ! has_slot "$1"; }
  for node in "${NODES[@]}"; do check "$node has no such slot any more" soon no_slot "$node"; done
}

heartbeats() { grep -c 'no action' "$WORK/$1.log"; }
has_heartbeats() { [ "$(heartbeats "$1")" -ge "$2" ]; }
await_heartbeats() { need "$1 is idle for $2 heartbeats" soon has_heartbeats "$1" $(($(heartbeats "$1") + $2)); }

# Routine operations alarm no operator. A replica that seems to lack its stream is checked 6 s later, so the test waits for two heartbeats after that.
scenario_quiet_log() {
  shared_cluster
  local node
  local -A mark
  for node in "${NODES[@]}"; do mark[$node]=$(log_mark "$node"); done
  check "a reload" ctl_says 0 reload --force
  check "a restart of all members" ctl_says 0 restart --force
  settle
  check "a pause" ctl_says 0 pause --wait
  check "its end" ctl_says 0 resume --wait
  check "a switchover" ctl_says 0 switchover --force
  settle

  await_heartbeats "$OLD" $((6 / LOOP_WAIT + 2))
  is_quiet() { ! tail -n +$((${mark[$1]} + 1)) "$WORK/$1.log" | grep -E 'WARNING|ERROR|CRITICAL|spiloctl (reinit|failover|remove)'; }
  for node in "${NODES[@]}"; do check "$node has logged no warning, no error and no destructive advice" is_quiet "$node"; done
}

scenario_deduplicated_heartbeats() {
  shared_cluster
  replicas
  local before
  echo 'log: {deduplicate_heartbeat_logs: true}' >>"$WORK/$REPLICA.yml"
  check "a reload" ctl_says 0 reload --force
  await_heartbeats "$OTHER" 4

  before=$(heartbeats "$REPLICA")
  await_heartbeats "$OTHER" 4
  # A late end of the reload adds one line.
  check "the node repeats no heartbeat" test "$(heartbeats "$REPLICA")" -le $((before + 1))
}
