# Sourced by scenario.sh. Some scenarios use a store of three servers (MEMBERS=3), of which one or all fail. In others, a node is cut off
# from the store or from the other nodes (NETWORK=1). If the primary can keep its lock, it must stay the primary. The client must not lose a
# row.

calm() { # before the failure: records what must be the same afterwards
  shared_cluster
  SERVER=$(postmaster "$OLD") BACKEND=$(client_backend "$OLD") HISTORY=$(timeline "$OLD")
  need "the client has a connection" test -n "$BACKEND"
}
stayed() { # stayed OUTCOME
  undisturbed "$SERVER" "$BACKEND" "$HISTORY"
  settle
  judge
  lost_none
  uninterrupted
  outcome "$1"
}
keeps_writing() { # keeps_writing [SECONDS]: checks that the client writes for this time, by default for longer than a lease
  local end=$((SECONDS + ${1:-TTL + 2})) before
  while [ $SECONDS -lt $end ]; do
    before=$(acks)
    check "the client writes" soon acks_grow "$before" || return 1
    a_while 1
  done
}

# Kills a server of the store that is not the store's leader. Our nodes might be connected to this server.
scenario_store_member_killed() {
  calm
  local id
  need "the store has a leader" soon store_leader
  for id in "${MEMBER_IDS[@]}"; do [ "$id" = "$MEMBER" ] || break; done
  member_end "$id"
  keeps_writing
  member_start "$id"
  need "the member is back" soon members_ready
  stayed "the primary stays"
}

scenario_store_leader_killed() {
  calm
  need "the store has a leader" soon store_leader
  member_end "$MEMBER"
  keeps_writing
  member_start "$MEMBER"
  need "the member is back" soon members_ready
  stayed "the primary stays; the store's new leader keeps the lease"
}

# The leader of the store is frozen for longer than a ttl. Meanwhile the store elects another leader. When the old one wakes up, etcd before
# 3.4.31 or 3.5.13 can end our nodes' leases, although they were renewed. All nodes then lose their keys, and the primary must take the lock
# again before another node does.
scenario_store_leader_frozen() {
  calm
  need "the store has a leader" soon store_leader
  kill -STOP "${MEMBER_PID[$MEMBER]}"
  keeps_writing $((TTL * 2))
  kill -CONT "${MEMBER_PID[$MEMBER]}"
  keeps_writing $((TTL * 2))
  need "the member is back" soon members_ready
  stayed "the primary stays"
}

# All servers of the store are killed at the same time, and started again before the leader's lease expires.
scenario_store_all_restarted() {
  calm
  store_stop
  store_start
  keeps_writing
  stayed "the primary stays"
}

# The store is down for several leases, while all nodes reach each other. The machine of the synchronous standby restarts. Commits
# wait for that standby, because the primary can't choose another one without the store.
scenario_store_gone() {
  calm
  # Each node has its own host here, and refuses a PATCH /config that comes from another host without a password. So use spiloctl, which writes to the
  # store.
  need "synchronous mode" ctl edit-config --force -s synchronous_mode=true
  need "a synchronous standby" soon standby_ready sync
  # Without the store, the standby is only started again if its last checkpoint is on the leader's timeline.
  checkpointed() {
    sql "$OLD" checkpoint && sql "$STANDBY" checkpoint &&
      [ "$(sql "$STANDBY" "select timeline_id from pg_control_checkpoint()")" = "$(sql "$OLD" "select timeline_id from pg_control_checkpoint()")" ]
  }
  need "a checkpoint on the leader's timeline" soon checkpointed
  store_stop
  # The rest of a ZooKeeper lease can be too short for the restart of an agent. New promises last for a ttl.
  in_failsafe() { [ "$(value_of "$1" failsafe_mode_is_active)" = true ]; }
  need "the standby has promised" soon in_failsafe "$STANDBY"
  kill_node "$STANDBY"
  node_start "$STANDBY"
  need "commits go on before the store is back" soon acks_grow "$(acks)"
  judge
  lost_none
  uninterrupted
  since
  keeps_writing "${STORE_DOWN_SECONDS:-$((TTL * 3 + 2))}"
  check "the primary says why it may" soon in_failsafe "$OLD"
  store_start
  need "it still leads when the store is back" soon leader_is "$OLD"
  keeps_writing
  stayed "the primary stays, by the promise of all members (failsafe_mode)"
  need "asynchronous mode" ctl edit-config --force -s synchronous_mode=false
}

