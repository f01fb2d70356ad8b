# Sourced by scenario.sh: scenarios with failures, and with nodes that hand over their role in order.

# A switchover to a node that the cluster chooses, and one to a named node. No row may be lost, and invalid requests must be refused.
scenario_switchover() {
  shared_cluster
  local first=$OLD
  http POST "${REST_PORT[$OLD]}" /switchover "{\"leader\": \"$OLD\"}"
  check "the switchover is reported as done ($HTTP_STATUS $HTTP_BODY)" test "$HTTP_STATUS" = 200
  need "another node leads" soon new_leader "$OLD"
  settle
  judge
  lost_none
  waited_for_no_lease
  since
  OLD=$LEADER
  http POST "${REST_PORT[$OLD]}" /switchover "{\"leader\": \"$OLD\", \"candidate\": \"$first\"}"
  check "back again ($HTTP_STATUS $HTTP_BODY)" test "$HTTP_STATUS" = 200
  need "the candidate leads" soon leader_is "$first"
  settle
  http POST "${REST_PORT[$first]}" /switchover '{"leader": "nobody"}'
  check "a wrong leader is refused ($HTTP_STATUS $HTTP_BODY)" test "$HTTP_STATUS" = 412
  check "and nothing happens" leader_is "$first"
  judge
  lost_none
}

# The server of the leader crashes, and primary_start_timeout is 0. Another node must lead without waiting until the lease has expired.
scenario_postmaster_killed() {
  shared_cluster
  kill -9 "$(postmaster "$OLD")"
  need "another node leads" soon new_leader "$OLD"
  settle
  judge
  lost_the_end
  waited_for_no_lease
}

# The server of the leader crashes, and primary_start_timeout is long. The server must start again on the same node, without any loss.
scenario_postmaster_restarts() {
  shared_cluster
  local server history
  set_config '{"primary_start_timeout": 300}'
  server=$(postmaster "$OLD") history=$(timeline "$OLD")
  since
  kill -9 "$server"
  comes_back() { leader_is "$OLD" && server_runs "$OLD" && [ "$(postmaster "$OLD")" != "$server" ]; }
  need "the same node leads with a new server" soon comes_back
  settle
  check "on the same timeline" test "$(timeline "$OLD")" = "$history"
  judge
  lost_none
  outage_below 30
  set_config '{"primary_start_timeout": 0}'
}

# The agent of the leader is killed, but its server still runs. The guard must end this server before another node leads.
scenario_agent_killed() {
  shared_cluster
  node_kill "$OLD" KILL
  node_gone "$OLD"
  need "another node leads" soon new_leader "$OLD"
  check "the old server has ended" no_process_of "$OLD"
  check "the guard wrote why" soon grep -q "ended PostgreSQL" "$WORK/$OLD/data.guard.log"
  node_start "$OLD"
  settle
  judge
  lost_the_end
  waited_for_lease
}

# The leader's agent and guard are killed, so no process can end the server. The other agents ask this server whether it is still a primary. As long
# as it is, none of them may promote its own server.
scenario_agent_and_guard_killed() {
  shared_cluster
  local server history guard before
  server=$(postmaster "$OLD") history=$(timeline "$OLD") guard=$(guard_pid "$OLD")
  need "there is a guard" test -n "$guard"
  kill -9 "${SPILOD[$OLD]}" "$guard"
  node_gone "$OLD"
  a_while $((TTL + 2)) # longer than the lease
  before=$(acks)
  check "the client writes" soon acks_grow "$before"
  check "the others say why they wait" soon grep -q "answers that it is still a primary" "$WORK"/n?.log
  node_start "$OLD"
  need "it leads again" soon leader_is "$OLD"
  settle
  check "with the same server" test "$(postmaster "$OLD")" = "$server"
  check "no node was promoted" test "$(timeline "$OLD")" = "$history"
  judge
  lost_none
  uninterrupted
}

