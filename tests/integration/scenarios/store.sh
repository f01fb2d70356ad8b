# Sourced by scenario.sh: the store fails while all nodes reach each other.

# The process ids of the server's connections to the client. If they are the same before and after a failure, the client was never
# disconnected.
client_backend() { sql "$1" "select string_agg(pid::text, ' ') from pg_stat_activity where query like 'insert into spilo_writes%'"; }

undisturbed() { # undisturbed SERVER BACKEND HISTORY: checks that these are the same as before the failure
  check "$OLD still leads" soon leader_is "$OLD"
  check "with the same server" test "$(postmaster "$OLD")" = "$1"
  check "the client's connection was never closed" test "$(client_backend "$OLD")" = "$2"
  check "no node was promoted" test "$(timeline "$OLD")" = "$3"
}

# The store stops, and starts again before the leader's lease expires.
scenario_store_restarted() {
  shared_cluster
  local server backend history
  server=$(postmaster "$OLD") backend=$(client_backend "$OLD") history=$(timeline "$OLD")
  need "the client has a connection" test -n "$backend"
  store_stop
  a_while 1
  store_start
  a_while $((TTL + 1))
  undisturbed "$server" "$backend" "$history"
  settle
  judge
  lost_none
  uninterrupted
}

# The agent dies during an outage of the store. A guard process would end the server when the lease expires, but here there is none: SPILO_GUARD is
# off, or this test kills the guard. So the primary's server runs on without any supervision. A restarted agent cannot prove that no other node was
# promoted, so it ends the server after a ttl. In a paused cluster the server continues. The agent finds the pause in patroni.dynamic.json, because
# the store is down.
scenario_unguarded() {
  shared_cluster
  local server before ended mark
  leave_alone() { # leaves OLD's server running without agent, guard and store, and then starts the agent
    local guard
    server=$(postmaster "$OLD") guard=$(guard_pid "$OLD")
    store_stop
    node_kill "$OLD" KILL
    [ "${SPILO_GUARD:-on}" = on ] || check "there is no guard" test -z "$guard"
    [ -z "$guard" ] || kill -9 "$guard"
    node_gone "$OLD"
    a_while $((TTL + 2)) # longer than the lease
    need "the server lives on without agent and guard" test "$(postmaster "$OLD")" = "$server"
    before=$(acks)
    check "and takes writes" soon acks_grow "$before"
    node_start "$OLD"
  }
  takes_no_writes() { ! server_runs "$OLD" || [ "$(postmaster "$OLD")" != "$server" ] || [ "$(sql "$OLD" 'select pg_is_in_recovery()')" = t ]; }
  leave_alone
  need "the agent ends it after a ttl" soon takes_no_writes
  ended=$(now)
  a_while $((TTL + 1))
  # The server might run again as a standby. But it cannot be a primary, because no node can lead without the store.
  check "no node leads" eval '! find_leader'
  check "no server takes a row" test 0 = "$(awk -v since="$ended" '$4 > since' "$WORK/acks" | wc -l)"
  store_start
  need "a node leads" soon find_leader
  settle
  judge
  lost_the_end

  find_leader
  OLD=$LEADER
  since
  need "the cluster is paused ($OLD leads)" ctl_says 0 pause
  need "which all recognise" soon paused_by_all true
  # Each node writes patroni.dynamic.json when it reloads its configuration.
  need "and kept beside the data" soon grep -Eq '"pause": ?true' "$WORK/$OLD/data/patroni.dynamic.json"
  leave_alone
  a_while $((TTL + 4))
  check "the paused server runs on" test "$(postmaster "$OLD")" = "$server"
  before=$(acks)
  check "and takes writes" soon acks_grow "$before"
  store_start
  need "it leads when the store is back" soon leader_is "$OLD"
  check "the cluster is resumed" ctl_says 0 resume
  check "which all recognise" soon paused_by_all
  settle
  check "with the same server" test "$(postmaster "$OLD")" = "$server"
  judge
  lost_none
  uninterrupted

  # The sessions of a frozen postmaster go on. An agent that is told to stop must not leave them behind.
  since
  mark=$(wc -l <"$WORK/$OLD.log")
  leave_alone
  kill -STOP "$server"
  need "the agent waits for the store" soon logged_since "$OLD" "$mark" "waiting on"
  node_kill "$OLD" TERM
  need "the agent ends" node_gone "$OLD"
  need "and has ended the frozen server" eval '! server_runs "$OLD"'
  store_start
  node_start "$OLD"
  need "a node leads" soon find_leader
  settle

  # An agent that can't open its REST interface exits, but must end the server first.
  OLD=$LEADER
  local taken
  for taken in "${REST_PORT[@]}"; do [ "$taken" = "${REST_PORT[$OLD]}" ] || break; done
  cp "$WORK/$OLD.yml" "$WORK/$OLD.saved"
  sed "s/:${REST_PORT[$OLD]}\b/:$taken/g" "$WORK/$OLD.saved" >"$WORK/$OLD.yml"
  leave_alone
  need "the agent exits" node_gone "$OLD"
  need "and has ended the server" eval '! server_runs "$OLD"'
  cat "$WORK/$OLD.saved" >"$WORK/$OLD.yml"
  store_start
  node_start "$OLD"
  need "a node leads" soon find_leader
  settle
}

# `spiloctl doctor` on a store of one server that requires no credentials. doctor.sh has the other checks.
scenario_doctor() {
  shared_cluster
  check "doctor finds problems" ctl_says 4 doctor
  check "the store is too small" grep -qx 'PROBLEM store-members on n1, n2, n3' <<<"$CTL"
  check "the store is open" grep -qx 'PROBLEM store-open on n1, n2, n3' <<<"$CTL"
}