# Every key in the store is deleted. No other node may be promoted, and the primary restores the keys that it knows.
scenario_store_wiped() {
  calm
  need "all keys are deleted" store_wipe
  restored() { leader_is "$OLD" && knows "$OLD" '"ttl": '"$TTL" && ctl list --format json | grep >/dev/null '"Role": "Leader"'; }
  need "the primary's keys are back" soon restored
  keeps_writing
  all_listed() { [ "$(ctl list --format json | grep -o '"Member"' | wc -l)" = 3 ]; }
  check "all members are back" soon all_listed
  stayed "the primary stays and restores lock, configuration, history and system identifier"
}

# All servers of the store are killed, and start again without data on the same ports, as if the store had been lost and installed again.
# The nodes must notice that this is another store: its terms and revisions start from the beginning.
scenario_store_replaced() {
  calm
  local id node began
  # One more restart raises the old store's term. So all terms and revisions of the new store are lower than those that our nodes know.
  store_stop
  store_start
  keeps_writing 2
  store_stop
  for id in "${MEMBER_IDS[@]}"; do
    need "member $id had data" test -d "$WORK/$STORE-$id"
    rm -rf "$WORK/$STORE-$id"
  done
  store_start
  began=$SECONDS
  # True if the store has the configuration, the keys of all three nodes, and the lock.
  restored() {
    local listed
    ctl show-config 2>/dev/null | grep >/dev/null "ttl: $TTL" && listed=$(ctl list --format json 2>/dev/null) &&
      grep -q '"Role": "Leader"' <<<"$listed" && [ "$(grep -o '"Member"' <<<"$listed" | wc -l)" = 3 ] && leader_is "$OLD"
  }
  need "the primary's keys and all members are in the new store" soon restored
  say "restored $((SECONDS - began)) s after the store's start"
  keeps_writing
  for node in "${NODES[@]}"; do check "$node runs" node_runs "$node"; done
  stayed "the primary stays and restores lock, configuration, history and system identifier"
  # A switchover shows that the cluster fully works with the new store.
  replicas
  need "a switchover is done" ctl_says 0 switchover --candidate "$REPLICA" --force
  need "the candidate leads" soon leader_is "$REPLICA"
  settle
  judge
  lost_none
}

# Every answer of the store is delayed by half a lease.
scenario_store_slow() {
  calm
  proxies_slow
  keeps_writing $((TTL * 2 + 2))
  proxies_pass
  keeps_writing
  stayed "the primary stays"
}

# Only the primary's host cannot reach the store. All nodes reach each other.
scenario_cut_from_store() {
  calm
  cut "$OLD" "$MEMBER_HOST"
  keeps_writing $((TTL * 2 + 2))
  mend "$OLD"
  need "it leads when it reaches the store again" soon leader_is "$OLD"
  keeps_writing
  stayed "the primary stays, by the promise of all members (failsafe_mode)"
}

# The primary reaches the store and its clients, but no other node.
scenario_cut_from_peers() {
  calm
  local node peers=()
  for node in "${NODES[@]}"; do [ "$node" = "$OLD" ] || peers+=("$(node_host "$node")"); done
  cut "$OLD" "${peers[@]}"
  keeps_writing $((TTL * 2 + 2))
  mend "$OLD"
  # The replication connections were not closed, but after the interruption TCP waits for some time before it sends the lost packets again.
  caught_up() {
    [ "$(sql "$OLD" "select count(*) = 2 and bool_and(pg_wal_lsn_diff(pg_current_wal_lsn(), flush_lsn) < 100000)
      from pg_stat_replication")" = t ]
  }
  need "the replicas catch up" soon caught_up
  stayed "the primary stays, because it holds the lock"
}

# The primary reaches only its clients. Its server must have stopped before another node is promoted.
scenario_isolated() {
  calm
  local node others=("$MEMBER_HOST")
  for node in "${NODES[@]}"; do [ "$node" = "$OLD" ] || others+=("$(node_host "$node")"); done
  # Replication is asynchronous, so rows that the client writes on the isolated primary would be lost. So stop the client first.
  writer_stop
  cut "$OLD" "${others[@]}"
  need "another node leads" soon new_leader "$OLD"
  # Check that the old process has ended. PostgreSQL might already run again, as a replica.
  check "the old server has ended" test ! -e "/proc/$SERVER"
  since
  client_start
  keeps_writing 3
  mend "$OLD"
  settle
  check "it comes back as a replica" test "$LEADER" != "$OLD"
  judge
  lost_none
  outcome "the primary ends itself before another is promoted, and comes back as a replica"
}