# If an agent is frozen while it writes to an sqlite store, no other node can write until the agent continues (sqlite_store.hpp). These scenarios test
# something else, so they freeze the agent between two writes.
freeze_between_writes() { # freeze_between_writes NODE
  local pid=${SPILOD[$1]}
  while node_kill "$1" STOP; do
    soon grep -q '^State:.T' "/proc/$pid/status" || return 1
    # While a process writes to an SQLite database, it holds a lock on byte 120 of a file beside the database.
    grep -qE " WRITE $pid [^ ]+ 120 " /proc/locks || return 0
    node_kill "$1" CONT
    nap 0.01
  done
  return 1
}

# The agent of the leader is frozen, but its server still runs, and the client commits on an open connection. The guard must end this server before
# another node leads.
scenario_agent_frozen() {
  shared_cluster
  local before
  need "the agent is frozen" freeze_between_writes "$OLD"
  need "another node leads" soon new_leader "$OLD"
  check "the old server has ended" no_process_of "$OLD"
  before=$(acks)
  check "the client writes to the new leader" soon acks_grow "$before"
  node_kill "$OLD" CONT
  settle
  check "the woken node did not take the lock back" test "$LEADER" != "$OLD"
  judge
  lost_the_end
  waited_for_lease
}

# Freezes agent, guard and server together, as `docker pause` does. The kernel still accepts connections for them.
freeze_node() {
  # The search takes seconds on a busy machine. A server that sends WAL for so long after its agent's last renewal counts as running without it.
  mapfile -t FROZEN < <(guard_pid "$1" && server_pids "$1")
  need "the agent is frozen" freeze_between_writes "$1"
  kill -STOP "${FROZEN[@]}" 2>/dev/null
  mapfile -t FROZEN < <(guard_pid "$1" && server_pids "$1") # the postmaster may have started further processes
  kill -STOP "${FROZEN[@]}" 2>/dev/null
}
# The backends continue before the guard, which is the worst order: the old server may answer a client before its guard has ended it.
thaw_node() { kill -CONT "${FROZEN[@]:1}" "${FROZEN[0]}" "${SPILOD[$1]}" 2>/dev/null; }

# With asynchronous replication, the replicas give a frozen leader a second ttl to answer. The client is stopped meanwhile, because the woken server
# could acknowledge a row. fence.sh has this scenario for the synchronous modes.
scenario_node_frozen() {
  shared_cluster
  writer_stop
  freeze_node "$OLD"
  need "another node leads" soon new_leader "$OLD"
  check "it has said why it waited" grep -q "seems frozen" "$WORK/$LEADER.log"
  thaw_node "$OLD"
  need "all replicas stream" soon replicas_stream
  check "the woken node did not take the lock back" test "$LEADER" != "$OLD"
  client_start
}
# An operator names a candidate while the frozen leader still has the lock. The candidate then leads without the second ttl.
scenario_node_frozen_named() {
  shared_cluster
  writer_stop
  replicas
  freeze_node "$OLD"
  check "the command succeeds" ctl_says 0 failover --candidate "$REPLICA" --force
  check "the candidate leads" soon leader_is "$REPLICA"
  check "because it was named" grep -q "race-by-request" <(ctl why)
  thaw_node "$OLD"
  need "all replicas stream" soon replicas_stream
  check "the woken node did not take the lock back" test "$LEADER" != "$OLD"
  client_start
}
# The same in a synchronous mode, under the client. The woken server can't acknowledge a commit without a standby. The standby may also be
# elected before the request takes effect, so the rule that decides is not checked.
scenario_node_frozen_named_synchronous() {
  shared_cluster
  set_config '{"synchronous_mode": true}'
  need "a standby that may lead" soon standby_ready sync
  before_failure
  freeze_node "$OLD"
  check "the command succeeds" ctl_says 0 failover --candidate "$STANDBY" --force
  check "the standby leads" soon leader_is "$STANDBY"
  check "the client writes to the new leader" soon acks_grow "$(acks)"
  thaw_node "$OLD"
  settle
  check "the woken node did not take the lock back" test "$LEADER" != "$OLD"
  judge
  lost_none
  waited_for_lease
  set_config '{"synchronous_mode": false}'
}

