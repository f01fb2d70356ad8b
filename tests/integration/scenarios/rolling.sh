# Rolling restarts, while the client writes.

all_show() { # all_show PARAMETER VALUE
  local node
  for node in "${NODES[@]}"; do [ "$(sql "$node" "show $1")" = "$2" ] || return 1; done
}
rolls() { # rolls RESTARTS SWITCHOVERS ARGUMENT…: a rolling restart succeeds with so many steps
  ctl_says 0 restart --rolling --force "${@:3}" || return 1
  say "$CTL"
  [ "$(grep -cE ' s  [^ ]+ +restarting  ' <<<"$CTL") $(grep -cE ' s  [^ ]+ +switching over  ' <<<"$CTL")" = "$1 $2" ]
}

scenario_rolling() {
  shared_cluster
  local node
  local -A server
  for node in "${NODES[@]}"; do server[$node]=$(postmaster "$node"); done
  check "nothing is pending" rolls 0 0 --pending
  check "strict synchronous mode" ctl_says 0 edit-config --force -s synchronous_mode=true -s synchronous_mode_strict=true
  check "two restarts and a switchover" rolls 2 1
  for node in "${NODES[@]}"; do check "$node has a new server" test "$(postmaster "$node")" != "${server[$node]}"; done

  check "one parameter up, one down" ctl_says 0 edit-config --force -s synchronous_mode=quorum -p max_connections=40 -p max_locks_per_transaction=200
  check "the replicas restart before and after the primary" rolls 5 0 --pending
  check "the lower value applies" all_show max_connections 40
  check "the higher value applies" all_show max_locks_per_transaction 200
  settle
  judge
  lost_none
}

scenario_rolling_refused() {
  shared_cluster
  replicas
  local of_leader of_other
  of_leader=$(postmaster "$OLD")
  check "a version that is not installed stops after one replica" ctl_says 4 restart --rolling --force --pg-version 99.1
  say "$CTL"
  of_other=$(postmaster "$OTHER")
  check "pause" ctl_says 0 pause --wait
  check "a paused cluster is refused" ctl_says 1 restart --rolling --force
  check "with the cure" grep -q 'spiloctl resume' <<<"$CTL"
  check "resume" ctl_says 0 resume --wait

  node_kill "$REPLICA" TERM
  need "its agent ends" node_gone "$REPLICA"
  check "a degraded cluster is refused" ctl_says 1 restart --rolling --force
  check "with the member's name" grep -q "stopped: $REPLICA is absent" <<<"$CTL"
  check "the others keep their servers" test "$(postmaster "$OLD") $(postmaster "$OTHER")" = "$of_leader $of_other"
  check "named members restart all the same" rolls 1 1 "${SCOPE:-demo}" "$OLD" "$OTHER"
  node_start "$REPLICA"
  settle
  judge
  lost_none
}

scenario_rolling_cascade() {
  shared_cluster
  replicas
  is_cascade() { [ "$(sql "$REPLICA" "SELECT application_name FROM pg_stat_replication")" = "$OTHER" ]; }
  echo "tags: {replicatefrom: $REPLICA, nofailover: true}" >>"$WORK/$OTHER.yml"
  node_kill "$OTHER" HUP
  need "a cascade" soon is_cascade
  check "two restarts and a switchover" rolls 2 1
  check "from the end of the cascade" grep -q "restarted $OTHER, $REPLICA, $OLD. The leader is $REPLICA" <<<"$CTL"
  settle
  judge
  lost_none
}
