# Sourced by story.sh: failback, and reads within a zone. Each node has a zone of its own.

in_zone() { http GET "${REST_PORT[$1]}" /cluster && [[ $HTTP_BODY = *"\"zone-$1\""* ]]; }
why_says() { says "$1" as_user "$BIN/spiloctl" -c "$WORK/n1.yml" why; }
preferred_leads() { leader_is "$PREFERRED"; }
failbacks() {
  http GET "${REST_PORT[$LEADER]}" /history && grep -o "\"$PREFERRED\"" <<<"$HTTP_BODY" | wc -l
}

step_zones() { # sets PREFERRED to a replica
  local node
  for node in "${NODES[@]}"; do
    sed -i "1i site: zone-$node" "$WORK/$node.yml"
    node_kill "$node" HUP
    soon in_zone "$node"
    [ "$node" = "$LEADER" ] || PREFERRED=$node
  done
}
prefer_zone() {
  need ctl edit-config --force -s "preferred_sites=[zone-$PREFERRED]" -s "failback_after=$TTL" \
    -s postgresql.long_transaction_timeout=1
}

step_zone_reads() {
  local other
  read -r other <<<"$(printf '%s\n' "${NODES[@]}" | grep -vx -e "$LEADER" -e "$PREFERRED")"
  soon not avoids 2 "$other"
  router_kill 2
  soon is '' router_pids 2
  SPILO_SITE=zone-$PREFERRED router_start 2
  soon avoids 2 "$other"
  soon reads_from 2 "$PREFERRED"

  need is '' sql "$PREFERRED" 'SELECT pg_wal_replay_pause()'
  need sql "$LEADER" 'CREATE TABLE filler AS SELECT generate_series(1, 50000); DROP TABLE filler'
  soon reads_from 2 "$other"
  need is '' sql "$PREFERRED" 'SELECT pg_wal_replay_resume()'
  soon avoids 2 "$other"
}

fail_back() {
  start_session long 'host=127.0.0.1 port=6434'
  prefer_zone
  soon why_says 'the server has 1 long transaction'
  soon why_says 'Refused attempts have extended the wait'
  need has_session long
  end_session long
  soon preferred_leads
  soon is_healthy
}
step_failback() {
  local old=$LEADER
  under_load 0.2 fail_back
  need grep -q "failback: $PREFERRED is preferred" "$WORK/$old.log"
}

crash_preferred() { # crash_preferred SECONDS: the next crash is due after this time
  local next=$((SECONDS + $1))
  kill_node "$PREFERRED"
  soon new_leader "$PREFERRED"
  node_start "$PREFERRED"
  soon is_healthy
  soon why_says 'Recent promotions have extended the wait'
  wait_for $(($1 + 1)) has_passed $next
  need is 1 failbacks
}
# After the step `failback`. Without the brake, the node would lead again in each round.
step_failback_crashes() { repeat crash_preferred $((2 * TTL)); }
step_failback_minutes() {
  local first=$((SECONDS + 60))
  prefer_zone
  soon preferred_leads
  wait_for 61 has_passed $first
  repeat crash_preferred 60
  under_load 0.2 wait_for 300 preferred_leads
}