# The agent of the leader is killed, and starts again before the lease has expired. The client must not notice this. On a busy machine the new agent
# might start too late. In this case the round is repeated.
scenario_agent_restarted() {
  local server guard killed late=1
  while [ $late -gt 0 ]; do
    need "the machine starts an agent within a third of a lease" test $late -le 10
    shared_cluster
    server=$(postmaster "$OLD") guard=$(guard_pid "$OLD")
    killed=$(now)
    node_kill "$OLD" KILL
    node_gone "$OLD"
    node_start "$OLD"
    need "the new agent answers" soon has_status "${REST_PORT[$OLD]}" /liveness
    if [ $(($(now) - killed)) -lt $((TTL * 1000000000 / 3)) ]; then late=0; else late=$((late + 1)); fi
  done
  a_while $((TTL + 2))
  check "the same server runs on" test "$(postmaster "$OLD")" = "$server"
  check "under the same guard" test "$(guard_pid "$OLD")" = "$guard"
  check "and still leads" soon leader_is "$OLD"
  settle
  judge
  lost_none
  uninterrupted
}

# The leader's agent, guard and server are killed at the same time, as if the machine was switched off.
scenario_node_killed() {
  shared_cluster
  kill_node "$OLD"
  need "another node leads" soon new_leader "$OLD"
  node_start "$OLD"
  settle
  judge
  lost_the_end
  waited_for_lease
}

standby_ready() { # standby_ready ROLE, sync or quorum: sets STANDBY to a node that has every commit, or can find out whether it has
  local node
  for node in "${NODES[@]}"; do role_is "$node" "$1" && STANDBY=$node && return; done
  return 1
}

# Synchronous replication, then quorum commit. If a machine is switched off, no acknowledged commit is lost. If a standby dies,
# commits wait for it only until the leader has noticed its death.
scenario_synchronous() {
  local mode path
  for mode in true '"quorum"'; do
    path=sync
    [ "$mode" = true ] || path=quorum
    shared_cluster
    set_config "{\"synchronous_mode\": $mode}"
    need "a standby that may lead" soon standby_ready "$path"
    since
    kill_node "$OLD"
    need "another node leads" soon new_leader "$OLD"
    [ "$mode" != true ] || check "the one that has everything" test "$LEADER" = "$STANDBY"
    node_start "$OLD"
    settle
    judge
    lost_none
    waited_for_lease
  done
  need "a standby that may lead" soon standby_ready "$path"
  find_leader
  since
  http POST "${REST_PORT[$LEADER]}" /switchover "{\"leader\": \"$LEADER\", \"candidate\": \"$STANDBY\"}"
  check "a switchover to it ($HTTP_STATUS $HTTP_BODY)" test "$HTTP_STATUS" = 200
  need "it leads" soon leader_is "$STANDBY"
  settle
  judge
  lost_none
  outage_below 20
  need "another standby that may lead" soon standby_ready "$path"
  since
  kill_node "$STANDBY"
  check "commits go on without it" soon acks_grow "$(acks)"
  node_start "$STANDBY"
  settle
  judge
  lost_none
  outage_below 20
  # All machines are off until the lease has expired, so there is no leader when they start again. Before a replica confirms commits of the new
  # leader, it must compare its history with the leader's. Otherwise it could confirm commits that it does not have.
  local node
  since
  for node in "${NODES[@]}"; do kill_node "$node"; done
  a_while $((LEASE + 1))
  for node in "${NODES[@]}"; do node_start "$node"; done
  settle
  judge
  lost_none
  set_config '{"synchronous_mode": false}'
}

# The agent of the leader receives SIGTERM. It must hand the lock over and stop its server, and no row may be lost.
scenario_agent_stopped() {
  shared_cluster
  local mark
  mark=$(log_mark "$OLD")
  node_kill "$OLD" TERM
  need "another node leads" soon new_leader "$OLD"
  need "the agent ends" node_gone "$OLD"
  check "with status 0" logged_since "$OLD" "$mark" "exit 0"
  check "its server has stopped" no_process_of "$OLD"
  guard_gone() { [ -z "$(guard_pid "$OLD")" ]; }
  check "its guard has gone" soon guard_gone
  said_stopped() { ctl list | grep >/dev/null "^| $OLD .* stopped "; }
  check "the cluster's list says that it was stopped" said_stopped
  node_start "$OLD"
  settle
  judge
  lost_none
  waited_for_no_lease
}

# All processes of the leader get SIGTERM, as at the shutdown of a machine. The WAL senders end first, so no replica gets the segment switch
# that PostgreSQL then makes for its archive.
scenario_shutdown_with_archive() {
  shared_cluster
  local server children
  archive_pending() { [ "$(value_of "$OLD" pending_restart)" = true ]; }
  need "archiving is configured" ctl_says 0 edit-config --force -p archive_mode=on -p archive_command=/bin/true
  need "the leader needs a restart" soon archive_pending
  need "the leader restarts" ctl_says 0 restart "${SCOPE:-demo}" "$OLD" --force
  settle

  server=$(postmaster "$OLD")
  mapfile -t children < <(pgrep -P "$server")
  kill "${SPILOD[$OLD]}" "$server" "${children[@]}"
  need "the agent ends" node_gone "$OLD"
  need "another node leads" soon new_leader "$OLD"
  node_start "$OLD"
  settle
}

# The servers of both replicas crash. Then the primary writes more rows and fails. When it comes back, it must remove these rows with pg_rewind,
# because a full copy of a real database would take hours. Until the primary has failed, the agents of the replicas are frozen, because they would
# start their servers again.
scenario_diverged() {
  shared_cluster
  # This scenario freezes the agents of both replicas. If they stay frozen for longer than the ttl, the primary removes them from the key `failsafe`,
  # and then neither can lead without an operator. So failsafe mode is off here.
  set_config '{"failsafe_mode": false}'
  replicas
  local mark
  writer_stop
  node_kill "$REPLICA" STOP
  node_kill "$OTHER" STOP
  server_kill "$REPLICA"
  server_kill "$OTHER"
  sql "$OLD" "create table alone as select generate_series(1, 100) as n" || need "rows that no other node has" false
  kill_node "$OLD"
  node_kill "$REPLICA" CONT
  node_kill "$OTHER" CONT
  need "one of the others leads" soon new_leader "$OLD"
  since
  client_start
  mark=$(log_mark "$OLD")
  node_start "$OLD"
  settle
  check "it came back by pg_rewind" logged_since "$OLD" "$mark" "rejoin $LEADER: rewind"
  is_gone() { [ "$(sql "$OLD" "select to_regclass('alone') is null")" = t ]; }
  check "and has what all have" soon is_gone
  judge
  lost_none
}

# Both replicas are stopped in order, and then the primary is lost for good. The replicas cannot know that it is lost. Without the store, a primary in
# failsafe mode continues as long as all members in the key `failsafe` promise not to take the lock. Here this list no longer contains the replicas,
# so the primary could still be running without their promises. For this reason no replica may become the leader by itself, and an operator has to
# choose one.
scenario_last_one_lost() {
  shared_cluster
  replicas
  writer_stop
  node_kill "$REPLICA" TERM
  node_kill "$OTHER" TERM
  need "a replica ends" node_gone "$REPLICA"
  need "the other too" node_gone "$OTHER"
  all_alone() { PATIENCE=2 http GET "${REST_PORT[$OLD]}" /failsafe && [[ $HTTP_BODY != *"\"$REPLICA\""* && $HTTP_BODY != *"\"$OTHER\""* ]]; }
  need "the primary knows that it is alone" soon all_alone
  kill_node "$OLD"
  node_start "$REPLICA"
  node_start "$OTHER"
  need "a replica's server runs" soon server_runs "$REPLICA"
  need "the other's too" soon server_runs "$OTHER"
  a_while $((TTL + 2))
  check "no node leads" eval '! find_leader'
  check "the cluster is shown without a leader" ctl_says 0 list
  check "the log says what to do" grep -q "not taking the lock.*spiloctl failover" "$WORK/$REPLICA.log"
  check "an operator decides" ctl_says 0 failover --force --candidate "$REPLICA"
  need "the named one leads" soon leader_is "$REPLICA"
  since
  client_start
  node_start "$OLD"
  settle
  judge
  lost_none
}
